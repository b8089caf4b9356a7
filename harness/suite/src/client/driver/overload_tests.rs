//! Tests what the driver records as an overload, and that a delay neither excuses a client nor
//! passes a case.
#![allow(clippy::unwrap_used)]

use fencepost_reports::suite::Trigger;
use fencepost_workloads::protocol::Answer;

use super::case::ClientCase;
use super::tests::{actions_of, millis, only, with_case};
use super::{calls, noise, run};
use crate::lock::Action::*;
use crate::lock::Actor::A;
use crate::lock::{Action, Operation, Target, Terms};
use crate::workers::now;
use crate::workers::proof::{Round, Stop};

const LOCK: Target = Target::LOCK;

/// The actions of a request case, until the proxy holds its request.
fn until_held(case: &ClientCase, id: &str) -> Vec<Action> {
    let mut actions = actions_of(case, id);
    let hold = actions.iter().position(|action| matches!(action, Hold(_)));
    actions.truncate(hold.unwrap() + 1);
    actions
}

#[test]
fn a_slow_response_to_a_client_is_no_overload() {
    let quirks = only(A, |a| a.server_delay = millis(300));
    with_case(quirks, async |mut case| {
        let actions = [Sleep(millis(1)), Acquire(A, LOCK)];
        run::run(&mut case, &actions).await.unwrap();
        noise::record_noise(&mut case);
        assert_eq!(case.recorder.evidence.noise.delays, []);
    });
}

#[test]
fn a_refused_connection_is_recorded_as_the_servers_limit() {
    with_case(Default::default(), async |mut case| {
        let call = calls::start_acquire(&mut case, A, "lock", Terms::USUAL, millis(0));
        assert!(!noise::has_met_connection_limit(&case));
        let error = Answer::Info("FATAL: sorry, too many clients already".into());
        case.recorder.complete(call.unwrap(), error, None, now());
        assert!(noise::has_met_connection_limit(&case));
    });
}

#[test]
fn slow_servers_prove_nothing_unless_the_client_accepts_their_responses() {
    with_case(only(A, |a| a.lateness = millis(3000)), async |mut case| {
        let actions = actions_of(&case, "acquire/1/slow-servers");
        let result = run::run(&mut case, &actions).await;
        assert!(matches!(result, Err(Stop::OtherPath(_))), "{result:?}");
    });
}

#[test]
fn a_late_error_reply_to_a_librarys_own_renewal_needs_another_attempt() {
    for (delay, is_doubted) in [(10, false), (100, true)] {
        with_case(Default::default(), async |mut case| {
            let actions = until_held(&case, "acquire/1/error-reply");
            run::run(&mut case, &actions).await.unwrap();
            // The fake worker does not renew, so its acquire stands for the renewal.
            case.running.as_mut().unwrap().operation = Operation::Renew;
            case.lock.facts.self_renewing = true;
            let refuse = [
                Sleep(millis(delay)),
                ReplyWithError(crate::lock::Errors::Once),
            ];
            let result = run::run(&mut case, &refuse).await;
            let is_doubt = matches!(result, Err(Stop::Doubt(Round::Quiet, _)));
            assert_eq!(is_doubt, is_doubted, "{result:?}");
        });
    }
}

#[test]
fn a_cancelled_acquire_that_ends_late_in_a_delay_needs_a_longer_lease() {
    for (ended_after, is_doubted) in [(Some(250), true), (None, false), (Some(10), false)] {
        with_case(Default::default(), async |mut case| {
            case.attempt.round = Round::Quiet;
            let mut actions = until_held(&case, "acquire/1/cancel");
            actions.extend([Cancel, Sleep(millis(300))]);
            run::run(&mut case, &actions).await.unwrap();
            if let Some(ms) = ended_after {
                let call = case.recorder.calls.open_of(A).unwrap();
                let error = Answer::Info("timed out".into());
                let ended = case.traffic.held.unwrap().since + millis(ms);
                case.recorder.complete(call, error, None, ended);
            }
            let result = run::run(&mut case, &[Deliver]).await;
            let is_doubt = matches!(result, Err(Stop::Doubt(Round::LongerLease, _)));
            assert_eq!(is_doubt, is_doubted, "{result:?}");
        });
    }
}

#[test]
fn a_release_that_is_held_for_a_lease_has_the_trigger_of_an_expiry() {
    for (delay, has_expired) in [(100, false), (950, true)] {
        with_case(Default::default(), async |mut case| {
            let mut actions = until_held(&case, "release/2/drop-request");
            actions.extend([Sleep(millis(delay)), Deliver]);
            run::run(&mut case, &actions).await.unwrap();
            let trigger = case.recorder.evidence.trigger_at(i64::MAX);
            assert_eq!(trigger == Trigger::ExpiredLease, has_expired);
        });
    }
}

#[test]
fn a_loss_during_an_overload_does_not_show_that_the_holder_noticed() {
    for (stall, is_doubted) in [(0, false), (400, true)] {
        with_case(Default::default(), async |mut case| {
            let actions = [Acquire(A, LOCK), Sleep(millis(500))];
            run::run(&mut case, &actions).await.unwrap();
            case.recorder.meter.add_silence(0..stall * 1_000_000);
            case.recorder.grants.get_mut(A, "lock").unwrap().is_lost = true;

            let result = run::run(&mut case, &[AwaitRenewal]).await;
            assert_eq!(matches!(result, Err(Stop::Doubt(..))), is_doubted);
        });
    }
}
