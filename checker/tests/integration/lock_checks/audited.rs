//! Tests the rules of a run with a warm-up, situations and an audit.

use fencepost_checker::checks::{
    AVAILABLE, COVERAGE, DOUBLE_HOLDER_CLIENT as CLIENT, DOUBLE_HOLDER_LIMIT as LIMIT, USABLE,
};
use fencepost_checker::verdict::Verdict;
use fencepost_history::{EventType, Milestone, SituationEnd};

use super::script::{Script, with};

const LEASE: &str = r#"{"system":{"lease":true},"lease":{"ttl_ms":1000}}"#;
const SELF_RENEWING: &str =
    r#"{"system":{"lease":true,"self_renewing":true},"lease":{"ttl_ms":1000}}"#;
const SESSION: &str = r#"{"system":{"ends_with_connection":true}}"#;

fn mark(script: Script, milestone: Milestone) -> Script {
    let event = milestone.to_event();
    let mut script = script.named("controller", &event.f, "null");
    script.events.last_mut().unwrap().value = event.value;
    script
}

fn cold(run: &str) -> Script {
    mark(with(run), Milestone::WarmUpBegan)
}

fn warm(script: Script) -> Script {
    mark(script, Milestone::WarmedUp { rate: 10.0 })
}

fn is_violated(script: &Script, check: &str) -> bool {
    script.judge()[check].verdict == Verdict::Violated
}

/// Worker 0 claims its lock at `claim_ms`. A rival got it during a fault that ended at 3 s.
fn stale_claim(run: &str, fault: &str, target: &str, claim_ms: i64) -> Script {
    let grant = |script: Script, worker, owner: &str| {
        let ttl = if run == SESSION { "null" } else { "1000" };
        let value = format!(r#"{{"owner":"{owner}","fence":{worker},"ttl_ms":{ttl}}}"#);
        script.acq(worker).done(worker, EventType::Ok, &value, None)
    };

    let held = grant(warm(cold(run)).t(1), 0, "a").t(100);
    let taken = grant(held.fault_on(fault, target).t(2500), 1, "b");
    let healed = taken.t(3000).fault_off(fault, target);
    let claimed = healed.t(3002).claims(0, "a", 0, 3001);
    claimed.t(claim_ms + 1).claims(0, "a", 0, claim_ms)
}

#[test]
fn only_a_holders_own_pause_or_clock_hides_an_expiry() {
    for run in [LEASE, SELF_RENEWING] {
        for (fault, target, is_excused) in [
            ("pause", "worker:0", true),
            ("clock", "worker:0", true),
            ("cut", "worker:0", false),
            ("packets", "worker:0", false),
            ("pause", "node:0", false),
            ("kill", "node:0", false),
            ("pause", "worker:2", false),
        ] {
            let script = stale_claim(run, fault, target, 3100);
            assert_eq!(is_violated(&script, LIMIT), is_excused, "{fault} {target}");
            assert_ne!(is_violated(&script, CLIENT), is_excused, "{fault} {target}");
        }
    }
}

#[test]
fn an_excuse_ends() {
    for (run, fault, last_excused_ms) in [
        (LEASE, "pause", 3900),
        (SELF_RENEWING, "pause", 3900),
        (SESSION, "cut", 12_900),
    ] {
        let claim = |ms| stale_claim(run, fault, "worker:0", ms);
        assert!(!is_violated(&claim(last_excused_ms), CLIENT), "{run}");
        assert!(is_violated(&claim(last_excused_ms + 200), CLIENT), "{run}");
    }
}

/// Worker 0 answers every ping from `from_ms` on, and reports the loss of its lock at 1.5 s.
fn loses(script: Script, from_ms: i64) -> Script {
    let pings = (from_ms..1500).step_by(100);
    let pinged = pings.fold(script, |s, ms| s.t(ms + 1).claims(0, "a", 1, ms));
    pinged.t(1500).lost(0, "a", 1, 1400)
}

#[test]
fn a_loss_needs_a_cause() {
    let holding = || warm(cold(SELF_RENEWING)).t(1).grant(0, "a", 1);
    loses(holding(), 100).violates(USABLE);
    loses(holding().fault_on("pause", "worker:1"), 100).violates(USABLE);

    let in_warm_up = warm(cold(SELF_RENEWING).t(1).grant(0, "a", 1));
    let rival_is_paused = holding()
        .acq(1)
        .fail(1, "busy")
        .fault_on("pause", "worker:1");
    let never_renews = warm(cold(LEASE)).t(1).grant(0, "a", 1);
    for (script, from_ms) in [
        (in_warm_up, 100),
        (holding().fault_on("pause", "node:0"), 100),
        (rival_is_paused, 100),
        (never_renews, 100),
        // Another client's request takes more than a third of a lease.
        (holding().on("other").acq(1).t(900).info(1).on("L0"), 1000),
    ] {
        assert!(!is_violated(&loses(script, from_ms), USABLE));
    }
}

#[test]
fn failures_count_only_after_the_warm_up() {
    let fail_thrice = |script| (0..3).fold(script, |s: Script, p| s.acq(p).fail(p, "refused"));
    warm(fail_thrice(cold(LEASE)))
        .grant(0, "a", 1)
        .holds(AVAILABLE);
    fail_thrice(warm(cold(LEASE)))
        .grant(0, "a", 1)
        .violates(AVAILABLE);
}

#[test]
fn a_connection_limit_is_a_gap() {
    let error = "FATAL: sorry, too many clients already";
    let refused = (0..3).fold(warm(cold(LEASE)), |s: Script, p| s.acq(p).fail(p, error));
    refused.grant(0, "a", 1).holds(AVAILABLE).unknown(COVERAGE);
}

#[test]
fn available_counts_the_acquires_that_it_names() {
    let cycle =
        |script: Script, token| script.grant(0, "a", token).rel(0, "a", token).held(0, true);
    let faulted = (1..=5).fold(with(LEASE), cycle).fault_on("pause", "node:0");
    let healed = faulted.fault_off("pause", "node:0");
    let script = cycle(
        healed.named("controller", "phase", r#"{"phase":"healed"}"#),
        6,
    );

    let reason = &script.judge()[AVAILABLE].reason;
    assert!(reason.starts_with("1 of 1 acquire "), "{reason}");
}

#[test]
fn a_situation_without_evidence_is_a_gap() {
    let ended = |end| {
        let name = "renewal".into();
        let script = warm(cold(LEASE)).grant(0, "a", 1);
        mark(script, Milestone::SituationEnded { name, end })
    };

    ended(SituationEnd::Reached).holds(COVERAGE);
    ended(SituationEnd::NotApplicable("no lease".into())).holds(COVERAGE);
    ended(SituationEnd::Gap("no rival".into())).unknown(COVERAGE);
}

#[test]
fn the_audit_must_get_every_lock() {
    let used = warm(cold(LEASE)).grant(0, "a", 1).on("L1").grant(1, "b", 1);
    let audit = mark(used, Milestone::AuditBegan).t(2000);

    let one_lock = audit.grant(2, "c", 2).unknown(COVERAGE);
    one_lock.on("L0").grant(3, "d", 2).holds(COVERAGE);
}
