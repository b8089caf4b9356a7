//! Tests the deadlines of the `freed-in-time` check, which requires that a lock can be acquired
//! once nobody can hold it. The cases include a crashed holder, a crashed holder of a read lock,
//! and a lock that is refused after its release.

use fencepost_checker::verdict::Verdict::Violated;

use super::asking::Asking;
use super::script::{Script, script, with};

const CHECK: &str = "freed-in-time";

fn held() -> Script {
    script().grant(0, "a", 1)
}

/// The holder dies at 1 s, so the lock must be free at 3 s.
fn dead() -> Script {
    held().t(1000).exits(0)
}

/// Asserts that a request at `ms` may be refused, but no later one.
#[track_caller]
fn due(s: impl Fn() -> Script, ms: i64, words: &str) {
    assert_eq!(s().tries(1, ms, "busy").found(CHECK), 0);
    let late = s().tries(1, ms + 1, "busy");
    late.answers(CHECK, Violated, words);
    late.is_told_at_once(CHECK);
}

fn delayed(mut s: Script, ms: u64) -> Script {
    s.facts.system.lock_delay_ms = ms;
    s
}

#[test]
fn a_lock_is_due_after_ttl_and_lock_delay_times_the_factor() {
    due(dead, 3000, "after its holder died (2.000 s allowed)");
    due(|| delayed(dead(), 500), 4000, "3.000 s allowed");
    let granted = |ms| held().acq(1).t(1000).exits(0).t(ms).got(1, "b", 2);
    granted(3000).holds(CHECK);
    granted(3001).violates(CHECK);
}

#[test]
fn a_holder_is_dead_from_the_receipt_of_its_kill_and_not_by_a_pause() {
    let kill = |s: Script, status| s.fault_event("f1", "kill", "install", status, "worker:0");
    due(
        || kill(kill(held(), "started").t(1000), "installed"),
        3000,
        "its holder died",
    );
    let paused = held()
        .fault_on("pause", "worker:0")
        .fault_off("pause", "worker:0");
    paused.tries(1, 9000, "busy").clean();
}

#[test]
fn a_takeover_counts_even_if_it_precedes_the_receipt_of_the_kill() {
    let kill = |s: Script, status| s.fault_event("f1", "kill", "install", status, "worker:0");
    let taken_over = kill(held(), "started").t(1000).grant(1, "b", 2);
    kill(taken_over, "installed").holds(CHECK);
    let released = kill(held(), "started").rel(0, "a", 1).grant(1, "b", 2);
    kill(released, "installed").unknown(CHECK);
}

#[test]
fn the_clock_starts_anew_when_the_faults_end() {
    for phase in ["faults-end", "healed"] {
        due(|| dead().t(2000).phase(phase), 4000, "the faults ended");
    }
    let in_the_same_instant = || {
        let mut s = dead().phase("healed");
        s.events.last_mut().unwrap().time -= 1;
        s
    };
    due(in_the_same_instant, 3000, "the faults ended");
}

#[test]
fn what_can_neither_take_nor_keep_the_lock_excuses_nothing() {
    due(|| dead().phase("load"), 3000, "its holder died");
    due(|| dead().bystanders(), 3000, "its holder died");
    due(
        || dead().bystanders().t(2000).ok(9),
        3000,
        "its holder died",
    );
}

#[test]
fn a_failure_is_no_refusal() {
    dead().tries(1, 4000, "down").clean();
}

#[test]
fn a_grant_that_was_asked_for_after_a_refusal_does_not_explain_it() {
    let refused = dead().acq(2).tries(1, 4000, "busy").grant(3, "d", 2);
    refused.clean().fail(2, "busy").violates(CHECK);
}

fn reads(s: Script, p: u64) -> Script {
    s.acq_mode(p, "shared").got(p, &format!("p{p}"), 1)
}

/// At each of these times, a reader has just released the lock and a writer is refused.
fn writers(s: Script, times: &[i64]) -> Script {
    times.iter().fold(s, |s, &ms| {
        reads(s.t(ms - 5), 1)
            .gives_back(1, "p1", 1)
            .tries(2, ms, "busy")
    })
}

/// The service may keep this reader's lease until 3 s.
fn dead_reader() -> Script {
    reads(script(), 0).t(1000).exits(0)
}

#[test]
fn writers_are_not_refused_once_a_dead_readers_lease_is_over() {
    for s in [dead_reader(), dead_reader().bystanders()] {
        let s = writers(s, &[3001, 4000]);
        s.answers(
            "freed-in-time.orphan",
            Violated,
            "stayed unavailable for 1.010 s",
        );
    }
    assert_eq!(writers(dead_reader(), &[2999, 4000]).found(CHECK), 0);
}

#[test]
fn a_writer_is_rightly_refused_where_a_reader_held_since_it_asked() {
    assert_eq!(
        writers(reads(script(), 0), &[3000, 4000, 6500]).found(CHECK),
        0
    );
    let s = reads(writers(dead_reader(), &[4000]).t(6500), 1);
    let s = s.acq(2).gives_back(1, "p1", 1).fail(2, "busy");
    assert_eq!(s.found(CHECK), 0);
}

fn leaseless() -> Script {
    with(r#"{"system":{"fence":true}}"#)
}

fn takes(s: Script, p: u64) -> Script {
    s.acq(p).got_by_try(p, 1, 0)
}

/// Process 0 releases the lock, and gets the response at this time.
fn freed(s: Script, ms: i64) -> Script {
    s.rel(0, "p0", 1).t(ms).held(0, true)
}

/// A client is refused at each of these times, exactly when its wait ends.
fn refused(s: Script, times: &[i64]) -> Script {
    times
        .iter()
        .fold(s, |s, &ms| s.t(ms - 1).waits(1, 1).t(ms).fail(1, "busy"))
}

#[test]
fn a_free_lock_is_not_refused_for_longer_than_the_allowance() {
    let found = |s, times: &[i64]| refused(freed(takes(s, 0), 100), times).found(CHECK);
    assert_eq!(found(leaseless(), &[500, 1001]), 1);
    assert_eq!(found(leaseless(), &[500, 800, 1000]), 0);
    assert_eq!(found(leaseless().bystanders(), &[500, 800, 1101]), 1);
    // A dead holder no longer counts once another client has been granted the lock.
    assert_eq!(found(takes(leaseless(), 3).exits(3), &[500, 800, 1101]), 1);
}

#[test]
fn a_lock_is_free_from_its_first_release_on() {
    let s = refused(freed(takes(leaseless(), 0), 100), &[500, 800]);
    refused(s.rel(0, "p0", 1).held(0, false), &[1101]).violates(CHECK);
}

#[test]
fn the_story_of_refusals_names_a_fault_that_was_in_force_since_the_last_grant() {
    let cut = |s: Script| s.fault_on("cut", "node:0").fault_off("cut", "node:0");
    let named = |mut s: Script| {
        s.facts.allow.recovery_ms = 100;
        let s = refused(freed(s, 100), &[500, 800, 1101]).violates(CHECK);
        s.story(CHECK).iter().any(|t| t == "a fault begins: cut")
    };
    assert!(named(cut(takes(leaseless(), 0))));
    assert!(!named(takes(cut(leaseless()), 0)));
    assert!(!named(
        takes(leaseless(), 0).fault_event("f1", "cut", "install", "skipped", "node:0")
    ));
}

/// The lock is released at 1, 2 and 3 s. `then` must make process 0 acquire it again.
fn thrice(s: Script, then: impl Fn(Script, i64) -> Script) -> Script {
    let handoff = |s| takes(s, 4).gives_back(4, "p4", 1);
    [1000, 2000, 3000]
        .into_iter()
        .fold(takes(s, 0), |s, at| then(handoff(freed(s, at)), at))
}

/// After each release, the lock is refused for `ms`.
fn stretches(s: Script, ms: i64) -> Script {
    thrice(s, |s, at| takes(refused(s, &[at + 2, at + 1 + ms]), 0))
}

/// After each release, one acquire waits for 300 ms and is refused.
fn long_stretches(s: Script) -> Script {
    thrice(s, |s, at| {
        takes(s.waits(1, 300).t(at + 300).fail(1, "busy"), 0)
    })
}

#[test]
fn refusals_before_a_grant_count_beyond_a_moment_and_the_lock_delay() {
    for (delay, ms, found) in [(0, 200, 0), (0, 201, 1), (100, 400, 0), (100, 401, 1)] {
        let s = stretches(delayed(leaseless().bystanders(), delay), ms);
        assert_eq!(s.found(CHECK), found, "{delay} {ms}");
    }
}

#[test]
fn a_grant_explains_a_refusal_unless_its_try_has_a_later_stamp() {
    for (back, found) in [(0, 1), (1, 0), (2, 0)] {
        let next = thrice(leaseless(), |s, at| {
            s.acq(0)
                .waits(1, 300)
                .t(at + 300)
                .fail(1, "busy")
                .phase("load")
                .got_by_try(0, 1, back)
        });
        assert_eq!(next.found(CHECK), found, "{back}");
        let heard_late = long_stretches(leaseless().acq(2)).got_by_try(2, 1, back + 1);
        assert_eq!(heard_late.found(CHECK), found, "{back}");
    }
}

#[test]
fn who_is_refused_late_may_have_been_in_the_way_for_twice_as_long() {
    // Each streak exceeds the threshold by 100 ms.
    let told = |ms| {
        long_stretches(leaseless().waits(2, 4000))
            .t(ms)
            .fail(2, "busy")
    };
    assert_eq!(told(4049).found(CHECK), 1);
    assert_eq!(told(4050).found(CHECK), 0);
}

#[test]
fn a_lock_that_is_still_refused_at_the_end_has_not_passed() {
    let lost = script().grant(0, "a", 1).t(1000).lost(0, "a", 1, 990);
    let taken_over = lost.t(1100).grant(1, "b", 2).t(2100).lost(1, "b", 2, 2090);
    // The acquire of unknown outcome starts the deadline again.
    let uncertain = taken_over.holds("freed-in-time").t(4000).acq(2).info(2);

    let refused = uncertain
        .t(5000)
        .acq(3)
        .fail(3, "busy")
        .unknown("freed-in-time");
    refused.t(5100).grant(3, "c", 3).holds("freed-in-time");
}
