//! Injects faults into processes on other machines, for runs with `--on swarm`. Each machine has an
//! agent (`fencepost agent`), which runs the same fault code as a local run. It also sends and
//! receives test traffic for other machines, so that they can verify network faults.
//!
//! `agent.rs` connects to an agent, and `ask.rs` defines the messages on that connection.
//! `shares.rs` is the controller's side of a fault, and `station.rs` is the agent's side. The
//! harness opens and authenticates connections through [`Dial`].

mod agent;
pub(crate) mod ask;
pub(crate) mod shares;
mod station;
#[cfg(test)]
mod tests;

pub use self::agent::{Agent, Dial, Engine, Stream, Wire};
pub use self::ask::Ask;
pub use self::station::Station;
