//! Prepares `fencepost test --app`. It refuses what such a test cannot use, describes its plan, and
//! makes sure that the copies of the program can be isolated.

use fencepost_reports::row::PlannedApp;
use fencepost_secrets::passwords;
use fencepost_suite::{App, CommandError, check_command};
use fencepost_systems::host::namespace::{self, Isolation};
use fencepost_systems::host::{HostKind, Running, Site};
use fencepost_systems::quoting::shell;
use fencepost_systems::system::{Params, System};
use fencepost_testbed::network;
use fencepost_testbed::worker::launch::ENV_PARAM;

use crate::doctor;

/// The reasons for which the command line of an application's test is wrong.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("{0} does not apply to the test of an application; remove {0} or --app")]
    OtherFlag(&'static str),
    #[error(
        "--app sees the program's lock only in its requests to a server, and --system {0} has none; name the service that holds the lock"
    )]
    NoServers(String),
    #[error(
        "--app resets the data for every case, so it cannot use the servers of {0}, which are already running; describe servers that Fencepost can start"
    )]
    RunningServers(String),
    #[error("the parameter `{0}` does not reach an application; set the variable with --env")]
    VariableAsParameter(String),
    #[error(transparent)]
    Command(#[from] CommandError),
}

/// The reasons for which the copies cannot get a network of their own.
#[derive(Debug, thiserror::Error)]
pub(super) enum NetworkError {
    #[error(
        "--app runs the program only in namespaces, which keep it from your real servers, but {reason}; {fix}"
    )]
    NoNamespaces { reason: String, fix: String },
    #[error("--app on Docker needs root to isolate the program; add --sudo")]
    NotRoot,
    #[error("--mock: {0}")]
    Mock(String),
    #[error("{0}")]
    Relay(String),
}

/// The settings as the test takes them, with references in place of their secrets.
pub(super) fn with_references(settings: PlannedApp) -> App {
    App {
        setup: settings.setup.as_deref().map(passwords::refer),
        check: settings.check.as_deref().map(passwords::refer),
        mock: settings.mock,
        is_daemon: settings.daemon,
        is_fenced: settings.fenced,
    }
}

/// Refuses a system whose servers the test cannot start and reset. `name` is the value of
/// `--system`.
pub(super) fn check_system(
    name: &str,
    system: &dyn System,
    params: &Params,
    host: HostKind,
) -> Result<(), Refusal> {
    if system.running().is_some() {
        return Err(Refusal::RunningServers(name.into()));
    }
    if system.nodes(&Site::planned(host)).is_empty() {
        return Err(Refusal::NoServers(name.into()));
    }
    if let Some(param) = params.keys().find(|param| param.starts_with(ENV_PARAM)) {
        return Err(Refusal::VariableAsParameter(param.clone()));
    }
    Ok(())
}

/// Validates the program's words. Its files need not exist yet, because a gate builds them later.
pub(super) fn check_words(words: &[String]) -> Result<(), Refusal> {
    match check_command(words) {
        Ok(_) | Err(CommandError::Incomplete(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The lines of a plan that describe the program and its settings.
pub(super) fn describe(app: &App, words: &[String]) -> Vec<String> {
    let mut lines = vec![format!("Program: {}", shell(&passwords::mask_words(words)))];
    for (label, value) in [
        ("Setup", &app.setup),
        ("Check", &app.check),
        ("Mock", &app.mock),
    ] {
        if let Some(text) = value {
            lines.push(format!("{label}: {}", passwords::mask(text)));
        }
    }

    let daemon = if app.is_daemon { ", as a daemon" } else { "" };
    let fenced = if app.is_fenced { ", with fencing" } else { "" };
    lines.push(format!("Tests: the application{daemon}{fenced}"));
    lines.push(
        "Cases: they depend on the program, so --list-cases runs it to name and check them".into(),
    );
    lines
}

/// Enters the network of the test, from which only the mock can be reached. Call it before there is
/// a second thread.
pub(super) fn enter_network(app: &App, host: HostKind) -> Result<(), NetworkError> {
    require_isolation(namespace::available(), host)?;

    match &app.mock {
        Some(mock) => {
            let external = Running::Endpoints(vec![mock.clone()]);
            network::enter(Some(external), host).map_err(NetworkError::Mock)
        }
        None => network::enter(None, host).map_err(NetworkError::Relay),
    }
}

fn require_isolation(available: Isolation, host: HostKind) -> Result<(), NetworkError> {
    let is_root = nix::unistd::geteuid().is_root();
    match available {
        Isolation::Root => Ok(()),
        Isolation::User if host == HostKind::Local => Ok(()),
        Isolation::Loopback { reason } if host == HostKind::Local || is_root => {
            let fix = doctor::how_to_get_namespaces();
            Err(NetworkError::NoNamespaces { reason, fix })
        }
        // On Docker, the controller stays in the machine's namespaces.
        _ => Err(NetworkError::NotRoot),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_namespace_is_enough_only_locally() {
        assert!(require_isolation(Isolation::User, HostKind::Local).is_ok());
        assert!(require_isolation(Isolation::Root, HostKind::Docker).is_ok());

        let on_docker = require_isolation(Isolation::User, HostKind::Docker);
        assert!(matches!(on_docker, Err(NetworkError::NotRoot)));
    }
}
