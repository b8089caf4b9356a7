//! A Redis lock with a deliberate bug: the fencing token is random, so it is unique but does not
//! increase. Modelled on amazon-dynamodb-lock-client#62.

use std::sync::Arc;

use async_trait::async_trait;

use crate::locks::client::{CallError, Grant, Mistake, Want};
use crate::locks::redis::{Right, Server, Steps, open};
use crate::protocol::Fence;

pub(crate) const MISTAKE: Mistake = Mistake {
    name: "random-fence",
    ids: &["A55"],
    of: Some("redis"),
    about: "the fencing token is random",
    params: &[],
    client: Some(|cx| open(cx, RandomFence)),
};

struct RandomFence;

#[async_trait]
impl Steps for RandomFence {
    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let grant = Right.acquire(server, want).await?;
        Ok(Grant {
            fence: Some(Fence(rand::random())),
            ..grant
        })
    }
}
