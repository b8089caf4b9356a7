//! Compares two saved tests or runs, and prints which findings are new, fixed and
//! unchanged.

use fencepost_findings::RunSummary;
use fencepost_findings::known::{Cover, KnownFindings};
use fencepost_reports::suite::{CaseResult, CaseStatus, Failure, Recorded, Results};

use crate::batch::upgrade::is_pervasive_in;
use crate::cli::show::wrapped;

/// Splits each finding of `results` into the cases that the findings of `other` would cover if they
/// were accepted, and the rest.
fn split<'a>(
    results: &'a Results,
    other: &Results,
) -> Vec<(Vec<&'a CaseResult>, Vec<&'a CaseResult>)> {
    let known = KnownFindings::of_test(other);
    let is_shared = |case: &&CaseResult| {
        let mut passed = other.with_status(CaseStatus::Passed);
        match known.cover(&other.lock.name, case) {
            Cover::Accepted(_) => true,
            Cover::UnlessItRecurs(_) => passed.all(|old| old.id != case.id),
            Cover::New => is_pervasive_in(other, case),
        }
    };
    (results.findings().into_iter())
        .map(|cases| cases.into_iter().partition(is_shared))
        .collect()
}

/// Whether `other` is a whole run that has injected the fault which this violation needs.
fn is_tested_by_run(case: &CaseResult, other: &Results) -> bool {
    let mut needed = case.failure.iter().flat_map(Failure::faults);
    let has_faults = |run: &RunSummary| needed.all(|kind| run.faults.contains(kind));
    other.is_whole() && other.run.as_ref().is_some_and(has_faults)
}

/// Describes each operation whose number of requests has changed greatly. The threshold is high,
/// because the number of a waiter's attempts depends on timing.
fn request_changes(before: &Results, after: &Results) -> Vec<String> {
    const FACTOR: usize = 3;
    let change = |new: &Recorded| {
        let old = before
            .operations
            .iter()
            .find(|old| old.operation == new.operation)?;
        let (was, is) = (old.requests.len(), new.requests.len());
        // An operation that failed has no recorded requests.
        let is_large = was.min(is) > 0 && was.max(is) >= FACTOR * was.min(is);
        is_large.then(|| format!("{} sent {was} before, and now sends {is}.", new.operation))
    };
    after.operations.iter().filter_map(change).collect()
}

/// Prints the findings that are new, fixed and unchanged. Returns whether any is new.
pub(super) fn compare(first: &Results, second: &Results) -> bool {
    let print = |label: &str, cases: &[&CaseResult]| {
        wrapped(&format!("{label:<11}"), &cases[0].title());
    };
    let (mut new, mut fixed, mut unchanged, mut untested) = (0, 0, 0, 0);
    for (same, added) in split(second, first) {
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
    for (_, gone) in split(first, second)
        .iter()
        .filter(|(_, gone)| !gone.is_empty())
    {
        // The fix may have removed the request, and with it the cases of the finding.
        let is_fixed = is_tested_by_run(gone[0], second)
            || second
                .with_status(CaseStatus::Passed)
                .filter(|_| second.run.is_none())
                .any(|case| {
                    gone.iter().any(|old| old.stable_id() == case.stable_id())
                        || (second.is_whole() && case.id == gone[0].method)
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
    for change in request_changes(first, second) {
        wrapped("Requests: ", &change);
    }
    new > 0
}

#[cfg(test)]
mod tests {
    use fencepost_history::run::Facts;

    use super::*;

    fn test(failed: &[&str], passed: &[&str]) -> Results {
        let mut results = Results::new(Vec::new(), Facts::default());
        for id in failed.iter().chain(passed) {
            let mut case = CaseResult::new(id, String::new(), "release");
            case.status = CaseStatus::Passed;
            if failed.contains(id) {
                case.status = CaseStatus::Failed;
                case.failure = Some(Failure::new("owner-only", "release", String::new(), 0));
            }
            results.cases.push(case);
        }
        results
    }

    #[test]
    fn only_a_large_change_in_the_requests_is_shown() {
        let sending = |count| {
            let mut results = test(&[], &[]);
            results
                .operations
                .push(Recorded::new("wait", vec!["SET".into(); count]));
            results
        };
        let changes = |count| request_changes(&sending(12), &sending(count));
        assert_eq!(changes(900), ["wait sent 12 before, and now sends 900."]);
        assert_eq!([2, 20, 0].map(|count| changes(count).len()), [1, 0, 0]);
    }

    #[test]
    fn a_case_that_passed_is_new_even_if_most_others_failed() {
        let before = test(&["release/1/outage", "long-hold"], &["stale-release"]);
        let after = test(
            &["release/2/outage", "release/2/kill-after", "stale-release"],
            &[],
        );
        let (_, new) = &split(&after, &before)[0];
        assert_eq!(Vec::from_iter(new.iter().map(|c| &c.id)), ["stale-release"]);
    }
}
