//! Unit tests of the driver, which performs a case's actions. They use the fake workers of
//! `fake.rs`, whose responses can be late, missing or out of order.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use fencepost_history::body::{Body, FaultStatus};
use fencepost_history::{EventType, F, Mode, names};
use fencepost_proxy::{Proxy, RequestId, StopAt};
use fencepost_reports::suite::{GapKind, ProofKind};
use fencepost_systems::system::Facts;
use fencepost_workloads::protocol::Answer;

use super::case::ClientCase;
use super::run;
use crate::client::cases::{Case, Path, ending, plan};
use crate::lock::Action::*;
use crate::lock::Actor::{A, B, C};
use crate::lock::{Action, Lock, Name, Operation, Target, Trap};
use crate::workers::fake::{Fake, Quirks, Server};
use crate::workers::proof::{Round, Stop};
use crate::workers::{Report, now};

const LOCK: Target = Target::LOCK;

pub(crate) fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Runs a test on a paused clock. `quirks` are those of A, B and C, and the lease is 1 s.
pub(crate) fn with_case(quirks: [Quirks; 3], test: impl AsyncFnOnce(ClientCase)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let mut facts = Facts::leased("fake");
        facts.granularity_ms = 1;
        let mut lock = Lock::of_service(facts, 1, None);
        lock.refusal = Some(millis(1));
        let (mut case, server) = (ClientCase::new(&lock, "lock", None), Server::default());
        for (actor, quirks) in [A, B, C].into_iter().zip(quirks) {
            let proxy = Proxy::start(&[], case.victim.activity.clone()).unwrap();
            case.recorder
                .seat(&[actor], Fake::new(&server, proxy, quirks), 0, lock.ttl);
        }
        test(case).await;
    });
}

pub(crate) fn only(actor: crate::lock::Actor, change: impl FnOnce(&mut Quirks)) -> [Quirks; 3] {
    let mut quirks = [Quirks::default(); 3];
    change(&mut quirks[actor.worker()]);
    quirks
}

/// The actions of a request case of the fake lock, up to the first probe of its ending.
pub(super) fn actions_of(case: &ClientCase, id: &str) -> Vec<Action> {
    let operation = Operation::of(id.split('/').next().unwrap()).unwrap();
    let commands: &[&str] = match operation {
        Operation::Release => &["GET", "DEL"],
        _ => &["SET"],
    };
    let request = |command: &&str| RequestId {
        command: (*command).into(),
        signature: (*command).into(),
        occurrence: 1,
        has_error_reply: true,
        is_one_time: false,
    };
    let path = Path::new(
        commands
            .iter()
            .map(|command| (request(command), None))
            .collect(),
    );
    let recording = Case::of_operation((Mode::Exclusive, operation), Vec::new());
    let cases = plan::disturbed(&recording, &path, &[]);
    let mut cases = cases.distinct.iter().chain(&cases.duplicates);
    let found = cases.find(|other| other.id() == id).unwrap();
    [found.actions(&case.lock), vec![Probe]].concat()
}

fn last_proof(case: &ClientCase) -> (ProofKind, &str) {
    let proof = case
        .recorder
        .evidence
        .steps
        .last()
        .unwrap()
        .proof
        .as_ref()
        .unwrap();
    (proof.kind, &proof.text)
}

fn gap(case: &ClientCase) -> (GapKind, String) {
    let gap = case.recorder.evidence.first_gap().unwrap();
    (gap.kind, gap.reason)
}

#[test]
fn a_late_release_is_probed_while_the_next_holder_provably_holds_the_lock() {
    let slow = Quirks {
        thinking: millis(150),
        ..Quirks::default()
    };
    for quirks in [Quirks::default(), slow] {
        with_case([quirks; 3], async |mut case| {
            let actions = actions_of(&case, "release/2/delay-past-lease");
            run::run(&mut case, &actions).await.unwrap();
            let double_grant = "C was granted the lock, while B provably held the lock";
            assert_eq!(last_proof(&case), (ProofKind::Probe, double_grant));
            assert_eq!(case.recorder.evidence.first_gap(), None);
        });
    }
}

#[test]
fn a_late_release_is_probed_only_once_the_server_has_applied_it() {
    with_case(
        only(A, |a| a.delete_delay = millis(400)),
        async |mut case| {
            let mut actions = actions_of(&case, "release/2/delay-past-lease");
            // A client that has timed out no longer waits for the response.
            actions.retain(|action| *action != Finish && *action != Probe);
            run::run(&mut case, &actions).await.unwrap();
            assert!(last_proof(&case).1.ends_with("responded with 1"));
        },
    );
}

#[test]
fn a_rival_that_is_only_slow_does_not_prove_that_a_lease_has_run_out() {
    with_case(only(B, |b| b.lateness = millis(3000)), async |mut case| {
        case.attempt.round = Round::Quiet;
        let actions = actions_of(&case, "release/2/delay-past-lease");
        assert!(run::run(&mut case, &actions).await.is_err());
        assert!(
            gap(&case)
                .1
                .ends_with("long after the latest possible expiry")
        );
    });
}

#[test]
fn a_holder_reports_its_loss_before_a_granted_probe_counts() {
    with_case(only(B, |b| b.notices_loss = true), async |mut case| {
        case.lock.renews = true;
        let actions = actions_of(&case, "release/2/delay-past-lease");
        let why = "the hold of B ended before a rival's probe was answered";
        assert_eq!(
            run::run(&mut case, &actions).await,
            Err(Stop::Missing(why.into()))
        );
        assert!(
            case.recorder
                .history
                .events
                .iter()
                .any(|event| &*event.f == "lost")
        );
    });
}

#[test]
fn a_holder_that_neither_claims_nor_loses_its_lock_proves_no_probe() {
    with_case(Default::default(), async |mut case| {
        case.lock.renews = true;
        let result = run::run(&mut case, &[Acquire(A, LOCK), Keep]).await;
        let why = "no evidence came that A claims the lock, or reports its loss";
        assert_eq!(result, Err(Stop::Missing(why.into())));
    });
}

#[test]
fn a_probe_that_is_answered_after_the_lease_proves_nothing() {
    let late_request = only(C, |c| c.thinking = millis(1100));
    let late_response = only(C, |c| c.lateness = millis(1100));
    for quirks in [late_request, late_response] {
        with_case(quirks, async |mut case| {
            // Such a client is not taken to be blocked.
            case.lock.refusal = Some(millis(1100));
            let actions = actions_of(&case, "release/2/delay-past-lease");
            assert!(matches!(
                run::run(&mut case, &actions).await,
                Err(Stop::Missing(_))
            ));
            assert!(gap(&case).1.contains("the hold of B ended before"));
        });
    }
}

#[test]
fn a_request_is_held_until_a_slow_rival_has_acted() {
    with_case(only(B, |b| b.thinking = millis(800)), async |mut case| {
        let mut actions = actions_of(&case, "acquire/1/interleave");
        actions.pop();
        run::run(&mut case, &actions).await.unwrap();
        let of_rival = &case.recorder.calls[case.recorder.calls.last_of(B).unwrap()];
        let forwarded = case.proxy().capture().exchanges[0].forwarded.unwrap();
        assert!(of_rival.result.as_ref().unwrap().0 <= forwarded);
        assert!(case.holds(B) && !case.holds(A));
    });
}

#[test]
fn a_response_is_held_only_once_the_server_has_sent_it() {
    with_case(
        only(A, |a| a.server_delay = millis(700)),
        async |mut case| {
            let actions = actions_of(&case, "acquire/1/drop-response");
            run::run(&mut case, &actions).await.unwrap();
            let tried = case
                .recorder
                .evidence
                .steps
                .iter()
                .find(|s| s.action == "B tries the lock");
            assert_eq!(tried.unwrap().proof.as_ref().unwrap().text, "B was refused");
            let exchange = case.proxy().capture().exchanges[0].clone();
            assert!(exchange.responded.is_some() && exchange.delivered.is_none());
        },
    );
}

#[test]
fn a_long_wait_for_the_response_before_a_kill_is_recorded_as_a_fault() {
    for (delay, faults) in [(0, 1), (700, 2), (2000, 1)] {
        with_case(
            only(A, |a| a.server_delay = millis(delay)),
            async |mut case| {
                let mut actions = actions_of(&case, "acquire/1/kill-after");
                actions.pop();
                assert_eq!(run::run(&mut case, &actions).await.is_ok(), delay < 2000);
                assert!(case.recorder.faults.len() == faults && !case.has_active_fault());
            },
        );
    }
}

#[test]
fn a_missing_response_stops_the_case_and_is_recorded_as_overdue() {
    with_case(only(B, |b| b.never_responds = true), async |mut case| {
        let stopped = run::run(&mut case, &[Acquire(B, LOCK), Probe]).await;
        let why = "no evidence came that acquire() of B returns";
        assert_eq!(stopped, Err(Stop::Missing(why.into())));
        assert!(
            case.recorder
                .evidence
                .steps
                .iter()
                .all(|step| step.proof.is_none())
        );
        run::close(&mut case).await;
        let mut errors = case
            .recorder
            .history
            .events
            .iter()
            .filter_map(|e| e.error.as_ref());
        assert!(errors.any(|error| error.starts_with(names::OVERDUE)));
    });
}

#[test]
fn a_grant_that_overtakes_the_response_to_the_release_is_matched_to_its_call() {
    with_case(only(B, |b| b.lateness = millis(200)), async |mut case| {
        let wait = Wait(vec![A], LOCK, millis(3000));
        let actions = [Acquire(B, LOCK), wait, Release(B, Name::Lock), Served];
        run::run(&mut case, &actions).await.unwrap();
        let events = case
            .recorder
            .history
            .events
            .iter()
            .filter(|e| e.kind == EventType::Ok);
        let order: Vec<&str> = events.map(|event| &*event.f).collect();
        assert_eq!(order, ["acquire", "acquire", "release"]);
        assert!(case.holds(A) && !case.holds(B));
    });
}

#[test]
fn a_disturbed_acquire_whose_lease_is_spent_is_tried_again() {
    for round in [Round::Quiet, Round::LongerLease] {
        with_case(only(A, |a| a.lateness = millis(1100)), async |mut case| {
            case.attempt.round = round;
            let trap = Trap {
                request: None,
                stop_at: StopAt::Request,
                fault: Some("interleave"),
            };
            let actions = [Start(Operation::Acquire), Hold(trap), Deliver, Finish];
            let why = "A's lease had run out when its acquire returned";
            let expected =
                (round == Round::Quiet).then(|| Stop::Doubt(Round::LongerLease, why.into()));
            assert_eq!(run::run(&mut case, &actions).await.err(), expected);
        });
    }
}

#[test]
fn a_lock_that_is_free_only_late_after_its_release_is_tried_again() {
    for leaks in [true, false] {
        with_case(only(A, |a| a.leaks = leaks), async |mut case| {
            let trap = Trap {
                request: None,
                stop_at: StopAt::Request,
                fault: Some("interleave"),
            };
            let acquire = [Start(Operation::Acquire), Hold(trap), Deliver, Finish];
            run::run(&mut case, &acquire).await.unwrap();
            let result = run::run(&mut case, &[Sleep(millis(10)), ReleaseAll, Obtain(C)]).await;
            assert_eq!(
                matches!(result, Err(Stop::Doubt(_, why)) if why.contains("leak")),
                leaks
            );
        });
    }
}

#[test]
fn an_undisturbed_release_that_leaks_is_tried_again() {
    with_case(only(A, |a| a.leaks = true), async |mut case| {
        let result = run::run(&mut case, &[Acquire(A, LOCK), ReleaseAll, Obtain(C)]).await;
        assert!(matches!(result, Err(Stop::Doubt(_, why)) if why.contains("leak")));
    });
}

#[test]
fn a_lock_that_stays_taken_long_after_a_kill_is_tried_again() {
    for leaks in [true, false] {
        with_case(only(B, |b| b.leaks = leaks), async |mut case| {
            let crash = [Acquire(A, LOCK), Kill(A), Sleep(millis(2200))];
            run::run(&mut case, &crash).await.unwrap();
            let result = run::run(&mut case, &[Acquire(B, LOCK), ReleaseAll, Obtain(C)]).await;
            let is_retried = matches!(result, Err(Stop::Doubt(_, why)) if why.contains("leak"));
            assert_eq!(is_retried, leaks);
        });
    }
}

#[test]
fn a_rival_sees_each_lock_of_a_killed_holder_before_its_lease_runs_out() {
    with_case(Default::default(), async |mut case| {
        let other = Target {
            name: Name::Other,
            ..LOCK
        };
        let actions = [Acquire(A, LOCK), Acquire(A, other), Kill(A), Expire];
        run::run(&mut case, &actions).await.unwrap();
        let refusals = case
            .recorder
            .history
            .events
            .iter()
            .filter(|e| e.kind == EventType::Fail);
        let keys: Vec<&str> = refusals.filter_map(|e| e.key.as_deref()).collect();
        assert_eq!(keys, ["lock", "lock-other1"]);
    });
}

#[test]
fn a_lease_that_runs_out_during_a_wait_need_not_be_probed() {
    with_case(Default::default(), async |mut case| {
        let wait = Wait(vec![A], LOCK, millis(4000));
        run::run(&mut case, &[Acquire(B, LOCK), wait, Served, Probe])
            .await
            .unwrap();
        assert_eq!(case.recorder.evidence.first_gap(), None);
    });
}

#[test]
fn a_response_to_a_call_that_has_ended_changes_nothing() {
    with_case(Default::default(), async |mut case| {
        run::run(&mut case, &[Acquire(A, LOCK)]).await.unwrap();
        let (call, events) = (
            case.recorder.calls.last_of(A).unwrap(),
            case.recorder.history.events.len(),
        );
        let (answer, after) = (Answer::Fail("busy".into()), None);
        case.recorder.subscriber(A).send(Report::Answer {
            call,
            answer,
            after,
        });
        case.recorder.absorb();
        assert!(case.holds(A) && case.recorder.history.events.len() == events);
    });
}

#[test]
fn a_waiter_counts_only_once_its_request_has_been_seen() {
    with_case(only(A, |a| a.thinking = millis(600)), async |mut case| {
        let began = now();
        let wait = Wait(vec![A], LOCK, millis(3000));
        run::run(&mut case, &[Sleep(millis(1)), Acquire(B, LOCK), wait])
            .await
            .unwrap();
        assert!(now() - began > millis(600));
        assert_eq!(last_proof(&case).0, ProofKind::Waiting);
    });
}

#[test]
fn a_request_that_is_not_sent_is_not_applicable_only_on_a_retry() {
    for (round, kind) in [
        (Round::First, GapKind::Missing),
        (Round::Quiet, GapKind::Impossible),
    ] {
        with_case(only(A, |a| a.skips_get = true), async |mut case| {
            case.attempt.round = round;
            let actions = actions_of(&case, "release/1/drop-request");
            assert!(run::run(&mut case, &actions).await.is_err());
            let why = "A does not send request 1 (GET) on this path";
            assert_eq!(gap(&case), (kind, why.into()));
        });
    }
}

#[test]
fn a_fault_without_evidence_is_not_recorded_as_injected() {
    for fault in [Kill(A), Pause] {
        with_case(only(A, |a| a.has_stray_child = true), async |mut case| {
            assert!(
                run::run(&mut case, &[Acquire(A, LOCK), fault])
                    .await
                    .is_err()
            );
            let faults = case
                .recorder
                .history
                .events
                .iter()
                .filter(|e| F::Fault.is(&e.f));
            let statuses: Vec<_> = (faults.map(Body::decode))
                .filter_map(|body| match body {
                    Body::Fault(fault) => fault.status,
                    _ => None,
                })
                .collect();
            assert!(statuses.contains(&FaultStatus::Indeterminate));
            assert!(!statuses.contains(&FaultStatus::Installed));
        });
    }
}

#[test]
fn an_operation_that_bypasses_the_proxy_is_noticed() {
    for (operation, bypasses) in [
        (Operation::Acquire, true),
        (Operation::Release, true),
        (Operation::Release, false),
    ] {
        with_case(only(A, |a| a.bypasses = bypasses), async |mut case| {
            run::run(&mut case, &operation.undisturbed()).await.unwrap();
            assert_eq!(case.seen.was_silent, bypasses);
        });
    }
}

#[test]
fn every_action_of_a_whole_case_gets_its_evidence() {
    for id in [
        "release/1/drop-request",
        "release/2/kill-before",
        "acquire/1/outage",
    ] {
        with_case(Default::default(), async |mut case| {
            let actions = actions_of(&case, id);
            run::run(&mut case, &actions).await.unwrap();
            let ending = ending::actions(&case.lock, &Case::default(), &actions);
            run::run_ending(&mut case, &ending).await;
            assert_eq!(case.recorder.evidence.first_gap(), None, "{id}");
            assert_eq!(case.recorder.evidence.tally().faults, 1, "{id}");
        });
    }
}
