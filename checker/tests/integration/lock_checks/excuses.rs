//! Tests that a fault excuses only the violations that it can have caused.

use fencepost_checker::judge::{Live, judge};
use fencepost_checker::verdict::{Excuse, Outcome, Verdict, VerdictFile};
use fencepost_history::json::write_event;
use serde_json::json;

use super::script::{Script, with};
use super::simulation::Rng;

const TWICE: &str = "double-holder.service";
const TOKENS: &str = "fence-monotonic";

/// A system that promises neither durability nor synchronous replication.
fn weak() -> Script {
    with(r#"{"system":{"lease":true,"fence":true,"asynchronous":true},"lease":{"ttl_ms":1000}}"#)
}

fn verdict(s: &Script, excuses: &[Excuse]) -> VerdictFile {
    let dir = tempfile::tempdir().unwrap();
    let mut run = json!(s.facts);
    run["rules"]["excuses"] = json!(excuses);
    let mut history = Vec::new();
    s.events.iter().for_each(|e| write_event(&mut history, e));
    std::fs::write(dir.path().join("run.json"), run.to_string()).unwrap();
    std::fs::write(dir.path().join("history.jsonl"), history).unwrap();
    judge(dir.path()).unwrap()
}

fn passes(s: &Script) -> bool {
    verdict(s, Excuse::ALL).outcome == Outcome::AsExpected
}

fn brief(s: Script, kind: &str) -> Script {
    s.fault_on(kind, "node:0").fault_off(kind, "node:0")
}

fn leads(s: Script, node: u32) -> Script {
    let leader = format!(r#"{{"node":"node:{node}"}}"#);
    s.named("controller", "leader", &leader)
}

fn cycle(s: Script, p: u64, owner: &str, fence: u64) -> Script {
    s.grant(p, owner, fence).rel(p, owner, fence).held(p, true)
}

/// A crash loses the grant of A, and resets the tokens.
fn forgotten(s: Script) -> Script {
    let crashed = brief(leads(s, 0).t(1).grant(0, "a", 7), "kill");
    crashed.t(100).grant(1, "b", 1)
}

#[test]
fn a_crash_excuses_what_it_lost_and_the_verdict_names_it() {
    let v = verdict(&forgotten(weak()), Excuse::ALL);
    assert_eq!(v.outcome, Outcome::AsExpected, "{}", v.reason);
    for check in [TWICE, TOKENS, "linearizable"] {
        let result = &v.checks[check];
        assert_eq!(result.verdict, Verdict::Violated);
        let [excused] = result.details.excused.as_slice() else {
            panic!("{check}: {:?}", result.details);
        };
        assert_eq!((excused.excuse, excused.count), (Excuse::Crash, 1));
        assert_eq!(excused.fault.id, "f1");
    }
}

#[test]
fn nothing_is_excused_unless_the_run_allows_it_and_the_system_does_not_promise_better() {
    let v = verdict(&forgotten(weak()), &[]);
    assert_eq!(v.outcome, Outcome::Violated);
    assert!(v.checks[TWICE].details.excused.is_empty());
    let mut durable = weak();
    durable.facts.system.durable = true;
    assert!(!passes(&forgotten(durable)));
}

#[test]
fn a_grant_while_every_server_is_dead_has_no_excuse() {
    let with_servers = |nodes| {
        let mut s = weak();
        s.facts.nodes = Some(nodes);
        let dead = s.t(1).grant(0, "a", 1).fault_on("kill", "node:0");
        dead.t(100).grant(1, "b", 2).fault_off("kill", "node:0")
    };
    let is_excused = |s: Script| verdict(&s, Excuse::ALL).checks[TWICE].details.all_excused;
    assert!(!is_excused(with_servers(1)));
    assert!(is_excused(with_servers(2)));
}

#[test]
fn an_excused_violation_hides_no_other() {
    let twice = forgotten(weak()).t(200).grant(2, "c", 2);
    let result = &verdict(&twice, Excuse::ALL).checks[TWICE];
    assert_eq!((result.count, result.details.excused[0].count), (3, 2));
    assert!(!result.as_expected() && result.details.grants[0].fence == Some(1));
    let freed = forgotten(weak()).rel(1, "b", 1).held(1, true).t(2000);
    let lower = cycle(cycle(freed, 1, "c", 5).t(2100), 2, "d", 4);
    let v = verdict(&lower, Excuse::ALL);
    assert!(
        v.reason
            .contains("token 4, which is not higher than token 5")
    );
}

#[test]
fn fail_fast_stops_only_without_an_excuse() {
    let s = forgotten(weak());
    let stops = |excuses: &[Excuse]| {
        let mut run = s.facts.clone();
        run.rules.excuses = excuses.to_vec();
        let mut live = Live::new(&run);
        s.events.iter().any(|e| live.push(e).is_some())
    };
    assert!(stops(&[]) && !stops(Excuse::ALL));
}

#[test]
fn a_partition_excuses_only_if_another_server_took_over() {
    let cut = || leads(weak(), 0).t(1).fault_on("cut", "node:0");
    let twice = |s: Script, ms| s.t(ms).grant(0, "a", 1).grant(1, "b", 2);
    assert!(passes(&leads(twice(cut(), 10), 1)));
    let v = verdict(&twice(cut(), 10), Excuse::ALL);
    assert_eq!(v.outcome, Outcome::Violated);
    assert!(v.warnings[0].contains("ended before another leader took over"));
    let healed = || leads(cut(), 1).fault_off("cut", "node:0");
    assert!(!passes(&twice(healed(), 4000)));
    let both = r#"{"node":null,"claimants":["node:0","node:1"]}"#;
    let split = twice(healed().named("controller", "leader", both), 4000);
    assert!(passes(&split));
    let warnings = verdict(&split, &[]).warnings;
    assert!(warnings[0].starts_with("node:0 and node:1 both claim to lead"));
}

#[test]
fn a_clock_jump_excuses_an_early_expiry_but_no_lower_token() {
    let jumped = || brief(weak().grant(0, "a", 7), "clock").t(100);
    assert!(passes(&jumped().grant(1, "b", 8)));
    let revoked = jumped().lost_for(0, "a", 7, 100, "not-held");
    assert!(passes(&revoked.grant(1, "b", 8).violates("revoked-early")));
    assert!(!passes(&jumped().grant(1, "b", 6)));
}

/// Ten rounds, some with a fault in which the system may lose a grant and its tokens. Round
/// `broken` also has a bug, before its fault.
fn history(seed: u64, broken: Option<i64>) -> Script {
    let mut rng = Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    let (mut s, mut leader, mut token) = (leads(weak(), 0), 0, 100_u64);
    for round in 0..10 {
        let start = 1 + round * 6000;
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| format!("{name}{round}"));
        s = s.t(start).grant(0, &a, token + 2);
        let (bug, delay) = (rng.up_to(3), 5 + rng.up_to(900));
        s = match (broken == Some(round), bug) {
            (true, 0) => cycle(s.t(start + delay), 1, &b, token + 3),
            (true, 1) => cycle(s.t(start + 1000), 1, &b, token + 1),
            (true, _) => (s.t(start + delay)).lost_for(0, &a, token + 2, start + 3, "not-held"),
            (false, _) => s.rel(0, &a, token + 2).held(0, true),
        };
        token += 4;
        s = s.t(start + 1100).grant(2, &c, token);
        let kind = ["kill", "cut", "pause", "clock", "disk"][rng.up_to(5) as usize];
        s = brief(s, kind);
        let fails_over = matches!(kind, "cut" | "pause") && rng.one_in(2);
        if fails_over {
            leader = (leader + 1) % 3;
            s = leads(s, leader);
        }
        if kind == "kill" || fails_over {
            token = 1 + rng.up_to(token as i64 - 1) as u64;
        } else {
            s = s.rel(2, &c, token).held(2, true);
            token += 1;
        }
        s = cycle(s.t(start + 1200), 3, &d, token);
    }
    s
}

#[test]
fn a_bug_that_no_fault_explains_never_passes() {
    let mut excused = 0;
    let seeds = fencepost_testkit::cases(30);
    for seed in 0..seeds {
        let legal = verdict(&history(seed, None), Excuse::ALL);
        assert_eq!(
            legal.outcome,
            Outcome::AsExpected,
            "{seed}: {}",
            legal.reason
        );
        excused += legal.checks[TWICE].details.excused.len();
        let broken = verdict(&history(seed, Some(seed as i64 % 10)), Excuse::ALL);
        assert_eq!(broken.outcome, Outcome::Violated, "seed {seed}");
    }
    assert!(excused as u64 > seeds, "only {excused} faults lost a grant");
}

#[test]
fn a_health_check_excuses_a_lost_session_but_not_a_second_holder() {
    let held = |lock_delay_ms| {
        let mut s = with(r#"{"system":{"lease":true},"lease":{"ttl_ms":1000}}"#);
        s.facts.system.lock_delay_ms = lock_delay_ms;
        s.grant(0, "a", 1)
    };
    let lost = |s: Script| s.t(300).lost_for(0, "a", 1, 300, "not-held");
    let fails = |s: Script| verdict(&s, &[Excuse::HealthCheck]).outcome == Outcome::Violated;
    assert!(!fails(lost(brief(held(5000), "cut"))));
    assert!(fails(lost(held(5000))));
    assert!(fails(lost(brief(held(100), "cut"))));
    assert!(fails(lost(brief(held(5000), "cut").grant(1, "b", 2))));
}

/// A and B both read nothing and write. A's write returns at `written_ms`, during its pause.
fn lost_update(granted_again_ms: i64, written_ms: i64) -> Script {
    let unfenced = with(r#"{"system":{"lease":true,"durable":true},"lease":{"ttl_ms":1000}}"#);
    let paused = unfenced.t(1).grant(0, "a", 1).fault_on("pause", "worker:0");
    let rival = paused.t(granted_again_ms).grant(1, "b", 2);
    let overwritten = rival.wr(1, "b", 2, "v", "null").ok(1).t(written_ms);
    let healed = overwritten.fault_off("pause", "worker:0");
    healed.wr(0, "a", 1, "w", "null").ok(0)
}

#[test]
fn only_a_late_write_excuses_a_lost_update() {
    let is_excused = |script: Script| {
        let verdict = verdict(&script, &[Excuse::LateWrite]);
        verdict.checks["lost-update"].details.all_excused
    };

    assert!(is_excused(lost_update(1100, 1200)));
    assert!(!is_excused(lost_update(100, 200)));
}

#[test]
fn a_rule_tolerates_a_lost_update_only_after_an_expiry() {
    let is_tolerated = |mut script: Script, has_rule: bool| {
        script.facts.rules.tolerates_late_writes = has_rule;
        let check = &verdict(&script, &[]).checks["lost-update"];
        assert_eq!(check.verdict, Verdict::Violated);
        check.as_expected()
    };
    let held = with(r#"{"system":{"lease":true},"lease":{"ttl_ms":1000}}"#).grant(0, "a", 1);
    let written = held.t(10).wr(0, "a", 1, "v", "null").ok(0);
    let within_lease = written.t(20).wr(0, "a", 1, "w", "null").ok(0);

    assert!(is_tolerated(lost_update(1100, 1200), true));
    assert!(!is_tolerated(lost_update(1100, 1200), false));
    assert!(!is_tolerated(within_lease, true));
}
