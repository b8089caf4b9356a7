//! Hand-written test cases in which somebody other than a client acts on the servers. An operator
//! ends the hold of A, the client under test, or compacts the history on which a waiter relies.

use fencepost_systems::system::Intervention;

use super::api::*;

/// The waiver that a case needs if `actions` include an operator's intervention.
pub(in crate::client::cases) fn waiver(lock: &Lock, actions: &[Action]) -> Option<Waiver> {
    if !actions.iter().any(|action| matches!(action, Intervene(_))) {
        return None;
    }

    let deletes = actions.contains(&Intervene(Intervention::Delete));
    let must_notice = (lock.operator).expects_notice_of_deletion(lock.facts.self_renewing);
    Some(if !lock.facts.lease {
        Waiver::NoRenewal
    } else if deletes && !must_notice {
        Waiver::UnnoticedDeletion
    } else {
        Waiver::PartlyRemoved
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
