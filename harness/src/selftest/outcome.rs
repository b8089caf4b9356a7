//! Derives the result of each self-test case from the results of its runs.

use std::path::Path;

use fencepost_checker::exit;
use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_history::{EventType, Process, Reader};
use fencepost_reports::row::Came;
use fencepost_reports::suite::Results;
use serde::Serialize;

use super::plan::Line;
use crate::batch::{self, folder};

/// The result of one self-test case, for one client or service that has its bug.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    pub ids: Vec<String>,
    pub name: String,
    pub mistake: String,
    /// Which client or service has the bug.
    pub by: String,
    /// The checks that must be violated. If empty, no check may be violated.
    pub flagged: Vec<String>,
    pub state: State,
    /// Why the case failed or could not be run.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// The number of buggy runs in which the bug was detected, out of `runs`.
    pub caught: u64,
    pub runs: u64,
    /// The number of runs of the correct version that passed, out of `twins`.
    pub clean: u64,
    pub twins: u64,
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
    /// The case cannot run on this machine.
    Skipped,
}

/// The time from a run's first operation to the event that proved the violation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Found {
    pub seconds: f64,
    /// The number of operations that were invoked until the violation was proven.
    pub operations: u64,
}

/// Builds the result of each planned case from its `runs`, whose folders are in `dir`.
pub(crate) fn rows(lines: &[Line], runs: &[batch::Row], dir: &Path) -> Vec<Row> {
    lines.iter().map(|line| row(line, runs, dir)).collect()
}

/// The exit code of the runs, unless that is 0 and a case failed. That happens if a required check
/// did not apply, which a run counts as expected.
pub(crate) fn exit_code(of_runs: u8, rows: &[Row]) -> u8 {
    match of_runs {
        exit::OK if rows.iter().any(|row| row.state == State::Failed) => exit::NOT_SEEN,
        code => code,
    }
}

fn row(line: &Line, runs: &[batch::Row], dir: &Path) -> Row {
    let good = |names: &[String], flagged: &[String], never: &[String]| {
        let came = names
            .iter()
            .filter_map(|name| runs.iter().find(|r| r.planned.run == *name));
        // A scenario waives a check that does not apply, but a self-test case still requires it.
        let is_flagged = |r: &batch::Row, c: &String| r.checks.get(c) == Some(&Verdict::Violated);
        let (fine, other): (Vec<_>, Vec<_>) = came.partition(|r| {
            r.outcome == Came::Judged(Outcome::AsExpected)
                && flagged.iter().all(|c| is_flagged(r, c))
                && !never.iter().any(|c| is_flagged(r, c))
        });
        let why = other
            .first()
            .map(|r| format!("{}: {} {}", r.planned.run, r.word(), r.said()));
        (fine.len() as u64, why)
    };
    let (caught, missed) = good(&line.with, &line.flagged, &line.never);
    let (clean, accused) = good(&line.without, &[], &[]);
    let all = (line.with.len(), line.without.len());
    let proven = (caught as usize, clean as usize) == all;
    let mut found: Vec<Found> = line
        .with
        .iter()
        .filter_map(|run| found(&dir.join(run), line.flagged.first()?))
        .collect();
    found.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));
    Row {
        ids: line.ids.clone(),
        name: line.name.clone(),
        mistake: line.mistake.clone(),
        by: line.by.clone(),
        flagged: line.flagged.clone(),
        state: match (&line.lacks, proven) {
            (Some(_), _) => State::Skipped,
            (None, true) => State::Proven,
            (None, false) => State::Failed,
        },
        why: match &line.lacks {
            Some(why) => why.clone(),
            None if proven => String::new(),
            None => missed.or(accused).unwrap_or_else(|| "not run".into()),
        },
        caught,
        runs: all.0 as u64,
        clean,
        twins: all.1 as u64,
        with: line.with.clone(),
        without: line.without.clone(),
        found: found.get(found.len() / 2).copied(),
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
    use crate::batch::Planned;

    fn line(lacks: Option<&str>) -> Line {
        Line {
            ids: vec!["A2".into()],
            name: "m".into(),
            mistake: String::new(),
            by: String::new(),
            flagged: vec!["owner-only".into()],
            never: Vec::new(),
            with: vec!["with".into()],
            without: vec!["without".into()],
            lacks: lacks.map(Into::into),
        }
    }

    fn run(name: &str, outcome: Outcome) -> batch::Row {
        let planned = Planned {
            run: name.into(),
            ..Planned::default()
        };
        let mut row = batch::Row::new(&planned, Came::Judged(outcome), "reason");
        let flagged = (name == "with", outcome) == (true, Outcome::AsExpected);
        row.checks = flagged
            .then(|| ("owner-only".to_owned(), Verdict::Violated))
            .into_iter()
            .collect();
        row
    }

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
    fn a_row_is_proven_where_the_mistake_is_flagged_and_its_twin_is_not() {
        let state = |with, without| {
            let runs = [run("with", with), run("without", without)];
            let row = &rows(&[line(None)], &runs, Path::new("/nowhere"))[0];
            (row.state, row.why.clone())
        };
        let good = Outcome::AsExpected;
        assert_eq!(state(good, good), (State::Proven, String::new()));
        let missed = state(Outcome::NotSeen, good);
        assert_eq!(missed, (State::Failed, "with: not-seen reason".into()));
        let accused = state(good, Outcome::Violated);
        assert_eq!(accused.0, State::Failed);
        assert!(accused.1.starts_with("without: violated"), "{accused:?}");
        // The check did not apply, so the run itself did not require it.
        let mut silent = run("with", good);
        silent.checks.clear();
        let row = &rows(
            &[line(None)],
            &[silent, run("without", good)],
            Path::new("/"),
        )[0];
        assert_eq!((row.state, row.caught), (State::Failed, 0));
        assert_eq!(
            exit_code(exit::OK, std::slice::from_ref(row)),
            exit::NOT_SEEN
        );
    }

    #[test]
    fn what_was_not_run_is_no_proof() {
        let rows = rows(&[line(None), line(Some("no redis"))], &[], Path::new("/"));
        assert_eq!(
            (rows[0].state, rows[0].why.as_str()),
            (State::Failed, "not run")
        );
        assert_eq!(
            (rows[1].state, rows[1].why.as_str()),
            (State::Skipped, "no redis")
        );
    }
}
