//! Defines [`ClientCase`], the state of one client case, and the way in which its actions wait.
//!
//! A case is a list of actions, such as "A acquires the lock" or "the proxy holds back A's next
//! request". Each action returns the evidence that it took place, or a [`Stop`] that ends the case.
//!
//! - A is the client under test, B and C are its rivals, and D is a holder that crashes. A2, B2 and
//!   C2 are second callers in the processes of A, B and C.
//! - A's traffic passes through a proxy. Its *capture* is the list of the *exchanges* so far, each
//!   a request with its response. A *trap* tells the proxy at which request or response to stop.
//! - An *attempt* is one run of a case, and its [`Round`] gives the conditions. A case that lacks
//!   evidence in the first round is retried on a quieter machine, and then with a longer lease.

use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{FaultKind, Mode};
use fencepost_nemesis::{Handle, ProcId};
use fencepost_proxy::{Proxy, StopAt};
use fencepost_reports::suite::{Frame, Hang, TraceLine};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::client::cases::Path;
use crate::lock::{Actor, Lock, Name, Operation, Trap};
use crate::workers::proof::{Round, Stop};
use crate::workers::recorder::{Call, Recorder};
use crate::workers::trace::OTHER;
use crate::workers::{Cluster, Process, WorkerSpec, now};

/// How often `ClientCase::wait` polls for conditions that no report announces, such as silence.
const TICK: Duration = Duration::from_millis(25);

/// Which attempt at its case this is.
#[derive(Default)]
pub(crate) struct Attempt {
    /// The conditions under which this attempt runs.
    pub round: Round,
    /// The earliest round in which a retry is useful, because a busy machine or a short lease
    /// cannot explain there what this attempt saw. A [`ClientCase::doubt`] that stops the attempt
    /// raises it. For example, if it is `LongerLease` after the first round, `Quiet` is skipped.
    pub settling_round: Round,
    /// Whether this is a plain acquire, renew or release. Any other case counts as not applicable
    /// if the client keeps behaving differently than the case requires, but these three always
    /// apply.
    pub is_essential: bool,
}

/// The process of client A, which is the only one that is disturbed.
#[derive(Default)]
pub(crate) struct Victim {
    /// The settings for starting the process again after it is killed.
    pub spec: Option<WorkerSpec>,
    /// Wakes the case whenever the process's proxy sees traffic.
    pub activity: Arc<Notify>,
    /// The processes that client A had before it was restarted.
    pub(super) predecessors: Vec<Arc<dyn Process>>,
    /// The index of its active pause among the recorder's faults.
    pub(super) pause: Option<usize>,
    /// The handle that keeps its clock skewed.
    pub(super) skew: Mutex<Option<Box<dyn Handle>>>,
}

/// What the proxy is doing to client A's traffic.
#[derive(Default)]
pub(super) struct Traffic {
    /// The index of the proxy's active fault among the recorder's faults.
    pub fault: Option<usize>,
    /// The request at which the traffic is being held back, if it is.
    pub held: Option<Held>,
    /// The trap of the next [`Hold`](crate::lock::Action::Hold). It must be set before the
    /// action that lets client A send its request.
    pub next_trap: Option<Trap>,
}

/// The request at which the proxy has stopped client A's traffic.
#[derive(Clone, Copy)]
pub(super) struct Held {
    /// The request's index in the proxy's capture.
    pub exchange: usize,
    /// Whether the proxy has stopped the request itself or its response.
    pub stop_at: StopAt,
    pub since: Instant,
    /// Whether the proxy must let this traffic pass before client A's call times out.
    pub must_be_brief: bool,
}

/// The state of the lock operation that the case is testing.
pub(super) struct Running {
    pub operation: Operation,
    /// The operation's call. It is `None` for a renewal, which the client's own timer starts.
    pub call: Option<Call>,
    /// The index in the capture of client A's proxy from which exchanges count as the operation's.
    /// It moves to the end of the capture whenever a fault of the proxy ends.
    pub first_exchange: usize,
    /// How many renewals client A had reported when the operation began or was last held back. A
    /// higher count shows that the renewal under test has ended.
    pub earlier_renewals: u32,
    /// How many of client A's connections had been closed before the operation. A higher count
    /// shows that a connection has closed since, which is how some locks are released.
    pub closed_before: u64,
    /// The case has let time pass on purpose since the operation began.
    pub was_prolonged: bool,
}

/// What the case has seen besides its history.
#[derive(Default)]
pub(crate) struct Seen {
    /// The path that the operation under test took after its last disturbance.
    pub path: Path,
    /// Whether the operation under test succeeded without any traffic through the proxy.
    pub was_silent: bool,
    /// The stack frames that sent the last disturbed request.
    pub sent_from: Vec<Frame>,
    /// For each client whose call never returned, the place in its code where the call is stuck.
    pub(super) hangs: Vec<(Actor, Hang)>,
    /// Trace lines for what the history does not record, such as the results of nested calls.
    pub(super) extra_lines: Vec<TraceLine>,
    /// The time at which the trace begins, in nanoseconds. It is the end of the warm-up, in which
    /// A uses another lock once, or 0 if the warm-up did not go well and should be shown.
    pub(super) trace_from: i64,
    /// Whether client A was granted the lock that it held, although that is not reentrant.
    pub(super) has_nested: bool,
    /// Whether a rival had to wait for the lock during the last fault, which shows that the
    /// previous lease has ended.
    pub(super) has_outlasted: bool,
    /// What each intervention of an operator has removed.
    pub(super) removed: Vec<String>,
}

/// One running client case. One task owns it.
pub(crate) struct ClientCase {
    /// The clients, their calls and grants, and the history.
    pub recorder: Recorder,
    /// The features and the timing of the lock under test.
    pub lock: Lock,
    /// The name of the lock that the actions are about.
    pub name: Arc<str>,
    /// The mode in which the client under test acquires the lock.
    pub mode: Mode,
    pub attempt: Attempt,
    pub victim: Victim,
    pub seen: Seen,
    /// The lock servers, for actions that restart them or start a worker. The initial trial of the
    /// lock has `None`.
    pub(super) servers: Option<Arc<Cluster>>,
    pub(super) traffic: Traffic,
    /// The operation under test, once a `Start` action has begun it.
    pub(super) running: Option<Running>,
    /// The acquires that a `Wait` action has started.
    pub(super) waiters: Vec<Call>,
}

impl ClientCase {
    /// Creates a case that has no clients yet. [`Recorder::seat`] adds them.
    pub(crate) fn new(lock: &Lock, name: &str, servers: Option<Arc<Cluster>>) -> ClientCase {
        let granularity = Duration::from_millis(lock.facts.granularity_ms);
        ClientCase {
            recorder: Recorder::new(name, Actor::ALL.into(), granularity),
            lock: lock.clone(),
            name: name.into(),
            mode: Mode::Exclusive,
            attempt: Attempt::default(),
            victim: Victim::default(),
            seen: Seen::default(),
            servers,
            traffic: Traffic::default(),
            running: None,
            waiters: Vec::new(),
        }
    }

    /// Replaces the description of the lock.
    pub(crate) fn learn(&mut self, lock: &Lock) {
        self.lock = lock.clone();
        self.recorder.grants.granularity = Duration::from_millis(lock.facts.granularity_ms);
    }

    /// The current worker process of client A.
    pub(super) fn process_of_a(&self) -> &Arc<dyn Process> {
        let process = self.recorder.process(Actor::A);
        process.expect("invariant: A is seated before the first action")
    }

    /// Asks the worker of client A to cancel this acquire.
    pub(super) fn cancel(&mut self, acquire: Call) {
        let id = self.recorder.cancelling(acquire);
        self.process_of_a().cancel(id);
    }

    /// The proxy of client A.
    pub(crate) fn proxy(&self) -> &Proxy {
        self.process_of_a().proxy()
    }

    /// Whether the actor believes that it holds the lock.
    pub(crate) fn holds(&self, actor: Actor) -> bool {
        let mut holders = self.recorder.grants.holders(&self.name);
        holders.any(|grant| grant.actor == actor)
    }

    /// The clients that compete with client A. For a semaphore, C2 keeps one permit instead.
    pub(super) fn rivals(&self) -> &'static [Actor] {
        use Actor::{B, B2, C, C2};
        match self.mode {
            Mode::Semaphore => &[B, C, B2],
            _ => &[B, C, B2, C2],
        }
    }

    /// The name of the case's main lock, or of its first extra lock.
    pub(super) fn key(&self, name: Name) -> Arc<str> {
        match name {
            Name::Lock => self.name.clone(),
            Name::Other => self.other_key(1),
        }
    }

    /// The name of this case's extra lock with the given number.
    pub(crate) fn other_key(&self, number: usize) -> Arc<str> {
        format!("{}{OTHER}{number}", self.recorder.prefix).into()
    }

    /// Records the start of a fault, and returns its index among the recorder's faults.
    pub(super) fn begin_fault(
        &mut self,
        name: String,
        kind: FaultKind,
        targets: Vec<ProcId>,
    ) -> usize {
        self.seen.has_outlasted = false;
        self.recorder.begin_fault(name, kind, targets)
    }

    /// Whether the proxy is disturbing client A's traffic, or A is paused.
    pub(super) fn has_active_fault(&self) -> bool {
        self.traffic.fault.is_some() || self.victim.pause.is_some()
    }

    /// Reports an observation that a busy machine or a short lease could explain. `settled_in` is
    /// the first round that rules those causes out.
    ///
    /// In an earlier round, this returns an error, so that the case is retried. From that round on,
    /// what was seen counts as the client's own behaviour, and the action continues with a note.
    /// For example, if A's lease has run out when its acquire returns, the case is retried with a
    /// longer lease. If it happens there too, the case goes on.
    pub(super) fn doubt(&mut self, settled_in: Round, why: impl Into<String>) -> Result<(), Stop> {
        let why = why.into();
        if self.attempt.round < settled_in {
            return Err(Stop::Doubt(settled_in, why));
        }

        self.recorder.notes.push(format!(
            "An action counts as done, although the last attempt could not confirm it: {why}."
        ));
        Ok(())
    }

    /// Waits until `evidence` returns `Some`. `missing` describes the awaited event for the error
    /// message, as in "the worker exits".
    ///
    /// # Errors
    /// If the deadline passes, or a worker fails first.
    pub(crate) async fn wait<T>(
        &mut self,
        deadline: Instant,
        missing: impl Display,
        evidence: impl Fn(&ClientCase) -> Option<T>,
    ) -> Result<T, Stop> {
        loop {
            // The evidence gets one last look after the deadline.
            let is_late = now() >= deadline;
            self.recorder.absorb();
            if let Some(found) = evidence(self) {
                return Ok(found);
            }

            if let Some(failure) = &self.recorder.failure {
                return Err(Stop::Missing(failure.clone()));
            }
            if is_late {
                return Err(Stop::Missing(format!("no evidence came that {missing}")));
            }

            // Sleep until a worker reports, the proxy sees traffic, or a tick has passed.
            tokio::select! {
                () = poll_fn(|cx| self.recorder.poll_report(cx)) => {}
                () = self.victim.activity.notified() => {}
                () = tokio::time::sleep_until(deadline.min(now() + TICK).into()) => {}
            }
        }
    }

    /// Waits for `event` until `end`, and returns whether it happened. Unlike in `wait`, reaching
    /// the deadline is not an error.
    pub(crate) async fn observe(
        &mut self,
        end: Instant,
        event: impl Fn(&ClientCase) -> bool,
    ) -> Result<bool, Stop> {
        self.wait(end, "time passes", |case| {
            let has_happened = event(case);
            (has_happened || now() >= end).then_some(has_happened)
        })
        .await
    }

    /// Waits until `end`, and records the workers' reports meanwhile.
    pub(crate) async fn sleep_until(&mut self, end: Instant) -> Result<(), Stop> {
        self.observe(end, |_| false).await.map(drop)
    }
}
