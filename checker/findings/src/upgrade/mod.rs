//! Makes the results and the known findings of older releases keep their meaning. The texts here
//! are those that older releases wrote, so they stay as they are when the current ones change.

pub(crate) mod fault_names;
mod stalls;

use crate::evidence::Trigger;
use crate::failure::Failure;
use crate::results::Results;

/// How many cases a test may have missed, if `as_expected` cases had the expected result. A release
/// that recorded no evidence allowed a test to miss up to half of its cases.
pub(crate) fn tolerated_misses(results: &Results, as_expected: usize) -> usize {
    let has_evidence = results.cases.iter().any(|case| case.evidence.is_some());
    if has_evidence { 0 } else { as_expected }
}

/// The trigger that `failure` may have met by chance. Older releases did not record that a race can
/// delay a request.
pub(crate) fn chance(failure: &Failure, is_race: bool) -> Option<Trigger> {
    failure.chance.or(is_race.then_some(Trigger::Fault))
}

/// Whether the fingerprint of a known finding is the one that was `seen`, or its older form.
///
/// The fingerprint of a hang used to have the compiler's name for a closure or a generic function,
/// whereas the kits now report the name in the source. Most of Go's names do not identify any
/// function.
pub(crate) fn is_same_fingerprint(accepted: &str, seen: &str) -> bool {
    const STUCK_IN: &str = "stuck in ";

    let functions = accepted
        .strip_prefix(STUCK_IN)
        .zip(seen.strip_prefix(STUCK_IN));
    let is_renamed = functions.is_some_and(|(stored, function)| {
        // Go appends `-range` for the body of a loop over an iterator.
        let stored = stored.trim_end_matches("-range");
        ["", "]", "func", "gowrap", "deferwrap", function].contains(&stored)
            || stored == format!("lambda${function}$")
    });
    accepted == seen || is_renamed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hang_that_was_stored_under_a_compilers_name_stays_known() {
        let covers_unlock = |stored: &str| is_same_fingerprint(stored, "stuck in unlock");

        for name in ["func", "]", "", "unlock-range", "lambda$unlock$", "unlock"] {
            assert!(covers_unlock(&format!("stuck in {name}")), "{name}");
        }
        assert!(!covers_unlock("stuck in lambda$renew$"));
        assert!(!covers_unlock("stuck in renew"));
        assert!(!is_same_fingerprint("stuck in func", "lasts"));
    }
}
