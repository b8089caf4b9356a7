//! A Redis semaphore with a deliberate bug: a client counts the holders and then adds itself in a
//! separate step, so two clients can both take the last permit. The correct version does both in
//! one script. Modelled on kazoo#213.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::leased_set::{self, NOW};
use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Ask, Server, Steps, open, random_owner};
use crate::protocol::Mode;
use crate::wire::redis::eval;

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "count-then-add",
    ids: &["A41"],
    of: Some("redis"),
    about: "a semaphore counts its holders, then adds itself",
    params: &["gap_ms", "twin"],
    client: Some(|cx| {
        let gap = cx.millis("gap_ms", 0)?;
        let twin = cx.param("twin", false)?;
        open(cx, CountThenAdd { gap, twin })
    }),
};

const COUNT: &str = "
return redis.call('ZCARD', KEYS[1])";

const ADD: &str = "
if ARGV[3] ~= '' and redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[3]) then return false end
redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1])
return redis.call('INCR', KEYS[2])";

struct CountThenAdd {
    gap: Duration,
    twin: bool,
}

#[async_trait]
impl Steps for CountThenAdd {
    const RENEW: &str = leased_set::RENEW;
    const RELEASE: &str = leased_set::LEAVE;

    fn ask<'a>(&self, want: &'a Want) -> Result<Ask<'a>, CallError> {
        let ttl = want
            .ttl
            .filter(|t| !t.is_zero() && want.mode == Mode::Semaphore)
            .ok_or_else(|| {
                CallError::definite("this client supports only semaphores with leases")
            })?;
        Ok(Ask::new(want, ttl, random_owner()))
    }

    async fn attempt(
        &self,
        server: &Arc<Server>,
        ask: &Ask<'_>,
    ) -> Result<Option<Grant>, CallError> {
        let permits = u64::from(ask.want.permits.unwrap_or(1));
        let mut most = permits.to_string();
        if !self.twin {
            let count = eval(&format!("{NOW}{COUNT}"), &[&ask.names.lock], &[]);
            let held: u64 = server.link.call(&count).await?;
            tokio::time::sleep(self.gap).await;
            if held >= permits {
                return Ok(None);
            }
            most.clear();
        }
        server.granted(&format!("{NOW}{ADD}"), ask, &[&most]).await
    }
}
