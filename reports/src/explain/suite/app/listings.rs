//! Lists the evidence that follows the trace of an application: how its outcome differs from that
//! of a serial run, and what a failed command printed.

use fencepost_findings::app::{AppFailure, Harm};
use fencepost_history::printable;

use crate::words::{clip, fold};

/// The most characters that are shown of a row, a call or a line of output.
const MOST_CHARACTERS: usize = 500;

pub(crate) struct Listing {
    pub introduction: &'static str,
    pub lines: Vec<String>,
}

/// The listings that have any lines, wrapped at `width`.
pub(crate) fn listings(failure: &AppFailure, width: usize) -> Vec<Listing> {
    let output = if failure.harm == Harm::WrongOutcome {
        "The last output of --check:"
    } else {
        "The last output of the failed copy:"
    };
    let all = [
        (
            "The outcome has this, which the nearest serial run does not:",
            &failure.extra,
        ),
        (
            "The outcome lacks this, which the nearest serial run has:",
            &failure.missing,
        ),
        (output, &failure.output),
    ];

    let wrap = |line: &String| fold(&printable(&clip(line, MOST_CHARACTERS)), width, "  ");
    let present = all.into_iter().filter(|(_, lines)| !lines.is_empty());
    Vec::from_iter(present.map(|(introduction, lines)| Listing {
        introduction,
        lines: lines.iter().flat_map(wrap).collect(),
    }))
}
