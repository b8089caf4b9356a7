//! A Redis lock with a deliberate bug: the acquire sends GET and then a separate SET, so two
//! clients can both find the lock free. Modelled on laravel/framework#43627.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake};
use crate::locks::redis::{Ask, Server, Steps, ms, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "get-then-set",
    ids: &["A6"],
    of: Some("redis"),
    about: "the acquire checks with GET, then sends a separate SET",
    params: &["gap_ms"],
    client: Some(|cx| open(cx, GetThenSet(cx.millis("gap_ms", 0)?))),
};

struct GetThenSet(Duration);

#[async_trait]
impl Steps for GetThenSet {
    async fn attempt(
        &self,
        server: &Arc<Server>,
        ask: &Ask<'_>,
    ) -> Result<Option<Grant>, CallError> {
        let lock = &ask.names.lock;
        let owner: Option<String> = server.link.call(redis::cmd("GET").arg(lock)).await?;
        if owner.is_some() {
            return Ok(None);
        }
        tokio::time::sleep(self.0).await;
        let sent = Instant::now();
        let mut set = redis::cmd("SET");
        set.arg(lock).arg(&ask.owner).arg("PX").arg(ms(ask.ttl));
        server.link.call::<()>(&set).await?;
        let fence = server.next_fence(&ask.names).await?;
        Ok(Some(ask.grant(Some(fence), sent)))
    }
}
