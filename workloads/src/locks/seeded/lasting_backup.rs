//! A Redis lock with a deliberate bug: it keeps a backup key that never expires. After the lock
//! expires, the next acquire restores it from the backup, and it is never freed. In the correct
//! version, the backup expires with the lease. Modelled on hazelcast PR#9842.

use crate::locks::client::Mistake;
use crate::locks::redis::{Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "lasting-backup",
    ids: &["A45"],
    of: Some("redis"),
    about: "the lock is restored from a backup key that never expires",
    params: &["twin"],
    client: Some(|cx| {
        let ends = cx.param("twin", false)?;
        open(cx, LastingBackup(if ends { "ends" } else { "stays" }))
    }),
};

struct LastingBackup(&'static str);

impl Steps for LastingBackup {
    const ACQUIRE: &str = "
local backup = KEYS[1] .. ':backup'
if redis.call('GET', KEYS[1]) then return false end
local kept = redis.call('GET', backup)
if kept then
  redis.call('RENAME', backup, KEYS[1])
  return false
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
redis.call('SET', backup, ARGV[1])
if ARGV[3] == 'ends' then redis.call('PEXPIRE', backup, ARGV[2]) end
return redis.call('INCR', KEYS[2])";

    const RENEW: &str = "
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
if ARGV[3] == 'ends' then redis.call('PEXPIRE', KEYS[1] .. ':backup', ARGV[2]) end
return redis.call('PEXPIRE', KEYS[1], ARGV[2])";

    const RELEASE: &str = "
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1] .. ':backup')
return redis.call('DEL', KEYS[1])";

    fn argument(&self) -> Option<String> {
        Some(self.0.into())
    }
}
