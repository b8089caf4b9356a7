//! The testbed: a host, its servers and the reference store. Every command that tests a lock uses
//! it. `run/` and `suite/` differ only in what drives it: a load and a fault schedule, or the cases
//! of `fencepost test`.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub, clippy::print_stdout, clippy::print_stderr)]

pub mod disks;
pub mod env;
mod error;
mod loopback;
pub mod network;
pub mod programs;
pub mod record;
pub mod server_logs;
pub mod signals;
pub mod store;
pub mod store_service;
pub mod worker;

use std::sync::Arc;
use std::time::Duration;

use fencepost_systems::host::{self, Host, HostError, HostKind, HostOptions, Unit};
use fencepost_systems::system::{START_PROGRESS, Service, System, requirements};

use self::env::FaultEnv;
pub use self::error::RunError;
use self::record::LogLimiter;
use self::server_logs::ServerLogs;

/// How long a service may take to become ready.
const READY: Duration = Duration::from_secs(60);

/// A host and its servers. The caller must shut it down with [`Testbed::stop`].
pub struct Testbed {
    pub host: Arc<dyn Host>,
    pub nodes: Vec<Arc<Unit>>,
    pub service: Service,
    /// The service of the worker's own store, if that has been started.
    pub store_service: Option<Box<StoreService>>,
    options: HostOptions,
}

pub fn new_run_id() -> String {
    format!("{:08x}", rand::random::<u32>())
}

/// Returns freed memory to the kernel. glibc otherwise keeps the peak size of each of its arenas,
/// so a process that uses many testbeds in turn would keep growing.
pub fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes no pointer, and locks each arena that it trims.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The service of a worker's own store, if that is not the lock's.
pub struct StoreService {
    pub system: Arc<dyn System>,
    pub testbed: Testbed,
}

impl Testbed {
    /// Cleans up after runs whose controller was killed, and opens a host without servers.
    pub async fn open(kind: HostKind, options: HostOptions) -> Result<Testbed, RunError> {
        // A failed clean-up does not prevent the run.
        match fencepost_systems::heal::heal().await {
            Ok(healed) => {
                for run in &healed.runs {
                    let line = format!("cleaned up after run {run}, whose controller was killed");
                    options.say.line(&line);
                }
                (healed.failed.iter()).for_each(|e| tracing::warn!("cleaning up: {e}"));
            }
            Err(e) => tracing::warn!("cleaning up: {e}"),
        }
        Ok(Testbed {
            host: host::open(kind, options.clone()).await?,
            store_service: None,
            options,
            nodes: Vec::new(),
            service: Service::default(),
        })
    }

    /// Starts the servers, and waits until they are ready. The error for a missing program includes
    /// the system file's installation instructions.
    pub async fn start_servers(&mut self, system: &dyn System) -> Result<(), RunError> {
        let specs = system.nodes(self.host.site());
        let has_images = specs.iter().all(|spec| spec.image.is_some());
        let starting = system.start_servers(&self.host, specs);
        let mut started = START_PROGRESS
            .scope(self.options.say.clone(), starting)
            .await;
        if let Err(HostError::Unavailable { hint, .. }) = &mut started
            && self.host.site().kind == HostKind::Local
            && let Some(first) = requirements(system).iter().find(|r| r.missing.is_some())
            && let Some(install) = &first.install
        {
            let docker = has_images.then_some(", or use --on docker");
            *hint = format!("{install}{}", docker.unwrap_or_default());
        }
        self.nodes = started?;

        let joining = system.join(&self.host, READY);
        self.service = tokio::select! {
            joined = START_PROGRESS.scope(self.options.say.clone(), joining) => joined?,
            why = loopback::first_unreachable(system, &self.nodes) => return Err(RunError::Setup(why)),
        };
        Ok(())
    }

    /// Creates a folder that does not outlast the testbed, even if the controller is killed.
    pub fn temporary_folder(&self, prefix: &str) -> std::io::Result<tempfile::TempDir> {
        let scratch = host::register::scratch_folder(&self.options.run_id);
        tempfile::TempDir::with_prefix_in(prefix, scratch)
    }

    /// Stops the servers of the lock and of the store, and removes their networks.
    pub async fn stop(&self) -> Result<(), HostError> {
        let stopped = self.host.stop().await;
        let Some(store) = &self.store_service else {
            return stopped;
        };

        let store_stopped = store.testbed.host.stop().await;
        LogLimiter::start(store.testbed.host.logs()).stop().await;
        stopped.and(store_stopped)
    }

    /// Gives faults access to the running servers, but not yet to any workers.
    pub fn env(&self, system: &dyn System, run_id: &str, ttl: Duration) -> FaultEnv {
        FaultEnv {
            run_id: run_id.into(),
            ttl,
            host: self.host.clone(),
            ports: (0..self.nodes.len()).map(|n| system.port(n)).collect(),
            nodes: self.nodes.clone(),
            service: self.service.clone(),
            workers: None,
            logs: ServerLogs::new(self.host.logs(), self.nodes.len()),
            down: Default::default(),
        }
    }
}
