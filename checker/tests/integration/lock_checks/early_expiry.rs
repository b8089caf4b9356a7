//! Tests that `double-holder` detects a lease that the service ends early, even if its holder is
//! paused at the time.

use fencepost_checker::checks::DOUBLE_HOLDER_SERVICE as SERVICE;
use fencepost_checker::verdict::Verdict;
use fencepost_testkit::Rng;

use super::findings::answer;
use super::script::{Script, script, with};

/// Worker 0 is paused at 100 ms, and worker 1 is granted its lock at 502 ms.
fn regranted_during_pause(s: Script) -> Script {
    let s = s.grant(0, "a", 1).t(100).fault_on("pause", "worker:0");
    s.t(500).grant(1, "b", 2)
}

fn woken(s: Script) -> Script {
    let s = s.t(2000).fault_off("pause", "worker:0");
    s.t(2010).lost(0, "a", 1, 90)
}

#[test]
fn a_reported_loss_ends_a_hold_only_after_the_output_was_last_empty() {
    let lost = || woken(regranted_during_pause(script()));
    lost().output_empty(2005).violates(SERVICE);
    lost().output_empty(503).violates(SERVICE);
    lost().output_empty(501).holds(SERVICE);
}

#[test]
fn without_the_field_the_worker_may_have_freed_the_lock_before_the_pause() {
    woken(regranted_during_pause(script())).holds(SERVICE);
}

#[test]
fn a_lock_that_ends_with_its_connection_may_be_gone_before_its_worker_notices() {
    let s = with(r#"{"system":{"fence":true,"ends_with_connection":true}}"#);
    let s = s.grant(0, "a", 1).t(500).grant(1, "b", 2);
    s.t(600)
        .lost(0, "a", 1, 90)
        .output_empty(590)
        .holds(SERVICE);
}

#[test]
fn a_paused_worker_releases_nothing_until_it_is_resumed() {
    let paused = || {
        script()
            .grant(0, "a", 1)
            .t(100)
            .fault_on("pause", "worker:0")
    };
    let asked = || paused().t(200).rel(0, "a", 1);
    asked().t(500).grant(1, "b", 2).violates(SERVICE);
    let resumed = asked().t(400).fault_off("pause", "worker:0");
    resumed.t(500).grant(1, "b", 2).holds(SERVICE);
    // The controller gave up waiting, but the request is still in the worker's input.
    let abandoned = asked().info(0).t(400).fault_off("pause", "worker:0");
    abandoned.t(500).grant(1, "b", 2).holds(SERVICE);
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Holder {
    Running,
    Paused,
    Partitioned,
    Killed,
}

const HOLDERS: [Holder; 4] = [
    Holder::Running,
    Holder::Paused,
    Holder::Partitioned,
    Holder::Killed,
];

fn pick(rng: &mut Rng, range: std::ops::Range<i64>) -> i64 {
    range.start + rng.below((range.end - range.start) as u64) as i64
}

/// Appends a hold by `worker` from `start` on, and a grant to a rival after its lease of 1 s.
/// If `shortened`, the rival is granted the lock within that lease instead. Takes less than 5 s.
fn episode(s: Script, rng: &mut Rng, start: i64, holder: Holder, shortened: bool) -> Script {
    let worker = rng.below(3);
    let rival = (worker + 1 + rng.below(2)) % 3;
    let (a, b, token) = (format!("a{start}"), format!("b{start}"), start as u64);
    let target = format!("worker:{worker}");

    let mut sent = start;
    let mut now = sent + pick(rng, 1..50);
    let mut s = s.t(sent).acq(worker).t(now).got(worker, &a, token);
    for _ in 0..rng.below(3) {
        sent = now + pick(rng, 100..400);
        now = sent + pick(rng, 1..50);
        s = s.t(now).renewed(worker, &a, token, "true", sent);
    }
    let expired = now + 1000;
    let last_ping = now + 5;
    s = s.t(last_ping + 1).claims(worker, &a, token, last_ping);

    let fault = match holder {
        Holder::Running => None,
        Holder::Paused => Some("pause"),
        Holder::Partitioned => Some("cut"),
        Holder::Killed => Some("kill"),
    };
    now += pick(rng, 10..200);
    if let Some(kind) = fault {
        s = s.t(now).fault_on(kind, &target);
    }
    if holder == Holder::Killed {
        s = s.named(&format!("w{worker}"), "exit", r#"{"expected":true}"#);
    }
    let releases = holder == Holder::Paused && rng.percent(30);
    if releases {
        s = s.t(now + 1).rel(worker, &a, token);
    }

    // The rival's grant comes before the earliest expiry (the margin is 16 ms), or after the
    // latest.
    let early = pick(rng, now + 5..sent + 980);
    let late = expired + pick(rng, 5..500);
    let take = |s: Script, at: i64| s.t(at - 2).grant(rival, &b, token + 1);
    if shortened {
        s = take(s, early);
    }
    let deadline = sent + 984;
    if matches!(holder, Holder::Running | Holder::Partitioned) {
        s = s.t(deadline).lost(worker, &a, token, last_ping);
        s = s.output_empty(deadline - 1);
    }
    if !shortened {
        s = take(s, late);
    }
    s = s.t(late + 10).rel(rival, &b, token + 1).held(rival, true);

    let healed = late + pick(rng, 20..500);
    if let Some(kind) = fault {
        s = s.t(healed).fault_off(kind, &target);
    }
    if holder == Holder::Paused {
        s = s.t(healed + 2).lost(worker, &a, token, last_ping);
        s = s.output_empty(healed + 1);
    }
    if releases { s.held(worker, false) } else { s }
}

/// A worker gives up its lock and frees it. Its `lost` event is read after the next grant.
fn voluntary_loss(s: Script, start: i64) -> Script {
    let (a, b, token) = (format!("a{start}"), format!("b{start}"), start as u64);
    let s = s.t(start).grant(0, &a, token);
    let s = s.t(start + 100).grant(1, &b, token + 1).t(start + 110);
    let s = s.lost(0, &a, token, start + 50).output_empty(start + 99);
    s.rel(1, &b, token + 1).held(1, true)
}

/// Six episodes. In one of them the holder is `victim`, and its lease is `shortened` or not.
fn history(seed: u64, victim: Holder, shortened: bool) -> Script {
    let mut rng = Rng(seed);
    let chosen = rng.below(6) as i64;
    (0..6).fold(script(), |s, n| {
        let start = 5000 * n + 10;
        match HOLDERS.get(rng.below(5) as usize) {
            _ if n == chosen => episode(s, &mut rng, start, victim, shortened),
            Some(holder) => episode(s, &mut rng, start, *holder, false),
            None => voluntary_loss(s, start),
        }
    })
}

#[test]
fn one_shortened_lease_is_always_found_and_whole_leases_never_are() {
    for seed in 0..fencepost_testkit::cases(20) {
        for holder in HOLDERS {
            for (shortened, expected) in
                [(true, (Verdict::Violated, 1)), (false, (Verdict::Holds, 0))]
            {
                let r = answer(&history(seed, holder, shortened), SERVICE);
                let case = format!("seed {seed}, {holder:?}, shortened: {shortened}");
                assert_eq!((r.verdict, r.count), expected, "{case}: {}", r.reason);
            }
        }
    }
}
