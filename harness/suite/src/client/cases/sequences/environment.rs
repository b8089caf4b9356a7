//! Hand-written test cases in which the wall clock of A, the client under test, is wrong, or in
//! which the servers are unreachable or restart.
//!
//! B and C are A's rivals, and B2 and C2 are second callers in their processes. These actions need
//! an explanation:
//!
//! - `Regain` ensures that A holds the lock with most of its lease left.
//! - `Obtain` acquires a lock that should be free, and first tries without waiting.
//! - `Free` makes all clients release the lock.
//! - `TakeOver` has a rival keep trying until it holds the lock.
//! - `Notice` gives A half a lease to report that it has lost the lock.
//! - `Heal` lets all of A's traffic pass again.

use super::api::*;

/// The size of a clock skew, in leases.
const SKEW: f64 = 5.0;

/// The defaults of the cases that skew a clock.
const CLOCK: Sequence = Sequence {
    needs: &[Need::Lease],
    // Readers and permits often have deadlines of their own, which the client computes.
    in_every_mode: true,
    waiver: |lock| {
        lock.synchronised_clocks
            .then_some(Waiver::SynchronisedClocks)
    },
    ..PLAIN
};

const AHEAD: f64 = 1.0;
const BEHIND: f64 = -1.0;

/// The action that makes A's wall clock jump by `SKEW` leases. `direction` is `AHEAD` or `BEHIND`.
fn skew(lock: &Lock, direction: f64) -> Action {
    Skew(direction * lock.leases(SKEW).as_secs_f64())
}

pub(super) const ALL: &[Sequence] = &[
    Sequence {
        name: "clock-ahead",
        description: "A's wall clock is ahead when it tries a held lock",
        actions: |lock| {
            // The kernel's clock is not skewed, so a wait until a time of day lasts too long. A
            // correct library may time its renewals in that way, and must then not hold the lock.
            let last = if lock.facts.self_renewing {
                Kill(A)
            } else {
                Regain
            };
            vec![skew(lock, AHEAD), Acquire(B, LOCK), Try(A, LOCK), last]
        },
        ..CLOCK
    },
    Sequence {
        name: "clock-behind",
        description: "A's wall clock is behind when it acquires the lock",
        actions: |lock| vec![Regain, Free, skew(lock, BEHIND), Regain],
        ..CLOCK
    },
    Sequence {
        name: "clock-steps-back",
        description: "A's wall clock steps back during an outage",
        needs: &[Need::Lease, Need::Server],
        actions: |lock| {
            vec![
                Regain,
                skew(lock, BEHIND),
                Disconnect(Reach::Nothing),
                TakeOver(B),
                Notice,
                Heal,
            ]
        },
        ..CLOCK
    },
    Sequence {
        name: "long-outage",
        description: "Many calls of A fail during an outage, and A then uses the lock",
        needs: &[Need::Server],
        is_fruitful: true,
        with_kept_object: true,
        actions: |_| vec![Disconnect(Reach::Nothing), FailCalls, Heal, Obtain(A)],
        ..PLAIN
    },
    Sequence {
        name: "idle-for-a-day",
        description: "The lock lies unused for a day by the servers' clocks, and A then acquires it",
        exposes: Some("a counter of tokens that expires"),
        needs: &[Need::Tokens, Need::Server, Need::OwnServers],
        is_alone: true,
        // A token may come from the clock that is set back, so the ending uses another name.
        actions: |_| {
            let turns = [B, A].map(|holder| [Acquire(holder, LOCK), Release(holder, Name::Lock)]);
            [turns.concat(), vec![ReturnNextDay, Rename]].concat()
        },
        ..PLAIN
    },
    Sequence {
        name: "held-for-a-day",
        description: "A day passes on A's clocks while it holds the lock",
        exposes: Some("a pool that retires the holder's connection"),
        // The holder of a lease must assume that such a jump has ended it.
        needs: &[Need::NoLease, Need::Server, Need::LastingHold],
        actions: |lock| vec![Regain, AgeClient, Contest(lock.lease), Notice, Kill(A)],
        ..PLAIN
    },
    Sequence {
        name: "server-restart",
        description: "All servers are killed and restarted while A holds the lock",
        exposes: Some("a client that loads its script only once"),
        needs: &[Need::Server, Need::OwnServers],
        is_alone: true,
        waiver: |lock| {
            (!lock.facts.durable || lock.facts.asynchronous).then_some(Waiver::LostState)
        },
        actions: |lock| {
            // Every rival uses the lock once beforehand, because a rival that first works after the
            // restart could repair the service for A.
            let rivals: &[_] = if lock.clients > 1 {
                &[C2, B2, C, B]
            } else {
                &[C, B]
            };
            let cycle = |rival: &_| [Acquire(*rival, LOCK), Release(*rival, Name::Lock)];
            let mut actions: Vec<Action> = rivals.iter().flat_map(cycle).collect();
            actions.push(Acquire(A, LOCK));

            // If the lease renews itself, the restart waits for one lease, because a history shows
            // the end of such a lease only once its first term is over.
            if lock.facts.self_renewing {
                actions.push(Sleep(lock.lease));
            }
            actions.push(Restart);
            actions
        },
        ..PLAIN
    },
];
