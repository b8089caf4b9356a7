//! A Redis lock with a deliberate bug: a waiter assumes that a lock which stays busy for `gap_ms`
//! was abandoned, and deletes it although its holder is alive. Modelled on the cleanup task in
//! sidekiq-unique-jobs#580.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Server, Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "reaped-alive",
    ids: &["A21"],
    of: Some("redis"),
    about: "a waiter deletes a busy lock, even if its holder is alive",
    params: &["gap_ms"],
    client: Some(|cx| open(cx, ReapedAlive(cx.millis("gap_ms", 100)?))),
};

struct ReapedAlive(Duration);

#[async_trait]
impl Steps for ReapedAlive {
    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let began = Instant::now();
        let once = || async {
            let ask = self.ask(want)?;
            let granted = self.attempt(server, &ask).await?;
            if granted.is_none() && began.elapsed() > self.0 {
                let reap = redis::cmd("DEL").arg(&ask.names.lock).to_owned();
                server.link.call::<()>(&reap).await?;
            }
            Ok(granted)
        };
        server.retry.until_granted(want.wait, once).await
    }
}
