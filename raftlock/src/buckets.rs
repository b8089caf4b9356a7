//! Decides which Raft group stores a lock. A cluster can divide its locks among several independent
//! Raft groups. Each lock name hashes to one of 4,096 buckets, and the *bucket map* assigns each
//! bucket to a group.
//!
//! The map is stored in its own Raft group, which is numbered after the lock groups. Every node
//! replicates it. Clients cache a copy, and responses tell them which version the node used.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::members::Members;
use crate::wal::{Dir, read_json};

/// The number of buckets. It must never change: a lock's bucket is fixed, and only a bucket's group
/// can change.
pub const BUCKETS: usize = 4096;

/// A bucket's number, below [`BUCKETS`].
pub type Bucket = u16;

/// Assigns each bucket to a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketMap {
    /// The version, which increases with every change. Clients use it to validate their cached
    /// copy.
    pub version: u64,
    /// Group of each of the [`BUCKETS`] buckets.
    pub groups: Vec<u32>,
}

impl BucketMap {
    /// Distributes the buckets evenly across the groups `0..count`.
    pub fn even(count: u32) -> Self {
        let count = count.max(1);
        BucketMap {
            version: 1,
            groups: (0..BUCKETS as u32).map(|bucket| bucket % count).collect(),
        }
    }

    /// Whether the map has a group for every bucket.
    pub(crate) fn is_whole(&self) -> bool {
        self.groups.len() == BUCKETS
    }

    /// The number of buckets in a group.
    pub(crate) fn kept_by(&self, group: u32) -> usize {
        self.groups.iter().filter(|at| **at == group).count()
    }

    /// Assigns each of `buckets` to a group in `over`. The groups' shares differ by at most one,
    /// and as few buckets as possible move.
    pub(crate) fn deal(
        &self,
        buckets: &BTreeSet<Bucket>,
        over: &BTreeSet<u32>,
    ) -> BTreeMap<Bucket, u32> {
        let kept = |group: &u32| {
            let here = |bucket: &Bucket| self.groups.get(usize::from(*bucket)) == Some(group);
            (*group, buckets.iter().copied().filter(here).collect())
        };
        let mut groups: Vec<(u32, Vec<Bucket>)> = over.iter().map(kept).collect();
        // Give the larger shares to the groups that already have the most.
        groups.sort_by_key(|(_, kept)| Reverse(kept.len()));
        let (mut dealt, mut places) = (BTreeMap::new(), Vec::new());
        for (rank, (group, kept)) in groups.into_iter().enumerate() {
            let share = buckets.len() / over.len() + usize::from(rank < buckets.len() % over.len());
            dealt.extend(kept.iter().take(share).map(|bucket| (*bucket, group)));
            places.extend((kept.len()..share).map(|_| group));
        }
        let loose = buckets.iter().filter(|bucket| !dealt.contains_key(*bucket));
        let moved: Vec<(Bucket, u32)> = loose.copied().zip(places).collect();
        dealt.extend(moved);
        dealt
    }

    /// The group that stores the lock `name`.
    pub fn group_of(&self, name: &str) -> u32 {
        self.groups.get(bucket_of(name)).copied().unwrap_or(0)
    }
}

/// The map as stored in logs and snapshots. To store more, add a variant, so that existing data
/// stays readable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredMap {
    /// A group for each bucket.
    V1(Arc<BucketMap>),
    /// The map and the list of replicas. This is used from the first membership change on.
    V2(Arc<BucketMap>, Arc<Members>),
}

impl StoredMap {
    /// The bucket map itself.
    pub fn map(&self) -> &Arc<BucketMap> {
        let (StoredMap::V1(map) | StoredMap::V2(map, _)) = self;
        map
    }

    /// The list of replicas, if the membership has ever changed.
    pub fn members(&self) -> Option<&Arc<Members>> {
        match self {
            StoredMap::V1(_) => None,
            StoredMap::V2(_, members) => Some(members),
        }
    }

    /// Returns the next version, with the same buckets and these members.
    pub(crate) fn with_members(&self, members: Option<Arc<Members>>) -> Self {
        let map = self.map();
        let next = BucketMap {
            version: map.version + 1,
            groups: map.groups.clone(),
        };
        match members {
            Some(members) => StoredMap::V2(Arc::new(next), members),
            None => StoredMap::V1(Arc::new(next)),
        }
    }

    /// Returns the next version, with these buckets assigned to the group `to`.
    pub(crate) fn with_buckets(mut self, buckets: &BTreeSet<Bucket>, to: u32) -> Self {
        let (StoredMap::V1(map) | StoredMap::V2(map, _)) = &mut self;
        let map = Arc::make_mut(map);
        map.version += 1;
        for (bucket, group) in (0..).zip(&mut map.groups) {
            if buckets.contains(&bucket) {
                *group = to;
            }
        }
        self
    }

    /// Whether this map may replace `before`. Once a list of members is stored, it must never be
    /// dropped.
    pub fn follows(&self, before: Option<&StoredMap>) -> bool {
        match (before.and_then(StoredMap::members), self.members()) {
            (Some(before), Some(members)) => members.follow(before),
            (Some(_), None) => false,
            (None, _) => true,
        }
    }
}

const FILE: &str = "groups.json";

/// Fails if the directory was created with a different number of groups, because its groups would
/// be confused with each other.
pub(crate) fn check_groups(dir: &dyn Dir, groups: u32) -> io::Result<()> {
    match read_json::<u32>(dir, FILE)? {
        Some(made) if made != groups => Err(io::Error::other(format!(
            "it was made with {made} groups; start it with --groups {made}"
        ))),
        Some(_) => Ok(()),
        None => dir.replace(FILE, &serde_json::to_vec(&groups)?),
    }
}

/// A name's bucket: CRC-32 of its bytes, modulo [`BUCKETS`].
pub fn bucket_of(name: &str) -> usize {
    crc32fast::hash(name.as_bytes()) as usize % BUCKETS
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn buckets_are_fixed_for_good() {
        // Changing these would lose every lock that exists.
        assert_eq!(
            bucket_of("default/a"),
            crc32fast::hash(b"default/a") as usize % 4096
        );
        assert_eq!(bucket_of("123456789"), 0xCBF4_3926 % 4096);
    }

    #[test]
    fn a_directory_keeps_its_number_of_groups() {
        let path = tempfile::tempdir().unwrap();
        let dir = crate::wal::RealDir::open(path.path()).unwrap();
        check_groups(&dir, 4).unwrap();
        check_groups(&dir, 4).unwrap();
        let why = check_groups(&dir, 5).unwrap_err().to_string();
        assert!(why.contains("--groups 4"), "{why}");
    }

    #[test]
    fn buckets_are_dealt_out_evenly_by_the_fewest_moves() {
        let all = (0..4096).collect();
        let deal = |count, over: &[u32]| {
            let before = BucketMap::even(count);
            let groups: Vec<u32> = before
                .deal(&all, &over.iter().copied().collect())
                .into_values()
                .collect();
            let moved = groups
                .iter()
                .zip(&before.groups)
                .filter(|(now, was)| now != was)
                .count();
            let after = BucketMap { version: 2, groups };
            ([0, 1, 2].map(|group| after.kept_by(group)), moved)
        };
        assert_eq!(deal(3, &[0, 1, 2]), ([1366, 1365, 1365], 0));
        assert_eq!(deal(2, &[0, 1, 2]), ([1366, 1365, 1365], 1365));
        assert_eq!(deal(3, &[1, 2]), ([0, 2048, 2048], 1366));
    }

    #[test]
    fn an_even_map_uses_every_group_alike() {
        let map = BucketMap::even(4);
        for group in 0..4 {
            assert_eq!(
                map.groups.iter().filter(|found| **found == group).count(),
                1024
            );
        }
    }
}
