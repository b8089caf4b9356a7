//! Hand-written test cases in which clients race, such as a wait that times out just as the lock is
//! released. The server decides who wins, so only repetition finds these bugs.
//!
//! A is the client under test, B and C are its rivals, and B2 and C2 are second callers in their
//! processes. The action `Race` repeats a race, and the driver implements each kind.

use super::api::*;

/// How many locks the killed client leaves behind. The rivals race once for each.
const STALE_LOCKS: usize = 100;

pub(super) const ALL: &[Sequence] = &[
    Sequence {
        name: "dead-holder-waiters",
        description: "A is killed, and several clients wait for its lock",
        needs: &[Need::Waiting],
        is_race: true,
        actions: |lock| {
            let waiters = if lock.clients > 1 {
                vec![B, B2, C, C2]
            } else {
                vec![B, C]
            };
            vec![
                Acquire(A, LOCK),
                Wait(waiters, LOCK, lock.expiry() * 3 + lock.queueing()),
                Kill(A),
                // One of the waiters must be granted the lock.
                Served,
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "dead-holder-race",
        description: "A is killed with many locks, and several clients race for each",
        needs: &[Need::NoServer],
        is_race: true,
        actions: |_| {
            vec![
                AcquireMany(STALE_LOCKS),
                Kill(A),
                // Wait until A's leases have expired.
                Outlast,
                Action::Race(Race::StaleLocks),
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "timeout-at-handoff",
        description: "A's wait times out just as B releases the lock",
        needs: &[Need::Refusal],
        is_race: true,
        actions: |_| vec![Action::Race(Race::TimeoutAtHandoff)],
        ..PLAIN
    },
    Sequence {
        name: "cancel-at-handoff",
        description: "A's wait is cancelled just as B releases the lock",
        needs: &[Need::Cancellation],
        is_race: true,
        actions: |_| vec![Action::Race(Race::CancelAtHandoff)],
        ..PLAIN
    },
    Sequence {
        name: "contention",
        description: "The requests of several clients for the lock reach the server together",
        is_race: true,
        actions: |_| vec![Action::Race(Race::Contention)],
        ..PLAIN
    },
];
