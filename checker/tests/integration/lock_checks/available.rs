//! Tests the `available` check, which requires a service to respond while no fault is active. The
//! tests cover what counts as a failure, how many are too many, and how long recovery may take.

use fencepost_checker::verdict::Verdict::{Unknown, Violated};

use super::asking::Asking;
use super::script::{Script, script};

const CHECK: &str = "available";

fn cut(s: Script) -> Script {
    s.t(100).fault_on("cut", "node:0")
}

/// Healed at 1 s: recovery may take until 11 s.
fn healed(s: Script) -> Script {
    s.t(500).fault_off("cut", "node:0").t(1000).phase("healed")
}

fn recovered(s: Script) -> Script {
    healed(s).grant(0, "a", 1)
}

fn served() -> Script {
    script().tries(1, 10, "busy")
}

fn fail(s: Script, times: usize, f: &str, error: &str) -> Script {
    (0..times).fold(s, |s, _| s.invoke(1, f, r#"{"worker":1}"#).fail(1, error))
}

#[test]
fn more_than_two_and_more_than_one_in_a_hundred_are_too_many() {
    for (failed, of, found) in [(2, 2, 0), (3, 3, 1), (3, 299, 1), (3, 300, 0)] {
        let s = fail(script(), failed, "acquire", "down");
        let s = fail(s, of - failed, "acquire", "busy");
        assert_eq!(s.found(CHECK), found, "{failed} of {of}");
    }
}

#[test]
fn the_most_frequent_of_the_first_32_errors_is_named() {
    for (others, named) in [(1, "down"), (31, "down"), (32, "error")] {
        let s = (0..others).fold(script(), |s, n| {
            fail(s, 1, "acquire", &format!("error {n}"))
        });
        let words = format!("most often with: {named}");
        fail(s, 2, "acquire", "down").answers(CHECK, Violated, &words);
    }
}

#[test]
fn every_kind_of_operation_is_to_be_answered_and_a_right_refusal_is_an_answer() {
    for (f, name) in [
        ("release", "releases"),
        ("renew", "renewals"),
        ("read", "reads"),
        ("write", "writes"),
        ("add", "adds"),
    ] {
        let words = format!("3 of 3 {name} with no fault active failed");
        fail(served(), 3, f, "down").answers(CHECK, Violated, &words);
        for refusal in ["stale-fence", "deadline", "not-held", "session-expired"] {
            fail(served(), 3, f, refusal).holds(CHECK);
        }
    }
}

#[test]
fn failures_count_until_the_run_shuts_down() {
    for f in ["acquire", "write"] {
        for phase in ["load", "drain"] {
            fail(served().phase(phase), 3, f, "down").violates(CHECK);
        }
        for phase in ["interrupted", "final"] {
            fail(served().phase(phase), 3, f, "down").holds(CHECK);
        }
        let abandoned = fencepost_history::names::RUN_ENDED;
        fail(served().phase("drain"), 3, f, abandoned).holds(CHECK);
    }
}

#[test]
fn recovery_may_take_just_as_long_as_allowed() {
    let granted = |ms| healed(cut(script())).acq(0).t(ms).got(0, "a", 1);
    granted(11_000).holds(CHECK);
    granted(11_001).answers(CHECK, Violated, "came 10.001 s after the heal");
}

#[test]
fn busy_shows_that_there_is_no_recovery_only_where_nobody_holds_the_lock() {
    let refused = |s| healed(cut(s)).tries(1, 12_000, "busy");
    refused(script()).answers(CHECK, Violated, "no grant came within 11.010 s");
    refused(script().grant(0, "a", 1)).answers(CHECK, Unknown, "no acquire was granted after");
}

#[test]
fn where_nobody_asked_that_is_said() {
    script().answers(CHECK, Unknown, "no client requested a lock");
    healed(cut(served())).answers(CHECK, Unknown, "no acquire returned after");
}

#[test]
fn a_worker_that_was_served_before_the_faults_is_answered_again_in_time() {
    let failed = |s, ms| recovered(s).acq(1).t(ms).fail(1, "down");
    failed(cut(served()), 11_000).holds(CHECK);
    failed(cut(served()), 11_001).answers(CHECK, Violated, "worker 1: 1 of 1 acquire since");
    // The service never responded, or responded only after the first fault.
    failed(cut(script().tries(1, 10, "down")), 11_001).holds(CHECK);
    failed(cut(script()).tries(1, 200, "busy"), 11_001).holds(CHECK);
}

#[test]
fn failures_of_a_worker_count_once_recovery_is_over() {
    let from = |ms| {
        fail(
            recovered(cut(served())).tries(1, 2000, "busy").t(ms),
            3,
            "acquire",
            "down",
        )
    };
    from(11_000).holds(CHECK);
    from(11_001).answers(CHECK, Violated, "worker 1: 3 of 3 acquires after recovery");
}

/// A fault begins at 1 s, during which the service must keep responding.
fn to_serve() -> Script {
    let fault = r#"{"id":"f1","fault":"cut","kind":"cut","action":"install","targets":["node:0"],
        "affects":["node:0"],"status":"installed","serves":{"within_ms":0}}"#;
    script()
        .grant(0, "a", 1)
        .t(1000)
        .named("nemesis", "fault", fault)
}

#[test]
fn during_a_fault_one_grant_is_due_once_no_lease_can_stand() {
    assert_eq!(to_serve().tries(1, 3000, "busy").found(CHECK), 0);
    let vain = to_serve().tries(1, 3001, "busy").violates(CHECK);
    assert_eq!(vain.grant(1, "b", 2).found(CHECK), 0);
}

#[test]
fn during_a_fault_an_answer_may_take_a_second_longer_than_the_wait() {
    let open = |ms| to_serve().t(2000).waits(1, 500).t(ms).phase("drain");
    assert_eq!(open(3500).found(CHECK), 0);
    open(3501).answers(CHECK, Violated, "no answer");
}

#[test]
fn a_failed_release_of_a_grant_that_has_ended_is_no_outage() {
    let released = script().grant(0, "a", 1).rel(0, "a", 1).held(0, true);
    let again = |s: Script, _| s.rel(0, "a", 1).fail(0, "LockError");
    assert_eq!((0..5).fold(released, again).found(CHECK), 0);
}

#[test]
fn an_unattended_grant_excuses_failures_only_from_its_earliest_expiry() {
    let acquire = r#"{"worker":0,"ttl_ms":1000,"unattended":true}"#;
    let under_grant = r#"{"worker":0,"owner":"a","fence":1}"#;

    for (f, name) in [("renew", "renewals"), ("release", "releases")] {
        let failing = |sent_ms, failed_ms| {
            ["L0", "L1", "L2"]
                .into_iter()
                .zip(0..)
                .fold(script(), |s, (lock, round)| {
                    let start = 2000 * round;
                    let granted = s
                        .on(lock)
                        .t(start)
                        .invoke(0, "acquire", acquire)
                        .got(0, "a", 1);
                    let sent = granted.t(start + sent_ms).invoke(0, f, under_grant);
                    sent.t(start + failed_ms).fail(0, "LockError")
                })
        };

        let words = format!("3 of 3 {name} with no fault active failed");
        failing(100, 200).answers(CHECK, Violated, &words);
        failing(900, 1001).holds(CHECK);
        failing(1100, 1200).holds(CHECK);
    }
}
