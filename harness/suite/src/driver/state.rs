//! Records the history of a running test case from the workers' reports, and tracks which calls are
//! open and which client holds which lock. The actions read this state to decide what to do next.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{Event, F, Stamp, names};
use fencepost_testbed::record::events::{self, worker_name};
use fencepost_workloads::protocol::{Answer, Claim, Granted, Hold, Op, WorkerEvent};

use super::journal::Journal;
use super::meter::Meter;
use super::process::{Call, Envelope, Report, now};
use super::worker::PING;
use crate::cases::Actor;

/// How many times a rival tries a failing release. Client A tries once, as applications do.
pub(super) const RELEASE_ATTEMPTS: u32 = 3;

pub(crate) struct CallRecord {
    pub actor: Actor,
    pub f: F,
    pub key: Arc<str>,
    pub(super) client: u32,
    /// The id of the request to the worker.
    pub(super) id: u64,
    pub invoked: Instant,
    /// How long an acquire may wait.
    pub(super) wait: Duration,
    /// The index of the call's first exchange in the capture of its worker's proxy.
    pub(super) mark: usize,
    pub(super) is_queued: bool,
    /// Whether the call is a write that has stopped just before the store.
    pub(super) is_at_point: bool,
    pub result: Option<(Instant, Answer)>,
}

/// A client's last grant of one lock, even if that has ended.
#[derive(Clone, Debug)]
pub(super) struct Grant {
    pub actor: Actor,
    pub hold: Hold,
    pub granted: Instant,
    /// The earliest possible expiry of the lease, or `None` for a lock without one.
    pub earliest_expiry: Option<Instant>,
    /// The longest lease that this hold was granted.
    pub ttl: Option<Duration>,
    /// When the process under test failed to release this grant. It is cleared once a rival tests
    /// whether the lock becomes free.
    pub failed_release: Option<Instant>,
    /// The send time of the last ping in whose response the worker claimed this lock.
    pub claimed: Option<Instant>,
    /// Whether the client has reported losing the lock, or has died.
    pub is_lost: bool,
    /// Whether the client has invoked the release that ends its outermost hold.
    pub is_released: bool,
    /// Whether the case lets this lease expire on purpose.
    pub is_lapsing: bool,
    /// How many more releases must succeed. It exceeds 1 if the lock was re-entered.
    depth: u32,
    /// Releases that were attempted since the last one succeeded.
    releases: u32,
}

impl Grant {
    /// Whether the client believes that it still holds the lock.
    pub(super) fn is_held(&self) -> bool {
        !self.is_lost && !self.is_released
    }

    pub(super) fn owes_release(&self) -> bool {
        self.depth > 0 && self.releases < RELEASE_ATTEMPTS
    }

    /// How much of the lease is provably left at `time`.
    pub(super) fn left(&self, time: Instant) -> Duration {
        self.earliest_expiry
            .map_or(Duration::MAX, |end| end.saturating_duration_since(time))
    }
}

pub(crate) struct State {
    pub events: Vec<Event>,
    pub(super) origin: Instant,
    /// By how much the service may end a lease early.
    pub(super) granularity: Duration,
    pub(super) calls: Vec<CallRecord>,
    last_calls: Vec<Option<Call>>,
    /// The process number of each actor, which changes after an unknown outcome.
    processes: Vec<u64>,
    /// The actors of the case, in the order of their slots.
    actors: Vec<Actor>,
    /// Whether to record in the history which locks the workers claim to hold.
    pub(super) keeps_claims: bool,
    pub(super) grants: Vec<Grant>,
    /// How many renewals client A has reported.
    pub renewals: u32,
    /// How many of client A's renewals succeeded.
    pub(super) good_renewals: u32,
    /// For each worker, the send time of the last ping that it responded to. A worker reads its
    /// input in order, so it has read every earlier line.
    pub(super) read_up_to: Vec<Option<Instant>>,
    /// When each worker last answered a ping, or was resumed.
    pub(super) heard_at: Vec<Option<Instant>>,
    pub(super) meter: Meter,
    pub journal: Option<Journal>,
    pub(super) has_exited: Vec<bool>,
    /// When client A's process crashed and its last output, if that was the case's first failure.
    pub(super) crash: Option<(Instant, Vec<String>)>,
    /// The time of the last event to which a waiter might react, such as a release.
    pub(super) changed_at: Instant,
    /// Set to an explanation if a worker died or broke the protocol.
    pub failure: Option<String>,
}

impl std::ops::Index<Call> for State {
    type Output = CallRecord;

    fn index(&self, call: Call) -> &CallRecord {
        &self.calls[call.0]
    }
}

impl std::ops::IndexMut<Call> for State {
    fn index_mut(&mut self, call: Call) -> &mut CallRecord {
        &mut self.calls[call.0]
    }
}

impl State {
    pub(super) fn new(granularity: Duration, actors: Vec<Actor>) -> State {
        let workers = actors.last().map_or(0, |last| last.worker() + 1);
        State {
            events: Vec::new(),
            origin: now(),
            granularity,
            calls: Vec::new(),
            last_calls: vec![None; actors.len()],
            processes: (0..actors.len() as u64).collect(),
            actors,
            keeps_claims: true,
            grants: Vec::new(),
            renewals: 0,
            good_renewals: 0,
            read_up_to: vec![None; workers],
            heard_at: vec![None; workers],
            meter: Meter::new(),
            journal: None,
            has_exited: vec![false; workers],
            crash: None,
            changed_at: now(),
            failure: None,
        }
    }

    /// Nanoseconds since the case began.
    pub(super) fn time(&self, at: Instant) -> i64 {
        at.saturating_duration_since(self.origin).as_nanos() as i64
    }

    /// Converts `at` to a history time, together with the index of the last event before it.
    fn stamp(&self, at: Instant) -> Stamp {
        let time = self.time(at);
        let before = self.events.partition_point(|e| e.time <= time);
        Stamp {
            index: before.saturating_sub(1) as u64,
            time,
        }
    }

    /// Appends an event. Reports of different workers can arrive out of order, so its time is
    /// raised to that of the previous event if necessary.
    pub(super) fn record(&mut self, mut event: Event, at: Instant) {
        let last = self.events.last().map_or(0, |last| last.time);
        (event.index, event.time) = (self.events.len() as u64, self.time(at).max(last));
        self.meter.compare_clocks(event.time);
        if let Some(journal) = &mut self.journal {
            journal.append(&event);
        }
        self.events.push(event);
    }

    pub(super) fn process(&self, actor: Actor) -> u64 {
        self.processes[actor.slot()]
    }

    pub(super) fn actor_of(&self, process: u64) -> Actor {
        self.actors[(process % self.actors.len() as u64) as usize]
    }

    /// The number of clients of each worker, for `run.json`.
    pub(crate) fn slots(&self) -> Vec<u32> {
        let workers = self.actors.chunk_by(|a, b| a.worker() == b.worker());
        workers.map(|clients| clients.len() as u32).collect()
    }

    pub(crate) fn last_call(&self, actor: Actor) -> Option<Call> {
        self.last_calls[actor.slot()]
    }

    pub(super) fn last_release(&self, key: &str) -> Option<&CallRecord> {
        let mut calls = self.calls.iter();
        calls.rfind(|call| call.f == F::Release && *call.key == *key)
    }

    /// Marks an exited worker as restarted, and gives its clients new process numbers.
    pub(super) fn revive(&mut self, worker: usize) {
        (self.has_exited[worker], self.heard_at[worker]) = (false, None);
        for actor in self.actors.iter().filter(|actor| actor.worker() == worker) {
            self.processes[actor.slot()] += self.actors.len() as u64;
        }
    }

    pub(super) fn open_call(&self, actor: Actor) -> Option<Call> {
        let last = self.last_call(actor);
        last.filter(|call| self[*call].result.is_none())
    }

    pub(super) fn open_calls(&self) -> impl Iterator<Item = Call> {
        self.actors
            .iter()
            .filter_map(|actor| self.open_call(*actor))
    }

    pub(crate) fn answer(&self, call: Call) -> Option<&Answer> {
        self[call].result.as_ref().map(|(_, answer)| answer)
    }

    pub(super) fn is_granted(&self, call: Call) -> bool {
        matches!(self.answer(call), Some(Answer::Granted(_)))
    }

    pub(super) fn grant(&self, actor: Actor, name: &str) -> Option<&Grant> {
        let mut grants = self.grants.iter();
        grants.find(|grant| grant.actor == actor && *grant.hold.key == *name)
    }

    fn grant_mut(&mut self, actor: Actor, name: &str) -> Option<&mut Grant> {
        let mut grants = self.grants.iter_mut();
        grants.find(|grant| grant.actor == actor && *grant.hold.key == *name)
    }

    /// The grants of this lock whose clients believe that they hold it.
    pub(super) fn holders(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let grants = self.grants.iter();
        grants.filter(move |grant| grant.is_held() && *grant.hold.key == *name)
    }

    /// Whether the actor's worker has read every line that was sent to it before `time`.
    pub(super) fn has_read(&self, actor: Actor, time: Instant) -> bool {
        self.read_up_to[actor.worker()].is_some_and(|pinged| pinged >= time)
    }

    /// Records that an idle client is about to be sent `op`.
    pub(super) fn invoke(&mut self, actor: Actor, client: u32, op: &Op) -> Option<Call> {
        let event = events::invocation(actor.worker(), self.process(actor), op, None)?;
        let (f, key) = (events::operation(op.name())?, event.key.clone()?);
        if f == F::Release
            && let Some(grant) = self.grant_mut(actor, &key)
        {
            grant.is_released |= grant.depth <= 1;
            grant.releases += 1;
        }
        let wait = match op {
            Op::Acquire(acquire) => Duration::from_millis(acquire.wait_ms),
            _ => Duration::ZERO,
        };
        let (call, invoked) = (Call(self.calls.len()), now());
        self.record(event, invoked);
        self.calls.push(CallRecord {
            actor,
            f,
            key,
            client,
            id: 0,
            invoked,
            wait,
            mark: 0,
            is_queued: false,
            is_at_point: false,
            result: None,
        });
        self.last_calls[actor.slot()] = Some(call);
        Some(call)
    }

    pub(super) fn absorb(&mut self, (worker, at, report): Envelope) {
        match report {
            Report::Answer {
                call,
                answer,
                after,
            } => self.complete(call, answer, after, at),
            Report::Progress { call, event } => self.progress(call, &event, at),
            Report::Grant {
                event,
                after,
                output_empty,
            } => {
                let empty = output_empty.map(|at| self.stamp(at));
                let name = worker_name(worker);
                if let Some(event) = events::grant_event(&name, &event, self.stamp(after), empty) {
                    self.record(event, at);
                }
                self.update_grant(worker, &event, after);
            }
            Report::Claims { claims, pinged } => self.claims(worker, &claims, pinged, at),
            Report::Exit {
                how,
                failure,
                crash,
            } => {
                if crash.is_some() && worker == Actor::A.worker() && self.failure.is_none() {
                    self.crash = crash.map(|output| (at, output));
                    if let Some(journal) = &self.journal {
                        journal.add_crash(self.time(at), &how);
                    }
                }
                self.exit(worker, &how, failure, at);
            }
        }
    }

    /// Records the result of a call. A second result for the same call is ignored.
    pub(super) fn complete(
        &mut self,
        call: Call,
        answer: Answer,
        after: Option<Instant>,
        at: Instant,
    ) {
        let record = &self[call];
        if record.result.is_some() {
            return;
        }
        let (actor, f, key) = (record.actor, record.f, record.key.clone());
        let is_refused_try = record.wait.is_zero() && matches!(answer, Answer::Fail(_));
        let stamp = after.map(|at| self.stamp(at));
        let event = events::completion(self.process(actor), f, &key, &answer, stamp);
        self.record(event, at);
        match &answer {
            Answer::Granted(granted) => self.granted(call, granted, after, at),
            // After an unknown outcome a client continues as a new process.
            Answer::Info(_) => self.processes[actor.slot()] += self.actors.len() as u64,
            _ => {}
        }
        let is_released = matches!(answer, Answer::Released { .. });
        if f == F::Release
            && (is_released || actor.is_under_test())
            && let Some(grant) = self.grant_mut(actor, &key)
        {
            let was_owed = grant.depth > 0;
            (grant.depth, grant.releases) = (grant.depth.saturating_sub(1), 0);
            if !is_released && was_owed {
                grant.failed_release = Some(at);
            }
        }
        if !is_refused_try {
            self.changed_at = at;
        }
        self[call].result = Some((at, answer));
    }

    fn granted(&mut self, call: Call, granted: &Granted, after: Option<Instant>, at: Instant) {
        let record = &self[call];
        let outer = self.grant(record.actor, &record.key).filter(|grant| {
            let is_unreleased = !grant.is_released && grant.hold.owner == granted.owner;
            grant.is_held() || is_unreleased
        });
        let sent = after.map_or(record.invoked, |after| after.max(record.invoked));
        let expiry = self.earliest_expiry(sent, granted.ttl_ms);
        let grant = Grant {
            actor: record.actor,
            hold: Hold {
                client: record.client,
                key: record.key.clone(),
                owner: granted.owner.clone(),
                fence: granted.fence,
            },
            granted: at,
            earliest_expiry: expiry.max(outer.and_then(|outer| outer.earliest_expiry)),
            ttl: (granted.ttl_ms.map(Duration::from_millis)).max(outer.and_then(|outer| outer.ttl)),
            failed_release: None,
            claimed: None,
            is_lost: false,
            is_released: false,
            is_lapsing: false,
            depth: outer.map_or(1, |outer| outer.depth + 1),
            releases: 0,
        };
        match self.grant_mut(grant.actor, &grant.hold.key) {
            Some(last) => *last = grant,
            None => self.grants.push(grant),
        }
    }

    /// The earliest possible expiry of a lease requested at `sent`, as the checker computes it.
    /// Returns `None` if there is no lease, or if it is too long to represent.
    fn earliest_expiry(&self, sent: Instant, ttl_ms: Option<u64>) -> Option<Instant> {
        let ttl = Duration::from_millis(ttl_ms?);
        let margin = ttl / 100 + Duration::from_millis(5) + self.granularity;
        sent.checked_add(ttl.saturating_sub(margin))
    }

    fn progress(&mut self, call: Call, told: &WorkerEvent, at: Instant) {
        let record = &mut self[call];
        record.is_queued |= matches!(told, WorkerEvent::Queued { .. });
        record.is_at_point |= matches!(told, WorkerEvent::Point { .. });
        let (actor, key) = (record.actor, record.key.clone());
        let worker = worker_name(actor.worker());
        if let Some(event) = events::call_event(&worker, &key, self.process(actor), told) {
            self.record(event, at);
        }
    }

    fn update_grant(&mut self, worker: usize, told: &WorkerEvent, after: Instant) {
        let (key, owner, renewal) = match told {
            WorkerEvent::Renew {
                key,
                owner,
                ok,
                ttl_ms,
                ..
            } => (key, owner, Some((*ok == Some(true), *ttl_ms))),
            WorkerEvent::Lost { key, owner, .. } => (key, owner, None),
            _ => return,
        };
        let expiry = renewal.and_then(|(_, ttl_ms)| self.earliest_expiry(after, ttl_ms));
        let is_named = |grant: &&mut Grant| {
            let hold = &grant.hold;
            grant.actor.worker() == worker && hold.key == *key && hold.owner == *owner
        };
        for grant in self.grants.iter_mut().filter(is_named) {
            match renewal {
                Some((true, _)) => grant.earliest_expiry = grant.earliest_expiry.max(expiry),
                Some((false, _)) => {}
                None => grant.is_lost = true,
            }
            if let (Actor::A, Some((is_ok, _))) = (grant.actor, renewal) {
                self.renewals += 1;
                self.good_renewals += u32::from(is_ok);
            }
        }
    }

    /// Records which locks a worker claims to hold. An idle worker's empty claims are not recorded,
    /// because no check reads them and under a long lease they would fill the history.
    fn claims(&mut self, worker: usize, claims: &[Claim], pinged: Instant, at: Instant) {
        self.read_up_to[worker] = Some(pinged);
        if let Some(heard) = self.heard_at[worker].replace(at) {
            let overdue = self.time(heard + PING)..self.time(at);
            self.meter.add_silence(overdue);
        }
        for grant in self
            .grants
            .iter_mut()
            .filter(|g| g.actor.worker() == worker)
        {
            if claims.iter().any(|claim| claim.key == grant.hold.key) {
                grant.claimed = Some(pinged);
            }
        }
        if !self.keeps_claims {
            return;
        }
        let is_own = |actor: Actor| actor.worker() == worker;
        let is_active = self.open_calls().any(|call| is_own(self[call].actor))
            || self.grants.iter().any(|g| is_own(g.actor) && g.depth > 0);
        if is_active || !claims.is_empty() {
            let event = events::claims(&worker_name(worker), claims, self.stamp(pinged));
            self.record(event, at);
        }
    }

    /// Records a worker's exit. Its clients lose their locks, and their open calls end as unknown.
    fn exit(&mut self, worker: usize, how: &str, failure: Option<String>, at: Instant) {
        self.record(
            events::exit(&worker_name(worker), how, failure.is_none()),
            at,
        );
        self.has_exited[worker] = true;
        self.failure = self.failure.take().or(failure);
        for grant in &mut self.grants {
            if grant.actor.worker() == worker {
                (grant.is_lost, grant.depth, grant.failed_release) = (true, 0, None);
            }
        }
        let open: Vec<Call> = self.open_calls().collect();
        for call in open {
            if self[call].actor.worker() == worker {
                let unknown = Answer::Info(format!("{}ended", names::WORKER_GONE).into());
                self.complete(call, unknown, None, at);
            }
        }
        self.changed_at = at;
    }
}
