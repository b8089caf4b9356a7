//! Lets the concurrent tasks of a server case use its `Driver`. A task sends a closure, which the
//! driver calls after each report of a worker until it has a result.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fencepost_history::Event;
use fencepost_workloads::protocol::{Answer, BEFORE_STORE_WRITE, Hold, Item, Op, Renew, Write};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use crate::cases::{Actor, Terms};
use crate::driver::calls::Outcome;
use crate::driver::core::Driver;
use crate::driver::process::{Call, now};

/// Work that a task sends to the driver. It returns true once it is done.
type Job = Box<dyn FnMut(&mut Driver) -> bool + Send>;

type Values = Arc<Mutex<HashMap<Arc<str>, Item>>>;

/// The driver's end of a [`Remote`].
pub(super) struct Inbox {
    new: UnboundedReceiver<Job>,
    pending: Vec<Job>,
}

pub(super) struct Remote {
    jobs: UnboundedSender<Job>,
    /// The last value that was sent to the store for each lock. It is noted before the response,
    /// because a next holder that did not know it would seem to lose an update.
    values: Values,
}

/// A client's grant of one lock. That client takes no other lock until it has released this one.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub actor: Actor,
    pub key: Arc<str>,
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

fn slow_value(actor: Actor) -> Item {
    Item::str(&format!("{actor}-slow"))
}

/// Lets a client's slow write reach the store, if it has one.
fn continue_slow_write(driver: &mut Driver, actor: Actor, values: &Values) -> Option<Call> {
    let call = driver.continue_write(actor)?;
    let key = driver.state[call].key.clone();
    values.lock().insert(key, slow_value(actor));
    Some(call)
}

pub(super) fn channel() -> (Remote, Inbox) {
    let (jobs, new) = unbounded_channel();
    let (values, pending) = (Values::default(), Vec::new());
    (Remote { jobs, values }, Inbox { new, pending })
}

impl Remote {
    /// Has the driver call `look` until it returns `Some`. If the driver is gone, never returns.
    pub(super) async fn until<T: Send + 'static>(
        &self,
        mut look: impl FnMut(&mut Driver) -> Option<T> + Send + 'static,
    ) -> T {
        let (sender, result) = oneshot::channel();
        let mut sender = Some(sender);
        let job = move |driver: &mut Driver| {
            let Some(waiting) = sender.take().filter(|sender| !sender.is_closed()) else {
                return true;
            };
            match look(driver) {
                Some(found) => drop(waiting.send(found)),
                None => sender = Some(waiting),
            }
            sender.is_none()
        };
        let _ = self.jobs.send(Box::new(job));
        match result.await {
            Ok(found) => found,
            Err(_) => std::future::pending().await,
        }
    }

    pub(super) async fn with<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Driver) -> T + Send + 'static,
    ) -> T {
        let mut act = Some(act);
        self.until(move |driver| Some(act.take()?(driver))).await
    }

    pub(super) async fn record(&self, event: Event) {
        self.with(|driver| driver.record(event)).await;
    }

    async fn answer(&self, call: Call) -> Answer {
        let answer = move |driver: &mut Driver| driver.state.answer(call).cloned();
        self.until(answer).await
    }

    /// Has the client that `choose` returns acquire a lock.
    pub(super) async fn acquire(
        &self,
        choose: impl FnOnce(&Driver, &str) -> Option<Actor> + Send + 'static,
        key: &Arc<str>,
        wait: Duration,
    ) -> Attempt {
        let name = key.clone();
        let start = move |driver: &mut Driver| {
            let actor = choose(driver, &name)?;
            let call = driver.start_acquire(actor, &name, Terms::USUAL, wait);
            Some((actor, call.ok()?, driver.lock.refuses_with_error))
        };
        let Some((actor, call, refuses_with_error)) = self.with(start).await else {
            return Attempt::Skipped;
        };
        let (outcome, key) = (Outcome::Returned(self.answer(call).await), key.clone());
        if outcome.is_grant() {
            Attempt::Granted(Held { actor, key })
        } else if outcome.is_error() && !refuses_with_error {
            Attempt::Failed
        } else {
            Attempt::Refused
        }
    }

    /// Sends an operation on a held lock once its client is idle, and returns the response. Returns
    /// `None` if that client is gone.
    async fn under(&self, held: &Held, op: impl Fn(Hold) -> Op + Send + 'static) -> Option<Answer> {
        let (held, values) = (held.clone(), self.values.clone());
        let start = move |driver: &mut Driver| {
            continue_slow_write(driver, held.actor, &values);
            let is_busy = driver.state.open_call(held.actor).is_some();
            (!is_busy).then(|| driver.start_under_grant(held.actor, &held.key, &op).ok())
        };
        Some(self.answer(self.until(start).await?).await)
    }

    /// Releases a grant, and tries again after an error. Returns whether the first try freed it.
    pub(super) async fn release(&self, held: &Held) -> bool {
        let mut first = None;
        loop {
            let Held { actor, key } = held.clone();
            if !self.with(move |d| d.owes_release(actor, &key)).await {
                return matches!(first, Some(Answer::Released { held }) if held != Some(false));
            }
            match self.under(held, Op::Release).await {
                Some(answer) => first = first.or(Some(answer)),
                None => return false,
            }
        }
    }

    /// Whether the last release of this lock got an answer, even if it was no longer held.
    pub(super) async fn has_answered_release(&self, held: &Held) -> bool {
        let key = held.key.clone();
        self.with(move |driver| {
            let last = driver.state.last_release(&key);
            last.is_some_and(|call| matches!(call.result, Some((_, Answer::Released { .. }))))
        })
        .await
    }

    /// Renews a grant, and returns whether that succeeded.
    pub(super) async fn renew(&self, held: &Held, ttl: Option<Duration>) -> bool {
        let ttl_ms = ttl.map(|ttl| ttl.as_millis() as u64);
        let renew = move |hold| Op::Renew(Renew { hold, ttl_ms });
        matches!(self.under(held, renew).await, Some(Answer::Renewed { .. }))
    }

    /// Replaces the lock's value in the reference store, as a holder that has just read it would.
    pub(super) async fn write(&self, held: &Held) {
        let value = Item::str(&format!("{}-{:08x}", held.actor, rand::random::<u32>()));
        let values = self.values.clone();
        let write = move |hold: Hold| {
            let prev = values.lock().insert(hold.key.clone(), value.clone());
            Op::Write(Write {
                hold,
                value: value.clone(),
                prev,
                stop_at: None,
            })
        };
        self.under(held, write).await;
    }

    /// Has a holder begin a write that stops just before the store, like one that is delayed on its
    /// way. A worker begins no write after it has lost its lock, so only such a write can be late.
    pub(super) async fn begin_slow_write(&self, held: &Held) {
        let Held { actor, key } = held.clone();
        let prev = self.values.lock().get(&key).cloned();
        let write = move |hold| {
            Op::Write(Write {
                hold,
                value: slow_value(actor),
                prev,
                stop_at: Some(BEFORE_STORE_WRITE.into()),
            })
        };
        self.with(move |driver| drop(driver.start_under_grant(actor, &key, write)))
            .await;
    }

    /// Lets the write of `begin_slow_write` reach the store. Returns false if there was none.
    pub(super) async fn finish_slow_write(&self, held: &Held) -> bool {
        let (held, values) = (held.clone(), self.values.clone());
        let resume = move |driver: &mut Driver| {
            // The client may have released this lock, and begun a slow write under the next one.
            let call = driver.state.open_call(held.actor)?;
            if driver.state[call].key != held.key {
                return None;
            }
            continue_slow_write(driver, held.actor, &values)
        };
        let Some(call) = self.with(resume).await else {
            return false;
        };
        self.answer(call).await;
        true
    }

    /// Whether the client has reported a loss, although its lease cannot have ended.
    pub(super) async fn is_lost_early(&self, held: &Held) -> bool {
        let Held { actor, key } = held.clone();
        self.with(move |driver| {
            let grant = driver.state.grant(actor, &key);
            let grant = grant.filter(|g| g.is_lost && !g.is_released);
            grant.is_some_and(|g| g.earliest_expiry.is_some_and(|end| now() < end))
        })
        .await
    }

    /// Whether the worker's next automatic renewal is so far off that a requested one cannot
    /// overlap it.
    pub(super) async fn is_far_from_renewal(&self, held: &Held) -> bool {
        let Held { actor, key } = held.clone();
        self.with(move |driver| {
            let grant = driver.state.grant(actor, &key);
            let due = grant.and_then(|g| g.left(now()).checked_sub(g.ttl? * 2 / 3));
            due.is_some_and(|due| due > driver.lock.timeout())
        })
        .await
    }

    /// Whether the client believes that it holds the lock, and its lease cannot have ended.
    pub(super) async fn is_held(&self, held: &Held) -> bool {
        let Held { actor, key } = held.clone();
        self.with(move |driver| {
            let grant = driver.state.grant(actor, &key);
            let renews_unseen = driver.lock.facts.self_renewing;
            grant.is_some_and(|g| g.is_held() && (renews_unseen || !g.left(now()).is_zero()))
        })
        .await
    }
}

impl Driver {
    /// Records the workers' reports and does the jobs of `inbox`, until `work` has ended.
    pub(super) async fn serve<T>(&mut self, inbox: &mut Inbox, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            self.absorb();
            inbox.pending.retain_mut(|job| !job(self));
            tokio::select! {
                result = &mut work => return result,
                Some(job) = inbox.new.recv() => inbox.pending.push(job),
                () = self.absorb_next() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::time::timeout;

    use super::*;
    use crate::cases::Actor::A;
    use crate::driver::tests::{millis, only, with_driver};

    /// Runs a test in which A's responses take 10 ms.
    fn with_remote(test: impl AsyncFnOnce(&Remote)) {
        with_driver(only(A, |a| a.lateness = millis(10)), async |mut driver| {
            let (remote, mut inbox) = channel();
            driver.serve(&mut inbox, test(&remote)).await;
        });
    }

    async fn take(remote: &Remote, key: &str) -> Held {
        let key = key.into();
        let attempt = remote.acquire(|_, _| Some(A), &key, Duration::ZERO);
        attempt.await.held().unwrap()
    }

    #[test]
    fn a_slow_write_is_not_taken_for_one_under_its_clients_earlier_lock() {
        with_remote(async |remote| {
            let earlier = take(remote, "earlier").await;
            assert!(remote.release(&earlier).await);
            remote.begin_slow_write(&take(remote, "later").await).await;
            let reach_point = |driver: &mut Driver| {
                let call = driver.state.open_call(A).unwrap();
                driver.state[call].is_at_point = true;
            };
            remote.with(reach_point).await;
            assert!(!remote.finish_slow_write(&earlier).await);
            assert!(remote.values.lock().is_empty());
        });
    }

    #[test]
    fn the_next_holder_knows_a_write_whose_response_nobody_awaited() {
        with_remote(async |remote| {
            let held = take(remote, "lock").await;
            assert!(timeout(millis(5), remote.write(&held)).await.is_err());
            assert!(remote.values.lock().contains_key("lock"));
        });
    }
}
