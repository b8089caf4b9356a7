//! Faults on processes of other machines. An agent on each machine carries out the very same
//! faults, and lends its namespaces to the probes of the others.
//!
//! `agent` is the way there and `ask` what is said on it; `shares` is the controller's side of a
//! fault, `station` the agent's. How a connection is made, and whom it trusts, is the harness's
//! matter ([`Dial`]).

mod agent;
pub(crate) mod ask;
pub(crate) mod shares;
mod station;
#[cfg(test)]
mod tests;

pub use self::agent::{Agent, Dial, Engine, Stream, Wire};
pub use self::ask::Ask;
pub use self::station::Station;
