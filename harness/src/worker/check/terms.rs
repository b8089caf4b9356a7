//! What the steps of `fencepost worker-check` share: the worker's settings, the lock's promises,
//! the type of a step's result, and the `init` request that starts each session.

use std::path::PathBuf;
use std::time::Duration;

use fencepost_workloads::protocol::{Acquire, Hello, Init, Mode, Op, Promises};

use super::talk::{Started, Talk, Wrong};
use crate::system::Facts;
use crate::system::promises::merged;
use crate::worker::error::greeting;

/// What one step found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// As it should be, in a few words.
    Right(String),
    /// Not looked at, and why.
    Skipped(String),
    Wrong(Wrong),
}

/// What a worker is told and judged by.
#[derive(Clone)]
pub(crate) struct Terms {
    /// Of worker 0.
    pub init: Init,
    /// What the service promises, and then the lock on it.
    pub facts: Facts,
    /// The lease that is asked for, where there are leases.
    pub ttl_ms: u64,
    /// The witness's log.
    pub store_log: PathBuf,
    pub start_timeout: Duration,
    /// For every other answer.
    pub timeout: Duration,
}

impl Terms {
    /// An exclusive acquire of the lock of one step.
    pub(crate) fn acquire(&self, client: u32, name: &str, wait_ms: u64) -> Acquire {
        Acquire {
            client,
            key: format!("check-{name}").into(),
            mode: Mode::Exclusive,
            ttl_ms: self.init.ttl_ms,
            wait_ms,
            permits: None,
        }
    }

    /// With what the worker says of its lock.
    pub(crate) fn promised(&self, said: &Promises) -> Terms {
        let mut all = self.clone();
        all.facts = merged(&self.facts, &[said]);
        all.init.ttl_ms = all.facts.lease.then_some(all.ttl_ms);
        all
    }
}

/// Starts the worker of this number.
pub(crate) type Start<'a> = &'a mut dyn FnMut(usize) -> Result<Started, String>;

/// The first request of every session.
///
/// # Errors
/// It is not answered, or not as it should be.
pub(crate) fn greet(terms: &Terms, talk: &mut Talk, worker: u32) -> Result<Hello, Wrong> {
    let init = Init {
        worker,
        ..terms.init.clone()
    };
    let number = talk.ask(Op::Init(Box::new(init)));
    let answer = talk.answer_within(number, terms.start_timeout)?;
    greeting(answer).map_err(|why| talk.wrong(number, why.to_string()))
}
