//! Keeps the events of a running case in order, and converts instants to the times of its history.

use std::io;
use std::path::Path;
use std::time::Instant;

use fencepost_history::{Event, Stamp};

use super::journal::Journal;
use crate::workers::now;

pub(crate) struct History {
    pub events: Vec<Event>,
    /// When the case began.
    pub origin: Instant,
    /// The file to which each event is also written at once, if there is one.
    pub(super) journal: Option<Journal>,
}

impl History {
    pub(super) fn new() -> History {
        History {
            events: Vec::new(),
            origin: now(),
            journal: None,
        }
    }

    /// Writes the events so far to the folder `dir`, and each later event as it is appended.
    pub(crate) fn save_continuously(&mut self, dir: &Path) -> io::Result<()> {
        self.journal = Some(Journal::create(dir, &self.events)?);
        Ok(())
    }

    /// Nanoseconds since the case began.
    pub(crate) fn time(&self, at: Instant) -> i64 {
        at.saturating_duration_since(self.origin).as_nanos() as i64
    }

    /// Converts `at` to a history time, together with the index of the last event before it.
    pub(super) fn stamp(&self, at: Instant) -> Stamp {
        let time = self.time(at);
        let before = self.events.partition_point(|event| event.time <= time);
        Stamp {
            index: before.saturating_sub(1) as u64,
            time,
        }
    }

    /// Appends an event, and returns its time. Reports of different workers can arrive out of
    /// order, so that time is raised to the time of the previous event if necessary.
    pub(super) fn append(&mut self, mut event: Event, at: Instant) -> i64 {
        let previous = self.events.last().map_or(0, |last| last.time);
        let time = self.time(at).max(previous);
        event.index = self.events.len() as u64;
        event.time = time;

        if let Some(journal) = &mut self.journal {
            journal.append(&event);
        }
        self.events.push(event);
        time
    }
}
