//! The lock clients. Each has one file, and one line in [`LOCKS`].
//!
//! A client never retries an operation without its caller's knowledge, because a retry would turn
//! one recorded operation into two. Waiting for a busy lock (`Want::wait`) is part of a single
//! acquire.

pub mod client;
mod etcd;
mod noop;
mod postgres;
pub(crate) mod raftlock;
mod redis;
mod redis_failover;
mod redlock;
pub mod seeded;
mod session;
mod waiting;
mod zookeeper;
mod zookeeper_session;

use self::client::{BoxedLock, ConfError, LockContext, LockKind};

/// Every lock client by name.
pub const LOCKS: &[LockKind] = &[
    redis::KIND,
    redis_failover::KIND,
    redlock::KIND,
    etcd::KIND,
    zookeeper::KIND,
    postgres::KIND,
    raftlock::KIND,
    noop::KIND,
];

/// The worker's own parameters, which apply with any client
/// (docs/reference/lock-clients.md).
const OF_THE_WORKER: &[&str] = &["watchdog", "deadline_check", "margin_ms", "grace_ms", "bug"];

/// All parameters that this client accepts: the worker's, its own, and those of its seeded bugs.
pub fn params_of(name: &str) -> impl Iterator<Item = &'static str> {
    let own = find(name).map_or(&[][..], |kind| kind.params);
    let all = OF_THE_WORKER.iter().chain(own);
    all.chain(seeded::params_of(name)).copied()
}

/// Returns true if a parameter controls how a worker treats its grants, and so means the same for
/// every system.
#[must_use]
pub fn is_system_independent(param: &str) -> bool {
    param != "bug" && OF_THE_WORKER.contains(&param)
}

/// Looks up a lock client by name.
///
/// # Errors
/// Fails if the name is unknown. The message lists the known ones.
pub fn find(name: &str) -> Result<&'static LockKind, ConfError> {
    LOCKS.iter().find(|k| k.name == name).ok_or_else(|| {
        let known: Vec<&str> = LOCKS.iter().map(|k| k.name).collect();
        ConfError(format!(
            "no lock client \"{name}\"; known: {}",
            known.join(", ")
        ))
    })
}

/// Creates the named client, with the seeded bug that the parameter `bug` selects, if any.
///
/// # Errors
/// Fails if the name or the bug is unknown, or if a parameter has the wrong type.
pub fn open(name: &str, mut cx: LockContext) -> Result<BoxedLock, ConfError> {
    let kind = find(name)?;
    let mistake = seeded::asked(name, &cx.system.params)?;
    cx.mistake = mistake.map(|m| m.name);
    match mistake.and_then(|m| m.client) {
        Some(client) => client(&cx),
        None => (kind.new)(cx),
    }
}

#[cfg(test)]
mod contention_tests;
#[cfg(test)]
mod herd_tests;
