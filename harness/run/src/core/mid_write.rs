//! Moves a pause into the middle of a write to a worker's own store.
//!
//! A worker can stop only before its write. If that write has several requests, such as a check and
//! an update, the controller lets it begin, and has the relay hold back one of its responses. The
//! situation or the fault schedule then takes that for the point at which the worker has stopped.
//!
//! A situation chooses its own request. For the fault schedule, the first stop of a run is before
//! the write, as in Kleppmann's example. Later stops are before the write's last request, then
//! before the one that precedes it, and so on in a cycle.

use std::sync::Arc;

use fencepost_nemesis::schedule::Cue;
use fencepost_workloads::protocol::Answer;

use crate::store_watch::Watch;

/// How many writes are counted. The shortest decides, because the first may also set things up.
const SAMPLES: usize = 3;

/// Who is told when a write has stopped between its requests.
pub(crate) enum Waiter {
    Schedule(Cue),
    Situation { slot: usize, id: u64 },
}

enum Watching {
    /// The requests of this client's write are being counted.
    Sample { slot: usize },
    /// This client's write will stop, or has stopped if `waiter` has been taken.
    Stop {
        slot: usize,
        id: u64,
        waiter: Option<Waiter>,
    },
}

pub(crate) struct MidWrite {
    watch: Arc<Watch>,
    watching: Option<Watching>,
    /// The number of requests of each counted write.
    samples: Vec<usize>,
    stops: usize,
}

impl MidWrite {
    pub(crate) fn new(watch: Arc<Watch>) -> MidWrite {
        MidWrite {
            watch,
            watching: None,
            samples: Vec::new(),
            stops: 0,
        }
    }

    /// Counts the requests of the write that this client is about to send, if that is needed.
    pub(crate) fn sample(&mut self, slot: usize, lock: &Arc<str>) {
        if self.watching.is_none() && self.samples.len() < SAMPLES {
            self.watch.begin(lock.clone(), None);
            self.watching = Some(Watching::Sample { slot });
        }
    }

    /// Handles the response to any client's write.
    pub(crate) fn answered(&mut self, client: usize, answer: &Answer) {
        let is_own = |(Watching::Sample { slot } | Watching::Stop { slot, .. }): &mut Watching| {
            *slot == client
        };
        let Some(watching) = self.watching.take_if(is_own) else {
            return;
        };

        let requests = self.watch.end();
        if matches!(watching, Watching::Sample { .. }) && *answer == Answer::Done {
            self.samples.push(requests);
        }
    }

    /// Notes that a situation has stopped a write before the store.
    pub(crate) fn stopped_by_script(&mut self) {
        self.stops = self.stops.max(1);
    }

    /// Notes that any other write has stopped there. Returns after how many of its requests it
    /// should stop instead, if it should.
    pub(crate) fn next_stop(&mut self) -> Option<usize> {
        let requests = self.samples.iter().copied().min().unwrap_or(1).max(1);
        let place = self.stops % requests;
        self.stops += 1;
        (place > 0).then(|| requests - place)
    }

    /// Prepares to stop the write with the request id `id`.
    pub(crate) fn stop_after(
        &mut self,
        requests: usize,
        (slot, id): (usize, u64),
        lock: &Arc<str>,
        waiter: Waiter,
    ) {
        self.watch.begin(lock.clone(), Some(requests));
        let waiter = Some(waiter);
        self.watching = Some(Watching::Stop { slot, id, waiter });
    }

    /// Who must be told that the relay now holds a response back.
    pub(crate) fn held(&mut self) -> Option<Waiter> {
        match self.watching.as_mut()? {
            Watching::Stop { waiter, .. } => waiter.take(),
            Watching::Sample { .. } => None,
        }
    }

    /// Lets the write with the request id `op` continue. Returns false if it is not held here.
    pub(crate) fn go(&mut self, op: u64) -> bool {
        let is_held =
            |watching: &mut Watching| matches!(watching, Watching::Stop { id, .. } if *id == op);
        let was_held = self.watching.take_if(is_held).is_some();
        if was_held {
            self.watch.end();
        }
        was_held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stops_before_each_request_in_turn() {
        let mut writes = MidWrite::new(Arc::default());
        writes.samples = vec![5, 3, 3];
        let stops = [(); 5].map(|()| writes.next_stop());
        assert_eq!(stops, [None, Some(2), Some(1), None, Some(2)]);
    }

    #[test]
    fn a_write_without_visible_requests_stops_before_the_store() {
        let mut writes = MidWrite::new(Arc::default());
        writes.sample(0, &"story".into());
        writes.answered(0, &Answer::Done);
        assert_eq!([writes.next_stop(), writes.next_stop()], [None, None]);
    }
}
