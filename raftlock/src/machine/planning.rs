//! Schedules the moves of buckets (hash partitions of the lock names) between Raft groups, one move
//! at a time. It runs in the extra Raft group that stores the map from buckets to groups, and
//! updates that map when a move is complete.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use super::moves::Move;
use crate::buckets::Bucket;

/// The maximum number of buckets per move. At most 1/64 of all lock names are then frozen at a
/// time.
const AT_ONCE: usize = 64;

impl Machine {
    /// The move in progress.
    pub(crate) fn current_move(&self) -> Option<&Move> {
        self.moves.current.as_ref()
    }

    /// How many buckets are moving or scheduled to move.
    pub(crate) fn buckets_to_move(&self) -> usize {
        let current = self.current_move().into_iter().flat_map(|now| &now.buckets);
        let planned = &self.moves.planned;
        planned.len()
            + current
                .filter(|bucket| !planned.contains_key(bucket))
                .count()
    }

    pub(super) fn plan(&mut self, wanted: &BTreeMap<Bucket, u32>) {
        self.moves.planned.extend(wanted);
        if self.moves.current.is_none() {
            self.moves.current = self.next_move();
        }
    }

    pub(super) fn hand_over(&mut self, number: u64) {
        if let Some(done) = self.moves.current.take_if(|now| now.number == number) {
            self.map = self
                .map
                .take()
                .map(|map| map.with_buckets(&done.buckets, done.to));
            self.moves.done = number;
            self.moves.current = self.next_move();
        }
    }

    fn next_move(&mut self) -> Option<Move> {
        let map = self.map.as_ref()?.map();
        let at = |bucket: &Bucket| map.groups.get(usize::from(*bucket)).copied();
        let planned = &mut self.moves.planned;
        planned.retain(|bucket, to| at(bucket).is_some_and(|from| from != *to));
        let (first, &to) = planned.first_key_value()?;
        let from = at(first)?;
        let alike = planned
            .iter()
            .filter(|(bucket, goal)| (at(bucket), **goal) == (Some(from), to));
        let buckets: BTreeSet<Bucket> = alike.map(|(bucket, _)| *bucket).take(AT_ONCE).collect();
        planned.retain(|bucket, _| !buckets.contains(bucket));
        let number = self.moves.done + 1;
        Some(Move {
            number,
            from,
            to,
            buckets,
        })
    }
}
