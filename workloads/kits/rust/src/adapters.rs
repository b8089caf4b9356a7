//! Locks for libraries that have no acquire and release of their own: one that runs a closure while
//! it holds the lock, and a leader elector. Each call of the library gets a thread of its own.

use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::grants::locked;
use crate::lock::{Acquire, Held, Lock, Result, Setup};

/// After a refusal, an elector may still follow it with a takeover.
const SETTLING: Duration = Duration::from_millis(30);

/// What a library reports about one acquire. Any thread may call these methods.
pub struct Campaign {
    pub ask: Acquire,
    /// The fencing token, once the lock is granted.
    granted: OnceLock<Option<u64>>,
    over: OnceLock<()>,
    /// When the last report came, and whether it was a refusal.
    reported: Mutex<Option<(Instant, bool)>>,
    thread: Mutex<Option<JoinHandle<Result<()>>>>,
}

impl Campaign {
    /// The lock is granted, or the candidate has started leading.
    pub fn started(&self, fence: Option<u64>) {
        let _ = self.granted.set(fence);
    }

    /// The lock is lost. This ends [`wait`](Self::wait), or a candidate could be elected again.
    pub fn stopped(&self, reason: &str) {
        if self.granted.get().is_some() {
            self.ask.loss.report(reason);
            let _ = self.over.set(());
        }
    }

    /// Blocks until the lock is to be released, or the candidate is to be stopped.
    pub fn wait(&self) {
        self.over.wait();
    }

    /// Optional. An elector is about to send a request, whose outcome a wait must then await.
    pub fn requesting(&self) {
        *locked(&self.reported) = Some((Instant::now(), false));
    }

    /// An elector has seen another leader. Without this, a wait that ends has an unknown outcome.
    pub fn refused(&self) {
        *locked(&self.reported) = Some((Instant::now(), true));
    }

    fn end(&self) -> Result<()> {
        let _ = self.over.set(());
        let thread = locked(&self.thread).take();
        thread.map_or(Ok(()), |t| t.join().map_err(|_| "the lock panicked")?)
    }
}

struct Adapter<F> {
    promises: Value,
    /// How long an elector's request may take. A callback lock ends its own wait.
    timeout: Option<Duration>,
    run: Arc<F>,
}

/// Adapts a lock that runs a closure. In that closure, call [`Campaign::started`] and then
/// [`Campaign::wait`]. If another client holds the lock, return without calling them.
pub fn callback_lock<F>(promises: Value, with_lock: F) -> impl Lock
where
    F: Fn(&Arc<Campaign>) -> Result<()> + Send + Sync + 'static,
{
    Adapter {
        promises,
        timeout: None,
        run: Arc::new(with_lock),
    }
}

/// Adapts a leader elector, and promises `self_renewing`. `run` starts a candidate that reports to
/// the campaign, calls [`Campaign::wait`], and returns when the candidate has resigned.
pub fn elector<F>(setup: &Setup, mut promises: Value, run: F) -> impl Lock + use<F>
where
    F: Fn(&Arc<Campaign>) -> Result<()> + Send + Sync + 'static,
{
    promises["self_renewing"] = true.into();
    Adapter {
        promises,
        timeout: Some(setup.timeout),
        run: Arc::new(run),
    }
}

impl<F: Fn(&Arc<Campaign>) -> Result<()> + Send + Sync + 'static> Lock for Adapter<F> {
    type Guard = Arc<Campaign>;

    fn promises(&self) -> Value {
        self.promises.clone()
    }

    fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Self::Guard>>> {
        let campaign = Arc::new(Campaign {
            ask: ask.clone(),
            granted: OnceLock::new(),
            over: OnceLock::new(),
            reported: Mutex::default(),
            thread: Mutex::default(),
        });
        let (run, own, end) = (
            self.run.clone(),
            campaign.clone(),
            Instant::now() + ask.wait,
        );
        let thread = std::thread::spawn(move || {
            let result = run(&own);
            if own.over.get().is_none() {
                own.stopped("the library's call has returned");
            }
            result
        });
        let mut is_refused = self.timeout.is_none();
        while campaign.granted.get().is_none() && !thread.is_finished() {
            sleep(Duration::from_millis(1));
            let Some(timeout) = self.timeout else {
                continue;
            };
            let (now, reported) = (Instant::now(), *locked(&campaign.reported));
            is_refused = reported.is_some_and(|(at, refused)| refused && now > at + SETTLING);
            let lease = if ask.ttl.is_zero() { timeout } else { ask.ttl };
            let patience = reported.map_or(lease / 4, |_| timeout);
            if (is_refused && now >= end) || now > end + patience || ask.is_cancelled() {
                break;
            }
        }
        *locked(&campaign.thread) = Some(thread);
        if let Some(&fence) = campaign.granted.get() {
            return Ok(Some(Held {
                fence,
                ..ask.held(campaign)
            }));
        }
        campaign.end()?;
        if is_refused && campaign.granted.get().is_none() {
            return Ok(None);
        }
        Err("the candidate was stopped, and may have been elected".into())
    }

    fn release(&self, held: &Held<Self::Guard>) -> Result<Option<bool>> {
        held.guard.end().map(|()| None)
    }
}
