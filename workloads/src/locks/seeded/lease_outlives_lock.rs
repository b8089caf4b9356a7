//! A Redis lock with a deliberate bug: the lease is a separate key, and a release deletes the lock
//! before the lease. A renewal between the two steps succeeds although the lock is gone. The
//! correct version deletes both keys at once, and its renewal checks both. Modelled on etcd#14758.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake};
use crate::locks::redis::{Server, Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "lease-outlives-lock",
    ids: &["A31"],
    of: Some("redis"),
    about: "a renewal checks only the lease, which can outlive its lock",
    params: &["gap_ms", "twin"],
    client: Some(|cx| {
        let gap = cx.millis("gap_ms", 0)?;
        let how = if cx.param("twin", false)? {
            "both"
        } else {
            "one"
        };
        open(cx, LeaseOutlivesLock { gap, how })
    }),
};

const FREE: &str = "
if ARGV[2] == 'both' then redis.call('DEL', KEYS[1] .. ':lease:' .. ARGV[1]) end
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])";

const END_LEASE: &str = "return redis.call('DEL', KEYS[1] .. ':lease:' .. ARGV[1])";

struct LeaseOutlivesLock {
    gap: Duration,
    how: &'static str,
}

#[async_trait]
impl Steps for LeaseOutlivesLock {
    /// A lock counts as free if its owner's lease key is gone.
    const ACQUIRE: &str = "
local owner = redis.call('GET', KEYS[1])
if owner and redis.call('EXISTS', KEYS[1] .. ':lease:' .. owner) == 1 then return false end
redis.call('SET', KEYS[1], ARGV[1])
redis.call('SET', KEYS[1] .. ':lease:' .. ARGV[1], '', 'PX', ARGV[2])
return redis.call('INCR', KEYS[2])";

    const RENEW: &str = "
if ARGV[3] == 'both' and redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('PEXPIRE', KEYS[1] .. ':lease:' .. ARGV[1], ARGV[2])";

    fn argument(&self) -> Option<String> {
        Some(self.how.into())
    }

    async fn release(&self, server: &Arc<Server>, grant: &Grant) -> Result<bool, CallError> {
        let held = server.checked(FREE, grant, &[self.how]).await?;
        if self.how == "one" {
            tokio::time::sleep(self.gap).await;
            server.checked(END_LEASE, grant, &[]).await?;
        }
        Ok(held)
    }
}
