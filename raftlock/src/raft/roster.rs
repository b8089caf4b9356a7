//! Tracks which replicas this node regards as members of the cluster, and their addresses.
//!
//! Until the first membership change, the members come from this node's configuration. Afterwards,
//! they come from the list that the cluster agreed on through Raft (`members.rs`). That list is
//! saved outside the log too, because replicas need each other's addresses before they can elect a
//! leader. Replicas also send it to each other whenever they connect.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::members::Agreed;
use crate::wal::{Dir, read_json};

const FILE: &str = "members.json";

/// What a number is to this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// A replica; with its incarnation, if that was agreed on.
    Member(Option<u64>),
    /// One that was removed.
    Removed,
    /// One that was never added.
    Unknown,
}

/// The replicas, as this one knows them.
pub(crate) struct Roster {
    id: u64,
    /// Peer addresses by the configuration.
    configured: BTreeMap<u64, String>,
    /// It waits to be added to a cluster that there is: whoever knows the cluster's secret may do
    /// that.
    joining: bool,
    dir: Arc<dyn Dir>,
    agreed: watch::Sender<Option<Arc<Agreed>>>,
    adopting: Mutex<()>,
}

impl Roster {
    /// As it was written down last.
    pub(crate) fn open(
        id: u64,
        configured: BTreeMap<u64, String>,
        joining: bool,
        dir: Arc<dyn Dir>,
    ) -> io::Result<Self> {
        let agreed: Option<Agreed> = read_json(&*dir, FILE)?;
        Ok(Roster {
            id,
            configured,
            joining,
            dir,
            agreed: watch::channel(agreed.map(Arc::new)).0,
            adopting: Mutex::new(()),
        })
    }

    /// The members, if they were ever changed.
    pub(crate) fn agreed(&self) -> Option<Arc<Agreed>> {
        self.agreed.borrow().clone()
    }

    /// Changes with the members.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Arc<Agreed>>> {
        self.agreed.subscribe()
    }

    /// Takes members that the cluster agreed on; true if they are news. They are on disk before
    /// anybody here goes by them.
    pub(crate) fn adopt(&self, told: &Agreed) -> io::Result<bool> {
        let _adopting = self.adopting.lock();
        let known = self.agreed().map(|known| known.version);
        let (list, spent) = (&told.members.list, told.members.is_spent(self.id));
        // Who waits to be added is asked before it is a member.
        if known >= Some(told.version) || !(list.contains_key(&self.id) || spent) {
            return Ok(false);
        }
        self.dir.replace(FILE, &serde_json::to_vec(told)?)?;
        self.agreed.send_replace(Some(Arc::new(told.clone())));
        Ok(true)
    }

    /// What a replica of this number is.
    pub(crate) fn standing(&self, id: u64) -> Standing {
        match self.agreed() {
            Some(agreed) => match agreed.members.list.get(&id) {
                Some(member) => Standing::Member(member.incarnation),
                None if agreed.members.is_spent(id) => Standing::Removed,
                None => Standing::Unknown,
            },
            None if self.joining || self.configured.contains_key(&id) => Standing::Member(None),
            None => Standing::Unknown,
        }
    }

    /// The other replicas.
    pub(crate) fn others(&self) -> BTreeSet<u64> {
        let mut all: BTreeSet<u64> = match self.agreed() {
            Some(agreed) => agreed.members.list.keys().copied().collect(),
            None => self.configured.keys().copied().collect(),
        };
        all.remove(&self.id);
        all
    }

    /// Where a replica may be: as agreed, and as the configuration has it, where it has moved
    /// since.
    pub(crate) fn addresses(&self, id: u64) -> Vec<String> {
        let agreed = self.agreed();
        let member = agreed
            .as_ref()
            .and_then(|agreed| agreed.members.list.get(&id));
        let agreed = member.map(|member| member.peer.clone());
        let configured = self
            .configured
            .get(&id)
            .filter(|addr| agreed.as_ref() != Some(addr));
        agreed.into_iter().chain(configured.cloned()).collect()
    }

    /// Base URL under which clients reach a replica that was not met in this run.
    pub(crate) fn url(&self, id: u64) -> Option<String> {
        let agreed = self.agreed()?;
        let url = &agreed.members.list.get(&id)?.url;
        (!url.is_empty()).then(|| url.clone())
    }
}
