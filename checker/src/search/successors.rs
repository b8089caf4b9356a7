//! Generates the possible next moves of the linearizability search. Given one candidate (a model
//! state and the operations that have taken effect), it returns the candidates that result if one
//! more pending operation, or one of unknown outcome, takes effect.

use std::sync::Arc;

use super::config::{Config, Mask, clear, has, set};
use super::guide::{Cursor, Guides, Read};
use super::plan::{Class, Plan};
use super::states::{MISSING, NO, Tables};

/// A known operation that was called and has not returned.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pending {
    pub slot: u32,
    pub class: u32,
    pub read: bool,
    pub blind: bool,
}

/// The operations that are pending at one point of the history. All configurations share this.
#[derive(Clone)]
pub(super) struct Around<const W: usize> {
    pub pending: Vec<Pending>,
    /// Slots whose operation is allowed in every state.
    total: Mask<W>,
    /// For each class of optional operations: the class, how many have been called, and whether
    /// they overwrite.
    offers: Vec<(u32, u32, bool)>,
    classes: Arc<[Class]>,
    guides: Arc<Guides>,
    cursor: Cursor,
}

impl<const W: usize> Around<W> {
    pub(crate) fn new(plan: &Plan) -> Self {
        let classes = plan.classes.as_slice().into();
        Around {
            pending: Vec::new(),
            total: [0; W],
            offers: Vec::new(),
            classes,
            guides: plan.guides.clone(),
            cursor: Cursor::default(),
        }
    }

    /// Moves forward to the return with the stamp `now`.
    pub(crate) fn advance(&mut self, now: u64) {
        self.guides.advance(&mut self.cursor, now);
    }

    /// The positions of the reads that guide the search at this return.
    pub(crate) fn guiding_reads(&self) -> Vec<u32> {
        let parts = self.guides.parts();
        let reads = parts.flat_map(|part| self.guides.guiding(&self.cursor, part));
        reads.map(|read| read.it.op).collect()
    }

    pub(crate) fn add(&mut self, slot: u32, class: u32) {
        let c = self.classes[class as usize];
        if c.total {
            set(&mut self.total, slot);
        }
        self.pending.push(Pending {
            slot,
            class,
            read: c.read,
            blind: c.blind,
        });
    }

    /// Whether reads guide the search. That rules out parallel expansion, because fading modifies
    /// the tables.
    pub(crate) fn has_guides(&self) -> bool {
        !self.guides.parts().is_empty()
    }

    /// Whether a configuration can have very many successors.
    pub(crate) fn wide(&self) -> bool {
        self.pending.len() + self.offers.len() > 64
    }

    pub(crate) fn has_offers(&self) -> bool {
        !self.offers.is_empty()
    }

    pub(crate) fn remove(&mut self, slot: u32) {
        self.pending.retain(|p| p.slot != slot);
        clear(&mut self.total, slot);
    }

    pub(crate) fn offer(&mut self, class: u32) {
        match self.offers.iter_mut().find(|o| o.0 == class) {
            Some(o) => o.1 += 1,
            None => self
                .offers
                .push((class, 1, self.classes[class as usize].blind)),
        }
    }

    /// Whether an upcoming read of a part has become impossible.
    fn hopeless(&self, c: &Config<W>, part: u32, precludes: impl Fn(u32, u32) -> bool) -> bool {
        let now = self.cursor.now;
        self.guides.guiding(&self.cursor, part).any(|read| {
            self.is_open(c, read)
                && read.resets_at(now).all(|slot| has(&c.done, slot))
                && precludes(c.state, read.it.class)
        })
    }

    /// Whether a read that has not returned is still to take effect.
    fn is_open(&self, c: &Config<W>, read: &Read) -> bool {
        let slot = read.slot_at(self.cursor.now);
        slot.is_none_or(|slot| !has(&c.done, slot))
    }
}

/// Access to transitions and sets, which either computes missing entries or only looks them up.
pub(super) trait Lookup {
    /// Returns the next state, `NO`, or `MISSING` if it has not been computed.
    fn step(&mut self, state: u32, class: u32) -> u32;
    fn add(&mut self, set: u32, class: u32) -> Option<u32>;
    fn count(&self, set: u32, class: u32) -> u32;
    fn precludes(&self, state: u32, class: u32) -> bool;
    /// Returns the faded state if the state rules out every read for which `is` holds, and
    /// otherwise the state itself.
    fn fade(&mut self, state: u32, part: u32, reads: &[Read], is: impl Fn(&Read) -> bool) -> u32;
}

/// A `Lookup` that computes missing entries.
pub(super) struct Live<'s, 'a>(pub &'s mut Tables<'a>);

impl Lookup for Live<'_, '_> {
    fn step(&mut self, state: u32, class: u32) -> u32 {
        self.0.step(state, class)
    }
    fn add(&mut self, set: u32, class: u32) -> Option<u32> {
        Some(self.0.used.add(set, class))
    }
    fn count(&self, set: u32, class: u32) -> u32 {
        self.0.used.count(set, class)
    }
    fn precludes(&self, state: u32, class: u32) -> bool {
        self.0.space.precludes(state, class)
    }
    fn fade(&mut self, state: u32, part: u32, reads: &[Read], is: impl Fn(&Read) -> bool) -> u32 {
        if (reads.iter()).any(|read| is(read) && !self.precludes(state, read.it.class)) {
            state
        } else {
            self.0.space.fade(state, part)
        }
    }
}

/// A read-only `Lookup` that records which entries are missing.
pub(super) struct Seen<'s, 'a> {
    tables: &'s Tables<'a>,
    pub steps: Vec<(u32, u32)>,
    pub sets: Vec<(u32, u32)>,
}

impl<'s, 'a> Seen<'s, 'a> {
    pub(crate) fn new(tables: &'s Tables<'a>) -> Self {
        Seen {
            tables,
            steps: Vec::new(),
            sets: Vec::new(),
        }
    }
}

impl Lookup for Seen<'_, '_> {
    fn step(&mut self, state: u32, class: u32) -> u32 {
        let next = self.tables.look(state, class);
        if next == MISSING && self.steps.last() != Some(&(state, class)) {
            self.steps.push((state, class));
        }
        next
    }
    fn add(&mut self, set: u32, class: u32) -> Option<u32> {
        let next = self.tables.used.look(set, class);
        if next.is_none() {
            self.sets.push((set, class));
        }
        next
    }
    fn count(&self, set: u32, class: u32) -> u32 {
        self.tables.used.count(set, class)
    }
    fn precludes(&self, state: u32, class: u32) -> bool {
        self.tables.space.precludes(state, class)
    }
    fn fade(&mut self, state: u32, _: u32, _: &[Read], _: impl Fn(&Read) -> bool) -> u32 {
        state
    }
}

/// Moves to `state` by an operation of `class`, and applies every pending read that the new state
/// allows. Returns `None` for a dead end.
fn arrive<L: Lookup, const W: usize>(
    look: &mut L,
    around: &Around<W>,
    mut c: Config<W>,
    state: u32,
    class: u32,
    blind: bool,
) -> Option<Config<W>> {
    c.state = state;
    c.quiet = blind;
    if blind {
        for w in 0..W {
            c.free[w] |= around.total[w] & !c.done[w];
        }
    }
    for r in around.pending.iter().filter(|p| p.read) {
        if !has(&c.done, r.slot) && !matches!(look.step(state, r.class), NO | MISSING) {
            set(&mut c.done, r.slot);
            c.quiet = false;
        }
    }
    if let Some(part) = around.classes[class as usize].part {
        if around.hopeless(&c, part, |state, class| look.precludes(state, class)) {
            return None;
        }
        let reads = around.guides.observing(&around.cursor, part);
        c.state = look.fade(state, part, reads, |read| around.is_open(&c, read));
    }
    Some(c)
}

/// Appends every configuration that results from one more known operation.
pub(super) fn known<L: Lookup, const W: usize>(
    look: &mut L,
    around: &Around<W>,
    c: &Config<W>,
    out: &mut Vec<Config<W>>,
) {
    for p in around.pending.iter().filter(|p| !p.read) {
        if has(&c.done, p.slot) || (c.quiet && p.blind) {
            continue;
        }
        let next = look.step(c.state, p.class);
        if next == NO || next == MISSING {
            continue;
        }
        let mut moved = *c;
        set(&mut moved.done, p.slot);
        clear(&mut moved.free, p.slot);
        out.extend(arrive(look, around, moved, next, p.class, p.blind));
    }
}

/// Appends every configuration that results from one more optional operation. If the time is up, it
/// stops early, and the result is not used.
pub(super) fn optional<L: Lookup, const W: usize>(
    look: &mut L,
    around: &Around<W>,
    c: &Config<W>,
    late: &dyn Fn() -> bool,
    out: &mut Vec<Config<W>>,
) {
    for (n, &(class, offered, blind)) in around.offers.iter().enumerate() {
        if n % 256 == 255 && late() {
            return;
        }
        if c.quiet && blind {
            continue;
        }
        let next = look.step(c.state, class);
        if next == NO || next == MISSING || (next == c.state && !blind) {
            continue;
        }
        if look.count(c.used, class) >= offered {
            continue;
        }
        if let Some(used) = look.add(c.used, class) {
            out.extend(arrive(
                look,
                around,
                Config { used, ..*c },
                next,
                class,
                blind,
            ));
        }
    }
}
