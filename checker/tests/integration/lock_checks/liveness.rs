//! Tests the checks that a lock makes progress: `freed-in-time`, `fair`, `herd` and `available`.
//! The tests cover how active faults excuse a lack of progress, and that recovery is measured from
//! the event that marks all faults as healed.

use fencepost_checker::verdict::Verdict;

use super::script::{Script, fifo, script};

const FREED: &str = "freed-in-time";

fn killed() -> Script {
    script()
        .grant(0, "a", 1)
        .t(10)
        .fault_on("kill", "worker:0")
        .named("w0", "exit", r#"{"reason":"killed","expected":true}"#)
        .named("controller", "phase", r#"{"phase":"faults-end"}"#)
}

#[test]
fn the_faults_have_not_ended_while_one_is_being_installed() {
    let node = |s: Script, action, status| s.fault_event("f9", "kill", action, status, "node:0");
    let rolling = || {
        node(killed(), "install", "started").named(
            "controller",
            "phase",
            r#"{"phase":"faults-end"}"#,
        )
    };
    let refused = |s: Script| s.t(2500).acq(1).t(2600).fail(1, "busy");
    refused(rolling()).clean();
    let installed = node(rolling(), "install", "installed");
    refused(node(installed, "heal", "healed")).violates(FREED);
    // Once the faults have ended, a server that stays down no longer waives the check.
    for status in ["installed", "indeterminate"] {
        let down = node(node(killed(), "install", "started"), "install", status);
        refused(down.named("controller", "phase", r#"{"phase":"faults-end"}"#)).violates(FREED);
    }
}

#[test]
fn a_dead_holders_lock_is_granted_within_ttl_times_factor() {
    // The limit is 1 s × 2.
    let s = || killed().acq(1);
    // B's request began after the timer started, so its wait alone proves nothing.
    s().t(2500).got(1, "b", 2).clean();
    let early = || {
        script()
            .grant(0, "a", 1)
            .acq(1)
            .t(10)
            .fault_on("kill", "worker:0")
            .named("w0", "exit", r#"{"reason":"killed","expected":true}"#)
            .named("controller", "phase", r#"{"phase":"faults-end"}"#)
    };
    early().t(1500).got(1, "b", 2).holds(FREED);
    early().t(2500).got(1, "b", 2).violates(FREED);
    // A request after the deadline is refused.
    killed()
        .t(2500)
        .acq(1)
        .t(2600)
        .fail(1, "busy")
        .violates(FREED);
    killed().t(1500).acq(1).t(2600).fail(1, "busy").clean();
    // A new leader gives the dead holder's lease its full length again.
    let led = |ms: i64| {
        let s = killed().t(1500);
        let s = s.named("controller", "leader", r#"{"node":"node:1"}"#);
        s.t(ms).acq(1).t(ms + 100).fail(1, "busy")
    };
    led(2500).clean();
    led(3600).violates(FREED);
    // A waiter counts as refused when its wait ends, and not before.
    let waited = |ms: i64| {
        let wait = r#"{"worker":1,"ttl_ms":1000,"wait_ms":3000}"#;
        let s = killed().t(100).invoke(1, "acquire", wait);
        s.t(100 + ms).fail(1, "busy")
    };
    waited(3001).violates(FREED);
    waited(2450).clean();
    // Another client already held the lock, but its response was read later.
    killed()
        .acq(2)
        .t(2500)
        .acq(1)
        .t(2600)
        .fail(1, "busy")
        .got(2, "c", 2)
        .clean();
}

#[test]
fn no_clock_runs_while_faults_last_or_a_live_worker_holds() {
    script()
        .grant(0, "a", 1)
        .acq(1)
        .fault_on("cut", "node:0")
        .fault_event("f2", "kill", "install", "started", "worker:0")
        .fault_event("f2", "kill", "install", "installed", "worker:0")
        .t(9000)
        .got(1, "b", 2)
        .clean();
    // The servers are dead from then on.
    script()
        .grant(0, "a", 1)
        .acq(1)
        .t(50)
        .rel(0, "a", 1)
        .t(52)
        .held(0, true)
        .t(60)
        .fault_on("kill", "node:0")
        .t(9000)
        .got(1, "b", 2)
        .clean();
    // A live client keeps renewing the lock.
    script()
        .grant(0, "a", 1)
        .acq(1)
        .t(9000)
        .fail(1, "busy")
        .clean();
}

/// Kills the holder at 600 ms, after the events of `before`.
fn dies(before: Script) -> Script {
    before
        .t(600)
        .fault_event("f9", "kill", "install", "started", "worker:0")
        .fault_event("f9", "kill", "install", "installed", "worker:0")
        .named("w0", "exit", r#"{"reason":"killed","expected":true}"#)
}

#[test]
fn between_faults_it_is_demanded_once_none_is_in_force() {
    let asked = || script().grant(0, "a", 1).acq(1).t(100);
    let cut = || asked().fault_on("cut", "node:0");
    let healed = || dies(cut().t(500).fault_off("cut", "node:0"));
    healed().t(1700).got(1, "b", 2).holds(FREED);
    healed().t(2700).got(1, "b", 2).violates(FREED);
    // Nothing is required if the first fault is still active, another begins, or the load has
    // ended.
    dies(cut()).t(2700).got(1, "b", 2).clean();
    let again = healed().fault_on("cut", "node:1");
    again.t(2700).got(1, "b", 2).clean();
    let drain = healed().named("controller", "phase", r#"{"phase":"drain"}"#);
    let late = drain.fault_event("f9", "kill", "heal", "healed", "worker:0");
    late.t(2700).got(1, "b", 2).clean();
    // A disk snapshot disturbs nothing, and is never healed.
    let copied = r#"{"id":"f1","fault":"snapshot","kind":"disk","action":"install","targets":["node:0"],"affects":[],"status":"installed","receipt":{}}"#;
    let copied = || dies(asked().named("nemesis", "fault", copied));
    copied().t(2700).got(1, "b", 2).violates(FREED);
}

#[test]
fn a_release_once_more_prolongs_nothing() {
    let released = script()
        .grant(0, "a", 1)
        .acq(1)
        .t(50)
        .rel(0, "a", 1)
        .held(0, true);
    let again = released.t(1500).rel(0, "a", 1).held(0, false);
    again
        .t(2900)
        .got(1, "b", 2)
        .holds("owner-only")
        .violates(FREED);
}

#[test]
fn a_lock_that_stays_held_after_its_release_is_found() {
    let s = || {
        script()
            .grant(0, "a", 1)
            .acq(1)
            .t(50)
            .rel(0, "a", 1)
            .t(52)
            .held(0, true)
    };
    s().t(60).got(1, "b", 2).clean();
    s().t(2900).got(1, "b", 2).violates(FREED);
    s().t(2900).fail(1, "busy").clean();
    s().t(60)
        .fail(1, "busy")
        .t(2900)
        .acq(1)
        .fail(1, "busy")
        .violates(FREED);
}

#[test]
fn a_ttl_that_restarts_after_the_faults_is_no_violation() {
    script()
        .grant(0, "a", 1)
        .acq(1)
        .t(10)
        .fault_on("kill", "worker:0")
        .t(900)
        .fault_event("f7", "kill", "install", "started", "node:0")
        .fault_event("f7", "kill", "install", "installed", "node:0")
        .t(2000)
        .named("controller", "phase", r#"{"phase":"faults-end"}"#)
        .t(3500)
        .got(1, "b", 2)
        .clean();
}

fn queued(s: Script, p: u64) -> Script {
    s.acq(p)
        .named(&format!("w{p}"), "queued", &format!(r#"{{"process":{p}}}"#))
}

#[test]
fn a_waiter_that_is_overtaken() {
    let s = || {
        queued(queued(fifo().grant(0, "a", 1), 1), 2)
            .rel(0, "a", 1)
            .held(0, true)
    };
    s().got(1, "b", 2)
        .rel(1, "b", 2)
        .held(1, true)
        .got(2, "c", 3)
        .clean()
        .holds("fair");
    let over = || s().got(2, "c", 2).rel(2, "c", 2).held(2, true);
    over().got(1, "b", 3).violates("fair");
    // The waiter had left the queue, or its token shows that it was first after all.
    over().fail(1, "busy").clean();
    over().got(1, "b", 1).unknown("fair");
    // A waiter may lose its place in a fault, and a service need not promise any order.
    queued(
        queued(fifo().grant(0, "a", 1), 1).fault_on("pause", "worker:1"),
        2,
    )
    .rel(0, "a", 1)
    .held(0, true)
    .got(2, "c", 2)
    .rel(2, "c", 2)
    .held(2, true)
    .got(1, "b", 3)
    .clean();
    let mut free = over().got(1, "b", 3);
    free.facts.system.fifo = false;
    free.unknown("fair");
}

#[test]
fn waiters_whose_places_are_not_certain_are_not_compared() {
    // Both requests began before either client was reported as queued.
    fifo()
        .grant(0, "a", 1)
        .acq(1)
        .acq(2)
        .named("w1", "queued", r#"{"process":1}"#)
        .named("w2", "queued", r#"{"process":2}"#)
        .rel(0, "a", 1)
        .held(0, true)
        .got(2, "c", 2)
        .rel(2, "c", 2)
        .held(2, true)
        .got(1, "b", 3)
        .clean();
}

#[test]
fn a_wake_up_that_is_lost() {
    let s = || {
        queued(fifo().grant(0, "a", 1), 1)
            .rel(0, "a", 1)
            .t(20)
            .held(0, true)
    };
    s().t(400).got(1, "b", 2).clean();
    s().t(900).got(1, "b", 2).violates("fair");
}

fn woken(s: Script, p: u64) -> Script {
    s.named(&format!("w{p}"), "woken", &format!(r#"{{"process":{p}}}"#))
}

/// Process 0 holds the lock, and 1 to `n` get it in turn. `wakes` lists who each handoff wakes.
fn turns(n: u64, wakes: impl Fn(u64) -> std::ops::Range<u64>) -> Script {
    let begun = fifo().grant(0, "p0", 1);
    let all_wait = (1..=n).fold(begun, queued);
    (1..=n).fold(all_wait, |s, p| {
        let before = p - 1;
        let left = s.rel(before, &format!("p{before}"), p).held(before, true);
        let rung = wakes(p).fold(left, woken);
        rung.got(p, &format!("p{p}"), p + 1)
    })
}

#[test]
fn a_hand_over_wakes_one_waiter() {
    turns(6, |p| p..p + 1).clean().holds("herd");
    // The check needs wake-ups. Waking all waiters gives 6 + 5 + 4 + 3 + 2 + 1, for seven acquires.
    turns(6, |_| 0..0).unknown("herd");
    turns(6, |p| p..7).violates("herd").holds("fair");
    let evidence = turns(6, |p| p..7).says("herd", Verdict::Violated);
    assert!(evidence.len() <= 6, "{evidence:?}");
    // A single handoff with no other waiter cannot show a herd.
    turns(1, |p| p..p + 1).unknown("herd");
}

#[test]
fn a_waiter_that_gives_up_may_wake_the_next() {
    let s = queued(queued(queued(fifo().grant(0, "a", 1), 1), 2), 3);
    let s = woken(woken(s.fail(1, "busy"), 2).fail(2, "busy"), 3);
    let s = woken(s.rel(0, "a", 1).held(0, true), 3);
    s.got(3, "d", 2).clean();
}

#[test]
fn what_a_fault_may_repeat_is_not_counted() {
    let s = |fault: bool| {
        let s = queued(queued(fifo().grant(0, "a", 1), 1), 2);
        let s = if fault {
            s.fault_on("cut", "node:0")
        } else {
            s
        };
        (0..5)
            .fold(s, |s, _| woken(s, 2))
            .rel(0, "a", 1)
            .held(0, true)
    };
    let end = |s: Script| s.got(1, "b", 2).rel(1, "b", 2).held(1, true).got(2, "c", 3);
    end(s(true)).clean();
    end(s(false)).violates("herd");
}

#[test]
fn acquires_in_the_calm_part_succeed() {
    let thrice = |one: fn(Script, u64) -> Script| {
        (1..=3).fold(script().grant(0, "a", 1), |s, p| one(s.acq(p), p))
    };
    thrice(|s, p| s.fail(p, "busy")).holds("available");
    thrice(|s, p| s.fail(p, "session-expired")).holds("available");
    thrice(|s, p| s.fail(p, "connection refused")).violates("available");
    thrice(|s, p| s.info(p)).violates("available");
    // A single failure is tolerated, and so are failures after a fault has begun.
    script().grant(0, "a", 1).acq(1).info(1).holds("available");
    (1..=3)
        .fold(script().fault_on("cut", "node:0"), |s, p| s.acq(p).info(p))
        .clean();
}

#[test]
fn recovery_is_counted_from_the_heal_marker() {
    let s = |ms: i64| {
        script()
            .fault_on("cut", "node:0")
            .t(500)
            .fault_off("cut", "node:0")
            .named("controller", "phase", r#"{"phase":"healed"}"#)
            .acq(1)
            .t(500 + ms)
    };
    let fast = s(2000).got(1, "b", 2).holds("available");
    assert!(
        fast.judge()["available"].reason.contains("2.000 s after"),
        "recovery time"
    );
    s(10_500).got(1, "b", 2).violates("available");
    s(10_500).info(1).violates("available");
    let none = s(1).clean();
    assert_eq!(none.judge()["available"].verdict, Verdict::Unknown);
}

#[test]
fn a_worker_that_was_started_again_may_hold_the_lock() {
    let died = |s: Script| {
        s.fault_on("kill", "worker:0")
            .named("w0", "exit", r#"{"reason":"killed","expected":true}"#)
            .fault_off("kill", "worker:0")
    };
    let again = || {
        let s = died(script().grant(0, "a", 1).t(10));
        s.t(3000).grant(0, "b", 2)
    };
    // The client renews the lock and keeps working.
    again().t(9000).acq(1).t(9100).fail(1, "busy").clean();
    // Its second crash frees the lock as the first did, within 1 s × 2.
    let dead = || died(again().t(9000));
    dead().t(10_500).acq(1).t(10_600).fail(1, "busy").clean();
    let late = dead().t(12_000).acq(1).t(12_100).fail(1, "busy");
    late.violates(FREED);
}

#[test]
fn an_acquire_that_ended_with_its_worker_does_not_excuse_the_service() {
    let after = |error| {
        let s = killed()
            .fault_on("cut", "node:0")
            .fault_off("cut", "node:0");
        let s = s.on("L1").t(2400).acq(2).done(
            2,
            fencepost_history::EventType::Info,
            "null",
            Some(error),
        );
        s.on("L0").t(2500).acq(1).t(2600).fail(1, "busy").judge()[FREED].count
    };
    assert_eq!(after("timeout"), 0);
    assert_eq!(after(fencepost_history::names::WORKER_GONE), 1);
}
