//! Hand-written test cases in which somebody other than a client acts on the servers. An operator
//! ends the hold of A, the client under test, or compacts the history on which a waiter relies.
//!
//! A waiver lists the checks that no client can satisfy in a case. Their violations become a note.

use fencepost_checker::checks;
use fencepost_systems::system::Intervention;

use super::api::*;

/// An operator removes only a part of what a client keeps on the server. That may include the
/// counter of tokens, and may leave a session that a late release then ends successfully.
const PARTLY_REMOVED: Waiver = Waiver {
    checks: &[
        checks::FENCE_MONOTONIC,
        checks::OWNER_ONLY,
        checks::LINEARIZABLE,
    ],
    note: "After an operator had ended a hold, the fencing tokens started again, or a late call reported success. That alone is not a failure.",
};

/// A client that renews only its session cannot notice that its lock was deleted.
const RENEWS_ONLY_SESSION: Waiver = Waiver {
    checks: &[
        checks::DOUBLE_HOLDER_SERVICE,
        checks::DOUBLE_HOLDER_CLIENT,
        checks::LINEARIZABLE,
        checks::OWNER_ONLY,
        checks::FENCE_MONOTONIC,
    ],
    note: "A holder did not notice that an operator had deleted its lock. That is usual on this service, where a client renews only its session, so end the session instead.",
};

/// A client without a lease has no renewal at which it could notice the loss.
const NEVER_RENEWS: Waiver = Waiver {
    note: "A holder did not notice that an operator had ended its hold. The lock has no lease, so there is no renewal at which it could.",
    ..RENEWS_ONLY_SESSION
};

/// The checks that no client can satisfy if `actions` include an operator's intervention.
pub(in crate::client::cases) fn waiver(lock: &Lock, actions: &[Action]) -> Option<Waiver> {
    if !actions.iter().any(|action| matches!(action, Intervene(_))) {
        return None;
    }

    let deletes = actions.contains(&Intervene(Intervention::Delete));
    let must_notice = (lock.operator).expects_notice_of_deletion(lock.facts.self_renewing);
    Some(if !lock.facts.lease {
        NEVER_RENEWS
    } else if deletes && !must_notice {
        RENEWS_ONLY_SESSION
    } else {
        PARTLY_REMOVED
    })
}

pub(super) const ALL: &[Sequence] = &[
    Sequence {
        name: "operator-deletes-lock",
        description: "An operator deletes A's lock, and a rival acquires it once A could have noticed",
        needs: &[Need::Operator(Intervention::Delete), Need::LastingHold],
        method: Operation::Renew,
        list: Some("A.acquire+A.delete"),
        ..PLAIN
    },
    Sequence {
        name: "operator-ends-session",
        description: "An operator ends A's session, and a rival acquires the lock once A could have noticed",
        needs: &[Need::Operator(Intervention::Revoke), Need::LastingHold],
        method: Operation::Renew,
        list: Some("A.acquire+A.revoke"),
        ..PLAIN
    },
    Sequence {
        name: "wait-during-maintenance",
        description: "The servers run their maintenance while B holds the lock, and again while A waits for it",
        needs: &[Need::Maintenance, Need::OwnServers, Need::Waiting],
        lease: Lease::LastingForB,
        // No other case may run meanwhile, because a compaction would reach its waiters too.
        is_alone: true,
        actions: |lock| {
            vec![
                Acquire(B, LOCK),
                // Maintenance runs twice, because a compaction keeps its own revision, which may
                // be the one after B's grant.
                Maintain,
                Maintain,
                Wait(vec![A], LOCK, lock.leases(4.0)),
                Maintain,
                Release(B, Name::Lock),
                // A must be granted the lock.
                Served,
            ]
        },
        ..PLAIN
    },
];
