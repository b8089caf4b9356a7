use std::collections::BTreeSet;

use fencepost_proxy::RequestId;
use fencepost_workloads::protocol::Tokens;

use super::*;

fn requests(count: usize) -> Requests {
    let id = |occurrence| RequestId {
        command: "SELECT".into(),
        signature: "SELECT".into(),
        occurrence,
        has_error_reply: false,
        is_one_time: false,
    };
    let of_access = |access: &Access| (*access, (1..=count).map(id).collect());
    Access::ALL.iter().map(of_access).collect()
}

fn writes(other: &[&str], finals: &[&str]) -> Result<Vec<WriteKind>, write::InvalidWrite> {
    let declared = serde_json::json!({"name": "S", "other_writes": other, "final_writes": finals});
    WriteKind::all_of(&serde_json::from_value(declared).expect("a valid declaration"))
}

fn plan(count: usize, tokens: Tokens, finals: &[&str]) -> Vec<StoreCase> {
    let writes = writes(&["fail"], finals).expect("valid names");
    let of_write = |write| generate(write, &requests(count), tokens, true);
    writes.iter().flat_map(of_write).collect()
}

fn every_plan() -> impl Iterator<Item = Vec<StoreCase>> {
    let of_size = |count| [Tokens::Chosen, Tokens::Granted].map(|t| plan(count, t, &[]));
    (0..8).flat_map(of_size)
}

#[test]
fn names_are_unique_and_lead_back_to_their_case() {
    for cases in every_plan() {
        let names = BTreeSet::from_iter(cases.iter().map(StoreCase::id));
        assert_eq!(names.len(), cases.len());
        for case in cases {
            assert_eq!(Kind::of(&case.id()), Some(case.kind), "{}", case.id());
        }
    }
}

#[test]
fn a_case_comes_after_all_that_it_contains() {
    for cases in every_plan() {
        for (position, case) in cases.iter().enumerate() {
            let later = cases[position..].iter().find(|other| case.contains(other));
            assert_eq!(later, None, "{}", case.id());
        }
    }
}

#[test]
fn both_holders_stop_at_every_request() {
    let cases = plan(3, Tokens::Chosen, &[]);
    let names = BTreeSet::from_iter(cases.iter().map(StoreCase::id));
    for name in [
        "store/write/3/during-read-2",
        "store/read/2/during-write-3",
        "store/first-write/2/after-read",
        "store/second-write/1/overtaken",
        "store/write/2/connection-error",
        "store/write/1/next-month",
        "store/tokens-63-bits",
        "store/same-value",
        "store/unchanged-value",
        "store/write/3/drop-response",
        "store/read/2/drop-request",
        "store/by-fail/write/2/overtaken",
    ] {
        assert!(names.contains(name), "{name}");
    }
}

#[test]
fn holder_makes_no_call_after_its_final_write() {
    for case in plan(3, Tokens::Granted, &["write", "fail"]) {
        let mut has_ended = [false; 2];
        for action in case.actions() {
            let StoreAction::Call(actor, call, _) = action else {
                continue;
            };
            let has_ended = &mut has_ended[actor.worker()];
            match call {
                Move::Acquire | Move::Release => *has_ended = false,
                _ => assert!(!*has_ended, "{}", case.id()),
            }
            *has_ended |= call == Move::Write;
        }
    }
}

#[test]
fn wrong_names_of_writes_are_refused() {
    use write::InvalidWrite::*;

    assert_eq!(writes(&["a/b"], &[]), Err(Name("a/b".into())));
    assert_eq!(writes(&["write"], &[]), Err(Repeated("write".into())));
    assert_eq!(writes(&["fail"], &["fial"]), Err(Unknown("fial".into())));
}
