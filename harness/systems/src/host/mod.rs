//! Runs the processes of a run on one shared network. A *host* is one way to do that: it starts the
//! nodes of the lock service as local processes, in Docker containers or on a swarm, or it connects
//! to servers that already run. Workers and the reference store are local processes, except that on
//! a swarm the agents start the workers.
//!
//! A host knows nothing about particular systems or faults. It returns a [`Unit`] for each node,
//! worker or store, and a fault acts on that unit's processes and network namespace.

use std::sync::Arc;

use futures_util::future::BoxFuture;

mod api;
mod attached;
pub mod caller;
mod command;
mod data;
mod disk;
pub mod docker;
mod error;
pub mod external;
mod id;
pub(crate) mod images;
mod isolate;
mod lifeline;
mod local;
pub mod log;
mod log_files;
pub mod log_pipe;
mod machine;
pub mod namespace;
mod net;
mod placement;
pub mod proc;
pub mod project;
mod ran;
pub mod register;
pub mod relay;
mod remote;
mod running;
pub mod site;
pub mod spawn;
pub mod spec;
pub mod swarm;
pub mod unit;
mod unprivileged;

pub use fencepost_history::HostKind;

pub use self::api::{Host, HostOptions, Lost};
pub use self::attached::mend;
pub use self::error::HostError;
pub use self::id::UnitId;
pub use self::placement::Placement;
pub use self::ran::Ran;
pub use self::register::Undo;
pub use self::running::{Containers, Running};
pub use self::site::{NetMode, Site};
pub use self::spec::{Amend, DataFate, FileSpec, NodeSpec, OwnImage, Prepare, ProcessSpec, RunAs};
pub use self::unit::{Process, Unit};

/// Opens a host of this kind, and prepares the run's network.
///
/// # Errors
/// If this machine lacks something. The error has the command that installs it.
pub async fn open(kind: HostKind, options: HostOptions) -> Result<Arc<dyn Host>, HostError> {
    open_boxed(kind, options).await
}

/// The box keeps the Docker client in this crate. Otherwise each caller would compile it again.
fn open_boxed(
    kind: HostKind,
    options: HostOptions,
) -> BoxFuture<'static, Result<Arc<dyn Host>, HostError>> {
    Box::pin(open_host(kind, options))
}

async fn open_host(kind: HostKind, options: HostOptions) -> Result<Arc<dyn Host>, HostError> {
    match options.running.clone() {
        Some(Running::Containers(wanted)) => {
            return Ok(Arc::new(attached::Attached::open(options, &wanted).await?));
        }
        Some(Running::Endpoints(all)) => {
            return Ok(Arc::new(remote::Remote::open(options, all).await?));
        }
        None => {}
    }
    match kind {
        HostKind::Local => Ok(Arc::new(local::Local::open(options).await?)),
        HostKind::Swarm => Ok(Arc::new(swarm::Swarm::open(options).await?)),
        HostKind::Docker => Ok(Arc::new(docker::Docker::open(options).await?)),
    }
}

/// Starts all nodes concurrently, and returns them in order of index.
///
/// # Errors
/// The error of the first node that fails to start.
pub async fn start_nodes(
    host: &dyn Host,
    specs: Vec<NodeSpec>,
) -> Result<Vec<Arc<Unit>>, HostError> {
    let starts = specs.into_iter().enumerate();
    let starts = starts.map(|(index, spec)| host.start_node(index, spec));
    futures_util::future::try_join_all(starts).await
}
