//! Lua scripts that the Redis locks in `count_then_add.rs` and `wrapped_tickets.rs` share. Both
//! keep their owners in a sorted set, scored by lease expiry on the server's clock. The scripts
//! drop expired owners, renew a lease and release it.

/// [`NOW`] as a literal, which `concat!` needs.
macro_rules! now {
    () => {
        "
local t = redis.call('TIME')
local now = t[1] * 1000 + math.floor(t[2] / 1000)
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)"
    };
}

/// The prefix of the other scripts. It removes expired owners, and sets `now` to the server's time.
pub(crate) const NOW: &str = now!();

pub(crate) const RENEW: &str = concat!(
    now!(),
    "
if not redis.call('ZSCORE', KEYS[1], ARGV[1]) then return 0 end
redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1])
return 1"
);

pub(crate) const LEAVE: &str = "return redis.call('ZREM', KEYS[1], ARGV[1])";
