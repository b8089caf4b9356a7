//! The options of one `fencepost test`, such as the lock service, the worker and the selected
//! cases. This module also turns them back into the command line that repeats the test or some of
//! its cases.

use std::path::PathBuf;
use std::time::Duration;

use fencepost_findings::known::KnownFindings;
use fencepost_systems::host::HostKind;
use fencepost_systems::system::{Params, Which};

use crate::selection::Selection;

/// The settings of one test. Most fields hold the command-line flag of the same name.
pub struct Options {
    /// The lock service, or `None` for a lock that needs no server.
    pub system: Option<Which>,
    /// The service of the worker's own store, if that is not the lock's.
    pub store: Option<Which>,
    /// The parameters of the lock service and its client.
    pub params: Params,
    /// Where the servers run.
    pub host: HostKind,
    /// The Docker image of the servers, if the user has chosen one.
    pub image: Option<String>,
    /// The worker's command line. If it is empty, the system's own client is tested.
    pub worker: Vec<String>,
    /// The lease to request, if the user has chosen one.
    pub ttl: Option<Duration>,
    /// How long a worker may take to respond to `init`.
    pub start_timeout: Duration,
    /// The most cases that run at once, if the user has set a limit.
    pub jobs: Option<usize>,
    /// Stop at the first finding.
    pub fail_fast: bool,
    /// Test the service instead of the client.
    pub servers: bool,
    /// Present if `worker` is an application, which is tested as it is.
    pub app: Option<App>,
    /// How long the test keeps searching for failures.
    pub budget: Option<Duration>,
    /// The seed for the test's random choices.
    pub seed: u64,
    pub cases: Selection,
    /// How many times each selected case runs alone, to measure how often it fails.
    pub repeat: Option<u32>,
    /// Only list the cases. The cases that record requests still run, to discover the others.
    pub only_lists: bool,
    /// The failures and untested cases that the user has accepted with `--known`.
    pub known: KnownFindings,
    /// Also run the cases that combine two faults or sequences, and longer generated cases.
    pub thorough: bool,
    /// The folder for the results, which must be empty or absent. The default is a new one in
    /// `runs/`.
    pub out: Option<PathBuf>,
    /// The words between `fencepost test` and `--` that select the lock.
    pub flags: Vec<String>,
}

/// The settings that only the test of an application has.
#[derive(Clone, Debug, Default)]
pub struct App {
    /// The shell command that prepares the data.
    pub setup: Option<String>,
    /// The shell command that fails if the data is wrong.
    pub check: Option<String>,
    /// The `host:port` of a server that responds to the outside calls.
    pub mock: Option<String>,
    /// The program never ends by itself.
    pub is_daemon: bool,
    /// The one step that a copy completes after it has lost its lock must change nothing.
    pub is_fenced: bool,
}

impl Options {
    /// The command that repeats the whole test, or these cases of it.
    pub fn command(&self, cases: &[String]) -> Vec<String> {
        let mut words = vec!["fencepost".to_owned(), "test".into()];
        words.extend(self.flags.iter().cloned());
        words.extend(cases.iter().flat_map(|id| ["--case".into(), id.clone()]));
        if !self.worker.is_empty() {
            words.push("--".into());
            words.extend(self.worker.iter().cloned());
        }
        words
    }
}
