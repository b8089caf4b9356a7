//! The input and output of one run: `Options` has its scenario, seed and command-line settings, and
//! `Report` has its verdict and statistics.

use std::path::PathBuf;

use fencepost_checker::verdict::VerdictFile;
use fencepost_findings::known::KnownFindings;
use fencepost_reports::terminal::Digest;
use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::promises::merged;
use fencepost_systems::system::{System, Usage};
use fencepost_testbed::record::RunFolder;
use fencepost_testbed::store_service::NO_OWN_STORE;
use fencepost_testbed::{RunError, programs};

use super::core::Figures;
use super::{fits, reach, releases, replay};

#[derive(Clone, Debug)]
pub struct Options {
    pub scenario: Scenario,
    /// The text of the scenario, if it was generated. The run saves it as `scenario.toml`.
    pub generated: Option<String>,
    pub seed: u64,
    /// The run folder. If it is `None`, a new one is created in `runs/`.
    pub out: Option<PathBuf>,
    /// The workers' command line. If it is `None`, the system's own worker is used.
    pub worker: Option<String>,
    /// An image that replaces the system's own for its nodes.
    pub image: Option<String>,
    /// A `schedule.jsonl` to follow instead of the scenario's faults.
    pub replay: Option<PathBuf>,
    /// The command that repeats this run.
    pub command: Vec<String>,
    /// What the user must know about how the command line changed the scenario.
    pub notes: Vec<String>,
    /// The findings and gaps that do not fail the run.
    pub known: KnownFindings,
}

pub struct Report {
    pub dir: PathBuf,
    /// The summary at the top of the run's reports. It is empty if they could not be written.
    pub digest: Digest,
    pub verdict: VerdictFile,
    /// That of the verdict, unless a file of known findings changes it.
    pub exit_code: u8,
    pub figures: Figures,
    pub target_rate: f64,
    /// Problems that do not affect the verdict, such as a report that could not be written.
    pub warnings: Vec<String>,
    pub notes: Vec<String>,
    pub failure: Option<String>,
    pub machines: Vec<fencepost_history::run::MachineFacts>,
}

impl Options {
    /// Refuses whatever can be refused before a server starts, and returns the run's system. A run
    /// and its plan both begin here, so add any such check to this function.
    pub(crate) fn validate(&self) -> Result<Box<dyn System>, RunError> {
        let s = &self.scenario;
        let system = s.system.open(s.params.clone())?;

        // The promises of a user's worker are known only once it runs.
        if self.worker.is_none() {
            fits::fits(s, &merged(&system.facts(), &[&s.promises]))?;
        }
        fits::may_touch(s, &*system)?;
        self.check_settings(&*system)?;
        self.check_worker(&*system)?;
        self.check_host(&*system)?;

        if let Some(path) = &self.replay {
            replay::read_schedule(path)?;
        }
        if let Some(dir) = &self.out {
            RunFolder::check(dir)?;
        }
        Ok(system)
    }

    /// The command line of the user's worker. It is empty for a built-in client.
    pub fn users_worker(&self) -> Result<Vec<String>, RunError> {
        let s = &self.scenario;
        match &self.worker {
            Some(line) => programs::worker(Some(line.as_str())),
            None => programs::users_worker(&[], Some(&s.system), &s.params),
        }
    }

    /// Refuses an invalid command line of the user's worker.
    pub fn check_worker(&self, system: &dyn System) -> Result<(), RunError> {
        programs::check_worker(&self.users_worker()?, Some(system), self.scenario.host)
    }

    /// Refuses the faults that need another kind of host.
    fn check_host(&self, system: &dyn System) -> Result<(), RunError> {
        let s = &self.scenario;
        let plans = s.all_plans();
        if s.host != HostKind::Swarm && self.replay.is_none() {
            reach::engines(&plans, 0).map_err(RunError::Unfit)?;
        }

        let nodes = system.nodes(&Site::planned(s.host));
        let own_host = system.running().is_none().then_some(s.host);
        releases::nodes(&releases::wanted(&plans), &nodes, own_host)
            .map_err(|why| RunError::Unfit(format!("system `{}` {why}", s.system)))?;
        Ok(())
    }

    /// Refuses a setting that would have no effect, and a store that does not fit `system`.
    pub fn check_settings(&self, system: &dyn System) -> Result<(), RunError> {
        if self.scenario.store.system.is_some() && !self.has_foreign_worker() {
            return Err(RunError::Wrong(NO_OWN_STORE.into()));
        }
        fits::store_fits(&self.scenario, system)?;

        let usage = Usage {
            params: &self.scenario.params,
            host: self.scenario.host,
            has_image: self.image.is_some(),
            has_worker: self.worker.is_some(),
        };
        Ok(usage.check(&self.scenario.system, system)?)
    }

    fn has_foreign_worker(&self) -> bool {
        self.worker.is_some() || self.scenario.system.has_worker()
    }
}
