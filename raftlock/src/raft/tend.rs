//! Adds and removes replicas in each Raft group until the group matches the cluster's agreed list
//! of members (`members.rs`). A new replica receives the log before it becomes a voter, and voters
//! change by joint consensus. The group's current leader derives each step from that list and the
//! group's state. If it crashes, the next leader continues, so no change is left half done.
//!
//! One extra group stores that list and the assignment of locks to groups. Every replica needs this
//! group's data, both to serve clients and to choose the next step. New replicas therefore join the
//! extra group first, and old ones leave it last.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::links::Links;
use super::view::{Step, View};
use super::wire::{Ask, Tell};
use super::{PeerBook, Replica};
use crate::consensus::Raft;
use crate::group::{Answer, Cmd, Group};
use crate::host::{self, sleep, timeout};
use crate::machine::{Op, Reply};
use crate::members::{Agreed, Member, Members};

/// How often to check whether the member list has changed.
const LOOK: Duration = Duration::from_millis(100);
/// How often a leader checks whether its group's membership must change.
const TEND: Duration = Duration::from_millis(200);
/// The timeout for a response, or for a majority to accept a change.
const LIMIT: Duration = Duration::from_secs(5);

/// Keeps the membership of a node's groups in line with the agreed member list.
pub(crate) struct Tender {
    /// The last group stores the bucket map and the member list.
    groups: Vec<Group>,
    replicas: Arc<Vec<Replica>>,
    links: Links,
    book: Arc<PeerBook>,
}

impl Tender {
    /// Starts the background tasks, which run until `tasks` is dropped.
    pub(crate) fn start(
        groups: Vec<Group>,
        replicas: Arc<Vec<Replica>>,
        links: Links,
        book: Arc<PeerBook>,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Self> {
        let tender = Arc::new(Tender {
            groups,
            replicas,
            links,
            book,
        });
        tasks.spawn(host::scoped(Arc::clone(&tender).follow()));
        for group in 0..tender.replicas.len() {
            tasks.spawn(host::scoped(Arc::clone(&tender).tend(group)));
        }
        tender
    }

    /// The members as this node knows them. Before the first change, they come from the
    /// configuration.
    pub(crate) fn members(&self) -> Members {
        if let Some(agreed) = self.book.roster.agreed() {
            return agreed.members.clone();
        }
        let voters = self.replicas.iter().flat_map(Replica::members);
        let one = |id| {
            let addresses = self.book.roster.addresses(id);
            let member = Member {
                peer: addresses.into_iter().next().unwrap_or_default(),
                url: self.book.url(id).unwrap_or_default(),
                incarnation: self.book.incarnation(id),
                leaving: false,
            };
            (id, member)
        };
        Members::founding(voters.map(one).collect())
    }

    /// The number of groups in which a replica is a voter, as far as this node knows.
    pub(crate) fn votes_in(&self, id: u64) -> usize {
        let votes = |replica: &&Replica| {
            let (configs, _) = replica.committed();
            !configs.is_empty() && configs.iter().all(|voters| voters.contains(&id))
        };
        self.replicas.iter().filter(votes).count()
    }

    /// Returns true if every group has exactly these voters, as far as this node knows.
    pub(crate) fn is_settled(&self, members: &Members) -> bool {
        let wanted = members.voters();
        let fits = |replica: &Replica| {
            let (configs, nodes) = replica.committed();
            configs[..] == [wanted.clone()] && nodes == wanted
        };
        members.list.len() == wanted.len() && self.replicas.iter().all(fits)
    }

    /// The leader's view of replication in the map group.
    pub(crate) fn view(&self) -> View {
        self.replicas.last().map(Replica::view).unwrap_or_default()
    }

    /// Contacts a replica that is about to be added, and returns its details.
    ///
    /// # Errors
    /// Returns a message if no replica at that address is waiting to join this cluster.
    pub(crate) async fn meet(&self, id: u64, peer: &str) -> Result<Member, String> {
        let hello = self.links.probe(id, peer).await?;
        Ok(Member {
            peer: peer.to_owned(),
            url: hello.client_url,
            incarnation: Some(hello.incarnation),
            leaving: false,
        })
    }

    /// Adopts the member list from this node's copy of the map.
    pub(crate) fn adopt(&self) {
        let agreed = {
            let Some(group) = self.groups.last() else {
                return;
            };
            let machine = group.shared.machine();
            let Some(stored) = machine.stored_map() else {
                return;
            };
            let known = self.book.roster.agreed().map(|agreed| agreed.version);
            let version = stored.map().version;
            match stored.members() {
                Some(members) if known < Some(version) => Agreed {
                    version,
                    members: Members::clone(members),
                },
                _ => return,
            }
        };
        if let Err(error) = self.book.adopt(&agreed) {
            tracing::error!(%error, "cannot save the member list to disk");
        }
    }

    /// Waits until this node has applied everything that the group has committed so far.
    async fn catch_up(&self, group: usize) -> Option<()> {
        let replica = &self.replicas[group];
        let read_index = async {
            if replica.is_leader() {
                return replica.read_index().await;
            }
            let leader = replica.leader_elsewhere()?;
            match self
                .links
                .ask(leader, group as u32, Ask::ReadIndex, LIMIT)
                .await?
            {
                Tell::ReadIndex(index) => Some(index),
                _ => None,
            }
        };
        let index = timeout(LIMIT, read_index).await.ok()??;
        timeout(LIMIT, replica.wait_applied(index)).await.ok()?
    }

    async fn follow(self: Arc<Self>) {
        loop {
            sleep(LOOK).await;
            self.adopt();
            if self.replicas.last().is_some_and(|map| map.is_leader()) {
                self.let_go().await;
            }
        }
    }

    /// Removes leaving replicas from the member list once no group includes them. It runs on the
    /// leader of the map group.
    async fn let_go(&self) -> Option<()> {
        let agreed = self.book.roster.agreed()?;
        let all = agreed.members.list.iter();
        let mut gone: BTreeSet<u64> = all
            .filter(|(_, member)| member.leaving)
            .map(|(id, _)| *id)
            .collect();
        let mut groups = 0..self.replicas.len();
        while !gone.is_empty()
            && let Some(group) = groups.next()
        {
            self.catch_up(group).await?;
            let (_, nodes) = self.replicas[group].committed();
            gone.retain(|id| !nodes.contains(id));
        }
        if gone.is_empty() {
            return None;
        }
        let map_group = self.groups.last()?;
        let stored = map_group.shared.machine().stored_map()?.clone();
        let members = Arc::new(stored.members()?.without(&gone));
        let op = Op::SetMap {
            expected: stored.map().version,
            map: stored.with_members(Some(members)),
        };
        // If another change came first, the next poll retries.
        if let Answer::Reply(Reply::Done) = map_group.call(|to| Cmd::Propose { op, to }).await {
            tracing::info!(?gone, "removed from the cluster");
        }
        Some(())
    }

    async fn tend(self: Arc<Self>, group: usize) {
        loop {
            sleep(TEND).await;
            let replica = &self.replicas[group];
            let Some(agreed) = self.book.roster.agreed() else {
                continue;
            };
            let voters = agreed.members.voters();
            if replica.is_leader() && replica.view().step(&voters) != Step::Done {
                let _ = timeout(2 * LIMIT, self.change(group)).await;
            }
        }
    }

    /// Returns true if this step may run now, given the progress of the other groups. The caller
    /// must have just caught up with the map group.
    async fn is_time(&self, group: usize, step: &Step, voters: &BTreeSet<u64>) -> Option<bool> {
        let forgets = matches!(step, Step::Forget(_));
        if !forgets && !matches!(step, Step::Vote(_)) {
            return Some(true);
        }
        let map = self.replicas.len() - 1;
        let (configs, nodes) = self.replicas[map].committed();
        if group != map {
            return Some(match forgets {
                true => configs[..] == [voters.clone()],
                false => voters.is_subset(&nodes),
            });
        }
        for other in 0..map {
            self.catch_up(other).await?;
            let (configs, nodes) = self.replicas[other].committed();
            if configs[..] != [voters.clone()] || (forgets && nodes != *voters) {
                return Some(false);
            }
        }
        Some(true)
    }

    /// Performs the next step of a membership change. This node's member list may be stale, and
    /// other leaders may have advanced the group. So it rereads the list, and only changes the
    /// membership that was committed beforehand, which is the one that `let_go` sees.
    async fn change(&self, group: usize) -> Option<()> {
        let replica = &self.replicas[group];
        let before = replica.raft().committed_configuration().at;
        self.catch_up(self.replicas.len() - 1).await?;
        self.adopt();
        let voters = self.book.roster.agreed()?.members.voters();
        let step = replica.view().step(&voters);
        if !self.is_time(group, &step, &voters).await? {
            return None;
        }
        if !matches!(step, Step::Done | Step::Wait) {
            tracing::info!(group, ?step, "the group's members change");
        }
        // A refused step is retried later.
        let taken = replica.act(|raft| raft.log().configuration().at == before && take(raft, step));
        taken.then_some(())
    }
}

/// Passes a step to Raft. A replica that loses its vote keeps receiving the log until a `Forget`
/// step.
fn take(raft: &mut Raft, step: Step) -> bool {
    let members = Arc::clone(raft.members());
    let voters = members.configs.last().cloned().unwrap_or_default();
    match step {
        Step::Done | Step::Wait => false,
        Step::HandOver(heir) => raft.transfer(heir),
        Step::Learn(ids) => raft.change(voters, &members.nodes | &ids),
        Step::Forget(ids) => raft.change(voters, &members.nodes - &ids),
        Step::Vote(ids) => raft.change(ids, members.nodes.clone()),
    }
}
