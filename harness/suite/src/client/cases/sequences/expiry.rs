//! Hand-written test cases in which A, the client under test, goes on after its lease has expired
//! or it has released the lock. For example, A is paused until B takes the lock, and then sends a
//! release, which must not free B's lock.
//!
//! B and C are A's rivals, and A2 is a second caller in A's process. These actions need an
//! explanation:
//!
//! - `Regain` ensures that A holds the lock with most of its lease left.
//! - `TakeOver` has a rival keep trying until it holds the lock.
//! - `Notice` gives A half a lease to report that it has lost the lock.
//! - `Outlast` waits until the earlier leases have expired.
//! - `Served` waits until one of the waiting clients is granted the lock.
//! - `ExpectsHolder` skips the case unless the client holds the lock, and reports that as a gap in
//!   the test.

use super::api::*;

const NO_EXPIRY: &str = "the lock does not expire while its holder is paused";

pub(super) const ALL: &[Sequence] = &[
    Sequence {
        name: "fractional-lease",
        description: "A is paused with a lease that is not a whole number of seconds",
        exposes: Some("a lease that is rounded to whole seconds"),
        needs: &[Need::Lease],
        lease: Lease::Fractional,
        actions: |_| {
            vec![
                Regain,
                Pause,
                TakeOver(B),
                ExpectsHolder(B, NO_EXPIRY),
                Resume,
                Notice,
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "stale-release",
        description: "A releases its expired lock while B holds it",
        needs: &[Need::Lease],
        method: Operation::Release,
        is_fruitful: true,
        with_kept_object: true,
        list: Some("A.acquire+B.takeover+A.release"),
        ..PLAIN
    },
    Sequence {
        name: "stale-renew",
        description: "A renews its expired lock while B holds it, and again afterwards",
        exposes: Some("a renewal that extends the next holder's lease"),
        needs: &[Need::Renewal],
        method: Operation::Renew,
        is_fruitful: true,
        list: Some("A.acquire+B.takeover+A.renew+B.release+A.renew"),
        ..PLAIN
    },
    Sequence {
        name: "release-twice",
        description: "A releases the lock a second time while B holds it",
        method: Operation::Release,
        with_kept_object: true,
        actions: |_| {
            vec![
                Acquire(A, LOCK),
                Release(A, Name::Lock),
                Acquire(B, LOCK),
                ReleaseAgain(A),
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "two-callers",
        description: "Two callers in one process use the lock, and A's lease expires",
        needs: &[Need::TwoClients, Need::Lease],
        list: Some("A.acquire+A.pause+A2.acquire+A.release"),
        ..PLAIN
    },
    Sequence {
        name: "expired-waiter",
        description: "A is paused past its lease while it waits behind B",
        needs: &[Need::Lease, Need::Waiting],
        is_race: true,
        actions: |lock| {
            let wait = lock.expiry() * 3 + lock.leases(2.0);
            vec![
                Acquire(B, LOCK),
                Wait(vec![A], LOCK, wait),
                Pause,
                Outlast,
                // B must still be ahead of A in the queue. If it does not renew, its own lease has
                // expired too, so it can only acquire the lock again.
                if lock.can_hold() {
                    Holds(B, Name::Lock)
                } else {
                    TakeOver(B)
                },
                Resume,
                // If A relies on its expired place in the queue, both A and C get the lock.
                Wait(vec![C], LOCK, wait),
                Release(B, Name::Lock),
                Served,
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "kleppmann-pause",
        description: "A is paused past its lease just before it writes",
        needs: &[Need::Lease, Need::StopsBeforeWrite],
        actions: |_| {
            vec![
                Acquire(A, LOCK),
                BeginWrite,
                Pause,
                TakeOver(B),
                ExpectsHolder(B, NO_EXPIRY),
                Write(B),
                Resume,
                FinishWrite,
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "paused-past-lease",
        description: "A is paused past its lease, while a rival acquires and releases the lock",
        needs: &[Need::Lease],
        is_step: true,
        list: Some("A.acquire+A.pause"),
        ..PLAIN
    },
];
