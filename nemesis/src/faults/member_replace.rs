//! Replaces cluster members, as after the loss of a machine. The server is killed and its data
//! wiped. The service's own membership change then adds a new member at the same address.
//!
//! Verified when both the new server and another one list a voter with a new id at that address,
//! and no longer list the old id.

use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use tokio::time::Instant;

use super::kill::{How, Kill};
use super::rolling::{self, Change, until};
use crate::env::{Abilities, Data, Env, Member, Membership};
use crate::fault::{Fault, Installed, Place, Preset};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

pub(crate) const ABOUT: &str = "kill a server, wipe it, and add it to its cluster as a new member";

const CANNOT: &str =
    "cannot change its members in this configuration (see `fencepost explain member-replace`)";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberReplace {}

/// Wipes each target, and adds it to its cluster as a new member.
pub fn replace_member() -> Preset {
    Preset::new(FaultName::MemberReplace, MemberReplace {})
}

#[async_trait]
impl Fault for MemberReplace {
    fn kind(&self) -> FaultKind {
        FaultKind::Kill
    }

    fn place(&self) -> Place {
        Place::Controller
    }

    fn kills(&self) -> bool {
        true
    }

    fn promotes(&self) -> bool {
        true
    }

    fn time_per_target(&self) -> Duration {
        rolling::EACH
    }

    fn suits(&self, service: Abilities) -> Result<(), Reason> {
        match service.membership {
            true => Ok(()),
            false => Err(Reason::new(CANNOT)),
        }
    }

    fn reaches(&self, all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        if all
            .iter()
            .filter(|id| matches!(id, ProcId::Node(_)))
            .count()
            < 3
        {
            return Err(Reason::new(
                "three running servers are needed to keep a majority",
            ));
        }
        rolling::only_nodes(targets)
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        cluster(env).map_err(Reason)?;
        self.reaches(&Proc::ids(&env.procs()), &Proc::ids(targets))?;
        Kill::default().available(env, order, targets)
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        rolling::roll(self.clone(), env, targets, rolling::EACH).await
    }
}

#[async_trait]
impl Change for MemberReplace {
    async fn make(
        &self,
        env: &dyn Env,
        node: &Proc,
        end: Instant,
    ) -> Result<(String, String), Reason> {
        let (cluster, id) = (cluster(env).map_err(Reason)?, node.id);
        let mut others = Proc::ids(&env.procs());
        others.retain(|other| matches!(other, ProcId::Node(_)) && *other != id);
        if others.is_empty() {
            return Err(Reason::new("no other server is running"));
        }
        // Try the servers in turn, because some services accept membership changes only at the
        // leader.
        let via = |n: usize| others[n % others.len()];

        let old = until(end, "is not a member", |n| voter(cluster, via(n), id)).await?;
        rolling::stop(env, node, How::Kill).await?;
        until(end, "was not removed", |n| cluster.make_room(via(n), old)).await?;
        rolling::start(env, id, Data::Wiped).await?;
        until(end, "was not added", |n| cluster.admit(via(n), old)).await?;
        until(end, "was not replaced", |n| successor(cluster, via(n), old)).await?;
        let new = until(end, "does not serve", |_| successor(cluster, id, old)).await?;
        Ok((old.id.to_string(), new.id.to_string()))
    }

    async fn read(&self, env: &dyn Env, node: ProcId) -> Result<String, String> {
        Ok(voter(cluster(env)?, node, node).await?.id.to_string())
    }
}

fn cluster(env: &dyn Env) -> Result<&dyn Membership, String> {
    env.membership()
        .ok_or_else(|| format!("this system {CANNOT}"))
}

/// Returns the member on `node`, as listed by `via`. Fails unless there is exactly one and it is a
/// voter.
async fn voter(cluster: &dyn Membership, via: ProcId, node: ProcId) -> Result<Member, String> {
    let mut there = cluster.members(via).await?;
    there.retain(|m| m.node == node);
    match there[..] {
        [one] if one.votes => Ok(one),
        [one] => Err(format!(
            "{via} lists member {} as a non-voting member",
            one.id
        )),
        _ => Err(format!("{via} lists {} members there", there.len())),
    }
}

async fn successor(cluster: &dyn Membership, via: ProcId, old: Member) -> Result<Member, String> {
    match voter(cluster, via, old.node).await? {
        new if new.id == old.id => Err(format!("{via} still lists member {}", old.id)),
        new => Ok(new),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Mutex;

    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::receipt::Receipt;
    use crate::testing::{TestEnv, block_on};

    /// A fake cluster that accepts every request, but acts only as its fields say.
    struct Cluster {
        list: Mutex<Vec<Member>>,
        removes: bool,
        /// Whether it adds a member, and whether that votes.
        adds: Option<bool>,
    }

    #[async_trait]
    impl Membership for Cluster {
        async fn members(&self, _via: ProcId) -> Result<Vec<Member>, String> {
            Ok(self.list.lock().unwrap().clone())
        }

        async fn make_room(&self, _via: ProcId, old: Member) -> Result<(), String> {
            self.list
                .lock()
                .unwrap()
                .retain(|m| !self.removes || *m != old);
            Ok(())
        }

        async fn admit(&self, _via: ProcId, old: Member) -> Result<(), String> {
            let id = old.id + 10;
            let new = self.adds.map(|votes| Member { id, votes, ..old });
            self.list.lock().unwrap().extend(new);
            Ok(())
        }
    }

    /// Replaces all three nodes. Returns the install and heal receipts, and the data that each node
    /// was restarted with.
    fn replace_all(removes: bool, adds: Option<bool>) -> (Receipt, Receipt, Vec<Data>) {
        let (_running, mut env) = TestEnv::with_nodes(3);
        let member = |n: u32| Member {
            id: n.into(),
            node: ProcId::Node(n),
            votes: true,
        };
        let list = Mutex::new((0..3).map(member).collect());
        env.membership = Some(Box::new(Cluster {
            list,
            removes,
            adds,
        }));
        let done = block_on(rolling::roll(
            MemberReplace {},
            &env,
            &env.procs(),
            Duration::ZERO,
        ));
        let healed = block_on(done.handle.unwrap().heal(&env));
        (done.receipt, healed, env.started_with())
    }

    #[test]
    fn each_target_comes_back_empty_as_another_member() {
        let (done, healed, data) = replace_all(true, Some(true));
        assert_eq!(done.status, FaultStatus::Installed, "{done:?}");
        assert_eq!(done.evidence["node:2"]["was"], "2");
        assert_eq!(done.evidence["node:2"]["is"], "12");
        assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");
        assert_eq!(data, vec![Data::Wiped; 3]);
    }

    #[test]
    fn a_change_that_the_servers_do_not_show_is_not_called_installed() {
        for (removes, adds, why, heal) in [
            (false, None, "still lists member 0", FaultStatus::Healed),
            (
                false,
                Some(true),
                "lists 2 members",
                FaultStatus::Indeterminate,
            ),
            (true, None, "lists 0 members", FaultStatus::Indeterminate),
            (true, Some(false), "non-voting", FaultStatus::Indeterminate),
        ] {
            let (done, healed, data) = replace_all(removes, adds);
            assert_eq!(
                (done.status, healed.status),
                (FaultStatus::Indeterminate, heal)
            );
            assert!(done.reason.unwrap().0.contains(why), "{why}");
            assert_eq!(data.len(), 1, "the other nodes are left alone");
        }
    }

    #[test]
    fn what_cannot_be_replaced_is_refused() {
        let (fault, nodes) = (MemberReplace {}, [0, 1, 2].map(ProcId::Node));
        assert!(fault.suits(Abilities::default()).is_err());
        assert!(fault.reaches(&nodes, &nodes).is_ok());
        assert!(fault.reaches(&nodes[..2], &nodes[..1]).is_err());
        assert!(fault.reaches(&nodes, &[ProcId::Worker(0)]).is_err());
    }
}
