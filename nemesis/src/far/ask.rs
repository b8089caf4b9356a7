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

/// The beginning of a conversation. All but the first are about the network namespace of a process.
#[derive(Serialize, Deserialize)]
pub enum Ask {
    /// Answers whether it is available. One `Reply` then installs it and a later one heals it, as
    /// does hanging up.
    Share(Box<Share>),
    ForeignRules(ProcId),
    Apply(ProcId, String),
    DeleteTable(ProcId, String),
    /// Answers the addresses of a UDP socket and of a TCP listener, then carries the socket's
    /// datagrams.
    End(ProcId),
    /// Answers how a connection to each fares.
    Connect(ProcId, Vec<SocketAddr>),
    /// Answers the address of a listener, then carries its first connection.
    Accept(ProcId),
}

/// The part of a fault that one agent carries out.
#[derive(Serialize, Deserialize)]
pub struct Share {
    pub(super) order: Order,
    pub(super) targets: Vec<ProcId>,
    /// Whom the fault sees, with the engine of those that are not the agent's own.
    pub(super) procs: Vec<(ProcId, Option<IpAddr>, Option<Engine>)>,
    pub(super) ttl: Duration,
}

/// What an agent says while it installs or heals. Each but the last waits for a [`Reply`].
#[derive(Serialize, Deserialize)]
pub(super) enum Said {
    /// It has prepared, and waits for its time.
    Ready,
    Start(ProcId, Data),
    ServerTime(ProcId),
    Done {
        receipt: Receipt,
        holds: bool,
        /// For how long it has been in place.
        age: Option<Duration>,
    },
}

/// With a length of time where that was asked for.
pub(super) type Reply = Result<Duration, String>;
pub(super) const GO: Reply = Ok(Duration::ZERO);
