//! Ways of locking that keep their owners in a sorted set, by the end of their leases on the
//! server's clock.

use std::time::Duration;

use crate::locks::client::{CallError, Grant};
use crate::locks::redis::Server;

/// Comes before each of the others: what has run out is taken out; `now` is the server's time.
pub(crate) const NOW: &str = "
local t = redis.call('TIME')
local now = t[1] * 1000 + math.floor(t[2] / 1000)
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)";

const RENEW: &str = "
if not redis.call('ZSCORE', KEYS[1], ARGV[1]) then return 0 end
redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1])
return 1";

pub(crate) async fn renew(
    server: &Server,
    grant: &Grant,
    ttl: Duration,
) -> Result<Duration, CallError> {
    let script = format!("{NOW}{RENEW}");
    server.renewed(&script, grant, ttl, &[]).await
}

pub(crate) async fn leave(server: &Server, grant: &Grant) -> Result<bool, CallError> {
    let script = "return redis.call('ZREM', KEYS[1], ARGV[1])";
    server.checked(script, grant, &[]).await
}
