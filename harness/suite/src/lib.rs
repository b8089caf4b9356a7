//! Implements `fencepost test`, which tests a lock client with many short cases. It records the
//! requests that each lock operation sends, and then disturbs each request in turn, for example by
//! delaying or dropping it. Other cases run fixed orders of operations and faults. With `--servers`
//! it tests the service instead, by keeping locks in every state through faults of its servers.
//!
//! | part | job |
//! |---|---|
//! | [`dispatch`] | Knows every subject, and chooses between them. |
//! | [`client`], [`store`], [`servers`], [`app`] | One subject each: its cases, driver, schedule and findings. |
//! | [`engine`] | Runs the cases of any subject, and derives their results through a ledger. |
//! | [`workers`] | Runs servers and worker processes, and records the history. |
//! | [`options`], [`selection`] | What the user asked for. |
//! | [`lock`] | Describes the lock under test, and what its clients can do. |
//!
//! An attempt is one execution of a case, and the ledger is the list of all attempts. An attempt
//! leaves an ordinary run folder, and the ordinary checks examine its history. It passes only if
//! they find no violation and every action has its evidence, which is a record that the action
//! really took place.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

#[macro_use]
extern crate fencepost_secrets;

mod app;
mod client;
mod dispatch;
mod engine;
mod lock;
mod options;
mod selection;
mod servers;
mod store;
mod workers;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fencepost_reports::suite::Results;
use fencepost_systems::host::HostOptions;
use fencepost_systems::images::Say;
use fencepost_systems::system::System;
use fencepost_testbed::record::{FolderError, LogLimiter, RunFolder};
use fencepost_testbed::{RunError, Testbed};
use indicatif::ProgressBar;

pub use self::app::schedule::{CommandError, check_command};
pub use self::dispatch::known_file;
pub use self::dispatch::saved::{check_again, failure_of_attempt, salvage};
pub use self::engine::folder::SURVEY;
use self::engine::gaps;
pub use self::engine::salvage::begun;
pub use self::engine::verdict::ExamineError;
pub use self::lock::NO_SYSTEM;
pub use self::options::{App, Options};
pub use self::selection::Selection;
pub use self::workers::overload::probe_overload;

/// Runs the cases of the subject that `options` choose in a new folder, and returns it with the
/// results. They include what the user asked for but the test did not cover. The caller must save
/// them.
///
/// The test of an application must run on a runtime with one thread.
///
/// # Errors
/// If the service or the worker does not start. Everything that was started is stopped.
pub async fn run(
    options: Options,
    system: Option<&Arc<dyn System>>,
    bar: &ProgressBar,
) -> Result<(PathBuf, Results), RunError> {
    let run_id = fencepost_testbed::new_run_id();
    let folder = empty_folder(options.out.as_deref(), &run_id)?;

    let request = gaps::Request {
        cases: options.cases.0.clone(),
        has_search: options.budget.is_some(),
    };
    let results = if options.servers {
        servers::schedule::test(options, client::schedule::survey_lock, &folder.dir, bar).await
    } else {
        test_on_one_testbed(options, system, &run_id, &folder, bar).await
    };

    // The reports quote the logs.
    fencepost_systems::host::log_pipe::catch_up(&folder.dir);
    let mut results = results?;
    gaps::add(&mut results, &request);
    Ok((folder.dir, results))
}

/// Claims the folder `out`, or else a new one in `runs/`.
///
/// # Errors
/// If the folder is not empty, or cannot be created.
pub fn empty_folder(out: Option<&Path>, run_id: &str) -> Result<RunFolder, FolderError> {
    let Some(dir) = out else {
        return RunFolder::fresh(Path::new("runs"), "test", run_id);
    };
    check_empty(dir)?;
    RunFolder::at(dir)
}

/// Checks, without creating anything, that a test can be saved in `dir`.
///
/// # Errors
/// If the folder is not empty, or cannot be created.
pub fn check_empty(dir: &Path) -> Result<(), FolderError> {
    if (dir.read_dir()).is_ok_and(|mut entries| entries.next().is_some()) {
        let path = dir.display().to_string();
        return Err(FolderError::NotEmpty { path });
    }
    RunFolder::check(dir)
}

/// Opens the host for the servers, runs the cases on them, and stops the servers again, even after
/// an error. If the servers cannot be stopped, the results record that as a failure of the test.
async fn test_on_one_testbed(
    options: Options,
    system: Option<&Arc<dyn System>>,
    run_id: &str,
    folder: &RunFolder,
    bar: &ProgressBar,
) -> Result<Results, RunError> {
    let progress = bar.clone();
    let host_options = HostOptions {
        run_id: run_id.into(),
        run_dir: folder.dir.clone(),
        image: options.image.clone(),
        running: system.and_then(|system| system.running()),
        say: Say::new(move |text| progress.set_message(text.to_owned())),
        ..HostOptions::default()
    };
    let mut testbed = Testbed::open(options.host, host_options).await?;
    let logs = LogLimiter::start(folder.file("logs"));

    let dir = &folder.dir;
    let results = match options.app.as_ref().zip(system) {
        Some((app, system)) => {
            app::schedule::test(&options, app, system, &mut testbed, dir, bar).await
        }
        None => dispatch::session::test(options, system, &mut testbed, run_id, dir, bar).await,
    };

    let stopped = testbed.stop().await;
    for warning in logs.stop().await {
        eprintln!("warning: {warning}");
    }
    let mut results = results?;
    if let Err(e) = stopped {
        results
            .failure
            .get_or_insert(format!("stopping the servers: {e}"));
    }
    Ok(results)
}
