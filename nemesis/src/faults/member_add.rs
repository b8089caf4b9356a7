//! Grows a cluster by adding standby servers, which are running but are not yet members. All
//! targets are added in one membership change.
//!
//! Verified if they were not voting members before, and each lists itself as one afterwards.

use async_trait::async_trait;
use serde::Deserialize;
use tokio::time::Instant;

use super::administered::{Request, admin, for_good, via};
use super::rolling::until;
use crate::env::{Env, Member};
use crate::fault::Installed;
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

pub(crate) const ABOUT: &str = "add standby servers to the cluster";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberAdd {}

#[async_trait]
impl Request for MemberAdd {
    async fn ask(env: &dyn Env, _order: &Order, targets: &[Proc], end: Instant) -> Installed {
        for_good(add(env, &Proc::ids(targets), end).await)
    }
}

async fn voters(env: &dyn Env, via: ProcId) -> Result<Vec<ProcId>, String> {
    let cluster = env
        .membership()
        .ok_or("this system does not report its cluster members")?;
    let members = cluster.members(via).await?.into_iter();
    let voter = |m: Member| {
        m.votes
            .then_some(m.node)
            .ok_or_else(|| format!("{via} lists {} as a non-voting member", m.node))
    };
    members.map(voter).collect()
}

/// Adds the members, and returns the number of voters before and after.
async fn add(env: &dyn Env, new: &[ProcId], end: Instant) -> Result<[usize; 2], Reason> {
    let admin = admin(env)?;
    let was = until(end, "no server reports the cluster's members", |n| {
        voters(env, via(env, n))
    })
    .await?;
    if let Some(id) = new.iter().find(|id| was.contains(id)) {
        return Err(Reason(format!(
            "{id} is already a member: target standby servers instead"
        )));
    }
    until(end, "the new members were not added", |n| {
        admin.add(via(env, n), new)
    })
    .await?;
    let mut is = 0;
    for id in new {
        let votes = |_| async move {
            let all = voters(env, *id).await?;
            all.contains(id)
                .then_some(all.len())
                .ok_or_else(|| "the new server does not list itself as a member".to_owned())
        };
        is = until(end, &format!("{id} has no vote"), votes).await?;
    }
    Ok([was.len(), is])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestEnv, block_on};

    #[test]
    fn who_has_no_vote_afterwards_or_had_one_before_is_not_called_added() {
        let (_running, env) = TestEnv::unmoved();
        for (node, why) in [(1, "has no vote"), (0, "already a member")] {
            let seen = block_on(add(&env, &[ProcId::Node(node)], Instant::now()));
            assert!(seen.is_err_and(|r| r.0.contains(why)), "{why}");
        }
    }
}
