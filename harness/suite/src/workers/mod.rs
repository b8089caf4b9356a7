//! Runs the servers and the worker processes of a test, and records what a case's clients do. The
//! drivers of all subjects stand on this module.
//!
//! | part | job |
//! |---|---|
//! | [`recorder`] | Owns the clients of a case, their calls and the history. |
//! | [`worker`], [`process`] | Runs a worker process behind its proxy. |
//! | [`cluster`] | Starts the servers and the workers. |
//! | [`proof`] | Defines how an action ends: with its evidence, or with a reason to stop. |
//! | [`clocks`] | Makes the clocks of processes jump. |
//! | [`stacks`] | Finds the code that sent a request in a worker's stack traces. |
//! | [`trace`] | Builds the lines of `trace.jsonl`. |
//! | [`overload`] | Measures how a busy machine delays a case. |

pub(crate) mod clocks;
mod cluster;
#[cfg(test)]
pub(crate) mod fake;
pub(crate) mod overload;
mod process;
pub(crate) mod proof;
pub(crate) mod recorder;
pub(crate) mod stacks;
pub(crate) mod trace;
mod worker;

pub(crate) use self::cluster::{Cluster, WorkerSpec, servers};
pub(crate) use self::process::{
    Call, Envelope, Process, Report, Subscriber, describe_processes, now,
};
pub(crate) use self::worker::{PING, Worker, patience};
