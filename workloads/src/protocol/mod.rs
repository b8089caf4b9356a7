//! The messages of the worker protocol, version 1 (docs/reference/worker-protocol.md), which the
//! controller and a worker exchange as JSON lines. This module parses both directions strictly: for
//! example, an unknown field is an error.

mod error;
mod event;
mod lines;
mod own_store;
mod promises;
mod reply;
mod request;
mod scalar;

pub(crate) use self::error::put;
pub use self::error::{MAX_LINE, ProtocolError};
pub use self::event::WorkerEvent;
pub use self::lines::{FromWorker, ToWorker};
pub use self::own_store::{DeclaredStore, Tokens};
pub use self::promises::{Misplaced, Promiser, Promises};
pub use self::reply::{Answer, Claim, Granted, Hello, Reply};
pub use self::request::{
    Acquire, Add, Endpoint, Hold, Init, Mode, Op, OpName, Params, Renew, Request, StoreConf,
    SystemConf, Write,
};
pub use self::scalar::{Fence, Item};

/// The protocol version that this crate implements.
pub const VERSION: u32 = 1;

/// The point in a write or add at which a worker can be asked to stop.
pub const BEFORE_STORE_WRITE: &str = "before-store-write";

/// The entry in `points` by which a worker declares that it can leave a grant unattended.
pub const UNATTENDED: &str = "unattended";
