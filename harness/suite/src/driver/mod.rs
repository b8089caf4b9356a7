//! Performs the actions of a test case. After each action, it waits for evidence that the action
//! took place, such as a client's response or the proxy's record of a dropped request.
//!
//! | part | job |
//! |---|---|
//! | [`client`] | Performs a client case, one call at a time. |
//! | [`servers`] | Performs a server case, in which many clients act at once. |
//! | [`store`] | Performs a case of a worker's own store, in which two holders interleave. |
//! | [`recorder`] | Owns the clients of a case, their calls and the history. All kinds of case stand on it. |
//! | [`workers`] | Runs a worker process behind its proxy. |
//! | [`cluster`] | Starts the servers and the workers. |
//! | [`overload`] | Measures how a busy machine delays a case. |

pub(super) mod client;
mod clocks;
mod cluster;
mod overload;
mod proof;
mod recorder;
mod servers;
mod store;
mod trace;
mod workers;

pub(super) use self::client::ClientCase;
pub(super) use self::cluster::{Cluster, WorkerSpec};
pub(super) use self::overload::cores;
pub use self::overload::probe_overload;
pub(super) use self::proof::{Round, Stop};
pub(super) use self::recorder::{Outcome, Record, Recorder};
pub(super) use self::servers::{ServerCase, Unhealthy};
pub(super) use self::store::{Holders, StoreDriver};
pub(super) use self::workers::{Process, Worker, now};
