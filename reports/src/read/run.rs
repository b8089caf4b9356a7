//! Defines `Run`, which holds everything that was read from one run folder: its settings, verdicts,
//! figures and evidence. Every section of the run's report is built from it.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use fencepost_checker::verdict::{Details, FaultRecord, Leadership, Outcome};
use fencepost_findings::Results;
use fencepost_history::{Event, RunFile};

use super::batch::thresholds::Thresholds;
use super::exhibit::Exhibit;
use super::store::Store;
use super::verdict::Answers;
use crate::read::metrics::Figures;
use crate::read::scan::Scan;
use crate::read::scan::receipts::Told;

#[derive(Default)]
pub struct Run {
    /// `run.json`, as far as it can be read.
    pub facts: RunFile,
    /// The resolved scenario. It stays JSON, because its type is defined in the harness.
    pub scenario: serde_json::Value,
    /// Whether the folder is a case of `fencepost test` with clients A to D. Such a case has no
    /// load.
    pub(crate) is_case: bool,
    pub(crate) token: Token,
    pub verdicts: Option<Answers>,
    pub scan: Scan,
    pub store: Store,
    /// It is `None` for a case of a test, and if the verdict does not fit the history.
    pub(crate) findings: Option<Results>,
    pub(crate) thresholds: Thresholds,
    pub(crate) exhibits: Vec<Exhibit>,
    pub focus: Option<Focus>,
    pub figures: Figures,
    /// The events of the focused lock that surround the trace, but are not evidence. They are read
    /// when a page needs them.
    pub(super) context: OnceCell<BTreeMap<u64, Event>>,
    /// The path of the history.
    pub(crate) history: PathBuf,
    /// Links to the reports in sibling folders, by scenario.
    pub sibling_reports: BTreeMap<String, String>,
    /// One sentence for each thing that is missing, truncated or omitted.
    pub notes: Vec<String>,
}

/// What the grants showed about the lock's fencing token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Token {
    /// `run.json` describes it correctly.
    #[default]
    AsDescribed,
    /// The worker returned no token.
    Missing,
    /// The worker returned no token, so `lost-update` was waived.
    MissingAndWaived,
}

/// The lock and time range that the timeline first shows, in nanoseconds since the run began.
#[derive(Clone, Debug, PartialEq)]
pub struct Focus {
    /// The lock's name, which is empty if the history has a single unnamed lock.
    pub lock: String,
    pub from: i64,
    pub to: i64,
    /// The reason for this choice, in one sentence.
    pub why: String,
}

impl Run {
    /// The violation that is reported first.
    pub(crate) fn lead(&self) -> Option<&Exhibit> {
        self.exhibits.first()
    }

    /// The outcome, once the known findings are set aside.
    pub(crate) fn outcome(&self) -> Option<Outcome> {
        let of_findings = self.findings.as_ref().map(Results::outcome);
        of_findings.or(self.verdicts.as_ref().map(|verdicts| verdicts.outcome))
    }

    /// Whether the run fails only because it missed a threshold of its gate.
    pub(crate) fn fails_by_threshold(&self) -> bool {
        self.outcome() == Some(Outcome::AsExpected) && self.thresholds.missed().is_some()
    }

    /// Whether the run tried many faults, so that the four answers matter more than any one check.
    pub(crate) fn is_generated(&self) -> bool {
        self.option("--faults").is_some()
            || self.scenario["take_turns"] == true
            || self.scenario["audited"] == true
    }

    /// The name by which the user chose the service, such as `sentinel` for `redis-failover`.
    pub(crate) fn service_name(&self) -> &str {
        let chosen = self.option("--system");
        let built_in = chosen.filter(|name| !name.contains(['/', '.']));
        built_in.unwrap_or(&self.facts.system.name)
    }

    /// For how long each lock of an election had two leaders, or none.
    pub(crate) fn leadership(&self) -> Vec<&Leadership> {
        let checks = self.verdicts.iter().flat_map(|verdicts| &verdicts.checks);
        checks.flat_map(|c| &c.result.details.leadership).collect()
    }

    /// The faults of a finding that provably affected a server, each with its receipts.
    pub(crate) fn server_faults<'a>(
        &'a self,
        details: &'a Details,
    ) -> impl Iterator<Item = (&'a FaultRecord, &'a Told)> {
        details
            .faults
            .iter()
            .filter(|f| f.servers)
            .filter_map(|record| {
                let mut applied = self.scan.faults.iter().filter(|f| f.applied());
                Some((record, applied.find(|f| f.fault.start == record.start)?))
            })
    }
}
