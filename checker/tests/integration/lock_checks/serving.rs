//! Tests how the `available` check enforces a fault's `serves` setting, which requires the service
//! to keep responding during that fault.

use fencepost_checker::checks::Results;
use fencepost_checker::verdict::Verdict;
use fencepost_history::EventType;

use super::script::{Script, script};

fn now(s: &Script) -> i64 {
    s.events.last().map_or(0, |e| e.time / 1_000_000)
}

/// Worker `w` sends one acquire, and gets `answer` after `ms`.
fn asks(s: Script, w: u64, answer: &str, ms: i64) -> Script {
    let (at, n) = (now(&s) + 20, s.events.len() as u64);
    let p = 1000 * (w + 1) + n;
    let v = format!(r#"{{"worker":{w},"mode":"exclusive","ttl_ms":1000,"wait_ms":0}}"#);
    let s = s.t(at).invoke(p, "acquire", &v);
    match answer {
        "open" => s,
        "granted" => {
            let owner = format!("o{n}");
            s.t(at + ms)
                .got(p, &owner, n)
                .rel(p, &owner, n)
                .held(p, true)
        }
        "busy" => s.t(at + ms).fail(p, "busy"),
        error => s.t(at + ms).done(p, EventType::Info, "null", Some(error)),
    }
}

/// A grant, a fault on `target` that requires service, the events of `body`, a heal, and a grant.
fn through(serves: &str, target: &str, body: impl Fn(Script) -> Script) -> Results {
    let event = |action: &str, status: &str, more: &str| {
        format!(
            r#"{{"id":"f1","fault":"partition","kind":"cut","action":"{action}","targets":["{target}"],"affects":["{target}"],"status":"{status}"{more},"receipt":{{}}}}"#
        )
    };
    let serves = format!(r#","serves":{serves}"#);
    let s = asks(script(), 0, "granted", 1)
        .named("nemesis", "fault", &event("install", "started", &serves))
        .named("nemesis", "fault", &event("install", "installed", &serves));
    let s = body(s);
    let at = now(&s);
    let s = s
        .t(at + 10)
        .named("nemesis", "fault", &event("heal", "started", ""))
        .named("nemesis", "fault", &event("heal", "healed", ""))
        .named("controller", "phase", r#"{"phase":"healed"}"#);
    let s = asks(s, 0, "granted", 1);
    s.named("controller", "phase", r#"{"phase":"drain"}"#)
        .judge()
}

fn many(times: u64, w: u64, answer: &'static str) -> impl Fn(Script) -> Script {
    move |s| (0..times).fold(s, |s, _| asks(s, w, answer, 1))
}

const THROUGHOUT: &str = r#"{"within_ms":0}"#;

#[track_caller]
fn says(r: &Results, verdict: Verdict, words: &str) {
    let r = &r["available"];
    assert_eq!(r.verdict, verdict, "{}", r.reason);
    assert!(r.reason.contains(words), "{}", r.reason);
}

#[test]
fn a_service_that_goes_on_holds() {
    let r = through(THROUGHOUT, "node:2", many(20, 0, "granted"));
    says(&r, Verdict::Holds, "recovered");
    // "Busy" counts as a response, provided that some client gets the lock.
    let some = |s| many(20, 0, "busy")(many(2, 1, "granted")(s));
    says(&through(THROUGHOUT, "node:2", some), Verdict::Holds, "");
}

#[test]
fn one_that_stops_is_violated_though_it_recovers() {
    let r = through(THROUGHOUT, "node:2", many(20, 0, "timeout"));
    says(
        &r,
        Verdict::Violated,
        "20 of 20 acquires while partition f1 was active failed",
    );
    assert!(
        r["available"].reason.contains("timeout"),
        "{}",
        r["available"].reason
    );
    // Without `serves`, the same run passes, because a fault may stop a service.
    let r = through("null", "node:2", many(20, 0, "timeout"));
    says(&r, Verdict::Holds, "recovered");
}

/// etcd restarts each lease after a leader change, so a dead holder blocks its lock for longer.
#[test]
fn busy_is_an_answer_until_no_lease_can_stand() {
    let r = through(THROUGHOUT, "node:2", many(50, 0, "busy"));
    says(&r, Verdict::Holds, "recovered");
    // A lease of 1 s may take 2 s to end.
    let r = through(THROUGHOUT, "node:2", many(150, 0, "busy"));
    says(
        &r,
        Verdict::Violated,
        "none of 150 acquires while partition f1 was active was granted",
    );
}

#[test]
fn what_is_open_for_too_long_has_no_answer() {
    let hang = |s: Script| {
        let s = asks(s, 1, "open", 0);
        let at = now(&s);
        s.t(at + 3000).named("w0", "close", "{}")
    };
    let r = through(THROUGHOUT, "node:2", hang);
    says(
        &r,
        Verdict::Violated,
        "1 of 1 acquire while partition f1 was active failed, most often with: no answer",
    );
    // A request from just before the heal may still get its response.
    let late = |s: Script| asks(many(20, 0, "granted")(s), 1, "open", 0);
    says(&through(THROUGHOUT, "node:2", late), Verdict::Holds, "");
}

#[test]
fn a_share_and_a_time_are_kept_as_written() {
    let half = |s| many(10, 0, "timeout")(many(10, 1, "granted")(s));
    says(
        &through(r#"{"within_ms":0,"share":0.5}"#, "node:2", half),
        Verdict::Holds,
        "",
    );
    let r = through(r#"{"within_ms":0,"share":0.6}"#, "node:2", half);
    says(&r, Verdict::Violated, "60 % had to receive a response");
    // Ten attempts take 210 ms. Service is required only after `within_ms`.
    let election = |s| many(30, 1, "granted")(many(10, 0, "timeout")(s));
    says(
        &through(r#"{"within_ms":300}"#, "node:2", election),
        Verdict::Holds,
        "",
    );
    let r = through(r#"{"within_ms":100}"#, "node:2", election);
    says(&r, Verdict::Violated, "within 0.100 s");
}

#[test]
fn who_is_hit_is_not_counted_and_nobody_is_no_answer() {
    let cut_off = |s| many(20, 1, "granted")(many(20, 0, "timeout")(s));
    says(
        &through(THROUGHOUT, "worker:0", cut_off),
        Verdict::Holds,
        "",
    );
    let nobody = through(THROUGHOUT, "node:2", |s| s);
    says(
        &nobody,
        Verdict::Unknown,
        "no unaffected client requested a lock while partition f1 was active",
    );
    let only_hit = through(THROUGHOUT, "worker:0", many(20, 0, "timeout"));
    says(&only_hit, Verdict::Unknown, "no unaffected client");
}
