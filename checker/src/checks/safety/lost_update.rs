//! The `lost-update` check: no update that the store acknowledged may be lost. In an update, a
//! client holds the lock, and either adds an element to a set, or reads a register and writes a new
//! value together with the one that it read (`prev`). The check is violated if two acknowledged
//! updates have the same `prev`, or if the final read lacks an acknowledged update. An added
//! element must be in the final set. A written value must be in the chain of `prev` links that
//! leads to the register's final value.
//!
//! To save memory, the check remembers only the *tips* of a register's chains until the final read.
//! A tip is an acknowledged value that is not the `prev` of a later write that was acknowledged or
//! provably applied. Every branch of lost updates ends in a tip, so it is enough to check that each
//! tip is in the chain that leads to the final value.
//!
//! A user's store has no final read. There, each read must return the last acknowledged value, or
//! one that derives from it. If an acknowledged update derives from a write of unknown outcome,
//! that write is part of the chain too, so no other update may have its `prev`.

use std::hash::BuildHasher;

use fencepost_history::body::Body;
use fencepost_history::run::StoreFacts;
use fencepost_history::{EventType, RunFile, Value};
use hashbrown::{HashMap, HashSet, hash_map};
use serde::{Deserialize, Serialize};

use super::readable_values::ReadableValues;
use crate::checks::finding::{Findings, Otherwise, not_applicable, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{
    Candidate, F, Fold, GrantId, Harm, KeyId, Mode, Naming, Op, Seen, Stamp, What, Who, value_hash,
};
use crate::packed::Packed;
use crate::verdict::{Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: fencepost_history::names::LOST_UPDATE,
    about: "two updates started from the same value, or an acknowledged one is missing at the end",
    new: |run| Box::new(LostUpdate::new(run, true)),
    live: Some(|run| Box::new(LostUpdate::new(run, false))),
};

#[derive(Clone, Serialize, Deserialize)]
struct Update {
    invoke: Stamp,
    done: Stamp,
    /// If this is false, `done` acknowledged a later update that derives from this one.
    is_acknowledged: bool,
    who: Who,
    naming: Naming,
    fence: Option<u64>,
    grant: Option<GrantId>,
    /// When its lock was requested.
    since: Stamp,
}

impl Update {
    fn new(fold: &Fold, op: &Op, done: Stamp) -> Update {
        let grant = op.grant.and_then(|id| fold.grant(id));
        Update {
            invoke: op.invoke,
            done,
            is_acknowledged: true,
            who: op.who,
            naming: fold.naming,
            fence: op.fence,
            grant: op.grant,
            since: grant.map_or(op.invoke, |g| g.asked),
        }
    }

    /// Describes the event `done`. `ordinal` is "first" or "second".
    fn acknowledgement(&self, ordinal: &str) -> String {
        if self.is_acknowledged {
            format!("the {ordinal} write is acknowledged")
        } else {
            format!("an update that derives from the {ordinal} write is acknowledged")
        }
    }
}

/// A write that may have reached the store after its hold had ended.
struct LateWrite {
    /// The index at which its lock was requested, and that of its response, if one came.
    since: u64,
    done: Option<u64>,
    excuses: Vec<Candidate>,
}

/// The late writes that a fault may excuse, by lock.
#[derive(Default)]
struct LateWrites(HashMap<u32, Vec<LateWrite>>);

impl LateWrites {
    /// Handles a write that was acknowledged, or whose outcome is unknown.
    fn note(&mut self, fold: &Fold, op: &Op, kind: EventType, now: Stamp) {
        let grant = op.grant.and_then(|id| fold.grant(id));
        if kind == EventType::Ok && grant.is_some_and(|grant| grant.certain_at(now)) {
            return;
        }

        let since = grant.map_or(op.invoke, |grant| grant.asked);
        let has_token = op.fence.is_some();
        let excuses = fold.excuses(Harm::LateWrite { has_token }, since, now);
        if !excuses.is_empty() {
            self.0.entry(op.key).or_default().push(LateWrite {
                since: since.index,
                done: (kind == EventType::Ok).then_some(now.index),
                excuses,
            });
        }
    }

    /// The faults that may excuse the loss of an update whose lock was requested at `since`. A late
    /// write must overlap it, unless a waived fault made the service grant the lock twice.
    fn excuses(
        &self,
        fold: &Fold,
        key: u32,
        has_token: bool,
        since: Stamp,
        done: Stamp,
    ) -> Vec<Candidate> {
        let overlaps = |late: &&LateWrite| {
            late.since < done.index && late.done.is_none_or(|end| since.index < end)
        };
        let late = self.0.get(&key).into_iter().flatten().filter(overlaps);
        let mut excuses: Vec<Candidate> = late.flat_map(|late| late.excuses.clone()).collect();

        excuses.extend(fold.excuses_of_store(since, done));
        if fold.store_is_defenceless(has_token) {
            excuses.extend(fold.excuses(Harm::EndedEarly, since, done));
        }
        excuses
    }
}

/// A write that has not been acknowledged. It has the value that it was based on, and whether a
/// later write proves that it took effect.
struct Afloat {
    prev: u64,
    covered: bool,
}

#[derive(Default)]
struct Register {
    tips: HashMap<u64, Update>,
    afloat: HashMap<u64, Afloat>,
}

/// The register of one lock in a user's store.
#[derive(Default)]
struct OwnRegister {
    readable: ReadableValues,
    last_acknowledged: Option<Update>,
    /// The hashes of the last acknowledged value, and of those that reads have shown to derive
    /// from it.
    current: HashSet<u64>,
    /// The writes that were not acknowledged and that no acknowledged update derives from, by the
    /// hash of their value.
    unacknowledged: HashMap<u64, Op>,
}

impl OwnRegister {
    /// Whether `value` provably lacks the last acknowledged update. It does if its chain of `prev`
    /// links reaches an older value without passing that update.
    fn bypasses_last_update(&self, value: u64, is_older: impl Fn(u64) -> bool) -> bool {
        let prev = |value: &u64| Some(value_hash(&self.unacknowledged.get(value)?.prev));
        std::iter::successors(Some(value), prev)
            // The links of a malformed history may form a cycle.
            .take(self.unacknowledged.len() + 1)
            .take_while(|value| !self.current.contains(value))
            .any(is_older)
    }
}

struct Last {
    at: Stamp,
    value: Value,
    set: Option<Vec<u64>>,
}

/// The first update that was made from each value.
#[derive(Default)]
struct Consumed {
    /// The position in `updates`, by the hash of the lock and the value.
    positions: HashMap<u64, u32, foldhash::fast::FixedState>,
    updates: Packed<Update>,
}

impl Consumed {
    fn hash(key: KeyId, prev: u64) -> u64 {
        foldhash::quality::FixedState::default().hash_one((key, prev))
    }

    fn contains(&self, key: KeyId, prev: u64) -> bool {
        self.positions.contains_key(&Self::hash(key, prev))
    }

    /// Returns the earlier update from `prev`. If there is none, `update` is recorded as the first.
    fn first_or_insert(&mut self, key: KeyId, prev: u64, update: &Update) -> Option<Update> {
        match self.positions.entry(Self::hash(key, prev)) {
            hash_map::Entry::Occupied(first) => self.updates.get(*first.get() as usize),
            hash_map::Entry::Vacant(none) => {
                none.insert(self.updates.push(update) as u32);
                None
            }
        }
    }
}

#[derive(Default)]
struct LostUpdate {
    /// A fault affected the store, so nothing can be proven.
    silent: bool,
    /// Why the check does not apply to this run, if it does not.
    inapplicable: Option<&'static str>,
    /// The check will see the final read, so it remembers what that read must contain.
    to_the_end: bool,
    /// Pairs of updates with the same `prev`. They give a clearer trace than those in `gone`.
    findings: Findings,
    gone: Findings,
    late: LateWrites,
    registers: HashMap<u32, Register>,
    own_registers: HashMap<KeyId, OwnRegister>,
    /// The writes do not depend on the reads, so two of them may have the same `prev`.
    has_blind_writes: bool,
    consumed: Consumed,
    /// For each set, the hash, invocation and response of every acknowledged element.
    elements: HashMap<u32, Vec<(u64, Stamp, Stamp)>>,
    last: HashMap<u32, Last>,
    updates: u64,
    /// Whether an element was added with a fencing token.
    has_tokens: bool,
}

impl LostUpdate {
    fn new(run: &RunFile, to_the_end: bool) -> LostUpdate {
        LostUpdate {
            silent: run.store.faulted,
            inapplicable: inapplicable(run),
            to_the_end: to_the_end && run.store.own.is_none(),
            has_blind_writes: run.store.own.as_ref().is_some_and(|own| own.blind_writes),
            ..LostUpdate::default()
        }
    }

    /// Records that the write `op` was made from its `prev`, and reports if another one was too.
    fn consume_prev(&mut self, fold: &Fold, op: &Op, update: &Update) {
        let (prev, done) = (value_hash(&op.prev), update.done);
        let Some(first) = self.consumed.first_or_insert(op.key, prev, update) else {
            return;
        };

        let finding = with_grants(shared(op, &first, update), fold, &first, op, done);
        let since = std::cmp::min_by_key(first.since, update.since, |at| at.index);
        let excuses = (self.late).excuses(fold, op.key, op.fence.is_some(), since, done);
        self.findings.add_excusable(finding, excuses);
    }

    fn acknowledged(&mut self, fold: &Fold, op: &Op, done: Stamp) {
        self.updates += 1;
        let update = Update::new(fold, op, done);
        self.consume_prev(fold, op, &update);
        if !self.to_the_end {
            return;
        }

        let (value, prev) = (value_hash(&op.value), value_hash(&op.prev));
        let register = self.registers.entry(op.key).or_default();
        register.cover(prev);
        let covered = register.afloat.remove(&value).is_some_and(|a| a.covered);
        if !covered {
            register.tips.insert(value, update);
        }
    }

    /// Follows the writes to a user's store, and compares each read with them.
    fn use_own_store(&mut self, fold: &Fold, seen: &Seen) {
        match (&seen.what, &seen.said) {
            (What::Invoked(process), _) => {
                if let Some(op) = fold.open(*process).filter(|op| op.f == F::Write) {
                    let value = value_hash(&op.value);
                    let register = self.own_registers.entry(op.key).or_default();
                    register.readable.send(value);
                    register.unacknowledged.insert(value, op.clone());
                }
            }
            (What::Done(op, EventType::Ok), _) if op.f == F::Write => {
                self.acknowledged_by_own_store(fold, op, seen.now);
            }
            (What::Done(op, _), Body::Values { value, .. }) => {
                self.check_read(fold, op, value_hash(value), seen.now);
            }
            _ => {}
        }
    }

    fn acknowledged_by_own_store(&mut self, fold: &Fold, op: &Op, done: Stamp) {
        self.updates += 1;
        let value = value_hash(&op.value);
        let register = self.own_registers.entry(op.key).or_default();
        if register.unacknowledged.remove(&value).is_none() {
            // An update that derives from this one was acknowledged first.
            return;
        }

        let update = Update::new(fold, op, done);
        register.readable.acknowledge(value, op.invoke, done);
        register.last_acknowledged = Some(update.clone());
        register.current.clear();
        register.current.insert(value);
        if self.has_blind_writes {
            return;
        }

        // The writes that this update derives from took effect, whatever their responses say.
        let first = register.unacknowledged.remove(&value_hash(&op.prev));
        let next = |write: &Op| register.unacknowledged.remove(&value_hash(&write.prev));
        let applied = Vec::from_iter(std::iter::successors(first, next));

        self.consume_prev(fold, op, &update);
        for write in &applied {
            let update = Update {
                is_acknowledged: false,
                ..Update::new(fold, write, done)
            };
            self.consume_prev(fold, write, &update);
        }
    }

    fn check_read(&mut self, fold: &Fold, read: &Op, value: u64, done: Stamp) {
        let Some(register) = self.own_registers.get_mut(&read.key) else {
            return;
        };

        // An old value does no harm to an old holder, whose write must be rejected anyway.
        let is_due =
            |write: &&Update| write.done.index < read.invoke.index && write.fence <= read.fence;
        let Some(write) = register.last_acknowledged.as_ref().filter(is_due).cloned() else {
            return;
        };

        let is_older = |value| self.consumed.contains(read.key, value);
        if register.readable.contains(value) && !register.bypasses_last_update(value, is_older) {
            register.current.insert(value);
            return;
        }
        register.last_acknowledged = None;

        let mut finding = unread(read, &write, done);
        if let Some(rival) = register.unacknowledged.get(&value) {
            let (writer, token) = (fold.naming.name(rival.who), with_token(rival.fence));
            let step = format!("{writer} writes another value{token}, which is not acknowledged");
            finding = finding.tell(rival.invoke, step);
        }
        let finding = with_grants(finding, fold, &write, read, done);
        (self.gone).add_excusable(finding, fold.excuses_of_store(write.invoke, done));
    }

    fn final_read(&mut self, key: u32, seen: &Seen) {
        let Body::Values { value, set } = &seen.said else {
            return;
        };
        let set = set.as_ref().and_then(Value::items);
        let last = Last {
            at: seen.now,
            value: value.clone(),
            set: set.map(|items| items.iter().map(value_hash).collect()),
        };
        self.last.insert(key, last);
    }

    fn missing(&mut self, fold: &Fold) {
        let last = std::mem::take(&mut self.last);
        for (key, end) in &last {
            let name = fold.key_name(*key);
            if let Some(register) = self.registers.get_mut(key) {
                register.cover(value_hash(&end.value));
                for tip in register.tips.values() {
                    let has_token = tip.fence.is_some();
                    let excuses = self
                        .late
                        .excuses(fold, *key, has_token, tip.since, tip.done);
                    self.gone.add_excusable(gone(name, tip, end.at), excuses);
                }
            }
            let (Some(set), Some(added)) = (&end.set, self.elements.get(key)) else {
                continue;
            };
            let set: HashSet<u64> = set.iter().copied().collect();
            for (_, invoke, done) in added.iter().filter(|(e, ..)| !set.contains(e)) {
                let f = Finding::new(format!(
                    "an acknowledged element under lock {name:?} is missing from the final set"
                ))
                .cite(*invoke)
                .tell(*done, "an add is acknowledged")
                .tell(end.at, "the final set lacks its element");
                let excuses = self
                    .late
                    .excuses(fold, *key, self.has_tokens, *invoke, *done);
                self.gone.add_excusable(f, excuses);
            }
        }
        self.last = last;
    }
}

impl Register {
    /// Marks `value` and the values that it derives from as applied. Call it if a later write was
    /// made from `value`, or if it is the final value.
    fn cover(&mut self, mut value: u64) {
        loop {
            self.tips.remove(&value);
            match self.afloat.get_mut(&value) {
                Some(a) if !a.covered => {
                    a.covered = true;
                    value = a.prev;
                }
                _ => return,
            }
        }
    }
}

/// Why the check does not apply. A read-modify-write cycle is safe only under an exclusive lock,
/// and needs a store that keeps values.
fn inapplicable(run: &RunFile) -> Option<&'static str> {
    let mode = run.mode;
    if run.store.kind == StoreFacts::NONE {
        return Some("the store keeps no values");
    }
    match mode {
        Mode::Shared => Some("readers share the lock"),
        Mode::Semaphore if run.permits.unwrap_or(1) > 1 => {
            Some("several clients may hold the lock at once")
        }
        _ => None,
    }
}

fn shared(op: &Op, a: &Update, b: &Update) -> Finding {
    let mut prev = Vec::new();
    fencepost_history::json::write_value(&mut prev, &op.prev);
    let prev = String::from_utf8_lossy(&prev).into_owned();
    let writes = |u: &Update| {
        format!(
            "{} has read {prev} and writes{}",
            u.naming.name(u.who),
            with_token(u.fence)
        )
    };
    Finding::new(format!(
        "{} and {} both read {prev} under lock {:?} and wrote over it, so one acknowledged update was lost",
        a.naming.name(a.who), b.naming.name(b.who), op.name
    ))
    .tell(a.invoke, writes(a))
    .tell(a.done, a.acknowledgement("first"))
    .tell(b.invoke, writes(b))
    .tell(b.done, b.acknowledgement("second") + " too")
}

/// Adds the grants of two conflicting updates to a finding. The second update is `op`.
fn with_grants(mut f: Finding, fold: &Fold, first: &Update, op: &Op, done: Stamp) -> Finding {
    let rival = first.grant.and_then(|id| fold.any_grant(id));
    let (rival, held) = (rival.as_deref(), op.grant.and_then(|id| fold.grant(id)));
    let mut grants: Vec<_> = rival.into_iter().chain(held).collect();
    grants.sort_by_key(|g| g.ok.index);
    f = grants.into_iter().fold(f, Finding::involving);
    if op.f.changes() && held.is_some_and(|held| held.late_write(op.act, rival).is_some()) {
        f = f.caused_by(Culprit::new(Role::LateWrite, op, Some(done)));
    }
    f = f.at(done, &fold.faults);
    if let Some(held) = held.filter(|_| f.details.operation.is_some()) {
        f = f.hidden_from(held, &fold.faults);
    }
    f
}

fn gone(name: &str, u: &Update, at: Stamp) -> Finding {
    Finding::new(format!(
        "an acknowledged update under lock {name:?} is missing from the final value"
    ))
    .tell(
        u.invoke,
        format!("{} writes{}", u.naming.name(u.who), with_token(u.fence)),
    )
    .tell(u.done, "the write is acknowledged")
    .tell(at, "the final value does not derive from that write")
}

fn unread(read: &Op, write: &Update, done: Stamp) -> Finding {
    let (writer, reader) = (write.naming.name(write.who), write.naming.name(read.who));
    let token = with_token(write.fence);
    Finding::new(format!(
        "the store acknowledged a write{token} under lock {:?}, but a later read did not return its value, so that update was lost",
        read.name
    ))
    .tell(write.invoke, format!("{writer} writes{token}"))
    .tell(write.done, "the write is acknowledged")
    .cite(read.invoke)
    .tell(done, format!("{reader} reads another value"))
}

impl Check for LostUpdate {
    fn event(&mut self, cx: &Cx<'_>) {
        if self.silent || self.inapplicable.is_some() {
            return;
        }

        let has_own_store = cx.run.store.own.is_some();
        if let What::Done(op, kind @ (EventType::Ok | EventType::Info)) = &cx.seen.what
            && op.f.changes()
        {
            self.late.note(cx.fold, op, *kind, cx.seen.now);
        }
        if has_own_store {
            self.use_own_store(cx.fold, cx.seen);
        }

        match &cx.seen.what {
            What::Invoked(p) => {
                if let Some(op) = cx.fold.open(*p)
                    && self.to_the_end
                    && op.f == F::Write
                {
                    let (value, prev) = (value_hash(&op.value), value_hash(&op.prev));
                    let covered = false;
                    self.registers
                        .entry(op.key)
                        .or_default()
                        .afloat
                        .insert(value, Afloat { prev, covered });
                }
            }
            What::Done(op, kind) => match (op.f, kind) {
                (F::Write, EventType::Ok) if !has_own_store => {
                    self.acknowledged(cx.fold, op, cx.seen.now);
                }
                (F::Write, EventType::Fail) => {
                    if let Some(r) = self.registers.get_mut(&op.key) {
                        r.afloat.remove(&value_hash(&op.value));
                    }
                }
                (F::Add, EventType::Ok) => {
                    self.updates += 1;
                    self.has_tokens |= op.fence.is_some();
                    if !self.to_the_end {
                        return;
                    }
                    let added = self.elements.entry(op.key).or_default();
                    added.push((value_hash(&op.value), op.invoke, cx.seen.now));
                }
                (F::Read, EventType::Ok) if op.last => {
                    self.final_read(op.key, cx.seen);
                }
                _ => {}
            },
            // The controller's final read, if it is recorded as a separate event.
            What::Other => {
                let name = cx.event.key.as_deref().unwrap_or_default();
                if let Some(key) = cx.fold.find_key(name) {
                    self.final_read(key, cx.seen);
                }
            }
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        let applies = !self.silent && self.inapplicable.is_none();
        applies.then_some((ENTRY.name, &self.findings))
    }

    fn finish(mut self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        if let Some(why) = self.inapplicable {
            return not_applicable(why).into();
        }
        if self.silent {
            return crate::checks::finding::unknown("a fault affected the store itself").into();
        }
        self.missing(fold);
        let unread = self
            .registers
            .keys()
            .chain(self.elements.keys())
            .filter(|k| !self.last.contains_key(*k))
            .count();
        let otherwise = if self.updates == 0 {
            Otherwise::Unknown("no update was acknowledged".into())
        } else if unread > 0 {
            Otherwise::Unknown("no final read: an update may be missing at the end".into())
        } else {
            Otherwise::Holds(format!(
                "{}, and none was lost",
                plural(self.updates, "acknowledged update")
            ))
        };
        let (findings, gone) = (self.findings.settle(fold), self.gone.settle(fold));
        // An update that another overwrote is also missing at the end, and must count only once.
        let count = findings.count.max(gone.count);
        let shows_more = findings.is_empty() || (gone.has_unexcused() && !findings.has_unexcused());
        let best = if shows_more { gone } else { findings };
        let mut result = best.conclude(self.updates, otherwise);
        result.count = count;
        result.into()
    }
}
