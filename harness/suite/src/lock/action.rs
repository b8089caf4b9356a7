//! Defines `Action`, one step of a test case, such as "client B acquires the lock" or "the proxy
//! holds a request back". A case is a list of actions, which the driver performs in order.
//!
//! An action is complete when the driver has recorded evidence that it took place. Each variant's
//! comment states that evidence. For example, the case `release/2/delay-past-lease` delays the
//! second request of client A's release until client B has taken the lock. Its actions are:
//!
//! ```text
//! Regain            A gets the lock, with most of its lease left.
//! Start(Release)    A begins to release it.
//! Hold(request 2)   The proxy holds back the second request of the release.
//! TakeOver(B)       B keeps trying until it holds the lock.
//! Deliver           The proxy delivers the delayed request.
//! Finish            A's release returns.
//! Probe             Rivals try for the lock, and should be refused because B holds it.
//! …
//! ```
//!
//! A is the client under test, and its traffic passes through a proxy. B and C are its rivals. If a
//! case is skipped because of something that may be a bug, the report lists it as a gap in the
//! test.

use std::time::Duration;

use fencepost_history::Mode;
use fencepost_proxy::{RequestId, StopAt};
use fencepost_reports::suite::Trigger;
use fencepost_systems::system::Intervention;

use super::actor::Actor;
use super::operation::Operation;

/// The name of the fault in which an operator ends client A's hold.
pub(crate) const INTERVENTION: &str = "operator";

/// One step of a test case. The variants form five groups: calls of clients and checks of their
/// state, probes and waits, the operation under test and its traffic, faults of processes and
/// servers, and steps that only a few cases use.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// A client acquires a lock that should be free. The evidence is its grant.
    Acquire(Actor, Target),
    /// Like `Acquire`, but the client first tries without waiting, so that a refusal exposes a
    /// leak.
    Obtain(Actor),
    /// A client obtains and releases every other lock that client A's process has held.
    ObtainOthers(Actor),
    /// Ensures that client A holds the lock with most of its lease left. If A does not, all clients
    /// release the lock and A acquires it again.
    Regain,
    /// A client tries for a lock. The evidence is its response, or that it waits.
    Try(Actor, Target),
    /// Like `Try`, but the client may wait for the given time.
    TryFor(Actor, Target, Duration),
    /// A client tries for the lock of a holder that has just died. Some locks, such as Kubernetes
    /// Leases, expire only for a client that has seen them unchanged for a whole lease.
    Inspect(Actor),
    /// These clients wait for a held lock, for at most this long. The evidence is that each is
    /// queued, or that its attempt has reached the server and it has not returned.
    Wait(Vec<Actor>, Target, Duration),
    /// A client is still waiting, although it has had time to react to the previous action.
    StillWaits(Actor),
    /// A client's wait ends without a grant.
    TimesOut(Actor),
    /// One of the waiting clients is granted the lock.
    Served,
    /// A client's pending acquire is granted.
    Granted(Actor),
    /// A client releases its grant, even if it has lost it. The evidence is the response, or that a
    /// fault blocks the call.
    Release(Actor, Name),
    /// A client releases a grant that it has released before.
    ReleaseAgain(Actor),
    /// Client A acquires the lock that it already holds, although the lock is not reentrant. If
    /// that succeeds, A releases the inner hold.
    Nest,
    /// Client A releases the outer hold of a `Nest` that was granted.
    Unnest,
    /// The callback that client A runs under the lock throws. The evidence is that its call ends.
    Throw,
    /// All clients release the main lock. Client A releases last.
    Free,
    /// Like `Free`, but for every lock of the case.
    ReleaseAll,
    /// Client A is told to renew its last grant, even if it has lost the lock. If the library
    /// renews automatically, the driver waits for half a lease instead.
    Renew,
    /// Waits until client A renews its lease without being told to.
    Renews,
    /// A client provably holds a lock now.
    Holds(Actor, Name),
    /// The case applies only if the client now holds the lock. The text is the reason to skip it.
    SkipUnlessHolds(Actor, &'static str),
    /// Like `SkipUnlessHolds`, but a bug can be the reason, so skipping the case leaves a gap.
    ExpectsHolder(Actor, &'static str),
    /// Adds this note to the case's result if client A does not hold the lock.
    NoteUnlessHeld(&'static str),

    /// Rivals try for the lock until one is refused. The evidence is a response to a request that
    /// began and ended while the holder provably held the lock.
    Probe,
    /// Client B keeps trying to acquire the lock for the given time.
    Contest(Duration),
    /// A rival keeps trying until it holds the lock with most of its lease left. The evidence is
    /// its grant, or its attempts until long after the latest possible expiry.
    TakeOver(Actor),
    /// Waits until client A reports losing the lock, or still claims it half a lease later.
    Notice,
    /// Client A's process keeps any lock that it holds for over a lease, and rivals then try it.
    Keep,
    Sleep(Duration),
    /// Waits until every lease that began before the last fault has expired.
    Outlast,
    /// Waits until the lease of the killed holder has expired.
    Expire,
    /// Waits until a lease has passed since the last fault, so that the fault excuses no later
    /// loss.
    Recover,

    /// Client A begins the operation under test.
    Start(Operation),
    /// Client B releases the lock once client A waits for it, unless the proxy stops A first.
    HandOff,
    /// Client A repeats its call until the call no longer fails on a connection that was reset.
    Reconnect,
    /// Waits until client A's operation returns, or is waiting for another client's lock.
    Finish,
    /// Waits at most `limit` for client A's operation to return. If it does not, the case goes
    /// on, and `note`, if there is one, is added to its result.
    FinishWithin {
        limit: Duration,
        note: Option<String>,
    },
    /// The proxy holds back all of client A's traffic, starting at the given request or response.
    /// For a response, the evidence includes that the server has sent it.
    Hold(Trap),
    /// Waits at most this long for client A to stop waiting for the response that is held back.
    GiveUp(Duration),
    /// Client A keeps making calls that cannot reach a server, for up to two leases.
    FailCalls,
    /// If client B holds the lock, B releases it. Otherwise client C tries to acquire it.
    ReleaseOrTry,
    /// The proxy lets the given part of client A's traffic pass, and holds back the rest.
    Admit(Passage),
    /// The proxy delivers the traffic that it held back.
    Deliver,
    /// The proxy discards the traffic that it held back, and resets client A's connections.
    Discard,
    /// The held request gets an error reply, and so may later ones.
    ReplyWithError(Errors),
    /// The held request gets an error reply, or a reset if its protocol has none. A held response
    /// is lost in a reset.
    Fail,
    /// Cancels client A's acquire. The evidence is that its worker has read the cancellation.
    Cancel,
    /// The proxy closes client A's connections to some servers, and refuses new ones.
    Disconnect(Reach),
    /// The proxy lets all of client A's traffic pass again.
    Heal,

    /// Kills a client's worker and every process that the worker has started.
    Kill(Actor),
    /// Starts a new process with the same identity for the killed client A.
    Respawn,
    /// Suspends client A's worker and every process that the worker has started.
    Pause,
    Resume,
    /// Client A's wall clock jumps by this many seconds, for the rest of the case.
    Skew(f64),
    /// The servers' wall clocks jump ahead by more than a day, while client A acquires and releases
    /// the lock. They are then set back.
    ReturnNextDay,
    /// More than a day passes on both of client A's clocks, and the proxy holds A's new
    /// connections. Timers that A sets afterwards may never fire, so a case must end with its
    /// kill.
    AgeClient,
    /// Kills all servers, restarts them, and waits until they are ready.
    Restart,
    /// An operator ends client A's hold. The evidence is the server's response.
    Intervene(Intervention),
    /// If client A still has the lock that an operator has deleted, the operator deletes it again,
    /// and client C takes it over. That tells a renewal which creates the lock again from a lock
    /// that has several keys.
    DeleteAgain,
    /// Waits until client A reports the loss of its lock, or has had a whole lease to renew it.
    AwaitRenewal,
    /// The servers run each of their maintenance tasks, such as a compaction of their history.
    Maintain,

    /// Client A begins a write, and stops just before it reaches the reference store.
    BeginWrite,
    /// A client writes to the reference store.
    Write(Actor),
    /// Client A completes the write that `BeginWrite` stopped.
    FinishWrite,
    /// Client A acquires other locks, until it holds this many or is refused.
    AcquireMany(usize),
    /// Client A acquires the lock, releases it and is refused, in many rounds. The evidence is the
    /// number of rounds.
    RepeatCalls,
    /// Repeats a race between clients. The evidence is the number of rounds, and that the race had
    /// more than one outcome.
    Race(Race),
    /// The following actions use a new name for the lock.
    Rename,
}

impl Action {
    /// Whether these actions kill client A without restarting it.
    pub(crate) fn leave_a_dead(actions: &[Action]) -> bool {
        let last = |wanted: Action| actions.iter().rposition(|action| *action == wanted);
        // `None` is less than any position, so this also holds for a kill without any `Respawn`.
        last(Action::Kill(Actor::A)) > last(Action::Respawn)
    }

    /// The kind of event, such as a fault, to blame for a later failure. `None` for ordinary use.
    pub(crate) fn trigger(&self) -> Option<Trigger> {
        use Action::*;
        Some(match self {
            Hold(_) | Disconnect(_) | Kill(_) => Trigger::Fault,
            Pause | TakeOver(_) | Admit(Passage::OtherConnectionsAfterReset) => {
                Trigger::ExpiredLease
            }
            Skew(_) | ReturnNextDay | AgeClient | Restart => Trigger::ClockOrRestart,
            ReleaseAgain(_) | Nest => Trigger::Misuse,
            Intervene(_) | DeleteAgain | Maintain => Trigger::Operator,
            _ => return None,
        })
    }
}

/// One of the locks of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Name {
    /// The main lock, which every case uses.
    Lock,
    /// A second lock, which a list of moves selects with `.other`.
    Other,
}

/// How a lock is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// If `None`, client A's process uses the case's mode, and rivals use a conflicting mode.
    pub mode: Option<Mode>,
    /// Whether to request a lease that is `LONG_LEASE` times as long as usual.
    pub is_long: bool,
    /// Whether a client that has lost this lock requests it without releasing its old grant.
    pub skips_release: bool,
}

impl Terms {
    pub(crate) const USUAL: Terms = Terms {
        mode: None,
        is_long: false,
        skips_release: false,
    };
}

/// The lock that an acquire requests, with its mode and its length of lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub name: Name,
    pub terms: Terms,
}

impl Target {
    /// The main lock, with the usual mode and lease.
    pub(crate) const LOCK: Target = Target {
        name: Name::Lock,
        terms: Terms::USUAL,
    };

    /// The main lock, with the usual lease and in the given mode.
    pub(crate) fn in_mode(mode: Mode) -> Target {
        let mut target = Target::LOCK;
        target.terms.mode = Some(mode);
        target
    }
}

/// The request or response at which the proxy starts to hold back client A's traffic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Trap {
    /// The request with its number in the operation, or `None` for whichever comes next.
    pub request: Option<(usize, RequestId)>,
    /// Whether the proxy stops the request itself, or only its response.
    pub stop_at: StopAt,
    /// The name under which the history records the hold as a fault. It is `None` if the next
    /// action, such as a kill, records a fault of its own.
    pub fault: Option<&'static str>,
}

/// The part of client A's traffic that the proxy lets pass during a fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Passage {
    /// Everything but the connection of the held request.
    OtherConnections,
    /// Like `OtherConnections`, but the client's side of the held connection is also closed.
    OtherConnectionsAfterReset,
    /// Everything but the responses on the connection of the held request.
    AllButResponse,
    /// Responses pass, but further requests are held back.
    Responses,
    /// All traffic passes, but each response is delayed by this time.
    Slowly(Duration),
}

/// Which of client A's requests get an error reply. All but the first last until a `Heal`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Errors {
    /// Only the request that the proxy holds.
    Once,
    /// Every request of the same kind as the held one.
    OfKind,
    OfWrites,
    OfAll,
}

/// How many of the servers client A can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Nothing,
    Minority,
    Majority,
}

impl Reach {
    /// The name of the fault, which is also the last part of a case's name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Reach::Nothing => "outage",
            Reach::Minority => "minority",
            Reach::Majority => "majority",
        }
    }

    /// Completes the sentence "A can reach …".
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Reach::Nothing => "no server",
            Reach::Minority => "only a minority of the servers",
            Reach::Majority => "only a bare majority of the servers",
        }
    }
}

/// A situation whose winner the test cannot control, and which it therefore repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Race {
    /// Client A's wait times out just as client B releases the lock.
    TimeoutAtHandoff,
    /// Client A's wait is cancelled just as client B releases the lock.
    CancelAtHandoff,
    /// The requests of several clients for the lock reach the server together.
    Contention,
    /// The rivals race for each of the other locks that client A held when it was killed.
    StaleLocks,
}
