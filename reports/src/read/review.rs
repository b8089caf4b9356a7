//! Reads the folder of a design review: `review.json`, and the runs of each candidate.
//!
//! `review.json` has the format of `matrix.json`. The field `fault` of a run, which is its column,
//! is the name of its candidate. Each candidate has a load, a plain test and a server test.

use std::collections::HashMap;
use std::path::{Component, Path, PathBuf};

use fencepost_checker::fold::Grant;
use fencepost_checker::store::read_store;
use fencepost_checker::verdict::VerdictFile;
use fencepost_history::RunFile;
use serde::Deserialize;

use crate::error::ReportError;
use crate::read::batch::row::{Planned, Row};
use crate::read::suite::grants::read_grants;
use crate::read::suite::{CaseResult, Evidence, Results, json};

pub const REVIEW_FILE: &str = "review.json";

/// An incident that can happen in production. Each is one row of the grid, and one case of a test.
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

    /// A server case is known by its fault, because its role depends on the service.
    fn is_case(self, id: &str) -> bool {
        if self.is_of_holder() {
            id == self.case()
        } else {
            id.split('.').next() == self.case().split('.').next()
        }
    }
}

/// The cases of `fencepost test` that a review needs.
pub fn holder_cases() -> Vec<String> {
    let events = Event::ALL.into_iter().filter(|event| event.is_of_holder());
    events.map(|event| event.case().into()).collect()
}

/// The cases of `fencepost test --servers` that a review needs. `role` is crashed and paused:
/// `leader`, or what stands in for it. Nothing stands in for an isolated leader.
pub fn server_cases(role: &str) -> Vec<String> {
    let case = |event: Event| match event {
        Event::LeaderCrash | Event::LeaderPause => event.case().replace("leader", role),
        _ => event.case().into(),
    };
    let events = Event::ALL.into_iter().filter(|event| !event.is_of_holder());
    events.map(case).collect()
}

#[derive(Deserialize)]
struct File {
    planned: Vec<Planned>,
    rows: Vec<Row>,
}

/// One of the two tests of a candidate.
#[derive(Default)]
pub(crate) struct Test {
    pub dir: PathBuf,
    pub results: Option<Results>,
    /// Why it has no result for a case.
    pub why_missing: String,
}

pub(crate) struct Candidate {
    pub name: String,
    /// Its first run, which has the settings that all its runs share.
    pub settings: Planned,
    pub load: Option<Row>,
    pub holders: Test,
    pub servers: Test,
    /// The distinct reasons why some of its runs have no results.
    pub errors: Vec<String>,
}

impl Candidate {
    pub(crate) fn test_of(&self, event: Event) -> &Test {
        if event.is_of_holder() {
            &self.holders
        } else {
            &self.servers
        }
    }

    fn add(&mut self, folder: &Path, planned: &Planned, row: Option<&Row>) {
        if let Some(row) = row.filter(|row| !row.is_final())
            && !self.errors.contains(&row.reason)
        {
            self.errors.push(row.reason.clone());
        }
        if planned.test.is_none() {
            self.load = row.cloned();
        } else if planned.scenario == Planned::SERVER_TEST {
            self.servers = Test::read(folder, planned, row);
        } else {
            self.holders = Test::read(folder, planned, row);
        }
    }
}

impl Test {
    fn read(folder: &Path, planned: &Planned, row: Option<&Row>) -> Test {
        let mut parts = Path::new(&planned.run).components();
        let is_inside = parts.all(|part| matches!(part, Component::Normal(_)));
        let Some(row) = row.filter(|_| is_inside) else {
            return Test::default();
        };
        let dir = folder.join(&planned.run);
        let results = Results::read(&dir);
        let why_missing = match &results {
            Err(e) if row.is_final() => e.to_string(),
            _ => row.reason.clone(),
        };
        Test {
            dir,
            results: results.ok(),
            why_missing,
        }
    }

    pub(crate) fn case(&self, event: Event) -> Option<&CaseResult> {
        let mut cases = self.results.as_ref()?.cases.iter();
        cases.find(|case| event.is_case(&case.id))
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
                holders: Test::default(),
                servers: Test::default(),
                errors: Vec::new(),
            });
        }
        let row = file.rows.iter().find(|row| row.planned.run == planned.run);
        candidates[at].add(folder, planned, row);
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
}

impl Record {
    pub(crate) fn read(dir: &Path) -> Result<Record, String> {
        let unreadable = |name: &str, why: String| format!("{}: {why}", dir.join(name).display());
        let run = std::fs::read_to_string(dir.join("run.json")).map_err(|e| e.to_string());
        let run = run.and_then(|text| RunFile::parse(&text));
        let grants = read_grants(dir, &run.map_err(|why| unreadable("run.json", why))?);
        Ok(Record {
            evidence: Evidence::read(dir).map_err(|e| e.to_string())?,
            verdict: json::read(&dir.join("verdict.json")).map_err(|e| e.to_string())?,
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
