//! Inserts correct cycles into histories with a violation. However many there are, the violation
//! must still be found.

use fencepost_checker::verdict::Verdict;
use proptest::prelude::*;

use super::script::{Script, script};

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
        (&["fence-monotonic"], released().grant(1, "b", 1)),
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
    ]
}

fn assert_all_found(gap: Gap) {
    for (number, (checks, history)) in violations(gap).into_iter().enumerate() {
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
fn refuted_suspicions_hide_no_unheld_write() {
    let early = (0..300).fold(script().acq(1), |s, _| s.wr(0, "b", 2, "v", "null").ok(0));

    let s = early.wr(0, "x", 9, "v", "null").ok(0).got(1, "b", 2);

    s.violates("unheld-write");
}
