//! A Fencepost worker for a lock in Rust. Implement [`Lock`] and pass it to [`run`]. For an async
//! lock, turn on the feature `tokio`, and use `AsyncLock` and `run_async`.

#[cfg(feature = "tokio")]
mod asynchronous;
mod client;
mod grants;
mod lock;
mod store;
mod worker;

pub use serde_json::{Value, json};

#[cfg(feature = "tokio")]
pub use self::asynchronous::{AsyncLock, run_async};
pub use self::grants::Loss;
pub use self::lock::{Acquire, Error, Held, Lock, NoEffect, Result, Setup};
pub use self::worker::run;
