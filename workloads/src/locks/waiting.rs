//! Polls a busy lock, for clients of services that do not queue waiters, such as Redis. It tries
//! again after a random delay, until the lock is granted or the acquire's wait time is over.

use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::client::{CallError, ConfError, Grant, LockContext};

/// Seeded retry delays of one client.
pub(crate) struct Retry {
    rng: parking_lot::Mutex<StdRng>,
    mean: Duration,
}

impl Retry {
    /// Reads the mean delay from `retry_ms` (default 20). Delays are uniform between 0.5 and 1.5
    /// times the mean.
    ///
    /// # Errors
    /// Fails if the parameter has the wrong type.
    pub(crate) fn from(cx: &LockContext) -> Result<Self, ConfError> {
        let mean = cx.millis("retry_ms", 20)?;
        let own = (u64::from(cx.worker) << 32) | u64::from(cx.client);
        let rng = StdRng::seed_from_u64(cx.seed ^ own.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Ok(Retry {
            rng: parking_lot::Mutex::new(rng),
            mean,
        })
    }

    /// Starts a wait of at most `wait`.
    pub(crate) fn within(&self, wait: Duration) -> Waiting<'_> {
        Waiting {
            retry: self,
            until: Instant::now() + wait,
        }
    }

    /// Calls `once` repeatedly until it returns a grant.
    ///
    /// # Errors
    /// Returns `busy` once `wait` has passed, or the first error from `once`.
    pub(crate) async fn until_granted<F>(
        &self,
        wait: Duration,
        mut once: impl FnMut() -> F,
    ) -> Result<Grant, CallError>
    where
        F: Future<Output = Result<Option<Grant>, CallError>>,
    {
        let waiting = self.within(wait);
        loop {
            if let Some(grant) = once().await? {
                return Ok(grant);
            }
            if !waiting.again().await {
                return Err(CallError::busy());
            }
        }
    }

    fn delay(&self) -> Duration {
        let factor = {
            let mut rng = self.rng.lock();
            rng.random_range(0.5..1.5)
        };
        self.mean.mul_f64(factor)
    }
}

/// A wait in progress, with its deadline.
pub(crate) struct Waiting<'a> {
    retry: &'a Retry,
    until: Instant,
}

impl Waiting<'_> {
    /// Sleeps until the next attempt. Returns false if the time is up.
    pub(crate) async fn again(&self) -> bool {
        let left = self.until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return false;
        }
        tokio::time::sleep(self.retry.delay().min(left)).await;
        true
    }
}
