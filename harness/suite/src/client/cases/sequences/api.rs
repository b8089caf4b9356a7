//! Defines `Sequence`, a test case whose actions are written by hand. Each file in this folder
//! lists some sequences, and imports this whole module for the types that they need.
//!
//! A is the client under test, and B and C are its rivals. A2, B2 and C2 are second callers in
//! their processes. The glob import includes the variants of `Action`, so that a name such as
//! `Regain` in this folder is an action. `lock/action.rs` documents each of them.

pub(super) use fencepost_history::Mode;
pub(crate) use fencepost_history::run::Waiver;

pub(super) use crate::lock::Action::*;
pub(super) use crate::lock::Actor::{A, A2, B, B2, C, C2};
use crate::lock::List;
pub(super) use crate::lock::{
    Action, Lock, Name, Need, Operation, Passage, REALISTIC_LEASE, Race, Reach, Target, Trap,
};

/// The main lock of the case, with the usual mode and lease.
pub(super) const LOCK: Target = Target::LOCK;

/// A named list of actions. It asserts nothing and need not clean up, because every case is
/// followed by the same actions, which release the lock and use it again.
pub(crate) struct Sequence {
    pub name: &'static str,
    /// One sentence that describes the case, without a full stop.
    pub description: &'static str,
    /// A typical bug that the case finds, if the description does not make that obvious. It
    /// completes the sentence "This exposes …".
    pub exposes: Option<&'static str>,
    pub actions: fn(&Lock) -> Vec<Action>,
    /// If set, the sequence has no actions of its own, and is an alias of this list of client
    /// moves, such as `A.acquire+A2.try`.
    pub list: Option<&'static str>,
    /// The features that the lock must have.
    pub needs: &'static [Need],
    /// The lock method that the sequence tests.
    pub method: Operation,
    /// The mode in which the client under test acquires the lock.
    pub mode: Mode,
    pub lease: Lease,
    /// Returns the reason why no client of this lock can satisfy some checks in this sequence, if
    /// there is one.
    pub waiver: fn(&Lock) -> Option<Waiver>,
    /// Whether the sequence also runs in every other mode that the worker promises.
    pub in_every_mode: bool,
    /// Whether the sequence also runs with one lock object for all acquires, if the worker can.
    pub with_kept_object: bool,
    /// Whether `--thorough` also runs this before other such sequences, and before disturbed
    /// operations, as in `long-wait+second-name` and `long-wait/release/1/outage`.
    pub is_step: bool,
    /// Whether the sequence runs only with `--thorough`.
    pub is_thorough: bool,
    /// Whether the sequence must run while no other case is running.
    pub is_alone: bool,
    /// Whether clients race in the sequence, so that the order of events varies.
    pub is_race: bool,
    /// Whether the sequence has found many real bugs, so that it should start early.
    pub is_fruitful: bool,
}

impl Sequence {
    pub(in crate::client::cases) fn list(&self) -> Option<List> {
        self.list?.parse().ok()
    }
}

/// The defaults of a [`Sequence`].
pub(super) const PLAIN: Sequence = Sequence {
    name: "",
    description: "",
    exposes: None,
    actions: |_| Vec::new(),
    list: None,
    needs: &[],
    method: Operation::Acquire,
    mode: Mode::Exclusive,
    lease: Lease::Usual,
    waiver: |_| None,
    in_every_mode: false,
    with_kept_object: false,
    is_step: false,
    is_thorough: false,
    is_alone: false,
    is_race: false,
    is_fruitful: false,
};

/// Which client of a case, if any, requests an unusual lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lease {
    Usual,
    /// Client A's lease is not a whole number of seconds.
    Fractional,
    /// Client A's lease is long enough to need no renewal.
    LongForA,
    /// Client A's lease and timeout are as long as in an application.
    Realistic,
    /// Client B's lease is long enough to need no renewal.
    LongForB,
    /// Client B gets a long lease only if the lock cannot renew.
    LastingForB,
}
