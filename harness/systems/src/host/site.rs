//! The layout of a run's network (`Site`): the IP address of each process, each node's data
//! directory, and whether network faults are possible. It is known before any process starts, so a
//! system can write the addresses into its servers' configuration.

use std::net::Ipv4Addr;

use fencepost_history::HostKind;

use super::UnitId;

/// How the nodes, the workers and the reference store of a run reach one another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetMode {
    /// Each node, worker and store has its own network namespace, and one bridge connects them all.
    Bridge {
        /// The name of the bridge interface in this process's network namespace.
        bridge: String,
        /// This process's own address on the bridge.
        gateway: Ipv4Addr,
        prefix: u8,
    },
    /// Nodes and workers use the namespaces of containers on a swarm's overlay network. The
    /// reference store uses this process's namespace.
    Overlay,
    /// All processes use loopback addresses, so network faults are impossible. `reason` says why.
    Loopback { reason: String },
}

/// The network layout of a run. Each address depends only on the [`UnitId`], so a system can write
/// its configuration before anything starts.
#[derive(Debug, Clone)]
pub struct Site {
    pub kind: HostKind,
    pub net: NetMode,
    /// First address of the run's subnet.
    pub base: Ipv4Addr,
    /// The path of a node's data directory as its program sees it, with `{}` for the node's index.
    pub(crate) data_dir: String,
    /// The addresses of servers that were already running. If there are any, the reference store
    /// gets `base`, and the workers get the addresses after it.
    pub nodes: Vec<Ipv4Addr>,
}

impl Site {
    /// A placeholder layout, with which a system can describe its servers without a run.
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

    /// Returns the address of a node, worker or store. If the run starts the servers, the offsets
    /// from `base` are 1 (controller), 2 (store), 11 and up (nodes), and 257 and up (workers).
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

    /// Why network faults cannot be injected, or `None` if they can.
    #[must_use]
    pub fn no_network_faults(&self) -> Option<&str> {
        match &self.net {
            NetMode::Bridge { .. } | NetMode::Overlay => None,
            NetMode::Loopback { reason } => Some(reason),
        }
    }
}
