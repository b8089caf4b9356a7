//! What can be wrong with a scenario: one line each, with the place and a hint.

use thiserror::Error;

use crate::refusal::Refusal;
use crate::system::FileError;

#[derive(Debug, Error)]
pub(crate) enum ScenarioError {
    #[error("no scenario `{name}`: {hint}")]
    NotFound { name: String, hint: String },
    #[error("cannot read scenario {path}: {cause}")]
    Unreadable { path: String, cause: std::io::Error },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    System(#[from] FileError),
    #[error("{path}: {what}")]
    Value { path: String, what: String },
}
