//! Runs a scenario's situations, one round after another (docs/reference/situations.md).
//! It does no I/O: it looks at the scripted clients, and returns what must be sent, injected or
//! recorded.
//!
//! A step that does not get its evidence in time ends its situation with a gap. However a situation
//! ends, its faults are healed and its locks are released before the next round begins.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use fencepost_history::body::FaultStatus;
use fencepost_history::{Milestone, SituationEnd};
use fencepost_nemesis::env::LeaderClaims;
use fencepost_nemesis::schedule::{Action, Span};
use fencepost_nemesis::{Order, ProcId, Report};
use fencepost_systems::scenario::longest;
use fencepost_systems::scenario::situation::{Client, Situation, Step};
use fencepost_workloads::protocol::{Answer, BEFORE_STORE_WRITE, Hold};

use super::api::Settings;
use super::scripted::{ActorId, Call, Renewer, Request, Rival, Scripted, Wanted};
use super::warm_up::is_served;

/// The pause before an acquire is tried again, in nanoseconds.
const RETRY: i64 = 50_000_000;
/// How often a fault is injected before its failure is a gap.
const INJECTIONS: u32 = 3;
/// How many times the usual limit an election may take. A server that the last situation restarted
/// may still be joining, and ZooKeeper then notices a lost leader only after its `initLimit`.
const ELECTION_FACTOR: i64 = 3;
/// The time limit for injecting or healing a fault, in nanoseconds.
const FAULT_TIME: i64 = 90_000_000_000;
/// The most requests of one write after which a situation stops it. Each takes a lease.
const MAX_INTERRUPTIONS: usize = 16;

/// What the event loop must do for a situation.
pub(crate) enum Effect {
    Request(Request),
    Act(Action),
    Record(Milestone),
}

pub(crate) struct Situations {
    /// The situations that have not begun, in the order of their rounds.
    waiting: VecDeque<Situation>,
    running: Vec<Running>,
    shared: Shared,
}

/// What all situations use.
struct Shared {
    cfg: Arc<Settings>,
    /// The servers that claimed to lead when they were last asked.
    leaders: Vec<ProcId>,
    /// The number of faults that situations have ordered.
    orders: u64,
}

impl Shared {
    fn nanos(&self, span: &Span) -> i64 {
        longest(span, self.cfg.ttl).as_nanos() as i64
    }
}

impl Situations {
    pub(crate) fn new(cfg: Arc<Settings>) -> Situations {
        let mut waiting = cfg.situations.clone();
        waiting.sort_by_key(|situation| situation.round);
        Situations {
            waiting: waiting.into(),
            running: Vec::new(),
            shared: Shared {
                cfg,
                leaders: Vec::new(),
                orders: 0,
            },
        }
    }

    pub(crate) fn are_over(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Whether the load must begin no new cycles.
    pub(crate) fn want_silence(&self) -> bool {
        self.running.iter().any(|running| running.is_silent)
    }

    /// The next moment for which a step waits.
    pub(crate) fn due(&self, now: i64) -> Option<i64> {
        let moments = self.running.iter().map(|each| each.attempt.not_before);
        moments.filter(|moment| *moment > now).min()
    }

    /// The next thing to do, if there is one now.
    pub(crate) fn next(&mut self, scripted: &mut Scripted, now: i64) -> Option<Effect> {
        let promised = &self.shared.cfg.promised;
        let is_unfit = |next: &mut Situation| next.needs.is_some_and(|it| !promised.offers(it));
        while self.waiting.pop_front_if(is_unfit).is_some() {}

        let round = self.running.first().map(|running| running.situation.round);
        let is_due = |next: &mut Situation| round.is_none_or(|round| round == next.round);
        if let Some(situation) = self.waiting.pop_front_if(is_due) {
            let name = situation.name.as_str().into();
            self.running
                .push(Running::new(situation, &self.shared, scripted, now));
            return Some(Effect::Record(Milestone::SituationBegan { name }));
        }

        let (index, effect) =
            (self.running.iter_mut().enumerate()).find_map(|(index, running)| {
                Some((index, running.next(&mut self.shared, scripted, now)?))
            })?;
        if matches!(effect, Effect::Record(Milestone::SituationEnded { .. })) {
            self.running.remove(index);
        }
        Some(effect)
    }

    /// Ends all situations at once, because the run is ending. Returns the actions that undo them.
    pub(crate) fn abort(&mut self, scripted: &mut Scripted) -> Vec<Action> {
        self.waiting.clear();

        let mut actions = Vec::new();
        for running in self.running.drain(..) {
            let actors = running.actors.iter();
            actions.extend(actors.filter_map(|actor| scripted.resume_write(*actor)));
            let faults = running.faults.iter().rev();
            let unhealed = faults.filter(|fault| fault.state != FaultState::Healing);
            actions.extend(unhealed.map(Fault::heal));
        }
        actions
    }

    pub(crate) fn observe_leaders(&mut self, claims: LeaderClaims) {
        self.shared.leaders = claims.claimants;
        self.shared.leaders.extend(claims.leader);
    }

    /// Handles a finished injection or heal. `holds` is true if the fault now needs healing.
    pub(crate) fn reported(&mut self, report: &Report, holds: bool) {
        if !report.installs() {
            return self.healed(&report.id);
        }

        let mut faults = self.running.iter_mut().flat_map(|each| &mut each.faults);
        if let Some(fault) = faults.find(|fault| fault.id == report.id) {
            fault.targets = report.targets.clone();
            fault.state = if report.status == FaultStatus::Installed {
                FaultState::Active
            } else {
                let why = report.reason.as_ref().map(ToString::to_string);
                FaultState::Failed {
                    why: why.unwrap_or_else(|| "it was not verified".into()),
                    holds,
                }
            };
        }
    }

    pub(crate) fn healed(&mut self, id: &str) {
        for running in &mut self.running {
            running.faults.retain(|fault| fault.id != id);
        }
    }
}

/// A fault that a situation has ordered, and that is not healed yet.
struct Fault {
    id: String,
    name: String,
    targets: Vec<ProcId>,
    state: FaultState,
}

#[derive(PartialEq, Eq)]
enum FaultState {
    Injecting,
    Active,
    /// It did not provably take effect. If it `holds`, it must still be healed.
    Failed {
        why: String,
        holds: bool,
    },
    Healing,
}

impl Fault {
    fn heal(&self) -> Action {
        Action::Heal {
            id: self.id.clone(),
            why: "its situation is done with it".into(),
        }
    }
}

/// A rival of a `contend` step.
struct Contender {
    rival: Rival,
    locks: VecDeque<Arc<str>>,
    /// The lock of its last attempt, until the response has been noted.
    trying: Option<Arc<str>>,
    /// How often its worker had exited when it began.
    exits: u32,
}

/// How far the current step has got.
#[derive(Default)]
struct Attempt {
    began: i64,
    /// The number of operations or injections that the step has sent.
    sent: u32,
    /// Whether the step has yet to see the result of the last one.
    is_open: bool,
    not_before: i64,
    /// The last error, for the reason of a gap.
    error: Option<String>,
    /// The locks that a contender was granted or refused during the step.
    tried: BTreeSet<Arc<str>>,
}

/// The result of looking at the current step.
enum Poll {
    Done,
    /// The step is done once the event loop has carried this out.
    DoneAfter(Effect),
    /// The step goes on after the event loop has carried this out.
    Needs(Effect),
    Pending,
    End(SituationEnd),
}

struct Running {
    situation: Situation,
    actors: BTreeSet<ActorId>,
    /// The position of the current step.
    position: usize,
    attempt: Attempt,
    contenders: Vec<Contender>,
    renewers: Vec<Renewer>,
    is_silent: bool,
    /// The locks that a contender has been granted since the last injection.
    taken: BTreeSet<Arc<str>>,
    faults: Vec<Fault>,
    /// The number of the request after which `interrupt-write` stops its write.
    interrupted_request: usize,
    /// The client whose write has stopped there.
    interrupted: Option<Client>,
    /// How the situation ends, once that is known. It then only cleans up.
    end: Option<SituationEnd>,
}

impl Running {
    fn new(situation: Situation, shared: &Shared, scripted: &Scripted, now: i64) -> Running {
        let clients = situation.steps.iter().filter_map(Step::client);
        let actors: BTreeSet<ActorId> = clients.map(|client| scripted.find(client)).collect();

        let is_impossible_renewal = |step: &Step| match step {
            Step::RenewAt { client, .. } => !scripted[scripted.find(*client)].can_leave_unattended,
            _ => false,
        };
        let missing = actors.iter().find(|actor| !scripted[**actor].exists);
        let end = if situation.needs_lease && !shared.cfg.promised.facts().lease {
            Some(SituationEnd::NotApplicable("the lock has no lease".into()))
        } else if situation.steps.iter().any(is_impossible_renewal) {
            Some(SituationEnd::NotApplicable(
                "only the worker decides when a lease is renewed".into(),
            ))
        } else {
            missing.map(|actor| {
                let worker = scripted[*actor].name.worker;
                gap(format!(
                    "worker {worker} supports too few clients; raise `clients` in its response to `init`"
                ))
            })
        };

        Running {
            situation,
            actors,
            position: 0,
            attempt: Attempt {
                began: now,
                ..Attempt::default()
            },
            contenders: Vec::new(),
            renewers: Vec::new(),
            is_silent: false,
            taken: BTreeSet::new(),
            faults: Vec::new(),
            interrupted_request: 1,
            interrupted: None,
            end,
        }
    }

    fn next(&mut self, shared: &mut Shared, scripted: &mut Scripted, now: i64) -> Option<Effect> {
        while self.end.is_none() {
            let request = (self.contend(shared, scripted, now))
                .or_else(|| (self.renewers.iter_mut()).find_map(|own| own.next(scripted, now)))
                .or_else(|| self.release_after_loss(scripted));
            if let Some(request) = request {
                return Some(Effect::Request(request));
            }
            let Some(step) = self.situation.steps.get(self.position).cloned() else {
                self.end = Some(SituationEnd::Reached);
                break;
            };

            let effect = match self.poll(&step, shared, scripted, now) {
                Poll::Needs(effect) => return Some(effect),
                Poll::Pending
                    if now - self.attempt.began <= time_limit(&step, shared, scripted) =>
                {
                    return None;
                }
                Poll::Pending => {
                    self.end = Some(self.timed_out(&step, now));
                    None
                }
                Poll::End(end) => {
                    self.end = Some(end);
                    None
                }
                Poll::Done => None,
                Poll::DoneAfter(effect) => Some(effect),
            };

            self.position += 1;
            self.attempt = Attempt {
                began: now,
                ..Attempt::default()
            };
            if effect.is_some() {
                return effect;
            }
        }

        self.clean_up(shared, scripted, now)
    }

    /// Notes the contenders' responses, and returns the next operation that is due.
    fn contend(&mut self, shared: &Shared, scripted: &Scripted, now: i64) -> Option<Request> {
        self.contenders
            .retain(|contender| scripted[contender.rival.actor].exits == contender.exits);

        self.contenders.iter_mut().find_map(|contender| {
            let actor = &scripted[contender.rival.actor];
            if let Some(lock) = contender.trying.take_if(|_| actor.is_idle) {
                if matches!(actor.response, Some(Answer::Granted(_))) {
                    self.taken.insert(lock.clone());
                }
                if actor.response.as_ref().is_some_and(is_served) {
                    self.attempt.tried.insert(lock);
                }
            }

            contender.rival.next(scripted, now, || {
                contender.trying = contender.locks.front().cloned();
                contender.locks.rotate_left(1);
                let lock = contender.trying.clone()?;
                Some(Call::Acquire(Wanted::once(lock, shared.cfg.ttl)))
            })
        })
    }

    /// The release by a holder that has reported a loss, and that no later step uses. A loss can be
    /// a precaution, after which a live session keeps the lock until its holder releases it.
    fn release_after_loss(&self, scripted: &Scripted) -> Option<Request> {
        let later_steps = &self.situation.steps[self.position..];
        let is_needed = |name| later_steps.iter().any(|step| step.client() == Some(name));

        self.actors.iter().find_map(|&actor| {
            let holder = &scripted[actor];
            if !holder.has_lost || is_needed(holder.name) {
                return None;
            }
            let call = holder.due_release()?;
            Some(Request { actor, call })
        })
    }

    fn poll(
        &mut self,
        step: &Step,
        shared: &mut Shared,
        scripted: &mut Scripted,
        now: i64,
    ) -> Poll {
        let usual_ttl = shared.cfg.ttl;
        match step {
            Step::Acquire {
                client,
                lock,
                ttl,
                unattended,
                shared: is_shared,
            } => {
                let ttl = ttl
                    .as_ref()
                    .map_or(usual_ttl, |own| longest(own, usual_ttl));
                let wanted = Wanted {
                    is_shared: *is_shared,
                    is_unattended: *unattended,
                    ..Wanted::once(lock.as_str(), ttl)
                };
                let is_granted = |answer: &Answer| matches!(answer, Answer::Granted(_));
                self.acquire(scripted, *client, Call::Acquire(wanted), is_granted, now)
            }
            Step::Reenter { client } => {
                let is_unattended = scripted[scripted.find(*client)].is_unattended;
                self.call(scripted, *client, |hold| {
                    Call::Acquire(Wanted {
                        is_unattended,
                        ..Wanted::once(hold.key, usual_ttl)
                    })
                })
            }
            Step::StartWait { client, lock, time } => {
                let wanted = Wanted {
                    wait: longest(time, usual_ttl),
                    ..Wanted::once(lock.as_str(), usual_ttl)
                };
                match self.acquire(scripted, *client, Call::Acquire(wanted), is_served, now) {
                    Poll::Needs(acquire) if self.attempt.is_open => Poll::DoneAfter(acquire),
                    other => other,
                }
            }
            Step::Try { client, lock } => {
                let actor = scripted.find(*client);
                let call = Call::Acquire(Wanted::once(lock.as_str(), usual_ttl));
                match self.acquire(scripted, *client, call, is_served, now) {
                    Poll::Done => (scripted[actor].due_release()).map_or(Poll::Done, |call| {
                        Poll::DoneAfter(Effect::Request(Request { actor, call }))
                    }),
                    other => other,
                }
            }
            Step::Contend {
                client,
                locks,
                every,
                hold,
            } => {
                let actor = scripted.find(*client);
                self.contenders.push(Contender {
                    rival: Rival::new(actor, shared.nanos(every), shared.nanos(hold)),
                    locks: locks.iter().map(|lock| lock.as_str().into()).collect(),
                    trying: None,
                    exits: scripted[actor].exits,
                });
                Poll::Done
            }
            // Only a lease makes the service give up a holder that it cannot reach.
            Step::AwaitGrant { lock } => {
                done_if(self.taken.contains(lock.as_str()) || !shared.cfg.promised.facts().lease)
            }
            Step::AwaitTries { locks } => {
                let tried = &self.attempt.tried;
                done_if(locks.iter().all(|lock| tried.contains(lock.as_str())))
            }
            Step::Read { client } => self.use_store(scripted, *client, Call::Read),
            Step::Write { client } => self.use_store(scripted, *client, Call::Write),
            Step::StartWrite { client } => {
                let actor = &scripted[scripted.find(*client)];
                if actor.stopped_write.is_some() || !actor.can_stop {
                    return Poll::Done;
                }
                self.use_store(scripted, *client, Call::StoppedWrite)
            }
            Step::InterruptWrite { client } => self.interrupt_write(scripted, *client),
            Step::TryUpdate { time, .. } if now - self.attempt.began >= shared.nanos(time) => {
                Poll::Done
            }
            Step::TryUpdate { client, .. } => self.update(scripted, *client),
            Step::ResumeWrite { client } => match scripted.resume_write(scripted.find(*client)) {
                Some(action) => Poll::DoneAfter(Effect::Act(action)),
                None if self.interrupted == Some(*client) => Poll::End(gap(format!(
                    "the write of client {client} ended while it was stopped"
                ))),
                // This worker cannot stop a write, so the write begins only now.
                None => self.start(scripted, *client, Call::Write),
            },
            Step::Renew { client } => self.call(scripted, *client, Call::Renew),
            Step::Release { client } => self.call(scripted, *client, Call::Release),
            Step::StartRenew { client } => self.start(scripted, *client, Call::Renew),
            Step::RenewAt { client, age } => {
                let holder = &scripted[scripted.find(*client)];
                let wait = (holder.lease as f64 * age) as i64;
                self.attempt.not_before = holder.granted_at.saturating_add(wait);
                if now < self.attempt.not_before {
                    return Poll::Pending;
                }
                self.start(scripted, *client, Call::Renew)
            }
            Step::KeepRenewing { client, every } => {
                // Otherwise the worker renews the grant, and two renewals at once could conflict.
                let actor = scripted.find(*client);
                if scripted[actor].can_leave_unattended {
                    self.renewers.push(Renewer::new(actor, shared.nanos(every)));
                }
                Poll::Done
            }
            Step::StartRelease { client } => self.start(scripted, *client, Call::Release),
            Step::AwaitResponse { client } => done_if(scripted[scripted.find(*client)].is_idle),
            Step::Inject {
                fault,
                target,
                params,
            } => {
                let order = Order {
                    fault: fault.clone(),
                    targets: target.clone(),
                    params: params.clone(),
                    ..Order::default()
                };
                self.inject(order, shared)
            }
            Step::AwaitLeader {} => {
                let targets = || self.faults.iter().flat_map(|fault| &fault.targets);
                done_if((shared.leaders.iter()).any(|leader| targets().all(|hit| hit != leader)))
            }
            Step::Heal { fault } => self.heal(fault.as_deref()),
            Step::Silence {} => {
                self.is_silent = true;
                Poll::Done
            }
            Step::Wait { time } => done_if(now - self.attempt.began >= shared.nanos(time)),
        }
    }

    /// Tries a lock until the response is `wanted`.
    fn acquire(
        &mut self,
        scripted: &Scripted,
        client: Client,
        acquire: Call,
        wanted: fn(&Answer) -> bool,
        now: i64,
    ) -> Poll {
        let (actor, attempt) = (scripted.find(client), &mut self.attempt);
        if !scripted[actor].is_idle {
            return Poll::Pending;
        }

        if std::mem::take(&mut attempt.is_open) {
            let response = scripted[actor].response.as_ref();
            if response.is_some_and(wanted) {
                return Poll::Done;
            }
            attempt.error = Some(error_of(response));
            attempt.not_before = now + RETRY;
        }
        if now < attempt.not_before {
            return Poll::Pending;
        }

        // A client has one grant at a time, so it first releases an earlier one.
        let release = scripted[actor].due_release();
        attempt.is_open = release.is_none();
        let call = release.unwrap_or(acquire);
        Poll::Needs(Effect::Request(Request { actor, call }))
    }

    /// Sends one operation under the client's grant. The step is done whatever the response is.
    fn call(
        &mut self,
        scripted: &Scripted,
        client: Client,
        call: impl FnOnce(Hold) -> Call,
    ) -> Poll {
        let actor = scripted.find(client);
        let Some(grant) = scripted[actor].grant.clone() else {
            return Poll::End(gap(format!("the worker of client {client} has exited")));
        };
        if !scripted[actor].is_idle {
            return Poll::Pending;
        }
        if self.attempt.is_open {
            return Poll::Done;
        }

        self.attempt.is_open = true;
        let call = call(grant);
        Poll::Needs(Effect::Request(Request { actor, call }))
    }

    /// Like [`Running::call`], but the step is done as soon as the operation is sent.
    fn start(&mut self, scripted: &Scripted, client: Client, call: fn(Hold) -> Call) -> Poll {
        match self.call(scripted, client, call) {
            Poll::Needs(request) => Poll::DoneAfter(request),
            other => other,
        }
    }

    /// Like [`Running::call`], for an operation that the store must accept.
    fn use_store(
        &mut self,
        scripted: &Scripted,
        client: Client,
        call: impl FnOnce(Hold) -> Call,
    ) -> Poll {
        let response = scripted[scripted.find(client)].response.as_ref();
        match self.call(scripted, client, call) {
            Poll::Done if !matches!(response, Some(Answer::Value(_) | Answer::Done)) => {
                let error = error_of(response);
                Poll::End(gap(format!(
                    "client {client} could not use the store: {error}"
                )))
            }
            other => other,
        }
    }

    /// Begins a write, and waits until it has stopped between its requests. If it ends instead,
    /// the situation has already stopped it after each of them.
    fn interrupt_write(&mut self, scripted: &Scripted, client: Client) -> Poll {
        let (writer, requests) = (&scripted[scripted.find(client)], self.interrupted_request);
        if !writer.can_stop {
            return Poll::End(gap(format!(
                "the worker has no point `{BEFORE_STORE_WRITE}`; add it, or use a worker kit"
            )));
        }

        if writer.stopped_write.is_some() {
            if requests > MAX_INTERRUPTIONS {
                return Poll::End(gap(format!(
                    "the write has more than {MAX_INTERRUPTIONS} requests, and only those were interrupted"
                )));
            }
            self.interrupted = Some(client);
            return Poll::Done;
        }

        let write = |hold| Call::InterruptedWrite { hold, requests };
        match self.use_store(scripted, client, write) {
            Poll::Done if requests == 1 => Poll::End(gap(
                "no request with the lock's name reached the store's address, so no pause could strike inside the write".into(),
            )),
            Poll::Done => Poll::End(SituationEnd::Reached),
            other => other,
        }
    }

    /// Reads the store, and writes to it if the read has succeeded.
    fn update(&mut self, scripted: &Scripted, client: Client) -> Poll {
        let holder = &scripted[scripted.find(client)];
        let has_value = holder.is_idle && matches!(holder.response, Some(Answer::Value(_)));
        if self.attempt.is_open && has_value {
            self.attempt.is_open = false;
            return self.call(scripted, client, Call::Write);
        }
        self.call(scripted, client, Call::Read)
    }

    /// Injects a fault. If it does not provably take effect, it is healed and injected again.
    fn inject(&mut self, mut order: Order, shared: &mut Shared) -> Poll {
        if self.attempt.is_open {
            let Some(fault) = self.faults.last_mut() else {
                return Poll::Pending;
            };
            let FaultState::Failed { why, holds } = &fault.state else {
                return done_if(fault.state == FaultState::Active);
            };

            (self.attempt.error, self.attempt.is_open) = (Some(why.clone()), false);
            if *holds {
                fault.state = FaultState::Healing;
                return Poll::Needs(Effect::Act(fault.heal()));
            }
            self.faults.pop();
        }

        if (self.faults.iter()).any(|fault| fault.state == FaultState::Healing) {
            return Poll::Pending;
        }
        if self.attempt.sent >= INJECTIONS {
            let why = self.attempt.error.take().unwrap_or_default();
            return Poll::End(gap(format!(
                "its {} fault did not take effect: {why}",
                order.fault
            )));
        }

        shared.orders += 1;
        order.id = format!("s{}", shared.orders);
        order.draw = shared.cfg.seed.wrapping_add(shared.orders);
        self.faults.push(Fault {
            id: order.id.clone(),
            name: order.fault.clone(),
            targets: Vec::new(),
            state: FaultState::Injecting,
        });
        self.taken.clear();
        self.attempt.sent += 1;
        self.attempt.is_open = true;
        Poll::Needs(Effect::Act(Action::Install { order }))
    }

    /// Heals the faults of this name, or all faults, one at a time and the latest first.
    fn heal(&mut self, name: Option<&str>) -> Poll {
        let mut faults = self.faults.iter_mut();
        match faults.rfind(|fault| name.is_none_or(|name| name == fault.name)) {
            None => Poll::Done,
            Some(fault) if matches!(fault.state, FaultState::Injecting | FaultState::Healing) => {
                Poll::Pending
            }
            Some(fault) => {
                fault.state = FaultState::Healing;
                Poll::Needs(Effect::Act(fault.heal()))
            }
        }
    }

    fn timed_out(&self, step: &Step, now: i64) -> SituationEnd {
        let within = format!("within {:.0} s", (now - self.attempt.began) as f64 / 1e9);
        let last = (self.attempt.error.as_ref()).map_or_else(String::new, |error| {
            format!("; the last response was: {error}")
        });

        gap(match step {
            Step::Acquire { lock, .. } => format!("lock {lock:?} was not granted {within}{last}"),
            Step::Try { lock, .. } => {
                format!("lock {lock:?} was neither granted nor busy {within}{last}")
            }
            Step::AwaitGrant { lock } => format!("no rival was granted lock {lock:?} {within}"),
            Step::AwaitTries { .. } => {
                format!("the rivals did not get a response for every lock {within}")
            }
            Step::AwaitLeader {} => format!(
                "no other server became the leader {within}; if a failover takes longer, set `ready.recovery` in a system file"
            ),
            _ => format!("step {} did not finish {within}", self.position + 1),
        })
    }

    /// Undoes what the situation has left behind. It then records its end, or begins it again to
    /// interrupt its write one request later.
    fn clean_up(
        &mut self,
        shared: &mut Shared,
        scripted: &mut Scripted,
        now: i64,
    ) -> Option<Effect> {
        let mut actors = self.actors.iter();
        if let Some(action) = actors.find_map(|actor| scripted.resume_write(*actor)) {
            return Some(Effect::Act(action));
        }

        let lasted = now - self.attempt.began;
        match self.heal(None) {
            Poll::Needs(effect) => return Some(effect),
            Poll::Pending if lasted < FAULT_TIME => return None,
            _ => {}
        }

        for &actor in &self.actors {
            if let Some(call) = scripted[actor].due_release() {
                return Some(Effect::Request(Request { actor, call }));
            }
        }
        let is_busy = |actor: &ActorId| scripted[*actor].exists && !scripted[*actor].is_idle;
        if self.actors.iter().any(is_busy) && lasted < shared.cfg.patience() {
            return None;
        }

        if self.interrupted.is_some() && self.end == Some(SituationEnd::Reached) {
            *self = Running {
                interrupted_request: self.interrupted_request + 1,
                ..Running::new(self.situation.clone(), shared, scripted, now)
            };
            return self.next(shared, scripted, now);
        }

        Some(Effect::Record(Milestone::SituationEnded {
            name: self.situation.name.as_str().into(),
            end: self.end.clone()?,
        }))
    }
}

/// How long a step may take, in nanoseconds.
fn time_limit(step: &Step, shared: &Shared, scripted: &Scripted) -> i64 {
    let cfg = &shared.cfg;
    match step {
        // The attempts must go on beyond the deadline of `freed-in-time`, to prove a stuck lock.
        Step::Acquire { .. } | Step::AwaitGrant { .. } => {
            (cfg.recovery + cfg.first_grant()).saturating_add(scripted.time_to_free())
        }
        // This service may never elect another leader, so every run would wait for the whole limit.
        Step::AwaitLeader {} if cfg.promised.facts().asynchronous => {
            cfg.recovery + cfg.first_grant()
        }
        Step::AwaitLeader {} => (cfg.recovery + cfg.first_grant()).saturating_mul(ELECTION_FACTOR),
        Step::Inject { .. } | Step::Heal { .. } => FAULT_TIME,
        Step::Wait { .. } | Step::TryUpdate { .. } => i64::MAX,
        Step::RenewAt { client, age } => {
            let wait = scripted[scripted.find(*client)].lease as f64 * age;
            (cfg.recovery + cfg.patience()).saturating_add(wait as i64)
        }
        _ => cfg.recovery + cfg.patience(),
    }
}

fn done_if(condition: bool) -> Poll {
    if condition { Poll::Done } else { Poll::Pending }
}

fn gap(reason: String) -> SituationEnd {
    SituationEnd::Gap(reason.into())
}

fn error_of(response: Option<&Answer>) -> String {
    match response {
        Some(Answer::Fail(error) | Answer::Info(error)) => error.to_string(),
        _ => "no response".into(),
    }
}
