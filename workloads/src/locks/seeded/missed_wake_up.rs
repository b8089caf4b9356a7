//! A Redis lock with a deliberate bug: a waiter tries the lock, then subscribes to its release
//! messages, and so misses a release between the two steps. The correct version tries again after
//! it has subscribed. Modelled on redisson#1763 and #5761.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Server, Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "missed-wake-up",
    ids: &["A15"],
    of: Some("redis"),
    about: "a waiter subscribes to releases, but does not recheck the lock afterwards",
    params: &["gap_ms", "twin"],
    client: Some(|cx| {
        let gap = cx.millis("gap_ms", 0)?;
        let twin = cx.param("twin", false)?;
        open(cx, MissedWakeUp { gap, twin })
    }),
};

struct MissedWakeUp {
    gap: Duration,
    twin: bool,
}

#[async_trait]
impl Steps for MissedWakeUp {
    const RELEASE: &str = "
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1])
redis.call('PUBLISH', 'fencepost:freed:' .. KEYS[1], '')
return 1";

    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let (ask, until) = (self.ask(want)?, Instant::now() + want.wait);
        if let Some(grant) = self.attempt(server, &ask).await? {
            return Ok(grant);
        }
        tokio::time::sleep(self.gap).await;
        // The subscription needs a dedicated connection.
        let mut channel = server.link.take().await?;
        let mut subscribe = redis::cmd("SUBSCRIBE");
        subscribe.arg(format!("fencepost:freed:{}", ask.names.lock));
        let bytes = subscribe.get_packed_command();
        channel.exchange(bytes, server.link.timeout()).await?;
        let mut looks = self.twin;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if !looks {
                // Try once more, whether a message arrives or the wait times out.
                let _ = channel.hear(left).await;
            }
            looks = false;
            if let Some(grant) = self.attempt(server, &ask).await? {
                return Ok(grant);
            }
            if left.is_zero() {
                return Err(CallError::busy());
            }
        }
    }
}
