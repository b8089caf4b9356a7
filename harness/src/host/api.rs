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

/// What a host needs to know of the run it serves.
#[derive(Debug, Clone, Default)]
pub struct HostOptions {
    /// Unique on this machine; becomes a label and part of names. `[a-z0-9-]`, at most 40 bytes.
    pub run_id: String,
    /// The run folder: `logs/` in it receives the output of nodes and the stderr of workers.
    pub run_dir: PathBuf,
    /// Image to use instead of the one a node's recipe names (`--image`).
    pub image: Option<String>,
    /// Where the servers run already.
    pub running: Option<Running>,
    /// Told what takes long: images being built.
    pub say: Say,
    /// How many workers will be started, and who goes where: for a host of several machines.
    pub workers: usize,
    pub placement: Placement,
}

/// A machine of which nothing is known any more.
#[derive(Debug, Clone)]
pub struct Lost {
    /// It was still there then.
    pub heard: std::time::Instant,
    /// Which one, and why: a line.
    pub what: String,
}

/// One run's machines and network.
///
/// Dropping a host kills what it started, as far as that can be done without waiting;
/// [`Host::stop`] does it in order and is what a controller calls.
#[async_trait]
pub trait Host: Send + Sync {
    /// The layout of the run's network and what this host can do.
    fn site(&self) -> &Site;

    /// Starts `node:INDEX`; its address is [`Site::node_addr`] of the same index.
    /// Returns when its program was executed, not when the service answers.
    async fn start_node(&self, index: usize, spec: NodeSpec) -> Result<Arc<Unit>, HostError>;

    /// Kills the node if it runs (SIGKILL to all of its processes) and waits until it is gone.
    async fn kill_node(&self, index: usize) -> Result<(), HostError>;

    /// Told right before a fault kills the node's processes: nobody else shall start it again.
    async fn expect_kill(&self, _index: usize) {}

    /// Kills the node if it runs, then starts its program again in the same network namespace, so
    /// that its address and a partition that is in force both stay.
    async fn restart_node(&self, index: usize, data: DataFate) -> Result<(), HostError>;

    /// Changes the arguments, files or image that the node is started with from now on. What runs
    /// is left alone.
    async fn amend_node(&self, index: usize, _change: Amend<'_>) -> Result<(), HostError> {
        Err(HostError::Unavailable {
            what: format!("changing node:{index}"),
            reason: "somebody else started it".into(),
            hint: "let the run start its servers".into(),
        })
    }

    /// How the node's program ended, its exit status or signal; `None` while it runs, and where
    /// that is not known (yet).
    async fn node_exit(&self, index: usize) -> Option<String>;

    /// The same, asked for again until it is known, for so long at most.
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

    /// Copies the node's data directory aside under `label`, for [`DataFate::Snapshot`].
    /// The copy of a running node is what a crash would leave, at best.
    async fn snapshot_node(&self, index: usize, label: &str) -> Result<(), HostError>;

    /// Starts a worker or the witness: a program of this machine with a namespace and address of
    /// its own.
    async fn start_process(&self, spec: ProcessSpec) -> Result<Process, HostError>;

    /// Runs a command beside a node's program: with its network, files and user. To its end, or for
    /// so long at most.
    async fn run_beside(
        &self,
        index: usize,
        command: &[String],
        within: Duration,
    ) -> Result<Ran, HostError>;

    /// Runs a command of this machine, from where every node is reached.
    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError>;

    /// Whether it started the nodes itself. What somebody else has set there is left as it is.
    fn owns_nodes(&self) -> bool {
        true
    }

    /// Notes what takes back a deed done to a server elsewhere, before it is done: whoever cleans
    /// up after this controller does it.
    fn owe(&self, _undo: Undo) -> Result<(), HostError> {
        Ok(())
    }

    /// Notes that this command took such a deed back.
    fn undone(&self, _command: &[String]) -> Result<(), HostError> {
        Ok(())
    }

    /// The directory that receives the output of nodes and workers.
    fn logs(&self) -> PathBuf;

    /// Builds or pulls the image of a node now, so that it is there when the node is amended to it.
    async fn fetch_image(&self, _spec: &NodeSpec) -> Result<(), HostError> {
        Ok(())
    }

    /// What its nodes were started from so far; none on a host without images.
    async fn images(&self) -> Vec<Image> {
        Vec::new()
    }

    /// Its machines with what each of them runs, once the nodes are started; none where there is
    /// only this one.
    async fn machines(&self) -> Result<Vec<MachineFacts>, HostError> {
        Ok(Vec::new())
    }

    /// The first of them that was lost. Final after [`Host::stop`].
    fn lost(&self) -> Option<Lost> {
        None
    }

    /// Ends everything: processes, containers, network, scratch files. Idempotent.
    async fn stop(&self) -> Result<(), HostError>;
}

const ASK_AGAIN: Duration = Duration::from_millis(50);
