#![allow(clippy::unwrap_used)]

use fencepost_checker::verdict::{CheckResult, Expected, Step, Verdict};
use fencepost_checker::{checks, exit};
use fencepost_findings::known::KnownFindings;
use fencepost_history::run::Facts;
use fencepost_reports::suite::{
    CLIENT_CRASH, CaseResult, CaseStatus, ClockStep, Delay, Evidence, Failure, Gap, GapKind,
    Results, Tally, Trigger,
};

use super::excuses;
use super::ledger::{Attempt, Ledger, Next, Setting, Violation, is_proof};

const ID: &str = "stale-release";
const KNOWN: &str = "[[finding]]\nsymptom = 'two-holders'\ntriggers = ['expired-lease']";
const TWICE: &str = checks::DOUBLE_HOLDER_SERVICE;
const HANG: &str = checks::RETURNS_IN_TIME;
const SECOND: i64 = 1_000_000_000;

fn ended(status: CaseStatus) -> Attempt {
    let mut outcome = CaseResult::new(ID, String::new(), "release");
    (outcome.status, outcome.evidence) = (status, Some(Tally::default()));
    Attempt::of(outcome)
}

fn violation(check: &str, trigger: Trigger, excuse: Option<&str>) -> Violation {
    let mut result = ended(CaseStatus::Failed).outcome;
    let mut failure = Failure::new(check, "release", String::new(), 10 * SECOND);
    failure.trigger = Some(trigger);
    result.failure = Some(failure);
    Violation {
        result,
        excuse: excuse.map(Into::into),
    }
}

fn showing(violations: &[Violation]) -> Attempt {
    Attempt {
        violations: violations.into(),
        ..ended(CaseStatus::Passed)
    }
}

fn alone(attempt: Attempt) -> Attempt {
    Attempt {
        setting: Setting::Alone,
        ..attempt
    }
}

/// One attempt of each kind that the ledger tells apart.
fn kinds() -> Vec<Attempt> {
    let accepted = violation(TWICE, Trigger::ExpiredLease, None);
    let new = |check, excuse| violation(check, Trigger::Fault, excuse);
    let mut unfinished = showing(&[new(CLIENT_CRASH, None)]);
    unfinished.cut_short();
    let anywhere = [
        ended(CaseStatus::Passed),
        showing(&[new(TWICE, Some("the clock stepped"))]),
        showing(&[new(HANG, Some("the machine was busy"))]),
    ];
    let mut kinds = vec![
        Attempt {
            can_retry: true,
            ..ended(CaseStatus::NotReached)
        },
        showing(std::slice::from_ref(&accepted)),
        showing(&[new(TWICE, None)]),
        unfinished,
        Attempt::not_started(ended(CaseStatus::Error).outcome, String::new()),
        showing(&[new(HANG, None)]),
        Attempt {
            setting: Setting::Replay,
            ..showing(&[accepted, new(checks::FENCE_MONOTONIC, None)])
        },
    ];
    kinds.extend(anywhere.iter().cloned().map(alone));
    kinds.extend(anywhere);
    kinds
}

fn ledger(known: &KnownFindings, attempts: &[&Attempt]) -> Ledger {
    let mut ledger = Ledger::new(known, "redis");
    for attempt in attempts {
        ledger.append((*attempt).clone());
    }
    ledger
}

fn results(case: CaseResult) -> Results {
    let mut results = Results::new(Vec::new(), Facts::default());
    results.cases.push(case);
    results
}

/// Checks every ledger that continues `attempts`, whose result has the failures `before`.
fn extend<'a>(
    known: &KnownFindings,
    kinds: &'a [Attempt],
    attempts: &[&'a Attempt],
    before: &[Failure],
) -> usize {
    let mut count = 0;
    for next in kinds.iter().filter(|_| attempts.len() < 4) {
        let attempts = [attempts, &[next]].concat();
        let result = ledger(known, &attempts).result(ID, None).unwrap();
        let failures: Vec<Failure> = result
            .with_further()
            .flat_map(|r| r.failure.clone())
            .collect();
        assert!(before.iter().all(|f| failures.contains(f)), "{attempts:#?}");
        let code = results(result).exit_code();
        for Violation { result, excuse } in attempts.iter().flat_map(|a| &a.violations) {
            let is_accepted = known.of("redis", result).is_some();
            if excuse.is_none() {
                assert!(
                    failures.contains(result.failure.as_ref().unwrap()),
                    "{attempts:#?}"
                );
                assert!(is_accepted || code == exit::VIOLATED, "{attempts:#?}");
            }
            assert!(
                code != exit::OK || is_accepted || !is_proof(result),
                "{attempts:#?}"
            );
        }
        count += 1 + extend(known, kinds, &attempts, &failures);
    }
    count
}

#[test]
fn no_attempt_removes_a_violation_and_a_pass_needs_each_to_be_accepted() {
    let (known, kinds) = (toml::from_str::<KnownFindings>(KNOWN).unwrap(), kinds());
    let all: usize = (1..=4).map(|length| kinds.len().pow(length)).sum();
    assert_eq!(extend(&known, &kinds, &[], &[]), all);
}

#[test]
fn an_excused_failure_is_decided_by_an_attempt_that_runs_alone() {
    let (known, passed) = (KnownFindings::default(), alone(ended(CaseStatus::Passed)));
    let status = |attempts: &[&Attempt]| ledger(&known, attempts).result(ID, None).unwrap().status;
    for (check, otherwise) in [(HANG, CaseStatus::Passed), (TWICE, CaseStatus::Unknown)] {
        let first = showing(&[violation(check, Trigger::Fault, Some("of noise"))]);
        assert_eq!(ledger(&known, &[&first]).next(ID, None), Some(Next::Alone));
        assert_eq!(status(&[&first]), CaseStatus::Unknown);
        assert_eq!(status(&[&first, &passed]), otherwise);
        assert_eq!(status(&[&first, &alone(first.clone())]), CaseStatus::Failed);
    }
}

#[test]
fn a_test_cannot_pass_by_leaving_a_failed_case_out() {
    let failed = showing(&[violation(TWICE, Trigger::Fault, None)]);
    let mut results = results(ended(CaseStatus::Passed).outcome);
    ledger(&KnownFindings::default(), &[&failed]).guard(&mut results);
    assert_eq!(results.exit_code(), exit::VIOLATED);
}

/// Whether the noise excuses a violation of `name` that lasts from the fourth to the tenth second.
fn is_excused(name: &str, evidence: &Evidence) -> bool {
    let check = CheckResult {
        verdict: Verdict::Violated,
        expected: Expected::NotViolated,
        reason: String::new(),
        evidence: Vec::new(),
        story: vec![Step {
            index: 0,
            time: 4 * SECOND,
            text: String::new(),
        }],
        count: 1,
        exercised: 1,
        applicable: true,
        details: Default::default(),
    };
    let result = violation(name, Trigger::Fault, None).result;
    excuses::of_violation(&result, &check, evidence).is_some()
}

#[test]
fn an_overload_explains_only_a_delay_of_its_own_time_and_length() {
    for (check, start, end, expected) in [
        (HANG, 4, 9, true),
        (HANG, 4, 5, false),
        (HANG, 0, 4, false),
        (TWICE, 4, 9, false),
    ] {
        let mut evidence = Evidence::default();
        evidence.noise.delays = vec![Delay::new(
            start * SECOND..end * SECOND,
            (end - start) * SECOND,
        )];
        assert_eq!(
            is_excused(check, &evidence),
            expected,
            "{check} {start} {end}"
        );
    }
}

#[test]
fn a_clock_step_explains_only_what_it_can_cause() {
    let token = checks::FENCE_MONOTONIC;
    for (check, time, size, expected) in [
        (token, 5, -1, true),
        (token, 5, 1, false),
        (token, 11, -1, false),
        (TWICE, 5, 9, false),
        (HANG, 5, 9, false),
    ] {
        let mut evidence = Evidence::default();
        evidence.noise.clock_steps = vec![ClockStep::new(time * SECOND, size * SECOND)];
        assert_eq!(
            is_excused(check, &evidence),
            expected,
            "{check} {time} {size}"
        );
    }
}

#[test]
fn an_overload_explains_a_lock_that_is_freed_late_but_not_one_that_never_is() {
    let mut evidence = Evidence::default();
    evidence.noise.delays = vec![Delay::new(0..10 * SECOND, 6 * SECOND)];
    assert!(is_excused(checks::FREED_IN_TIME, &evidence));
    evidence.gap = Some(Gap::new(GapKind::Stuck, String::new()));
    assert!(!is_excused(checks::FREED_IN_TIME, &evidence));
}

#[test]
fn a_known_failure_in_another_case_is_new_only_if_it_recurs_alone() {
    let known =
        toml::from_str::<KnownFindings>(&format!("{KNOWN}\nseen_in = ['takeover']")).unwrap();
    let failing = showing(&[violation(TWICE, Trigger::ExpiredLease, None)]);
    for (second, code) in [
        (failing.clone(), exit::VIOLATED),
        (ended(CaseStatus::Passed), exit::OK),
    ] {
        let mut ledger = Ledger::new(&known, "redis");
        ledger.append(failing.clone());
        assert_eq!(ledger.next(ID, None), Some(Next::Alone));
        assert_eq!(ledger.result(ID, None).unwrap().status, CaseStatus::Unknown);
        ledger.append(alone(second));
        assert_eq!(ledger.next(ID, None), None);
        let mut results = Results::new(Vec::new(), Facts::leased("redis"));
        results.cases.extend(ledger.result(ID, None));
        ledger.guard(&mut results);
        assert_eq!(results.exit_code(), code);
        assert!(results.cases[0].known.iter().all(|known| known.by_chance));
    }
}
