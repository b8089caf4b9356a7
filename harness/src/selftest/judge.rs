//! Decides whether a finished run of the self-test has found its bug, or has passed.

use std::collections::HashMap;
use std::path::Path;

use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_findings::{CaseResult, Key, Kind, Results};
use fencepost_reports::row::Came;

use super::manifest::Case;
use super::plan::Plan;
use crate::batch;

/// The result of one run. Each text is for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    /// The run showed the symptom of its bug.
    Found(String),
    /// The same, but a finding suggested a fix that is wrong for this bug.
    WrongFix(String),
    /// The run with the bug passed, or failed with another symptom.
    Missed(String),
    /// The correct lock passed.
    Passed,
    /// The correct lock did not pass, or a run with a bug had no verdict.
    Failed(String),
}

impl Judgement {
    pub(super) fn is_found(&self) -> bool {
        matches!(self, Judgement::Found(_) | Judgement::WrongFix(_))
    }

    /// What went wrong, if anything did.
    pub(super) fn problem(&self) -> Option<&str> {
        match self {
            Judgement::Found(_) | Judgement::Passed => None,
            Judgement::WrongFix(why) | Judgement::Missed(why) | Judgement::Failed(why) => Some(why),
        }
    }

    pub(super) fn fails_selftest(&self, may_miss: bool) -> bool {
        let is_allowed = may_miss && matches!(self, Judgement::Missed(_));
        self.problem().is_some() && !is_allowed
    }
}

/// The judgement of each run that has reached its end, by the run's name.
#[derive(Debug, Default)]
pub(crate) struct Judgements(HashMap<String, Judgement>);

impl Judgements {
    /// Judges a run of the batch in `dir`, and returns a line for the user. The row of a run with a
    /// bug is changed, so that the batch counts it as failed only if it fails the self-test.
    pub(crate) fn add(&mut self, plan: &Plan, row: &mut batch::Row, dir: &Path) -> String {
        let name = row.planned.run.clone();
        if row.outcome == Came::Judged(Outcome::Interrupted) {
            return format!("stopped  {name}");
        }

        let bug = plan.bug_of(&row.planned);
        let judgement = match bug {
            Some(bug) => match Results::open(&dir.join(&name)) {
                Ok(results) => judge_bug(bug.case, row, &results.unwrap_or_default()),
                Err(e) => Judgement::Failed(format!("{}; {e}", describe(row))),
            },
            None if row.outcome == Came::Judged(Outcome::AsExpected) => Judgement::Passed,
            None => Judgement::Failed(describe(row)),
        };
        let fails = judgement.fails_selftest(bug.is_some_and(|bug| bug.may_miss()));
        if bug.is_some() {
            restate(row, &judgement, fails);
        }

        let line = match &judgement {
            Judgement::Passed => format!("passed   {name}"),
            Judgement::Found(finding) => format!("found    {name}: {finding}"),
            Judgement::Missed(why) if !fails => format!("missed   {name}: {why}"),
            Judgement::Missed(why) | Judgement::WrongFix(why) | Judgement::Failed(why) => {
                format!("FAILED   {name}: {why}")
            }
        };
        self.0.insert(name, judgement);
        line
    }

    /// The judgements of these runs. A run that was stopped or never began has none.
    pub(super) fn of(&self, runs: &[String]) -> Vec<&Judgement> {
        runs.iter().filter_map(|run| self.0.get(run)).collect()
    }
}

fn judge_bug(case: &Case, row: &batch::Row, results: &Results) -> Judgement {
    if !row.is_measured() {
        return Judgement::Failed(describe(row));
    }
    let is_violated = |check: &String| row.checks.get(check) == Some(&Verdict::Violated);
    if let Some(check) = case.never.iter().find(|check| is_violated(check)) {
        return Judgement::Missed(format!("it violated {check}, which this bug must not"));
    }

    let findings = results.findings();
    let mut failures = findings.iter().flatten();
    let with_symptom = failures.find(|failed| has_symptom(failed, &case.symptoms));
    let shows_symptom = with_symptom.is_some() || case.symptoms.iter().any(is_violated);
    let has_failed = row.outcome == Came::Judged(Outcome::Violated);
    // A scenario that demonstrates a bug passes, so its checks alone decide.
    let may_pass = case.symptoms.is_empty() && row.planned.test.is_none();

    let is_found = (has_failed || may_pass)
        && (shows_symptom || case.symptoms.is_empty())
        && case.flagged.iter().all(is_violated);
    if !is_found {
        return match row.outcome {
            Came::Judged(Outcome::AsExpected) => Judgement::Missed("the lock passed".into()),
            Came::Judged(Outcome::Violated) => {
                Judgement::Missed(format!("it failed with another symptom: {}", row.said()))
            }
            _ => Judgement::Failed(describe(row)),
        };
    }

    let mut suggested = findings
        .iter()
        .filter_map(|cases| cases.first()?.fix.as_ref());
    if let Some(right) = &case.fixes
        && let Some(fix) = suggested.find(|fix| !right.contains(fix))
    {
        return Judgement::WrongFix(format!("a finding suggests the wrong fix `{fix}`"));
    }

    Judgement::Found(with_symptom.map_or_else(
        || {
            let violated = case.flagged.iter().chain(&case.symptoms);
            let violated = violated.filter(|check| is_violated(check));
            Vec::from_iter(violated.map(String::as_str)).join(", ")
        },
        |failed| failed.title(),
    ))
}

/// Symptoms count as one if only the order of events decides which of them shows.
fn has_symptom(failed: &CaseResult, symptoms: &[String]) -> bool {
    let Some(failure) = &failed.failure else {
        return false;
    };
    let shown = Key::of(failure.kind(), &failure.method);
    (symptoms.iter()).any(|name| Key::of(Kind::named(name), &failure.method) == shown)
}

fn describe(row: &batch::Row) -> String {
    format!("{}: {}", row.word(), row.said())
}

/// Gives the row of a run with a bug the outcome of its judgement.
fn restate(row: &mut batch::Row, judgement: &Judgement, fails: bool) {
    match judgement {
        Judgement::Passed | Judgement::Failed(_) => {}
        Judgement::WrongFix(why) | Judgement::Missed(why) if fails => {
            row.outcome = Came::Judged(Outcome::NotSeen);
            row.reason.clone_from(why);
        }
        _ => {
            row.outcome = Came::Judged(Outcome::AsExpected);
            row.reason.clear();
            let miss = judgement.problem();
            (row.undemanded).extend(miss.map(|why| format!("the bug was missed, because {why}")));
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use fencepost_findings::{CaseStatus, Failure};

    use super::*;
    use crate::batch::Planned;

    /// Judges the runs whose names end with each key as its value says.
    pub(in crate::selftest) fn judged(plan: &Plan, endings: &[(&str, Judgement)]) -> Judgements {
        let mut judgements = Judgements::default();
        for run in &plan.runs {
            if let Some((_, judgement)) = endings.iter().find(|(end, _)| run.run.ends_with(end)) {
                judgements.0.insert(run.run.clone(), judgement.clone());
            }
        }
        judgements
    }

    /// Judges a test that has violated `check`, and has suggested `fix`.
    fn after(case: &Case, check: &str, fix: Option<&str>) -> Judgement {
        let mut failed = CaseResult::new("release", String::new(), "release");
        failed.status = CaseStatus::Failed;
        failed.failure = Some(Failure::new(check, "release", String::new(), 0));
        failed.fix = fix.map(Into::into);
        let results = Results {
            cases: vec![failed],
            ..Results::default()
        };
        let row = fencepost_reports::row_of(&Planned::default(), &results, None);
        judge_bug(case, &row, &results)
    }

    fn two_holders() -> Case {
        Case {
            symptoms: vec!["two-holders".into()],
            fixes: Some(vec!["atomic-release".into()]),
            ..Case::default()
        }
    }

    #[test]
    fn another_symptom_is_a_miss() {
        let case = two_holders();

        assert!(after(&case, "double-holder.service", None).is_found());
        assert!(after(&case, "owner-only", None).is_found());
        assert!(matches!(
            after(&case, "available", None),
            Judgement::Missed(_)
        ));
    }

    #[test]
    fn a_wrong_fix_fails_the_selftest() {
        let fails = |fix| after(&two_holders(), "owner-only", Some(fix)).fails_selftest(true);

        assert!(fails("look-again"));
        assert!(!fails("atomic-release"));
    }

    #[test]
    fn every_flagged_check_must_be_violated() {
        let mut case = Case {
            flagged: vec!["fair".into()],
            ..Case::default()
        };
        assert_eq!(after(&case, "fair", None), Judgement::Found("fair".into()));

        case.flagged.push("herd".into());
        assert!(!after(&case, "fair", None).is_found());
    }

    #[test]
    fn a_harness_failure_is_no_miss() {
        let outcome = Came::Judged(Outcome::HarnessFailure);
        let row = batch::Row::new(&Planned::default(), outcome, "no server");

        let judgement = judge_bug(&two_holders(), &row, &Results::default());

        assert!(judgement.fails_selftest(true), "{judgement:?}");
    }
}
