//! Gives a node its clocks, timers and threads. The simulation tests (`sim/`) hook in here, so that
//! they can skew a simulated process's clocks, and pause or kill its tasks.

mod clock;
mod late;
mod sleep;
mod steady;
mod thread;

use std::future::Future;
use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use self::clock::now;
pub(crate) use self::sleep::{Sleep, sleep, sleep_until, timeout};
pub(crate) use self::thread::{between_tasks, run};
#[cfg(test)]
pub(crate) use self::{clock::BEFORE, steady::Steady};
#[cfg(test)]
use crate::sim::process;

/// The wall clock in milliseconds since the Unix epoch. It is only displayed, and never compared.
pub(crate) fn wall_ms() -> u64 {
    #[cfg(test)]
    if let Some(ms) = process::wall_ms() {
        return ms;
    }
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

/// Returns the future unchanged. In a simulation, this ties it to the simulated process.
#[cfg(not(test))]
pub(crate) fn scoped<F: Future>(future: F) -> F {
    future
}

/// Ties the future to the current simulated process, so that it is paused or killed with it.
#[cfg(test)]
pub(crate) fn scoped<F: Future>(future: F) -> process::Scoped<F> {
    process::Scoped::new(future)
}

/// Registers a detached task, so that a simulation can end it with its process.
#[cfg(test)]
pub(crate) fn spawned<T>(task: &tokio::task::JoinHandle<T>) {
    process::spawned(task.abort_handle());
}
