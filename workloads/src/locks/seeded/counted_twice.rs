//! A reentrant Redis lock with a deliberate bug: the client resends an acquire whose reply was
//! lost, and the lock counts both. The lock then survives its one release and keeps being renewed.
//! Modelled on redisson#4706.

use std::sync::{Arc, Weak};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake};
use crate::locks::redis::{Ask, Server, Steps, keys, open};
use crate::wire::redis::eval;

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "counted-twice",
    ids: &["A13"],
    of: Some("redis"),
    about: "a retried acquire is counted twice, so the lock is still renewed after its release",
    params: &[],
    client: Some(|cx| open(cx, CountedTwice)),
};

const ACQUIRE: &str = "
if redis.call('EXISTS', KEYS[1]) == 1 and redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return false end
redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
redis.call('PEXPIRE', KEYS[1], ARGV[2])
return redis.call('INCR', KEYS[2])";

/// Returns the hold count before the release.
const RELEASE: &str = "
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end
local left = redis.call('HINCRBY', KEYS[1], ARGV[1], -1)
if left == 0 then redis.call('DEL', KEYS[1]) end
return left + 1";

struct CountedTwice;

#[async_trait]
impl Steps for CountedTwice {
    const RENEW: &str = "
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end
return redis.call('PEXPIRE', KEYS[1], ARGV[2])";

    async fn attempt(
        &self,
        server: &Arc<Server>,
        ask: &Ask<'_>,
    ) -> Result<Option<Grant>, CallError> {
        match server.granted(ACQUIRE, ask, &[]).await {
            Err(CallError::Unknown(_)) => server.granted(ACQUIRE, ask, &[]).await,
            other => other,
        }
    }

    async fn release(&self, server: &Arc<Server>, grant: &Grant) -> Result<bool, CallError> {
        let release = eval(RELEASE, &[&keys(&grant.key).lock], &[&grant.owner]);
        let counted: u64 = server.link.call(&release).await?;
        if counted > 1 {
            tokio::spawn(renew_on(Arc::downgrade(server), grant.clone()));
        }
        Ok(counted > 0)
    }
}

/// Keeps renewing as long as the lock still counts this owner and the client exists.
async fn renew_on(server: Weak<Server>, grant: Grant) {
    let ttl = grant.ttl.unwrap_or_default();
    loop {
        tokio::time::sleep(ttl / 3).await;
        let Some(server) = server.upgrade() else {
            return;
        };
        if server.renewed(CountedTwice::RENEW, &grant, ttl, &[]).await == Err(CallError::not_held())
        {
            return;
        }
    }
}
