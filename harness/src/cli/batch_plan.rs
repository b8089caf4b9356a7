//! Implements `--plan` for the commands that make a batch of runs.

use std::path::Path;
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_reports::row::Planned;
use fencepost_systems::host::HostKind;
use fencepost_systems::quoting::shell;
use fencepost_systems::system::Which;
use fencepost_testbed::programs;
use fencepost_testbed::worker::launch;

use super::arguments::print_plan;
use super::process::{Exit, OrFail};
use super::run::parameters;

/// Prints the plan of a batch that has passed the checks of its command, if its workers exist.
pub(super) fn check_and_print(runs: &[Planned], json: bool) -> Exit {
    // On a swarm, the workers run on other machines.
    let swarm = Some(HostKind::Swarm.name());
    for run in runs.iter().filter(|run| run.host.as_deref() != swarm) {
        require_worker(run)
            .map_err(|why| format!("{}: {why}", run.run))
            .or_fail(exit::USAGE)?;
    }
    Ok(print(runs, json))
}

/// Refuses a run whose worker does not exist.
fn require_worker(run: &Planned) -> Result<(), String> {
    let given = run.worker.as_deref().and_then(shlex::split);
    let given = given.or_else(|| Some(run.test.as_ref()?.worker.clone()));
    let system = Which::find(&run.system, Path::new("")).ok();
    let params = parameters(&run.params)?;

    let words = programs::users_worker(&given.unwrap_or_default(), system.as_ref(), &params);
    launch::require_files(&words.map_err(|e| e.to_string())?)
}

/// Prints the plan of a batch: the name and the command of each run.
pub(super) fn print(runs: &[Planned], json: bool) -> ExitCode {
    let line = |run: &Planned| format!("{}: fencepost {}", run.run, shell(&run.command()));
    print_plan(&Vec::from_iter(runs.iter().map(line)), json)
}
