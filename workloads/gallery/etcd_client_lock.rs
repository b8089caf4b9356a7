//! This worker runs the lock of the crate etcd-client. The crate expects the application to create
//! the lock's lease and keep it alive, so the worker does that, with one lease for each acquire.

use std::time::Duration;

use etcd_client::{Client, LockOptions};
use fencepost_worker::{Acquire, AsyncLock, Held, Result, Value, json, run_async};
use tokio::time::{sleep, timeout};

/// etcd cannot try a lock, so an acquire that must not wait has this timeout.
const SHORTEST_WAIT: Duration = Duration::from_millis(500);

struct EtcdLock(Client, Duration);

impl EtcdLock {
    /// Fails if the lease has expired.
    async fn keep_alive(&self, lease: i64) -> Result<()> {
        timeout(self.1, self.0.clone().lease_keep_alive(lease)).await??;
        Ok(())
    }

    async fn revoke(&self, lease: i64) -> Result<()> {
        timeout(self.1, self.0.clone().lease_revoke(lease)).await??;
        Ok(())
    }

    async fn wait(&self, ask: &Acquire, lease: i64) -> Result<Option<Vec<u8>>> {
        let (mut client, options) = (self.0.clone(), LockOptions::new().with_lease(lease));
        let renewals = async {
            loop {
                sleep(ask.ttl / 3).await;
                self.keep_alive(lease).await?;
            }
        };
        let key = tokio::select! {
            locked = client.lock(ask.key.as_str(), Some(options)) => locked?.key().to_vec(),
            () = sleep(ask.wait.max(SHORTEST_WAIT)) => return Ok(None),
            failed = renewals => return failed,
        };
        // Before 3.5, the server also grants the lock to a waiter whose lease has expired.
        ask.stamp();
        self.keep_alive(lease).await?;
        Ok(Some(key))
    }
}

impl AsyncLock for EtcdLock {
    type Guard = (i64, Vec<u8>);

    fn promises(&self) -> Value {
        json!({"fence": false})
    }

    async fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Self::Guard>>> {
        let seconds = ask.ttl.as_secs_f64().ceil() as i64;
        let lease = timeout(self.1, self.0.clone().lease_grant(seconds, None)).await??;
        match self.wait(ask, lease.id()).await {
            Ok(Some(key)) => Ok(Some(ask.held((lease.id(), key)))),
            // A request that was abandoned can still take the lock, unless its lease is revoked.
            other => self.revoke(lease.id()).await.and(other).map(|_| None),
        }
    }

    async fn renew(&self, held: &Held<Self::Guard>) -> Result<bool> {
        self.keep_alive(held.guard.0).await.map(|()| true)
    }

    async fn release(&self, held: &Held<Self::Guard>) -> Result<Option<bool>> {
        timeout(self.1, self.0.clone().unlock(held.guard.1.clone())).await??;
        Ok(None)
    }
}

fn main() {
    run_async(async |setup| {
        let client = Client::connect(&setup.endpoints, None).await?;
        Ok(EtcdLock(client, setup.timeout))
    })
}
