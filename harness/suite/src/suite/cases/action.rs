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

use std::time::Duration;

use fencepost_history::Mode;
use fencepost_reports::suite::Trigger;

use super::actor::Actor;
use super::operation::Operation;
use crate::proxy::{RequestId, StopAt};

#[derive(Clone, Debug, PartialEq)]
pub(in crate::suite) enum Action {
    /// A client acquires a lock that should be free. The evidence is its grant.
    Acquire(Actor, Target),
    /// Like `Acquire`, but the client first tries without waiting, so that a refusal exposes a
    /// leak.
    Obtain(Actor),
    /// A client obtains and releases every other lock that A's process has held.
    ObtainOthers(Actor),
    /// Ensures that A holds the lock with most of its lease left. If it does not, all clients
    /// release the lock and A acquires it again.
    Regain,
    /// A client tries for a lock. The evidence is its response, or that it waits.
    Try(Actor, Target),
    /// The same, but the client may wait for this long.
    TryFor(Actor, Target, Duration),
    /// A client tries for the lock of a holder that has just died. Some locks, such as Kubernetes
    /// Leases, expire only for a client that has seen them unchanged for a whole lease.
    Inspect(Actor),
    /// These clients wait for a held lock, for at most this long. The evidence is that each is
    /// queued, or that its attempt has reached the server and it has not returned.
    Wait(Vec<Actor>, Target, Duration),
    /// A client's wait goes on, although it has had time to react to the last action.
    StillWaits(Actor),
    /// A client's wait ends without a grant.
    TimesOut(Actor),
    /// One of the waiting clients is granted the lock.
    Served,
    /// A client's open acquire is granted.
    Granted(Actor),
    /// A client releases its grant, even if it has lost it. The evidence is the response, or that a
    /// fault blocks the call.
    Release(Actor, Name),
    /// A client releases a grant that it has released before.
    ReleaseAgain(Actor),
    /// A acquires the lock that it holds, without the promise `reentrant`. If that succeeds, it
    /// releases the inner hold.
    Nest,
    /// The work that A runs under the lock throws. The evidence is that the library's call ends.
    Throw,
    /// All clients release the lock. A comes last.
    Free,
    /// The same for all locks.
    ReleaseAll,
    /// A is told to renew its last grant, even if it has lost it. A library that renews by itself
    /// is given the time to do so.
    Renew,
    /// A renews its lease by itself.
    Renews,
    /// A client provably holds a lock now.
    Holds(Actor, Name),
    /// The case applies only if the client now holds the lock. The text is the reason.
    NeedsHolder(Actor, &'static str),
    /// The case applies only if the client now does not hold the lock.
    NeedsNonHolder(Actor, &'static str),
    /// The case gets this note if A does not hold the lock.
    NoteUnlessHeld(&'static str),

    /// Rivals try for the lock until one is refused. The evidence is an answer that was requested
    /// and received while the holder provably held the lock.
    Probe,
    /// B keeps trying for the lock for this long.
    Contest(Duration),
    /// A rival keeps trying until it holds the lock with most of its lease left. The evidence is
    /// its grant, or its attempts until long after the latest possible expiry.
    TakeOver(Actor),
    /// A reports that it has lost the lock, or is seen to claim it half a lease later.
    Notice,
    /// If A's process holds a lock, A keeps it for more than a lease. Rivals then probe the lock.
    Keep,
    /// Time passes.
    Sleep(Duration),
    /// Any lease that began before the last fault runs out.
    Outlast,
    /// The lease of the holder that was killed runs out.
    Expire,
    /// Waits until a lease has passed since the last fault, so that the fault excuses no later
    /// loss.
    Recover,

    /// A begins the operation under test.
    Start(Operation),
    /// B releases the lock once A waits for it, unless the proxy stops A first.
    HandOff,
    /// A repeats its call until that no longer fails on a connection that was reset.
    Reconnect,
    /// A's operation returns, or A waits for a lock that another client holds.
    Finish,
    /// A's operation returns, or this much time passes. The text is a note
    /// for the second outcome.
    Endure(Duration, Option<String>),
    /// The proxy holds all of A's traffic from a request or its response on. For a response, the
    /// evidence includes that the server has sent it.
    Hold(Trap),
    /// A stops waiting for the held response, or this much time passes.
    GiveUp(Duration),
    /// A makes calls that cannot reach a server, as many as it can in two leases.
    FailCalls,
    /// If B holds the lock, it releases it. Otherwise C tries for it.
    ReleaseOrTry,
    /// The proxy lets the given part of A's held traffic pass.
    Admit(Passage),
    /// The proxy delivers what it held.
    Deliver,
    /// The proxy discards what it held, and resets A's connections.
    Discard,
    /// The held request gets an error reply. If that is lasting, so does every later one.
    Refuse {
        is_lasting: bool,
    },
    /// The held request gets an error reply, or a reset if its protocol has none. A held response
    /// is lost in a reset.
    Fail,
    /// A's acquire is cancelled. The evidence is that its worker has read the cancellation.
    Cancel,
    /// The proxy closes A's connections to some servers, and refuses new ones.
    Disconnect(Reach),
    /// The proxy lets all of A's traffic pass again.
    Heal,

    /// Every process that a client's worker has started is gone.
    Kill(Actor),
    /// The killed A gets a new process with the same identity, which responds to `init`.
    Respawn,
    /// Every process that A's worker has started is stopped.
    Pause,
    Resume,
    /// A's wall clock jumps by this many seconds, for the rest of the case.
    Skew(f64),
    /// All servers are killed, and serve again.
    Restart,

    /// A begins a write, and stops just before the store.
    BeginWrite,
    /// A client writes to the store.
    Write(Actor),
    /// A's write goes on to the store.
    FinishWrite,
    /// A acquires other locks, until it holds this many or is refused.
    AcquireMany(usize),
    /// A loop of actions whose outcome is left to chance. The evidence is the number of rounds, and
    /// that more than one side won.
    Race(Race),
    /// The following actions use a new name for the lock.
    Rename,
}

impl Action {
    /// Whether A is dead after these actions.
    pub(super) fn leave_a_dead(actions: &[Action]) -> bool {
        let last = |wanted: Action| actions.iter().rposition(|action| *action == wanted);
        last(Action::Kill(Actor::A)) > last(Action::Respawn)
    }

    /// The trigger that a failure after this action is attributed to. `None` means ordinary use.
    pub(in crate::suite) fn trigger(&self) -> Option<Trigger> {
        use Action::*;
        Some(match self {
            Hold(_) | Disconnect(_) | Kill(_) => Trigger::Fault,
            Pause | TakeOver(_) | Admit(Passage::OtherConnectionsAfterReset) => {
                Trigger::ExpiredLease
            }
            Skew(_) | Restart => Trigger::ClockOrRestart,
            ReleaseAgain(_) | Nest => Trigger::Misuse,
            _ => return None,
        })
    }
}

/// One of the locks of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) enum Name {
    Lock,
    Other,
}

/// How a lock is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) struct Terms {
    /// Without it, A's process uses the mode of the case, and the rivals one that conflicts.
    pub mode: Option<Mode>,
    /// Whether to request a lease that is `LONG_LEASE` times as long as usual.
    pub is_long: bool,
}

impl Terms {
    pub(in crate::suite) const USUAL: Terms = Terms {
        mode: None,
        is_long: false,
    };
}

/// What an acquire requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) struct Target {
    pub name: Name,
    pub terms: Terms,
}

impl Target {
    pub(in crate::suite) const LOCK: Target = Target {
        name: Name::Lock,
        terms: Terms::USUAL,
    };

    pub(super) fn in_mode(mode: Mode) -> Target {
        let mut target = Target::LOCK;
        target.terms.mode = Some(mode);
        target
    }
}

/// Where the proxy stops A's traffic.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::suite) struct Trap {
    /// The request with its number in the operation, or `None` for whichever comes next.
    pub request: Option<(usize, RequestId)>,
    pub stop_at: StopAt,
    /// The name of the fault in the history, unless the next action begins a fault of its own.
    pub fault: Option<&'static str>,
}

/// The part of A's traffic that passes while a fault goes on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::suite) enum Passage {
    /// Everything but the connection of the held request.
    OtherConnections,
    /// The same, and the client's side of that connection is closed.
    OtherConnectionsAfterReset,
    /// Everything but the responses on the connection of the held request.
    AllButResponse,
    /// The responses, but no further request.
    Responses,
    /// Everything, with this delay for each response.
    Slowly(Duration),
}

/// How many of the servers A can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) enum Reach {
    Nothing,
    Minority,
    Majority,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) enum Race {
    TimeoutAtHandoff,
    CancelAtHandoff,
    Contention,
    /// The rivals race for each of the other locks that a killed A has left.
    StaleLocks,
}
