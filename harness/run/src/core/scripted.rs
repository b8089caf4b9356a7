//! The clients that carry out the situations and the audit. A script says what a client does next,
//! and this module turns that into an operation and remembers the response. It does no I/O.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::Refusal;
use fencepost_history::stamp::millis;
use fencepost_nemesis::schedule::Action;
use fencepost_systems::scenario::situation::Client;
use fencepost_workloads::protocol::{
    Acquire, Answer, BEFORE_STORE_WRITE, Hello, Hold, Item, Mode, Op, OpName, Renew, UNATTENDED,
    Write,
};
use foldhash::HashMap;

use super::api::Settings;
use super::clients::Clients;
use super::slot::{Role, Step};

/// The position of a client among the scripted clients.
pub(crate) type ActorId = usize;

/// An operation that a script wants an idle client to send.
#[derive(Debug)]
pub(crate) struct Request {
    pub actor: ActorId,
    pub call: Call,
}

#[derive(Debug)]
pub(crate) enum Call {
    Acquire(Wanted),
    Read(Hold),
    Write(Hold),
    /// A write that stops just before it reaches the store.
    StoppedWrite(Hold),
    /// A write that stops after this many of its requests to the worker's own store.
    InterruptedWrite {
        hold: Hold,
        requests: usize,
    },
    Renew(Hold),
    Release(Hold),
}

/// The arguments of an acquire.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub lock: Arc<str>,
    pub ttl: Duration,
    pub wait: Duration,
    pub is_shared: bool,
    /// Whether the worker must not renew the grant, if it can leave that to the script.
    pub is_unattended: bool,
}

impl Wanted {
    /// One attempt, without waiting.
    pub(crate) fn once(lock: impl Into<Arc<str>>, ttl: Duration) -> Wanted {
        Wanted {
            lock: lock.into(),
            ttl,
            wait: Duration::ZERO,
            is_shared: false,
            is_unattended: false,
        }
    }
}

/// What is known about one scripted client.
pub(crate) struct Actor {
    pub name: Client,
    slot: usize,
    /// The client's number in the worker protocol.
    number: u32,
    pub is_idle: bool,
    /// Whether its worker supports this many clients.
    pub exists: bool,
    /// Whether its worker can stop a write before it reaches the store.
    pub can_stop: bool,
    /// Whether its worker can leave the renewals of a grant to the script.
    pub can_leave_unattended: bool,
    /// How often its worker has exited.
    pub exits: u32,
    /// The response to its last operation, if there was one.
    pub response: Option<Answer>,
    /// Its last grant, which it keeps after a release or a loss.
    pub grant: Option<Hold>,
    /// The grant inside which it has acquired `grant`, if it has re-entered its lock.
    outer: Option<Hold>,
    /// Whether it has asked its worker not to renew that grant.
    pub is_unattended: bool,
    /// When that grant arrived, and the length of its lease, in nanoseconds.
    pub granted_at: i64,
    pub lease: i64,
    /// Whether it has yet to send a release for that grant.
    pub must_release: bool,
    /// Whether its worker has reported the loss of that grant.
    pub has_lost: bool,
    /// The request id of its write that has stopped.
    pub stopped_write: Option<u64>,
    /// After how many requests its open write must stop, if it must stop between them.
    interrupts_after: Option<usize>,
    ttl_ms: Option<u64>,
    last_read: Option<Item>,
}

impl Actor {
    /// The release that the client owes, if it is free to send it.
    pub(crate) fn due_release(&self) -> Option<Call> {
        let grant = self.grant.as_ref();
        let owed = grant.filter(|_| self.must_release && self.is_idle);
        owed.cloned().map(Call::Release)
    }
}

pub(crate) struct Scripted {
    cfg: Arc<Settings>,
    actors: Vec<Actor>,
    by_slot: HashMap<usize, ActorId>,
    /// The longest lease that any client was granted for any lock, in milliseconds.
    longest_lease: u64,
}

impl std::ops::Index<ActorId> for Scripted {
    type Output = Actor;

    fn index(&self, actor: ActorId) -> &Actor {
        &self.actors[actor]
    }
}

impl Scripted {
    pub(crate) fn new(cfg: Arc<Settings>, clients: &Clients) -> Scripted {
        let mut actors: Vec<Actor> = Vec::new();
        let slots = clients.iter().enumerate();
        for (slot, client) in slots.filter(|(_, client)| client.role == Role::Scripted) {
            let worker = client.worker as u32;
            let earlier = actors.iter().filter(|other| other.name.worker == worker);
            let number = earlier.count() as u32;
            actors.push(Actor {
                name: Client { worker, number },
                slot,
                number: client.client,
                is_idle: false,
                exists: true,
                can_stop: false,
                can_leave_unattended: false,
                exits: 0,
                response: None,
                grant: None,
                outer: None,
                is_unattended: false,
                granted_at: 0,
                lease: 0,
                must_release: false,
                has_lost: false,
                stopped_write: None,
                interrupts_after: None,
                ttl_ms: None,
                last_read: None,
            });
        }

        Scripted {
            cfg,
            by_slot: actors.iter().map(|actor| actor.slot).zip(0..).collect(),
            actors,
            longest_lease: 0,
        }
    }

    pub(crate) fn ids(&self) -> std::ops::Range<ActorId> {
        0..self.actors.len()
    }

    pub(crate) fn find(&self, name: Client) -> ActorId {
        let found = self.actors.iter().position(|actor| actor.name == name);
        found.expect("invariant: every client of a situation has a slot")
    }

    /// Notes which clients can send an operation now.
    pub(crate) fn refresh(&mut self, clients: &Clients) {
        for actor in &mut self.actors {
            actor.is_idle = clients[actor.slot].step == Step::Idle;
        }
    }

    /// Handles a worker's response to `init`.
    pub(crate) fn greeted(&mut self, worker: usize, hello: &Hello) {
        let has = |point: &str| hello.points.iter().any(|own| **own == *point);
        let facts = self.cfg.promised.facts();
        let is_renewed_by_worker = facts.lease && !facts.self_renewing;

        for actor in self.of_worker(worker) {
            actor.exists = actor.number < hello.clients;
            actor.can_stop = has(BEFORE_STORE_WRITE);
            actor.can_leave_unattended = is_renewed_by_worker && has(UNATTENDED);
        }
    }

    /// Forgets the grants of a worker that has exited.
    pub(crate) fn exited(&mut self, worker: usize) {
        for actor in self.of_worker(worker) {
            actor.exits += 1;
            (actor.grant, actor.outer, actor.stopped_write) = (None, None, None);
            (actor.is_idle, actor.must_release) = (false, false);
        }
    }

    /// Handles a worker's report that it has lost a grant.
    pub(crate) fn lost(&mut self, worker: usize, lock: &str, owner: &str) {
        let is_lost = |grant: &Hold| &*grant.key == lock && &*grant.owner == owner;
        for actor in self.of_worker(worker) {
            actor.has_lost |= actor.grant.as_ref().is_some_and(is_lost);
        }
    }

    fn of_worker(&mut self, worker: usize) -> impl Iterator<Item = &mut Actor> {
        let all = self.actors.iter_mut();
        all.filter(move |actor| actor.name.worker as usize == worker)
    }

    /// Returns the client's slot, the lock and the operation for a request. A write uses the value
    /// `fresh`.
    pub(crate) fn prepare(&mut self, request: Request, fresh: i64) -> (usize, Arc<str>, Op) {
        let actor = &mut self.actors[request.actor];
        (actor.is_idle, actor.response) = (false, None);
        actor.interrupts_after = match request.call {
            Call::InterruptedWrite { requests, .. } => Some(requests),
            _ => None,
        };

        let mut write = |hold: Hold, stop_at: Option<&str>| {
            let write = Write {
                hold: hold.clone(),
                value: Item::Int(fresh),
                prev: actor.last_read.replace(Item::Int(fresh)),
                name: None,
                stop_at: stop_at.map(Into::into),
            };
            (hold.key, Op::Write(write))
        };
        let (lock, op) = match request.call {
            Call::Write(hold) => write(hold, None),
            Call::StoppedWrite(hold) | Call::InterruptedWrite { hold, .. } => {
                write(hold, Some(BEFORE_STORE_WRITE))
            }
            Call::Read(hold) => (hold.key.clone(), Op::Read(hold)),
            Call::Acquire(wanted) => {
                let permits = self.cfg.semaphores.get(&*wanted.lock).copied();
                let mode = match permits {
                    Some(_) => Mode::Semaphore,
                    None if wanted.is_shared => Mode::Shared,
                    None => Mode::Exclusive,
                };
                actor.ttl_ms = self.cfg.promised.lease(wanted.ttl.as_millis() as u64);
                actor.is_unattended = wanted.is_unattended && actor.can_leave_unattended;

                let acquire = Acquire {
                    client: actor.number,
                    key: wanted.lock.clone(),
                    mode,
                    ttl_ms: actor.ttl_ms,
                    wait_ms: wanted.wait.as_millis() as u64,
                    permits,
                    unattended: actor.is_unattended,
                };
                (wanted.lock, Op::Acquire(acquire))
            }
            Call::Renew(hold) => {
                let ttl_ms = actor.ttl_ms;
                (hold.key.clone(), Op::Renew(Renew { hold, ttl_ms }))
            }
            Call::Release(hold) => {
                actor.must_release = actor.outer.is_some();
                actor.grant = actor.outer.take().or(actor.grant.take());
                (hold.key.clone(), Op::Release(hold))
            }
        };
        (actor.slot, lock, op)
    }

    /// Handles the response to any client's operation on `lock`, which was recorded at `at`.
    pub(crate) fn answered(
        &mut self,
        slot: usize,
        lock: &Arc<str>,
        op: OpName,
        answer: &Answer,
        at: i64,
    ) {
        if let Answer::Granted(granted) = answer {
            self.longest_lease = self.longest_lease.max(granted.ttl_ms.unwrap_or(0));
        }

        let Some(actor) = self.by_slot.get(&slot).map(|id| &mut self.actors[*id]) else {
            return;
        };
        match answer {
            Answer::Granted(granted) => {
                actor.outer = actor.grant.take().filter(|_| actor.must_release);
                actor.grant = Some(Hold {
                    client: actor.number,
                    key: lock.clone(),
                    owner: granted.owner.clone(),
                    fence: granted.fence,
                });
                (actor.must_release, actor.has_lost) = (true, false);
                (actor.granted_at, actor.lease) = (at, granted.ttl_ms.map_or(0, millis));
                actor.last_read = None;
            }
            Answer::Value(value) => actor.last_read = value.clone(),
            _ if op == OpName::Write => actor.stopped_write = None,
            _ => {}
        }
        actor.response = Some(answer.clone());
    }

    /// After how many requests this client's write must stop, if a situation interrupts it.
    pub(crate) fn interrupts_after(&self, slot: usize) -> Option<usize> {
        self.actors[*self.by_slot.get(&slot)?].interrupts_after
    }

    /// Notes that the write with this request id has stopped. Returns false if its client is not
    /// scripted.
    pub(crate) fn stopped(&mut self, slot: usize, id: u64) -> bool {
        let Some(actor) = self.by_slot.get(&slot) else {
            return false;
        };
        self.actors[*actor].stopped_write = Some(id);
        true
    }

    /// The action that lets the client's write continue, if it has stopped.
    pub(crate) fn resume_write(&mut self, actor: ActorId) -> Option<Action> {
        let actor = &mut self.actors[actor];
        Some(Action::Go {
            worker: actor.name.worker,
            op: actor.stopped_write.take()?,
        })
    }

    /// The longest time for which `freed-in-time` lets a lock stay taken without a holder, in
    /// nanoseconds. That check also allows for a lease that was only requested for the lock, so the
    /// lock's own grants would give too short a time.
    pub(crate) fn time_to_free(&self) -> i64 {
        let facts = self.cfg.promised.facts();
        if !facts.lease {
            return self.cfg.recovery;
        }

        let lease = self.cfg.ttl.max(Duration::from_millis(self.longest_lease));
        let delayed = lease.saturating_add(Duration::from_millis(facts.lock_delay_ms));
        (delayed.as_nanos() as f64 * self.cfg.freed_factor) as i64
    }
}

/// A client that tries one lock after another, and releases each that it gets.
pub(crate) struct Rival {
    pub actor: ActorId,
    /// The pause before each attempt, and the time for which it keeps a lock, in nanoseconds.
    every: i64,
    hold: i64,
    due: Option<i64>,
}

impl Rival {
    pub(crate) fn new(actor: ActorId, every: i64, hold: i64) -> Rival {
        Rival {
            actor,
            every,
            hold,
            due: Some(0),
        }
    }

    /// The rival's next operation, if it is due. `acquire` chooses the next attempt.
    pub(crate) fn next(
        &mut self,
        scripted: &Scripted,
        now: i64,
        acquire: impl FnOnce() -> Option<Call>,
    ) -> Option<Request> {
        let actor = &scripted[self.actor];
        if !actor.is_idle {
            return None;
        }

        let release = actor.due_release();
        let pause = if release.is_some() {
            self.hold
        } else {
            self.every
        };
        if now < *self.due.get_or_insert(now + pause) {
            return None;
        }

        // Only a holder can read a user's store, so each new holder looks for a lost write.
        let is_new_holder = matches!(actor.response, Some(Answer::Granted(_)));
        if let Some(Call::Release(hold)) = &release
            && is_new_holder
            && scripted.cfg.promised.has_own_store()
        {
            return Some(Request {
                actor: self.actor,
                call: Call::Read(hold.clone()),
            });
        }

        let call = release.or_else(acquire)?;
        self.due = None;
        Some(Request {
            actor: self.actor,
            call,
        })
    }
}

/// A holder that renews its unattended grant again and again.
pub(crate) struct Renewer {
    pub actor: ActorId,
    /// The pause before each renewal, in nanoseconds.
    every: i64,
    due: Option<i64>,
}

impl Renewer {
    pub(crate) fn new(actor: ActorId, every: i64) -> Renewer {
        let due = None;
        Renewer { actor, every, due }
    }

    /// The next renewal, if it is due. There is none once the service has ended the grant.
    pub(crate) fn next(&mut self, scripted: &Scripted, now: i64) -> Option<Request> {
        let holder = &scripted[self.actor];
        let has_ended =
            matches!(&holder.response, Some(Answer::Fail(why)) if Refusal::NotHeld.is(why));
        if has_ended || !holder.is_idle || now < *self.due.get_or_insert(now + self.every) {
            return None;
        }

        self.due = None;
        Some(Request {
            actor: self.actor,
            call: Call::Renew(holder.grant.clone()?),
        })
    }
}
