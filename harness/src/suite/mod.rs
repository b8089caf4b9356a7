//! `fencepost test`: disturbs every request of every lock operation in turn.
//!
//! [`discover`] learns what the lock offers. The [`schedule`] runs each operation once to record
//! its requests, and the [`plan`] makes a case of each disturbance of each request. A [`case`] is a
//! short script on a [`stage`], with its own lock name and its own process for the client under
//! test: [`steps`], at most one disturbed operation, and the [`ending`]. It leaves an ordinary run
//! folder, and the ordinary checks give its [`verdict`].

mod advice;
mod calibrate;
mod call_site;
mod capacity;
mod case;
mod cluster;
mod confirm;
mod context;
mod discover;
mod disturb;
mod disturbances;
mod ending;
mod faults;
mod folder;
mod free_lock;
mod history;
pub(crate) mod known;
mod known_file;
mod lock;
mod moves;
mod operation;
mod options;
mod plan;
mod polling;
mod progress;
mod rivals;
mod schedule;
mod scripts;
mod selection;
mod sender;
mod source;
mod stage;
mod steps;
mod trace;
mod verdict;
mod worker;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use fencepost_reports::suite::{CaseResult, CaseStatus, Results};
use indicatif::ProgressBar;

use self::capacity::Capacity;
use self::cluster::Cluster;
use self::context::Context;
pub(crate) use self::lock::NO_SYSTEM;
pub(crate) use self::options::Options;
pub(crate) use self::plan::is_race;
use self::progress::Progress;
use self::rivals::Rivals;
use self::schedule::Schedule;
pub(crate) use self::selection::Selection;
use crate::host::HostOptions;
use crate::images::Say;
use crate::record::{FolderError, LogLimiter, RunFolder};
use crate::system::System;
use crate::testbed::{self, RunError, Testbed, signals};

/// The most cases that run at once. Each has several connections, and servers limit those.
const JOBS: usize = 48;
/// The same on servers that Fencepost has not configured.
const EXTERNAL_JOBS: usize = 24;

/// Runs a test. Returns its folder, to which the results have not been written yet.
///
/// # Errors
/// If the service or the worker does not start. Everything that was started is stopped.
pub(crate) async fn run(
    options: Options,
    system: Option<&Arc<dyn System>>,
    bar: &ProgressBar,
) -> Result<(PathBuf, Results), RunError> {
    let run_id = testbed::new_run_id();
    let folder = match &options.out {
        Some(dir)
            if dir
                .read_dir()
                .is_ok_and(|mut entries| entries.next().is_some()) =>
        {
            return Err(FolderError::NotEmpty {
                path: dir.display().to_string(),
            }
            .into());
        }
        Some(dir) => RunFolder::at(dir)?,
        None => RunFolder::fresh(Path::new("runs"), "test", &run_id)?,
    };
    let progress = bar.clone();
    let host_options = HostOptions {
        run_id: run_id.clone(),
        run_dir: folder.dir.clone(),
        image: options.image.clone(),
        running: system.and_then(|system| system.running()),
        say: Say::new(move |text| progress.set_message(text.to_owned())),
        ..HostOptions::default()
    };
    let mut testbed = Testbed::open(options.host, host_options).await?;
    let logs = LogLimiter::start(folder.file("logs"));
    let results = test(options, system, &mut testbed, &run_id, &folder.dir, bar).await;
    let stopped = testbed.host.stop().await;
    for warning in logs.stop().await {
        eprintln!("warning: {warning}");
    }
    crate::passwords::mask_logs(&folder.file("cases"));
    let mut results = results?;
    if let Err(e) = stopped {
        results
            .failure
            .get_or_insert(format!("stopping the servers: {e}"));
    }
    Ok((folder.dir, results))
}

async fn test(
    options: Options,
    system: Option<&Arc<dyn System>>,
    testbed: &mut Testbed,
    run_id: &str,
    dir: &Path,
    bar: &ProgressBar,
) -> Result<Results, RunError> {
    let started = Instant::now();
    let mut interrupts = signals::listen();
    let preparing = async {
        bar.set_message("starting the servers");
        let cluster = Arc::new(Cluster::start(&options, system, testbed, run_id, dir).await?);
        bar.set_message("starting the worker");
        discover::discover(&cluster, &options, dir)
            .await
            .map_err(RunError::Setup)
    };
    let (mut probe, hello) = tokio::select! {
        prepared = preparing => prepared?,
        Some(()) = interrupts.recv() => return Err(RunError::Interrupted),
    };
    let lock = probe.lock.clone();
    let mut results = empty_results(&options, &lock, bar);
    let may_be_delayed = lock.facts.lock_delay_ms > 0 && hello.promises.lock_delay.is_none();
    let capacity = Capacity::new(jobs(&options, system), &probe.victim);
    let (recorded, recordings) = tokio::sync::mpsc::unbounded_channel();
    let cx = Arc::new(Context {
        options,
        cluster: probe.cluster.clone(),
        lock,
        rivals: Rivals::new(dir.join("logs")),
        dir: dir.into(),
        started: Default::default(),
        starting: Default::default(),
        recorded,
    });
    bar.set_message("cases");
    let mut schedule = Schedule::new(cx.clone(), capacity, recordings, Progress::new(bar));
    let calibration = async {
        let seats = cx.rivals.seats(&cx.cluster, &cx.lock).await;
        probe.seat_rivals(&seats.map_err(RunError::Setup)?);
        calibrate::calibrate(probe, may_be_delayed)
            .await
            .map_err(RunError::Wrong)?;
        std::future::pending().await
    };
    let ended: Result<_, RunError> = tokio::select! {
        stopped_early = schedule.run() => Ok((stopped_early, false)),
        failed = calibration => failed,
        Some(()) = interrupts.recv() => Ok((false, true)),
    };
    schedule.stop().await;
    results.failure = exited_server(testbed).await;
    results.operations = schedule.operations();
    results.cases = schedule.into_results();
    match ended {
        Ok(how) => (results.stopped_early, results.interrupted) = how,
        // A safety violation is proof whatever the lock-delay is, so it must not be discarded.
        Err(RunError::Wrong(why)) if results.cases.iter().any(confirm::is_safety_violation) => {
            results.failure = Some(why);
        }
        Err(error) => return Err(error),
    }
    only(&mut results, &cx.options.cases)?;
    source::attach(&mut results.cases);
    results.seconds = started.elapsed().as_secs_f64();
    Ok(results)
}

fn jobs(options: &Options, system: Option<&Arc<dyn System>>) -> usize {
    let is_external = system.is_some_and(|system| system.running().is_some());
    let default = if is_external { EXTERNAL_JOBS } else { JOBS };
    options.jobs.unwrap_or(default)
}

fn empty_results(options: &Options, lock: &lock::Lock, bar: &ProgressBar) -> Results {
    if options.ttl.is_some() && lock.ttl.is_none() {
        let advice = discover::NO_LEASE;
        bar.suspend(|| {
            eprintln!("warning: --ttl has no effect, because the lock has no lease. {advice}.")
        });
    }
    let mut results = Results::new(options.command(&options.cases.0), lock.facts.clone());
    if let Some(file) = &options.known.file {
        results
            .command
            .splice(2..2, ["--known".into(), file.clone()]);
    }
    results.selection.clone_from(&options.cases.0);
    results.renews = lock.renews;
    results.lease_ms = lock.facts.lease.then_some(lock.lease.as_millis() as u64);
    results
}

async fn exited_server(testbed: &Testbed) -> Option<String> {
    for node in 0..testbed.nodes.len() {
        if let Some(how) = testbed.host.node_exit(node).await {
            return Some(format!(
                "server {node} exited ({how}); see its log in logs/"
            ));
        }
    }
    None
}

/// Keeps the selected cases, and the failed cases that prevented the discovery of others.
fn only(results: &mut Results, selection: &Selection) -> Result<(), RunError> {
    let has_case = |word: &&String| {
        results
            .cases
            .iter()
            .any(|case| selection::matches(word, &case.id))
    };
    let missing = selection.0.iter().find(|word| !has_case(word));
    let is_bad = |case: &CaseResult| matches!(case.status, CaseStatus::Failed | CaseStatus::Error);
    let is_explained = results.interrupted || results.cases.iter().any(is_bad);
    if let Some(word) = missing.filter(|_| !is_explained) {
        let advice = match plan::corrected(word) {
            Some(near) => format!("did you mean {near}?"),
            None => "--list-cases prints the names".into(),
        };
        return Err(RunError::Wrong(format!(
            "this lock has no case {word:?}; {advice}"
        )));
    }
    results
        .cases
        .retain(|case| selection.has(&case.id) || (missing.is_some() && is_bad(case)));
    Ok(())
}

/// Checks every case of a saved test again.
///
/// # Errors
/// If the folder or one of its cases cannot be read.
pub(crate) fn check_again(dir: &Path) -> Result<Results, String> {
    let mut results = Results::read(dir).map_err(|e| e.to_string())?;
    for case in &mut results.cases {
        if let Some(folder) = case.dir(dir) {
            verdict::judge_case(&folder, case, None)?;
        }
    }
    Ok(results)
}
