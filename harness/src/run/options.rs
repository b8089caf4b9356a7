//! The input and output of one run: `Options` has its scenario, seed and command-line settings, and
//! `Report` has its verdict and statistics.

use std::path::PathBuf;

use fencepost_checker::verdict::VerdictFile;
use fencepost_reports::terminal::Digest;

use super::core::Figures;
use crate::scenario::Scenario;

/// What a run is asked to do.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub scenario: Scenario,
    pub seed: u64,
    /// The run folder itself; a new one below `runs/` when none is named.
    pub out: Option<PathBuf>,
    /// Command line of the workers; our own when none is given.
    pub worker: Option<String>,
    /// Image for the system's nodes, instead of the one that its recipe names.
    pub image: Option<String>,
    /// A `schedule.jsonl` to follow instead of the scenario's faults.
    pub replay: Option<PathBuf>,
    /// The command that repeats this run.
    pub command: Vec<String>,
    /// What is not demanded of this service, and why.
    pub undemanded: Vec<String>,
}

/// What a run came to.
pub(crate) struct Report {
    pub dir: PathBuf,
    /// What its reports say first; empty when they could not be written.
    pub digest: Digest,
    pub verdict: VerdictFile,
    pub figures: Figures,
    pub target_rate: f64,
    /// What went wrong beside the verdict: a report that could not be written.
    pub warnings: Vec<String>,
    pub undemanded: Vec<String>,
    pub failure: Option<String>,
    /// Where there were several.
    pub machines: Vec<fencepost_history::run::MachineFacts>,
}
