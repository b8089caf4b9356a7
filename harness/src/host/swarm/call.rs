//! The requests that the controller sends to the agent on each machine of a swarm, and the settings
//! with which an agent is started.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use fencepost_nemesis::far::Ask;
use serde::{Deserialize, Serialize};

use crate::host::docker::DATA;
use crate::host::{DataFate, FileSpec, HostKind, NetMode, NodeSpec, ProcessSpec, Site, UnitId};

/// An agent that does not answer for so long is lost. It waits twice as long for its controller.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);
const PORT: u16 = 7401;
/// Of the subnet's addresses, agents have those from here to the swarm's own.
const FIRST_AGENT: u32 = 768;

/// What an agent is told on its command line, as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Brief {
    pub run_id: String,
    /// Of the agents.
    pub image: String,
    /// The swarm's ids of the run's engines, `engine:0` first.
    pub engines: Vec<String>,
}

impl Brief {
    /// Of the run's network, secret and service.
    pub(super) fn name(&self) -> String {
        format!("fencepost-{}", self.run_id)
    }

    /// Of the agent's container, on every engine.
    pub(super) fn agent(&self) -> String {
        format!("{}-agent", self.name())
    }

    /// In the place of the run's id on the container whose interface the controller has: it
    /// outlasts the agent beside it.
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

/// As the methods of a host, where nothing else is said. Whatever starts a process answers its pid.
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// Answers the agent's version. It ends when this connection does.
    Stay,
    /// The heartbeat. Answers what each log has beyond so many bytes, base64.
    Logs(BTreeMap<String, u64>),
    /// Writes files, by absolute paths.
    Files(Vec<FileSpec>),
    /// Gives a worker its place on the network.
    Room(UnitId),
    /// After the answer, the connection is its standard input and output.
    StartProcess(ProcessSpec),
    /// Answers when that pid has ended; of a worker, its wait status.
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

/// What tells this program from another build: workers and raftlock on an engine are the agent's.
pub(super) fn build() -> String {
    let bytes = std::fs::metadata("/proc/self/exe").map_or(0, |file| file.len());
    format!("{} of {bytes} bytes", env!("CARGO_PKG_VERSION"))
}
