//! Compares the findings of two tests.

use std::collections::BTreeSet;
use std::path::Path;

use fencepost_checker::exit;
use fencepost_reports::suite::{CaseResult, CaseStatus, Results};

use crate::cli::show::wrapped;

/// Whether two findings are the same bug: they have one symptom, in one method or in a common case.
fn is_same(a: &[&CaseResult], b: &[&CaseResult]) -> bool {
    let failures = a[0].failure.as_ref().zip(b[0].failure.as_ref());
    failures.is_some_and(|(own, other)| {
        let is_related = own.method == other.method || !ids(a).is_disjoint(&ids(b));
        own.symptom_name() == other.symptom_name() && is_related
    })
}

fn ids(cases: &[&CaseResult]) -> BTreeSet<String> {
    cases.iter().map(|case| case.stable_id()).collect()
}

/// Prints the findings that are new, fixed and unchanged. Returns the exit code.
pub(super) fn compare(before: &Path, after: &Path) -> Result<u8, String> {
    let read = |dir| Results::read(dir).map_err(|e| e.to_string());
    let (first, second) = (read(before)?, read(after)?);
    let (old, now) = (first.findings(), second.findings());
    let print = |label: &str, cases: &[&CaseResult]| {
        let headline = cases[0].failure.as_ref().map(|failure| failure.headline());
        wrapped(
            &format!("{label:<11}"),
            &format!("{}: {}", cases[0].id, headline.unwrap_or_default()),
        );
    };
    let (mut new, mut fixed, mut untested) = (0, 0, 0);
    for finding in &now {
        let same = old.iter().filter(|other| is_same(finding, other));
        let known: BTreeSet<String> = same.flat_map(|cases| ids(cases)).collect();
        new += usize::from(known.is_empty());
        print(if known.is_empty() { "NEW" } else { "unchanged" }, finding);
        let more: Vec<String> = ids(finding).difference(&known).cloned().collect();
        if !known.is_empty() && !more.is_empty() {
            wrapped("  Now also fails: ", &more.join(", "));
        }
    }
    for finding in old
        .iter()
        .filter(|gone| !now.iter().any(|other| is_same(gone, other)))
    {
        // The fix may have removed the request, and with it the cases of the finding.
        let mut passed = second.with_status(CaseStatus::Passed);
        let is_whole = second.selection.is_empty() && !second.interrupted && !second.stopped_early;
        let is_fixed = passed.any(|case| {
            ids(finding).contains(&case.stable_id()) || (is_whole && case.id == finding[0].method)
        });
        *(if is_fixed { &mut fixed } else { &mut untested }) += 1;
        print(if is_fixed { "fixed" } else { "not tested" }, finding);
    }
    let unchanged = now.len() - new;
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
