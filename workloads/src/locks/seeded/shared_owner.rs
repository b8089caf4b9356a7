//! A Redis lock with a deliberate bug: all clients use the same owner id, so any of them can renew
//! or release a lock that another holds. Modelled on redsync#168.

use crate::locks::client::{Mistake, Want};
use crate::locks::redis::{Steps, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "shared-owner",
    ids: &["A5"],
    of: Some("redis"),
    about: "the owner id is the lock's name, so all clients share it",
    params: &[],
    client: Some(|cx| open(cx, SharedOwner)),
};

struct SharedOwner;

impl Steps for SharedOwner {
    fn owner(&self, want: &Want) -> String {
        want.key.to_string()
    }
}
