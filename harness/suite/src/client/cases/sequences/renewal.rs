//! Hand-written test cases about lease renewal. For example, the client crashes just after a
//! renewal, or releases its lock during one.
//!
//! One case involves no renewal. It delays the response to a release, while a second caller in the
//! same process acquires the lock.
//!
//! A is the client under test, A2 is a second caller in its process, and B is a rival. These
//! actions need an explanation:
//!
//! - `Regain` ensures that A holds the lock with most of its lease left.
//! - `Renews` waits until A renews its lease by itself.
//! - `TakeOver` has a rival keep trying until it holds the lock.
//! - `Notice` gives A half a lease to report that it has lost the lock.
//! - `Admit` lets a part of A's traffic pass, while the proxy holds back the rest.
//! - `Finish` waits until A's operation returns.
//! - `SkipUnlessHolds` skips the case, with the given reason, unless the client holds the lock.

use fencepost_proxy::StopAt;

use super::api::*;

/// The actions that make the proxy hold back the first request of client A's next renewal. The
/// history records that as a fault with the name `fault`. Pass `None` if the next action records a
/// fault of its own.
fn hold_renewal(lock: &Lock, fault: Option<&'static str>) -> Vec<Action> {
    let trap = Trap {
        request: lock.renewal.first().map(|request| (1, request.clone())),
        stop_at: StopAt::Request,
        fault,
    };
    vec![Regain, Start(Operation::Renew), Hold(trap)]
}

pub(super) const ALL: &[Sequence] = &[
    Sequence {
        name: "crash-after-renewal",
        description: "A is killed after a renewal",
        needs: &[Need::Renewal],
        method: Operation::Renew,
        list: Some("A.acquire+A.renew+A.kill"),
        ..PLAIN
    },
    Sequence {
        name: "outage-after-renewal",
        description: "A loses its connections after a renewal",
        needs: &[Need::Server, Need::Renewal],
        method: Operation::Renew,
        with_kept_object: true,
        actions: |_| {
            vec![
                Acquire(A, LOCK),
                Renews,
                Disconnect(Reach::Nothing),
                TakeOver(B),
                Notice,
                Heal,
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "second-caller-overtakes",
        description: "Another caller in A's process acquires the lock while the response to A's release is held",
        needs: &[Need::TwoClients, Need::Server],
        method: Operation::Release,
        is_step: true,
        actions: |lock| {
            // The proxy holds back the response to the last request of the release. Requests are
            // numbered from 1.
            let trap = Trap {
                request: (1..).zip(lock.release.iter().cloned()).last(),
                stop_at: StopAt::Response,
                fault: Some("hold"),
            };
            vec![
                Regain,
                Start(Operation::Release),
                Hold(trap),
                Admit(Passage::AllButResponse),
                TryFor(A2, LOCK, lock.lease),
                SkipUnlessHolds(A2, "a second caller cannot overtake a release"),
                Deliver,
                Finish,
            ]
        },
        ..PLAIN
    },
    Sequence {
        name: "release-during-renewal",
        description: "A releases its lock while a renewal is under way",
        needs: &[Need::Renewal, Need::Server],
        method: Operation::Release,
        is_step: true,
        with_kept_object: true,
        actions: |lock| {
            let mut actions = hold_renewal(lock, Some("hold"));
            actions.extend([
                Admit(Passage::OtherConnections),
                Release(A, Name::Lock),
                Deliver,
            ]);
            actions
        },
        ..PLAIN
    },
    Sequence {
        name: "release-after-failed-renewal",
        description: "A releases its lock just after a renewal has failed",
        needs: &[Need::Renewal, Need::Server],
        method: Operation::Renew,
        is_step: true,
        actions: |lock| {
            let mut actions = hold_renewal(lock, None);
            actions.extend([Fail, Finish, Release(A, Name::Lock)]);
            actions
        },
        ..PLAIN
    },
];
