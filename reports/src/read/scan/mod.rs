//! Collects what a run's report needs from the history, one event at a time: counts, latencies, the
//! evidence for each fault, the operations around the violation, and the data of the zoomable
//! timeline. Each event comes with the lock state that the checker derives from it (`Fold`).

pub(crate) mod excerpt;
pub(crate) mod latency;
pub(crate) mod outage;
pub(crate) mod periods;
pub(crate) mod receipts;
pub(crate) mod timeline;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use fencepost_checker::fold::{F, Fold, KeyId, Op, Seen, Stamp, What};
use fencepost_history::body::{Body, Phase};
use fencepost_history::{Event, EventType, Process, RunFile, Value};

use self::excerpt::Close;
use self::latency::Latencies;
use self::outage::Outages;
use self::periods::Parts;
use self::receipts::{Receipts, Told};
use self::timeline::Whole;
use crate::read::store::Store;
use crate::words::clip;

/// Different errors, exits and phases that are counted by name.
const MAX_ERRORS: usize = 40;
const MAX_EXITS: usize = 60;
const MAX_PHASES: usize = 60;
const MAX_LEADERS: usize = 2_000;

/// What the verdicts point at.
#[derive(Clone, Debug, Default)]
pub struct Asked {
    /// Events to be shown.
    pub shown: BTreeSet<u64>,
    /// Events of the story.
    pub story: BTreeSet<u64>,
    /// Whether the story begins after its cause: a lock was taken before, and not freed.
    pub cause: bool,
    /// Moments of violations, nanoseconds.
    pub moments: Vec<i64>,
}

/// What one pass over the history gives.
pub struct Scan {
    pub events: u64,
    /// First and last stamps, nanoseconds since the run began.
    pub first: Option<i64>,
    pub last: i64,
    /// The state after the last event.
    pub fold: Fold,
    pub latencies: Latencies,
    pub parts: Parts,
    pub outages: Outages,
    /// Whether the history tells when operations were meant to begin.
    pub intended: bool,
    pub faults: Vec<Told>,
    /// Faults beyond the bound, of which no receipts are kept.
    pub more_faults: u64,
    pub phases: Vec<(String, i64)>,
    /// Since when which server led.
    pub leaders: Vec<(Stamp, Option<u32>)>,
    /// When several servers first claimed to lead at once, and which.
    pub several_leaders: Option<(Stamp, Vec<Arc<str>>)>,
    /// Errors by operation and text.
    pub errors: BTreeMap<(String, String), u64>,
    pub exits: Vec<(String, i64, String, bool)>,
    /// Grants by lock.
    pub locks: Vec<u64>,
    /// A lock that a worker used when the first fault hit that worker.
    pub hit: Option<KeyId>,
    pub close: Close,
    pub whole: Whole,
    /// Events asked for by index.
    pub shown: BTreeMap<u64, Event>,
    wanted: BTreeSet<u64>,
    receipts: Receipts,
    /// Lock that each worker last used.
    using: HashMap<u32, KeyId>,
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
            faults: Vec::new(),
            more_faults: 0,
            phases: Vec::new(),
            leaders: Vec::new(),
            several_leaders: None,
            errors: BTreeMap::new(),
            exits: Vec::new(),
            locks: Vec::new(),
            hit: None,
            close: Close::default(),
            whole: Whole::default(),
            shown: BTreeMap::new(),
            wanted: BTreeSet::new(),
            receipts: Receipts::default(),
            using: HashMap::new(),
        }
    }
}

impl Scan {
    /// Says what [`Scan::attend`] is to keep.
    pub fn ask(&mut self, asked: Asked) {
        self.close = Close::new(asked.story, asked.cause);
        self.whole.keep_around(asked.moments);
        self.wanted = asked.shown;
    }

    /// Keeps what was asked for of an event. False once no later one can add to that.
    pub(crate) fn attend(&mut self, event: Event, seen: &Seen, fold: &Fold) -> bool {
        self.close.push(&event, seen, fold);
        let index = event.index;
        if self.wanted.contains(&index) {
            self.shown.insert(index, event);
        }
        self.wanted.last().is_some_and(|last| index < *last) || self.close.goes_on(index, fold)
    }

    /// Gathers what does not depend on the verdicts. `fold` is the state after the event.
    pub fn push(&mut self, event: &Event, seen: &Seen, fold: &Fold, store: &Store) {
        self.events += 1;
        self.first.get_or_insert(event.time);
        self.last = self.last.max(event.time);
        let mut late = None;
        match &seen.what {
            What::Invoked(process) => self.invoked(*process, event, fold),
            What::Done(op, kind) => {
                late = store.late(op);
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
        self.whole.push(seen, late);
    }

    /// After the last event: what was never answered is unknown.
    pub fn finish(&mut self, fold: Fold) {
        for op in fold.open_ops() {
            self.latencies.unknown(op.f.name());
        }
        self.parts.end(self.last);
        self.whole.finish(&fold);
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
            // As it is written: one that this program does not know is shown too.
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

    /// Grants of all locks.
    pub fn grants(&self) -> u64 {
        self.locks.iter().sum()
    }

    /// When load began and ended, from the phases; the whole history without them.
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
