//! Derives results from the saved folders of a test's attempts, whatever their subject. An attempt
//! is one execution of a case, and the caller provides the function that examines its folder.
//!
//! `check_again` repeats a saved result, on behalf of `fencepost check`.
//!
//! `salvage` rebuilds the results of a test that was killed. To make this possible, a test calls
//! `begin_test` before its first case and `begin_attempt` before each attempt. `salvage` examines
//! every attempt's folder, and derives the results through a new ledger, as the test itself would
//! have done.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use fencepost_findings::file::write_whole;
use fencepost_findings::known::KnownFindings;
use fencepost_history::saved;
use fencepost_reports::suite::{CaseResult, CaseStatus, EVIDENCE_FILE, Evidence, Results};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::ledger::{Attempt, Ledger};

const TEST_FILE: &str = "started.json";
const CASE_FILE: &str = "case.json";

/// Returns the findings of a saved case. It gets the folder of an attempt, and the result to
/// complete, which names and describes the case. If the attempt did not reach its end, the function
/// must call [`Attempt::cut_short`].
pub(crate) type Examine<E> = fn(&Path, CaseResult) -> Result<Attempt, E>;

/// The contents of `TEST_FILE`: the results as they were before any case, and the accepted
/// findings.
#[derive(Serialize, Deserialize)]
struct Started {
    results: Results,
    known: KnownFindings,
}

/// Saves `value` as JSON, with passwords masked.
fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    write_whole(
        path,
        fencepost_secrets::passwords::mask_json(&serde_json::to_string(value)?),
    )
}

fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&saved::read(path).ok()?).ok()
}

/// Saves what `salvage` needs to know about the whole test in its folder, `dir`.
pub(crate) fn begin_test(dir: &Path, results: &Results, known: &KnownFindings) -> io::Result<()> {
    let (results, known) = (results.clone(), known.clone());
    write(&dir.join(TEST_FILE), &Started { results, known })
}

/// The results of the test in `dir` as they were before any case, once its cases have begun.
pub fn begun(dir: &Path) -> Option<Results> {
    read::<Started>(&dir.join(TEST_FILE)).map(|started| started.results)
}

/// Saves the name and description of a case in `dir`, the folder of an attempt at it.
pub(crate) fn begin_attempt(dir: &Path, planned: &CaseResult) -> io::Result<()> {
    write(&dir.join(CASE_FILE), planned)
}

/// The case of the attempt in `dir` as it was before it ran, or `None` if `dir` is no attempt.
pub(crate) fn planned(dir: &Path) -> Option<CaseResult> {
    read(&dir.join(CASE_FILE))
}

/// Derives a saved result from its folder again, and likewise the case's further failures. `test`
/// is the folder of the test. A result without a folder stays as it is.
pub(crate) fn check_again<E>(
    test: &Path,
    saved: &mut CaseResult,
    examine: Examine<E>,
) -> Result<(), E> {
    for further in &mut saved.further {
        check_again(test, further, examine)?;
    }
    let Some(dir) = saved.dir(test) else {
        return Ok(());
    };

    // The earlier failure is removed, so that the case fails only if the new check finds one.
    let mut planned = saved.clone();
    (planned.failure, planned.fix, planned.advice) = (None, None, None);
    if planned.status == CaseStatus::Failed {
        planned.status = CaseStatus::Passed;
    }
    let attempt = examine(&dir, planned)?;

    // Prefer the violation with the time and the check of the saved failure, and otherwise take the
    // first one. This works because `false` sorts before `true`.
    let identity = |case: &CaseResult| case.failure.as_ref().map(|f| (f.time, f.check.clone()));
    let found = attempt.violations.into_iter().map(|found| found.result);
    let same = found.min_by_key(|found| identity(found) != identity(saved));
    *saved = same.unwrap_or(attempt.outcome);
    Ok(())
}

/// Examines the attempt in `dir`. Returns `None` if its folder cannot be examined.
fn attempt<E>(dir: &Path, examine: Examine<E>) -> Option<Attempt> {
    let mut planned = planned(dir)?;

    // Missing or unreadable evidence is replaced by empty evidence. The file does not exist before
    // the first fault, and the controller may have died while writing it.
    let saved = read::<Evidence>(&dir.join(EVIDENCE_FILE));
    if saved.is_none() {
        Evidence::default().write(dir).ok()?;
    }
    planned.evidence = Some(saved.unwrap_or_default().tally_of(&planned.id));

    examine(dir, planned).ok()
}

/// Rebuilds the results of the unfinished test in `dir`. Returns `None` if no case had started.
pub(crate) fn salvage<E>(dir: &Path, examine: Examine<E>) -> Option<Results> {
    let Started { mut results, known } = read(&dir.join(TEST_FILE))?;
    let mut ledger = Ledger::new(&known, &results.lock.name);

    let entries = dir.join("cases").read_dir().ok()?.flatten();
    let folders: BTreeSet<_> = entries.map(|entry| entry.path()).collect();
    let mut ids = BTreeSet::new();
    for attempt in folders.iter().filter_map(|folder| attempt(folder, examine)) {
        ids.insert(attempt.outcome.id.clone());
        ledger.append(attempt);
    }

    results.cases = ids
        .iter()
        .filter_map(|id| ledger.result(id, None))
        .collect();
    results.failure = Some("the test was killed before it finished".into());
    Some(results)
}
