//! Implements the actions of a server case.
//!
//! Such a case keeps dozens of locks busy while its faults are injected, so its clients act
//! concurrently. Each lock is handled by a task on a shared [`stage::Stage`]. The tasks reach the
//! [`Driver`](super::Driver) through [`remote::Remote`], so the driver alone still records the
//! history and the evidence.
//!
//! | file | job |
//! |---|---|
//! | `cast` | which worker plays which part |
//! | `locks` | keeps locks in every state |
//! | `faults`, `recovery` | injects and heals faults, and waits until the service serves |
//! | `audit` | checks every lock under each leader |
//! | `monitor` | records crashes, leader changes and the growth of the logs |
//! | `run`, `trace` | performs the actions in order, and builds the trace |

mod audit;
mod cast;
mod faults;
mod locks;
mod monitor;
mod recovery;
mod remote;
mod run;
mod stage;
mod trace;

pub(in crate::suite) use self::run::ServerCase;
