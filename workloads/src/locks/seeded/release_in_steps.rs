//! A Redis lock with a deliberate bug: the release checks the owner and then deletes the key in a
//! separate step. If the lease expires between the two, it can delete the next holder's lock.
//! Modelled on redis-py PR#1031.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake};
use crate::locks::redis::{Server, Steps, keys, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "release-in-steps",
    ids: &["A3"],
    of: Some("redis"),
    about: "the release checks the owner with GET, then sends a separate DEL",
    params: &["gap_ms"],
    client: Some(|cx| open(cx, ReleaseInSteps(cx.millis("gap_ms", 0)?))),
};

struct ReleaseInSteps(Duration);

#[async_trait]
impl Steps for ReleaseInSteps {
    async fn release(&self, server: &Arc<Server>, grant: &Grant) -> Result<bool, CallError> {
        let lock = keys(&grant.key).lock;
        let owner: Option<String> = server.link.call(redis::cmd("GET").arg(&lock)).await?;
        if owner.as_deref() != Some(&*grant.owner) {
            return Ok(false);
        }
        tokio::time::sleep(self.0).await;
        server.link.call(redis::cmd("DEL").arg(&lock)).await
    }
}
