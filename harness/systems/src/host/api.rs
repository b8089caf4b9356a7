//! The `Host` trait, through which the controller starts, kills and restarts the processes of a
//! run, whether they are local processes, Docker containers or spread over a swarm.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::run::MachineFacts;
use tokio::time::{Instant, sleep};

use super::error::HostError;
use super::images::{Image, Say};
use super::placement::Placement;
use super::ran::Ran;
use super::register::Undo;
use super::running::Running;
use super::site::Site;
use super::spec::{Amend, DataFate, NodeSpec, ProcessSpec};
use super::unit::{Process, Unit};

#[derive(Debug, Clone, Default)]
pub struct HostOptions {
    /// An id that is unique on this machine, used in labels and names. It matches `[a-z0-9-]` and
    /// has at most 40 bytes.
    pub run_id: String,
    /// The run folder: `logs/` in it receives the output of nodes and the stderr of workers.
    pub run_dir: PathBuf,
    /// An image to use instead of the one in a node's recipe (`--image`).
    pub image: Option<String>,
    /// The location of the servers, if they are already running.
    pub running: Option<Running>,
    /// Receives progress messages from slow steps, such as building an image.
    pub say: Say,
    /// The number of workers. A host with several machines uses this number and `placement` to
    /// prepare the workers' machines.
    pub workers: usize,
    pub placement: Placement,
}

/// A machine with which the controller has lost contact.
#[derive(Debug, Clone)]
pub struct Lost {
    /// When the machine was last known to be alive.
    pub heard: std::time::Instant,
    /// One line that names the machine and the cause.
    pub what: String,
}

/// One run's machines and network.
///
/// The controller calls [`Host::stop`] for an orderly shutdown. Dropping a host kills what it
/// started on a best-effort basis, without waiting.
#[async_trait]
pub trait Host: Send + Sync {
    /// The layout of the run's network and what this host can do.
    fn site(&self) -> &Site;

    /// Starts `node:INDEX` at the address that [`Site::node_addr`] gives for that index. Returns
    /// once the program has started, which may be before the service responds.
    async fn start_node(&self, index: usize, spec: NodeSpec) -> Result<Arc<Unit>, HostError>;

    /// Makes the nodes that start from now on run as the containers of this project.
    async fn use_project(&self, _project: Arc<super::project::Project>) -> Result<(), HostError> {
        Err(HostError::Unavailable {
            what: format!("host {}", self.site().kind),
            reason: "it cannot run a Compose file, an image's entrypoint or a numeric `user`"
                .into(),
            hint: "use --on docker".into(),
        })
    }

    /// A node's data directory as its program sees it.
    fn node_data_dir(&self, index: usize) -> String {
        self.site().node_data_dir(index)
    }

    /// The files that a node of a project has written to its container's own layer.
    async fn files_in_container(&self, _index: usize) -> Vec<PathBuf> {
        Vec::new()
    }

    /// The node to which a host name resolves, if the nodes have names.
    fn node_named(&self, _name: &str) -> Option<usize> {
        None
    }

    /// Runs the health check of a node's container, if it has one.
    async fn check_health(&self, _index: usize) -> Result<(), String> {
        Ok(())
    }

    /// Kills the node if it runs (SIGKILL to all of its processes) and waits until it is gone.
    async fn kill_node(&self, index: usize) -> Result<(), HostError>;

    /// Called just before a fault kills the node, so that the host can prevent an automatic
    /// restart.
    async fn expect_kill(&self, _index: usize) {}

    /// Kills the node if it is running, and restarts it in the same network namespace. It keeps its
    /// address, and any active partition still applies.
    async fn restart_node(&self, index: usize, data: DataFate) -> Result<(), HostError>;

    /// Changes the node's arguments, files or image for future starts. The running process is not
    /// affected.
    async fn amend_node(&self, index: usize, _change: Amend<'_>) -> Result<(), HostError> {
        Err(HostError::Unavailable {
            what: format!("changing node:{index}"),
            reason: "Fencepost did not start this server".into(),
            hint: "let the run start its servers".into(),
        })
    }

    /// Describes the node's exit status or signal. Returns `None` if it is running, or if the
    /// status is not known yet.
    async fn node_exit(&self, index: usize) -> Option<String>;

    /// Polls `node_exit` until the status is known or `limit` has passed.
    async fn node_exit_within(&self, index: usize, limit: Duration) -> Option<String> {
        let until = Instant::now() + limit;
        loop {
            let how = self.node_exit(index).await;
            if how.is_some() || Instant::now() > until {
                return how;
            }
            sleep(ASK_AGAIN).await;
        }
    }

    /// Saves a copy of the node's data directory under `label`, for [`DataFate::Snapshot`]. The
    /// copy of a running node is at best crash-consistent.
    async fn snapshot_node(&self, index: usize, label: &str) -> Result<(), HostError>;

    /// Starts a worker or the reference store, as a local program with its own namespace and
    /// address.
    async fn start_process(&self, spec: ProcessSpec) -> Result<Process, HostError>;

    /// Runs a command with a node's network, files and user, and stops it after `within`.
    async fn run_beside(
        &self,
        index: usize,
        command: &[String],
        within: Duration,
    ) -> Result<Ran, HostError>;

    /// Runs a command on this machine, in a network from which every node is reachable.
    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError>;

    /// Whether the host started the nodes itself. If not, their configuration must be left
    /// unchanged.
    fn owns_nodes(&self) -> bool {
        true
    }

    /// Records the command that undoes a fault on an external server. Call this before injecting
    /// the fault, so that a later cleanup can run the command if the controller is killed.
    fn owe(&self, _undo: Undo) -> Result<(), HostError> {
        Ok(())
    }

    /// Records that this undo command has been run.
    fn undone(&self, _command: &[String]) -> Result<(), HostError> {
        Ok(())
    }

    /// The directory that receives the output of nodes and workers.
    fn logs(&self) -> PathBuf;

    /// Builds or pulls a node's image ahead of time, for a node that will later be switched to it.
    async fn fetch_image(&self, _spec: &NodeSpec) -> Result<(), HostError> {
        Ok(())
    }

    /// The images that the nodes have used so far. Empty on a host without images.
    async fn images(&self) -> Vec<Image> {
        Vec::new()
    }

    /// The machines and what each one runs, once the nodes are started. Empty for a single machine.
    async fn machines(&self) -> Result<Vec<MachineFacts>, HostError> {
        Ok(Vec::new())
    }

    /// The first machine that was lost, if any. The result is final after [`Host::stop`].
    fn lost(&self) -> Option<Lost> {
        None
    }

    /// Removes the run's processes, containers, network and scratch files. This is idempotent.
    async fn stop(&self) -> Result<(), HostError>;
}

const ASK_AGAIN: Duration = Duration::from_millis(50);
