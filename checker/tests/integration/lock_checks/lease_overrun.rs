//! Tests the `lease-overrun` check, which finds a write that reaches the store after its lease has
//! expired and another client has been granted the lock. The proof comes from the history's
//! timestamps or from the store's log.

use fencepost_checker::store::LockGroup;
use fencepost_history::{EventType, Value};

use super::findings::{answer, tells, told_live};
use super::script::{Script, script};

const CHECK: &str = "lease-overrun";

fn overruns(s: &Script) -> u64 {
    answer(s, CHECK).count
}

/// The worker must know that this lease has expired after 986 ms.
fn first(mode: &str) -> Script {
    script().acq_mode(0, mode).t(2).got(0, "a", 1)
}

fn writes(s: Script, ms: i64) -> Script {
    s.t(ms).wr(0, "a", 1, "v", "null")
}

fn in_flight() -> Script {
    writes(first("exclusive"), 900)
}

/// The store accepts the write after a read by owner `b`.
fn lands_after(s: Script, fence: u64) -> Script {
    s.log("read", "b", fence, "", true)
        .log("write", "a", 1, "v", true)
}

/// `n` holds by owner `b`, with tokens from 2 on.
fn turns(s: Script, mode: &str, n: u64) -> Script {
    (2..n + 2).fold(s, |s, fence| {
        s.acq_mode(1, mode)
            .got(1, "b", fence)
            .rel(1, "b", fence)
            .held(1, true)
    })
}

#[test]
fn a_late_write_overruns_only_a_later_conflicting_grant_that_was_there() {
    let after = |mode| writes(turns(first(mode).t(1100), mode, 1), 1200).ok(0);
    assert_eq!(overruns(&after("exclusive")), 1);
    assert_eq!(overruns(&after("shared")), 0);
    let meanwhile = writes(first("exclusive"), 1000).grant(1, "b", 2);
    assert_eq!(overruns(&meanwhile.ok(0)), 0);
    let earlier = script().grant(1, "b", 0).t(1100).grant(0, "a", 1);
    assert_eq!(overruns(&writes(earlier, 2200).ok(0)), 0);
}

#[test]
fn a_takeover_exercises_it_and_an_overrun_is_told_during_the_run() {
    let taken = first("exclusive").t(1100).grant(1, "b", 2).holds(CHECK);
    assert_eq!(answer(&taken, CHECK).exercised, 1);
    // Only one finding is reported per event, and `double-holder` has one too.
    assert!(told_live(&writes(taken, 1200).ok(0).acq(2), CHECK).is_some());
}

#[test]
fn only_who_was_held_at_a_point_is_said_to_be_let_go() {
    let late = || writes(first("exclusive").t(1100).grant(1, "b", 2), 1200);
    let let_go = |s: Script| tells(&answer(&s.ok(0), CHECK), "worker 0 is resumed");
    assert!(let_go(late().point(0, "reached").point(0, "go")));
    assert!(!let_go(late()));
}

#[test]
fn a_write_that_the_store_refused_has_reached_it() {
    for (error, count) in [
        ("stale-fence", 1),
        ("stale-fence: 1 < 2", 1),
        ("deadline", 0),
    ] {
        let s = in_flight().t(1100).grant(1, "b", 2).fail(0, error);
        let s = s
            .log("read", "b", 2, "", true)
            .log("write", "a", 1, "v", false);
        assert_eq!(overruns(&s), count, "{error}");
    }
}

#[test]
fn a_write_that_lands_after_the_next_holder_counts_once_whenever_it_was_sent() {
    let before = |s, ms| writes(s, ms).t(1100).grant(1, "b", 3);
    let after = || writes(first("exclusive").t(1100).grant(1, "b", 3), 1200);
    let doubled = || first("exclusive").t(500).grant(2, "c", 2);
    for (sent, s) in [
        (
            "late, before the grant",
            before(first("exclusive"), 1000).ok(0),
        ),
        ("after the grant", after().ok(0)),
        ("after the grant, outcome unknown", after().info(0)),
        ("after the grant, never answered", after()),
        ("just in time, beside another", before(doubled(), 986).ok(0)),
        ("just late, beside another", before(doubled(), 987).ok(0)),
    ] {
        assert_eq!(overruns(&lands_after(s, 3)), 1, "{sent}");
    }
}

#[test]
fn the_log_proves_it_by_a_later_conflicting_grant_answered_after_the_lease() {
    for (mode, ms, count) in [
        ("exclusive", 987, 1),
        ("exclusive", 986, 0),
        ("shared", 987, 0),
    ] {
        let s = writes(first(mode), 900)
            .acq_mode(1, mode)
            .t(ms)
            .got(1, "b", 2);
        assert_eq!(
            overruns(&lands_after(s.t(1200).ok(0), 2)),
            count,
            "{mode} {ms}"
        );
    }
    // Both requests overlap, so the tokens decide which grant is the later.
    for (fence, count) in [(2, 1), (0, 0)] {
        let s = writes(script().acq(1).grant(0, "a", 1), 900);
        let s = s.t(1100).got(1, "b", fence).ok(0);
        assert_eq!(overruns(&lands_after(s, fence)), count, "{fence}");
    }
}

#[test]
fn a_line_of_the_log_names_its_grant_by_owner_or_fence() {
    for (owner, fence, count) in [
        (Some("b"), "2", 1),
        (Some("c"), "2", 0),
        (None, "2", 1),
        (Some("b"), "null", 1),
        (None, "null", 0),
    ] {
        let granted = format!(r#"{{"owner":"b","fence":{fence}}}"#);
        let s = in_flight()
            .t(1100)
            .acq(1)
            .done(1, EventType::Ok, &granted, None)
            .ok(0);
        let mut s = s
            .log("write", "b", 2, "w", true)
            .log("write", "a", 1, "v", true);
        s.store[0].owner = owner.map_or(Value::Null, |o| Value::Str(o.into()));
        s.store[0].fence = fence.parse().ok();
        assert_eq!(overruns(&s), count, "{owner:?} {fence}");
    }
}

#[test]
fn a_write_of_unknown_outcome_is_held_against_every_later_holder() {
    let s = turns(in_flight().t(1100).info(0), "exclusive", 200);
    assert_eq!(overruns(&lands_after(s, 201)), 1);

    let s = writes(first("shared"), 900).t(1100).info(0);
    let s = turns(s, "shared", 5000).grant(1, "b", 6000);
    assert_eq!(overruns(&lands_after(s, 6000)), 1);
}

#[test]
fn many_writes_of_unknown_outcome_hide_no_late_write() {
    let unknown = |s: Script, p| s.invoke(p, "write", r#"{"worker":0,"fence":1}"#).info(p);
    let s = (2..5000).fold(in_flight(), unknown);
    let s = s.t(1100).grant(1, "b", 2).ok(0);
    assert_eq!(overruns(&lands_after(s, 2)), 1);
}

#[test]
fn two_writes_that_overran_long_ago_are_one_double_holder() {
    let s = in_flight().wr(2, "a", 1, "w", "v").t(1100).info(0).info(2);
    let s = lands_after(turns(s, "exclusive", 70), 2).log("write", "a", 1, "w", true);
    assert_eq!(overruns(&s), 2);
    assert_eq!(answer(&s, "double-holder").count, 1);
}

/// Requested at 0 and granted at 200 ms. The earliest expiry is at 985 ms, but the worker may
/// believe in the lease until 1185 ms.
fn answered_slowly() -> Script {
    script().acq(0).t(200).got(0, "a", 1)
}

#[test]
fn a_holder_that_nothing_held_up_has_until_its_answer_plus_the_lease() {
    writes(answered_slowly().t(1010).grant(1, "b", 2), 1050)
        .ok(0)
        .clean();
}

#[test]
fn a_paused_holder_is_past_its_lease_at_a_takeover_after_its_promised_end() {
    let paused = answered_slowly().t(210).fault_on("pause", "worker:0");
    let woken = paused
        .t(1010)
        .grant(1, "b", 2)
        .fault_off("pause", "worker:0");
    let s = writes(woken, 1050).ok(0).violates("double-holder.limit");
    assert_eq!((overruns(&s), answer(&s, CHECK).exercised), (1, 1));
}

#[test]
fn a_holder_that_has_reported_its_loss_is_past_its_lease_at_its_promised_end() {
    let lost = |s: Script, ms| s.t(ms).lost(0, "a", 1, ms);
    let taken = |s: Script, ms| s.t(ms).grant(1, "b", 2);
    let zombie = taken(lost(answered_slowly(), 900), 1010);
    assert_eq!(overruns(&writes(zombie, 1050).ok(0)), 1);
    let within_it = taken(lost(answered_slowly(), 800), 900);
    assert_eq!(overruns(&writes(within_it, 950).ok(0)), 0);
    let unaware = writes(taken(answered_slowly(), 1010), 1050);
    assert_eq!(overruns(&lost(unaware, 1060).ok(0)), 0);
}

#[test]
fn the_log_too_counts_from_the_promised_end_for_who_has_reported_its_loss() {
    let zombie = || writes(answered_slowly().t(900).lost(0, "a", 1, 900), 950);
    let taken = |s: Script, ms| s.t(ms).grant(1, "b", 2);
    for (outcome, s, count) in [
        ("answered", taken(zombie(), 1010).t(1050).ok(0), 1),
        ("unknown", taken(zombie().info(0), 1010), 1),
        ("never answered", taken(zombie(), 1010), 1),
        ("within its lease", taken(zombie(), 960).t(1050).ok(0), 0),
    ] {
        assert_eq!(overruns(&lands_after(s, 2)), count, "{outcome}");
    }
}

/// The lease may have been valid until 1185 ms, and the service may have ended it early.
#[test]
fn a_loss_does_not_shorten_the_lease_for_a_write_that_was_under_way() {
    let s = writes(answered_slowly(), 900).t(990);
    let s = s.lost_for(0, "a", 1, 990, "not-held").t(1010);
    let s = lands_after(s.grant(1, "b", 2).t(1050).ok(0), 2);
    assert_eq!((overruns(&s), answer(&s, "double-holder").count), (0, 0));
}

#[test]
fn the_log_is_read_again_only_where_the_history_leaves_a_question() {
    let plain = || in_flight().ok(0).log("write", "a", 1, "v", true);
    let asks = |s: Script| Vec::from_iter(s.lineup().asks_store());

    assert_eq!(asks(plain()), []);
    let unexplained = plain().log("write", "z", 9, "w", true);
    assert_eq!(asks(unexplained), [LockGroup::of("L0")]);
    assert_eq!(asks(in_flight().info(0)), [LockGroup::of("L0")]);
}
