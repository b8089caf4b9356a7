//! Tests the detection of a release that does nothing, so that the lock is refused until its lease
//! expires.

use fencepost_history::EventType;

use super::script::{Script, script, with};

const FREED: &str = "freed-in-time";

fn stays(n: u64, ms: i64) -> Script {
    again(script(), n, ms)
}

/// `n` rounds, in which one of two processes acquires and releases the lock. Process 1 is then
/// refused for `ms`, and the next round begins after the lease.
fn again(s: Script, n: u64, ms: i64) -> Script {
    (0..n).fold(s, |s, i| {
        let (at, owner) = (10 + 2000 * i as i64, format!("a{i}"));
        let p = 3 + i % 2;
        let s = s.t(at).grant(p, &owner, i + 1).t(at + 50);
        let s = s.rel(p, &owner, i + 1);
        let s = s.done(p, EventType::Ok, r#"{"held":null}"#, None);
        s.t(at + 60).waits(1, ms).t(at + 60 + ms).fail(1, "busy")
    })
}

#[test]
fn an_unlock_that_does_nothing_is_found_though_each_lease_ends() {
    let s = stays(4, 500).violates(FREED);
    let r = &s.judge()[FREED];
    assert!(r.reason.contains("although nobody held it"), "{}", r.reason);
    assert_eq!(r.count, 2);
    // Two occurrences may be chance, and so may short refusals among rivals.
    stays(2, 500).clean();
    stays(9, 100).clean();
}

#[test]
fn who_waits_still_may_have_had_it() {
    let begun = || script().waits(2, 8000);
    let open = || again(begun(), 4, 500);
    open().clean();
    open().fail(2, "busy").violates(FREED);
    open().info(2).clean();
    // The grant may date from any time since the request, unless its attempt came after all
    // refusals.
    open().got(2, "b", 99).unknown(FREED);
    let last = open().events.last().map_or(0, |e| e.index);
    let told = format!(
        r#"{{"owner":"b","fence":99,"ttl_ms":1000,"after":{{"index":{last},"time":{}}}}}"#,
        open().events[last as usize].time
    );
    let late = open().done(2, EventType::Ok, &told, None);
    late.violates(FREED);
}

#[test]
fn who_gives_up_in_a_queue_has_its_place_until_it_is_told_so() {
    let late = |ms: i64| {
        (0..4).fold(script(), |s, i| {
            let (at, owner) = (10 + 2000 * i as i64, format!("a{i}"));
            let p = 3 + i % 2;
            let s = s.t(at).grant(p, &owner, i + 1).t(at + 50);
            let s = s.rel(p, &owner, i + 1);
            let s = s.done(p, EventType::Ok, r#"{"held":null}"#, None);
            let s = s.t(at + 60).waits(1, 500).t(at + 560 + ms);
            s.fail(1, "busy")
        })
    };
    late(0).violates(FREED);
    // The refusal arrived so late that the waiter may have had its turn in the meantime.
    late(400).clean();
    // Another client that waited at the same time gets its response only afterwards.
    let beside = |ms: i64| {
        let s = script().waits(2, ms);
        again(s, 4, 500).fail(2, "busy")
    };
    beside(8000).violates(FREED);
    beside(100).clean();
}

/// `n` successive acquires that wait for 400 ms and are refused `late` ms late, as on a slow
/// network.
fn slowly(s: Script, from: i64, n: i64, late: i64) -> Script {
    (0..n).fold(s, |s, i| {
        let at = from + i * (410 + late);
        s.t(at).waits(1, 400).t(at + 400 + late).fail(1, "busy")
    })
}

#[test]
fn who_gave_up_during_a_fault_is_in_nobodys_way_after_it() {
    let lost = || {
        let s = with(r#"{"system":{"name":"test","fence":true},"allow":{"recovery_ms":0}}"#);
        let s = s.t(10).invoke(0, "acquire", r#"{"worker":0}"#).t(20);
        let held = r#"{"owner":"a","fence":1,"ttl_ms":null}"#;
        let s = s.done(0, EventType::Ok, held, None).t(50).rel(0, "a", 1);
        let s = s.done(0, EventType::Ok, r#"{"held":null}"#, None);
        let s = slowly(s.t(60).fault_on("packets", "worker:1"), 100, 100, 30);
        s.t(50_000).fault_off("packets", "worker:1").named(
            "controller",
            "phase",
            r#"{"phase":"healed"}"#,
        )
    };
    slowly(lost(), 50_100, 8, 1).violates(FREED);
    slowly(lost(), 50_100, 2, 1).unknown(FREED);
    // If the refusals are still late, each waiter may have had its turn in that time.
    slowly(lost(), 50_100, 8, 350).unknown(FREED);
}

/// Process 0 dies with a read lock. Then, `n` times, process 1 reads and a writer is refused.
fn dead_reader(n: i64, beside: bool) -> Script {
    let shared =
        |s: Script, p: u64, owner: &str, fence: u64| s.acq_mode(p, "shared").got(p, owner, fence);
    let s = shared(script().t(10), 0, "a", 1)
        .t(20)
        .fault_on("kill", "worker:0")
        .named("w0", "exit", r#"{"reason":"killed","expected":true}"#);
    (0..n).fold(s, |s, i| {
        let (at, owner, fence) = (3000 + i * 500, format!("b{i}"), i as u64 + 2);
        let s = shared(s.t(at), 1, &owner, fence)
            .t(at + 50)
            .rel(1, &owner, fence);
        let s = s.done(1, EventType::Ok, r#"{"held":true}"#, None);
        let s = match beside {
            true => s.acq_mode(1, "shared").acq(2).t(at + 110).fail(2, "busy"),
            false => s.t(at + 100).acq(2).t(at + 110).fail(2, "busy"),
        };
        match beside {
            true => s.fail(1, "busy"),
            false => s,
        }
    })
}

#[test]
fn a_dead_reader_who_keeps_writers_out_is_found() {
    let s = dead_reader(8, false).violates(FREED);
    let reason = &s.judge()[FREED].reason;
    assert!(reason.contains("although nobody held it"), "{reason}");
    // Readers that overlap a writer may have kept it out.
    dead_reader(1, false).clean().unknown(FREED);
    dead_reader(8, true).clean();
    // If a writer is served in between, the lock was only slow.
    let served = dead_reader(1, false).t(5000).grant(2, "w", 99).t(5050);
    served.rel(2, "w", 99).held(2, true).holds(FREED);
}

/// A restarted etcd once took longer to elect a leader than three clients were willing to wait.
#[test]
fn waits_for_many_locks_that_run_out_in_one_stall_are_one_accident() {
    let each = |s: Script, step: &dyn Fn(Script, u64) -> Script| {
        let locks = (0..).zip(["L0", "L1", "L2"]);
        locks.fold(s, |s, (p, lock)| step(s.on(lock), p))
    };
    let turn = |s, fence| {
        each(s, &|s, p| {
            let p = p + 3 * (fence % 2);
            s.grant(p, "a", fence).rel(p, "a", fence).held(p, true)
        })
    };
    let stall = |s: Script, n: i64| {
        let asked = each(s.t(n * 1000), &|s, p| s.waits(p, 500));
        let refused = each(asked.t(n * 1000 + 510), &|s, p| s.fail(p, "busy"));
        turn(refused, 1 + n as u64)
    };
    let twice = stall(stall(turn(script(), 1), 1), 2).clean();
    stall(twice, 3).violates("freed-in-time");
}
