//! Inserts correct cycles into histories with a violation. However many there are, the violation
//! must still be found.

use fencepost_checker::checks::{CHECKS, COVERAGE};
use fencepost_checker::verdict::Verdict;
use fencepost_history::EventType;
use proptest::prelude::*;

use super::asking::Asking;
use super::own_store::rejected_write;
use super::script::{Script, fifo, script, with};

/// The correct cycles between the cause of a violation and its proof.
#[derive(Clone, Copy, Debug)]
struct Gap {
    same_lock: u64,
    other_lock: u64,
}

impl Gap {
    fn insert(self, s: Script) -> Script {
        let cycle = |s: Script, n: u64| {
            let (owner, fence) = (format!("filler-{n}"), 1000 + n);
            let granted = s.acq(7).got(7, &owner, fence);
            granted.rel(7, &owner, fence).held(7, true)
        };
        let s = (0..self.other_lock).fold(s.on("other"), cycle);
        (0..self.same_lock).fold(s.on("L0"), cycle)
    }

    /// The same number of cycles, for a history in which the lock is taken.
    fn elsewhere(self) -> Gap {
        Gap {
            same_lock: 0,
            other_lock: self.same_lock + self.other_lock,
        }
    }
}

/// A has lost its lock, and B has held it.
fn taken_over() -> Script {
    let lost = script().grant(0, "a", 1).t(1100).lost(0, "a", 1, 1100);
    lost.grant(1, "b", 2).rel(1, "b", 2).held(1, true)
}

/// Histories that violate the named checks.
fn violations(gap: Gap) -> Vec<(&'static [&'static str], Script)> {
    let old = || gap.insert(taken_over());
    let released = || gap.insert(script().grant(0, "a", 1).rel(0, "a", 1).held(0, true));
    let written = script().grant(0, "a", 1).wr(0, "a", 1, "v1", "null").ok(0);
    let written = gap.insert(written.rel(0, "a", 1).held(0, true));
    let unknown_write = (script().grant(0, "a", 1).wr(0, "a", 1, "late", "null")).info(0);

    vec![
        (
            &["lease-overrun", "double-holder.client"],
            old().wr(0, "a", 1, "v", "null").ok(0),
        ),
        (
            &["lease-overrun"],
            gap.insert(taken_over().wr(0, "a", 1, "v", "null")).ok(0),
        ),
        (
            &["lease-overrun"],
            (gap.insert(unknown_write.t(1100)).grant(1, "b", 1 << 40))
                .log("write", "b", 1 << 40, "new", true)
                .log("write", "a", 1, "late", false),
        ),
        (
            &["double-holder.client"],
            old().t(1200).claims(0, "a", 1, 1200),
        ),
        (&["owner-only"], old().rel(0, "a", 1).held(0, true)),
        (
            &["owner-only"],
            gap.insert(taken_over().rel(0, "a", 1)).held(0, true),
        ),
        (&["owner-only"], released().rel(0, "a", 1).held(0, true)),
        (&["owner-only"], released().rel(0, "x", 9).held(0, true)),
        (
            &["unheld-write"],
            released().wr(0, "x", 9, "v", "null").ok(0),
        ),
        (
            &["fence-monotonic", "linearizable"],
            released().grant(1, "b", 1),
        ),
        (
            &["stale-fence-accepted"],
            (gap.insert(taken_over().writes(1, 2, "new"))).writes(0, 1, "old"),
        ),
        (
            &["fence-monotonic"],
            (gap.insert(
                script()
                    .acq(1)
                    .grant(0, "a", 1)
                    .rel(0, "a", 1)
                    .held(0, true),
            ))
            .got(1, "b", 1),
        ),
        (
            &["double-holder.service"],
            gap.insert(script().grant(0, "a", 1)).grant(1, "b", 1 << 40),
        ),
        (
            &["lost-update"],
            (written
                .grant(1, "b", 1 << 40)
                .wr(1, "b", 1 << 40, "v2", "null"))
            .ok(1),
        ),
        (
            &["rejected-write"],
            gap.insert(rejected_write(taken_over().own_store()))
                .reads(1, 2, "old"),
        ),
        (
            &["holder-rejected"],
            rejected_write(
                gap.elsewhere()
                    .insert(script().own_store().grant(0, "a", 1)),
            ),
        ),
    ]
}

fn reports(s: Script, process: u64, what: &str) -> Script {
    s.named(
        &format!("w{process}"),
        what,
        &format!(r#"{{"process":{process}}}"#),
    )
}

fn queued(s: Script, process: u64) -> Script {
    reports(s.acq(process), process, "queued")
}

/// Histories in which the lock is held or awaited from the cause until the proof.
fn violations_while_taken(gap: Gap) -> Vec<(&'static [&'static str], Script)> {
    const HIGH: u64 = 1 << 40;
    let held = |s: Script| (gap.elsewhere()).insert(gap.insert(s).grant(0, "a", HIGH));
    let later = |s: Script| gap.elsewhere().insert(s);

    let overtaken = later(queued(held(fifo()), 1)).gives_back(0, "a", HIGH);
    let overtaken = (overtaken.grant(2, "c", HIGH + 1)).gives_back(2, "c", HIGH + 1);
    let waiters = queued(queued(later(fifo()).grant(0, "a", HIGH), 1), 2);
    let herd = (0..4).fold(later(waiters), |s, _| reports(s, 2, "woken"));
    let circle = held(script()).on("L1").grant(1, "b", 1).t(20).waits(0, 300);
    let circle = later(circle.on("L0").waits(1, 300));
    let reentrant = with(r#"{"system":{"lease":true,"reentrant":true}}"#);
    let down = gap.insert(script()).t(100).fault_on("cut", "node:0");
    let down = down.fault_off("cut", "node:0").t(1000).phase("healed");
    let exit = r#"{"node":"node:1","reason":"exit status: 1"}"#;
    let ping = r#"{"grants":[],"after":{"index":1,"time":8000000000}}"#;
    let unanswered = later(script().acq(1)).t(9000).named("w1", "claims", ping);
    let hung = "overdue: no response within 5000 ms";

    vec![
        (
            &["revoked-early"],
            held(script())
                .t(500)
                .lost_for(0, "a", HIGH, 500, "not-held"),
        ),
        (
            &["lost-early", "usable"],
            later(held(script()).t(400).lost(0, "a", HIGH, 400)).gives_back(0, "a", HIGH),
        ),
        (
            &["freed-in-time"],
            later(held(script()).t(1000).exits(0)).tries(1, 3100, "busy"),
        ),
        (&["fair"], overtaken.got(1, "b", HIGH + 2)),
        (&["herd"], herd),
        (&["deadlock"], circle.on("L1").t(330).fail(0, "busy")),
        (&["reentrant"], held(reentrant).tries(0, 10, "busy")),
        (&["available"], down.tries(1, 12_000, "down").phase("drain")),
        (
            &["servers-run-on"],
            later(with(r#"{"nodes":3}"#).named("n1", "exit", exit)),
        ),
        (
            &["returns-in-time"],
            unanswered.done(1, EventType::Info, "null", Some(hung)),
        ),
    ]
}

fn all_violations(gap: Gap) -> impl Iterator<Item = (&'static [&'static str], Script)> {
    violations(gap)
        .into_iter()
        .chain(violations_while_taken(gap))
}

#[test]
fn every_check_has_a_history() {
    let gap = Gap {
        same_lock: 0,
        other_lock: 0,
    };
    let covered = Vec::from_iter(all_violations(gap).flat_map(|(checks, _)| checks));

    for check in CHECKS.iter().filter(|check| check.name != COVERAGE) {
        let is_covered = covered.iter().any(|name| name.starts_with(check.name));
        assert!(is_covered, "{}", check.name);
    }
}

fn assert_all_found(gap: Gap) {
    for (number, (checks, history)) in all_violations(gap).enumerate() {
        let results = history.judge();
        for check in checks {
            let verdict = results[*check].verdict;
            assert_eq!(verdict, Verdict::Violated, "{number}: {check}, {gap:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(fencepost_testkit::proptest_cases(12)))]

    #[test]
    fn correct_cycles_hide_no_violation(same_lock in 0..300u64, other_lock in 0..300u64) {
        assert_all_found(Gap { same_lock, other_lock });
    }
}

#[test]
fn thousands_of_correct_cycles_hide_no_violation() {
    assert_all_found(Gap {
        same_lock: 4200,
        other_lock: 0,
    });
}

#[test]
fn a_rival_is_found_behind_many_grants_that_do_not_conflict() {
    let read = |s: Script, process: u64, fence: u64| {
        (s.acq_mode(process, "shared")).got(process, &format!("reader-{fence}"), fence)
    };
    let expired = read(script(), 0, 1).t(1100);
    let written = expired.grant(1, "b", 2).rel(1, "b", 2).held(1, true);

    let s = (3..200).fold(written, |s, fence| {
        (read(s, 2, fence).rel(2, &format!("reader-{fence}"), fence)).held(2, true)
    });

    s.rel(0, "reader-1", 1).held(0, true).violates("owner-only");
}

#[test]
fn a_late_report_of_a_loss_withdraws_any_number_of_suspicions() {
    let rivals = (2..400).fold(script().grant(0, "a", 1).t(500), |s, fence| {
        let owner = format!("rival-{fence}");
        s.grant(1, &owner, fence).gives_back(1, &owner, fence)
    });

    assert_eq!(rivals.lost(0, "a", 1, 0).found("double-holder.service"), 0);
}

#[test]
fn refuted_suspicions_hide_no_unheld_write() {
    let early = (0..300).fold(script().acq(1), |s, _| s.wr(0, "b", 2, "v", "null").ok(0));

    let s = early.wr(0, "x", 9, "v", "null").ok(0).got(1, "b", 2);

    s.violates("unheld-write");
}
