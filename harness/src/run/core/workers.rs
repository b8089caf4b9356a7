//! Manages all workers for a run's event loop. It sends their requests and pings, reads their
//! output, and tracks whether each is starting, ready, paused, hung or gone.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::Refusal;
use fencepost_history::body::FaultStatus;
use fencepost_history::names::OVERDUE;
use fencepost_nemesis::{ProcId, Report};
use fencepost_workloads::protocol::{Answer, Hello, Init, Op, OpName};

use super::api::Settings;
use super::poll::Wakes;
use super::timers::Timers;
use crate::host::log::last_words;
use crate::record::{Stamp, events};
use crate::worker::{Asked, Heard, Link, Reading, Session, WorkerError};

/// A worker that closed its output and has not exited after so long counts as ended.
const CLOSED: i64 = 2_000_000_000;

/// What the core knows of one worker.
#[derive(Debug, Default)]
struct Known {
    name: String,
    /// `w0`: its name in the history.
    process: Arc<str>,
    /// Faults that keep it from running now.
    pauses: Vec<String>,
    /// When it last began to run again.
    resumed: i64,
    expect_exit: bool,
    /// Said hello and has not ended.
    ready: bool,
    /// Its output closed; its exit is not known yet.
    closed: Option<i64>,
    /// Since every fault was healed: some acquire was asked of it, some was answered by the
    /// service, and some granted.
    asked: bool,
    served: bool,
    granted: bool,
}

/// A worker that should have said something by now.
pub(crate) enum Silent {
    /// It closed its output and did not exit.
    Closed,
    /// It runs, and a request was left unanswered.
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
    /// Whom to ask for its claims.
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

    /// Its name in the history.
    pub(crate) fn process(&self, worker: usize) -> &Arc<str> {
        &self.known[worker].process
    }

    /// What each called itself.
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

    /// One that has not answered `init`, when the time for that is over.
    pub(crate) fn slow(&self) -> Option<(usize, WorkerError)> {
        let worker = self.known.iter().position(|k| !k.ready)?;
        let ms = self.cfg.start_timeout.unsigned_abs() / 1_000_000;
        Some((worker, WorkerError::Slow { worker, ms }))
    }

    /// Every fault is healed: who asks from now on has to be served.
    pub(crate) fn begin_calm(&mut self) {
        for known in &mut self.known {
            (known.asked, known.served, known.granted) = (false, false, false);
        }
    }

    /// An operation of one of its clients was answered. A lock that is busy is one that is there.
    pub(crate) fn answered(&mut self, worker: usize, op: OpName, answer: &Answer) {
        let known = &mut self.known[worker];
        match (op, answer) {
            (OpName::Acquire, Answer::Granted(_)) => (known.served, known.granted) = (true, true),
            (OpName::Acquire, Answer::Fail(why)) => known.served |= Refusal::Busy.is(why),
            _ => {}
        }
    }

    /// Whether locks were asked for, and none was granted to anybody.
    pub(crate) fn none_granted(&self) -> bool {
        self.known.iter().any(|k| k.asked) && !self.known.iter().any(|k| k.granted)
    }

    /// Whether some worker that is there has asked in vain.
    pub(crate) fn unserved(&self) -> bool {
        let mut all = self.known.iter().zip(&self.sessions);
        all.any(|(known, session)| known.asked && !known.served && session.is_some())
    }

    pub(crate) fn expect_exit(&mut self, worker: usize) {
        if let Some(known) = self.known.get_mut(worker) {
            known.expect_exit = true;
        }
    }

    /// A worker was started, maybe again: its first request is `init`.
    pub(crate) fn attach(&mut self, worker: usize, link: Link, init: Box<Init>, stamp: Stamp) {
        let known = &mut self.known[worker];
        known.expect_exit = false;
        known.closed = None;
        self.sessions[worker] = Some(Session::new(worker, link));
        self.request(worker, None, Op::Init(init), stamp);
    }

    /// Stages a client's operation; it leaves at the next [`send`](Self::send). False when the
    /// worker is gone.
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

    /// Asks for claims each twentieth of a TTL, and at least twice a second, until the run is
    /// `closing`.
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

    /// Asks it to free what it holds and to exit; what it was asked before does not matter any
    /// more.
    pub(crate) fn close(&mut self, worker: usize, stamp: Stamp) {
        if let Some(session) = &mut self.sessions[worker] {
            session.abandon();
            self.request(worker, None, Op::Close, stamp);
        }
    }

    /// Closes its input: it exits at the end of that.
    pub(crate) fn hang_up(&mut self, worker: usize) {
        if let Some(session) = &mut self.sessions[worker] {
            session.hang_up();
        }
    }

    /// Sends what is staged; or, when nothing may be sent any more, hangs up.
    pub(crate) fn send(&mut self, mute: bool) {
        for session in self.sessions.iter_mut().flatten() {
            if mute {
                session.hang_up();
            } else {
                session.send();
            }
        }
    }

    /// Waits, from `now` on and for `limit` at most, until a worker has written something. Returns
    /// those that have, and notes that the output of the others was empty.
    pub(crate) fn wait(&mut self, wakes: &mut Wakes, now: Stamp, limit: Duration) -> Vec<usize> {
        let readable = wakes.wait(&self.sessions, limit);
        for (worker, session) in self.sessions.iter_mut().enumerate() {
            if let Some(session) = session.as_mut().filter(|_| !readable.contains(&worker)) {
                session.found_empty(now);
            }
        }
        readable
    }

    /// The last moment at which its output was found empty.
    pub(crate) fn output_empty(&self, worker: usize) -> Option<Stamp> {
        self.sessions[worker].as_ref()?.output_empty()
    }

    /// Everything that it has said, and the first thing that was wrong.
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

    /// It has answered `init`.
    ///
    /// # Errors
    /// If the scenario does not fit its promises.
    pub(crate) fn greeted(
        &mut self,
        worker: usize,
        hello: &Hello,
        now: i64,
    ) -> Result<(), WorkerError> {
        let promised = self.cfg.promised.hear(&hello.promises);
        let known = &mut self.known[worker];
        known.name = hello.name.to_string();
        known.ready = true;
        known.resumed = now;
        promised.map_err(|why| WorkerError::Promises { worker, why })?;
        self.pings.set(now, worker);
        Ok(())
    }

    /// Lets an operation go on that stands at a point; the client whose it is.
    pub(crate) fn go(&mut self, worker: usize, id: u64) -> Option<usize> {
        let session = self.sessions.get_mut(worker)?.as_mut()?;
        let slot = session.asked(id)?.slot?;
        session.go(id);
        Some(slot)
    }

    /// Whether it should have said something by now. One that is stopped need not.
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
            session.overdue(now, known.resumed, |op| !calls_lock(op))?;
        }
        let (id, asked) = session.overdue(now, known.resumed, |_| true)?;
        let (op, ms) = (asked.op.name(), asked.budget.unsigned_abs() / 1_000_000);
        Some(Silent::Hangs(WorkerError::Hung { worker, id, op, ms }))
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

    /// Whether its last words may still be in the pipe.
    pub(crate) fn may_speak(&self, worker: usize) -> bool {
        self.sessions[worker]
            .as_ref()
            .is_some_and(|s| !s.is_closed())
    }

    /// What is wrong with its exit, unless that is a fault's doing.
    pub(crate) fn died(&self, worker: usize, how: &str) -> Option<WorkerError> {
        let line = self.sessions[worker].as_ref().map_or(0, Session::lines);
        let how = how.to_owned();
        (!self.known[worker].expect_exit).then_some(WorkerError::Died { worker, line, how })
    }

    /// The end of its standard error, for a message.
    pub(crate) fn last_words(&self, worker: usize) -> String {
        last_words(&self.cfg.log_dir.join(format!("worker-{worker}.log")))
            .unwrap_or_else(|| "its standard error is empty".into())
    }

    /// Gives up what it was asked by clients: their slots and operations, oldest first.
    pub(crate) fn abandon(&mut self, worker: usize) -> Vec<(usize, OpName)> {
        let left = self.sessions[worker].as_mut().map(Session::abandon);
        let of_client = |(_, asked): (u64, Asked)| Some((asked.slot?, asked.op));
        left.unwrap_or_default()
            .into_iter()
            .filter_map(of_client)
            .collect()
    }

    /// Ends its session.
    pub(crate) fn forget(&mut self, worker: usize) {
        self.sessions[worker] = None;
        let known = &mut self.known[worker];
        known.ready = false;
        known.pauses.clear();
        known.closed = None;
    }

    /// Keeps track of which workers cannot run: they are not hung.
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
