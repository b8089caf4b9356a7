//! The errors that occur while a host starts or manages a run's processes and network, such as a
//! missing program or a failed Docker request.

use std::fmt;

use super::id::UnitId;

/// An error from a host. Its message is one line, and says what to do.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// This machine lacks something that the run needs. The service under test is not to blame.
    #[error("{what}: {reason}; {hint}")]
    Unavailable {
        what: String,
        reason: String,
        hint: String,
    },
    #[error("{id} did not start: {reason}")]
    Start { id: UnitId, reason: String },
    #[error("{id} is not part of this run")]
    NoSuchUnit { id: UnitId },
    #[error("{what}: {source}")]
    Io {
        what: String,
        source: std::io::Error,
    },
    #[error("docker: {what}: {reason}")]
    Docker { what: String, reason: String },
    /// An error from a swarm agent. It names the agent's engine.
    #[error("{0}")]
    Agent(fencepost_nemesis::Reason),
    #[error("network: {what}: {reason}")]
    Network { what: String, reason: String },
}

impl HostError {
    pub fn io(what: impl fmt::Display) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.to_string();
        move |source| Self::Io { what, source }
    }
}
