//! Rebuilds the results of a test that was killed, from the folders of its attempts. An attempt is
//! one execution of a case. To make this possible, a test calls `begin_test` before its first case
//! and `begin_attempt` before each attempt. Afterwards, `salvage` checks every attempt's folder,
//! and derives the results through a new ledger, as the test itself would have done.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use fencepost_findings::file::write_whole;
use fencepost_findings::known::KnownFindings;
use fencepost_history::saved;
use fencepost_reports::suite::{CaseResult, EVIDENCE_FILE, Evidence, Results};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::ledger::{Attempt, Ledger};
use super::verdict::{self, Findings};

const TEST_FILE: &str = "started.json";
const CASE_FILE: &str = "case.json";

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

/// Checks the attempt in `dir`. Returns `None` if its folder cannot be checked.
fn attempt(dir: &Path, findings: Findings) -> Option<Attempt> {
    let planned = read(&dir.join(CASE_FILE))?;
    // Missing or unreadable evidence is replaced by empty evidence. The file does not exist before
    // the first fault, and the controller may have died while writing it.
    if read::<Evidence>(&dir.join(EVIDENCE_FILE)).is_none() {
        Evidence::default().write(dir).ok()?;
    }

    let mut attempt = verdict::examine(dir, planned, None, findings).ok()?;
    if verdict::is_unfinished(dir) {
        attempt.cut_short();
    }
    Some(attempt)
}

/// Rebuilds the results of the unfinished test in `dir`. Returns `None` if no case had started.
pub(crate) fn salvage(dir: &Path, findings: Findings) -> Option<Results> {
    let Started { mut results, known } = read(&dir.join(TEST_FILE))?;
    let mut ledger = Ledger::new(&known, &results.lock.name);

    let entries = dir.join("cases").read_dir().ok()?.flatten();
    let folders: BTreeSet<_> = entries.map(|entry| entry.path()).collect();
    let mut ids = BTreeSet::new();
    for attempt in folders
        .iter()
        .filter_map(|folder| attempt(folder, findings))
    {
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
