//! A host for external servers, which Fencepost does not control. Each server gets an address in
//! the run's network that forwards to it, so a worker can be partitioned from it as from any other
//! server.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::local::Local;
use super::machine::blocking;
use super::register::Undo;
use super::{
    DataFate, Host, HostError, HostOptions, NodeSpec, Process, ProcessSpec, Ran, Site, Unit,
    UnitId, external, relay,
};

pub(crate) struct Remote {
    local: Local,
    endpoints: Vec<String>,
}

impl Remote {
    /// Opens the local host on which the workers run.
    ///
    /// # Errors
    /// The same as for the local host.
    pub(crate) async fn open(
        options: HostOptions,
        endpoints: Vec<String>,
    ) -> Result<Self, HostError> {
        let local = Local::open(options).await?;
        Ok(Self { local, endpoints })
    }

    fn untouched(&self, index: usize) -> HostError {
        HostError::Unavailable {
            what: format!("node:{index}"),
            reason: "it is a remote server that Fencepost does not control".into(),
            hint: "define hooks for it (see `fencepost explain your-own`)".into(),
        }
    }
}

#[async_trait]
impl Host for Remote {
    fn site(&self) -> &Site {
        self.local.site()
    }

    /// The server is already running, so this only sets up forwarding to it.
    async fn start_node(&self, index: usize, spec: NodeSpec) -> Result<Arc<Unit>, HostError> {
        let id = UnitId::Node(index);
        let to = self
            .endpoints
            .get(index)
            .cloned()
            .ok_or(HostError::NoSuchUnit { id })?;
        let port = spec.port.ok_or_else(|| HostError::Start {
            id,
            reason: format!("{to} has no port"),
        })?;
        let netns = self.local.machine.namespace(id).await?;
        let addr = self.site().addr(id);
        external::set_relay(&to, (addr, port).into());
        let within = netns.clone();
        let lead = move || {
            let bind = || TcpListener::bind((addr, port));
            let listener = match &within {
                Some(ns) => ns.run(bind),
                None => bind(),
            };
            listener
                .and_then(|l| relay::carry(l, &to))
                .map_err(HostError::io(&to))
        };
        blocking(lead).await?;
        let unit = Unit::new(id, spec.name, addr, netns);
        unit.set_pid(relay::pid());
        Ok(Arc::new(unit))
    }

    async fn kill_node(&self, index: usize) -> Result<(), HostError> {
        Err(self.untouched(index))
    }

    async fn restart_node(&self, index: usize, _data: DataFate) -> Result<(), HostError> {
        Err(self.untouched(index))
    }

    async fn node_exit(&self, _index: usize) -> Option<String> {
        None
    }

    async fn snapshot_node(&self, index: usize, _label: &str) -> Result<(), HostError> {
        Err(self.untouched(index))
    }

    async fn start_process(&self, spec: ProcessSpec) -> Result<Process, HostError> {
        self.local.start_process(spec).await
    }

    /// Runs the command locally, since Fencepost cannot run anything on an external server.
    async fn run_beside(
        &self,
        _index: usize,
        command: &[String],
        within: Duration,
    ) -> Result<Ran, HostError> {
        self.run_here(command, within).await
    }

    /// Runs the command in the machine's own network, from which the servers are reachable.
    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError> {
        let command = command.to_vec();
        blocking(move || relay::run(&command, within).map_err(HostError::io("the relay"))).await
    }

    fn owns_nodes(&self) -> bool {
        false
    }

    fn owe(&self, undo: Undo) -> Result<(), HostError> {
        self.local.machine.register.lock().owe(undo)
    }

    fn undone(&self, command: &[String]) -> Result<(), HostError> {
        self.local.machine.register.lock().undone(command)
    }

    fn logs(&self) -> PathBuf {
        self.local.logs()
    }

    async fn stop(&self) -> Result<(), HostError> {
        self.local.stop().await
    }
}
