//! Chooses the node to which the client sends a request. Each lock belongs to one Raft group, and
//! only that group's leader serves it. The client therefore caches the bucket map, which gives the
//! group for a hash of the lock's name, and the last known leader of each group.

use std::collections::HashMap;
use std::time::Duration;

use serde::Deserialize;

use crate::clock::{self, Moment};

/// The number of buckets. A lock's bucket is the CRC-32 of its name modulo this.
const BUCKETS: usize = 4096;

/// The response to `GET /v1/map`, which is cached until a node reports a newer version.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct BucketMap {
    /// The version, which increases with every change.
    pub version: u64,
    /// Group of each bucket.
    pub groups: Vec<u32>,
    /// The client URLs of the cluster's nodes, as far as the responding node knows them.
    #[serde(default)]
    pub nodes: Vec<String>,
}

impl BucketMap {
    /// The group that stores the lock `name`.
    pub fn group_of(&self, name: &str) -> Option<u32> {
        let bucket = crc32fast::hash(name.as_bytes()) as usize % BUCKETS;
        self.groups.get(bucket).copied()
    }
}

/// Extracts the group from a session id, whose first byte it is.
pub(crate) fn group_of_session(session: &str) -> Option<u32> {
    u32::from_str_radix(session.get(..2)?, 16).ok()
}

/// How often a client with a session refreshes its list of nodes. It also does so after a leader
/// change, because all nodes may be replaced during its lifetime.
const LOOK: Duration = Duration::from_secs(60);

/// Routes a request to the known leader of its group, or else to the current node.
#[derive(Debug)]
pub(crate) struct Routes {
    nodes: Vec<String>,
    /// The number of nodes at the start of the list that the user configured. They are never
    /// removed.
    given: usize,
    next_look: Moment,
    current: usize,
    leaders: HashMap<u32, usize>,
    /// The bucket map, once it was read.
    pub(crate) map: Option<BucketMap>,
}

impl Routes {
    pub(crate) fn new(nodes: Vec<String>) -> Self {
        Routes {
            given: nodes.len(),
            next_look: clock::now().after(LOOK),
            nodes,
            current: 0,
            leaders: HashMap::new(),
            map: None,
        }
    }

    /// Whether a refresh of the node list is due. It returns true to only one caller.
    pub(crate) fn must_look(&mut self) -> bool {
        let due = self.next_look.left().is_zero();
        if due {
            self.next_look = clock::now().after(LOOK);
        }
        due
    }

    /// Makes a refresh of the node list due immediately.
    pub(crate) fn look_again(&mut self) {
        self.next_look = clock::now();
    }

    /// Replaces the discovered nodes with the cluster's current members.
    pub(crate) fn learn(&mut self, members: Vec<String>) {
        let before = std::mem::take(&mut self.nodes);
        self.nodes = before[..self.given].to_vec();
        for node in members {
            if !self.nodes.contains(&node) {
                self.nodes.push(node);
            }
        }
        let nodes = &self.nodes;
        let now = |at: usize| nodes.iter().position(|node| *node == before[at]);
        self.current = now(self.current).unwrap_or(0);
        let leaders = self.leaders.drain();
        self.leaders = leaders
            .filter_map(|(group, at)| Some((group, now(at)?)))
            .collect();
    }

    /// How many nodes are known.
    pub(crate) fn count(&self) -> usize {
        self.nodes.len()
    }

    /// The node for a request of this group.
    pub(crate) fn node(&self, group: Option<u32>) -> &str {
        let leader = group.and_then(|group| self.leaders.get(&group).copied());
        &self.nodes[leader.unwrap_or(self.current) % self.nodes.len()]
    }

    /// Records that a request for this group failed. Its leader is forgotten, and the next node is
    /// tried.
    pub(crate) fn failed(&mut self, group: Option<u32>) {
        let at = group.and_then(|group| self.leaders.remove(&group));
        self.current = (at.unwrap_or(self.current) + 1) % self.nodes.len();
    }

    /// Records the map version that a node uses. An older cached map is discarded, and fetched
    /// again on next use.
    pub(crate) fn told_of_map(&mut self, version: u64) {
        if self.map.as_ref().is_some_and(|map| map.version < version) {
            self.map = None;
        }
    }

    /// Records the leader that a node named for this group.
    pub(crate) fn led_by(&mut self, group: Option<u32>, leader: String) {
        let at = self.nodes.iter().position(|node| *node == leader);
        let at = at.unwrap_or_else(|| {
            self.nodes.push(leader);
            self.nodes.len() - 1
        });
        match group {
            Some(group) => {
                if self.leaders.insert(group, at) != Some(at) {
                    self.look_again();
                }
            }
            None => self.current = at,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_has_its_own_leader() {
        let mut routes = Routes::new(vec!["a".to_owned(), "b".to_owned(), "c".to_owned()]);
        assert_eq!(routes.node(Some(1)), "a");
        routes.led_by(Some(1), "c".to_owned());
        routes.led_by(Some(2), "b".to_owned());
        assert_eq!(
            [0, 1, 2].map(|group| routes.node(Some(group))),
            ["a", "c", "b"]
        );
        routes.failed(Some(1));
        assert_eq!(routes.node(Some(1)), "a", "the one after c");
        assert_eq!(routes.node(Some(2)), "b", "the others are left alone");
        routes.led_by(None, "d".to_owned());
        assert_eq!(routes.node(None), "d");
    }

    #[test]
    fn replaced_nodes_are_forgotten_and_given_ones_kept() {
        let names = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let mut routes = Routes::new(names("a b"));
        routes.led_by(Some(1), "c".to_owned());
        routes.led_by(Some(2), "b".to_owned());
        routes.led_by(None, "d".to_owned());
        routes.learn(names("b c e"));
        assert_eq!(routes.nodes, names("a b c e"));
        assert_eq!([1, 2].map(|group| routes.node(Some(group))), ["c", "b"]);
        assert_eq!(routes.node(None), "a", "d is gone");
        routes.learn(names("e f"));
        assert_eq!(routes.nodes, names("a b e f"));
        assert_eq!(routes.node(Some(1)), "a", "its leader is gone");
    }

    #[test]
    fn groups_are_read_from_names_and_sessions() {
        let map = BucketMap {
            version: 1,
            groups: (0..4096).map(|bucket| bucket % 4).collect(),
            nodes: Vec::new(),
        };
        assert_eq!(map.group_of("123456789"), Some(0xCBF4_3926 % 4096 % 4));
        assert_eq!(group_of_session("03ffffffffffffff"), Some(3));
        assert_eq!(group_of_session("x"), None);
    }
}
