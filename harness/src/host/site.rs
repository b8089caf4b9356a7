//! The layout of a run's network (`Site`): the IP address of each process, each node's data
//! directory, and whether network faults are possible. It is known before any process starts, so a
//! system can write the addresses into its servers' configuration.

use std::net::Ipv4Addr;

use fencepost_history::HostKind;

use super::UnitId;

/// How units reach one another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetMode {
    /// Each unit in a namespace of its own, all of them plugged into one bridge.
    Bridge {
        /// The interface's name in this process's namespace.
        bridge: String,
        /// This process's own address on it.
        gateway: Ipv4Addr,
        prefix: u8,
    },
    /// Nodes and workers in the namespaces of containers on a swarm's network; the witness in this
    /// process's.
    Overlay,
    /// Loopback addresses; no network fault can be installed, for this reason.
    Loopback { reason: String },
}

/// Addresses are a function of the unit, so that a system can write its configuration before
/// anything runs.
#[derive(Debug, Clone)]
pub struct Site {
    pub kind: HostKind,
    pub net: NetMode,
    /// First address of the run's subnet.
    pub(crate) base: Ipv4Addr,
    /// Where a node's data directory is, as its own program sees it: `{}` stands for the index.
    pub(crate) data_dir: String,
    /// Where servers ran already: they have addresses of their own, and ours follow `base` without
    /// gaps.
    pub(crate) nodes: Vec<Ipv4Addr>,
}

impl Site {
    /// A site on which nothing runs, to ask a system what it would start.
    #[must_use]
    pub fn planned(kind: HostKind) -> Self {
        Self {
            kind,
            net: NetMode::Loopback {
                reason: "nothing runs".into(),
            },
            base: Ipv4Addr::new(10, 213, 0, 0),
            data_dir: "DATA-{}".into(),
            nodes: Vec::new(),
        }
    }

    /// Nodes are .11 and up, workers start 256 above the base, the witness is .2, the controller
    /// .1.
    #[must_use]
    pub fn addr(&self, id: UnitId) -> Ipv4Addr {
        let offset = match (id, self.nodes.first()) {
            (UnitId::Node(i), Some(first)) => return *self.nodes.get(i).unwrap_or(first),
            (UnitId::Witness, Some(_)) => 0,
            (UnitId::Worker(i), Some(_)) => 1 + i as u32,
            (UnitId::Witness, None) => 2,
            (UnitId::Node(i), None) => 11 + i as u32,
            (UnitId::Worker(i), None) => 257 + i as u32,
        };
        Ipv4Addr::from(u32::from(self.base) + offset)
    }

    #[must_use]
    pub fn node_addr(&self, index: usize) -> Ipv4Addr {
        self.addr(UnitId::Node(index))
    }

    /// The data directory as the node's program sees it.
    #[must_use]
    pub fn node_data_dir(&self, index: usize) -> String {
        self.data_dir.replace("{}", &index.to_string())
    }

    /// Why network faults cannot be installed, if so.
    #[must_use]
    pub fn no_network_faults(&self) -> Option<&str> {
        match &self.net {
            NetMode::Bridge { .. } | NetMode::Overlay => None,
            NetMode::Loopback { reason } => Some(reason),
        }
    }
}
