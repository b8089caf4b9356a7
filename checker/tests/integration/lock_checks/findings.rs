//! Tests which violation a check reports if it finds several, and how it describes it. The file
//! also has helpers with which other tests read a check's result.

use fencepost_checker::checks::{CHECKS, Finding, Findings, result_names};
use fencepost_checker::judge::Live;
use fencepost_checker::verdict::CheckResult;
use fencepost_history::Stamp;

use super::script::{Script, script};

pub fn answer(s: &Script, check: &str) -> CheckResult {
    s.judge().remove(check).unwrap()
}

/// Whether a step of the trace contains these words.
pub fn tells(r: &CheckResult, words: &str) -> bool {
    r.story.iter().any(|step| step.text.contains(words))
}

/// The first finding that a check reports during the run.
pub fn told_live(s: &Script, check: &str) -> Option<Finding> {
    let mut live = Live::new(&s.facts);
    let mut told = s.events.iter().filter_map(|e| live.push(e));
    told.find(|c| c.check == check).map(|c| c.finding)
}

#[test]
fn the_finding_with_the_least_evidence_is_told_and_the_earliest_of_equals() {
    let mut all = Findings::default();
    for (name, events) in [("long", 3), ("short", 2), ("as short", 2), ("longer", 4)] {
        let stamps = (0..events).map(|index| Stamp { index, time: 0 });
        all.add(stamps.fold(Finding::new(name.into()), Finding::cite));
    }
    assert_eq!((all.count, &*all.told("")[0].1.reason), (4, "short"));
}

#[test]
fn a_story_says_how_the_first_hold_ended() {
    // The worker need not consider this lease expired before 986 ms.
    let at = |ms| script().grant(0, "a", 1).t(ms);
    let released = |ms| at(ms).rel(0, "a", 1).held(0, true);
    let passes = "earliest possible expiry of the lease of worker 0";
    for (s, words) in [
        (at(500), passes),
        (released(986), "worker 0 releases lock \"L0\""),
        (released(987), passes),
        (
            at(500).lost(0, "a", 1, 400),
            "worker 0 reports that it lost lock \"L0\"",
        ),
        (
            at(510).renewed(0, "a", 1, "true", 500),
            "renews its lease until at least 1.484 s",
        ),
    ] {
        let s = s.t(2000).grant(1, "b", 2).wr(0, "a", 1, "v", "null").ok(0);
        let r = answer(&s, "lease-overrun");
        assert!(tells(&r, words), "{words}: {:?}", r.story);
    }
}

#[test]
fn whatever_a_verdict_names_may_be_expected() {
    let mut names: Vec<_> = result_names().collect();
    names.sort_unstable();
    assert!(names.len() > CHECKS.len());
    assert_eq!(names, script().judge().into_keys().collect::<Vec<_>>());
}
