//! Detects a run in which every acquire failed, or every call to the worker's own store. That
//! points to the setup and not to the service: for example, the worker may be talking to a
//! different service. `busy` and a rejected token are no failures.

use std::collections::BTreeMap;

use fencepost_history::{Event, EventType, F, Refusal, RunFile, names};

/// The maximum number of distinct error messages that are counted.
const TEXTS: usize = 64;

/// The results of a run's acquires, and of its reads and writes.
#[derive(Default)]
pub(crate) struct Asked {
    faulted: bool,
    lock: Calls,
    store: Calls,
}

#[derive(Default)]
struct Calls {
    served: bool,
    /// The number of calls that failed before the first fault, by error.
    errors: BTreeMap<String, u64>,
    refused: u64,
}

impl Asked {
    pub(crate) fn event(&mut self, event: &Event) {
        if self.lock.served && self.store.served {
            return;
        }
        match F::of(&event.f) {
            Some(F::Fault) => self.faulted = true,
            Some(F::Acquire) => self.lock.count(event, Refusal::Busy, self.faulted),
            Some(F::Read | F::Write) => self.store.count(event, Refusal::StaleFence, self.faulted),
            _ => {}
        }
    }

    /// Explains why the run is useless, if every call of one kind failed. A fault before the first
    /// response excuses the failures, and so does any later success.
    pub(crate) fn useless(&self, run: &RunFile) -> Option<String> {
        if let Some(failures) = self.lock.failures() {
            return Some(format!("no acquire was ever granted: {failures}"));
        }
        let failures = self.store.failures().filter(|_| run.store.own.is_some())?;
        Some(format!(
            "no call to the worker's store ever succeeded (check its address and --store): {failures}"
        ))
    }
}

impl Calls {
    /// `refusal` is the error with which a working service declines such a call.
    fn count(&mut self, event: &Event, refusal: Refusal, is_faulted: bool) {
        if self.served || event.kind == EventType::Invoke {
            return;
        }
        if event.kind == EventType::Ok {
            self.served = true;
            return;
        }

        let error = event.error.as_deref().unwrap_or("no answer");
        if is_faulted || names::worker_gone(Some(error)) {
            return;
        }
        self.served = refusal.is(error);
        self.refused += 1;
        if self.errors.len() < TEXTS || self.errors.contains_key(error) {
            *self.errors.entry(error.to_owned()).or_default() += 1;
        }
    }

    fn failures(&self) -> Option<String> {
        let errors = self.errors.iter().filter(|_| !self.served);
        let (error, n) = errors.max_by_key(|(_, n)| **n)?;
        Some(format!(
            "{} failed before any fault, {n} of them with: {error}",
            self.refused
        ))
    }
}
