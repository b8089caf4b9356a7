//! The rules under which older releases wrote their results, so that those keep their outcome.

use crate::results::Results;

/// How many cases a test may have missed, if `as_expected` cases had the expected result. A release
/// that recorded no evidence allowed a test to miss up to half of its cases.
pub(crate) fn tolerated_misses(results: &Results, as_expected: usize) -> usize {
    let has_evidence = results.cases.iter().any(|case| case.evidence.is_some());
    if has_evidence { 0 } else { as_expected }
}
