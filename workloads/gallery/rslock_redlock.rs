//! This worker runs rslock's Redlock with its default retries. The kit renews its lease.

use fencepost_worker::{Acquire, AsyncLock, Held, Result, Value, json, run_async};
use rslock::{Lock, LockError, LockManager};

struct Redlock(LockManager);

impl AsyncLock for Redlock {
    type Guard = Lock;

    fn promises(&self) -> Value {
        json!({"fence": false})
    }

    async fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Lock>>> {
        match self.0.lock(ask.key.as_str(), ask.ttl).await {
            Err(LockError::Unavailable) => Ok(None),
            lock => Ok(Some(ask.held(lock?))),
        }
    }

    async fn renew(&self, held: &Held<Lock>) -> Result<bool> {
        Ok(self.0.extend(&held.guard, held.ttl).await.is_ok())
    }

    async fn release(&self, held: &Held<Lock>) -> Result<Option<bool>> {
        self.0.unlock(&held.guard).await;
        Ok(None)
    }
}

fn main() {
    run_async(async |setup| {
        let urls = setup.endpoints.iter().map(|addr| format!("redis://{addr}"));
        Ok(Redlock(LockManager::new(urls.collect())))
    })
}
