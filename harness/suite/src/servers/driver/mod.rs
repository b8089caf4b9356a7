//! Implements the actions of a server case.
//!
//! Such a case keeps dozens of locks busy while its faults are injected, so its clients act
//! concurrently. Each lock is handled by a task, and the tasks have one [`shared::SharedCase`] in
//! common. Each action is a function of that state.
//!
//! | file | job |
//! |---|---|
//! | `clients` | sends the tasks' requests through the recorder |
//! | `roles` | which worker plays which part |
//! | `locks` | keeps locks in every state |
//! | `walks`, `visitor` | has clients wait, give up and go silent |
//! | `writers` | writes as fast as the service allows |
//! | `phases`, `aim`, `crash_points` | puts a server through a phase, and strikes at its disk operations |
//! | `strike`, `disks` | injects the fault of one try, and lets the weakest majority decide |
//! | `storage` | fails a disk operation, or damages a file |
//! | `bursts` | aims many requests at a new leader, or at the end of a lease |
//! | `measure` | measures a healthy service before the cases |
//! | `injection`, `faults`, `recovery` | injects and heals faults, and waits until the service serves |
//! | `probes`, `audit` | tries one lock, and checks every lock under each leader |
//! | `health` | notices a service that fails without a fault, and tries the hooks |
//! | `monitor` | records crashes, leader changes and the growth of the logs |
//! | `run`, `trace` | performs the actions in order, and builds the trace |

mod aim;
mod audit;
mod bursts;
mod clients;
mod crash_points;
mod disks;
mod faults;
mod health;
mod injection;
mod locks;
mod measure;
mod monitor;
mod phases;
mod probes;
mod recovery;
mod roles;
mod run;
mod shared;
mod storage;
mod strike;
mod trace;
mod visitor;
mod walks;
mod writers;

pub(crate) use self::health::Unhealthy;
pub(crate) use self::run::ServerCase;
