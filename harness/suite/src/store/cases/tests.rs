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

fn every_plan() -> impl Iterator<Item = Vec<StoreCase>> {
    let of_size =
        |count| [Tokens::Chosen, Tokens::Granted].map(|t| generate(&requests(count), t, true));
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
    let cases = generate(&requests(3), Tokens::Chosen, false);
    let names = BTreeSet::from_iter(cases.iter().map(StoreCase::id));
    for name in [
        "store/write/3/during-read-2",
        "store/read/2/during-write-3",
        "store/first-write/2/after-read",
        "store/second-write/1/overtaken",
        "store/write/2/connection-error",
        "store/write/1/next-month",
        "store/tokens-31-bits",
    ] {
        assert!(names.contains(name), "{name}");
    }
}
