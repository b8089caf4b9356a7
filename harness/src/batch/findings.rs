//! Looks at the findings of all runs of a batch together: which runs show something that no other
//! has shown, which known findings occurred, and which occurred nowhere.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fencepost_checker::verdict::Outcome;
use fencepost_findings::known::KnownFindings;
use fencepost_findings::{Results, no_longer_occurs};
use fencepost_reports::row::{Came, Row, exit_code};

/// The saved results of a run of the batch in `dir`. A run that has not finished has none.
fn results_of(dir: &Path, row: &Row) -> Option<Results> {
    let run = dir.join(&row.planned.run);
    let results = match row.planned.test {
        Some(_) => Results::read(&run),
        None => Results::read_run(&run),
    };
    results.ok()
}

/// The failed runs that are described in full, and the other failed runs. The first run that causes
/// the batch's exit code leads. Each further one has a finding that no earlier run of its kind has.
pub(crate) fn split_failures<'a>(dir: &Path, rows: &'a [Row]) -> (Vec<&'a Row>, Vec<&'a Row>) {
    let code = exit_code(rows);
    let mut failed = Vec::from_iter(rows.iter().filter(|row| row.has_failed()));
    failed.sort_by_key(|row| row.code() != Some(code));

    let (mut in_full, mut others) = (Vec::new(), Vec::new());
    let mut shown = BTreeSet::new();
    for row in failed {
        let mut is_new = in_full.is_empty();
        let results = results_of(dir, row).unwrap_or_default();
        for cases in results.findings() {
            if cases[0].known.is_none() {
                is_new |= shown.insert((row.planned.kind(), cases[0].title()));
            }
        }

        if is_new {
            in_full.push(row);
        } else {
            others.push(row);
        }
    }
    (in_full, others)
}

/// The headline and the reason of each known finding, with the names of the runs that had it.
pub(super) fn known<'a>(
    dir: &Path,
    rows: &'a [Row],
) -> BTreeMap<(&'static str, String), BTreeSet<&'a str>> {
    let mut occurrences = BTreeMap::<_, BTreeSet<_>>::new();
    // The summary is rewritten after every run, so the results of a plain pass are not read.
    let may_have_known = |row: &&Row| row.outcome != Came::WELL || row.has_known_findings();
    for row in rows.iter().filter(may_have_known) {
        let results = results_of(dir, row).unwrap_or_default();
        for cases in results.findings() {
            // Several entries, each with its own reason, can cover the violations of one finding.
            for known in cases.iter().flat_map(|case| &case.known) {
                let reason = format!("{} {}", known.reason, known.link);
                let runs = occurrences.entry((cases[0].headline(), reason.trim().into()));
                runs.or_default().insert(&*row.planned.run);
            }
        }
    }
    occurrences
}

/// Reports each entry of `known` that the runs test, and that has occurred nowhere in the batch.
/// One run can miss a bug that depends on timing, so no run decides that by itself. In strict mode
/// the entry fails a passed run, and otherwise it is a note.
pub(super) fn report_stale(rows: &mut [Row], dir: &Path, known: &KnownFindings) {
    if known.entries.is_empty() {
        return;
    }

    let results = Vec::from_iter(rows.iter().map(|row| results_of(dir, row)));
    let all = Vec::from_iter(results.iter().flatten());

    let mut reported = Vec::new();
    for (row, own) in rows.iter_mut().zip(&results).rev() {
        let Some(own) = own else { continue };
        let mut stale = known.stale_in(&[own], &all);
        stale.retain(|entry| !reported.contains(entry));
        if stale.is_empty() {
            continue;
        }

        let text = no_longer_occurs(&stale);
        if known.is_strict && row.outcome == Came::WELL {
            (row.outcome, row.reason) = (Came::Judged(Outcome::NotSeen), text);
        } else if !row.undemanded.contains(&text) {
            row.undemanded.push(text);
        }
        row.stale_known.clone_from(&stale);
        reported.extend(stale);
    }
}
