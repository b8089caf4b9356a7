//! The tools that network faults are built from. They enter the network namespace of a node or
//! worker, change its firewall rules, intercept its packets, and send test traffic over its links.

pub(crate) mod divert;
pub(crate) mod end;
pub(crate) mod firewall;
pub(crate) mod half_open;
pub(crate) mod listener;
pub(crate) mod measure;
pub(crate) mod nft;
pub(crate) mod ns;
pub(crate) mod packet;
pub(crate) mod probe;
pub(crate) mod queue;
pub(crate) mod sockets;

pub(crate) use self::ns::NetNs;
