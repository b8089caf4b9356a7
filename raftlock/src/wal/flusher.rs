//! Writes the records of all of a node's Raft groups to the write-ahead log. It writes all pending
//! records as one checksummed block (a frame), syncs once, and then tells each submitter that its
//! records are durable.
//!
//! If a write is small and the disk is fast, the node's own thread does it, because switching to
//! another thread and back would take about as long. A background thread does all other writes,
//! while the node handles the next requests.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{LogSize, Record, Wal, WalError};
use crate::host;
use crate::meter::Times;

/// If syncs take longer than this on average, they run on the background thread.
const QUICK: Duration = Duration::from_micros(500);
/// Writes larger than this many bytes also run on the background thread, since they mean that many
/// clients are active.
const SMALL: usize = 1 << 10;

/// Records to write atomically, and a callback for the result.
pub struct Job {
    /// The records, in order.
    pub records: Vec<Record>,
    /// Called once, in the order of queueing, after the sync or the failure.
    pub done: Box<dyn FnOnce(Result<(), String>) + Send>,
}

/// The flusher's statistics.
#[derive(Debug, Default)]
pub struct FlushStats {
    /// Syncs done.
    pub syncs: AtomicU64,
    /// Records written.
    pub records: AtomicU64,
    /// Nanoseconds spent writing and syncing.
    pub nanos: AtomicU64,
    /// A histogram of the time for each write and sync.
    pub times: Times,
    /// Sequence of the last durable frame.
    pub sequence: AtomicU64,
    /// The longest write and sync, nanoseconds.
    pub worst_nanos: AtomicU64,
    /// The size of the log.
    pub log: LogSize,
}

impl FlushStats {
    /// Creates the statistics for a newly opened log.
    pub fn of(wal: &Wal) -> Arc<Self> {
        Arc::new(FlushStats {
            sequence: AtomicU64::new(wal.sequence()),
            log: wal.size(),
            ..FlushStats::default()
        })
    }

    /// The sequence number of the last durable frame. It never decreases, even across restarts.
    pub(crate) fn sequence(&self) -> u64 {
        self.sequence.load(Ordering::Acquire)
    }

    pub(crate) fn set_sequence(&self, sequence: u64) {
        self.sequence.store(sequence, Ordering::Release);
    }
}

/// Handle of the flusher's thread, which ends when the last handle is dropped.
#[derive(Clone)]
pub struct Flusher {
    jobs: Arc<dyn Fn(Job) -> Result<(), Job> + Send + Sync>,
    stats: Arc<FlushStats>,
}

impl Flusher {
    /// Starts the thread. `failed` is called once if the disk fails, and the node must then stop
    /// with an error.
    ///
    /// The receiver resolves when the thread has ended and the log is closed.
    pub fn start(
        wal: Wal,
        failed: impl Fn(&WalError) + Send + 'static,
    ) -> std::io::Result<(Self, oneshot::Receiver<()>)> {
        let (ended, over) = oneshot::channel();
        let (thread, inbox) = mpsc::channel::<Arc<Writer>>();
        let stats = FlushStats::of(&wal);
        std::thread::Builder::new()
            .name("raftlock-flush".to_owned())
            .spawn(move || {
                for writer in inbox {
                    while writer.call_back(writer.flush()) {}
                }
                let _ = ended.send(());
            })?;
        let writer = Arc::new(Writer {
            wal: Mutex::new(wal),
            queue: Mutex::default(),
            failed: Mutex::new(Some(Box::new(failed))),
            stats: Arc::clone(&stats),
            thread,
        });
        let jobs = move |job| {
            writer.submit(job);
            Ok(())
        };
        Ok((
            Flusher {
                jobs: Arc::new(jobs),
                stats,
            },
            over,
        ))
    }

    /// Creates a flusher that passes its jobs to `jobs`, for the simulation.
    #[cfg(test)]
    pub fn custom(
        jobs: impl Fn(Job) -> Result<(), Job> + Send + Sync + 'static,
        stats: Arc<FlushStats>,
    ) -> Self {
        Flusher {
            jobs: Arc::new(jobs),
            stats,
        }
    }

    /// Queues a job; jobs are made durable in the order of queueing.
    pub(crate) fn submit(&self, job: Job) {
        if let Err(job) = (self.jobs)(job) {
            (job.done)(Err(WalError::Poisoned.to_string()));
        }
    }

    pub(crate) fn stats(&self) -> Arc<FlushStats> {
        Arc::clone(&self.stats)
    }
}

#[derive(Default)]
struct Queue {
    jobs: Vec<Job>,
    /// A thread has been asked to flush and has not yet found the queue empty. This ensures that
    /// only one thread flushes at a time.
    busy: bool,
    /// The moving average of the flush time.
    usual: Duration,
}

type Failed = Box<dyn Fn(&WalError) + Send>;
type Flushed = (Vec<Job>, Result<(), WalError>);

struct Writer {
    wal: Mutex<Wal>,
    queue: Mutex<Queue>,
    failed: Mutex<Option<Failed>>,
    stats: Arc<FlushStats>,
    /// Dropped after the log, which ends the thread.
    thread: mpsc::Sender<Arc<Writer>>,
}

impl Writer {
    fn submit(self: &Arc<Self>, job: Job) {
        let bytes: usize = job.records.iter().map(|record| record.payload.len()).sum();
        let mut queue = self.queue.lock();
        queue.jobs.push(job);
        if std::mem::replace(&mut queue.busy, true) {
            return;
        }
        let is_short = bytes <= SMALL && queue.usual <= QUICK;
        drop(queue);
        if !(is_short && Arc::clone(self).flush_here()) {
            self.flush_beside();
        }
    }

    fn flush_here(self: Arc<Self>) -> bool {
        host::between_tasks(Box::new(move || {
            let flushed = self.flush();
            Box::new(move || {
                if self.call_back(flushed) {
                    self.flush_beside();
                }
            })
        }))
    }

    fn flush_beside(self: &Arc<Self>) {
        // The thread lives as long as this does.
        let _ = self.thread.send(Arc::clone(self));
    }

    fn flush(&self) -> Flushed {
        let mut jobs = std::mem::take(&mut self.queue.lock().jobs);
        let records: Vec<Record> = jobs
            .iter_mut()
            .flat_map(|job| job.records.drain(..))
            .collect();
        let (mut wal, stats) = (self.wal.lock(), &self.stats);
        let begun = Instant::now();
        let result = wal.append(&records);
        let took = begun.elapsed();
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        stats.syncs.fetch_add(1, Ordering::Relaxed);
        stats
            .records
            .fetch_add(records.len() as u64, Ordering::Relaxed);
        stats.nanos.fetch_add(nanos, Ordering::Relaxed);
        stats.times.add(took);
        stats.worst_nanos.fetch_max(nanos, Ordering::Relaxed);
        if result.is_ok() {
            stats.set_sequence(wal.sequence());
        }
        let mut queue = self.queue.lock();
        // Cap the sample, because one stall does not predict later syncs.
        queue.usual = (queue.usual * 15 + took.min(8 * QUICK)) / 16;
        (jobs, result)
    }

    /// Calls the jobs' callbacks. Returns true if more jobs are queued, which the caller must then
    /// flush.
    fn call_back(&self, (jobs, result): Flushed) -> bool {
        if let Err(error) = &result
            && let Some(failed) = self.failed.lock().take()
        {
            failed(error);
        }
        for job in jobs {
            (job.done)(result.as_ref().copied().map_err(ToString::to_string));
        }
        let mut queue = self.queue.lock();
        queue.busy = !queue.jobs.is_empty();
        queue.busy
    }
}
