//! Groups the failed cases of a test, and states what the test covered.

use std::path::Path;

use fencepost_checker::checks::{self, plural};

use super::excerpt::{Row, excerpt};
use crate::read::suite::{CaseResult, CaseStatus, Failure, Results, read_trace};

/// The cases that fail in the same way.
pub(crate) struct Finding<'a> {
    /// The simplest of them.
    pub case: &'a CaseResult,
    pub failure: &'a Failure,
    pub others: Vec<&'a CaseResult>,
}

impl Finding<'_> {
    pub(crate) fn headline(&self) -> &'static str {
        headline(&self.failure.check)
    }

    /// The excerpt of its trace, or why there is none. `test` is the folder of the test.
    pub(crate) fn rows(&self, test: &Path) -> Result<Vec<Row>, String> {
        let dir = self.case.dir(test).ok_or("the case has no folder")?;
        let trace = read_trace(&dir).map_err(|e| e.to_string())?;
        Ok(excerpt(&trace, self.failure.time))
    }
}

pub(crate) fn headline(check: &str) -> &'static str {
    match check.split('.').next().unwrap_or(check) {
        _ if check == checks::DOUBLE_HOLDER_CLIENT => {
            "A client went on holding a lock that it had lost."
        }
        checks::DOUBLE_HOLDER | checks::LINEARIZABLE => "Two clients held the lock at once.",
        checks::FREED_IN_TIME => "The lock stayed taken although nobody held it.",
        checks::RETURNS_IN_TIME => "A call to the lock never returned.",
        checks::OWNER_ONLY => "A client released or renewed a lock that it did not hold.",
        checks::FENCE_MONOTONIC => "A fencing token was missing, repeated or out of order.",
        checks::FAIR => "A waiter lost its turn.",
        _ => "A check was violated.",
    }
}

/// The findings, simplest first. Cases belong together if they show the same symptom and point to
/// the same method of the lock.
pub(crate) fn findings(results: &Results) -> Vec<Finding<'_>> {
    let mut findings: Vec<Finding<'_>> = Vec::new();
    for case in results.with_status(CaseStatus::Failed) {
        let Some(failure) = &case.failure else {
            continue;
        };
        let same = |known: &&mut Finding<'_>| {
            known.headline() == headline(&failure.check) && known.failure.method == failure.method
        };
        match findings.iter_mut().find(same) {
            Some(known) => known.others.push(case),
            None => findings.push(Finding {
                case,
                failure,
                others: Vec::new(),
            }),
        }
    }
    findings
}

/// The cases with this status, grouped by their reason.
pub(crate) fn by_reason(results: &Results, status: CaseStatus) -> Vec<(&str, Vec<&str>)> {
    group(
        results
            .with_status(status)
            .map(|case| (&*case.reason, &*case.id)),
    )
}

/// Each distinct note, with the cases that have it.
pub(crate) fn notes(results: &Results) -> Vec<(&str, Vec<&str>)> {
    let cases = results.cases.iter();
    group(cases.flat_map(|case| case.notes.iter().map(|note| (&**note, &*case.id))))
}

fn group<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(&'a str, Vec<&'a str>)> {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for (key, id) in pairs {
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, ids)) => ids.push(id),
            None => groups.push((key, vec![id])),
        }
    }
    groups
}

/// What the lock was found to offer.
pub(crate) fn lock(results: &Results) -> String {
    let lease = match (results.lease_ms, results.renews) {
        (None, _) => "no lease".to_owned(),
        (Some(ms), _) if results.lock.self_renewing => {
            format!("a {ms} ms lease that it renews by itself")
        }
        (Some(ms), true) => format!("a renewable {ms} ms lease"),
        (Some(ms), false) => format!("a {ms} ms lease that is not renewed"),
    };
    let token = if results.lock.fence { "a" } else { "no" };
    format!("The lock has {lease} and {token} fencing token.")
}

/// The last line of a test: its outcome and the counts of its cases.
pub(crate) fn outcome(results: &Results) -> String {
    use fencepost_checker::exit;
    let word = match results.exit_code() {
        exit::OK => "PASS",
        exit::VIOLATED => "FAIL",
        exit::INTERRUPTED => "INTERRUPTED",
        exit::HARNESS => "ERROR",
        _ => "INCONCLUSIVE",
    };
    let counts = CaseStatus::ALL.iter().filter_map(|status| {
        let count = results.with_status(*status).count();
        let name = match status {
            CaseStatus::Error => return (count > 0).then(|| plural(count as u64, "error")),
            _ => status.name().replace('-', " "),
        };
        (count > 0 || *status == CaseStatus::Passed).then(|| format!("{count} {name}"))
    });
    let cases = plural(results.cases.len() as u64, "case");
    format!(
        "{word}  {cases} in {:.0} s: {}.",
        results.seconds,
        counts.collect::<Vec<_>>().join(", ")
    )
}
