//! A Redis lock with a deliberate bug: a renewal succeeds on an expired key, so it revives a grant
//! even after another client has held and released the lock. Modelled on redlock-rb#36.

use crate::locks::client::Mistake;
use crate::locks::redis::{Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "reviving-renewal",
    ids: &["A8"],
    of: Some("redis"),
    about: "a renewal succeeds on an expired key",
    params: &[],
    client: Some(|cx| open(cx, RevivingRenewal)),
};

struct RevivingRenewal;

impl Steps for RevivingRenewal {
    const RENEW: &str = "
local owner = redis.call('GET', KEYS[1])
if owner and owner ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return 1";
}
