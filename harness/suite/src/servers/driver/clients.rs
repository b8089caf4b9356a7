//! Lets the concurrent tasks of a server case use its clients. They share the case's [`Recorder`],
//! and each method here sends one kind of request through it and waits for the response.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use fencepost_history::{Event, FaultKind, Mode};
use fencepost_nemesis::ProcId;
use fencepost_workloads::protocol::{Answer, Item};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

use crate::lock::{Actor, Lock, SLACK};
use crate::workers::proof::{Proved, Stop};
use crate::workers::recorder::{Call, Grant, Outcome, Recorder, Request};
use crate::workers::{describe_processes, now};

/// How often a condition is checked if no response signals it.
const POLL: Duration = Duration::from_millis(10);

/// A client's grant of one lock. That client takes no other lock until it has released this one.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub actor: Actor,
    pub key: Arc<str>,
}

/// Which client makes an acquire.
#[derive(Clone, Copy)]
pub(super) enum Caller {
    This(Actor),
    /// An idle client of this worker that holds no lock, and requests the lease `ttl`.
    Free {
        worker: usize,
        ttl: Option<Duration>,
    },
    /// Like `Free`, but the acquire is skipped if another client of this worker is in a call on the
    /// lock. Calls that a fault blocks then cannot use up the worker's clients.
    Sole {
        worker: usize,
        ttl: Option<Duration>,
    },
}

pub(super) enum Attempt {
    Granted(Held),
    Refused,
    Failed,
    /// The worker had no free client, or was already trying this lock.
    Skipped,
}

impl Attempt {
    pub(super) fn held(self) -> Option<Held> {
        match self {
            Attempt::Granted(held) => Some(held),
            _ => None,
        }
    }
}

pub(super) struct Clients {
    recorder: Mutex<Recorder>,
    lock: Lock,
    /// The last value that was sent to the store for each lock. It is noted before the response,
    /// because a next holder that did not know it would seem to lose an update.
    values: Mutex<HashMap<Arc<str>, Item>>,
}

impl Clients {
    pub(super) fn new(recorder: Recorder, lock: &Lock) -> Clients {
        Clients {
            recorder: Mutex::new(recorder),
            lock: lock.clone(),
            values: Mutex::default(),
        }
    }

    /// Locks the recorder. Every task of the case waits while the guard exists.
    pub(super) fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock()
    }

    /// Records the workers' reports as they arrive. One task must run this throughout the case.
    pub(super) async fn record_reports(&self) {
        loop {
            poll_fn(|cx| self.recorder().poll_report(cx)).await;
        }
    }

    pub(super) fn record(&self, event: Event) {
        self.recorder().record(event);
    }

    pub(super) fn note(&self, note: String) {
        let notes = &mut self.recorder().notes;
        if !notes.contains(&note) {
            notes.push(note);
        }
    }

    /// Polls the recorder until `look` returns a value.
    pub(super) async fn until<T>(&self, look: impl Fn(&Recorder) -> Option<T>) -> T {
        loop {
            if let Some(found) = look(&self.recorder()) {
                return found;
            }
            sleep(POLL).await;
        }
    }

    async fn response(&self, call: Call) -> Answer {
        let response = self.recorder().listen(call);
        response
            .await
            .unwrap_or_else(|_| Answer::Info("the case ended".into()))
    }

    pub(super) async fn acquire(&self, caller: Caller, key: &Arc<str>, wait: Duration) -> Attempt {
        let Some((actor, call)) = self.start_acquire(caller, key, wait) else {
            return Attempt::Skipped;
        };

        let outcome = Outcome::Returned(self.response(call).await);
        if outcome.is_grant() {
            let key = key.clone();
            Attempt::Granted(Held { actor, key })
        } else if outcome.is_error() && !self.lock.refuses_with_error {
            Attempt::Failed
        } else {
            Attempt::Refused
        }
    }

    fn start_acquire(&self, caller: Caller, key: &str, wait: Duration) -> Option<(Actor, Call)> {
        let mut recorder = self.recorder();
        let actor = match caller {
            Caller::This(actor) => actor,
            Caller::Sole { worker, .. } if is_trying(&recorder, worker, key) => return None,
            Caller::Free { worker, ttl } | Caller::Sole { worker, ttl } => {
                free_client(&recorder, worker, key, ttl)?
            }
        };

        let wait = if self.lock.cannot_wait {
            Duration::ZERO
        } else {
            wait.max(self.lock.least_wait)
        };
        let request = Request::Acquire {
            mode: Mode::Exclusive,
            leases: 1,
            wait,
        };
        Some((actor, recorder.send(actor, key, request).ok()?))
    }

    /// Sends a request about a held lock once its client is idle, and returns the response. Returns
    /// `None` if that client is gone. `request` is called at the moment of sending.
    async fn send_when_idle(&self, held: &Held, request: impl Fn() -> Request) -> Option<Answer> {
        loop {
            let (call, is_sent) = {
                let mut recorder = self.recorder();
                self.continue_slow_write(&mut recorder, held.actor);
                match recorder.calls.open_of(held.actor) {
                    Some(earlier) => (earlier, false),
                    None => (recorder.send(held.actor, &held.key, request()).ok()?, true),
                }
            };
            if is_sent {
                return Some(self.response(call).await);
            }

            // A slow write that has not stopped yet must be continued, so its end is not awaited.
            let _ = timeout(POLL, self.response(call)).await;
        }
    }

    /// Releases a grant, and tries again after an error. Returns whether the first try freed it.
    pub(super) async fn release(&self, held: &Held) -> bool {
        let mut first = None;
        while self.recorder().grants.owes_release(held.actor, &held.key) {
            let Some(answer) = self.send_when_idle(held, || Request::Release).await else {
                return false;
            };
            first.get_or_insert(answer);
        }
        matches!(first, Some(Answer::Released { held }) if held != Some(false))
    }

    /// Whether the last release of this lock got a response, even if it was no longer held.
    pub(super) fn has_answered_release(&self, held: &Held) -> bool {
        let recorder = self.recorder();
        let last = recorder.calls.last_release(&held.key);
        last.is_some_and(|call| matches!(call.result, Some((_, Answer::Released { .. }))))
    }

    /// Renews a grant, and returns whether that succeeded.
    pub(super) async fn renew(&self, held: &Held, ttl: Option<Duration>) -> bool {
        let answer = self.send_when_idle(held, || Request::Renew { ttl }).await;
        matches!(answer, Some(Answer::Renewed { .. }))
    }

    /// Replaces the lock's value in the reference store, as a holder that has just read it would.
    pub(super) async fn write(&self, held: &Held) {
        let value = Item::str(&format!("{}-{:08x}", held.actor, rand::random::<u32>()));
        self.send_when_idle(held, || Request::Write {
            prev: self.values.lock().insert(held.key.clone(), value.clone()),
            value: value.clone(),
            name: None,
            is_slow: false,
        })
        .await;
    }

    /// Has a holder begin a write that stops just before the store, like one that is delayed on its
    /// way. A worker begins no write after it has lost its lock, so only such a write can be late.
    pub(super) fn begin_slow_write(&self, held: &Held) {
        let request = Request::Write {
            value: slow_value(held.actor),
            prev: self.values.lock().get(&held.key).cloned(),
            name: None,
            is_slow: true,
        };
        let _ = self.recorder().send(held.actor, &held.key, request);
    }

    /// Lets the write of `begin_slow_write` reach the store. Returns false if there was none.
    pub(super) async fn finish_slow_write(&self, held: &Held) -> bool {
        let continued = {
            let mut recorder = self.recorder();
            // The client may have released this lock, and begun a slow write under the next one.
            let open = recorder.calls.open_of(held.actor);
            open.filter(|call| recorder.calls[*call].key == held.key)
                .and_then(|_| self.continue_slow_write(&mut recorder, held.actor))
        };

        let Some(call) = continued else {
            return false;
        };
        self.response(call).await;
        true
    }

    fn continue_slow_write(&self, recorder: &mut Recorder, actor: Actor) -> Option<Call> {
        let call = recorder.continue_write(actor)?;
        let key = recorder.calls[call].key.clone();
        self.values.lock().insert(key, slow_value(actor));
        Some(call)
    }

    /// Pings the holder, and waits until it has reported which locks it claims. If a library renews
    /// by itself, only such a claim shows that its hold has lasted until now.
    pub(super) async fn ask_for_claims(&self, holder: Actor) {
        let asked = now();
        if let Some(process) = self.recorder().process(holder) {
            process.ping();
        }

        let answered = self.until(|recorder| recorder.has_read(holder, asked).then_some(()));
        let _ = timeout(SLACK, answered).await;
    }

    /// The current state of a grant.
    pub(super) fn grant(&self, held: &Held) -> Option<Grant> {
        self.recorder().grants.get(held.actor, &held.key).cloned()
    }

    /// Whether the client believes that it holds the lock, and its lease cannot have ended.
    pub(super) fn is_held(&self, held: &Held) -> bool {
        let renews_unseen = self.lock.facts.self_renewing;
        self.grant(held)
            .is_some_and(|grant| grant.is_held() && (renews_unseen || !grant.left(now()).is_zero()))
    }

    /// Whether the client has reported a loss, although its lease cannot have ended.
    pub(super) fn is_lost_early(&self, held: &Held) -> bool {
        self.grant(held).is_some_and(|grant| {
            grant.is_lost && !grant.has_begun_release && grant.earliest_expiry > Some(now())
        })
    }

    /// Whether the worker's next automatic renewal is so far off that a requested one cannot
    /// overlap it. A worker renews when two thirds of the lease are left.
    pub(super) fn is_far_from_renewal(&self, held: &Held) -> bool {
        let until_renewal = self
            .grant(held)
            .and_then(|grant| grant.left(now()).checked_sub(grant.ttl? * 2 / 3));
        until_renewal > Some(self.lock.timeout())
    }

    /// Every grant that its client has yet to release.
    pub(super) fn unreleased(&self) -> Vec<Held> {
        let recorder = self.recorder();
        let grants = recorder.grants.iter().filter(|grant| grant.owes_release());
        Vec::from_iter(grants.map(|grant| Held {
            actor: grant.actor,
            key: grant.hold.key.clone(),
        }))
    }

    /// Kills a worker's processes, and discards whatever its proxy was holding.
    pub(super) async fn kill(&self, worker: usize) -> Result<Proved, Stop> {
        let actor = Actor::numbered(worker, 0);
        let process = self.recorder().process(actor).cloned();
        let process = process.ok_or_else(|| Stop::Missing(format!("{actor} was not started")))?;

        let targets = vec![ProcId::Worker(worker as u32)];
        let fault = (self.recorder()).begin_fault("kill".into(), FaultKind::Kill, targets);
        let mut evidence = process.kill().await.map_err(Stop::Missing);
        process.proxy().reset(Vec::new());

        let exit = self.until(|recorder| recorder.has_exited(actor).then_some(()));
        if evidence.is_ok() && timeout(5 * SLACK, exit).await.is_err() {
            let why = "no evidence came that the worker exits";
            evidence = Err(Stop::Missing(why.into()));
        }

        let evidence = evidence.map(|count| describe_processes(count, "gone"));
        self.recorder().confirm_fault(Some(fault), evidence)
    }
}

fn slow_value(actor: Actor) -> Item {
    Item::str(&format!("{actor}-slow"))
}

/// An idle client of this worker that holds no lock, and requests the lease `ttl`. The one that
/// last tried `key` comes first, because some locks expire only for a client that has watched them
/// for a whole lease.
fn free_client(
    recorder: &Recorder,
    worker: usize,
    key: &str,
    ttl: Option<Duration>,
) -> Option<Actor> {
    let holders: Vec<Actor> = (recorder.grants.iter())
        .filter(|grant| grant.owes_release() && grant.actor.worker() == worker)
        .map(|grant| grant.actor)
        .collect();

    Actor::all_of(worker)
        .filter(|actor| recorder.client(*actor).is_some_and(|c| c.ttl == ttl))
        .filter(|actor| recorder.is_idle(*actor) && !holders.contains(actor))
        .min_by_key(|actor| !has_last_tried(recorder, *actor, key))
}

/// Whether a client of this worker has an open call on this lock.
fn is_trying(recorder: &Recorder, worker: usize, key: &str) -> bool {
    Actor::all_of(worker).any(|actor| {
        recorder.calls.open_of(actor).is_some() && has_last_tried(recorder, actor, key)
    })
}

fn has_last_tried(recorder: &Recorder, actor: Actor, key: &str) -> bool {
    let last = recorder.calls.last_of(actor);
    last.is_some_and(|call| *recorder.calls[call].key == *key)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::client::driver::tests::{millis, only, with_case};
    use crate::lock::Actor::A;

    /// Runs a test in which A's responses take 10 ms.
    fn with_clients(test: impl AsyncFnOnce(&Clients)) {
        with_case(only(A, |a| a.lateness = millis(10)), async |case| {
            let clients = Clients::new(case.recorder, &case.lock);
            tokio::select! {
                () = clients.record_reports() => {}
                () = test(&clients) => {}
            }
        });
    }

    async fn take(clients: &Clients, key: &str) -> Held {
        let key = key.into();
        let attempt = clients.acquire(Caller::This(A), &key, Duration::ZERO);
        attempt.await.held().unwrap()
    }

    #[test]
    fn a_slow_write_is_not_taken_for_one_under_its_clients_earlier_lock() {
        with_clients(async |clients| {
            let earlier = take(clients, "earlier").await;
            assert!(clients.release(&earlier).await);

            clients.begin_slow_write(&take(clients, "later").await);
            let call = clients.recorder().calls.open_of(A).unwrap();
            clients.recorder().calls[call].is_at_point = true;

            assert!(!clients.finish_slow_write(&earlier).await);
            assert!(clients.values.lock().is_empty());
        });
    }

    #[test]
    fn the_next_holder_knows_a_write_whose_response_nobody_awaited() {
        with_clients(async |clients| {
            let held = take(clients, "lock").await;
            assert!(timeout(millis(5), clients.write(&held)).await.is_err());
            assert!(clients.values.lock().contains_key("lock"));
        });
    }
}
