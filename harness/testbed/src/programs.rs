//! Builds the command lines that start the workers and the reference store.

use std::path::Path;

use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::system::{Params, System, Which, worker_line};
use fencepost_workloads::protocol::SystemConf;

use super::RunError;
use crate::worker::launch;

/// The command line of one of this program's subcommands, such as the built-in worker.
pub(crate) fn own(subcommand: &str) -> Result<Vec<String>, RunError> {
    let path = match std::env::var_os("FENCEPOST_PROGRAM") {
        Some(path) => path.into(),
        None => {
            std::env::current_exe().map_err(RunError::io("finding the path of this executable"))?
        }
    };
    Ok(vec![path.display().to_string(), subcommand.into()])
}

/// Splits a worker's command line into arguments. The default is the built-in worker.
pub fn worker(line: Option<&str>) -> Result<Vec<String>, RunError> {
    let Some(line) = line else {
        return own("worker");
    };
    match shlex::split(line) {
        None => Err(format!("--worker {line:?}: a quote is not closed")),
        Some(words) if words.is_empty() => Err("--worker is empty".into()),
        Some(words) => Ok(words),
    }
    .map_err(RunError::Wrong)
}

/// The command line of the user's worker: `given`, or else the one in the file of `system`. It is
/// empty for a built-in client.
pub fn users_worker(
    given: &[String],
    system: Option<&Which>,
    params: &Params,
) -> Result<Vec<String>, RunError> {
    match system {
        Some(Which::Described(file)) if given.is_empty() && !file.worker.is_empty() => {
            worker(Some(&worker_line(file, params, &file.here)))
        }
        _ => Ok(given.to_vec()),
    }
}

/// Refuses, before any server starts, the words of [`users_worker`] that [`launched`] would refuse.
pub fn check_worker(
    words: &[String],
    system: Option<&dyn System>,
    host: HostKind,
) -> Result<(), RunError> {
    if words.is_empty() {
        return Ok(());
    }

    let has_servers = system.is_some_and(|system| {
        system.running().is_some() || !system.client(&Site::planned(host)).endpoints.is_empty()
    });
    launch::validated(words, has_servers).map_err(RunError::Wrong)?;
    Ok(())
}

/// Builds the full command that starts the worker `words`. `dir` is the run folder.
pub fn launched(
    words: &[String],
    system: &mut SystemConf,
    dir: &Path,
) -> Result<Vec<String>, RunError> {
    let own = own("")?.swap_remove(0);
    launch::command_line(words, system, &own, &dir.join("locks")).map_err(RunError::Wrong)
}
