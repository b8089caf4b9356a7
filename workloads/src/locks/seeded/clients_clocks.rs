//! A Redis lock with a deliberate bug: expiry is decided by the clients' clocks, so a client whose
//! clock is ahead takes a lock that is still held. `skew_ms` is how far this client's clock is
//! ahead. Modelled on ShedLock#231.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::locks::client::Mistake;
use crate::locks::redis::{Steps, ms, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "clients-clocks",
    ids: &["A22"],
    of: Some("redis"),
    about: "one client's clock sets the expiry time, and another client's clock checks it",
    params: &["skew_ms"],
    client: Some(|cx| open(cx, ClientsClocks(cx.millis("skew_ms", 0)?))),
};

struct ClientsClocks(Duration);

impl Steps for ClientsClocks {
    /// ARGV: owner, TTL, and the caller's current time, in milliseconds.
    const ACQUIRE: &str = "
local till = redis.call('HGET', KEYS[1], 'until')
if till and tonumber(till) > tonumber(ARGV[3]) then return false end
redis.call('HSET', KEYS[1], 'owner', ARGV[1], 'until', ARGV[3] + ARGV[2])
return redis.call('INCR', KEYS[2])";

    const RENEW: &str = "
if redis.call('HGET', KEYS[1], 'owner') ~= ARGV[1] then return 0 end
redis.call('HSET', KEYS[1], 'until', ARGV[3] + ARGV[2])
return 1";

    const RELEASE: &str = "
if redis.call('HGET', KEYS[1], 'owner') ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])";

    fn argument(&self) -> Option<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Some(ms(now.unwrap_or_default() + self.0))
    }
}
