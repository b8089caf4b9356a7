//! After the faults end: a dead or silent holder's lock, asked for all the while, is granted within
//! the granted TTL + lock-delay, × the allowed factor. Also between faults, as long as none is in
//! force. A lock that has no lease and ends with its connection is granted within the allowed
//! recovery.
//!
//! The clock of a key starts when the last thing happened that may have prolonged a hold: a release
//! answered, a loss told, the holder's death, an acquire of unknown outcome, the heal marker. While
//! a live worker holds the lock and was not heard to lose it, no clock runs.
//!
//! On services without leases too: a lock that surely nobody holds is refused again and again
//! ([`Refused`]). And where readers share it: it is refused to writers only ([`Barred`]).

use fencepost_history::body::{Body, Phase};
use fencepost_history::names::worker_gone;
use fencepost_history::stamp::millis;
use fencepost_history::{EventType, FaultKind, Refusal, RunFile};
use hashbrown::{HashMap, HashSet};

use super::barred::Barred;
use super::finding::{Findings, Otherwise, plural, seconds};
use super::refused::Refused;
use super::tally::fails;
use super::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fault, Fold, Grant, GrantId, KeyId, Mode, Op, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "freed-in-time",
    about: "a dead or silent holder's lock is not granted within TTL + lock-delay",
    new: |run| Box::new(FreedInTime::new(run)),
    live: Some(|run| Box::new(FreedInTime::new(run))),
};

/// The longest pause of a client before it tries for the last time.
const LAST_TRY: i64 = 500_000_000;

/// For how long a lock may stay held once nothing prolongs its hold.
pub(super) struct Patience {
    delay: i64,
    factor: f64,
}

impl Patience {
    pub(crate) fn new(run: &RunFile) -> Patience {
        Patience {
            delay: millis(run.system.lock_delay_ms),
            factor: run.allow.freed_factor.max(1.0),
        }
    }

    /// All in nanoseconds.
    pub(crate) fn for_lease(&self, ttl: i64) -> i64 {
        ((ttl + self.delay) as f64 * self.factor) as i64
    }
}

#[derive(Default)]
struct Key {
    /// Start of the clock, and why.
    base: Stamp,
    why: &'static str,
    /// How somebody had it who died or lost it since the last grant that could not have been
    /// beside his.
    orphaned: Option<Mode>,
    /// Not granted by the deadline; taken back if an acquire that was open then turns out granted.
    suspect: Option<(Stamp, Finding)>,
}

struct FreedInTime {
    findings: Findings,
    refused: Refused,
    barred: Barred,
    keys: HashMap<KeyId, Key>,
    /// Grants whose holders died. A worker that was started again may hold others.
    dead: HashSet<GrantId>,
    ttl: i64,
    leases: bool,
    /// Where locks end with their connection: how long the service may take to notice that, in
    /// nanoseconds.
    notice: Option<i64>,
    patience: Patience,
    /// When liveness began to be demanded; `None` while faults are in force.
    calm: Option<Stamp>,
    /// The last acquire that was not served, once a fault has hit servers.
    unserved: Stamp,
    /// Nobody is expected to ask, or to be answered, any more.
    over: bool,
    exercised: u64,
}

impl FreedInTime {
    fn new(run: &RunFile) -> Self {
        FreedInTime {
            findings: Findings::default(),
            refused: Refused::default(),
            barred: Barred::default(),
            keys: HashMap::new(),
            dead: HashSet::new(),
            ttl: millis(run.lease.ttl_ms.unwrap_or(0)),
            leases: false,
            notice: run
                .system
                .ends_with_connection
                .then(|| millis(run.allow.recovery_ms)),
            patience: Patience::new(run),
            calm: Some(Stamp::default()),
            unserved: Stamp::default(),
            over: false,
            exercised: 0,
        }
    }

    fn restart(&mut self, key: KeyId, at: Stamp, why: &'static str) {
        let k = self.keys.entry(key).or_default();
        if at.time >= k.base.time {
            k.base = at;
            k.why = why;
        }
    }

    /// The service may know of a holder, for as long as a lease stands; for ever where there are
    /// none.
    fn unseen(&mut self, key: KeyId, holder: Option<&Grant>, now: Stamp) {
        let until = match self.ttl {
            0 => i64::MAX,
            ttl => now.time.saturating_add(self.patience.for_lease(ttl)),
        };
        self.barred.gone(key, holder, until);
    }

    /// When the clock of this lock began: the last thing that may have prolonged a hold, or the
    /// calm.
    fn begins(&self, key: KeyId, calm: Stamp) -> Stamp {
        let base = self.keys.get(&key).map(|k| k.base);
        base.filter(|b| b.time > calm.time).unwrap_or(calm)
    }

    /// Start and end of the time within which the lock must be granted.
    fn deadline(&self, key: KeyId) -> Option<(Stamp, i64)> {
        let base = self.begins(key, self.calm?);
        let bound = match self.ttl {
            0 => self.keys.get(&key)?.orphaned.and(self.notice)?,
            ttl => self.patience.for_lease(ttl),
        };
        Some((base, base.time.saturating_add(bound)))
    }

    /// Servers that do not serve yet have no leader yet, who will give every lease its full length;
    /// a run does not see every election. How long that may take is for `available` to say.
    fn recovering(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let hit = |i: &Fault| i.nodes && !i.skipped;
        let error = cx.event.error.as_deref();
        if fails(kind, error) && !worker_gone(error) && cx.fold.faults.all.iter().any(hit) {
            self.unserved = cx.seen.now;
        }
        let later = |k: &&mut Key| self.unserved.index > k.base.index;
        if let Some(k) = self.keys.get_mut(&op.key).filter(later) {
            (k.base, k.why) = (self.unserved, "the service last failed to serve");
        }
    }

    /// An acquire returned: had it, or should it have, been granted before?
    fn answered(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let now = cx.seen.now;
        let granted = cx.seen.granted.and_then(|id| cx.fold.grant(id));
        let busy = kind == EventType::Fail && cx.event.says(Refusal::Busy);
        if (granted.is_some() || busy)
            && !self.held_by_other(cx, op.key)
            && let Some(k) = self.keys.get(&op.key)
            && let Some((base, end)) = self.deadline(op.key)
        {
            // Asked for since the clock began, or refused after its end.
            let throughout = granted.is_some() && op.invoke.index <= base.index;
            let after = busy && refused_after(op, now) > end;
            if now.time > end && (throughout || after) {
                let f = story(op, k, base, end, now, granted);
                if granted.is_some() {
                    self.findings.add(f);
                } else if let Some(k) = self.keys.get_mut(&op.key) {
                    k.suspect.get_or_insert((now, f));
                }
            }
        }
        if let Some(b) = granted {
            self.taken(b);
            self.refused.granted(cx.fold, b, self.patience.for_lease(0));
            self.barred.granted(b);
        }
        self.findings
            .extend(self.refused.returned(op, now, kind, granted, self.calm));
        let bound = self.patience.for_lease(self.ttl);
        let free = self
            .calm
            .filter(|_| busy && !self.held_by_other(cx, op.key));
        let free = free.map(|calm| self.begins(op.key, calm));
        let found = self.barred.returned(cx.fold, op, now, free, bound);
        self.findings.extend(found);
        if busy && let Some(calm) = self.calm {
            let found = self.refused.refused(cx.fold, op, now, calm, bound);
            self.findings.extend(found);
            self.settle(cx.fold, op.key);
        }
        if kind == EventType::Info {
            self.unseen(op.key, None, now);
            self.refused.unknown(op.key);
            self.restart(op.key, now, "an acquire of unknown outcome returned");
            if let Some(k) = self.keys.get_mut(&op.key) {
                k.suspect = None;
            }
        }
    }

    /// A suspicion is certain once nobody who asked before it waits still: nobody was granted the
    /// lock meanwhile.
    fn settle(&mut self, fold: &Fold, key: KeyId) {
        let Some(k) = self.keys.get_mut(&key) else {
            return;
        };
        let asked_before = |at: Stamp| {
            let mut waiting = fold.open_ops();
            waiting.any(|o| o.key == key && o.f == F::Acquire && o.invoke.index < at.index)
        };
        if k.suspect.as_ref().is_some_and(|(at, _)| !asked_before(*at))
            && let Some((_, f)) = k.suspect.take()
        {
            self.findings.add(f);
        }
    }

    fn held_by_other(&self, cx: &Cx<'_>, key: KeyId) -> bool {
        cx.fold.live_of(key).any(|g| {
            Some(g.id) != cx.seen.granted && g.lost.is_none() && !self.dead.contains(&g.id)
        })
    }

    /// The lock was granted: suspicions of before fall if this acquire was open then.
    fn taken(&mut self, b: &Grant) {
        self.leases |= b.ttl.is_some();
        self.ttl = self.ttl.max(b.ttl.unwrap_or(0));
        let k = self.keys.entry(b.key).or_default();
        if let Some((at, f)) = k.suspect.take()
            && b.acquire.index > at.index
        {
            self.findings.add(f);
        }
        // Readers beside a dead reader prove nothing of him.
        let beside = |had: &mut Mode| (*had, b.mode) != (Mode::Shared, Mode::Shared);
        self.exercised += u64::from(k.orphaned.take_if(beside).is_some() && self.calm.is_some());
    }

    fn orphan(&mut self, fold: &Fold, worker: u32, now: Stamp) {
        for key in 0..fold.keys() {
            for g in fold.live_of(key).filter(|g| g.worker == Some(worker)) {
                if self.dead.insert(g.id) {
                    self.restart(key, now, "its holder died");
                    self.keys.entry(key).or_default().orphaned = Some(g.mode);
                    self.unseen(key, Some(g), now);
                }
            }
        }
    }

    fn phase(&mut self, fold: &Fold, phase: Option<Phase>, now: Stamp) {
        match phase {
            // No fault begins any more, but one that is under way may yet stop server after server.
            Some(Phase::FaultsEnd) if fold.faults.all.iter().any(under_way) => {}
            Some(Phase::FaultsEnd | Phase::Healed) => self.calm = Some(now),
            Some(phase) if phase.is_over() => {
                self.calm = None;
                self.over = true;
            }
            _ => {}
        }
    }
}

fn story(op: &Op, k: &Key, base: Stamp, end: i64, now: Stamp, b: Option<&Grant>) -> Finding {
    let outcome = if b.is_some() {
        "granted only"
    } else {
        "still refused"
    };
    let why = if base == k.base && !k.why.is_empty() {
        k.why
    } else {
        "the faults ended"
    };
    let f = Finding::new(format!(
        "lock {} is {outcome} {} after {why}, {} allowed",
        op.name,
        seconds(now.time - base.time),
        seconds(end.saturating_sub(base.time))
    ))
    .tell(base, why.to_owned())
    .tell(op.invoke, format!("{} asks for {}", op.who, op.name))
    .follow(base, end, "by now the lock should have been granted")
    .cite(op.invoke);
    f.tell(now, format!("it is {outcome} now"))
}

/// The earliest time at which an acquire can have been refused: who waits is refused when its wait
/// is over, but for a pause before its last try. Who is refused before may have been at once, and
/// have been heard late.
pub(super) fn refused_after(op: &Op, now: Stamp) -> i64 {
    let over = op.wait_over() - LAST_TRY;
    if over <= now.time {
        op.invoke.time.max(over)
    } else {
        op.invoke.time
    }
}

/// Whether it may keep a lock from being freed. A dead holder is what this looks for; a dead server
/// frees nothing; and what affects nobody (a copy of a disk) bends nothing.
fn in_force(i: &Fault) -> bool {
    i.end.is_none() && (i.nodes || (!i.is(FaultKind::ends) && !i.workers.is_empty()))
}

/// In force, and its installation has not come to an end.
fn under_way(i: &Fault) -> bool {
    in_force(i) && i.sure.is_none() && !i.indeterminate
}

/// A release of what had been released when it was asked for: it prolongs nothing.
fn released_before(cx: &Cx<'_>, op: &Op) -> bool {
    let grant = op.grant.and_then(|id| cx.fold.grant(id));
    let freed = grant.and_then(|g| g.freed);
    freed.is_some_and(|f| f.index < op.invoke.index)
}

impl Check for FreedInTime {
    fn event(&mut self, cx: &Cx<'_>) {
        let now = cx.seen.now;
        match &cx.seen.what {
            What::Done(op, kind) if op.f == F::Acquire => {
                self.recovering(cx, op, *kind);
                self.answered(cx, op, *kind);
            }
            What::Done(op, kind) if op.f == F::Release => {
                match kind {
                    EventType::Ok => self.refused.released(cx.fold, op, now),
                    _ => {
                        self.refused.unknown(op.key);
                        self.unseen(op.key, None, now);
                    }
                }
                if !released_before(cx, op) {
                    self.restart(op.key, now, "its holder released it");
                }
            }
            What::Exit(Some(w)) => self.orphan(cx.fold, *w, now),
            What::Fault(_) => {
                let all = &cx.fold.faults.all;
                // Once none is in force liveness is demanded again, until the next.
                self.calm = match self.over || all.iter().any(in_force) {
                    true => None,
                    false => self.calm.or(Some(now)),
                };
                let killed = |i: &&Fault| i.is(FaultKind::ends) && i.sure == Some(now);
                for w in all.iter().filter(killed).flat_map(|i| i.workers.clone()) {
                    self.orphan(cx.fold, w, now);
                }
            }
            What::Phase(phase) => self.phase(cx.fold, *phase, now),
            _ => {}
        }
        // A new leader gives every lease its full length again (Raft dissertation, 6.4; etcd's
        // lessor).
        if matches!(cx.seen.said, Body::Leader { node: Some(_) }) {
            self.calm = self.calm.map(|_| now);
        }
        if let Some((id, _)) = cx.seen.lost
            && let Some(g) = cx.fold.grant(id)
        {
            self.restart(g.key, now, "its holder lost it");
            self.keys.entry(g.key).or_default().orphaned = Some(g.mode);
            self.unseen(g.key, Some(g), now);
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(mut self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        let keys: Vec<KeyId> = self.keys.keys().copied().collect();
        for key in keys {
            self.settle(fold, key);
        }
        let otherwise = match (self.leases || self.notice.is_some(), self.exercised) {
            (false, _) => Otherwise::Unknown("the locks have no lease".into()),
            (true, 0) => Otherwise::Unknown(
                "no lock of a dead or silent holder was granted to another in the calm part".into(),
            ),
            (true, n) => Otherwise::Holds(format!(
                "{} of a dead or silent holder granted to another in time",
                plural(n, "lock")
            )),
        };
        self.findings.conclude(self.exercised, otherwise).into()
    }
}
