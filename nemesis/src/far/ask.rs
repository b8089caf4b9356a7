//! The messages exchanged with a machine's `fencepost agent` process to inject a fault, change
//! firewall rules or test a network link there. No message says at what time something happened,
//! because only the controller's clock times events.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::agent::Engine;
use crate::env::Data;
use crate::order::Order;
use crate::process::ProcId;
use crate::receipt::Receipt;

/// The request that starts a conversation. Every variant except `Share` acts on the network
/// namespace of a process.
#[derive(Serialize, Deserialize)]
pub enum Ask {
    /// Offers a fault to the agent, which responds whether it is available. The next `Reply`
    /// installs the fault. A later `Reply` heals it, and so does closing the connection.
    Share(Box<Share>),
    ForeignRules(ProcId),
    Apply(ProcId, String),
    DeleteTable(ProcId, String),
    /// Opens a UDP socket and a TCP listener. The agent responds with their addresses, and then
    /// relays the socket's datagrams.
    End(ProcId),
    /// Tries to connect to each address. The agent responds with the results.
    Connect(ProcId, Vec<SocketAddr>),
    /// Opens a listener. The agent responds with its address, and then relays the first connection.
    Accept(ProcId),
}

/// The part of a fault that one agent carries out.
#[derive(Serialize, Deserialize)]
pub struct Share {
    pub(super) order: Order,
    pub(super) targets: Vec<ProcId>,
    /// The processes that are visible to the fault. Those on other machines include their engine.
    pub(super) procs: Vec<(ProcId, Option<IpAddr>, Option<Engine>)>,
    pub(super) ttl: Duration,
}

/// A message from an agent that is installing or healing a fault. After every message except
/// `Done`, the agent waits for a [`Reply`].
#[derive(Serialize, Deserialize)]
pub(super) enum Said {
    /// The agent has prepared the fault, and waits for permission to activate it.
    Ready,
    Start(ProcId, Data),
    ServerTime(ProcId),
    Done {
        receipt: Receipt,
        holds: bool,
        /// How long the fault has been active.
        age: Option<Duration>,
    },
}

/// The controller's reply to an agent. The duration is used only for `Said::ServerTime`.
pub(super) type Reply = Result<Duration, String>;
pub(super) const GO: Reply = Ok(Duration::ZERO);
