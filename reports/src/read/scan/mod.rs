//! Collects what a run's report needs from the history, one event at a time: counts, latencies, the
//! evidence for each fault, and a record of each operation. Each event comes with the lock state
//! that the checker derives from it (`Fold`).

pub(crate) mod excerpt;
pub(crate) mod holds;
pub(crate) mod latency;
pub(crate) mod operations;
pub(crate) mod outage;
pub(crate) mod periods;
pub(crate) mod receipts;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_checker::fold::{F, Fold, KeyId, Op, Seen, Stamp, What};
use fencepost_history::body::{Body, Phase};
use fencepost_history::{Event, EventType, Milestone, Process, RunFile, SituationEnd, Value};

use self::holds::Holds;
use self::latency::Latencies;
use self::operations::{Operation, Operations};
use self::outage::Outages;
use self::periods::Parts;
use self::receipts::{Receipts, Told};
use crate::read::store::Store;
use crate::words::clip;

/// The most distinct errors, exits, phases and leader changes that are kept.
const MAX_ERRORS: usize = 40;
const MAX_EXITS: usize = 60;
const MAX_PHASES: usize = 60;
const MAX_LEADERS: usize = 2_000;

/// The data that one pass over the history collects.
pub struct Scan {
    pub events: u64,
    /// The times of the first and the last event, in nanoseconds since the run began.
    pub first: Option<i64>,
    pub last: i64,
    /// The state after the last event.
    pub fold: Fold,
    pub latencies: Latencies,
    pub parts: Parts,
    pub outages: Outages,
    /// Whether the history records the scheduled start of its operations.
    pub intended: bool,
    /// Whether a worker has stopped at a named point.
    pub(crate) has_points: bool,
    pub faults: Vec<Told>,
    /// The number of faults beyond the limit, whose receipts are not kept.
    pub more_faults: u64,
    pub phases: Vec<(String, i64)>,
    /// The name and the end of each situation.
    pub(crate) situations: Vec<(Arc<str>, SituationEnd)>,
    /// Each observed change of the leading server.
    pub leaders: Vec<(Stamp, Option<u32>)>,
    /// The first time at which several servers claimed to be the leader, and their names.
    pub several_leaders: Option<(Stamp, Vec<Arc<str>>)>,
    /// The number of errors, by operation and message.
    pub errors: BTreeMap<(String, String), u64>,
    pub exits: Vec<(String, i64, String, bool)>,
    /// The number of grants of each lock.
    pub locks: Vec<u64>,
    /// A lock that a worker used when the first fault hit that worker.
    pub hit: Option<KeyId>,
    /// All operations in the order of their responses, and then those without one.
    pub(crate) operations: Operations,
    holds: OnceCell<Holds>,
    /// The events that the verdicts cite, by index.
    pub shown: BTreeMap<u64, Event>,
    receipts: Receipts,
    /// The lock that each worker used last.
    using: BTreeMap<u32, KeyId>,
}

impl Default for Scan {
    fn default() -> Scan {
        Scan {
            events: 0,
            first: None,
            last: 0,
            fold: Fold::new(&RunFile::default()),
            latencies: Latencies::default(),
            parts: Parts::default(),
            outages: Outages::default(),
            intended: false,
            has_points: false,
            faults: Vec::new(),
            more_faults: 0,
            phases: Vec::new(),
            situations: Vec::new(),
            leaders: Vec::new(),
            several_leaders: None,
            errors: BTreeMap::new(),
            exits: Vec::new(),
            locks: Vec::new(),
            hit: None,
            operations: Operations::default(),
            holds: OnceCell::new(),
            shown: BTreeMap::new(),
            receipts: Receipts::default(),
            using: BTreeMap::new(),
        }
    }
}

/// Whether the store accepted a write after its lock had passed to another client. Unlike the
/// store's log, this needs no tokens.
fn is_accepted_late(op: &Op, kind: EventType, fold: &Fold) -> bool {
    let is_accepted = kind == EventType::Ok && op.f.changes();
    let grant = (op.grant.filter(|_| is_accepted)).and_then(|id| fold.any_grant(id));
    grant.is_some_and(|grant| fold.late_write(&grant, op.act).is_some())
}

impl Scan {
    /// Adds the next event. `fold` is the state after it.
    pub fn push(&mut self, event: &Event, seen: &Seen, fold: &Fold, store: &Store) {
        self.events += 1;
        self.first.get_or_insert(event.time);
        self.last = self.last.max(event.time);
        match &seen.what {
            What::Invoked(process) => self.invoked(*process, event, fold),
            What::Done(op, kind) => {
                let late_accepted = (store.late(op).map(|late| late.accepted))
                    .or_else(|| is_accepted_late(op, *kind, fold).then_some(true));
                (self.operations).push(&Operation::done(op, *kind, seen, late_accepted));
                self.done(op, *kind, event, fold);
            }
            What::Fault(number) => {
                if let (Some(n), Body::Fault(told)) = (number, &seen.said) {
                    self.receipts.push(*n, told, seen.now);
                }
                if self.parts.open() {
                    self.parts.turn(event.time, &fold.faults.all);
                }
                self.note_hit(fold);
            }
            What::Phase(phase) => self.phase(*phase, event, fold),
            What::Exit(_) => self.exit(event, &seen.said),
            _ => {}
        }
        self.has_points |= matches!(seen.said, Body::Point { .. });
        if let Body::Leader { node } = &seen.said
            && self.leaders.len() < MAX_LEADERS
        {
            let number = |n: &Arc<str>| n.strip_prefix("node:")?.parse().ok();
            self.leaders
                .push((seen.now, node.as_ref().and_then(number)));
            let claimants = event.claimants();
            if claimants.len() > 1 {
                self.several_leaders.get_or_insert((seen.now, claimants));
            }
        }
        if let Some(Milestone::SituationEnded { name, end }) = Milestone::of(event)
            && self.situations.len() < MAX_PHASES
        {
            self.situations.push((name, end));
        }
    }

    /// Completes the scan after the last event. Operations without a response count as unknown.
    pub fn finish(&mut self, fold: Fold) {
        for op in fold.open_ops() {
            self.latencies.unknown(op.f.name());
            self.operations.push(&Operation::open(op));
        }
        self.parts.end(self.last);
        let receipts = std::mem::take(&mut self.receipts);
        (self.faults, self.more_faults) = receipts.join(&fold.faults.all);
        self.fold = fold;
    }

    fn invoked(&mut self, process: u64, event: &Event, fold: &Fold) {
        let due = fold.open(process).and_then(|op| op.due);
        self.intended |= due.is_some();
        self.latencies.invoked(&event.f, due.unwrap_or(event.time));
        if F::Acquire.is(&event.f) {
            self.parts.asked(event.time);
        }
    }

    fn done(&mut self, op: &Op, kind: EventType, event: &Event, fold: &Fold) {
        let start = op.due.unwrap_or(op.invoke.time);
        match kind {
            EventType::Ok => self.latencies.ok(&event.f, start, event.time),
            EventType::Fail => self.latencies.failed(&event.f),
            EventType::Info | EventType::Invoke => self.latencies.unknown(&event.f),
        }
        if op.f == F::Acquire {
            self.parts.answered(op, kind, start, event.time);
        }
        if let Some(worker) = op.worker {
            self.using.insert(worker, op.key);
        }
        if kind == EventType::Ok && op.f == F::Acquire {
            let at = op.key as usize;
            if self.locks.len() <= at {
                self.locks.resize(at + 1, 0);
            }
            self.locks[at] += 1;
            self.outages.granted(event.time, &fold.faults.all);
        }
        if let (EventType::Fail | EventType::Info, Some(error)) = (kind, &event.error) {
            let what = (event.f.to_string(), clip(error, 120));
            if self.errors.len() < MAX_ERRORS || self.errors.contains_key(&what) {
                *self.errors.entry(what).or_default() += 1;
            }
        }
    }

    fn phase(&mut self, phase: Option<Phase>, event: &Event, fold: &Fold) {
        match phase {
            Some(Phase::Load) => self.parts.turn(event.time, &fold.faults.all),
            Some(over) if over.is_over() => self.parts.end(event.time),
            _ => {}
        }
        if self.phases.len() < MAX_PHASES {
            // Use the raw name, so that a phase which this version does not know is shown too.
            let name = event.value.get("phase").and_then(Value::as_str);
            let name = clip(name.unwrap_or_default(), 40);
            self.phases.push((name, event.time));
        }
    }

    fn exit(&mut self, event: &Event, said: &Body) {
        let Process::Named(process) = &event.process else {
            return;
        };
        let (name, reason, expected) = match said {
            Body::Exit { reason, expected } => (None, reason, *expected),
            Body::NodeExit(exit) => (exit.name.as_ref(), &exit.reason, false),
            _ => return,
        };
        if self.exits.len() < MAX_EXITS {
            let who = clip(name.unwrap_or(process), 80);
            let reason = clip(reason.as_deref().unwrap_or("no reason given"), 300);
            self.exits.push((who, event.time, reason, expected));
        }
    }

    fn note_hit(&mut self, fold: &Fold) {
        let first = fold.faults.all.iter().find(|f| f.sure.is_some());
        if let (None, Some(fault)) = (&self.hit, first) {
            let mut used = fault.workers.iter().filter_map(|w| self.using.get(w));
            self.hit = used.next().copied();
        }
    }

    /// The fault whose injection began at `start`.
    pub(crate) fn fault_at(&self, start: Stamp) -> Option<&Told> {
        self.faults.iter().find(|told| told.fault.start == start)
    }

    /// When a server took over from another leader, and which server it was.
    pub(crate) fn leader_changes(&self) -> impl Iterator<Item = (Stamp, u32)> {
        let led = || {
            self.leaders
                .iter()
                .filter_map(|(at, node)| Some((*at, (*node)?)))
        };
        led()
            .zip(led().skip(1))
            .filter(|(a, b)| a.1 != b.1)
            .map(|(_, new)| new)
    }

    /// All holds. Call it after the last event.
    pub(crate) fn holds(&self) -> &Holds {
        self.holds.get_or_init(|| Holds::of(&self.fold))
    }

    /// The start and end of each acquire. One without a response ends with the run.
    pub(crate) fn waits(&self) -> impl Iterator<Item = (i64, i64)> {
        let acquires = self.operations.iter().filter(|op| op.f == F::Acquire);
        acquires.map(|op| (op.invoke.time, op.response.map_or(self.last, |at| at.time)))
    }

    /// The number of grants of all locks.
    pub fn grants(&self) -> u64 {
        self.locks.iter().sum()
    }

    /// The start and end of the load, or of the whole history if it records no phases.
    pub(crate) fn load_span(&self) -> (i64, i64) {
        let at = |wanted: fn(Phase) -> bool| {
            let mut phases = self.phases.iter();
            let found = phases.find(|(name, _)| Phase::of(name).is_some_and(wanted));
            found.map(|(_, t)| *t)
        };
        let from = at(|p| p == Phase::Load).or(self.first).unwrap_or(0);
        let to = at(Phase::is_over).unwrap_or(self.last);
        (from, to.max(from))
    }
}
