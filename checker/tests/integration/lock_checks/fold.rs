//! Tests `Fold`, which replays a history and tracks the state that all checks and reports share:
//! the grants and their leases, the open operations and the active faults.

use fencepost_checker::fold::{Clients, End, Fold, Grant, Known, Stamp};
use fencepost_history::Value;

use super::asking::Asking;
use super::script::{Script, script};

const MS: i64 = 1_000_000;

fn fold(s: &Script) -> Fold {
    let mut fold = Fold::new(&s.facts);
    for e in &s.events {
        assert_eq!(fold.step(e).odd, None);
    }
    fold
}

fn first(s: &Script) -> Grant {
    fold(s).grants().next().unwrap()
}

fn two(s: &Script) -> [Grant; 2] {
    let all: Vec<Grant> = fold(s).grants().collect();
    all.try_into().unwrap()
}

fn at(index: u64, ms: i64) -> Stamp {
    Stamp {
        index,
        time: ms * MS,
    }
}

/// A grant at events 0 and 1. Its earliest expiry is at 984 ms, and has passed after 986 ms.
fn held() -> Script {
    script().grant(0, "a", 1)
}

#[test]
fn a_grant_is_certain_until_its_release_is_invoked() {
    let g = first(&held().t(100).rel(0, "a", 1));
    assert!(g.certain_at(at(1, 2)));
    assert!(!g.certain_at(at(2, 100)));
}

#[test]
fn a_lease_is_over_only_after_it_has_passed() {
    let g = first(&held());
    assert!(!g.over_at(at(2, 986)));
    assert!(g.over_at(at(2, 987)));
}

#[test]
fn the_earliest_end_of_a_hold_counts_whenever_it_is_heard_of() {
    let released = || held().t(200).phase("load").t(300).rel(0, "a", 1).t(400);
    let end = |s: Script| first(&s).end_time() / MS;
    assert_eq!(end(released().phase("final")), 300);
    let lost = || released().lost(0, "a", 1, 100);
    assert_eq!(end(lost()), 100);
    assert_eq!(end(lost().lost(0, "a", 1, 150)), 100);
}

#[test]
fn what_comes_after_the_lease_has_passed_did_not_end_the_hold() {
    let released = |ms| first(&held().t(ms).rel(0, "a", 1)).ended_otherwise();
    assert_eq!(released(986), Some("had asked to release it"));
    assert_eq!(released(987), None);
    let lost = |ms| first(&held().t(ms).lost(0, "a", 1, 500)).given_up();
    assert_eq!(lost(986), Some(at(2, 986)));
    assert_eq!(lost(987), None);
}

#[test]
fn a_worker_that_closes_or_exits_leaves_its_own_grants() {
    let both = || held().on("L1").grant(1, "b", 1).t(100);
    for (s, how) in [
        (both().exits(0), End::Exited),
        (both().named("w0", "close", "{}"), End::Closed),
    ] {
        assert_eq!(two(&s).map(|g| g.end), [Some((how, at(4, 100))), None]);
    }
}

#[test]
fn a_renewal_that_prolongs_nothing_is_not_what_the_promise_rests_on() {
    let renewed = |sent| first(&held().t(100).renewed(0, "a", 1, "true", sent)).renewed;
    assert_eq!(renewed(0), None);
    assert_eq!(renewed(50), Some((at(1, 50), at(2, 100))));
}

#[test]
fn a_worker_lived_and_believed_until_its_latest_sign_whichever_is_read_last() {
    let s = held().t(100).wr(0, "a", 1, "v", "null").t(400);
    let mut s = s.claims(0, "a", 1, 300).ok(0).t(500).exits(0);
    assert_eq!(first(&s).believed, at(2, 300));
    assert_eq!(first(&s).until, None);
    s.facts.system.ends_with_connection = true;
    assert_eq!(first(&s).until, Some(at(2, 300)));
}

#[test]
fn a_claim_counts_if_it_was_asked_for_before_the_release() {
    let believed = |ms| {
        let s = held().t(100).phase("load").t(200).rel(0, "a", 1);
        first(&s.t(300).claims(0, "a", 1, ms)).believed
    };
    assert_eq!(believed(150), at(2, 150));
    assert_eq!(believed(250), at(1, 2));
}

/// Token 5, and then `fence`. The second attempt is stamped after (0), at (1) or before (2) the
/// first response.
fn second(fence: u64, back: usize) -> Script {
    let s = script().acq(1).grant(0, "a", 5).phase("load");
    s.got_by_try(1, fence, back)
}

#[test]
fn fences_go_back_where_a_try_with_a_later_stamp_gets_a_lower_one() {
    for (fence, back, gone) in [(4, 0, true), (5, 0, false), (6, 0, false), (4, 1, false)] {
        assert_eq!(
            fold(&second(fence, back)).disordered,
            gone,
            "{fence} {back}"
        );
    }
}

#[test]
fn grants_are_ordered_by_their_stamps_and_else_by_fences_that_never_went_back() {
    // `later` is whether the first grant is provably later than the second, and the reverse.
    for (fence, back, ordered, later) in [
        (4, 0, true, (false, true)),
        (4, 1, true, (true, false)),
        (5, 2, true, (false, false)),
        (6, 2, true, (false, true)),
        (6, 2, false, (false, false)),
    ] {
        let [a, mut b] = two(&second(fence, back));
        b.ordered = ordered;
        assert_eq!(
            (a.later_than(&b), b.later_than(&a)),
            later,
            "{fence} {back}"
        );
    }
}

#[test]
fn an_owner_is_one_name_at_one_client_or_one_process_without_a_name() {
    for (name, p, other, same) in [
        ("a", 0, "a", true),
        ("a", 1, "a", false),
        ("a", 0, "b", false),
        ("a", 0, "null", false),
        ("null", 0, "a", false),
        ("null", 0, "null", true),
        ("null", 1, "null", false),
    ] {
        let [a, b] = two(&script().grant(0, name, 1).grant(p, other, 2));
        assert_eq!(a.same_owner(&b), same, "{name} {p} {other}");
    }
}

#[test]
fn owner_or_fence_alone_names_a_grant_and_neither_names_ones_own() {
    for (p, call, named) in [
        (1, r#"{"owner":"a"}"#, true),
        (1, r#"{"fence":1}"#, true),
        (0, r#"{"owner":"b"}"#, false),
        (0, "{}", true),
        (1, "{}", false),
    ] {
        let fold = fold(&held().invoke(p, "release", call));
        assert_eq!(fold.open(p).unwrap().grant.is_some(), named, "{p} {call}");
    }
}

#[test]
fn only_an_open_or_unknown_acquire_of_a_lock_may_have_granted_it_unseen() {
    let may = |s: Script| fold(&s).may_have_returned(0);
    assert!(may(held().acq(1)));
    assert!(may(held().acq(1).info(1)));
    assert!(!may(held().acq(1).fail(1, "busy")));
    assert!(!may(held().bystanders()));
}

#[test]
fn every_grant_is_kept() {
    let s = (1..=300).fold(script(), |s, n| s.grant(0, "a", n).gives_back(0, "a", n));

    let fold = fold(&s);

    let mut tokens = Vec::from_iter(fold.grants().filter_map(|grant| grant.fence));
    tokens.sort_unstable();
    assert_eq!(tokens, Vec::from_iter(1..=300));
    assert_eq!(fold.any_grant(7).unwrap().fence, Some(8));
}

#[test]
fn of_more_than_64_live_grants_those_that_lapsed_are_ended() {
    for (lapsed, live) in [(63, 64), (64, 1)] {
        let s = (1..=lapsed).fold(script(), |s, n| s.grant(0, "a", n));
        assert_eq!(fold(&s.t(5000).grant(0, "a", 99)).live_of(0).count(), live);
    }
}

#[test]
fn every_bit_of_a_fence_tells_it_from_one_that_was_returned() {
    let mut known = Known::default();
    known.insert(0, 0, 0, &Value::Null, Some(0));
    for bit in 0..64 {
        assert!(!known.contains(0, &Value::Null, Some(1 << bit)));
    }
}

#[test]
fn an_operation_acts_after_its_invocation_only_if_it_was_surely_held_up() {
    let write = |s: Script| s.t(100).wr(0, "a", 1, "v", "null");
    let acts = |s: Script| fold(&s).open(0).unwrap().act.time / MS;
    assert_eq!(
        acts(write(held()).point(0, "reached").t(200).point(0, "go")),
        200
    );
    assert_eq!(acts(write(held()).t(200).point(0, "go")), 100);
    let pause = |s: Script| s.fault_on("pause", "worker:0");
    let resume = |s: Script| s.t(200).fault_off("pause", "worker:0");
    assert_eq!(acts(resume(write(pause(held())))), 200);
    assert_eq!(acts(resume(pause(write(held())))), 100);
}

#[test]
fn a_worker_is_surely_stopped_from_the_receipt_of_its_pause_until_healing_is_tried() {
    let stopped = |s: Script| fold(&s).faults.stopped(Some(0));
    let paused = || script().fault_on("pause", "worker:0");
    let begun = |s: Script, action| s.fault_event("f1", "pause", action, "started", "worker:0");
    assert!(stopped(paused()));
    assert!(stopped(
        paused()
            .fault_on("cut", "node:0")
            .fault_off("cut", "node:0")
    ));
    assert!(!stopped(begun(script(), "install")));
    assert!(!stopped(begun(paused(), "heal")));
    assert!(!stopped(script().fault_on("cut", "worker:0")));
    assert!(!stopped(script().fault_on("pause", "worker:1")));
}

#[test]
fn a_fault_may_be_in_force_from_its_start_until_it_is_proven_gone() {
    let ended = |action, status| {
        let s = script()
            .t(100)
            .fault_event("f1", "cut", "install", "started", "worker:0");
        fold(
            &s.t(200)
                .fault_event("f1", "cut", action, status, "worker:0"),
        )
        .faults
    };
    let (healed, skipped) = (ended("heal", "healed"), ended("install", "skipped"));
    for (from, to, may) in [
        (0, 99, false),
        (0, 100, true),
        (200, 300, true),
        (201, 300, false),
    ] {
        let (from, to) = (from * MS, to * MS);
        assert_eq!(healed.any_between(from, to), may, "{from} {to}");
        assert_eq!(healed.touch_worker(Some(0), from, to), may, "{from} {to}");
        assert!(!skipped.any_between(from, to));
    }
}

#[test]
fn no_client_is_named_of_a_whole_worker_nor_one_that_it_does_not_have() {
    let clients = Clients::new(&[2, 2]);
    assert_eq!(clients.who(3, Some(1)).whole().to_string(), "worker 1");
    assert_eq!(clients.who(2, Some(0)).to_string(), "worker 0");
}
