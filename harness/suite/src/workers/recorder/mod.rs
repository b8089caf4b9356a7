//! Defines [`Recorder`], the one owner of a case's clients, their calls and the history.
//!
//! A case sends a typed [`Request`] to a client. The recorder writes the invocation to the history,
//! and passes the request to the client's worker. Workers send their reports through a channel, and
//! [`Recorder::absorb`] turns those into further events. The recorder decides nothing by itself.
//!
//! The recorder also keeps the faults that the case injects by itself, and the case's *evidence*,
//! which lists its steps with the proof that each took place. When the case ends, it hands all of
//! this over as a [`Record`].
//!
//! - A *worker* is a process that runs several clients.
//! - An *actor* is the name of a client in its case. For example, A is the client under test in a
//!   client case. An actor's *slot* is its index among the actors of the case.
//! - A *process number* identifies a client in the history, and is unrelated to the worker's
//!   process. It begins as the slot, and grows by the number of actors after an unknown outcome
//!   (`Answer::Info`) or a restart. With 7 actors, slot 2 has the numbers 2, 9, 16 and so on.
//! - Each worker is pinged regularly, and responds with the locks that it *claims* to hold.

mod calls;
mod chosen_tokens;
mod grants;
mod history;
mod journal;

use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use fencepost_history::body::{Action, FaultStatus, Phase};
use fencepost_history::{Event, F, FaultKind, Mode, names};
use fencepost_nemesis::ProcId;
use fencepost_reports::suite::{Evidence, Gap, GapKind, Proof, ProofKind, Step};
use fencepost_testbed::record::events::{self, worker_name};
use fencepost_workloads::protocol::{
    Acquire, Answer, BEFORE_STORE_WRITE, Claim, Op, Renew, WorkerEvent, Write,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

pub(crate) use self::calls::{CallRecord, Calls, Outcome, Request};
use self::grants::Reported;
pub(crate) use self::grants::{Grant, Grants, RELEASE_ATTEMPTS};
pub(crate) use self::history::History;
pub(crate) use super::Call;
use super::overload::Meter;
use super::proof::{Proved, Stop};
use super::{Envelope, Process, Report, Subscriber, now};
use crate::lock::{Actor, PERMITS};

/// The client of a worker process that plays one actor.
pub(crate) struct Client {
    pub process: Arc<dyn Process>,
    /// The client's number in that process.
    pub number: u32,
    /// The lease that this client requests when it acquires a lock.
    pub ttl: Option<Duration>,
    /// Whether a call never returned, so that the client cannot be used again.
    is_stuck: bool,
}

/// What is known about one worker process of the case.
#[derive(Clone, Copy, Default)]
struct WorkerStatus {
    /// The send time of the last ping that it responded to. A worker reads its input in order, so
    /// it has read every earlier line.
    read_up_to: Option<Instant>,
    /// When it last answered a ping, or was resumed.
    heard_at: Option<Instant>,
    ping_interval: Duration,
    has_exited: bool,
}

/// A fault that the case has injected by itself, such as a pause of a worker.
pub(crate) struct Fault {
    pub report: fencepost_nemesis::Report,
    pub began: Instant,
    pub ended: Option<Instant>,
}

/// What a case has recorded, in the form in which it is saved and checked.
pub(crate) struct Record {
    pub prefix: Arc<str>,
    pub events: Vec<Event>,
    pub evidence: Evidence,
    pub notes: Vec<String>,
    /// The number of clients of each worker.
    pub slots: Vec<u32>,
    /// How many faults the case has injected by itself.
    pub faults: usize,
    pub failure: Option<String>,
}

pub(crate) struct Recorder {
    /// The prefix of the names of all locks in this case.
    pub prefix: Arc<str>,
    pub history: History,
    pub calls: Calls,
    pub grants: Grants,
    pub faults: Vec<Fault>,
    pub evidence: Evidence,
    /// Behaviour that is worth knowing, but is not a failure.
    pub notes: Vec<String>,
    /// Set to an explanation if a worker died or broke the protocol.
    pub failure: Option<String>,
    /// Measures how the machine disturbs the case.
    pub(crate) meter: Meter,
    /// Whether to record in the history which locks the workers claim to hold.
    pub(crate) keeps_claims: bool,
    /// The time of the last event to which a waiter might react, such as a release.
    pub(crate) last_wake_event: Instant,
    /// When client A's process crashed and its last output, if that was the case's first failure.
    pub(crate) crash: Option<(Instant, Vec<String>)>,

    /// The actors of the case. This list and the next two are in the order of the actors' slots.
    actors: Vec<Actor>,
    clients: Vec<Option<Client>>,
    /// The process number of each actor in the history, which changes after an unknown outcome.
    process_numbers: Vec<u64>,
    workers: Vec<WorkerStatus>,
    /// The tasks that wait for a call to return.
    listeners: HashMap<Call, Vec<oneshot::Sender<Answer>>>,
    sender: UnboundedSender<Envelope>,
    reports: UnboundedReceiver<Envelope>,
}

/// The clients and their workers.
impl Recorder {
    /// Creates a recorder whose actors have no clients yet. [`Recorder::seat`] adds them.
    /// `granularity` is the time by which the service may end a lease early.
    pub(crate) fn new(prefix: &str, actors: Vec<Actor>, granularity: Duration) -> Recorder {
        let workers = actors.last().map_or(0, |last| last.worker() + 1);
        let (sender, reports) = unbounded_channel();
        let mut grants = Grants::default();
        grants.granularity = granularity;

        Recorder {
            prefix: prefix.into(),
            history: History::new(),
            calls: Calls::new(actors.len()),
            grants,
            faults: Vec::new(),
            evidence: Evidence::default(),
            notes: Vec::new(),
            failure: None,
            meter: Meter::new(),
            keeps_claims: true,
            last_wake_event: now(),
            crash: None,
            clients: actors.iter().map(|_| None).collect(),
            process_numbers: (0..actors.len() as u64).collect(),
            actors,
            workers: vec![WorkerStatus::default(); workers],
            listeners: HashMap::new(),
            sender,
            reports,
        }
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
        self.workers[actors[0].worker()].ping_interval = process.ping_interval();
        for (actor, number) in actors.iter().zip(first_client..) {
            self.clients[actor.slot()] = Some(Client {
                process: process.clone(),
                number,
                ttl,
                is_stuck: false,
            });
        }
    }

    /// Sets the lease that these actors request from now on.
    pub(crate) fn request_lease(&mut self, actors: &[Actor], ttl: Option<Duration>) {
        for actor in actors {
            if let Some(client) = &mut self.clients[actor.slot()] {
                client.ttl = ttl;
            }
        }
    }

    /// Where the actor's worker is to send its reports for this case.
    pub(crate) fn subscriber(&self, actor: Actor) -> Subscriber {
        Subscriber {
            channel: self.sender.clone(),
            worker: actor.worker(),
            prefix: self.prefix.clone(),
        }
    }

    pub(crate) fn client(&self, actor: Actor) -> Option<&Client> {
        self.clients[actor.slot()].as_ref()
    }

    pub(crate) fn process(&self, actor: Actor) -> Option<&Arc<dyn Process>> {
        self.client(actor).map(|client| &client.process)
    }

    /// The actor that has this process number in the history.
    pub(crate) fn actor_of(&self, process_number: u64) -> Actor {
        self.actors[(process_number % self.actors.len() as u64) as usize]
    }

    pub(crate) fn has_exited(&self, actor: Actor) -> bool {
        self.workers[actor.worker()].has_exited
    }

    /// Whether the actor is alive, and not stuck in a call that has been abandoned.
    pub(crate) fn is_usable(&self, actor: Actor) -> bool {
        self.client(actor).is_some_and(|client| !client.is_stuck) && !self.has_exited(actor)
    }

    pub(crate) fn is_idle(&self, actor: Actor) -> bool {
        self.is_usable(actor) && self.calls.open_of(actor).is_none()
    }

    /// Whether the actor's worker has read every line that was sent to it before `time`.
    pub(crate) fn has_read(&self, actor: Actor, time: Instant) -> bool {
        self.workers[actor.worker()].read_up_to >= Some(time)
    }

    /// Records that a paused worker continues, so that its silence does not count as an overload.
    pub(crate) fn resume(&mut self, worker: usize) {
        self.absorb();
        self.workers[worker].heard_at = Some(now());
    }

    /// Marks an exited worker as restarted, and gives its clients new process numbers.
    pub(crate) fn revive(&mut self, worker: usize) {
        self.workers[worker].has_exited = false;
        self.workers[worker].heard_at = None;
        for actor in self.actors.iter().filter(|actor| actor.worker() == worker) {
            self.process_numbers[actor.slot()] += self.actors.len() as u64;
        }
    }
}

/// The calls.
impl Recorder {
    /// Records a request about the lock `key`, and sends it to an idle client.
    pub(crate) fn send(&mut self, actor: Actor, key: &str, request: Request) -> Result<Call, Stop> {
        self.absorb();
        let unavailable = || Stop::Missing(format!("{actor} is gone, or stuck in a call"));
        let client = self.client(actor).ok_or_else(unavailable)?;
        let (process, number) = (client.process.clone(), client.number);
        let op = self.operation(actor, client, key, request)?;
        if !self.is_idle(actor) {
            return Err(unavailable());
        }

        let call = self.invoke(actor, number, &op).ok_or_else(unavailable)?;
        self.calls[call].first_exchange = process.proxy().capture().exchanges.len();
        self.calls[call].id = process.call(&self.subscriber(actor), call, op);
        Ok(call)
    }

    /// Translates a request into the worker protocol.
    fn operation(
        &self,
        actor: Actor,
        client: &Client,
        key: &str,
        request: Request,
    ) -> Result<Op, Stop> {
        let hold = || match self.grants.get(actor, key) {
            Some(grant) => Ok(grant.hold.clone()),
            None => Err(Stop::Missing(format!("{actor} was never granted the lock"))),
        };

        Ok(match request {
            Request::Acquire { mode, leases, wait } => Op::Acquire(Acquire {
                client: client.number,
                key: key.into(),
                mode,
                ttl_ms: client.ttl.map(|ttl| (ttl * leases).as_millis() as u64),
                wait_ms: wait.as_millis() as u64,
                permits: (mode == Mode::Semaphore).then_some(PERMITS),
                unattended: false,
            }),
            Request::Renew { ttl } => Op::Renew(Renew {
                hold: hold()?,
                ttl_ms: ttl.map(|ttl| ttl.as_millis() as u64),
            }),
            Request::Release => Op::Release(hold()?),
            Request::Begin => Op::Begin(hold()?),
            Request::Read => Op::Read(hold()?),
            Request::Write {
                value,
                prev,
                name,
                is_slow,
            } => Op::Write(Write {
                hold: hold()?,
                value,
                prev,
                name,
                stop_at: is_slow.then(|| BEFORE_STORE_WRITE.into()),
            }),
        })
    }

    /// Records the invocation of `op`, without sending it. The call's `id` and `first_exchange` are
    /// 0 until the caller sets them. Returns `None` if `op` is not an operation on a lock.
    pub(crate) fn invoke(&mut self, actor: Actor, client: u32, op: &Op) -> Option<Call> {
        let process_number = self.process_numbers[actor.slot()];
        let event = events::invocation(actor.worker(), process_number, op, None);
        let (f, key) = match op {
            Op::Begin(hold) => (F::Read, hold.key.clone()),
            _ => (events::operation(op.name())?, event.as_ref()?.key.clone()?),
        };
        let wait = match op {
            Op::Acquire(acquire) => Duration::from_millis(acquire.wait_ms),
            _ => Duration::ZERO,
        };

        if f == F::Release {
            self.grants.begin_release(actor, &key);
        }
        let (invoked, is_in_history) = (now(), event.is_some());
        if let Some(event) = event {
            self.append(event, invoked);
        }

        Some(self.calls.push(CallRecord {
            actor,
            f,
            is_in_history,
            key,
            client,
            id: 0,
            invoked,
            wait,
            first_exchange: 0,
            is_queued: false,
            is_cancelled: false,
            is_at_point: false,
            result: None,
        }))
    }

    /// Notes that the case cancels an acquire, and returns the id with which to tell its worker.
    pub(crate) fn cancelling(&mut self, call: Call) -> u64 {
        self.calls[call].is_cancelled = true;
        self.calls[call].id
    }

    /// Returns a channel that gets the response to `call`, once that has been absorbed.
    pub(crate) fn listen(&mut self, call: Call) -> oneshot::Receiver<Answer> {
        let (sender, response) = oneshot::channel();
        match self.calls.answer(call) {
            Some(answer) => drop(sender.send(answer.clone())),
            None => self.listeners.entry(call).or_default().push(sender),
        }
        response
    }

    /// Resumes a client's write if it has stopped just before the store, and returns its call.
    pub(crate) fn continue_write(&mut self, actor: Actor) -> Option<Call> {
        let call = self.calls.open_of(actor)?;
        if !std::mem::take(&mut self.calls[call].is_at_point) {
            return None;
        }

        let is_resumed = true;
        self.record(events::point(
            &worker_name(actor.worker()),
            &self.calls[call].key,
            &BEFORE_STORE_WRITE.into(),
            self.process_numbers[actor.slot()],
            is_resumed,
        ));
        self.process(actor)?.go(self.calls[call].id);
        Some(call)
    }

    /// Stops waiting for an open call, and records its outcome as unknown for the reason `why`. Its
    /// client cannot be used again.
    pub(crate) fn abandon(&mut self, call: Call, why: String) {
        if let Some(client) = &mut self.clients[self.calls[call].actor.slot()] {
            client.is_stuck = true;
            client.process.abandon(self.calls[call].id);
        }
        self.complete(call, Answer::Info(why.into()), None, now());
    }

    /// Records the result of a call, whose successful request was not sent before `after`. A second
    /// result for the same call is ignored.
    pub(crate) fn complete(
        &mut self,
        call: Call,
        answer: Answer,
        after: Option<Instant>,
        at: Instant,
    ) {
        let record = &self.calls[call];
        if record.result.is_some() {
            return;
        }
        if !record.is_in_history {
            self.calls[call].result = Some((at, answer));
            return;
        }

        let slot = record.actor.slot();
        let stamp = after.map(|after| self.history.stamp(after));
        let process_number = self.process_numbers[slot];
        let mut event = events::completion(process_number, record.f, &record.key, &answer, stamp);
        if record.is_cancelled {
            event.error = event
                .error
                .map(|why| format!("{}{why}", names::CANCELLED).into());
        }
        self.append(event, at);

        let record = &self.calls[call];
        if let Answer::Granted(granted) = &answer {
            let sent = after.map_or(record.invoked, |after| after.max(record.invoked));
            self.grants.add(record, granted, sent, at);
        }
        if record.f == F::Release {
            let has_succeeded = matches!(answer, Answer::Released { .. });
            self.grants.end_release(record, has_succeeded, at);
        }

        // After an unknown outcome, a client continues as a new process.
        if matches!(answer, Answer::Info(_)) {
            self.process_numbers[slot] += self.actors.len() as u64;
        }

        // A call that failed without waiting has changed nothing to which a waiter could react.
        let has_failed_at_once = record.wait.is_zero() && matches!(answer, Answer::Fail(_));
        if !has_failed_at_once {
            self.last_wake_event = at;
        }

        for listener in self.listeners.remove(&call).unwrap_or_default() {
            let _ = listener.send(answer.clone());
        }
        self.calls[call].result = Some((at, answer));
    }
}

/// The workers' reports.
impl Recorder {
    /// Records all reports that have arrived, without waiting.
    pub(crate) fn absorb(&mut self) {
        while let Ok(envelope) = self.reports.try_recv() {
            self.handle(envelope);
        }
    }

    /// Records the next report, or has the calling task woken when there is one.
    pub(crate) fn poll_report(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match self.reports.poll_recv(cx) {
            Poll::Ready(Some(envelope)) => {
                self.handle(envelope);
                Poll::Ready(())
            }
            // The channel never closes, because the recorder has one of its senders.
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }

    fn handle(&mut self, (worker, at, report): Envelope) {
        match report {
            Report::Answer {
                call,
                answer,
                after,
            } => self.complete(call, answer, after, at),
            Report::Progress { call, event } => self.on_progress(call, &event, at),
            Report::Grant {
                event,
                after,
                output_empty,
            } => self.on_grant_event(worker, &event, after, output_empty, at),
            Report::Claims { claims, pinged } => self.on_claims(worker, &claims, pinged, at),
            Report::Exit {
                how,
                failure,
                crash,
            } => {
                if let Some(output) = crash {
                    self.on_crash(worker, &how, output, at);
                }
                self.on_exit(worker, &how, failure, at);
            }
        }
    }

    /// Records an event about an open call, such as that it has joined a queue.
    fn on_progress(&mut self, call: Call, reported: &WorkerEvent, at: Instant) {
        let record = &mut self.calls[call];
        record.is_queued |= matches!(reported, WorkerEvent::Queued { .. });
        record.is_at_point |= matches!(reported, WorkerEvent::Point { .. });

        let worker = worker_name(record.actor.worker());
        let process_number = self.process_numbers[record.actor.slot()];
        if let Some(event) = events::call_event(&worker, &record.key, process_number, reported) {
            self.append(event, at);
        }
    }

    /// Records a renewal or a loss that a worker reports by itself. It happened after the time
    /// `after`, had not been reported yet at `output_empty`, and was read at `at`.
    fn on_grant_event(
        &mut self,
        worker: usize,
        reported: &WorkerEvent,
        after: Instant,
        output_empty: Option<Instant>,
        at: Instant,
    ) {
        let stamp = self.history.stamp(after);
        let output_empty = output_empty.map(|time| self.history.stamp(time));
        let name = worker_name(worker);
        if let Some(event) = events::grant_event(&name, reported, stamp, output_empty) {
            self.append(event, at);
        }

        match reported {
            WorkerEvent::Renew {
                key,
                owner,
                ok,
                ttl_ms,
                ..
            } => {
                let grant = Reported { worker, key, owner };
                self.grants.renew(grant, *ok == Some(true), after, *ttl_ms);
            }
            WorkerEvent::Lost { key, owner, .. } => {
                self.grants.lose(Reported { worker, key, owner });
            }
            _ => {}
        }
    }

    /// Records a worker's response to a ping, which lists the locks that it claims to hold.
    fn on_claims(&mut self, worker: usize, claims: &[Claim], pinged: Instant, at: Instant) {
        let status = &mut self.workers[worker];
        status.read_up_to = Some(pinged);

        // If more than one ping interval has passed since the last response, the rest of that time
        // counts as a delay. The meter ignores a short or negative period.
        if let Some(heard) = status.heard_at.replace(at) {
            let overdue = self.history.time(heard + status.ping_interval)..self.history.time(at);
            self.meter.add_silence(overdue);
        }

        self.grants.claim(worker, claims, pinged);
        if !self.keeps_claims {
            return;
        }

        // No check reads the empty claims of an idle worker, and they would fill the history.
        let is_in_call = (self.calls.open()).any(|call| self.calls[call].actor.worker() == worker);
        if is_in_call || self.grants.has_holds_left(worker) || !claims.is_empty() {
            let event = events::claims(&worker_name(worker), claims, self.history.stamp(pinged));
            self.append(event, at);
        }
    }

    /// Keeps the last output of client A's process if it has crashed, unless the case failed
    /// earlier.
    fn on_crash(&mut self, worker: usize, how: &str, output: Vec<String>, at: Instant) {
        if worker != Actor::A.worker() || self.failure.is_some() {
            return;
        }

        self.crash = Some((at, output));
        if let Some(journal) = &self.history.journal {
            journal.add_crash(self.history.time(at), how);
        }
    }

    /// Records a worker's exit. Its clients lose their locks, and their open calls end as unknown.
    fn on_exit(&mut self, worker: usize, how: &str, failure: Option<String>, at: Instant) {
        let event = events::exit(&worker_name(worker), how, failure.is_none());
        self.append(event, at);
        self.workers[worker].has_exited = true;
        self.failure = self.failure.take().or(failure);
        self.grants.lose_all(worker);

        let open: Vec<Call> = self.calls.open().collect();
        for call in open {
            if self.calls[call].actor.worker() == worker {
                let unknown = Answer::Info(format!("{}ended", names::WORKER_GONE).into());
                self.complete(call, unknown, None, at);
            }
        }
        self.last_wake_event = at;
    }
}

/// The faults that a case injects by itself.
impl Recorder {
    /// Records the start of a fault, and returns its index in `faults`.
    pub(crate) fn begin_fault(
        &mut self,
        name: String,
        kind: FaultKind,
        targets: Vec<ProcId>,
    ) -> usize {
        let report = fencepost_nemesis::Report {
            id: format!("f{}", self.faults.len() + 1),
            fault: name,
            kind: Some(kind),
            action: Action::Install,
            targets: targets.clone(),
            affects: targets,
            may_end: false,
            serves: None,
            status: FaultStatus::Started,
            reason: None,
            receipt: Default::default(),
            since: None,
        };
        self.record(events::fault(&report));

        self.faults.push(Fault {
            report,
            began: now(),
            ended: None,
        });
        self.faults.len() - 1
    }

    /// Records a fault as injected if there is `evidence` that it took effect, and otherwise as
    /// indeterminate. `fault` is the result of `begin_fault`. If it is `None`, the action is not a
    /// fault of the history, and the evidence is only passed on.
    pub(crate) fn confirm_fault(
        &mut self,
        fault: Option<usize>,
        evidence: Result<String, Stop>,
    ) -> Result<Proved, Stop> {
        let Some(fault) = fault else {
            return Ok(Proved(ProofKind::State, evidence?));
        };

        let status = match evidence {
            Ok(_) => FaultStatus::Installed,
            Err(_) => FaultStatus::Indeterminate,
        };
        self.report_fault(fault, Action::Install, status);
        Ok(Proved(ProofKind::Fault, evidence?))
    }

    /// Calls `undo` to end a fault. If `fault` is `Some`, the history records that it was healed.
    pub(crate) fn heal_fault(&mut self, fault: Option<usize>, undo: impl FnOnce()) {
        let Some(fault) = fault else {
            return undo();
        };

        self.report_fault(fault, Action::Heal, FaultStatus::Started);
        self.faults[fault].ended = Some(now());
        undo();
        self.report_fault(fault, Action::Heal, FaultStatus::Healed);
        self.last_wake_event = now();
    }

    /// Records a fault that nobody has ordered, and that is already over.
    pub(crate) fn record_past_fault(&mut self, name: &str, kind: FaultKind, target: ProcId) {
        let fault = self.begin_fault(name.into(), kind, vec![target]);
        self.report_fault(fault, Action::Install, FaultStatus::Installed);
        self.heal_fault(Some(fault), || {});
    }

    fn report_fault(&mut self, fault: usize, action: Action, status: FaultStatus) {
        let report = &mut self.faults[fault].report;
        report.action = action;
        report.status = status;

        let event = events::fault(report);
        self.record(event);
    }
}

/// The history and the evidence.
impl Recorder {
    /// Appends an event of the controller to the history, after any pending worker reports.
    pub(crate) fn record(&mut self, event: Event) {
        self.absorb();
        self.append(event, now());
    }

    fn append(&mut self, event: Event, at: Instant) {
        let time = self.history.append(event, at);
        self.meter.compare_clocks(time);
    }

    /// The current time in the history.
    pub(crate) fn time(&self) -> i64 {
        self.history.time(now())
    }

    /// Adds steps to the evidence before they run, and returns the position of the first.
    pub(crate) fn plan(&mut self, actions: impl IntoIterator<Item = String>) -> usize {
        let first = self.evidence.steps.len();
        let steps = actions.into_iter().map(Step::new);
        self.evidence.steps.extend(steps);
        first
    }

    /// Records that a step begins. Its trigger or its fault must already be set.
    pub(crate) fn begin_step(&mut self, step: usize) {
        self.evidence.steps[step].began = Some(self.time());
        if let Some(journal) = &self.history.journal {
            journal.begin_step(&self.evidence, step);
        }
    }

    /// Records the proof that a step took place.
    pub(crate) fn prove_step(&mut self, step: usize, Proved(kind, text): Proved) {
        self.evidence.steps[step].proof = Some(Proof::new(kind, self.time(), text));
    }

    /// Records why a step has no evidence, unless an earlier step has none either.
    pub(crate) fn add_gap(&mut self, kind: GapKind, stop: &Stop) {
        let gap = Gap::new(kind, stop.to_string());
        self.evidence.gap.get_or_insert(gap);
    }

    pub(crate) fn end_history(&mut self) {
        self.record(events::phase(Phase::End));
    }

    /// A copy of what has been recorded so far.
    pub(crate) fn snapshot(&self) -> Record {
        self.record_with(self.history.events.clone())
    }

    /// Hands over what has been recorded, and ends the processes that no other case uses.
    pub(crate) fn finish(&mut self) -> Record {
        self.history.journal = None;
        self.clients.fill_with(|| None);
        let events = std::mem::take(&mut self.history.events);
        self.record_with(events)
    }

    fn record_with(&self, events: Vec<Event>) -> Record {
        let workers = self.actors.chunk_by(|a, b| a.worker() == b.worker());
        Record {
            prefix: self.prefix.clone(),
            events,
            evidence: self.evidence.clone(),
            notes: self.notes.clone(),
            slots: workers.map(|clients| clients.len() as u32).collect(),
            faults: self.faults.len(),
            failure: self.failure.clone(),
        }
    }
}
