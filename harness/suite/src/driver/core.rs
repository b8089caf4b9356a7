//! Defines `Driver`, which performs the actions of one test case and holds that case's state. The
//! other files in this folder add the actions as methods. All of them use `Driver::wait` to wait
//! for the evidence that an action took place, such as a client's response.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{Event, Mode};
use fencepost_nemesis::Handle;
use fencepost_proxy::{Proxy, RequestId, StopAt};
use fencepost_reports::suite::{Evidence, Frame, Hang, ProofKind, TraceLine};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::cluster::{Cluster, WorkerSpec};
use super::process::{Call, Envelope, Process, Subscriber, now};
use super::state::State;
use crate::cases::{Actor, Lock, Name, Operation, Trap};

/// The other locks of a case are named after its main lock, followed by this suffix.
pub(super) const OTHER: &str = "-other";

/// How often `Driver::wait` polls for conditions that no report announces, such as silence.
const TICK: Duration = Duration::from_millis(25);

/// The conditions of an attempt. A case moves to a later round if an action lacked evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Round {
    First,
    /// A retry that runs when the machine is less busy.
    Quiet,
    LongerLease,
}

/// The reason why an action could not be completed, which stops its case.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum Stop {
    /// The evidence that the action took place did not arrive.
    #[error("{0}")]
    Missing(String),
    /// A busy machine or a short lease may explain what was seen. An attempt in the given round
    /// rules that out.
    #[error("{1}")]
    Doubt(Round, String),
    /// The client did not behave as the case requires. If that recurs, the case does not apply.
    #[error("{0}")]
    OtherPath(String),
    /// Like `OtherPath`, but a bug can cause that behaviour, so the case leaves a gap.
    #[error("{0}")]
    Suspect(String),
    #[error("{0}")]
    NotApplicable(String),
    /// This machine cannot inject the fault.
    #[error("{0}")]
    Unsupported(String),
    /// A lock that should have been free could not be acquired.
    #[error("{0}")]
    Stuck(String),
}

/// The evidence that an action took place: its kind, and a description for the user.
#[derive(Debug)]
pub(crate) struct Proved(pub ProofKind, pub String);

/// The evidence for an action that had nothing to do, because `state` was already true.
pub(super) fn already(state: impl Into<String>) -> Proved {
    Proved(ProofKind::State, state.into())
}

pub(super) struct Seat {
    pub process: Arc<dyn Process>,
    pub client: u32,
    /// The lease that this client requests when it acquires a lock.
    pub ttl: Option<Duration>,
    /// A call never returned, so the client cannot be used again.
    pub is_stuck: bool,
}

pub(super) struct Fault {
    pub report: fencepost_nemesis::Report,
    pub began: Instant,
    pub ended: Option<Instant>,
}

/// The state of the lock operation that the case is testing.
pub(super) struct Running {
    pub operation: Operation,
    /// The operation's call. It is `None` for a renewal, which the client's own timer starts.
    pub call: Option<Call>,
    /// The index of the operation's first exchange in the capture of client A's proxy.
    pub mark: usize,
    /// How many renewals client A had reported when the operation began or was last held back.
    pub renewals: u32,
    /// How many of client A's connections had been closed before the operation.
    pub closed: u64,
    /// The case has let time pass on purpose since the operation began.
    pub was_prolonged: bool,
}

/// The request at which the proxy has stopped client A's traffic.
#[derive(Clone, Copy)]
pub(super) struct Held {
    /// The request's index in the proxy's capture.
    pub exchange: usize,
    pub stop_at: StopAt,
    pub since: Instant,
    /// Whether the proxy must let this traffic pass before client A's call times out.
    pub must_be_brief: bool,
    /// Whether client A's call was cancelled while this traffic was held.
    pub is_cancelled: bool,
}

/// Runs the actions of one case. One task owns it, and workers reach it only through a channel.
pub(crate) struct Driver {
    pub lock: Lock,
    pub state: State,
    /// The prefix of the names of all locks in this case.
    pub prefix: Arc<str>,
    /// The name of the lock that the actions are about.
    pub name: Arc<str>,
    /// The mode in which the client under test acquires the lock.
    pub mode: Mode,
    pub round: Round,
    /// The first round in which a busy machine or a short lease cannot explain what this attempt
    /// saw.
    pub settling_round: Round,
    /// Whether this is a plain acquire, renew or release, which `Stop::OtherPath` must not skip.
    pub is_essential: bool,
    /// The settings for restarting client A's process after it is killed.
    pub spec_of_a: Option<WorkerSpec>,
    pub evidence: Evidence,
    /// Behaviour that is worth knowing, but is not a failure.
    pub notes: Vec<String>,
    /// The requests that the operation under test made after its last disturbance.
    pub requests: Vec<RequestId>,
    /// Whether the operation under test succeeded without any traffic through the proxy.
    pub was_silent: bool,
    /// The stack frames that sent the last disturbed request.
    pub sent_from: Vec<Frame>,
    /// For each client whose call never returned, the place in its code where the call is stuck.
    pub(super) hangs: Vec<(Actor, Hang)>,
    /// Trace lines for what the history does not record, such as the results of nested calls.
    pub(super) extra_lines: Vec<TraceLine>,
    /// Whether client A was granted the lock that it held, although that is not reentrant.
    pub(super) has_nested: bool,
    /// When the warm-up ended, in nanoseconds.
    pub(super) trace_from: i64,
    /// Wakes the driver whenever client A's proxy sees traffic.
    pub activity: Arc<Notify>,
    pub(super) seats: Vec<Option<Seat>>,
    /// The processes that client A had before it was restarted.
    pub(super) predecessors: Vec<Arc<dyn Process>>,
    pub(super) servers: Option<Arc<Cluster>>,
    pub(super) faults: Vec<Fault>,
    /// The index in `faults` of the proxy's active fault.
    pub(super) proxy_fault: Option<usize>,
    /// The index in `faults` of client A's active pause.
    pub(super) pause: Option<usize>,
    /// The handle that keeps client A's clock skewed.
    pub(super) skew: Mutex<Option<Box<dyn Handle>>>,
    pub(super) running: Option<Running>,
    pub(super) held: Option<Held>,
    /// The trap of the next [`Hold`](crate::cases::Action::Hold). It must be set before the
    /// action that lets client A send its request.
    pub(super) next_trap: Option<Trap>,
    /// The acquires that a `Wait` action has started.
    pub(super) waiters: Vec<Call>,
    /// Whether a rival had to wait for the lock during the last fault, which shows that the
    /// previous lease has ended.
    pub(super) has_outlasted: bool,
    sender: UnboundedSender<Envelope>,
    reports: UnboundedReceiver<Envelope>,
}

impl Driver {
    /// Creates a driver that has no clients yet. `Driver::seat` adds them.
    pub(crate) fn new(lock: &Lock, name: &str, servers: Option<Arc<Cluster>>) -> Driver {
        let (sender, reports) = unbounded_channel();
        Driver {
            lock: lock.clone(),
            state: State::new(
                Duration::from_millis(lock.facts.granularity_ms),
                Actor::ALL.into(),
            ),
            prefix: name.into(),
            name: name.into(),
            mode: Mode::Exclusive,
            round: Round::First,
            settling_round: Round::First,
            is_essential: false,
            spec_of_a: None,
            evidence: Evidence::default(),
            notes: Vec::new(),
            requests: Vec::new(),
            was_silent: false,
            sent_from: Vec::new(),
            hangs: Vec::new(),
            extra_lines: Vec::new(),
            has_nested: false,
            trace_from: 0,
            activity: Arc::default(),
            seats: Actor::ALL.map(|_| None).into(),
            predecessors: Vec::new(),
            servers,
            faults: Vec::new(),
            proxy_fault: None,
            pause: None,
            skew: Mutex::default(),
            running: None,
            held: None,
            next_trap: None,
            waiters: Vec::new(),
            has_outlasted: false,
            sender,
            reports,
        }
    }

    /// Replaces the named actors by the numbered clients of a server case. Their reports of held
    /// locks would fill the history, so those are recorded only if the lock renews automatically.
    pub(super) fn use_numbered_clients(&mut self, workers: usize) {
        let actors: Vec<Actor> = (0..workers).flat_map(Actor::all_of).collect();
        self.seats = actors.iter().map(|_| None).collect();
        self.state = State::new(self.state.granularity, actors);
        self.state.keeps_claims = self.lock.facts.self_renewing;
    }

    pub(crate) fn learn(&mut self, lock: &Lock) {
        self.lock = lock.clone();
        self.state.granularity = Duration::from_millis(lock.facts.granularity_ms);
    }

    /// Assigns actors to consecutive clients of one process, whose acquires request `ttl`.
    pub(crate) fn seat(
        &mut self,
        actors: &[Actor],
        process: Arc<dyn Process>,
        first_client: u32,
        ttl: Option<Duration>,
    ) {
        process.join(self.subscriber(actors[0]));
        for (actor, client) in actors.iter().zip(first_client..) {
            self.seats[actor.slot()] = Some(Seat {
                process: process.clone(),
                client,
                ttl,
                is_stuck: false,
            });
        }
    }

    pub(crate) fn request_lease(&mut self, actors: &[Actor], ttl: Option<Duration>) {
        for actor in actors {
            if let Some(seat) = &mut self.seats[actor.slot()] {
                seat.ttl = ttl;
            }
        }
    }

    pub(super) fn subscriber(&self, actor: Actor) -> Subscriber {
        Subscriber {
            channel: self.sender.clone(),
            worker: actor.worker(),
            prefix: self.prefix.clone(),
        }
    }

    pub(crate) fn process(&self, actor: Actor) -> Option<&Arc<dyn Process>> {
        let seat = self.seats[actor.slot()].as_ref();
        seat.map(|seat| &seat.process)
    }

    /// The process of the client under test, which is the only one whose traffic is disturbed.
    pub(super) fn victim(&self) -> &Arc<dyn Process> {
        let process = self.process(Actor::A);
        process.expect("invariant: A is seated before the first action")
    }

    pub(crate) fn proxy(&self) -> &Proxy {
        self.victim().proxy()
    }

    /// Whether the actor is alive, and not stuck in a call that the driver has abandoned.
    pub(super) fn is_usable(&self, actor: Actor) -> bool {
        let seat = self.seats[actor.slot()].as_ref();
        seat.is_some_and(|seat| !seat.is_stuck) && !self.state.has_exited[actor.worker()]
    }

    pub(super) fn is_idle(&self, actor: Actor) -> bool {
        self.is_usable(actor) && self.state.open_call(actor).is_none()
    }

    /// Whether the actor believes that it holds the lock.
    pub(crate) fn holds(&self, actor: Actor) -> bool {
        let mut holders = self.state.holders(&self.name);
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

    pub(super) fn key(&self, name: Name) -> Arc<str> {
        match name {
            Name::Lock => self.name.clone(),
            Name::Other => self.other_key(1),
        }
    }

    /// The name of this case's extra lock with the given number.
    pub(crate) fn other_key(&self, number: usize) -> Arc<str> {
        format!("{}{OTHER}{number}", self.prefix).into()
    }

    /// Stops this attempt if it is in an earlier round than `settled_in`, so that the case is
    /// retried. From that round on, what was seen counts as the client's own behaviour, and the
    /// action continues with a note.
    pub(super) fn doubt(&mut self, settled_in: Round, why: impl Into<String>) -> Result<(), Stop> {
        if self.round < settled_in {
            return Err(Stop::Doubt(settled_in, why.into()));
        }
        let why = why.into();
        self.notes.push(format!(
            "An action counts as done, although the last attempt could not confirm it: {why}."
        ));
        Ok(())
    }

    /// Records all worker reports that have arrived, without waiting.
    pub(super) fn absorb(&mut self) {
        while let Ok(report) = self.reports.try_recv() {
            self.state.absorb(report);
        }
    }

    pub(super) async fn absorb_next(&mut self) {
        if let Some(report) = self.reports.recv().await {
            self.state.absorb(report);
        }
    }

    /// Appends an event of the controller to the history, after any pending worker reports.
    pub(crate) fn record(&mut self, event: Event) {
        self.absorb();
        self.state.record(event, now());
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
        evidence: impl Fn(&Driver) -> Option<T>,
    ) -> Result<T, Stop> {
        loop {
            // The evidence gets one last look after the deadline.
            let is_late = now() >= deadline;
            self.absorb();
            if let Some(found) = evidence(self) {
                return Ok(found);
            }
            if let Some(failure) = &self.state.failure {
                return Err(Stop::Missing(failure.clone()));
            }
            if is_late {
                return Err(Stop::Missing(format!("no evidence came that {missing}")));
            }
            tokio::select! {
                Some(report) = self.reports.recv() => self.state.absorb(report),
                () = self.activity.notified() => {}
                () = tokio::time::sleep_until(deadline.min(now() + TICK).into()) => {}
            }
        }
    }

    /// Waits for `event` until `end`, and returns whether it happened. Unlike in `wait`, reaching
    /// the deadline is not an error.
    pub(crate) async fn observe(
        &mut self,
        end: Instant,
        event: impl Fn(&Driver) -> bool,
    ) -> Result<bool, Stop> {
        let outcome = |driver: &Driver| {
            let has_happened = event(driver);
            (has_happened || now() >= end).then_some(has_happened)
        };
        self.wait(end, "time passes", outcome).await
    }

    pub(crate) async fn sleep_until(&mut self, end: Instant) -> Result<(), Stop> {
        self.observe(end, |_| false).await.map(drop)
    }
}
