//! Hand-written test cases without a fault, such as holding two locks at once or waiting for longer
//! than a lease. They expose state that a client wrongly shares between lock names, between callers
//! in one process, or between one hold and the next.
//!
//! A is the client under test, A2 is a second caller in its process, and B and C are rivals. A case
//! with a `list` takes its actions from that list of client moves. `--thorough` also combines a
//! case that has `is_step` with other cases. These actions need an explanation:
//!
//! - `Regain` ensures that A holds the lock with most of its lease left.
//! - `Obtain` acquires a lock that should be free, and first tries without waiting.
//! - `Free` makes all clients release the lock.
//! - `Probe` has rivals try for the lock until one is refused.
//! - `Contest` has B keep trying for the lock for the given time.
//! - `Outlast` waits until the earlier leases have expired.
//! - `Served` waits until one of the waiting clients is granted the lock.
//! - `Nest` has A acquire the lock that it holds, and release the inner hold. `Unnest` releases the
//!   outer one.

use super::api::*;

/// How many locks `many-names` holds. A typical table of local locks has only 256 slots.
const MANY_NAMES: usize = 300;

/// How many extra locks `several-names` holds, which is as many as one probe tries.
const OTHER_NAMES: usize = 4;

pub(super) const ALL: &[Sequence] = &[
    Sequence {
        name: "long-hold",
        description: "A holds the lock across several renewals",
        method: Operation::Renew,
        actions: |lock| vec![Acquire(A, LOCK), Contest(lock.leases(2.5))],
        ..PLAIN
    },
    Sequence {
        name: "realistic-lease",
        description: "A holds the lock for longer than a lease of 10 s",
        exposes: Some("a hard-coded timer that does no harm with a short lease"),
        needs: &[Need::Renewal, Need::ShortLease, Need::UnequalLeases],
        method: Operation::Renew,
        lease: Lease::Realistic,
        actions: |_| vec![Acquire(A, LOCK), Contest(REALISTIC_LEASE.mul_f64(1.1))],
        ..PLAIN
    },
    Sequence {
        name: "second-name",
        description: "A acquires a second lock, and releases it first",
        is_step: true,
        list: Some("A.acquire+A.acquire.other+A.release.other"),
        ..PLAIN
    },
    Sequence {
        name: "second-name-outlasts",
        description: "A acquires a second lock, and keeps it after it has released the first",
        is_step: true,
        list: Some("A.acquire+A.acquire.other+A.release"),
        ..PLAIN
    },
    Sequence {
        name: "second-caller-refused",
        description: "Another caller in A's process tries the lock that A holds",
        needs: &[Need::TwoClients],
        is_step: true,
        list: Some("A.acquire+A2.try"),
        ..PLAIN
    },
    Sequence {
        name: "second-caller-waits",
        description: "Another caller in A's process waits, and gets the lock when A releases it",
        needs: &[Need::TwoClients, Need::Waiting],
        is_step: true,
        list: Some("A.acquire+A2.wait+A.release"),
        ..PLAIN
    },
    Sequence {
        name: "reenter",
        description: "A acquires its lock again, and releases it once",
        needs: &[Need::Reentrant],
        is_step: true,
        list: Some("A.acquire+A.acquire+A.release"),
        ..PLAIN
    },
    Sequence {
        name: "nested-acquire",
        description: "A tries the lock that it holds, although the lock is not reentrant",
        needs: &[Need::NotReentrant, Need::Refusal],
        waiver: |lock| lock.facts.self_renewing.then_some(Waiver::NestedAcquire),
        with_kept_object: true,
        actions: |_| vec![Acquire(A, LOCK), Nest, Probe, Unnest],
        ..PLAIN
    },
    Sequence {
        name: fencepost_reports::suite::MANY_CALLS,
        description: "A acquires the lock, releases it and is refused, many times over",
        exposes: Some("a resource leak"),
        with_kept_object: true,
        actions: |_| vec![RepeatCalls],
        ..PLAIN
    },
    Sequence {
        name: "work-throws",
        description: "The work that A runs under the lock throws an exception",
        needs: &[Need::Callback],
        method: Operation::Release,
        actions: |_| vec![Acquire(A, LOCK), Throw],
        ..PLAIN
    },
    Sequence {
        name: "second-reader",
        description: "Another reader joins A, and leaves",
        mode: Mode::Shared,
        list: Some("A.acquire.shared+B.acquire.shared+B.release"),
        ..PLAIN
    },
    Sequence {
        name: "second-permit",
        description: "Another client takes the other permit of A's semaphore, and releases it",
        mode: Mode::Semaphore,
        list: Some("A.acquire.semaphore+B.acquire.semaphore+B.release"),
        ..PLAIN
    },
    Sequence {
        name: "long-wait",
        description: "A gets the lock only after a wait of more than a lease",
        needs: &[Need::Waiting],
        is_step: true,
        actions: |lock| {
            let mut actions = vec![
                Free,
                Acquire(B, LOCK),
                Wait(vec![A], LOCK, lock.leases(4.0)),
            ];
            // If B cannot renew, the end of its lease ends the wait.
            if lock.can_hold() {
                actions.extend([Sleep(lock.leases(1.1)), Release(B, Name::Lock)]);
            }
            actions.push(Served);
            actions
        },
        ..PLAIN
    },
    Sequence {
        name: "wait-times-out",
        description: "A's wait times out while B keeps the lock",
        needs: &[Need::Waiting],
        is_step: true,
        with_kept_object: true,
        list: Some("B.acquire+A.timeout+B.release"),
        ..PLAIN
    },
    Sequence {
        name: "waiter-gives-up",
        description: "A waits behind C, whose wait times out while B holds the lock",
        needs: &[Need::Waiting],
        lease: Lease::LastingForB,
        actions: |lock| {
            // C's wait must last until both waiters are confirmed to be queued.
            let brief = 5 * lock.queueing();
            vec![
                Acquire(B, LOCK),
                Wait(vec![C], LOCK, brief),
                Wait(vec![A], LOCK, brief + lock.leases(3.0)),
                StillWaits(C),
                TimesOut(C),
                StillWaits(A),
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "several-names",
        description: "A holds several locks for longer than the lease that the service grants",
        exposes: Some("a client that renews only its newest lock"),
        needs: &[Need::Renewal],
        method: Operation::Renew,
        actions: |_| vec![Regain, AcquireMany(OTHER_NAMES), Outlast],
        ..PLAIN
    },
    Sequence {
        name: "reuse",
        description: "A acquires the lock again, more than a lease after it has released it",
        needs: &[Need::Lease],
        with_kept_object: true,
        actions: |_| vec![Regain, Free, Outlast, Obtain(A)],
        ..PLAIN
    },
    Sequence {
        name: "idle",
        description: "The lock lies unused for many leases",
        is_thorough: true,
        actions: |lock| vec![Regain, Free, Sleep(lock.leases(12.0)), Regain],
        ..PLAIN
    },
    Sequence {
        name: "many-names",
        description: "A holds several hundred locks at once",
        lease: Lease::LongForA,
        is_thorough: true,
        is_alone: true,
        actions: |_| vec![Regain, AcquireMany(MANY_NAMES - 1), Regain],
        ..PLAIN
    },
];
