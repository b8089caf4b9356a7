//! Performs the actions of a test case one at a time. After each, it waits for evidence that the
//! action took place, such as a client's response or the proxy's record of a dropped request.
//!
//! A [`Driver`] owns the state of one case. Workers send it reports through a channel, and it turns
//! them into the case's history. It has one way to wait, [`Driver::wait`], whose timeout is an
//! error. An action therefore either ends with its evidence, or stops its case.
//!
//! | file | actions |
//! |---|---|
//! | `clients`, `nested`, `releases`, `writes` | acquire, wait, release and write |
//! | `probes` | other clients try for a held lock or take it over, and leases run out |
//! | `operation`, `traffic` | the operation under test, and what the proxy does to its requests |
//! | `faults` | kills, pauses, clocks and restarts |
//! | `operator` | a hold that is ended from outside, and maintenance |
//! | `races` | loops whose order is left to chance |
//! | `servers` | the actions of `fencepost test --servers` |

mod call_site;
mod calls;
mod clients;
mod cluster;
mod core;
mod descendants;
#[cfg(test)]
mod fake;
mod faults;
mod hang;
mod journal;
mod meter;
mod nested;
mod noise;
mod operation;
mod operator;
#[cfg(test)]
mod overload_tests;
mod probes;
mod process;
mod races;
mod releases;
mod run;
mod sender;
mod server_meter;
mod servers;
mod state;
#[cfg(test)]
mod tests;
mod trace;
mod traffic;
#[cfg(test)]
mod trigger_tests;
mod worker;
mod writes;

pub(super) use self::calls::Outcome;
pub(super) use self::cluster::{Cluster, WorkerSpec};
pub(super) use self::core::{Driver, Round, Stop};
pub(super) use self::journal::Journal;
pub(super) use self::meter::cores;
pub use self::meter::probe_overload;
pub(super) use self::process::{Process, now};
pub(super) use self::servers::{ServerCase, Unhealthy};
pub(super) use self::worker::Worker;
