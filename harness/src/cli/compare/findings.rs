//! Compares the findings of two tests.

use std::path::Path;

use fencepost_checker::exit;
use fencepost_reports::suite::{CaseResult, CaseStatus, Results};

use crate::cli::show::wrapped;
use crate::suite::is_race;
use crate::suite::known::{Entry, KnownFindings};

/// Splits each finding of `results` into the cases that would be known from `other`, and the rest.
fn split<'a>(
    results: &'a Results,
    other: &Results,
) -> Vec<(Vec<&'a CaseResult>, Vec<&'a CaseResult>)> {
    let findings = other.findings();
    let entries = findings
        .iter()
        .filter_map(|cases| Entry::new(other, cases))
        .collect();
    let known = KnownFindings {
        entries,
        is_strict: false,
    };
    let is_known = |case: &&CaseResult| {
        known
            .of(&other.lock.name, case, is_race(&case.id))
            .is_some()
    };
    (results.findings().into_iter())
        .map(|cases| cases.into_iter().partition(is_known))
        .collect()
}

/// Prints the findings that are new, fixed and unchanged. Returns the exit code.
pub(super) fn compare(before: &Path, after: &Path) -> Result<u8, String> {
    let read = |dir| Results::read(dir).map_err(|e| e.to_string());
    let (first, second) = (read(before)?, read(after)?);
    let print = |label: &str, cases: &[&CaseResult]| {
        let headline = cases[0].failure.as_ref().map(|failure| failure.headline());
        wrapped(
            &format!("{label:<11}"),
            &format!("{}: {}", cases[0].id, headline.unwrap_or_default()),
        );
    };
    let (mut new, mut fixed, mut unchanged, mut untested) = (0, 0, 0, 0);
    for (same, added) in split(&second, &first) {
        for (label, count, cases) in [
            ("NEW", &mut new, added),
            ("unchanged", &mut unchanged, same),
        ] {
            if !cases.is_empty() {
                *count += 1;
                print(label, &cases);
            }
        }
    }
    let is_whole = second.selection.is_empty() && !second.interrupted && !second.stopped_early;
    for (_, gone) in split(&first, &second)
        .iter()
        .filter(|(_, gone)| !gone.is_empty())
    {
        // The fix may have removed the request, and with it the cases of the finding.
        let is_fixed = second.with_status(CaseStatus::Passed).any(|case| {
            gone.iter().any(|old| old.stable_id() == case.stable_id())
                || (is_whole && case.id == gone[0].method)
        });
        *(if is_fixed { &mut fixed } else { &mut untested }) += 1;
        print(if is_fixed { "fixed" } else { "not tested" }, gone);
    }
    let untested = if untested > 0 {
        format!(", {untested} not tested again")
    } else {
        String::new()
    };
    println!("Findings: {new} new, {fixed} fixed, {unchanged} unchanged{untested}.");
    for (dir, test) in [(before, &first), (after, &second)] {
        let has_verdict = [exit::OK, exit::VIOLATED, exit::NOT_SEEN].contains(&test.exit_code());
        if !has_verdict || !test.selection.is_empty() || test.stopped_early || test.interrupted {
            wrapped(
                "Warning: ",
                &format!(
                    "{} is not a complete test, so it may lack findings.",
                    dir.display()
                ),
            );
        }
    }
    Ok(if new > 0 { exit::VIOLATED } else { exit::OK })
}
