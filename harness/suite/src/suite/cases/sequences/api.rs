//! Defines `Sequence`, a test case whose actions are written by hand. Each file in this folder
//! lists some sequences, and imports this whole module for the types that they need.

pub(super) use fencepost_history::Mode;

pub(super) use crate::suite::cases::action::Action::{self, *};
pub(super) use crate::suite::cases::action::{Name, Passage, Race, Reach, Target, Trap};
pub(super) use crate::suite::cases::actor::Actor::{A, A2, B, B2, C, C2};
use crate::suite::cases::list::List;
pub(super) use crate::suite::cases::lock::{Lock, Need};
pub(super) use crate::suite::cases::operation::Operation;

pub(super) const LOCK: Target = Target::LOCK;

/// A named list of actions. It asserts nothing and need not clean up, because the ending follows.
pub(in crate::suite) struct Sequence {
    /// The name of its case.
    pub name: &'static str,
    /// A sentence without its full stop.
    pub description: &'static str,
    pub actions: fn(&Lock) -> Vec<Action>,
    /// If set, the sequence has no actions of its own, and is a released name for this generated
    /// list.
    pub list: Option<&'static str>,
    pub needs: &'static [Need],
    /// The method of the lock that it is about.
    pub method: Operation,
    /// The mode in which A acquires the lock.
    pub mode: Mode,
    pub lease: Lease,
    pub waiver: fn(&Lock) -> Option<Waiver>,
    /// It also runs in each other mode that the worker promises.
    pub in_every_mode: bool,
    /// `--thorough` puts it before other such sequences, and before disturbances.
    pub is_step: bool,
    /// Only `--thorough` runs it.
    pub is_thorough: bool,
    /// No other case may run beside it.
    pub is_alone: bool,
    /// It leaves the order of some events to chance.
    pub is_race: bool,
    /// It finds many of the bugs of the track record, so it starts early.
    pub is_fruitful: bool,
}

impl Sequence {
    pub(in crate::suite::cases) fn list(&self) -> Option<List> {
        self.list?.parse().ok()
    }
}

/// The defaults of a [`Sequence`].
pub(super) const PLAIN: Sequence = Sequence {
    name: "",
    description: "",
    actions: |_| Vec::new(),
    list: None,
    needs: &[],
    method: Operation::Acquire,
    mode: Mode::Exclusive,
    lease: Lease::Usual,
    waiver: |_| None,
    in_every_mode: false,
    is_step: false,
    is_thorough: false,
    is_alone: false,
    is_race: false,
    is_fruitful: false,
};

/// Which client requests another lease than the usual one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) enum Lease {
    Usual,
    /// A's lease is not a whole number of seconds.
    Fractional,
    /// A's lease is long enough to need no renewal.
    LongForA,
    LongForB,
    /// B has a long lease if it cannot renew.
    LastingForB,
}

/// Checks that no client can satisfy in a case, and the note that replaces their violation.
#[derive(Clone, Copy)]
pub(in crate::suite) struct Waiver {
    pub checks: &'static [&'static str],
    pub note: &'static str,
}
