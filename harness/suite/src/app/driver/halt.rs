//! The reasons why a case cannot go on.

use fencepost_findings::{Gap, GapKind};
use fencepost_sandbox::SandboxError;

use crate::app::services::DataError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Halt {
    /// An action did not take place.
    #[error("{}", .0.reason)]
    Gap(Gap),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Data(#[from] DataError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl Halt {
    pub(super) fn missing(reason: String) -> Halt {
        Halt::Gap(Gap::new(GapKind::Missing, reason))
    }
}
