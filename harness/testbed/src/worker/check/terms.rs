//! What the steps of `fencepost worker-check` share: the worker's settings, the lock's promises,
//! the type of a step's result, and the `init` request that starts each session.

use std::path::PathBuf;
use std::time::Duration;

use fencepost_systems::system::Facts;
use fencepost_systems::system::promises::merged;
use fencepost_workloads::protocol::{Acquire, Hello, Init, Mode, Op, Promises};

use super::talk::{Started, Talk, Wrong};
use crate::worker::error::greeting;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The step passed. The text briefly says what was verified.
    Right(String),
    /// The step was skipped for this reason.
    Skipped(String),
    Wrong(Wrong),
}

/// The settings that are sent to the worker, and the promises that it is checked against.
#[derive(Clone)]
pub struct Terms {
    /// The `init` request for worker 0.
    pub init: Init,
    /// The service's promises. After `init`, these include the worker's overrides.
    pub facts: Facts,
    /// Whether an acquire can wait, instead of trying only once.
    pub can_wait: bool,
    /// The lease to request, if the lock has leases.
    pub ttl_ms: u64,
    /// The reference store's log.
    pub store_log: PathBuf,
    pub start_timeout: Duration,
    /// The timeout for every response except the one to `init`.
    pub timeout: Duration,
}

impl Terms {
    /// Builds an exclusive acquire of the lock that the step `name` uses.
    pub fn acquire(&self, client: u32, name: &str, wait_ms: u64) -> Acquire {
        Acquire {
            client,
            key: format!("check-{name}").into(),
            mode: Mode::Exclusive,
            ttl_ms: self.init.ttl_ms,
            wait_ms,
            permits: None,
            unattended: false,
        }
    }

    /// Returns a copy that includes the promises that the worker declared.
    pub(crate) fn promised(&self, said: &Promises) -> Terms {
        let mut all = self.clone();
        all.facts = merged(&self.facts, &[said]);
        // As in a test, a lock has only those modes of its service that it promises itself.
        let own = said.over(Facts::default());
        (all.facts.shared, all.facts.semaphore) = (own.shared, own.semaphore);
        all.facts.reentrant = own.reentrant;
        all.can_wait = said.waits != Some(false);
        all.init.ttl_ms = all.facts.lease.then_some(all.ttl_ms);
        all
    }
}

/// A function that starts the worker with the given index.
pub(crate) type Start<'a> = &'a mut dyn FnMut(usize) -> Result<Started, String>;

/// Sends `init`, the first request of every session.
///
/// # Errors
/// If there is no response, or it is invalid.
pub(crate) fn greet(terms: &Terms, talk: &mut Talk, worker: u32) -> Result<Hello, Wrong> {
    let init = Init {
        worker,
        ..terms.init.clone()
    };
    let number = talk.ask(Op::Init(Box::new(init)));
    let answer = talk.answer_within(number, terms.start_timeout)?;
    greeting(answer).map_err(|why| talk.wrong(number, why.to_string()))
}
