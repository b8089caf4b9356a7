//! Tells the user what to do about the gaps that fail a test.

use crate::read::suite::{GapCause, Results};
use crate::words::of;

/// A few sentences for each cause of such a gap.
pub(super) fn remedies(results: &Results) -> String {
    let mut sentences = Vec::new();
    for &cause in GapCause::ALL {
        let count = results
            .missed()
            .filter(|case| case.gap() == Some(cause))
            .count();
        let remedy = match cause {
            _ if count == 0 => continue,
            GapCause::Machine | GapCause::NotReached if results.app.is_some() => {
                "did not take place, for the reason that is listed."
            }
            GapCause::Machine => {
                "cannot run on this machine. `fencepost doctor` says how to get what it lacks."
            }
            GapCause::Named => {
                "that you named cannot run. Provide what is missing, or remove the name."
            }
            GapCause::NotReached if results.servers.is_some() => {
                "did not take place, for the reason that is listed."
            }
            GapCause::NotReached => {
                "did not take place, even alone and with a longer lease. Try a quieter machine or a longer --ttl."
            }
            _ => continue,
        };
        sentences.push(format!("{} {remedy}", of(count, "case")));
    }
    sentences.push("If you can live with a gap, record it with `fencepost accept`.".into());
    sentences.join(" ")
}
