//! A Redis lock with a deliberate bug: waiters queue by ticket numbers, which are signed 32-bit
//! integers compared as text. After 2³¹−1 they become negative, and the newest waiter sorts first.
//! The correct version uses 64-bit numbers that are padded to 20 digits. Modelled on kazoo#730.

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;

use super::leased_set::{self, NOW};
use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Ask, Server, Steps, exclusive_ttl, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "wrapped-tickets",
    ids: &["A43"],
    of: Some("redis"),
    about: "32-bit queue tickets overflow and are compared as text",
    params: &["twin"],
    client: Some(|cx| {
        let twin = cx.param("twin", false)?;
        open(cx, WrappedTickets { twin })
    }),
};

const TURN: &str = "
redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1])
local all = redis.call('ZRANGE', KEYS[1], 0, -1)
table.sort(all)
return all[1] == ARGV[1] and redis.call('INCR', KEYS[2])";

/// The key of a lock's ticket counter.
pub(crate) fn tickets(key: &str) -> String {
    format!("fencepost:ticket:{key}")
}

struct WrappedTickets {
    twin: bool,
}

impl WrappedTickets {
    /// Takes a new ticket and returns its name, which is also the owner id.
    async fn ticket(&self, server: &Server, key: &str) -> Result<String, CallError> {
        let next = redis::cmd("INCR").arg(tickets(key)).to_owned();
        let number: i64 = server.link.call(&next).await?;
        Ok(match self.twin {
            true => format!("{key}#{number:020}"),
            false => format!("{key}#{:010}", number as i32),
        })
    }
}

#[async_trait]
impl Steps for WrappedTickets {
    const RENEW: &str = leased_set::RENEW;
    const RELEASE: &str = leased_set::LEAVE;

    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let ttl = exclusive_ttl(want)?;
        let ask = Ask::new(want, ttl, self.ticket(server, &want.key).await?);
        let turn = format!("{NOW}{TURN}");
        let once = || server.granted(&turn, &ask, &[]);
        let got = server.retry.until_granted(want.wait, once).await;
        if got.is_err() {
            self.release(server, &ask.grant(None, Instant::now()))
                .await?;
        }
        got
    }
}
