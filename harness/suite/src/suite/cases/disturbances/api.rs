//! Defines the `Disturbance` trait. A disturbance is a fault, such as a delay, that hits one
//! request of A, the client under test. Each file in this folder implements the trait, and imports
//! this whole module for its types and helpers.

pub(super) use crate::proxy::StopAt;
pub(super) use crate::suite::cases::action::Action::{self, *};
pub(super) use crate::suite::cases::action::{Name, Passage, Reach, Target};
use crate::suite::cases::actor::Actor;
pub(super) use crate::suite::cases::actor::Actor::{A, B, C};
pub(super) use crate::suite::cases::lock::{Lock, Need, SLACK};
pub(super) use crate::suite::cases::operation::Operation;

/// Something that happens to one request of A.
pub(in crate::suite) trait Disturbance: Sync {
    fn about(&self) -> About;

    /// Whether disturbing this request would show something that no other case does.
    fn applies(&self, at: &Position) -> bool {
        at.is_new
    }

    /// Whether another case leaves the servers and A in the same state. The plain test skips
    /// such a case.
    fn is_duplicate(&self, _at: &Position) -> bool {
        false
    }

    /// What happens once the proxy holds all of A's traffic. It must end the fault, or kill A.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action>;
}

#[derive(Default)]
pub(in crate::suite) struct About {
    /// The last part of a case's name.
    pub name: &'static str,
    /// Completes the sentence "Request 2 (DEL) …".
    pub description: &'static str,
    pub stop_at: StopAt,
    pub needs: &'static [Need],
    pub needs_error_reply: bool,
    /// Its first action begins a fault of its own, so the hold is not recorded as one.
    pub has_own_fault: bool,
    /// The operation, if any, in which B must hold the lock with a longer lease than A's.
    pub long_lease_in: Option<Operation>,
    /// `--thorough` disturbs the requests with which a client reacts to it.
    pub starts_pair: bool,
    /// `--thorough` applies it to such requests.
    pub ends_pair: bool,
    /// It finds many of the bugs of the track record, so its cases start early.
    pub is_fruitful: bool,
}

/// Where a request stands in its operation.
pub(in crate::suite) struct Position {
    pub operation: Operation,
    pub is_first: bool,
    pub is_last: bool,
    /// Whether no simpler operation begins with the same requests, up to and including this one.
    /// It is always false in `reclaim` and `connect`. It is also false in a re-entry, because
    /// the number of releases that are due after a failed re-entry is unknown.
    pub is_new: bool,
    /// An earlier request of this operation can get an error reply.
    pub follows_refusable: bool,
    /// The request changes nothing on the server.
    pub is_read: bool,
    /// The request before it in this operation changes nothing on the server.
    pub follows_read: bool,
}

/// The rival that acts while A is held up. If B holds the lock, it releases it to C.
pub(super) fn rival(operation: Operation) -> Actor {
    if operation.starts_held() { C } else { B }
}

/// B releases the lock if it holds it, and a rival then tries for it.
pub(super) fn rival_tries(operation: Operation) -> Vec<Action> {
    let release = operation.starts_held().then_some(Release(B, Name::Lock));
    let attempt = Try(rival(operation), Target::LOCK);
    release.into_iter().chain([attempt]).collect()
}

/// The same, before a failure that A should survive. During a renewal the rival would only be
/// refused, which could use up the rest of A's lease and hide how A reacts to the failure.
pub(super) fn rival_tries_within_lease(operation: Operation) -> Vec<Action> {
    if operation == Operation::Renew {
        return Vec::new();
    }
    rival_tries(operation)
}

/// While A is out of reach, B takes the lock, and A has time to give it up. A lock without a lease
/// need not pass to B, so B only tries.
pub(super) fn outlast_holder(lock: &Lock) -> Vec<Action> {
    if lock.facts.lease {
        vec![TakeOver(B), Notice]
    } else {
        vec![Contest(lock.leases(0.5)), Notice]
    }
}
