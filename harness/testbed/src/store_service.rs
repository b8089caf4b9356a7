//! Starts the service of a worker's own store, if that is not the lock's service (`--store`).
//!
//! The service gets a host and a network of its own, so no fault on the lock's servers can reach
//! it.

use std::sync::Arc;

use fencepost_systems::host::{self, HostKind, HostOptions};
use fencepost_systems::system::{Params, Service, System, Which};
use fencepost_workloads::protocol::SystemConf;

use super::{RunError, StoreService, Testbed};

/// The folder within the results that gets the `logs/` of the store's servers.
pub const FOLDER: &str = "store";

/// The message for a `--store` that nothing would use.
pub const NO_OWN_STORE: &str = "--store starts a service for the worker's own store, but the worker has none; see `fencepost explain testing-a-store`";

impl StoreService {
    /// Opens the system of a store without starting it.
    ///
    /// # Errors
    /// If the system is invalid, or cannot run beside the lock's on a host of this kind.
    pub fn check(which: &Which, kind: HostKind) -> Result<Box<dyn System>, RunError> {
        let system = which.open(Params::new())?;
        let why = if kind == HostKind::Swarm {
            "a swarm cannot run a second service; use --on local or --on docker"
        } else if system.running().is_some() {
            "its servers are already running, but a store needs empty ones; describe servers that Fencepost can start"
        } else if system.nodes(&host::Site::planned(kind)).is_empty() {
            "it has no server; remove --store"
        } else {
            return Ok(system);
        };
        Err(RunError::Wrong(format!("--store {which}: {why}")))
    }

    /// How a client in the controller's network reaches the service.
    pub fn client(&self) -> SystemConf {
        self.system.client(self.testbed.host.site())
    }
}

impl Testbed {
    /// Starts the service, and waits until it is ready. [`Testbed::stop`] stops it again.
    pub async fn start_store_service(
        &mut self,
        which: &Which,
        kind: HostKind,
    ) -> Result<(), RunError> {
        let system: Arc<dyn System> = StoreService::check(which, kind)?.into();
        let options = HostOptions {
            run_id: format!("{}-store", self.options.run_id),
            run_dir: self.options.run_dir.join(FOLDER),
            say: self.options.say.clone(),
            ..HostOptions::default()
        };
        let logs = options.run_dir.join("logs");
        std::fs::create_dir_all(&logs).map_err(RunError::io(logs.display().to_string()))?;

        let testbed = Testbed {
            host: host::open(kind, options.clone()).await?,
            nodes: Vec::new(),
            service: Service::default(),
            store_service: None,
            options,
        };
        let store = (self.store_service).insert(Box::new(StoreService { system, testbed }));
        store.testbed.start_servers(&*store.system).await
    }
}
