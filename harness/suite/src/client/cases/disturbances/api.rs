//! Defines the `Disturbance` trait. A disturbance is a fault, such as a delay, that hits one
//! request of A, the client under test. Each file in this folder implements the trait, and imports
//! this whole module for its types and helpers.
//!
//! A case first starts one of A's operations, such as a release. When the chosen request arrives, a
//! proxy holds back all of A's traffic. The disturbance then supplies the actions that decide what
//! happens next. B and C are A's rivals.
//!
//! The glob import includes the variants of `Action`, so that a name such as `Deliver` or
//! `FinishWithin` in this folder is an action. `lock/action.rs` documents each of them.

pub(super) use fencepost_proxy::StopAt;

pub(super) use crate::lock::Action::*;
use crate::lock::Actor;
pub(super) use crate::lock::Actor::{A, B, C};
pub(super) use crate::lock::{
    Action, Errors, Lock, Name, Need, Operation, Passage, Reach, SLACK, Target,
};

/// A fault that is applied to one request of client A, the client under test.
pub(crate) trait Disturbance: Sync {
    /// The name and the fixed properties of this disturbance.
    fn about(&self) -> About;

    /// Whether disturbing this request would show something that no other case does. By default,
    /// that is so unless the cases of a simpler operation cover the request.
    fn applies(&self, at: &Position) -> bool {
        at.needs_own_case
    }

    /// Whether another case leaves the servers and the client in the same state. Such a case runs
    /// only with `--thorough` or `--case`.
    fn is_duplicate(&self, _at: &Position) -> bool {
        false
    }

    /// The actions once the proxy holds client A's traffic. They must end the fault or kill A.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action>;
}

/// The name and the fixed properties of a disturbance.
#[derive(Default)]
pub(crate) struct About {
    /// The last part of a case's name.
    pub name: &'static str,
    /// Completes the sentence "Request 2 (DEL) …".
    pub description: &'static str,
    /// Whether the proxy holds back the request itself, or lets the server apply it and holds back
    /// the response. The default is the request.
    pub stop_at: StopAt,
    /// The features that the lock must have.
    pub needs: &'static [Need],
    /// Whether the request must be one to which the proxy can give an error reply.
    pub needs_error_reply: bool,
    /// Whether the first action, such as a kill, records a fault in the history itself. Otherwise
    /// the holding back of A's traffic is recorded as a fault with this disturbance's name.
    pub has_own_fault: bool,
    /// The operation, if any, in which client B needs a longer lease than client A.
    pub long_lease_in: Option<Operation>,
    /// Whether `--thorough` also disturbs the requests that a client sends in reaction to this
    /// fault. For example, `release/1/drop-response/1/interleave` is such a pair of faults.
    pub allows_second_fault: bool,
    /// Whether `--thorough` uses this disturbance as a second fault, after one with
    /// `allows_second_fault`.
    pub can_be_second_fault: bool,
    /// Whether a request that other cases cover gets this disturbance again if it follows another
    /// response, because the client may then act on other data.
    pub depends_on_data: bool,
    /// Whether this disturbance has found many real bugs, so that its cases should start early.
    pub is_fruitful: bool,
}

/// Facts about a request's place in its operation, which decide whether a disturbance applies.
pub(crate) struct Position {
    pub operation: Operation,
    pub is_first: bool,
    pub is_last: bool,
    /// Whether the cases of no simpler operation cover this request. For example, if `takeover`
    /// begins with the same two requests as `acquire`, only its later requests need their own
    /// case.
    ///
    /// It is always false in `reclaim` and `connect`. It is also false in `reacquire`, because the
    /// number of releases that are due after a failed re-entry is unknown.
    pub needs_own_case: bool,
    /// Whether the proxy can give an error reply to an earlier request of this operation.
    pub earlier_can_get_error: bool,
    /// Whether the request changes nothing on the server.
    pub is_read: bool,
    /// Whether this is the operation's first request that looks like a write.
    pub is_first_write: bool,
    /// Whether the operation's previous request changes nothing on the server. It is false if that
    /// request is left to the cases of a simpler operation.
    pub follows_read: bool,
}

/// The rival that tries for the lock while client A is blocked: C if B holds the lock, or else B.
pub(super) fn rival(operation: Operation) -> Actor {
    if operation.starts_held() { C } else { B }
}

/// The actions in which client B releases the lock if it holds it, and a rival then tries for it.
pub(super) fn rival_tries(operation: Operation) -> Vec<Action> {
    let release = operation.starts_held().then_some(Release(B, Name::Lock));
    let attempt = Try(rival(operation), Target::LOCK);
    release.into_iter().chain([attempt]).collect()
}

/// Like `rival_tries`, but does nothing during a renewal. A rival would only be refused then, which
/// could use up client A's lease and hide how A reacts to the fault.
pub(super) fn rival_tries_within_lease(operation: Operation) -> Vec<Action> {
    if operation == Operation::Renew {
        return Vec::new();
    }
    rival_tries(operation)
}

/// The actions in which client B takes the lock from the unreachable client A, and A gets time to
/// notice. A lock without a lease may never pass to B, so B then only tries.
pub(super) fn outlast_holder(lock: &Lock) -> Vec<Action> {
    if lock.facts.lease {
        vec![TakeOver(B), Notice]
    } else {
        vec![Contest(lock.leases(0.5)), Notice]
    }
}
