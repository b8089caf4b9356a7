//! Converts between the id by which a fault names a server, such as `node:1`, and that server's
//! address. The built-in systems use it to carry out faults such as a leader transfer.

use std::net::SocketAddr;
use std::sync::Arc;

use fencepost_nemesis::ProcId;

use super::addr;
use crate::host::{Amend, Host};

pub(super) struct Cluster {
    pub host: Arc<dyn Host>,
    /// The client address of each server.
    pub addrs: Vec<SocketAddr>,
}

impl Cluster {
    pub(crate) fn new(host: &Arc<dyn Host>, ports: &[u16]) -> Self {
        Self {
            host: Arc::clone(host),
            addrs: (0..)
                .zip(ports)
                .map(|(i, port)| addr(host.site(), i, *port))
                .collect(),
        }
    }

    pub(crate) fn index(&self, id: ProcId) -> Result<usize, String> {
        match id {
            ProcId::Node(n) if (n as usize) < self.addrs.len() => Ok(n as usize),
            _ => Err(format!("{id} is not a server of this service")),
        }
    }

    pub(crate) fn addr(&self, id: ProcId) -> Result<SocketAddr, String> {
        Ok(self.addrs[self.index(id)?])
    }

    /// Finds the node with the IP address of `peer`, which has a form such as `10.0.0.1:2380`.
    pub(crate) fn node_at(&self, peer: &str) -> Option<ProcId> {
        let there = |a: &SocketAddr| peer.starts_with(&format!("{}:", a.ip()));
        let index = self.addrs.iter().position(there)?;
        Some(ProcId::Node(u32::try_from(index).ok()?))
    }

    /// Changes how a node is started from now on.
    pub(crate) async fn amend(&self, id: ProcId, change: Amend<'_>) -> Result<(), String> {
        let amended = self.host.amend_node(self.index(id)?, change).await;
        amended.map_err(|e| e.to_string())
    }
}
