//! Tracks the grants that the worker believes it holds, and writes its messages to the controller.
//! One mutex covers both, so that messages are written in the order of the changes that they
//! report.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use serde_json::{Value, json};

/// Asks a self-renewing library whether it holds a grant. `None` means that it did not say.
pub(crate) type Probe = Arc<dyn Fn() -> Option<bool> + Send + Sync>;

/// A key, and the owner as the controller knows it.
pub(crate) type HoldId = (String, String);

pub(crate) fn locked<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) struct Grant {
    /// `key`, `owner` and `fence`.
    pub claim: Value,
    pub client: usize,
    /// The id of the acquire that began the hold. A later hold may have the same owner.
    pub hold: u64,
    /// How often its holder has acquired it.
    pub depth: u32,
    pub deadline: Option<Instant>,
    pub probe: Option<Probe>,
    /// The last request that was read before the library last confirmed it.
    pub confirmed: u64,
}

pub(crate) struct State {
    pub out: File,
    /// The id of the last request, which is the only clock that the controller trusts.
    pub last_read: u64,
    pub live: HashMap<HoldId, Grant>,
    /// The owner of the last grant of each key.
    pub last_owners: HashMap<String, String>,
}

pub(crate) struct Grants {
    /// Makes the owners of this process unique.
    pub nonce: u64,
    pub state: Mutex<State>,
}

impl Grants {
    /// The state, without the grants whose deadlines have passed.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        let (mut state, now) = (locked(&self.state), Instant::now());
        state.lose(
            |grant| grant.deadline.is_some_and(|end| end <= now),
            "deadline",
            None,
        );
        state
    }

    pub(crate) fn now(&self) -> (Instant, u64) {
        (Instant::now(), self.state().last_read)
    }

    /// Calls the probe of a hold, and records its result.
    pub(crate) fn check(&self, hold: u64, probe: &Probe) {
        let after = self.state().last_read;
        let is_held = probe();
        let mut state = self.state();
        match (
            state.live.values_mut().find(|grant| grant.hold == hold),
            is_held,
        ) {
            (Some(grant), Some(true)) => grant.confirmed = grant.confirmed.max(after),
            (Some(grant), Some(false)) => {
                let confirmed = Some(grant.confirmed);
                state.lose(|grant| grant.hold == hold, "is_held is false", confirmed);
            }
            _ => {}
        }
    }
}

impl State {
    pub(crate) fn write(&mut self, line: &Value) {
        // The white space tells the lines of the protocol from whatever else the program prints.
        // If the controller is gone, the end of the input follows.
        let _ = self.out.write_all(format!(" \t \t{line}\n").as_bytes());
    }

    /// Writes an event about the grant with this claim.
    pub(crate) fn report(&mut self, claim: &Value, mut event: Value) {
        for field in ["key", "owner", "fence"] {
            event[field] = claim[field].clone();
        }
        self.write(&event);
    }

    pub(crate) fn lose(
        &mut self,
        is_lost: impl Fn(&Grant) -> bool,
        reason: &str,
        after: Option<u64>,
    ) {
        let event =
            json!({"event": "lost", "reason": reason, "after": after.unwrap_or(self.last_read)});
        for (_, grant) in self
            .live
            .extract_if(|_, grant| is_lost(grant))
            .collect::<Vec<_>>()
        {
            self.report(&grant.claim, event.clone());
        }
    }
}

/// A handle for reporting, from any thread, that the library has lost a lock.
#[derive(Clone)]
pub struct Loss {
    pub(crate) grants: Arc<Grants>,
    pub(crate) client: usize,
    /// `None` for every hold of the client.
    pub(crate) hold: Option<u64>,
    /// Keeps a loss that is reported before the acquire has returned.
    pub(crate) reason: Arc<Mutex<Option<String>>>,
}

impl Loss {
    pub fn report(&self, reason: &str) {
        let mut state = self.grants.state();
        *locked(&self.reason) = Some(reason.into());
        let is_lost = |grant: &Grant| {
            grant.client == self.client && self.hold.is_none_or(|hold| hold == grant.hold)
        };
        state.lose(is_lost, reason, None);
    }
}
