//! Reads the folder of a design review: `review.json`, and the runs of each candidate.
//!
//! `review.json` has the format of `matrix.json`. The field `fault` of a run, which is its column,
//! is the name of its candidate. Each candidate has a load, a plain test, a server test, and a
//! further server test for each further try of a race.

use std::collections::HashMap;
use std::path::{Component, Path, PathBuf};

use fencepost_checker::fold::Grant;
use fencepost_checker::store::read_store;
use fencepost_checker::verdict::VerdictFile;
use fencepost_findings::json;
use fencepost_history::run::OwnStore;
use fencepost_history::{FaultName, RunFile, saved};
use serde::Deserialize;

use crate::ReportError;
use crate::read::batch::row::{Planned, Row};
use crate::read::suite::grants::read_grants;
use crate::read::suite::{CaseResult, Evidence, Results, STORE, Step};
use crate::read::upgrade::stored_rows;

pub const REVIEW_FILE: &str = "review.json";
/// The folder of a run has this file if other programs overloaded the machine around that run.
pub const OVERLOAD_FILE: &str = "overload.json";

/// An incident that can happen in production. Each is one row of the grid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    HolderPause,
    HolderCrash,
    HolderPartition,
    LeaderCrash,
    LeaderPause,
    LeaderIsolation,
    Restart,
    PowerCut,
    ClockJump,
}

impl Event {
    pub(crate) const ALL: [Event; 9] = [
        Event::HolderPause,
        Event::HolderCrash,
        Event::HolderPartition,
        Event::LeaderCrash,
        Event::LeaderPause,
        Event::LeaderIsolation,
        Event::Restart,
        Event::PowerCut,
        Event::ClockJump,
    ];

    /// Completes a sentence that ends with "when".
    pub(crate) fn clause(self) -> &'static str {
        match self {
            Event::HolderPause => "a holder pauses before its write",
            Event::HolderCrash => "a holder crashes",
            Event::HolderPartition => "a holder is partitioned",
            Event::LeaderCrash => "the leader crashes",
            Event::LeaderPause => "the leader pauses",
            Event::LeaderIsolation => "the leader is isolated",
            Event::Restart => "all servers restart",
            Event::PowerCut => "all servers lose power",
            Event::ClockJump => "the servers' clocks jump",
        }
    }

    fn case(self) -> &'static str {
        match self {
            Event::HolderPause => "kleppmann-pause",
            Event::HolderCrash => "A.acquire+A.kill",
            Event::HolderPartition => "outage-after-renewal",
            Event::LeaderCrash => "kill.leader+outlast+heal",
            Event::LeaderPause => "pause.leader+outlast+heal",
            Event::LeaderIsolation => "isolate.leader+outlast+heal",
            Event::Restart => "restart.all",
            Event::PowerCut => "power-cut.all",
            Event::ClockJump => "clock-ahead.all+outlast+heal",
        }
    }

    pub(crate) fn is_of_holder(self) -> bool {
        matches!(
            self,
            Event::HolderPause | Event::HolderCrash | Event::HolderPartition
        )
    }

    /// A server case is known by its last fault, because its role depends on the service.
    fn is_case(self, id: &str) -> bool {
        fn last_fault(case: &str) -> Option<&str> {
            let mut faults = case.rsplit('+').filter_map(|step| step.split_once('.'));
            faults.next().map(|(fault, _)| fault)
        }
        if self.is_of_holder() {
            id == self.case()
        } else {
            last_fault(id) == last_fault(self.case())
        }
    }
}

/// The cases of `fencepost test` that a review needs. They include those of the worker's own store.
pub fn holder_cases() -> Vec<String> {
    let events = Event::ALL.into_iter().filter(|event| event.is_of_holder());
    let cases = events.map(|event| event.case().into());
    cases.chain([format!("{STORE}*")]).collect()
}

/// The cases of `fencepost test --servers` that a review needs. `role` is crashed and paused:
/// `leader`, or what stands in for it. Nothing stands in for an isolated leader.
pub fn server_cases(role: &str) -> Vec<String> {
    let case = |event: Event| match event {
        Event::LeaderCrash | Event::LeaderPause => event.case().replace("leader", role),
        _ => event.case().into(),
    };
    let events = Event::ALL.into_iter().filter(|event| !event.is_of_holder());
    let mut cases: Vec<String> = events.map(case).collect();
    // These meet a grant that is not yet replicated, or not yet synced.
    if role == "leader" {
        cases.push("isolate.leader+kill.same+outlast+heal".into());
        cases.push("power-cut.leader@load".into());
    } else {
        cases.push("power-cut.node0@load".into());
    }
    cases
}

#[derive(Deserialize)]
struct File {
    planned: Vec<Planned>,
    #[serde(deserialize_with = "stored_rows")]
    rows: Vec<Row>,
}

/// One test of a candidate.
pub(crate) struct Test {
    pub planned: Planned,
    pub was_overloaded: bool,
    pub dir: PathBuf,
    pub results: Option<Results>,
}

pub(crate) struct Candidate {
    pub name: String,
    /// Its first run, which has the settings that all its runs share.
    pub settings: Planned,
    pub load: Option<Row>,
    pub load_was_overloaded: bool,
    pub tests: Vec<Test>,
    /// Why its first run without results has none.
    pub error: Option<String>,
}

impl Candidate {
    /// Its tests of the servers, or its test of the holders.
    pub(crate) fn tests(&self, of_servers: bool) -> impl Iterator<Item = &Test> {
        let is_meant =
            move |test: &&Test| (test.planned.scenario == Planned::SERVER_TEST) == of_servers;
        self.tests.iter().filter(is_meant)
    }

    /// The test of the worker's own store, if it has one.
    pub(crate) fn store_test(&self) -> Option<(&OwnStore, &Results)> {
        let results = self.tests(false).next()?.results.as_ref()?;
        Some((results.store.as_ref()?, results))
    }

    fn add(&mut self, folder: &Path, row: &Row) {
        let mut parts = Path::new(&row.planned.run).components();
        if !parts.all(|part| matches!(part, Component::Normal(_))) {
            return;
        }
        let dir = folder.join(&row.planned.run);
        let was_overloaded = dir.join(OVERLOAD_FILE).exists();
        let mut error = (!row.is_final()).then(|| row.reason.clone());
        if row.planned.test.is_none() {
            (self.load, self.load_was_overloaded) = (Some(row.clone()), was_overloaded);
        } else {
            let results = Results::read(&dir);
            error = error.or(results.as_ref().err().map(ToString::to_string));
            self.tests.push(Test {
                planned: row.planned.clone(),
                was_overloaded,
                dir,
                results: results.ok(),
            });
        }
        self.error = self.error.take().or(error);
    }
}

impl Test {
    /// The cases of an event. The plainest comes first.
    pub(crate) fn cases(&self, event: Event) -> Vec<&CaseResult> {
        let cases = self.results.iter().flat_map(|results| &results.cases);
        let mut cases = Vec::from_iter(cases.filter(|case| event.is_case(&case.id)));
        cases.sort_by_key(|case| case.id.len());
        cases
    }
}

/// The candidates of the review in `folder`, in the order in which they were given.
pub(crate) fn read(folder: &Path) -> Result<Vec<Candidate>, ReportError> {
    let file: File = json::read(&folder.join(REVIEW_FILE))?;
    let mut candidates: Vec<Candidate> = Vec::new();
    for planned in &file.planned {
        let known = candidates.iter().position(|c| c.name == planned.fault);
        let at = known.unwrap_or(candidates.len());
        if known.is_none() {
            candidates.push(Candidate {
                name: planned.fault.clone(),
                settings: planned.clone(),
                load: None,
                load_was_overloaded: false,
                tests: Vec::new(),
                error: None,
            });
        }
        if let Some(row) = file.rows.iter().find(|row| row.planned.run == planned.run) {
            candidates[at].add(folder, row);
        }
    }
    Ok(candidates)
}

/// The writes that reached the store after a write of a later holder. A store that checks no tokens
/// accepts every one of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LateWrites {
    /// The store accepted both writes, although it checks tokens.
    pub accepted: usize,
    /// The store rejected one of the two.
    pub stopped: usize,
}

/// What a case has recorded.
pub(crate) struct Record {
    pub evidence: Evidence,
    pub verdict: VerdictFile,
    pub grants: Vec<Grant>,
    pub late: LateWrites,
    /// When the audit began to change the leader of a service that can lose writes in that way.
    /// What happened later is no consequence of the event.
    pub end: i64,
}

impl Record {
    pub(crate) fn read(dir: &Path) -> Result<Record, String> {
        let unreadable = |name: &str, why: String| format!("{}: {why}", dir.join(name).display());
        let run = saved::read_text(&dir.join("run.json")).map_err(|e| e.to_string());
        let run = run.and_then(|text| RunFile::parse(&text));
        let mut grants = read_grants(dir, &run.map_err(|why| unreadable("run.json", why))?);
        let evidence = Evidence::read(dir).map_err(|e| e.to_string())?;
        let is_failover = |step: &&Step| step.fault == Some(FaultName::Failover);
        let failover = evidence.steps.iter().find(is_failover);
        let end = failover.and_then(|step| step.began).unwrap_or(i64::MAX);
        grants.retain(|grant| grant.ok.time < end);
        Ok(Record {
            evidence,
            end,
            verdict: json::read(&dir.join("verdict.json"))
                .map(VerdictFile::upgraded)
                .map_err(|e| e.to_string())?,
            late: late_writes(dir, &grants).map_err(|why| unreadable("store.jsonl", why))?,
            grants,
        })
    }
}

fn late_writes(dir: &Path, grants: &[Grant]) -> Result<LateWrites, String> {
    let mut late = LateWrites::default();
    // For each lock, when each earlier writer was granted it, and whether its write was accepted.
    let mut writes: HashMap<String, Vec<(i64, bool)>> = HashMap::new();
    let end = read_store(dir, |op| {
        let is_writer = |g: &&Grant| g.name == op.key && g.owner == op.owner && g.fence == op.fence;
        let Some(grant) = grants.iter().find(is_writer).filter(|_| op.f.changes()) else {
            return;
        };
        let earlier = writes.entry(op.key.to_string()).or_default();
        let mut newer = earlier.iter().filter(|(time, _)| *time > grant.ok.time);
        if newer.clone().any(|(_, accepted)| *accepted && op.accepted) {
            late.accepted += 1;
        } else if newer.next().is_some() {
            late.stopped += 1;
        }
        earlier.push((grant.ok.time, op.accepted));
    });
    end.map_err(|e| e.to_string())?
        .malformed
        .map_or(Ok(late), Err)
}
