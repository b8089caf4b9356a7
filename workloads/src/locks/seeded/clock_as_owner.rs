//! A Redis lock with a deliberate bug: the owner id is the current time. Two clients that acquire
//! in the same millisecond get the same id, and both hold the lock. Modelled on go-redislock PR#26.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Ask, Server, Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "clock-as-owner",
    ids: &["A4"],
    of: Some("redis"),
    about: "the owner id is the time in ms, so two clients can share it and both enter",
    params: &["gap_ms"],
    client: Some(|cx| open(cx, ClockAsOwner(cx.millis("gap_ms", 1)?))),
};

const ACQUIRE: &str = "
local owner = redis.call('GET', KEYS[1])
if owner and owner ~= ARGV[1] then return false end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return redis.call('INCR', KEYS[2])";

/// The field is the resolution of the client's clock.
struct ClockAsOwner(Duration);

#[async_trait]
impl Steps for ClockAsOwner {
    fn owner(&self, _want: &Want) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let tick = self.0.as_millis().max(1);
        now.map_or(0, |t| t.as_millis() / tick).to_string()
    }

    async fn attempt(
        &self,
        server: &Arc<Server>,
        ask: &Ask<'_>,
    ) -> Result<Option<Grant>, CallError> {
        server.granted(ACQUIRE, ask, &[]).await
    }
}
