//! The lock services: their servers, readiness checks, promises and capabilities. A service is
//! either a module with an entry in [`SYSTEMS`], or a file in `scenarios/systems/`.
//!
//! A service does not depend on where it runs, such as locally or in Docker. It describes its nodes
//! by [`NodeSpec`](crate::host::NodeSpec)s and reaches them by the addresses of a
//! [`Site`](crate::host::Site).

mod api;
mod cluster;
mod common;
mod described;
mod effect;
mod etcd;
mod files;
mod http;
mod installation;
mod noop;
mod operator;
mod ports;
mod postgres;
#[doc(hidden)]
pub mod promises;
mod raftlock;
mod redis;
mod redis_failover;
mod redlock;
mod registry;
#[doc(hidden)]
pub mod saved;
#[cfg(test)]
mod settings_tests;
mod startup;
mod which;
mod zookeeper;

#[doc(hidden)]
pub use self::api::START_PROGRESS;
use self::api::voting;
pub use self::api::{
    Endpoint, Facts, LeaderAccess, Params, SNAPSHOT_WRITES, ServerInfo, Service, System,
    SystemConf, SystemEntry, SystemError, USUAL_SNAPSHOT_WRITES,
};
pub(crate) use self::api::{addr, client_params, odd, params, servers, until_ready};
#[doc(hidden)]
pub use self::common::is_of_disk;
#[doc(hidden)]
pub use self::described::fill::{fill, names as placeholders};
pub(crate) use self::described::move_added_keys;
pub use self::described::{Definition, Promises};
#[doc(hidden)]
pub use self::described::{Proposal, compose_files, find_compose, propose, worker_line};
#[doc(hidden)]
pub use self::effect::{Usage, misspelt_parameter};
#[doc(hidden)]
pub use self::files::names as defined_in_files;
pub use self::installation::{Requirement, provenance, requirements};
pub use self::operator::{Intervention, Operator, Protocol};
#[doc(hidden)]
pub use self::registry::DEFAULT;
pub use self::registry::{SYSTEMS, all, open};
#[doc(hidden)]
pub use self::registry::{canonical, usual_name};
pub use self::which::{FileError, Which};
