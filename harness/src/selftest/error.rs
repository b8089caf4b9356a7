//! The reasons for which the self-test cannot start.

use std::io;
use std::path::PathBuf;

use fencepost_systems::outputs::Occupied;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SelftestError {
    #[error("the self-test has no part `{name}`; choose from {known}, or all")]
    UnknownPart { name: String, known: String },
    #[error("there is no self-test case `{0}`; `fencepost selftest --part all --plan` lists them")]
    UnknownCase(String),
    #[error("`{name}` has no case in the selected parts; add --part {parts}")]
    OtherPart { name: String, parts: String },
    #[error("the selected cases have no run that --quick, --bugs-only or --correct-only allows")]
    NothingLeft,
    #[error("--only {pattern}: {cause}")]
    Pattern {
        pattern: String,
        cause: glob::PatternError,
    },
    /// A command or an edit in the manifest is wrong, which the tests rule out.
    #[error("the self-test cannot use `{what}`: {cause}")]
    Invalid { what: String, cause: String },
    #[error("cannot create {}: {cause}", .path.display())]
    Folder { path: PathBuf, cause: io::Error },
    #[error(transparent)]
    Occupied(#[from] Occupied),
}

impl SelftestError {
    pub(super) fn invalid(what: &str, cause: impl ToString) -> SelftestError {
        SelftestError::Invalid {
            what: what.into(),
            cause: cause.to_string(),
        }
    }
}
