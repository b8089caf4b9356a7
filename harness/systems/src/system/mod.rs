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
pub mod promises;
mod raftlock;
mod redis;
mod redis_failover;
mod redlock;
mod registry;
pub mod saved;
#[cfg(test)]
mod settings_tests;
mod startup;
mod which;
mod zookeeper;

use self::api::voting;
pub use self::api::{
    Endpoint, Facts, LeaderAccess, Params, SNAPSHOT_WRITES, START_PROGRESS, ServerInfo, Service,
    System, SystemConf, SystemEntry, SystemError, USUAL_SNAPSHOT_WRITES, param_text,
};
pub(crate) use self::api::{addr, client_params, odd, params, servers, until_ready};
pub use self::common::is_of_disk;
pub use self::described::fill::{fill, names as placeholders};
pub use self::described::{
    Definition, Hooks, Node, Origin, Promises, Proposal, compose_files, find_compose, propose,
    worker_line,
};
pub use self::effect::{Usage, misspelt_parameter};
pub use self::files::names as defined_in_files;
pub use self::http::client as http_client;
pub use self::installation::{Requirement, provenance, requirements};
pub use self::operator::{Intervention, Operator, Protocol};
pub use self::registry::{DEFAULT, SYSTEMS, all, canonical, open, usual_name};
pub use self::which::{FileError, Which};
