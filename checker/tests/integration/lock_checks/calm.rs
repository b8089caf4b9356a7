//! Tests what the checks require while no fault is active: for example, every worker must recover,
//! and a free lock must not be refused repeatedly. It also tests that a check is waived if it does
//! not apply, such as a check of fencing tokens for a lock that has none.

use fencepost_checker::verdict::Verdict;
use fencepost_history::{EventType, Process};

use super::script::{Script, script, with};

const LEASED: &str = r#"{"system":{"name":"test","lease":true,"fence":true,"granularity_ms":1},"lease":{"ttl_ms":1000}"#;

fn healed(s: Script) -> Script {
    s.named("controller", "phase", r#"{"phase":"healed"}"#)
}

fn now(s: &Script) -> i64 {
    s.events.last().map_or(0, |e| e.time / 1_000_000)
}

/// Two workers that are served, a fault on a node, and the heal.
fn after_a_fault() -> Script {
    let s = (0..2).fold(script(), |s, p| {
        let at = now(&s) + 10;
        s.t(at)
            .acq(p)
            .got(p, &format!("a{p}"), p + 1)
            .rel(p, &format!("a{p}"), p + 1)
            .held(p, true)
    });
    healed(
        s.fault_on("kill", "node:0")
            .t(500)
            .fault_off("kill", "node:0"),
    )
}

/// Worker `w` acquires every 500 ms, each time as a new process. If `broken`, every call fails.
fn asks(s: Script, w: u64, times: u64, fence: u64, broken: bool) -> Script {
    (0..times).fold(s, |s, n| {
        let p = 100 * (w + 1) + 1000 * fence + n;
        let at = now(&s) + 500;
        let v = format!(r#"{{"worker":{w},"mode":"exclusive","ttl_ms":1000}}"#);
        let s = s.t(at).invoke(p, "acquire", &v).t(at + 1);
        match broken {
            true => s.done(p, EventType::Info, "null", Some("pool is closed")),
            false => {
                let (owner, fence) = (format!("o{p}"), fence + n);
                s.got(p, &owner, fence).rel(p, &owner, fence).held(p, true)
            }
        }
    })
}

#[test]
fn every_worker_must_recover() {
    let both = asks(asks(after_a_fault(), 0, 30, 10, false), 1, 30, 50, false);
    both.holds("available");
    let one = asks(asks(after_a_fault(), 0, 30, 10, false), 1, 30, 50, true);
    let results = one.judge();
    let r = &results["available"];
    assert_eq!(r.verdict, Verdict::Violated, "{}", r.reason);
    assert!(
        r.reason.starts_with("worker 1: 30 of 30 acquires"),
        "{}",
        r.reason
    );
    assert!(r.reason.contains("pool is closed"), "{}", r.reason);
    // It is too early for a verdict, because recovery may take ten seconds.
    asks(asks(after_a_fault(), 0, 5, 10, false), 1, 5, 50, true).clean();
    // If a worker was never served before the fault, its failures are not a failed recovery.
    asks(asks(after_a_fault(), 0, 30, 10, false), 7, 30, 50, true).clean();
}

#[test]
fn what_fails_without_a_fault_is_a_finding() {
    let releases = |s: Script, n: u64, error: Option<&'static str>| {
        (0..n).fold(s, |s, i| {
            let at = now(&s) + 10;
            let (p, owner) = (10 + i, format!("o{i}"));
            let s = s.t(at).acq(p).got(p, &owner, i + 1).rel(p, &owner, i + 1);
            match error {
                Some(e) => s.done(p, EventType::Info, "null", Some(e)),
                None => s.held(p, true),
            }
        })
    };
    releases(script(), 34, None).holds("available");
    let broken = releases(script(), 34, Some("TypeError"));
    let r = &broken.judge()["available"];
    assert_eq!(r.verdict, Verdict::Violated);
    assert!(r.reason.starts_with("34 of 34 releases"), "{}", r.reason);
    assert!(r.reason.ends_with("TypeError"), "{}", r.reason);
    // Operations that were cut short by a worker's exit are not counted.
    releases(script(), 34, Some("its worker ended")).holds("available");
    // During a fault, any operation may fail.
    releases(script().fault_on("cut", "node:0"), 34, Some("timeout")).clean();
}

#[test]
fn what_waited_when_its_worker_ended_was_not_refused() {
    let ended = (0..12).fold(script().grant(0, "a", 1), |s, p| {
        s.acq(20 + p)
            .done(20 + p, EventType::Info, "null", Some("its worker ended"))
    });
    ended.holds("available");
}

#[test]
fn a_release_that_does_not_say_proves_nothing() {
    let s = || {
        script()
            .grant(0, "a", 1)
            .rel(0, "a", 1)
            .held(0, true)
            .rel(0, "a", 1)
    };
    s().held(0, true).violates("owner-only");
    let void = s().done(0, EventType::Ok, r#"{"held":null}"#, None).clean();
    assert_eq!(void.judge()["owner-only"].verdict, Verdict::Unknown);
    let always = script()
        .grant(0, "a", 1)
        .rel(0, "a", 1)
        .done(0, EventType::Ok, r#"{"held":null}"#, None)
        .grant(1, "b", 2)
        .holds("linearizable")
        .clean();
    assert!(!always.judge()["owner-only"].applicable);
}

fn unfenced(s: Script, p: u64, owner: &str) -> Script {
    let v = format!(r#"{{"owner":"{owner}","fence":null,"ttl_ms":1000}}"#);
    let r = format!(r#"{{"worker":{p},"owner":"{owner}","fence":null}}"#);
    s.acq(p)
        .done(p, EventType::Ok, &v, None)
        .invoke(p, "release", &r)
        .held(p, true)
}

#[test]
fn a_client_without_fences_is_not_asked_for_them() {
    let s = unfenced(unfenced(script(), 0, "a"), 1, "b");
    let all = s.judge();
    for check in ["fence-monotonic", "linearizable"] {
        assert!(!all[check].applicable, "{check}: {}", all[check].reason);
        assert_eq!(all[check].verdict, Verdict::Unknown);
    }
    // If only some grants have a token, the checks report that.
    let all = unfenced(
        script().grant(0, "a", 1).rel(0, "a", 1).held(0, true),
        1,
        "b",
    )
    .judge();
    for check in ["fence-monotonic", "linearizable"] {
        assert!(all[check].applicable);
        assert_eq!(
            all[check].reason, "1 of 2 grants have no fencing token",
            "{check}"
        );
    }
}

#[test]
fn updates_are_not_demanded_where_nothing_keeps_or_guards_them() {
    let lost = |run: &str| {
        with(run)
            .grant(0, "a", 1)
            .wr(0, "a", 1, "x", "null")
            .ok(0)
            .rel(0, "a", 1)
            .held(0, true)
            .grant(1, "b", 2)
            .wr(1, "b", 2, "y", "null")
            .ok(1)
    };
    lost(&format!("{LEASED}}}")).violates("lost-update");
    for rest in [
        r#","store":{"kind":"none"}}"#,
        r#","mode":"semaphore","permits":2}"#,
        r#","mode":"shared"}"#,
    ] {
        let r = lost(&format!("{LEASED}{rest}")).judge()["lost-update"].clone();
        assert_eq!(r.verdict, Verdict::Unknown, "{rest}: {}", r.reason);
        assert!(
            !r.applicable && r.reason.starts_with("not applicable: "),
            "{}",
            r.reason
        );
    }
}

const NO_LEASE: &str = r#"{"system":{"name":"test","fence":true,"ends_with_connection":true}}"#;

/// A grant without a lease.
fn taken(s: Script, p: u64, owner: &str, fence: u64) -> Script {
    let v = format!(r#"{{"owner":"{owner}","fence":{fence},"ttl_ms":null}}"#);
    s.acq(p).done(p, EventType::Ok, &v, None)
}

/// Counts the refusals that no grant or unknown outcome explains, by a quadratic scan of the
/// events.
fn unexplained(s: &Script) -> usize {
    let events: Vec<_> = s
        .events
        .iter()
        .filter(|e| matches!(e.process, Process::Client(_)))
        .collect();
    let mut holds = Vec::new();
    let mut refusals = Vec::new();
    for (i, e) in events
        .iter()
        .enumerate()
        .filter(|(_, e)| e.kind == EventType::Invoke && &*e.f == "acquire")
    {
        let done = events[i..]
            .iter()
            .find(|d| d.process == e.process && d.kind != EventType::Invoke);
        let Some(done) = done else {
            holds.push((e.index, u64::MAX));
            continue;
        };
        match done.kind {
            EventType::Fail => refusals.push((e.index, done.index)),
            EventType::Ok => {
                let owner = done.value.get("owner");
                let release = events.iter().find(|r| {
                    &*r.f == "release"
                        && r.kind == EventType::Invoke
                        && r.value.get("owner") == owner
                });
                let ended = release.and_then(|r| {
                    events.iter().find(|d| {
                        d.index > r.index && d.process == r.process && d.kind == EventType::Ok
                    })
                });
                holds.push((e.index, ended.map_or(u64::MAX, |d| d.index)));
            }
            _ => holds.push((e.index, u64::MAX)),
        }
    }
    let free = |(from, to): &&(u64, u64)| holds.iter().all(|(a, b)| b < from || a > to);
    refusals.iter().filter(free).count()
}

/// A hold that is released, and then `n` refusals 500 ms apart.
fn given_back(run: &str, n: u64) -> Script {
    let s = with(run);
    let s = match run == NO_LEASE {
        true => taken(s, 0, "a", 1),
        false => s.grant(0, "a", 1),
    };
    let s = s.t(100).rel(0, "a", 1).held(0, true);
    (0..n).fold(s, |s, i| {
        s.t(200 + 500 * i as i64)
            .waits(1, 400)
            .t(600 + 500 * i as i64)
            .fail(1, "busy")
    })
}

#[test]
fn a_free_lock_that_is_refused_again_and_again_was_not_freed() {
    let stuck = given_back(NO_LEASE, 4);
    assert_eq!(unexplained(&stuck), 4);
    let stuck = stuck.violates("freed-in-time");
    let r = &stuck.judge()["freed-in-time"];
    assert!(r.reason.contains("although nobody held it"), "{}", r.reason);
    assert!(
        r.story[0].text.contains("worker 0 acquires lock \"L0\""),
        "{:?}",
        r.story
    );
    // One or two refusals may be unlucky polls.
    assert_eq!(unexplained(&given_back(NO_LEASE, 2).clean()), 2);
    // A lease does not extend the allowance after a release.
    given_back(&format!("{LEASED}}}"), 2).clean();
    given_back(&format!("{LEASED}}}"), 4).violates("freed-in-time");
}

#[test]
fn a_refusal_that_somebody_may_explain_is_no_proof() {
    // The lock is never released, or a release or an acquire has an unknown outcome.
    let refused = |s: Script| {
        (0..9).fold(s, |s, i| {
            s.t(200 + 500 * i)
                .waits(1, 400)
                .t(600 + 500 * i)
                .fail(1, "busy")
        })
    };
    let silent = refused(taken(with(NO_LEASE), 0, "a", 1)).clean();
    assert_eq!(unexplained(&silent), 0);
    let lost = refused(taken(with(NO_LEASE), 0, "a", 1).rel(0, "a", 1).info(0)).clean();
    assert_eq!(unexplained(&lost), 0);
    let ghost = refused(
        taken(with(NO_LEASE).acq(7).info(7), 0, "a", 1)
            .rel(0, "a", 1)
            .held(0, true),
    )
    .clean();
    assert_eq!(unexplained(&ghost), 0);
    // Another client is waiting throughout, and may hold a grant whose response is read late.
    let late = refused(
        taken(with(NO_LEASE), 0, "a", 1)
            .rel(0, "a", 1)
            .held(0, true)
            .acq(2),
    );
    assert_eq!(unexplained(&late.clean()), 0);
    let late = refused(
        taken(with(NO_LEASE), 0, "a", 1)
            .rel(0, "a", 1)
            .held(0, true)
            .acq(2),
    )
    .done(
        2,
        EventType::Ok,
        r#"{"owner":"b","fence":2,"ttl_ms":null}"#,
        None,
    );
    assert_eq!(unexplained(&late.clean()), 0);
    // That client is refused too, which proves the violation.
    refused(
        taken(with(NO_LEASE), 0, "a", 1)
            .rel(0, "a", 1)
            .held(0, true)
            .waits(2, 9000),
    )
    .fail(2, "busy")
    .violates("freed-in-time");
    // A fault in between may be the reason.
    refused(
        taken(with(NO_LEASE), 0, "a", 1)
            .rel(0, "a", 1)
            .held(0, true)
            .fault_on("kill", "node:0"),
    )
    .clean();
}
