//! A Redis lock with a deliberate bug: the acquire sends SETNX and then a separate PEXPIRE. If the
//! client crashes between the two commands, the lock never expires. Modelled on redis-py#554 and
//! ShedLock#65.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake};
use crate::locks::redis::{Ask, Server, Steps, ms, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "separate-expire",
    ids: &["A1"],
    of: Some("redis"),
    about: "the acquire sends SETNX, then a separate PEXPIRE",
    params: &["gap_ms"],
    client: Some(|cx| open(cx, SeparateExpire(cx.millis("gap_ms", 0)?))),
};

struct SeparateExpire(Duration);

#[async_trait]
impl Steps for SeparateExpire {
    async fn attempt(
        &self,
        server: &Arc<Server>,
        ask: &Ask<'_>,
    ) -> Result<Option<Grant>, CallError> {
        let (sent, lock) = (Instant::now(), &ask.names.lock);
        let set = redis::cmd("SETNX").arg(lock).arg(&ask.owner).to_owned();
        if !server.link.call(&set).await? {
            return Ok(None);
        }
        tokio::time::sleep(self.0).await;
        let expire = redis::cmd("PEXPIRE").arg(lock).arg(ms(ask.ttl)).to_owned();
        server.link.call::<()>(&expire).await?;
        let fence = server.next_fence(&ask.names).await?;
        Ok(Some(ask.grant(Some(fence), sent)))
    }
}
