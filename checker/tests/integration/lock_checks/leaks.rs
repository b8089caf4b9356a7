//! Tests how `freed-in-time` classifies leaked locks and missed wake-ups, and how `returns-in-time`
//! detects calls that hang.

use fencepost_checker::verdict::Verdict::Violated;
use fencepost_history::EventType;

use super::asking::Asking;
use super::script::{Script, script, with};

const ORPHAN: &str = "freed-in-time.orphan";
const LEAK: &str = "freed-in-time.leak";
const WAKEUP: &str = "freed-in-time.wakeup";
const RETURNS: &str = "returns-in-time";

fn session() -> Script {
    with(r#"{"system":{"ends_with_connection":true},"nodes":1}"#)
}

/// Process `p` acquires and releases the lock at this time.
fn cycle(s: Script, p: u64, ms: i64) -> Script {
    let fence = ms as u64;
    let s = s.t(ms).acq(p).got_by_try(p, fence, 0);
    s.gives_back(p, &format!("p{p}"), fence)
}

/// Process 5 is refused once between every two cycles, for two seconds.
fn refused_between(holder: fn(i64) -> u64) -> Script {
    (1..40).fold(session(), |s, i| {
        let s = cycle(s, holder(i), 50 * i).t(50 * i + 10);
        s.waits(5, 4).t(50 * i + 15).fail(5, "busy")
    })
}

#[test]
fn a_session_lock_that_only_its_leaker_can_enter_is_a_leak() {
    let leaked = refused_between(|_| 0);
    leaked.answers(LEAK, Violated, "lock \"L0\" stayed unavailable for");
    leaked.violates("freed-in-time").unknown(ORPHAN);
    refused_between(|i| i as u64 % 2).clean().holds(LEAK);
}

#[test]
fn one_immediate_refusal_beyond_the_allowance_is_a_leak() {
    let refused = |ms| cycle(session(), 0, 100).tries(1, ms, "busy");
    refused(600).clean();
    refused(601).violates(LEAK).is_told_at_once(LEAK);
    let mut delayed = refused(1000);
    delayed.facts.system.lock_delay_ms = 200;
    delayed.clean();
}

#[test]
fn one_short_leak_with_overlapping_waiters_is_found() {
    let s = (0..7).fold(cycle(session(), 0, 100).t(150).waits(1, 150), |s, i| {
        let (old, new) = (1 + i % 2, 2 - i % 2);
        let at = 250 + 100 * i as i64;
        s.t(at).waits(new, 150).t(at + 55).fail(old, "busy")
    });
    cycle(s.t(1005).fail(2, "busy"), 3, 1300).violates(LEAK);
}

#[test]
fn split_votes_on_an_idle_lock_are_no_leak() {
    let split = |s: Script, ms| {
        let s = s.t(ms).acq(1).acq(2).t(ms + 5);
        s.fail(1, "busy").fail(2, "busy")
    };
    let idle = script().grant(0, "a", 1).gives_back(0, "a", 1);
    [5000, 6000, 7000].into_iter().fold(idle, split).clean();
}

#[test]
fn one_timeout_on_an_idle_lock_is_no_leak() {
    let idle = || cycle(session(), 0, 100).t(5000);
    idle().waits(1, 1).t(5002).fail(1, "busy").clean();
    idle().acq(1).t(5060).fail(1, "busy").clean();
}

#[test]
fn an_uncertain_operation_excuses_refusals_for_as_long_as_it_may_hold_the_lock() {
    let uncertain = |s: Script| s.t(100).acq(2).info(2);
    let leased = || uncertain(script().grant(0, "a", 1).gives_back(0, "a", 1));
    leased().tries(1, 2099, "busy").clean();
    leased().tries(1, 2101, "busy").violates(ORPHAN);
    let forever = uncertain(cycle(session(), 0, 10));
    forever.tries(1, 60_000, "busy").clean();
}

#[test]
fn a_fault_excuses_only_the_locks_that_its_workers_use() {
    let refused = |target| {
        let s = cycle(session().fault_on("packets", target), 0, 100);
        s.tries(1, 700, "busy")
    };
    refused("worker:7").violates(LEAK);
    refused("worker:0").clean();
    refused("node:0").clean();
}

#[test]
fn a_fault_may_leave_part_of_a_quorum_behind_for_a_lease() {
    let refused = |nodes, ms| {
        let mut s = script().grant(0, "a", 1).fault_on("cut", "worker:0");
        s.facts.nodes = Some(nodes);
        let s = s.gives_back(0, "a", 1).t(100).fault_off("cut", "worker:0");
        s.tries(1, ms, "busy")
    };
    refused(5, 2000).clean();
    refused(5, 2200).violates(LEAK);
    refused(1, 700).violates(LEAK);
}

#[test]
fn the_deadline_of_a_lock_does_not_depend_on_the_leases_of_other_locks() {
    let long = r#"{"owner":"z","fence":1,"ttl_ms":60000}"#;
    let s = script().on("L1").acq(3).done(3, EventType::Ok, long, None);
    let dead = s.on("L0").grant(0, "a", 1).t(100).exits(0);
    dead.tries(1, 2200, "busy").violates(ORPHAN);
}

#[test]
fn a_late_grant_after_a_release_is_a_missed_wakeup() {
    let released = || script().grant(0, "a", 1).acq(1).gives_back(0, "a", 1);
    released().t(100).got(1, "b", 2).holds(WAKEUP);
    let late = released().t(2500).got(1, "b", 2);
    late.violates(WAKEUP).violates("freed-in-time").holds(LEAK);
}

#[test]
fn a_call_hangs_only_if_its_worker_answered_a_ping_after_the_wait() {
    let abandoned = |s: Script, ping, error| {
        let s = s.t(ping).claims(0, "a", 1, ping).t(9000);
        s.done(0, EventType::Info, "null", Some(error))
    };
    let overdue = "overdue: no response within 8000 ms";
    let acquiring = || script().waits(0, 3000);
    abandoned(acquiring(), 8000, overdue).answers(RETURNS, Violated, "acquire of lock \"L0\"");
    abandoned(acquiring(), 2000, overdue).unknown(RETURNS);
    abandoned(acquiring(), 8000, "timeout").unknown(RETURNS);
    let releasing = script().grant(0, "a", 1).holds(RETURNS).rel(0, "a", 1);
    abandoned(releasing, 8000, overdue).answers(RETURNS, Violated, "release of lock \"L0\"");
}

#[test]
fn an_acquire_that_a_partition_blocked_may_take_the_lock_long_after_the_heal() {
    let refused_at = |ms| {
        let s = script().fault_on("cut", "worker:0").acq(0).t(1000).info(0);
        let s = s.t(4000).fault_off("cut", "worker:0");
        let s = cycle(cycle(s, 1, ms - 1000), 2, ms - 900);
        s.t(ms).acq(5).t(ms + 1).fail(5, "busy")
    };
    refused_at(8500).clean();
    refused_at(13_000).violates(LEAK);
}

#[test]
fn the_heal_of_another_partition_does_not_free_a_blocked_acquire() {
    let s = script().fault_on("cut", "worker:0").acq(0).t(1000).info(0);
    let s = s
        .fault_on("packets", "worker:3")
        .fault_off("packets", "worker:3");
    let heal = |s: Script, status| s.fault_event("f1", "cut", "heal", status, "worker:0");
    let s = heal(heal(s.t(4000), "started"), "healed");
    let s = cycle(cycle(s, 1, 7500), 2, 7600);
    s.t(8500).acq(5).t(8501).fail(5, "busy").clean();
}

#[test]
fn a_second_partition_of_its_worker_can_block_an_acquire_again() {
    let refused_after = |worker, begins| {
        let s = script().fault_on("cut", "worker:0").acq(0).t(1000).info(0);
        let s = s.t(4000).fault_off("cut", "worker:0");
        let s = s
            .t(begins)
            .fault_on("cut", worker)
            .t(10_000)
            .fault_off("cut", worker);
        let s = cycle(cycle(s, 1, 17_000), 2, 17_100);
        s.t(18_000).acq(5).t(18_001).fail(5, "busy")
    };
    refused_after("worker:0", 8000).clean();
    refused_after("worker:0", 9500).violates(LEAK);
    refused_after("worker:3", 8000).violates(LEAK);
}

#[test]
fn repeated_partitions_do_not_excuse_a_leak_for_ever() {
    let mut s = script().fault_on("cut", "worker:0").acq(0).t(1000).info(0);
    s = s.t(4000).fault_off("cut", "worker:0");
    for begins in [8000, 20_000, 40_000, 80_000, 160_000, 320_000] {
        s = s.t(begins).fault_on("cut", "worker:0");
        s = s.t(begins + 2000).fault_off("cut", "worker:0");
    }

    let s = cycle(cycle(s, 1, 400_000), 2, 400_100);
    s.t(401_000)
        .acq(5)
        .t(401_001)
        .fail(5, "busy")
        .violates(LEAK);
}

#[test]
fn a_lock_that_was_granted_twice_is_no_leak_while_one_holder_is_left() {
    let twice = script().grant(0, "a", 1).t(10).grant(1, "b", 2);
    let refused = twice
        .rel(1, "b", 2)
        .held(1, true)
        .t(700)
        .acq(2)
        .fail(2, "busy");

    assert_eq!(refused.judge()["freed-in-time.leak"].count, 0);
}
