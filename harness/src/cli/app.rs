//! What several commands need for the test of an application: its options, which `test` and `init`
//! share, and the way from the folder of one of its cases to that of the test.

use std::path::{Path, PathBuf};

use fencepost_reports::row::PlannedApp;

const HEADING: &str = "An application";

#[derive(clap::Args)]
pub(crate) struct AppArgs {
    /// Test the program after -- as it is, instead of a worker (see `fencepost explain
    /// testing-an-application`)
    #[arg(long, help_heading = HEADING)]
    pub app: bool,
    /// A shell command that prepares the data from which every case starts
    #[arg(long, value_name = "CMD", help_heading = HEADING, value_parser = shell_line)]
    setup: Option<String>,
    /// A shell command that runs after each case, and fails if the data is wrong
    #[arg(long, value_name = "CMD", help_heading = HEADING, value_parser = shell_line)]
    check: Option<String>,
    /// Pass the program's HTTP calls to {calls_addr} on to this server [default: respond with 200]
    #[arg(long, value_name = "HOST:PORT", help_heading = HEADING, value_parser = address)]
    mock: Option<String>,
    /// The program never ends by itself
    #[arg(long, help_heading = HEADING)]
    daemon: bool,
    /// Fail if even one step takes effect after a copy of the program has lost its lock
    #[arg(long, help_heading = HEADING)]
    fenced: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{0} applies only to an application; add --app, or remove {0}")]
pub(super) struct NeedsApp(&'static str);

impl AppArgs {
    /// The settings of the application, or `None` without `--app`.
    ///
    /// # Errors
    /// If one of them is given without `--app`.
    pub(super) fn settings(&self) -> Result<Option<PlannedApp>, NeedsApp> {
        if self.app {
            return Ok(Some(PlannedApp {
                setup: self.setup.clone(),
                check: self.check.clone(),
                mock: self.mock.clone(),
                daemon: self.daemon,
                fenced: self.fenced,
            }));
        }

        let given = first_given([
            ("--setup", self.setup.is_some()),
            ("--check", self.check.is_some()),
            ("--mock", self.mock.is_some()),
            ("--daemon", self.daemon),
            ("--fenced", self.fenced),
        ]);
        given.map_or(Ok(None), |flag| Err(NeedsApp(flag)))
    }
}

/// The name of the first of these options or keys that the user has given.
pub(super) fn first_given(
    options: impl IntoIterator<Item = (&'static str, bool)>,
) -> Option<&'static str> {
    (options.into_iter()).find_map(|(name, is_given)| is_given.then_some(name))
}

/// An empty `--check` would always pass, and is usually a variable that was not set.
fn shell_line(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() {
        return Err("it is empty; give a shell command");
    }
    Ok(text.into())
}

fn address(text: &str) -> Result<String, &'static str> {
    let is_address = text.rsplit_once(':').is_some_and(|(host, port)| {
        let is_host = !host.is_empty() && !host.contains(['/', '@', ' ']);
        is_host && matches!(port.parse::<u16>(), Ok(1..))
    });
    if !is_address {
        return Err("write it as HOST:PORT, such as 127.0.0.1:8080");
    }
    Ok(text.into())
}

/// The folder of one attempt at a case of an application. It has no history, and so is no run
/// folder.
pub(super) struct CaseFolder {
    /// Its canonical path.
    pub attempt: PathBuf,
    pub test: PathBuf,
}

impl CaseFolder {
    /// Returns `None` if `dir` is any other folder.
    pub(super) fn recognize(dir: &Path) -> Option<CaseFolder> {
        let attempt = dir.canonicalize().ok()?;
        let cases = attempt
            .parent()
            .filter(|parent| parent.ends_with("cases"))?;
        let test = cases.parent()?.to_owned();

        let is_of_app = fencepost_suite::begun(&test)?.app.is_some();
        is_of_app.then_some(CaseFolder { attempt, test })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mock_is_a_host_and_a_port() {
        for right in ["localhost:80", "127.0.0.1:8080", "[::1]:8080"] {
            assert_eq!(address(right).as_deref(), Ok(right));
        }
        for wrong in ["localhost", ":80", "localhost:0", "http://localhost:80"] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
    }
}
