//! Reads the findings of a run or a test, and applies what a file of known findings says about them
//! to the rows of a batch.

use std::path::Path;

use fencepost_checker::checks::plural;
use fencepost_checker::verdict::Outcome;
use fencepost_findings::known::KnownFindings;
use fencepost_findings::{FINDINGS_FILE, RESULTS_FILE, Results};
use fencepost_reports::row::{Came, Row, UNTESTED};

/// The findings in the folder of a test or a run, or `None` if `dir` is neither. A run of an
/// earlier release has saved none, so it is checked again.
pub(crate) fn read(dir: &Path) -> Option<Result<Results, String>> {
    let has = |name: &str| dir.join(name).exists();
    if has(RESULTS_FILE) {
        Some(Results::read(dir).map_err(|e| e.to_string()))
    } else if has(FINDINGS_FILE) {
        Some(Results::read_run(dir).map_err(|e| e.to_string()))
    } else if has("run.json") {
        let derived = fencepost_findings::run::of_folder(dir);
        Some(derived.map_err(|e| format!("{}: {e}", dir.display())))
    } else {
        None
    }
}

/// Sets the known findings and accepted gaps of a run aside in its row.
pub(super) fn set_known_aside(row: &mut Row, findings: &Results) {
    let groups = findings.findings();
    let known = groups
        .iter()
        .filter(|cases| cases[0].known.is_some())
        .count();
    let accepted = findings.gaps().filter(|gap| gap.known.is_some());
    let accepted: Vec<String> = accepted
        .map(|gap| format!("{UNTESTED}{}", gap.reason))
        .collect();
    let (Some(outcome), Some(summary)) = (findings.outcome(), &findings.run) else {
        return;
    };
    if known == 0 && accepted.is_empty() {
        return;
    }

    let new = findings
        .new_failures()
        .find_map(|case| case.failure.as_ref());
    row.outcome = Came::Judged(outcome);
    row.reason = match (new, findings.missed().next()) {
        (Some(failure), _) => format!("{}: {}", failure.check, failure.explanation),
        _ if outcome == Outcome::AsExpected && known == 0 => String::new(),
        _ if outcome == Outcome::AsExpected => plural(known as u64, "known finding"),
        (None, Some(gap)) if findings.is_whole() => gap.reason.clone(),
        _ => summary.reason.clone(),
    };
    row.undemanded.extend(accepted);
}

/// Fails a passed run if an entry of `known` that the runs test has occurred nowhere in the batch.
/// One run can miss a bug that depends on timing, so no run decides that by itself.
pub(super) fn require_known(rows: &mut [Row], batch: &Path, known: &KnownFindings) {
    let of_row = |row: &Row| read(&batch.join(&row.planned.run))?.ok();
    let findings: Vec<Option<Results>> = rows.iter().map(of_row).collect();
    let all: Vec<&Results> = findings.iter().flatten().collect();

    let mut reported = Vec::new();
    for (row, own) in rows.iter_mut().zip(&findings).rev() {
        let Some(own) = own.as_ref().filter(|own| own.run.is_some()) else {
            continue;
        };
        let mut stale = known.stale_in(&[own], &all);
        stale.retain(|entry| !reported.contains(entry));
        if row.outcome == Came::WELL && !stale.is_empty() {
            row.outcome = Came::Judged(Outcome::NotSeen);
            row.reason = format!("a known finding no longer occurs: {}", stale.join("; "));
            reported.extend(stale);
        }
    }
}
