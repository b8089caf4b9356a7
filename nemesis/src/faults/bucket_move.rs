//! The `bucket-move` fault, which moves locks between the shards of a service such as raftlock.
//! Each lock name belongs to a *bucket*, and each bucket to one shard (a Raft group). The fault
//! moves all buckets to one random shard or, if a shard is empty, spreads them evenly again.
//!
//! Verified by counting each shard's buckets before the move and after it has finished.

use async_trait::async_trait;
use rand::RngExt;
use serde::Deserialize;
use tokio::time::Instant;

use super::administered::{Request, admin, for_good, via};
use super::rolling::until;
use crate::env::Env;
use crate::fault::Installed;
use crate::order::Order;
use crate::process::Proc;
use crate::receipt::Reason;

pub(crate) const ABOUT: &str = "move all lock names to one Raft group, or spread them out again";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BucketMove {}

#[async_trait]
impl Request for BucketMove {
    async fn ask(env: &dyn Env, order: &Order, _targets: &[Proc], end: Instant) -> Installed {
        let drawn = order.rng().random::<u32>() as usize;
        for_good(shift(env, drawn, end).await)
    }
}

async fn shift(env: &dyn Env, drawn: usize, end: Instant) -> Result<[Vec<u64>; 2], Reason> {
    let admin = admin(env)?;
    let kept = |n| admin.buckets(via(env, n));
    let was = until(end, "no server reports the bucket map", kept).await?;
    let to: Vec<usize> = match was.len() {
        0 | 1 => {
            return Err(Reason::new(
                "the service has only one group: raise its `groups` parameter",
            ));
        }
        groups if was.contains(&0) => (0..groups).collect(),
        groups => vec![drawn % groups],
    };
    until(end, "the move was refused", |n| {
        admin.spread(via(env, n), &to)
    })
    .await?;
    let is = until(end, "the buckets did not finish moving", kept).await?;
    match (0..is.len()).filter(|group| is[*group] > 0).eq(to) {
        true => Ok([was, is]),
        false => Err(Reason(format!(
            "after the move, the groups have {is:?} buckets, which is not the requested \
             distribution"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestEnv, block_on};

    #[test]
    fn buckets_that_stay_are_not_called_moved() {
        let (_running, env) = TestEnv::unmoved();
        let seen = block_on(shift(&env, 0, Instant::now()));
        assert!(seen.is_err_and(|r| r.0.contains("have [2, 2]")));
    }
}
