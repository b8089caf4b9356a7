//! Decides which failed test cases must run again before their failure is reported.
//!
//! A safety violation, such as two holders, counts at once. A busy machine can cause any other
//! failure, which therefore counts only if it recurs in fresh processes while no other case runs.

use fencepost_checker::checks;
use fencepost_reports::suite::{CaseResult, CaseStatus};

use crate::suite::findings::verdict::is_safety;

/// How many cases of one safety finding are tried in search of one that fails alone.
const CANDIDATES: usize = 3;

/// What happened when a case ran alone, in fresh processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alone {
    NotTried,
    /// Its result is from that attempt.
    Confirmed,
    /// Its safety violation did not recur.
    NotRepeated,
}

pub(super) fn is_safety_violation(result: &CaseResult) -> bool {
    result.failure.as_ref().is_some_and(|f| is_safety(&f.check))
}

/// Whether the case met its failure on the way. A case about the faulty method explains it better.
pub(super) fn is_incidental(result: &CaseResult) -> bool {
    (result.failure.as_ref()).is_some_and(|failure| failure.method != result.method)
}

/// Whether an undisturbed acquire, renewal or release hangs, or ends its worker. Every other case
/// would only wait for the same.
pub(super) fn is_fatal(result: &CaseResult) -> bool {
    let hangs = (result.failure.as_ref()).is_some_and(|f| f.check == checks::RETURNS_IN_TIME);
    result.id == result.method && (hangs || result.status == CaseStatus::Error)
}

/// Whether a result would keep the test from passing.
pub(super) fn is_bad(result: &CaseResult) -> bool {
    match result.status {
        CaseStatus::Failed => result.known.is_none(),
        CaseStatus::Unknown | CaseStatus::Error => true,
        _ => false,
    }
}

/// Whether the bad result `other` adds nothing to `known`.
pub(super) fn is_alike(known: &CaseResult, other: &CaseResult) -> bool {
    known.status == other.status && (known.failure.is_none() || known.explains(other))
}

/// Turns a failure that a busy machine can cause into an unknown result, unless it belongs to a
/// `confirmed` finding. Only a test that ends early has such failures left.
pub(super) fn discount(result: &mut CaseResult, confirmed: &[CaseResult]) {
    let counts = is_safety_violation(result) || confirmed.iter().any(|c| c.explains(result));
    if result.failure.is_some() && !counts {
        // Without a folder, `fencepost check` does not revive the failure.
        (result.status, result.failure, result.folder) = (CaseStatus::Unknown, None, None);
        result.reason = "it failed beside other cases, and was not repeated alone".into();
    }
}

/// The next case to run alone. `results` begin with those that explain a bug best. The first case
/// of a finding that is confirmed stands for the rest, and its command repeats the finding.
pub(super) fn next(results: &[(&CaseResult, Alone)]) -> Option<usize> {
    (0..results.len()).find(|at| {
        let (result, alone) = results[*at];
        let alike = |wanted: Alone| {
            let earlier = results[..*at].iter().filter(|(_, alone)| *alone == wanted);
            earlier.filter(|(known, _)| is_alike(known, result)).count()
        };
        alone == Alone::NotTried
            && is_bad(result)
            && alike(Alone::Confirmed) == 0
            && alike(Alone::NotRepeated) < CANDIDATES
    })
}

#[cfg(test)]
mod tests {
    use fencepost_reports::suite::Failure;

    use super::Alone::*;
    use super::*;

    fn failed(check: &str) -> CaseResult {
        let mut result = CaseResult::new("long-hold", String::new(), "renew");
        result.status = CaseStatus::Failed;
        result.failure = Some(Failure::new(check, "renew", String::new(), 0));
        result
    }

    #[test]
    fn only_a_safety_violation_counts_without_confirmation() {
        let status = |check, confirmed: &[CaseResult]| {
            let mut result = failed(check);
            discount(&mut result, confirmed);
            result.status
        };
        let leak = "freed-in-time.leak";
        assert_eq!(status(leak, &[]), CaseStatus::Unknown);
        assert_eq!(status(leak, &[failed(leak)]), CaseStatus::Failed);
        assert_eq!(status("double-holder.client", &[]), CaseStatus::Failed);
    }

    #[test]
    fn each_finding_is_repeated_until_one_of_its_cases_fails_alone() {
        let (late, twice) = (failed("freed-in-time.leak"), failed("double-holder.client"));
        assert!(is_safety_violation(&twice) && !is_safety_violation(&late));
        let of = [(&late, Confirmed), (&late, NotTried), (&twice, NotTried)];
        assert_eq!(next(&of), Some(2));
        let mut of = vec![(&twice, NotRepeated), (&twice, NotTried)];
        assert_eq!(next(&of), Some(1));
        of.splice(0..0, [(&twice, NotRepeated); CANDIDATES - 1]);
        assert_eq!(next(&of), None);
    }
}
