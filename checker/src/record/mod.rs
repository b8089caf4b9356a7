//! Recorders for the operations of a test's threads or tasks.

mod locks;
mod operations;

pub use self::locks::{Grant, LockRecorder, PendingAcquire, PendingRelease, PendingRenewal};
pub use self::operations::{Pending, Recorder};
