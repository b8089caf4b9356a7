//! Tests the `coverage` check, which reports that a run did too little to be meaningful, for
//! example because a planned fault never took effect.

use fencepost_checker::verdict::Verdict::{Holds, Unknown};

use super::asking::Asking;
use super::script::{Script, script};

const CHECK: &str = "coverage";

/// A run with `planned` faults, and the final status of each fault that was attempted.
fn faults(planned: u64, statuses: &[&str]) -> Script {
    let mut s = script();
    s.facts.faults_planned = planned;
    for (n, status) in (1..).zip(statuses) {
        s = s.fault_event(&format!("f{n}"), "cut", "install", status, "node:0");
    }
    s.grant(0, "a", 1)
}

#[test]
fn as_many_faults_as_were_planned_are_to_take_hold() {
    faults(1, &["skipped", "installed"]).answers(CHECK, Holds, "1 fault applied");
    faults(2, &["installed"]).answers(CHECK, Unknown, "1 of 2 planned faults took effect");
}

#[test]
fn what_became_of_a_fault_that_did_not_take_hold_is_said() {
    for (status, words) in [
        ("skipped", "was skipped"),
        ("indeterminate", "may not have taken effect"),
        ("started", "has no result"),
    ] {
        faults(1, &[status]).answers(CHECK, Unknown, &format!("fault f1 (cut) {words}"));
    }
}

#[test]
fn takeovers_are_counted() {
    let s = script().grant(0, "a", 1).t(1500).grant(1, "b", 2);
    s.answers(CHECK, Holds, "2 grants, 1 takeover from a live holder");
}

#[test]
fn only_cycles_in_progress_are_forgiven_a_missed_rate() {
    let has_missed = |rate: f64, failed_rate: f64| {
        let run = serde_json::json!({"workers": 4, "clients": 8, "rules": {"required_rate": 10.0},
            "served": {"rate": rate, "failed_rate": failed_rate, "seconds": 6.0}});
        let run = fencepost_history::RunFile::parse(&run.to_string()).unwrap();
        run.has_missed_rate()
    };

    assert!(!has_missed(9.0, 1.0));
    assert!(!has_missed(7.0, 0.0));
    assert!(has_missed(7.0, 3.0));
    assert!(has_missed(5.0, 0.0));
}
