//! The words of a history (docs/history-format.md says what each carries), where text is compared;
//! [`crate::body`] has them as types.

use crate::F;

pub const ACQUIRE: &str = F::Acquire.name();
pub const RENEW: &str = F::Renew.name();
pub const RELEASE: &str = F::Release.name();
pub const READ: &str = F::Read.name();
pub const WRITE: &str = F::Write.name();
pub const ADD: &str = F::Add.name();

/// Events of named processes.
pub const CLAIMS: &str = F::Claims.name();
pub const LOST: &str = F::Lost.name();
pub const POINT: &str = F::Point.name();
pub const QUEUED: &str = F::Queued.name();
pub const WOKEN: &str = F::Woken.name();
pub const FAULT: &str = F::Fault.name();
pub const PHASE: &str = F::Phase.name();
pub const EXIT: &str = F::Exit.name();
pub const CLOSE: &str = F::Close.name();

/// How the `error` of an operation begins that ended because its worker did, broke the protocol or
/// hung.
pub const WORKER_GONE: &str = "its worker ";

/// Whether an operation ended with its worker: that says nothing of the service.
pub fn worker_gone(error: Option<&str>) -> bool {
    error.is_some_and(|e| e.starts_with(WORKER_GONE))
}

pub const NEMESIS: &str = "nemesis";
pub const CONTROLLER: &str = "controller";
