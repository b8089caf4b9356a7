//! The options of one `fencepost test`, such as the lock service, the worker and the selected
//! cases. This module also turns them back into the command line that repeats the test or some of
//! its cases.

use std::path::PathBuf;
use std::time::Duration;

use fencepost_findings::known::KnownFindings;
use fencepost_systems::host::HostKind;
use fencepost_systems::system::{Params, Which};

use super::cases::selection::Selection;
use super::rendezvous::Rendezvous;

pub struct Options {
    /// The lock service, or `None` for a lock that needs no server.
    pub system: Option<Which>,
    pub params: Params,
    pub host: HostKind,
    pub image: Option<String>,
    /// The worker's command line. If it is empty, the system's own client is tested.
    pub worker: Vec<String>,
    pub ttl: Option<Duration>,
    pub start_timeout: Duration,
    /// The most cases that run at once, if the user has set a limit.
    pub jobs: Option<usize>,
    pub fail_fast: bool,
    /// Test the service instead of the client.
    pub servers: bool,
    /// How long `--servers` keeps searching for failures.
    pub budget: Option<Duration>,
    pub seed: u64,
    pub cases: Selection,
    /// How many times each selected case runs alone, to measure how often it fails.
    pub repeat: Option<u32>,
    /// Only list the cases. The cases that record requests still run, to discover the others.
    pub only_lists: bool,
    pub known: KnownFindings,
    /// Also run the cases that combine two faults or sequences, and longer generated cases.
    pub thorough: bool,
    pub out: Option<PathBuf>,
    /// Where the cases meet the run under all faults, if there is one.
    pub rendezvous: Option<Rendezvous>,
    /// The words between `fencepost test` and `--` that select the lock.
    pub flags: Vec<String>,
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
