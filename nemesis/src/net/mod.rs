//! Working inside other network namespaces: entering them, probing links, changing rules.

pub mod divert;
pub(crate) mod end;
pub(crate) mod firewall;
pub mod measure;
pub mod nft;
pub mod ns;
pub mod packet;
pub mod probe;
pub mod queue;
pub mod sockets;

pub use ns::NetNs;
