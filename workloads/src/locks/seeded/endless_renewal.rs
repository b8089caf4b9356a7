//! A Redis lock with a deliberate bug: the renewal task keeps running after the release, so a
//! released lock comes back and is never freed. Modelled on redisson#7272 and
//! amazon-dynamodb-lock-client PR#116.

use std::sync::{Arc, Weak};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Right, Server, Steps, keys, ms, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "endless-renewal",
    ids: &["A9"],
    of: Some("redis"),
    about: "renewals continue after the release",
    params: &[],
    client: Some(|cx| open(cx, EndlessRenewal)),
};

struct EndlessRenewal;

#[async_trait]
impl Steps for EndlessRenewal {
    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let grant = Right.acquire(server, want).await?;
        tokio::spawn(renew_for_ever(Arc::downgrade(server), grant.clone()));
        Ok(grant)
    }
}

/// Keeps renewing until the client is dropped.
async fn renew_for_ever(server: Weak<Server>, grant: Grant) {
    let (lock, ttl) = (keys(&grant.key).lock, grant.ttl.unwrap_or_default());
    let mut set = redis::cmd("SET");
    set.arg(lock).arg(&*grant.owner).arg("PX").arg(ms(ttl));
    loop {
        tokio::time::sleep(ttl / 3).await;
        let Some(server) = server.upgrade() else {
            return;
        };
        // The next round tries again.
        let _ = server.link.call::<()>(&set).await;
    }
}
