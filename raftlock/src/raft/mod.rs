//! Replication: Raft (`consensus/`) over our log, our transport and the lock machine.

mod engine;
mod links;
mod node;
mod peers;
mod records;
mod refusals;
mod replica;
mod roster;
mod runs;
mod server;
mod snapshot;
mod tend;
mod view;
pub(crate) mod wire;

pub use node::{Node, NodeError, NodeSetup, transfer_all};
pub use peers::{Identity, PeerBook};
pub use replica::{Replica, ReplicaStatus, status};
pub use tend::Tender;
