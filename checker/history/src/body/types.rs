//! The event names of lock histories, and the fields of each kind of event.

use std::sync::Arc;

use crate::fault::{FaultKind, Serves, UnknownKind};
use crate::run::Mode;
use crate::stamp::Stamp;
use crate::{Value, words};

words! {
    /// The `f` field of an event: the name of its operation or notice.
    #[derive(Default)]
    F {
        Acquire = "acquire",
        Renew = "renew",
        Release = "release",
        Read = "read",
        Write = "write",
        Add = "add",
        Claims = "claims",
        Lost = "lost",
        Queued = "queued",
        Woken = "woken",
        Point = "point",
        Close = "close",
        Exit = "exit",
        Fault = "fault",
        Phase = "phase",
        Leader = "leader",
        /// Any name that lock histories do not use.
        #[default]
        Other = "other",
    }
}

impl F {
    /// Whether this is a client's operation, and not a notice from another process.
    pub fn is_operation(self) -> bool {
        use F::{Acquire, Add, Read, Release, Renew, Write};
        matches!(self, Acquire | Renew | Release | Read | Write | Add)
    }

    /// Whether `f` is the name of this variant.
    #[inline]
    pub fn is(self, f: &str) -> bool {
        f == self.name()
    }

    /// Whether this operation modifies a store.
    pub fn changes(self) -> bool {
        matches!(self, F::Write | F::Add)
    }
}

words! {
    /// The phases of a run, which the controller records as events.
    Phase {
        Setup = "setup",
        Load = "load",
        FaultsEnd = "faults-end",
        Healed = "healed",
        Drain = "drain",
        Final = "final",
        End = "end",
        Interrupted = "interrupted",
        FailFast = "fail-fast",
        /// Any phase that this version does not know.
        Other = "other",
    }
}

impl Phase {
    /// Whether the load has ended, so that clients start no new lock cycles. During `Drain`, the
    /// run still waits for the responses to operations in progress.
    pub fn is_over(self) -> bool {
        matches!(self, Phase::Drain) || self.ends_all()
    }

    /// Whether the run is shutting down, so that no grant counts as provably held any more.
    pub fn ends_all(self) -> bool {
        matches!(self, Phase::Final | Phase::End | Phase::Interrupted)
    }
}

words! {
    /// Whether a worker has stopped at a named point in its code, or has been told to continue.
    PointState { Reached = "reached", Go = "go" }
}

words! {
    /// What the nemesis (the fault injector) does with a fault.
    #[derive(Default)]
    Action {
        #[default]
        Install = "install",
        Heal = "heal",
    }
}

words! {
    /// The progress or result of an [`Action`].
    FaultStatus {
        /// The action is about to be attempted.
        Started = "started",
        /// The effect was verified on every target.
        Installed = "installed",
        /// The effect was verified to be gone.
        Healed = "healed",
        /// Nothing was attempted.
        Skipped = "skipped",
        /// The action was attempted, but its result was not verified on every target.
        Indeterminate = "indeterminate",
    }
}

/// The arguments of an operation's invocation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Call {
    pub f: F,
    pub worker: Option<u32>,
    /// The owner of the grant that the operation uses, or null if there is no grant yet.
    pub owner: Value,
    pub fence: Option<u64>,
    pub mode: Mode,
    pub ttl_ms: Option<f64>,
    /// How long an acquire may wait for the lock.
    pub wait_ms: f64,
    /// When the open-loop load scheduled this acquire, in nanoseconds since the run began. The
    /// invocation is later if no client was idle.
    pub due: Option<i64>,
    /// The capacity of the semaphore.
    pub permits: Option<u64>,
    /// Whether the worker leaves the grant of this acquire alone, and renews it only on request.
    pub unattended: bool,
    /// The value that is written or added.
    pub value: Value,
    /// The value that the writer had read.
    pub prev: Value,
    /// Whether this is the controller's final read at the end of a run.
    pub last: bool,
}

/// The response to a successful acquire.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Granted {
    pub owner: Value,
    pub fence: Option<u64>,
    /// The token, if it was below zero. `fence` is then `None`.
    pub negative_fence: Option<i64>,
    /// The granted TTL. `None` if the response does not state it, and `Some(None)` if there is no
    /// lease.
    pub ttl_ms: Option<Option<f64>>,
    /// A lower bound on when the worker sent the request that got the lock.
    pub after: Option<Stamp>,
}

/// A grant, as a worker identifies it in its reports.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Claim {
    pub key: Option<Arc<str>>,
    pub owner: Value,
    pub fence: Option<u64>,
}

/// The contents of a fault event.
#[derive(Clone, Debug, PartialEq)]
pub struct Told {
    pub id: Arc<str>,
    /// The fault's name, such as `pause`.
    pub fault: Arc<str>,
    /// The fault's class. `Ok(None)` if the fault could not be built, and was therefore skipped.
    pub kind: Result<Option<FaultKind>, UnknownKind>,
    pub action: Action,
    /// The fault's targets.
    pub targets: Vec<Arc<str>>,
    /// Every worker and node whose execution, traffic or clock the fault affects.
    pub affects: Vec<Arc<str>>,
    /// Whether a target may exit as a side effect of the fault.
    pub may_end: bool,
    pub serves: Option<Serves>,
    pub status: Option<FaultStatus>,
    pub reason: Option<Arc<str>>,
    /// The evidence of the fault's effect, in a format that depends on the fault. Null if there is
    /// none.
    pub receipt: Value,
}

/// The exit of a server that neither a fault nor the run stopped.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeExit {
    /// The server, such as `node:1`.
    pub node: Option<Arc<str>>,
    pub name: Option<Arc<str>>,
    pub reason: Option<Arc<str>>,
    /// The last lines of its log.
    pub log: Option<Vec<Arc<str>>>,
}

/// The typed contents of an event. The event's process, type and `f` determine the variant.
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// The invocation of an operation.
    Call(Call),
    /// An acquire succeeded.
    Granted(Granted),
    /// A client's renewal succeeded.
    Renewed {
        ttl_ms: Option<f64>,
    },
    /// A release succeeded. `held` is whether the client still held the lock, or `None` if the lock
    /// does not report that, in which case the response proves nothing.
    Released {
        held: Option<bool>,
    },
    /// A read succeeded. The final read also has `set`.
    Values {
        value: Value,
        set: Option<Value>,
    },
    /// Any other completion.
    Done,
    /// The grants that a worker believes it holds.
    Claims {
        grants: Vec<Claim>,
        after: Option<Stamp>,
    },
    /// A renewal that a worker made by itself. `ok` is `None` if the outcome is unknown.
    OwnRenewal {
        grant: Claim,
        ok: Option<bool>,
        ttl_ms: Option<f64>,
        after: Option<Stamp>,
    },
    /// A worker noticed that it had lost a grant.
    Lost {
        grant: Claim,
        reason: Option<Arc<str>>,
        after: Option<Stamp>,
    },
    /// The open acquire of this process is in the service's queue.
    Queued {
        process: Option<u64>,
    },
    /// The service sent a wake-up for the open acquire of this process.
    Woken {
        process: Option<u64>,
    },
    Point {
        name: Option<Arc<str>>,
        process: Option<u64>,
        state: Option<PointState>,
    },
    /// The controller is about to ask a worker to release everything.
    Close,
    /// A worker exited.
    Exit {
        reason: Option<Arc<str>>,
        expected: bool,
    },
    NodeExit(NodeExit),
    Fault(Box<Told>),
    /// A phase of the run began. `check` names the violated check if the run ends early because of
    /// it.
    Phase {
        phase: Option<Phase>,
        check: Option<Arc<str>>,
    },
    /// The controller observed a new leader, such as `node:1`. `None` means that there is no
    /// leader.
    Leader {
        node: Option<Arc<str>>,
    },
    Other,
}

/// Returns `N` for the worker process name `wN`.
pub fn worker_named(process: &str) -> Option<u32> {
    process.strip_prefix('w')?.parse().ok()
}
