//! A Redis lock with a deliberate bug: if an acquire fails with an error, the client ignores the
//! error and goes on as if it held the lock. Modelled on redbeat#208.

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Right, Server, Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "error-as-grant",
    ids: &["A20"],
    of: Some("redis"),
    about: "an acquire that fails with an error is treated as a grant",
    params: &[],
    client: Some(|cx| open(cx, ErrorAsGrant)),
};

struct ErrorAsGrant;

#[async_trait]
impl Steps for ErrorAsGrant {
    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let (ask, sent) = (self.ask(want)?, Instant::now());
        match Right.acquire(server, want).await {
            Err(e) if e != CallError::busy() => Ok(ask.grant(None, sent)),
            other => other,
        }
    }
}
