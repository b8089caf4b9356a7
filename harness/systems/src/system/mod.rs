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
mod postgres;
pub(crate) mod promises;
mod raftlock;
mod redis;
mod redis_failover;
mod redlock;
mod registry;
pub(crate) mod saved;
#[cfg(test)]
mod settings_tests;
mod startup;
mod which;
mod zookeeper;

pub use self::api::{
    Endpoint, Facts, Params, ServerInfo, Service, System, SystemConf, SystemEntry, SystemError,
};
pub(crate) use self::api::{
    SNAPSHOT_WRITES, USUAL_SNAPSHOT_WRITES, addr, client_params, odd, params, servers, until_ready,
    voting,
};
pub(crate) use self::common::is_of_disk;
pub(crate) use self::described::fill::{fill, names as placeholders};
pub use self::described::{Definition, Promises};
pub(crate) use self::described::{move_added_keys, worker_line};
pub(crate) use self::effect::Usage;
pub(crate) use self::files::names as defined_in_files;
pub(crate) use self::installation::{Requirement, requirements};
pub(crate) use self::registry::DEFAULT;
pub use self::registry::{SYSTEMS, all, open};
pub use self::which::{FileError, Which};
