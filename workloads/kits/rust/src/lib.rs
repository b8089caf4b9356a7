//! A Fencepost worker for a lock in Rust. Implement [`Lock`] and pass it to [`run`]. For an async
//! lock, turn on the feature `tokio`, and use `AsyncLock` and `run_async`.
//!
//! This worker tests a file lock. Run it with `fencepost test --system none -- WORKER`.
//!
//! ```no_run
//! use std::fs::{File, TryLockError};
//!
//! use fencepost_worker::{Acquire, Held, Lock, Result, Value, json, run};
//!
//! struct FileLock;
//!
//! impl Lock for FileLock {
//!     type Guard = File;
//!
//!     fn promises(&self) -> Value {
//!         json!({"lease": false, "fence": false})
//!     }
//!
//!     fn acquire(&self, ask: &Acquire) -> Result<Option<Held<File>>> {
//!         let file = File::create(std::env::temp_dir().join(&ask.key))?;
//!         match file.try_lock() {
//!             Ok(()) => Ok(Some(ask.held(file))),
//!             Err(TryLockError::WouldBlock) => Ok(None),
//!             Err(TryLockError::Error(e)) => Err(e.into()),
//!         }
//!     }
//!
//!     fn release(&self, held: &Held<File>) -> Result<Option<bool>> {
//!         held.guard.unlock()?;
//!         Ok(None)
//!     }
//! }
//!
//! run(|_setup| Ok(FileLock));
//! ```
//!
//! To test your own fenced write, implement [`Store`] and pass it to [`run_store`], or to
//! [`run_with_store`] together with your lock. The async versions are `AsyncStore`,
//! `run_store_async` and `run_with_store_async`.

mod adapters;
#[cfg(feature = "tokio")]
mod asynchronous;
mod client;
mod grants;
mod lock;
mod reference_store;
mod store;
mod thread;
mod worker;

pub use serde_json::{Value, json};

pub use self::adapters::{Campaign, callback_lock, elector};
#[cfg(feature = "tokio")]
pub use self::asynchronous::{
    AsyncLock, AsyncStore, run_async, run_store_async, run_with_store_async,
};
pub use self::grants::Loss;
pub use self::lock::{Acquire, Error, Held, Lock, NoEffect, Result, Setup};
pub use self::store::{Holder, Rejected, Store};
pub use self::worker::{run, run_store, run_with_store};
