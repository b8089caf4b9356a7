//! Derives the result of each self-test case from the judgements of its runs.

use std::path::Path;

use fencepost_checker::verdict::Verdict;
use fencepost_history::{EventType, Process, Reader};
use fencepost_reports::suite::Results;
use serde::Serialize;

use super::judge::{Judgement, Judgements};
use super::plan::{Plan, PlannedCase, Selected};
use crate::batch::folder;

/// The result of one case in one part.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    pub part: String,
    pub ids: Vec<String>,
    pub name: String,
    #[serde(rename = "mistake")]
    pub about: String,
    /// The client, service or scenario that has the bug.
    #[serde(rename = "by")]
    pub lock: String,
    /// The checks that must all be violated.
    pub flagged: Vec<String>,
    /// The symptoms of which one must show.
    pub symptoms: Vec<String>,
    pub state: State,
    /// Why the case is not proven.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// The number of buggy runs in which the bug was detected, out of `runs`.
    pub caught: usize,
    pub runs: usize,
    /// The number of runs of the correct version that passed, out of `twins`.
    pub clean: usize,
    pub twins: usize,
    /// The folders of the runs with the bug.
    pub with: Vec<String>,
    /// The folders of the runs of the correct version.
    pub without: Vec<String>,
    /// The median time, over all seeds, until the first check in `flagged` detected the bug.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub found: Option<Found>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Proven,
    Failed,
    /// The bug was missed, and the manifest allows that.
    Missed,
    /// The case cannot run on this machine, or the self-test was stopped before its end.
    Skipped,
}

/// The time from a run's first operation to the event that proved the violation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Found {
    pub seconds: f64,
    /// The number of operations that were invoked until the violation was proven.
    pub operations: u64,
}

/// Builds the result of each planned case. The folders of its runs are in `dir`.
pub(crate) fn rows(plan: &Plan, judgements: &Judgements, dir: &Path) -> Vec<Row> {
    Vec::from_iter(plan.cases.iter().map(|case| row(case, judgements, dir)))
}

fn row(planned: &PlannedCase, judgements: &Judgements, dir: &Path) -> Row {
    let Selected { part, entry, case } = planned.selected;
    let (buggy, correct) = (
        judgements.of(&planned.with),
        judgements.of(&planned.without),
    );
    let (state, why) = state(planned, &[&buggy[..], &correct[..]].concat());

    let folders = planned.with.iter().map(|run| dir.join(run));
    let mut times = Vec::from_iter(folders.filter_map(|run| found(&run, case.flagged.first()?)));
    times.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));

    Row {
        part: part.name.clone(),
        ids: entry.ids.clone(),
        name: entry.name.clone(),
        about: entry.about.clone(),
        lock: case.lock.clone(),
        flagged: case.flagged.clone(),
        symptoms: case.symptoms.clone(),
        state,
        why: why.into(),
        caught: buggy.iter().filter(|run| run.is_found()).count(),
        runs: planned.with.len(),
        clean: correct.iter().filter(|run| run.problem().is_none()).count(),
        twins: planned.without.len(),
        with: planned.with.clone(),
        without: planned.without.clone(),
        found: times.get(times.len() / 2).copied(),
    }
}

/// The state of a case whose runs have these judgements, and the reason for it.
fn state<'a>(case: &'a PlannedCase, runs: &[&'a Judgement]) -> (State, &'a str) {
    if let Some(why) = &case.lacks {
        return (State::Skipped, why.as_str());
    }

    let may_miss = case.selected.may_miss();
    if let Some(failed) = runs.iter().find(|run| run.fails_selftest(may_miss)) {
        return (State::Failed, failed.problem().unwrap_or_default());
    }
    if runs.len() < case.with.len() + case.without.len() {
        return (State::Skipped, "the self-test was stopped");
    }
    match runs.iter().find_map(|run| run.problem()) {
        Some(why) => (State::Missed, why),
        None => (State::Proven, ""),
    }
}

/// Finds when a check's evidence was complete. Returns `None` if the check was not violated or the
/// folder cannot be read.
fn found(run: &Path, check: &str) -> Option<Found> {
    // A test also lists a violation that it saw while it recorded the client's requests.
    let cases = Results::read(run).map_or(Vec::new(), |results| results.cases);
    let mut failed = cases.iter().filter(|case| case.failure.is_some());
    let case = failed.find_map(|case| case.dir(run));
    let run = case.as_deref().unwrap_or(run);
    let verdict = folder::verdict(run).ok()?;
    let result = verdict.checks.get(check)?;
    // A violation that shows only in the store's log counts as found at the end of the run.
    let last = result.evidence.last().copied().unwrap_or(u64::MAX);
    if result.verdict != Verdict::Violated {
        return None;
    }
    let (mut began, mut operations, mut ns) = (None, 0, 0);
    for record in Reader::open(&run.join("history.jsonl")).ok()? {
        let event = record.ok()?.event;
        if event.kind == EventType::Invoke && matches!(event.process, Process::Client(_)) {
            began.get_or_insert(event.time);
            operations += 1;
        }
        ns = event.time - began.unwrap_or(event.time);
        if event.index >= last {
            break;
        }
    }
    Some(Found {
        seconds: (ns as f64 / 1e8).round() / 10.0,
        operations,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selftest::judge::tests::judged;
    use crate::selftest::plan::tests::planned;

    #[test]
    fn a_violation_is_timed_even_if_its_test_lists_further_cases() -> std::io::Result<()> {
        use fencepost_reports::suite::{CaseResult, Failure, RESULTS_FILE};
        use serde_json::json;

        let dir = tempfile::tempdir()?;
        let save = |name: &str, text: String| std::fs::write(dir.path().join(name), text);
        let mut failed = CaseResult::new("acquire", String::new(), "acquire");
        failed.folder = Some("case".into());
        failed.failure = Some(Failure::new("owner-only", "acquire", String::new(), 0));
        let mut results = Results::new(Vec::new(), Default::default());
        results.cases = vec![CaseResult::new("wait", String::new(), "wait"), failed];
        let check = json!({"verdict": "violated", "expected": "any", "reason": "", "evidence": []});
        let verdict = json!({"format": 1, "outcome": "violated", "exit_code": 1, "reason": "",
                             "events": 0, "checks": {"owner-only": check}});
        std::fs::create_dir(dir.path().join("case"))?;
        save(RESULTS_FILE, json!(results).to_string())?;
        save("case/verdict.json", verdict.to_string())?;
        save("case/history.jsonl", String::new())?;
        assert!(found(dir.path(), "owner-only").is_some());
        Ok(())
    }

    #[test]
    fn a_case_needs_every_run() {
        let plan = planned("checks faults", "python/herd redis/get-then-set", |_| {});
        let states = |endings: &[(&str, Judgement)]| {
            let rows = rows(&plan, &judged(&plan, endings), Path::new("/nowhere"));
            Vec::from_iter(rows.iter().map(|row| row.state))
        };
        let found = ("", Judgement::Found(String::new()));
        let missed = ("-2", Judgement::Missed(String::new()));
        let false_alarm = ("corrected-1", Judgement::Failed(String::new()));

        assert_eq!(states(std::slice::from_ref(&found)), [State::Proven; 2]);
        assert_eq!(
            states(&[missed, found.clone()]),
            [State::Failed, State::Missed]
        );
        assert_eq!(
            states(&[false_alarm, found]),
            [State::Failed, State::Proven]
        );
        assert_eq!(states(&[]), [State::Skipped; 2]);
    }
}
