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

/// The membership status of a replica number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// A current member, with its incarnation if the agreed list has one.
    Member(Option<u64>),
    /// One that was removed.
    Removed,
    /// One that was never added.
    Unknown,
}

/// The cluster's replicas, as this node knows them.
pub(crate) struct Roster {
    id: u64,
    /// The peer addresses from the configuration.
    configured: BTreeMap<u64, String>,
    /// This node is waiting to join an existing cluster. Any replica that knows the cluster's
    /// secret may add it.
    joining: bool,
    dir: Arc<dyn Dir>,
    agreed: watch::Sender<Option<Arc<Agreed>>>,
    adopting: Mutex<()>,
}

impl Roster {
    /// Loads the member list that was last saved.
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

    /// The agreed member list, or `None` if the membership has never changed.
    pub(crate) fn agreed(&self) -> Option<Arc<Agreed>> {
        self.agreed.borrow().clone()
    }

    /// Subscribes to changes of the member list.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Arc<Agreed>>> {
        self.agreed.subscribe()
    }

    /// Adopts an agreed member list, and returns true if it is newer. The list is saved to disk
    /// before it takes effect.
    pub(crate) fn adopt(&self, told: &Agreed) -> io::Result<bool> {
        let _adopting = self.adopting.lock();
        let known = self.agreed().map(|known| known.version);
        let (list, spent) = (&told.members.list, told.members.is_spent(self.id));
        // A joining replica is contacted before it is a member, so it ignores lists that lack it.
        if known >= Some(told.version) || !(list.contains_key(&self.id) || spent) {
            return Ok(false);
        }
        self.dir.replace(FILE, &serde_json::to_vec(told)?)?;
        self.agreed.send_replace(Some(Arc::new(told.clone())));
        Ok(true)
    }

    /// The membership status of this replica number.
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

    /// The addresses to try for a replica: the agreed one, and the configured one in case it has
    /// moved.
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

    /// The client URL from the agreed list, for a replica that has not connected since this node
    /// started.
    pub(crate) fn url(&self, id: u64) -> Option<String> {
        let agreed = self.agreed()?;
        let url = &agreed.members.list.get(&id)?.url;
        (!url.is_empty()).then(|| url.clone())
    }
}
