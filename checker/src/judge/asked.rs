//! Detects a run in which every acquire failed. That points to the setup and not to the service:
//! for example, the worker may be talking to a different service. `busy` is not a failure.

use std::collections::BTreeMap;

use fencepost_history::{Event, EventType, F, Refusal, names};

/// The maximum number of distinct error messages that are counted.
const TEXTS: usize = 64;

/// The results of a run's acquires.
#[derive(Default)]
pub(crate) struct Asked {
    faulted: bool,
    served: bool,
    /// The number of acquires that failed before the first fault, by error.
    errors: BTreeMap<String, u64>,
    refused: u64,
}

impl Asked {
    pub(crate) fn event(&mut self, event: &Event) {
        if self.served {
            return;
        }
        match (event.kind, F::of(&event.f)) {
            (_, Some(F::Fault)) => self.faulted = true,
            (EventType::Ok, Some(F::Acquire)) => self.served = true,
            (EventType::Fail | EventType::Info, Some(F::Acquire)) if !self.faulted => {
                let error = event.error.as_deref().unwrap_or("no answer");
                self.served = Refusal::Busy.is(error);
                if names::worker_gone(Some(error)) {
                    return;
                }
                self.refused += 1;
                if self.errors.len() < TEXTS || self.errors.contains_key(error) {
                    *self.errors.entry(error.to_owned()).or_default() += 1;
                }
            }
            _ => {}
        }
    }

    /// Explains why the run is useless, if every acquire failed. A fault before the first response
    /// excuses the failures, and so does any later grant.
    pub(crate) fn useless(&self) -> Option<String> {
        if self.served {
            return None;
        }
        let (error, n) = self.errors.iter().max_by_key(|(_, n)| **n)?;
        Some(format!(
            "no acquire was ever granted: {} failed before any fault, {n} of them with: {error}",
            self.refused
        ))
    }
}
