//! Checks a lock's history for linearizability, for a caller that has one event at a time.

use std::cell::Cell;
use std::time::Instant;

use fencepost_history::Event;

use super::judging::Job;
use super::kinds::{Paired, view};
use crate::error::CheckError;
use crate::kind::ModelKind;
use crate::models::lock_ops::LockFamily;
use crate::options::Options;
use crate::pair::Pairing;
use crate::report::Report;

/// The counterpart of [`check_events`](super::check_events) for a lock that is free at first.
pub(crate) struct LockHistory {
    model: String,
    options: Options,
    /// The operations so far, or the first error.
    state: Result<(ModelKind, Pairing<LockFamily>), CheckError>,
}

impl LockHistory {
    pub(crate) fn new(model: String, options: Options) -> LockHistory {
        let state = model.parse().map(|kind| {
            let family = LockFamily::new(view(kind, options.busy_counts), &options.intake);
            (kind, Pairing::new(family, &model, options.partition))
        });
        LockHistory {
            model,
            options,
            state,
        }
    }

    pub(crate) fn push(&mut self, event: &Event) {
        if let Ok((_, pairing)) = &mut self.state
            && let Err(error) = pairing.push(event, event.index)
        {
            self.state = Err(error);
        }
    }

    pub(crate) fn check(self) -> Result<Report, CheckError> {
        let (kind, pairing) = self.state?;
        let job = Job {
            name: &self.model,
            options: &self.options,
            started: Instant::now(),
            index: &|stamp| stamp,
            unread: &Cell::default(),
        };
        job.paired_lock(kind, Paired::of(pairing))
    }
}
