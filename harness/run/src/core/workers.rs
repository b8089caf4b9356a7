//! Manages all workers for a run's event loop. It sends their requests and pings, reads their
//! output, and tracks whether each is starting, ready, paused, hung or gone.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::Refusal;
use fencepost_history::body::FaultStatus;
use fencepost_history::names::OVERDUE;
use fencepost_nemesis::{ProcId, Report};
use fencepost_systems::host::log::last_words;
use fencepost_testbed::record::{Stamp, events};
use fencepost_testbed::worker::{Asked, Heard, Link, Reading, Session, WorkerError};
use fencepost_workloads::protocol::{Answer, Hello, Init, Op, OpName};

use super::api::Settings;
use super::poll::Wakes;
use super::timers::Timers;

/// A worker counts as exited if it is still running this long after closing its output.
const CLOSED: i64 = 2_000_000_000;

#[derive(Debug, Default)]
struct Known {
    name: String,
    /// The worker's name in the history, such as `w0`.
    process: Arc<str>,
    /// The ids of the faults that are pausing the worker.
    pauses: Vec<String>,
    /// When the worker last started or resumed.
    resumed: i64,
    expect_exit: bool,
    /// Whether the worker has responded to `init` and has not exited.
    ready: bool,
    /// When the worker closed its output, if its exit has not been seen yet.
    closed: Option<i64>,
    /// Whether the worker was sent an acquire since all faults were healed.
    asked: bool,
    /// Whether one of those acquires was granted or found the lock busy.
    served: bool,
    /// Whether one of those acquires was granted.
    granted: bool,
}

/// Why a worker counts as unresponsive.
pub(crate) enum Silent {
    /// The worker closed its output and did not exit.
    Closed,
    /// The worker is running, but has left a request unanswered.
    Hangs(WorkerError),
}

/// Whether a request calls the lock under test, rather than the store or the worker itself.
fn calls_lock(op: OpName) -> bool {
    matches!(op, OpName::Acquire | OpName::Renew | OpName::Release)
}

pub(crate) struct Workers {
    cfg: Arc<Settings>,
    sessions: Vec<Option<Session>>,
    known: Vec<Known>,
    /// When to next ask each worker which locks it claims to hold.
    pings: Timers<usize>,
}

impl Workers {
    pub(crate) fn new(cfg: Arc<Settings>) -> Self {
        let known = |n: usize| Known {
            process: events::worker_name(n),
            ..Known::default()
        };
        Workers {
            sessions: (0..cfg.workers).map(|_| None).collect(),
            known: (0..cfg.workers).map(known).collect(),
            pings: Timers::default(),
            cfg,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }

    /// A worker's name in the history, such as `w0`.
    pub(crate) fn process(&self, worker: usize) -> &Arc<str> {
        &self.known[worker].process
    }

    /// The name that each worker reported in its response to `init`.
    pub(crate) fn names(&self) -> Vec<String> {
        self.known.iter().map(|k| k.name.clone()).collect()
    }

    pub(crate) fn is_there(&self, worker: usize) -> bool {
        self.sessions[worker].is_some()
    }

    pub(crate) fn is_stopped(&self, worker: usize) -> bool {
        !self.known[worker].pauses.is_empty()
    }

    pub(crate) fn all_gone(&self) -> bool {
        self.sessions.iter().all(Option::is_none)
    }

    pub(crate) fn all_ready(&self) -> bool {
        self.known.iter().all(|k| k.ready)
    }

    /// A worker that has not responded to `init`. Call it once the start timeout has passed.
    pub(crate) fn slow(&self) -> Option<(usize, WorkerError)> {
        let worker = self.known.iter().position(|k| !k.ready)?;
        let ms = self.cfg.start_timeout.unsigned_abs() / 1_000_000;
        Some((worker, WorkerError::Slow { worker, ms }))
    }

    /// Starts the fault-free period, and forgets how each worker's earlier acquires ended.
    pub(crate) fn begin_calm(&mut self) {
        for known in &mut self.known {
            (known.asked, known.served, known.granted) = (false, false, false);
        }
    }

    /// Notes whether a worker's acquire was served, which means granted or refused as `busy`.
    pub(crate) fn answered(&mut self, worker: usize, op: OpName, answer: &Answer) {
        let known = &mut self.known[worker];
        match (op, answer) {
            (OpName::Acquire, Answer::Granted(_)) => (known.served, known.granted) = (true, true),
            (OpName::Acquire, Answer::Fail(why)) => known.served |= Refusal::Busy.is(why),
            _ => {}
        }
    }

    /// Whether locks were requested in the fault-free period, but none was granted to any worker.
    pub(crate) fn none_granted(&self) -> bool {
        self.known.iter().any(|k| k.asked) && !self.known.iter().any(|k| k.granted)
    }

    /// Whether a running worker has sent acquires, but none was granted or found the lock busy.
    pub(crate) fn unserved(&self) -> bool {
        let mut all = self.known.iter().zip(&self.sessions);
        all.any(|(known, session)| known.asked && !known.served && session.is_some())
    }

    pub(crate) fn expect_exit(&mut self, worker: usize) {
        if let Some(known) = self.known.get_mut(worker) {
            known.expect_exit = true;
        }
    }

    /// Attaches a worker that was started or restarted, and sends it `init`.
    pub(crate) fn attach(&mut self, worker: usize, link: Link, init: Box<Init>, stamp: Stamp) {
        let known = &mut self.known[worker];
        known.expect_exit = false;
        known.closed = None;
        self.sessions[worker] = Some(Session::new(worker, link));
        self.request(worker, None, Op::Init(init), stamp);
    }

    /// Queues a client's operation for the next [`send`](Self::send). Returns false if the worker
    /// is gone.
    pub(crate) fn ask(&mut self, worker: usize, slot: usize, op: Op, stamp: Stamp) -> bool {
        self.known[worker].asked |= matches!(op, Op::Acquire(_));
        self.request(worker, Some(slot), op, stamp)
    }

    fn request(&mut self, worker: usize, slot: Option<usize>, op: Op, stamp: Stamp) -> bool {
        let budget = match op {
            Op::Init(_) => self.cfg.start_timeout,
            Op::Close => i64::MAX,
            _ => self.cfg.patience(),
        };
        let asked = Asked::new(&op, slot, stamp, budget);
        let session = self.sessions[worker].as_mut();
        session.map(|s| s.ask(op, asked)).is_some()
    }

    /// Pings workers for their claims 20 times per lease, and at least twice a second, unless the
    /// run is `closing`.
    pub(crate) fn ping(&mut self, now: Stamp, closing: bool) {
        while let Some(worker) = self.pings.pop_due(now.time) {
            if closing || !self.known[worker].ready {
                continue;
            }
            let every = (self.cfg.ttl.as_nanos() as i64 / 20).clamp(5_000_000, 500_000_000);
            self.pings.set(now.time + every, worker);
            if let Some(session) = &mut self.sessions[worker] {
                session.ping(now, self.cfg.patience());
            }
        }
    }

    pub(crate) fn next_ping(&self) -> Option<i64> {
        self.pings.next()
    }

    /// Abandons a worker's open requests, and asks it to release its locks and exit.
    pub(crate) fn close(&mut self, worker: usize, stamp: Stamp) {
        if let Some(session) = &mut self.sessions[worker] {
            session.abandon();
            self.request(worker, None, Op::Close, stamp);
        }
    }

    /// Closes a worker's input, which makes it exit.
    pub(crate) fn hang_up(&mut self, worker: usize) {
        if let Some(session) = &mut self.sessions[worker] {
            session.hang_up();
        }
    }

    /// Sends the queued requests. If the history is unwritable (`mute`), closes the inputs instead.
    pub(crate) fn send(&mut self, mute: bool) {
        for session in self.sessions.iter_mut().flatten() {
            if mute {
                session.hang_up();
            } else {
                session.send();
            }
        }
    }

    /// Waits for at most `limit` until a worker has output, and returns the workers that have some.
    /// For the others, it records that their output was empty at `now`.
    pub(crate) fn wait(&mut self, wakes: &mut Wakes, now: Stamp, limit: Duration) -> Vec<usize> {
        let readable = wakes.wait(&self.sessions, limit);
        for (worker, session) in self.sessions.iter_mut().enumerate() {
            if let Some(session) = session.as_mut().filter(|_| !readable.contains(&worker)) {
                session.found_empty(now);
            }
        }
        readable
    }

    /// The last moment at which a worker had no unread output.
    pub(crate) fn output_empty(&self, worker: usize) -> Option<Stamp> {
        self.sessions[worker].as_ref()?.output_empty()
    }

    /// Reads a worker's output. Returns its messages, and the first protocol error.
    pub(crate) fn read(&mut self, worker: usize, now: i64) -> (Vec<Heard>, Option<WorkerError>) {
        let mut heard = Vec::new();
        let Some(session) = &mut self.sessions[worker] else {
            return (heard, None);
        };
        let result = session.read(|h| heard.push(h));
        match result {
            Ok(Reading::Drained) => (heard, None),
            Ok(Reading::Closed) => {
                session.close_output();
                self.known[worker].closed = Some(now);
                (heard, None)
            }
            Err(e) => (heard, Some(e)),
        }
    }

    /// Handles a worker's response to `init`.
    ///
    /// # Errors
    /// If the scenario does not fit the worker's promises.
    pub(crate) fn greeted(
        &mut self,
        worker: usize,
        hello: &Hello,
        now: i64,
    ) -> Result<(), WorkerError> {
        let promised = &self.cfg.promised;
        let promised = (promised.hear_store(hello.store.as_deref()))
            .and_then(|()| promised.hear(&hello.promises));
        let known = &mut self.known[worker];
        known.name = hello.name.to_string();
        known.ready = true;
        known.resumed = now;
        promised.map_err(|why| WorkerError::Promises { worker, why })?;
        self.pings.set(now, worker);
        Ok(())
    }

    /// Resumes an operation that has stopped at a pause point, and returns its client's index.
    pub(crate) fn go(&mut self, worker: usize, id: u64, now: i64) -> Option<usize> {
        let session = self.sessions.get_mut(worker)?.as_mut()?;
        let slot = session.asked(id)?.slot?;
        session.go(id);
        session.restart_timeout(id, now);
        Some(slot)
    }

    /// Detects an unresponsive worker. A paused worker is not expected to respond.
    pub(crate) fn silent(&self, worker: usize, now: i64) -> Option<Silent> {
        let known = &self.known[worker];
        if known.closed.is_some_and(|at| now - at > CLOSED) {
            return Some(Silent::Closed);
        }
        let session = self.sessions[worker]
            .as_ref()
            .filter(|_| known.pauses.is_empty())?;
        // A lock operation that is overdue is the worker's failure only if its pings stop too.
        let since = session.responsive_at.max(known.resumed);
        if now.saturating_sub(since) <= self.cfg.patience() {
            let unblocked = self.store_unblocked(known)?;
            session.overdue(now, unblocked, |op| !calls_lock(op))?;
        }
        let (id, asked) = session.overdue(now, known.resumed, |_| true)?;
        let (op, ms) = (asked.op.name(), asked.budget.unsigned_abs() / 1_000_000);
        Some(Silent::Hangs(WorkerError::Hung { worker, id, op, ms }))
    }

    /// Since when nothing can have kept a worker from using the store, or `None` if something still
    /// can. In a user's store, a call may wait for a row that any paused worker has locked.
    fn store_unblocked(&self, worker: &Known) -> Option<i64> {
        if !self.cfg.promised.has_own_store() {
            return Some(worker.resumed);
        }
        let is_any_paused = self.known.iter().any(|known| !known.pauses.is_empty());
        let last_resumed = self.known.iter().map(|known| known.resumed).max();
        last_resumed.filter(|_| !is_any_paused)
    }

    /// Stops waiting for a lock operation that was overdue when the worker last answered a ping.
    /// Returns its client's slot, the operation and the error to record.
    pub(crate) fn abandon_hung_call(&mut self, worker: usize) -> Option<(usize, OpName, String)> {
        let known = &self.known[worker];
        let session = self.sessions[worker]
            .as_mut()
            .filter(|_| known.pauses.is_empty())?;
        let (id, asked) = session.overdue(session.responsive_at, known.resumed, calls_lock)?;
        session.abandon_one(id);
        let error = format!(
            "{OVERDUE}no response within {} ms",
            asked.budget / 1_000_000
        );
        Some((asked.slot?, asked.op, error))
    }

    /// Whether a worker's pipe may still have unread output.
    pub(crate) fn may_speak(&self, worker: usize) -> bool {
        self.sessions[worker]
            .as_ref()
            .is_some_and(|s| !s.is_closed())
    }

    /// The error for a worker's exit, or `None` if a fault caused it.
    pub(crate) fn died(&self, worker: usize, how: &str) -> Option<WorkerError> {
        let line = self.sessions[worker].as_ref().map_or(0, Session::lines);
        let how = how.to_owned();
        (!self.known[worker].expect_exit).then_some(WorkerError::Died { worker, line, how })
    }

    /// The end of a worker's standard error, for an error message.
    pub(crate) fn last_words(&self, worker: usize) -> String {
        last_words(&self.cfg.log_dir.join(format!("worker-{worker}.log")))
            .unwrap_or_else(|| "its standard error is empty".into())
    }

    /// Abandons the open operations of a worker's clients, and returns their slots and names,
    /// oldest first.
    pub(crate) fn abandon(&mut self, worker: usize) -> Vec<(usize, OpName)> {
        let left = self.sessions[worker].as_mut().map(Session::abandon);
        let of_client = |(_, asked): (u64, Asked)| Some((asked.slot?, asked.op));
        left.unwrap_or_default()
            .into_iter()
            .filter_map(of_client)
            .collect()
    }

    pub(crate) fn forget(&mut self, worker: usize) {
        self.sessions[worker] = None;
        let known = &mut self.known[worker];
        known.ready = false;
        known.pauses.clear();
        known.closed = None;
    }

    /// Tracks which workers are paused, so that they do not count as hung.
    pub(crate) fn note_pauses(&mut self, report: &Report, now: i64) {
        if !report.kind.is_some_and(fencepost_history::FaultKind::stops) {
            return;
        }
        let begins = report.installs() && report.status != FaultStatus::Skipped;
        for id in &report.affects {
            let ProcId::Worker(worker) = id else { continue };
            let Some(known) = self.known.get_mut(*worker as usize) else {
                continue;
            };
            if begins && report.status == FaultStatus::Started {
                known.pauses.push(report.id.clone());
            } else if !begins && report.status != FaultStatus::Started {
                known.pauses.retain(|f| *f != report.id);
                known.resumed = now;
            }
        }
    }
}
