//! The structs that parse a fault's `params`. The manual's tables are generated from them.

pub use crate::faults::clock::Clock;
pub use crate::faults::connection_close::Params as ConnectionClose;
pub use crate::faults::kill::Kill;
pub use crate::faults::packets::Packets;
pub use crate::faults::partition::Partition;
pub use crate::faults::shape::Shape;
