//! The history of one case, and what it says about each of its clients.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{Event, F, Stamp};
use fencepost_workloads::protocol::{Answer, Claim, Granted, Hold, Op, WorkerEvent};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::record::events::{self, worker_name};

/// A client's role in a case. A is the client under test, B and C are its rivals, and D is a holder
/// that crashes. A2, B2 and C2 are second callers in the processes of A, B and C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Actor {
    A,
    A2,
    B,
    B2,
    C,
    C2,
    D,
}

impl Actor {
    pub(super) const ALL: [Actor; 7] = {
        use Actor::*;
        [A, A2, B, B2, C, C2, D]
    };
    /// The number of clients of each worker, for `run.json`.
    pub(super) const SLOTS: [u32; 4] = [2, 2, 2, 1];

    pub(super) fn worker(self) -> usize {
        self as usize / 2
    }

    /// The actor behind a process number of the history.
    pub(super) fn of_process(process: u64) -> Actor {
        Actor::ALL[(process % Actor::ALL.len() as u64) as usize]
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// An operation that has not returned.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub f: F,
    pub key: Arc<str>,
    client: u32,
    /// The id of the request to the worker.
    pub id: u64,
    pub invoked: Instant,
}

#[derive(Clone, Debug)]
pub(super) struct Grant {
    pub hold: Hold,
    /// The client believes that it holds the lock.
    pub holds: bool,
    /// How many more releases must succeed. It exceeds 1 if the lock was re-entered.
    depth: u32,
    /// Releases that were attempted since the last one succeeded.
    releases: u32,
    /// When the lease that it was last promised is over at the latest.
    pub lease_end: Option<Instant>,
}

impl Grant {
    /// An application retries a release that failed, but not forever.
    pub(super) fn owes_release(&self) -> bool {
        self.depth > 0 && self.releases < 3
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    process: u64,
    pub call: Option<Call>,
    /// The last operation that returned, and its result.
    pub last: Option<(Call, Answer)>,
    /// Its last grant of each name, even if that has ended.
    pub grants: Arc<Vec<Grant>>,
    /// Renewals that its worker has reported, whatever their result.
    pub renewals: u32,
    /// Its write stands at the point before the store.
    pub at_point: bool,
}

pub(super) struct State {
    pub events: Vec<Event>,
    clients: [Client; Actor::ALL.len()],
    /// A worker died or broke the protocol.
    pub failure: Option<String>,
}

/// The workers write into a case's history, and its script reads from it.
pub(super) struct History {
    /// The name of the case's lock. Other names that the case uses start with it.
    pub lock: Arc<str>,
    pub origin: Instant,
    pub changed: Arc<Notify>,
    state: Mutex<State>,
}

impl Client {
    pub(super) fn grant(&self, name: &str) -> Option<&Grant> {
        self.grants.iter().find(|grant| *grant.hold.key == *name)
    }

    /// The operation that continues its cycle of acquires and releases, unless one is open.
    ///
    /// A response can arrive at any moment, so the call and the grant must be read together.
    /// Otherwise a client could be told to acquire the lock that it has just been granted.
    pub(super) fn next_operation(&self, name: &str) -> Option<F> {
        let owes = self.grant(name).is_some_and(Grant::owes_release);
        let next = if owes { F::Release } else { F::Acquire };
        self.call.is_none().then_some(next)
    }

    fn grant_mut(&mut self, name: &str) -> Option<&mut Grant> {
        let grants = Arc::make_mut(&mut self.grants);
        grants.iter_mut().find(|grant| *grant.hold.key == *name)
    }

    fn granted(&mut self, call: &Call, granted: &Granted) {
        let outer = self.grant(&call.key).filter(|grant| {
            grant.holds || (grant.releases == 0 && grant.hold.owner == granted.owner)
        });
        let grant = Grant {
            hold: Hold {
                client: call.client,
                key: call.key.clone(),
                owner: granted.owner.clone(),
                fence: granted.fence,
            },
            holds: true,
            depth: outer.map_or(1, |outer| outer.depth + 1),
            releases: 0,
            lease_end: lease_end(granted.ttl_ms),
        };
        match self.grant_mut(&call.key) {
            Some(last) => *last = grant,
            None => Arc::make_mut(&mut self.grants).push(grant),
        }
    }
}

impl State {
    pub(super) fn client(&self, actor: Actor) -> &Client {
        &self.clients[actor as usize]
    }

    /// Whether the worker has no open operation in this case, and has released all its grants.
    fn is_idle(&self, worker: usize) -> bool {
        let mut clients = self.clients[clients_of(worker)].iter();
        clients.all(|client| client.call.is_none() && client.grants.iter().all(|g| g.depth == 0))
    }
}

impl History {
    pub(super) fn new(lock: Arc<str>, changed: Arc<Notify>) -> History {
        let clients = Actor::ALL.map(|actor| Client {
            process: actor as u64,
            ..Client::default()
        });
        History {
            lock,
            origin: Instant::now(),
            changed,
            state: Mutex::new(State {
                events: Vec::new(),
                clients,
                failure: None,
            }),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Nanoseconds since the case began.
    pub(super) fn time(&self, at: Instant) -> i64 {
        at.saturating_duration_since(self.origin).as_nanos() as i64
    }

    /// A moment, with the index of the last event before it.
    pub(super) fn stamp(&self, at: Instant) -> Stamp {
        let time = self.time(at);
        let before = self.state().events.partition_point(|e| e.time <= time);
        Stamp {
            index: before.saturating_sub(1) as u64,
            time,
        }
    }

    pub(super) fn record(&self, event: Event) {
        self.record_and(event, |_| {});
    }

    fn record_and(&self, mut event: Event, update: impl FnOnce(&mut State)) {
        let mut state = self.state();
        (event.index, event.time) = (state.events.len() as u64, self.time(Instant::now()));
        state.events.push(event);
        update(&mut state);
        self.changed.notify_one();
    }

    pub(super) fn fail(&self, why: String) {
        self.state().failure.get_or_insert(why);
        self.changed.notify_one();
    }

    /// Records that an idle client is about to be sent `op`, as request `id` of its worker.
    pub(super) fn invoke(&self, actor: Actor, client: u32, op: &Op, id: u64) {
        let process = self.state().client(actor).process;
        let event = events::invocation(actor.worker(), process, op, None);
        let (Some(event), Some(f)) = (event, events::operation(op.name())) else {
            return;
        };
        let call = Call {
            f,
            key: event.key.clone().unwrap_or_default(),
            client,
            id,
            invoked: Instant::now(),
        };
        self.record_and(event, |state| {
            let client = &mut state.clients[actor as usize];
            if let Some(grant) = client.grant_mut(&call.key).filter(|_| f == F::Release) {
                grant.holds &= grant.depth > 1;
                grant.releases += 1;
            }
            client.call = Some(call);
        });
    }

    /// Records the result of a client's open operation.
    pub(super) fn complete(&self, actor: Actor, answer: Answer, after: Option<Instant>) {
        let Client { process, call, .. } = self.state().client(actor).clone();
        let Some(call) = call else { return };
        let after = after.map(|at| self.stamp(at));
        let event = events::completion(process, call.f, &call.key, &answer, after);
        self.record_and(event, |state| {
            let client = &mut state.clients[actor as usize];
            match &answer {
                Answer::Granted(granted) => client.granted(&call, granted),
                Answer::Released { .. } => {
                    if let Some(grant) = client.grant_mut(&call.key) {
                        (grant.depth, grant.releases) = (grant.depth.saturating_sub(1), 0);
                    }
                }
                // After an unknown outcome a client continues as a new process.
                Answer::Info(_) => client.process += Actor::ALL.len() as u64,
                _ => {}
            }
            (client.call, client.at_point) = (None, false);
            client.last = Some((call, answer));
        });
    }

    /// Records a worker's renewal or loss if it concerns this case. `output_empty` is the last
    /// moment at which the worker had not reported it yet.
    pub(super) fn grant_event(
        &self,
        worker: usize,
        told: &WorkerEvent,
        after: Instant,
        output_empty: Option<Instant>,
    ) {
        let (WorkerEvent::Renew { key, owner, .. } | WorkerEvent::Lost { key, owner, .. }) = told
        else {
            return;
        };
        if !key.starts_with(&*self.lock) {
            return;
        }
        let (after, empty) = (self.stamp(after), output_empty.map(|at| self.stamp(at)));
        let Some(event) = events::grant_event(&worker_name(worker), told, after, empty) else {
            return;
        };
        self.record_and(event, |state| {
            for client in &mut state.clients[clients_of(worker)] {
                let Some(grant) = client.grant_mut(key).filter(|g| g.hold.owner == *owner) else {
                    continue;
                };
                match told {
                    WorkerEvent::Renew { ok, ttl_ms, .. } => {
                        if *ok == Some(true) {
                            grant.lease_end = lease_end(*ttl_ms).or(grant.lease_end);
                        }
                        client.renewals += 1;
                    }
                    _ => grant.holds = false,
                }
            }
        });
    }

    /// Records an event about a client's open operation.
    pub(super) fn call_event(&self, actor: Actor, told: &WorkerEvent) {
        let Client { process, call, .. } = self.state().client(actor).clone();
        let worker = worker_name(actor.worker());
        if let Some(event) = call.and_then(|c| events::call_event(&worker, &c.key, process, told)) {
            let at_point = matches!(told, WorkerEvent::Point { .. });
            self.record_and(event, |state| {
                state.clients[actor as usize].at_point |= at_point
            });
        }
    }

    /// Records that a client's write may continue from its point.
    pub(super) fn go(&self, actor: Actor, point: &str) {
        let process = self.state().client(actor).process;
        let worker = worker_name(actor.worker());
        self.record(events::point(
            &worker,
            &self.lock,
            &point.into(),
            process,
            true,
        ));
    }

    /// Records those of a worker's claims that concern this case. An idle worker's empty claims
    /// are left out: no check reads them, and under a long lease they would be most of the history.
    pub(super) fn claims(&self, worker: usize, claims: &[Claim], pinged: Instant) {
        let mut claims = claims.to_vec();
        claims.retain(|claim| claim.key.starts_with(&*self.lock));
        if claims.is_empty() && self.state().is_idle(worker) {
            // A script may be waiting for this response to a ping.
            return self.changed.notify_one();
        }
        self.record(events::claims(
            &worker_name(worker),
            &claims,
            self.stamp(pinged),
        ));
    }

    /// Records the end of a worker, whose clients then hold nothing.
    pub(super) fn exit(&self, worker: usize, how: &str, expected: bool) {
        self.record_and(events::exit(&worker_name(worker), how, expected), |state| {
            for client in &mut state.clients[clients_of(worker)] {
                client.grants = Arc::default();
            }
        });
    }
}

/// The positions of a worker's clients in [`Actor::ALL`]. D's worker has only one.
fn clients_of(worker: usize) -> Range<usize> {
    let position = |worker: usize| (2 * worker).min(Actor::ALL.len());
    position(worker)..position(worker + 1)
}

/// The end of a lease that starts now. A lease too long to represent never ends.
fn lease_end(ttl_ms: Option<u64>) -> Option<Instant> {
    Instant::now().checked_add(Duration::from_millis(ttl_ms?))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Whether a response to a ping of B's worker is recorded. It must wake the script in any case.
    fn is_recorded(history: &History, claims: &[Claim]) -> bool {
        let before = history.state().events.len();
        history.changed.notified().now_or_never();
        history.claims(Actor::B.worker(), claims, Instant::now());
        assert!(history.changed.notified().now_or_never().is_some());
        history.state().events.len() > before
    }

    #[test]
    fn a_client_has_no_next_operation_until_its_call_returns() {
        let history = History::new("lock".into(), Arc::default());
        let next = || history.state().client(Actor::A).next_operation("lock");
        let granted = Answer::Granted(Granted {
            owner: "a".into(),
            fence: None,
            ttl_ms: None,
            after: None,
        });
        let released = Answer::Released { held: None };
        for (f, answer) in [(F::Acquire, granted), (F::Release, released)] {
            assert_eq!(next(), Some(f));
            history.state().clients[Actor::A as usize].call = Some(Call {
                f,
                key: "lock".into(),
                client: 0,
                id: 1,
                invoked: Instant::now(),
            });
            assert_eq!(next(), None);
            history.complete(Actor::A, answer, None);
        }
        assert_eq!(next(), Some(F::Acquire));
    }

    #[test]
    fn only_the_empty_claims_of_an_idle_worker_are_left_out() {
        let history = History::new("lock".into(), Arc::default());
        let claim = |key: &str| Claim {
            key: key.into(),
            owner: "b".into(),
            fence: None,
        };
        let call = |f| {
            history.state().clients[Actor::B2 as usize].call = Some(Call {
                f,
                key: "lock".into(),
                client: 1,
                id: 1,
                invoked: Instant::now(),
            });
        };
        assert!(!is_recorded(&history, &[claim("of-another-case")]));
        assert!(is_recorded(&history, &[claim("lock")]));

        call(F::Acquire);
        assert!(is_recorded(&history, &[]));
        let granted = Granted {
            owner: "b".into(),
            fence: None,
            ttl_ms: None,
            after: None,
        };
        history.complete(Actor::B2, Answer::Granted(granted), None);
        assert!(is_recorded(&history, &[]));

        call(F::Release);
        history.complete(Actor::B2, Answer::Released { held: None }, None);
        assert!(!is_recorded(&history, &[]));
    }
}
