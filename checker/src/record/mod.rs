//! Lets a user's own Rust test record a history from its threads or tasks, and check it in the same
//! process. `LockRecorder` is for locks, and `Recorder` is for any other model.

mod locks;
mod operations;

pub use self::locks::{Grant, LockRecorder, PendingAcquire, PendingRelease, PendingRenewal};
pub use self::operations::{Pending, Recorder};
