//! Starts a lock service for a benchmark, and creates its clients.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fencepost_systems::host::{Host, HostError, HostKind, HostOptions};
use fencepost_systems::system::System;
use fencepost_testbed::{RunError, Testbed};
use fencepost_workloads::locks;
use fencepost_workloads::locks::client::{BoxedLock, LockContext, Signals};

use crate::cli::arguments::ServiceArgs;

/// The timeout for a client's call.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The lease to request. It is longer than a usual measurement, so that no renewal is needed.
const TTL: Duration = Duration::from_secs(60);

pub(crate) struct Service {
    pub name: String,
    pub version: String,
    /// The lease of the service's locks, or `None` if they have none.
    pub ttl: Option<Duration>,
    pub nodes: usize,
    host: Arc<dyn Host>,
    system: Box<dyn System>,
}

impl Service {
    /// Starts the servers with their logs under `dir`, and waits until they respond.
    ///
    /// # Errors
    /// If the host or service fails to start.
    pub(crate) async fn start(
        name: &str,
        system: Box<dyn System>,
        args: &ServiceArgs,
        dir: &Path,
    ) -> Result<Self, RunError> {
        let on = args.on().unwrap_or(HostKind::Local);
        std::fs::create_dir_all(dir.join("logs")).map_err(HostError::io(dir.display()))?;
        let options = HostOptions {
            run_id: fencepost_testbed::new_run_id(),
            run_dir: dir.to_owned(),
            image: args.image.clone(),
            ..HostOptions::default()
        };
        let mut testbed = Testbed::open(on, options).await?;
        let started = testbed.start_servers(&*system).await;
        let service = Service {
            name: name.to_owned(),
            version: testbed.service.version,
            ttl: system.facts().lease.then_some(TTL),
            nodes: testbed.nodes.len(),
            host: testbed.host,
            system,
        };
        if let Err(error) = started {
            service.stop().await;
            return Err(error);
        }
        Ok(service)
    }

    /// Creates `count` clients, each with its own connections.
    ///
    /// # Errors
    /// If the lock client rejects its parameters.
    pub(crate) fn clients(&self, count: usize, seed: u64) -> Result<Vec<BoxedLock>, RunError> {
        let system = self.system.client(self.host.site());
        let client = |number: usize| {
            let context = LockContext {
                system: system.clone(),
                worker: 0,
                client: number as u32,
                seed,
                timeout: TIMEOUT,
                signals: Signals::new(|_| ()),
                streams: Default::default(),
                mistake: None,
            };
            Ok(locks::open(&system.name, context)?)
        };
        (0..count).map(client).collect()
    }

    pub(crate) async fn stop(self) {
        if let Err(error) = self.host.stop().await {
            tracing::warn!("stopping {}: {error}", self.name);
        }
    }
}
