//! A Redis lock with a deliberate bug: the release does not check the owner, so a holder whose
//! lease has expired frees the next holder's lock. Modelled on laravel/framework#26213.

use std::sync::Arc;

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake};
use crate::locks::redis::{Server, Steps, keys, open};

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "unchecked-delete",
    ids: &["A2"],
    of: Some("redis"),
    about: "the release is a plain DEL that does not check the owner",
    params: &[],
    client: Some(|cx| open(cx, UncheckedDelete)),
};

struct UncheckedDelete;

#[async_trait]
impl Steps for UncheckedDelete {
    async fn release(&self, server: &Arc<Server>, grant: &Grant) -> Result<bool, CallError> {
        let lock = keys(&grant.key).lock;
        server.link.call(redis::cmd("DEL").arg(lock)).await
    }
}
