//! The only list of the exit codes of `fencepost`. docs/reference/outcomes.md explains each.

/// As expected, or linearizable.
pub const OK: u8 = 0;
/// A check was violated that should not be, or the history is not linearizable.
pub const VIOLATED: u8 = 1;
/// The command line, or a scenario, system or gate file, is invalid.
pub const USAGE: u8 = 2;
/// The harness, not the service, failed.
pub const HARNESS: u8 = 3;
/// A planned fault did not take effect.
pub const NOT_APPLIED: u8 = 4;
/// A check could not decide, or the run exercised too little.
pub const UNKNOWN: u8 = 5;
/// A history or a saved result is malformed.
pub const MALFORMED: u8 = 6;
/// A violation that the scenario expects was not seen.
pub const NOT_SEEN: u8 = 7;
/// Two linearizability engines disagree, which is a bug in Fencepost.
pub const INTERNAL: u8 = 8;
/// A run exceeded a threshold of its gate, or was worse than the baseline.
pub const OVER_LIMIT: u8 = 9;
/// Interrupted by the user; what was recorded is kept and checked.
pub const INTERRUPTED: u8 = 130;

/// The code, name and meaning of each exit code, for `--help` and the documentation.
pub const ALL: &[(u8, &str, &str)] = &[
    (OK, "ok", "as expected, or linearizable"),
    (
        VIOLATED,
        "violated",
        "a violation that was not expected, or not linearizable",
    ),
    (
        USAGE,
        "usage",
        "the command line, or a scenario, system or gate file, is invalid",
    ),
    (
        HARNESS,
        "harness-failure",
        "the harness failed, or a result could not be saved or printed; what was recorded is kept",
    ),
    (
        NOT_APPLIED,
        "fault-not-applied",
        "a planned fault did not take effect",
    ),
    (
        UNKNOWN,
        "unknown",
        "a check could not decide, or the run exercised too little",
    ),
    (
        MALFORMED,
        "malformed",
        "a history or a saved result is malformed",
    ),
    (
        NOT_SEEN,
        "not-seen",
        "a violation that the scenario expects was not seen",
    ),
    (
        INTERNAL,
        "internal",
        "two linearizability engines disagree; please report it",
    ),
    (
        OVER_LIMIT,
        "over-limit",
        "a run exceeded a threshold of its gate, or was worse than the baseline",
    ),
    (
        INTERRUPTED,
        "interrupted",
        "stopped by the user; what was recorded is kept",
    ),
];

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    #[test]
    fn the_document_lists_every_code() {
        let doc = include_str!("../../docs/reference/outcomes.md");
        for (code, name, meaning) in super::ALL {
            let row = format!("| {code} | `{name}` | {meaning}");
            assert!(
                doc.contains(&row),
                "docs/reference/outcomes.md lacks: {row}"
            );
        }
    }
}
