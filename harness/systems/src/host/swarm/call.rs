//! The requests that the controller sends to the agent on each machine of a swarm, and the settings
//! with which an agent is started.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use fencepost_nemesis::far::Ask;
use serde::{Deserialize, Serialize};

use crate::host::docker::DATA;
use crate::host::{DataFate, FileSpec, HostKind, NetMode, NodeSpec, ProcessSpec, Site, UnitId};

/// How long an agent may be silent before it counts as lost. An agent waits twice as long for its
/// controller.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);
const PORT: u16 = 7401;
/// The offset of the first agent's address in the subnet. Agents use the addresses from there up to
/// the last 128, which the swarm assigns itself.
const FIRST_AGENT: u32 = 768;

/// The settings that an agent receives as JSON on its command line.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Brief {
    pub run_id: String,
    pub image: String,
    /// The swarm's ids of the run's engines, `engine:0` first.
    pub engines: Vec<String>,
}

impl Brief {
    /// The name of the run's network, secret and service.
    pub(super) fn name(&self) -> String {
        format!("fencepost-{}", self.run_id)
    }

    /// The name of the agent's container, which is the same on every engine.
    pub(super) fn agent(&self) -> String {
        format!("{}-agent", self.name())
    }

    /// The label of the container whose interface the controller uses. It differs from the run's
    /// id, so that this container outlives the agent on the same engine.
    pub(super) fn controller(&self) -> String {
        format!("{}-controller", self.run_id)
    }

    pub(super) fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

pub(crate) fn site(base: Ipv4Addr) -> Site {
    Site {
        kind: HostKind::Swarm,
        net: NetMode::Overlay,
        base,
        data_dir: DATA.into(),
        nodes: Vec::new(),
    }
}

pub(crate) fn agent_addr(base: Ipv4Addr, index: usize) -> SocketAddr {
    (
        Ipv4Addr::from(u32::from(base) + FIRST_AGENT + index as u32),
        PORT,
    )
        .into()
}

/// A request to an agent. A variant without a comment calls the matching method of `Host`, except
/// that `Fault` acts on a fault. A request that starts a process returns its pid.
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// Returns the agent's version. The agent exits when this connection closes.
    Stay,
    /// The heartbeat. Returns each log's contents beyond the given offset, in base64.
    Logs(BTreeMap<String, u64>),
    /// Writes files at absolute paths.
    Files(Vec<FileSpec>),
    /// Creates a worker's network namespace and address.
    Room(UnitId),
    /// Starts a worker. After the response, the connection carries its standard input and output.
    StartProcess(ProcessSpec),
    /// Responds once the process with this pid has exited. For a worker, returns its wait status.
    Ended(UnitId, i32),
    StartNode(usize, NodeSpec),
    KillNode(usize),
    RestartNode(usize, DataFate),
    AmendNode(usize, NodeSpec),
    NodeExit(usize),
    SnapshotNode(usize, String),
    RunBeside(usize, Vec<String>, Duration),
    FetchImage(NodeSpec),
    Images,
    Stop,
    #[serde(untagged)]
    Fault(Ask),
}

/// Identifies this build of the program. Agents must match it, because they run the built-in
/// workers and raftlock from their own binary.
pub(super) fn build() -> String {
    let bytes = std::fs::metadata("/proc/self/exe").map_or(0, |file| file.len());
    format!("{} of {bytes} bytes", env!("CARGO_PKG_VERSION"))
}
