//! Tests the checks during a run. They must report only violations that no later event can refute.

use fencepost_checker::judge::{Certain, Live};
use fencepost_checker::verdict::Verdict;

use super::script::{Script, script, with};
use super::simulation::{Bug, facts, history, verdicts};

/// Every live finding, with the number of events before it.
fn told(s: &Script) -> Vec<(usize, Certain)> {
    let mut live = Live::new(&s.facts);
    let mut told = Vec::new();
    for (n, event) in s.events.iter().enumerate() {
        told.extend(live.push(event).map(|c| (n + 1, c)));
    }
    told
}

fn names(told: &[(usize, Certain)]) -> Vec<&'static str> {
    told.iter().map(|(_, c)| c.check).collect()
}

/// Two clients are granted the lock within one lease.
fn twice() -> Script {
    script().grant(0, "a", 1).t(500).grant(1, "b", 2).t(700)
}

#[test]
fn a_double_grant_is_told_once_both_showed_that_they_noticed_no_loss() {
    assert!(told(&twice()).is_empty());
    assert!(told(&twice().claims(0, "a", 1, 600)).is_empty());
    let both = twice().claims(0, "a", 1, 600).claims(1, "b", 2, 600);
    let told = told(&both.claims(0, "a", 1, 650).claims(1, "b", 2, 650));
    let [(at, certain)] = &told[..] else {
        panic!("{told:?}")
    };
    assert_eq!((*at, certain.check), (6, "double-holder.service"));
    assert!(certain.is_unexpected());
    assert_eq!(certain.finding.evidence, [0, 1, 2, 3]);
    assert_eq!(certain.finding.story.len(), 3, "{:?}", certain.finding);
}

#[test]
fn a_loss_noticed_before_takes_a_double_grant_back() {
    let s = twice().lost(0, "a", 1, 400).claims(1, "b", 2, 600);
    assert!(told(&s).is_empty());
    s.clean();
}

#[test]
fn what_the_facts_silence_is_not_told() {
    let store = r#"{"system":{"fence":true},"store":{"faulted":true}}"#;
    let stale = |s: Script| s.writes(1, 34, "v2").writes(0, 33, "v1");
    let is_told = |s: Script| names(&told(&stale(s))).contains(&"stale-fence-accepted");
    assert!(!is_told(with(store)));
    assert!(!is_told(with(r#"{"mode":"shared"}"#)));
    assert!(is_told(with("{}")));
}

#[test]
fn what_is_expected_is_told_and_does_not_end_the_run() {
    let run = r#"{"system":{"lease":true,"fence":true},"lease":{"ttl_ms":1000},
        "expect":{"fence-monotonic":"violated","owner-only":"any"}}"#;
    let s = with(run).grant(0, "a", 2).rel(0, "a", 2).held(0, true);
    let s = s.grant(1, "b", 1).rel(0, "a", 2).held(0, true);
    let told = told(&s);
    assert_eq!(names(&told), ["fence-monotonic", "owner-only"]);
    assert!(told.iter().all(|(_, c)| !c.is_unexpected()));
}

#[test]
fn the_whole_stands_for_its_classes_where_no_class_is_named() {
    let service = |expect: &str| {
        let mut s = twice().claims(0, "a", 1, 600).claims(1, "b", 2, 600);
        s.facts.expect = serde_json::from_str(expect).unwrap();
        told(&s)[0].1.is_unexpected()
    };
    assert!(service("{}"));
    assert!(service(r#"{"double-holder":"holds"}"#));
    assert!(!service(r#"{"double-holder":"violated"}"#));
    assert!(service(
        r#"{"double-holder":"violated","double-holder.client":"violated"}"#
    ));
    assert!(!service(r#"{"double-holder.service":"any"}"#));
}

/// Every live finding must be in the final verdict, in random runs of correct and buggy services.
#[test]
fn nothing_is_told_that_the_verdict_does_not_say() {
    let mut sure = 0;
    let bugs = [
        Bug::None,
        Bug::Grants,
        Bug::Short,
        Bug::Fence,
        Bug::Release,
        Bug::Revive,
    ];
    let seeds = fencepost_testkit::cases(10);
    for bug in bugs {
        for seed in 1..=seeds {
            let events = history(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15), bug, 60);
            let mut live = Live::new(&facts());
            let told: Vec<Certain> = events.iter().filter_map(|e| live.push(e)).collect();
            let verdict = verdicts(&events);
            for c in told {
                let r = &verdict[c.check];
                assert_eq!(r.verdict, Verdict::Violated, "{bug:?} {seed} {c:?}");
                sure += usize::from(bug != Bug::None);
            }
        }
    }
    assert!(sure as u64 > seeds * 5 / 4, "{sure}");
}
