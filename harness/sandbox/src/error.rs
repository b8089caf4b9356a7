//! Why a copy cannot be run.

#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    #[error("a copy cannot be isolated: {0}")]
    Isolation(#[source] std::io::Error),
    #[error("{program} cannot be started: {source}")]
    Start {
        program: String,
        source: std::io::Error,
    },
    #[error("a clock cannot be moved: {0}")]
    Clock(String),
}
