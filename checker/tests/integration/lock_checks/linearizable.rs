//! Tests the `linearizable` check of a run: which lock model it chooses for the service's promises,
//! which events it cites, and that it provides a diagram only for a violation.

use fencepost_checker::Outcome;
use fencepost_checker::checks::pictured;

use super::findings::answer;
use super::script::with;

const CHECK: &str = "linearizable";

#[test]
fn the_model_is_what_the_service_promises() {
    for (run, words) in [
        ("{}", "model owner-mutex"),
        (r#"{"system":{"fence":true}}"#, "model fenced-mutex"),
        (r#"{"system":{"reentrant":true}}"#, "model reentrant"),
        (
            r#"{"system":{"reentrant":true,"fence":true}}"#,
            "model reentrant-fenced",
        ),
        (
            r#"{"mode":"semaphore","permits":3}"#,
            "model weighted-semaphore:3",
        ),
        (
            r#"{"system":{"lease":true}}"#,
            "can expire unobserved, and the lock has no fencing token",
        ),
    ] {
        let reason = answer(&with(run).grant(0, "a", 1), CHECK).reason;
        assert!(reason.ends_with(words), "{run}: {reason}");
    }
}

#[test]
fn a_refusal_proves_nothing_either_way() {
    let refused = with("{}").acq(0).fail(0, "busy").unknown(CHECK);
    refused.grant(0, "a", 1).holds(CHECK);
}

#[test]
fn two_holders_of_a_mutex_are_one_violation_that_rests_on_both_acquires() {
    let r = answer(&with("{}").grant(0, "a", 1).grant(1, "b", 2), CHECK);
    assert_eq!((r.count, r.evidence), (1, vec![0, 1, 2, 3]));
}

#[test]
fn only_a_violation_is_pictured_and_with_the_answer_that_nothing_explains() {
    let s = with("{}").grant(0, "a", 1);
    assert_eq!(pictured(&s.facts, s.events.iter().cloned()), None);
    let s = s.grant(1, "b", 2);
    let report = pictured(&s.facts, s.events.into_iter()).unwrap();
    assert!(report.picture.is_some());
    let Outcome::Violated(why) = report.outcome else {
        panic!("{report:?}")
    };
    assert_eq!(why.prefix, Some(3));
}
