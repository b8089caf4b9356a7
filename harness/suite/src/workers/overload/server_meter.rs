//! Measures how long the servers of a client test wait for a processor or a disk.
//!
//! The time that a client's request takes is no such measure, because the client chooses its
//! requests. For example, a long poll takes as long as the client has asked for.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use fencepost_systems::host::Unit;
use parking_lot::Mutex;

use super::meter::{Waits, cores};

/// The pause between two readings of the kernel's counters.
const INTERVAL: Duration = Duration::from_millis(400);

/// A period, and for how many nanoseconds of it the servers were kept waiting.
pub(crate) type Reading = (Range<Instant>, u64);

/// The readings so far. They are shared by all cases, and end when the last clone is dropped.
#[derive(Clone, Default)]
pub(crate) struct ServerMeter(Arc<Mutex<Vec<Reading>>>);

impl ServerMeter {
    pub(crate) fn start(servers: &[Arc<Unit>]) -> ServerMeter {
        // A server must not outlive its test because this thread still refers to it.
        let servers = Vec::from_iter(servers.iter().map(Arc::downgrade));
        let meter = ServerMeter::default();
        let readings = Arc::downgrade(&meter.0);
        std::thread::spawn(move || measure(&servers, &readings));
        meter
    }

    /// The readings whose periods end after `start`.
    pub(crate) fn since(&self, start: Instant) -> Vec<Reading> {
        let readings = self.0.lock();
        let first = readings.partition_point(|(period, _)| period.end <= start);
        readings[first..].to_vec()
    }
}

fn measure(servers: &[Weak<Unit>], readings: &Weak<Mutex<Vec<Reading>>>) {
    let read = || {
        let pids = servers.iter().filter_map(|server| server.upgrade()?.pid());
        (Instant::now(), Waits::of(pids.collect()).with_disk())
    };

    let (mut start, mut earlier) = read();
    loop {
        std::thread::sleep(INTERVAL);
        let Some(readings) = readings.upgrade() else {
            return;
        };
        let (end, waits) = read();
        let waited = waits.since(&earlier, cores());
        readings.lock().push((start..end, waited));
        (start, earlier) = (end, waits);
    }
}
