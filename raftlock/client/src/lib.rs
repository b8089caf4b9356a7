//! Client library of the raftlock service.
//!
//! [`Client`] keeps sessions alive, finds the leader and returns lock guards. [`Api`] makes single
//! calls without hidden retries, for test harnesses and custom clients. Each call reports its
//! outcome: done, definitely not done, or unknown.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use raftlock_client::{CallError, Client, ClientOptions, Mode};
//!
//! # async fn write(_fence: u64) {}
//! # async fn run() -> Result<(), CallError> {
//! let nodes = ["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"].map(str::to_owned);
//! let client = Client::new(&nodes, ClientOptions::default())?;
//! let guard = client
//!     .lock("orders/42", Mode::Exclusive, Duration::from_secs(10))
//!     .await?;
//! tokio::select! {
//!     // The fence goes with every write; the resource refuses one that is lower than the highest it has seen.
//!     () = write(guard.fence()) => {}
//!     // Another may hold the lock now: the work is dropped here.
//!     () = guard.lost() => {}
//! }
//! guard.release().await?;
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! Dropping a waiting future removes its request from the queue. For a re-entrant lock, use
//! [`Client::lock_as`].
//!
//! If an acquire fails, [`CallError::code`] gives the reason: `busy` (without waiting),
//! `wait_timeout`, `queue_full`, `connect` (no node was reached), or another code in
//! raftlock/docs/api.md.
//!
//! A lease cannot stop a holder that is paused or whose machine is suspended. Only the fencing
//! token protects the resource then.

#![warn(unreachable_pub)]

mod admin;
mod api;
mod client;
mod clock;
mod dial;
mod error;
mod notices;
mod options;
mod pause;
pub mod pem;
mod routes;
mod secure;
mod session;
mod sessions;
mod stream;
mod streamed;
mod streams;
mod trouble;
mod types;

/// A request built with the client that [`Security::http`] returns.
pub use reqwest::RequestBuilder;

pub use self::api::{Api, percent_encode};
pub use self::client::{Client, Guard};
pub use self::error::{CallError, Outcome, Retry, Taken};
pub use self::options::ClientOptions;
pub use self::routes::BucketMap;
pub use self::secure::{Security, crypto_provider};
pub use self::stream::{Event, Stream};
pub use self::streams::Streams;
pub use self::trouble::explain;
pub use self::types::{
    AcquireOptions, Alive, Buckets, Grant, LockInfo, Member, Members, Mode, SessionInfo, Undone,
};
