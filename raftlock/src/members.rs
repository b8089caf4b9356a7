//! Defines the cluster's agreed list of replicas, and validates changes to it. After the first
//! membership change, the list is stored in the extra Raft group that also holds the assignment of
//! locks to groups (`buckets.rs`).
//!
//! The list is the desired state, and each group's leader changes that group's Raft membership to
//! match (`raft/tend.rs`). A replica number is never reused. A replica that was removed or lost its
//! directory has forgotten its votes and acknowledgements, so it must not return under its old
//! identity.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::flaw::{self, Flaw};

/// The maximum number of voters. Each entry waits for a majority, and the handshake lists every
/// replica.
const MOST: usize = 9;
/// The maximum length of an address or URL, in bytes.
const TEXT: usize = 300;

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The address at which other replicas reach it, as `host:port`.
    pub peer: String,
    /// The base URL at which clients reach it. It is empty until the replica has first connected.
    pub url: String,
    /// A random id of its data directory, or `None` until it has first connected. A different
    /// directory counts as a different replica.
    pub incarnation: Option<u64>,
    /// The replica is being removed.
    pub leaving: bool,
}

/// All replicas, and a record of which replica numbers have been used.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// The replicas by number. A leaving replica is removed once no group depends on it.
    pub list: BTreeMap<u64, Member>,
    /// The highest replica number assigned so far.
    pub highest: u64,
}

/// The member list at one version of the map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Agreed {
    /// Version of the map.
    pub version: u64,
    /// The members.
    pub members: Members,
}

impl Members {
    /// Creates the initial member list of a new cluster.
    pub fn founding(list: BTreeMap<u64, Member>) -> Self {
        let highest = list.last_key_value().map_or(0, |(id, _)| *id);
        Members { list, highest }
    }

    /// The replicas that should be voters in every group.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        let stays = self.list.iter().filter(|(_, member)| !member.leaving);
        stays.map(|(id, _)| *id).collect()
    }

    /// Returns true if this number has been used and no current member has it.
    pub(crate) fn is_spent(&self, id: u64) -> bool {
        id <= self.highest && !self.list.contains_key(&id)
    }

    /// Returns a copy with members added and removed.
    ///
    /// # Errors
    /// Returns a message if a number or address is taken, or if the resulting cluster size is not
    /// allowed.
    pub fn change(
        &self,
        add: BTreeMap<u64, Member>,
        remove: &BTreeSet<u64>,
    ) -> Result<Self, String> {
        let mut next = self.clone();
        for id in remove {
            match next.list.get_mut(id) {
                Some(member) if !member.leaving => member.leaving = true,
                Some(_) => return Err(format!("replica {id} is already being removed")),
                None => return Err(format!("replica {id} is not a member")),
            }
        }
        for (id, member) in add {
            next.check_new(id, &member)?;
            next.highest = next.highest.max(id);
            next.list.insert(id, member);
        }
        match next.voters().len() {
            0 => Err("the change would remove every replica; keep at least one".to_owned()),
            count if count > MOST => Err(format!("{count} replicas are too many; use 1, 3 or 5")),
            count if count.is_multiple_of(2) => Err(format!(
                "{count} replicas tolerate no more failures than {}; use 1, 3 or 5: several can \
                 be added or removed at once",
                count - 1
            )),
            _ if flaw::active(Flaw::LeaveAtOnce) => Ok(next.without(remove)),
            _ => Ok(next),
        }
    }

    /// Checks that a new replica may use this number.
    ///
    /// # Errors
    /// Returns a message if the number has been used before.
    pub(crate) fn is_free(&self, id: u64) -> Result<(), String> {
        match id > self.highest {
            true => Ok(()),
            false => Err(format!(
                "replica number {id} cannot be reused: use {}, even on the machine of an old \
                 replica",
                self.highest + 1
            )),
        }
    }

    fn check_new(&self, id: u64, new: &Member) -> Result<(), String> {
        self.is_free(id)?;
        if new.peer.len() > TEXT || new.url.len() > TEXT {
            return Err(format!(
                "replica {id} has an address longer than {TEXT} bytes"
            ));
        }
        let same = |(_, other): &(&u64, &Member)| !other.leaving && other.peer == new.peer;
        match self.list.iter().find(same) {
            Some((other, _)) => Err(format!(
                "replicas {other} and {id} have the same address, {}",
                new.peer
            )),
            None => Ok(()),
        }
    }

    /// Returns a copy without the replicas in `gone`.
    pub fn without(&self, gone: &BTreeSet<u64>) -> Self {
        let mut next = self.clone();
        next.list.retain(|id, _| !gone.contains(id));
        next
    }

    /// Returns true if this list is a valid successor of `before`. New members must have numbers
    /// that were never used.
    pub fn follow(&self, before: &Members) -> bool {
        let mut new = self.list.keys().filter(|id| !before.list.contains_key(id));
        self.highest >= before.highest
            && self.list.keys().all(|id| *id <= self.highest)
            && new.all(|id| *id > before.highest)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn member(peer: &str) -> Member {
        Member {
            peer: peer.to_owned(),
            url: String::new(),
            incarnation: None,
            leaving: false,
        }
    }

    fn three() -> Members {
        Members::founding((1..=3).map(|id| (id, member(&format!("{id}:1")))).collect())
    }

    fn change(from: &Members, add: &[(u64, &str)], remove: &[u64]) -> Result<Members, String> {
        let add = add.iter().map(|(id, peer)| (*id, member(peer)));
        from.change(add.collect(), &remove.iter().copied().collect())
    }

    #[test]
    fn a_number_is_given_once() {
        let three = three();
        let next = change(&three, &[(5, "2:1")], &[2]).unwrap();
        assert_eq!(next.voters(), [1, 3, 5].into());
        assert!(next.follow(&three) && !three.follow(&next));
        assert!(!next.is_spent(2), "it votes until the groups let it go");
        let settled = next.without(&[2].into());
        assert!(settled.follow(&next) && settled.is_spent(2) && settled.is_spent(4));
        for id in [2, 4, 5] {
            let why = change(&settled, &[(id, "x:1")], &[3]).unwrap_err();
            assert!(why.contains("be reused: use 6"), "{why}");
        }
        let mut again = settled.clone();
        again.list.insert(2, member("2:1"));
        assert!(!again.follow(&settled));
    }

    #[test]
    fn what_would_leave_the_cluster_worse_off_is_refused() {
        let three = three();
        let why = |add: &[(u64, &str)], remove: &[u64]| change(&three, add, remove).unwrap_err();
        assert!(why(&[(4, "4:1")], &[]).contains("4 replicas tolerate no more failures than 3"));
        assert!(why(&[], &[3]).contains("several can be"));
        assert!(why(&[], &[1, 2, 3]).contains("every replica"));
        assert!(why(&[], &[4]).contains("not a member"));
        assert!(why(&[(4, "1:1")], &[2]).contains("same address"));
        let gone = change(&three, &[(4, "4:1")], &[2]).unwrap();
        assert!(
            change(&gone, &[], &[2])
                .unwrap_err()
                .contains("being removed")
        );
        assert_eq!(change(&three, &[], &[2, 3]).unwrap().voters(), [1].into());
    }
}
