//! Defines the types for moving buckets (hash partitions of the lock names) from one Raft group to
//! another: the steps that are written to the groups' logs, and each group's record of its
//! progress. `planning.rs` and `moving.rs` apply the steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::lock::Holder;
use super::session::Session;
use super::types::{Name, SessionId, Token};
use crate::buckets::Bucket;

/// A set of buckets that moves from one group to another. A cluster runs one move at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The move's sequence number, used to recognise duplicate or late steps.
    pub number: u64,
    /// The source group.
    pub from: u32,
    /// The destination group.
    pub to: u32,
    /// The buckets that move.
    pub buckets: BTreeSet<Bucket>,
}

/// One step of a move, written to the log of the group that performs it. All steps except `Plan`
/// are idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// In the map group: assigns these buckets to these groups.
    Plan(BTreeMap<Bucket, u32>),
    /// In the source group: stops serving the buckets and exports their locks.
    Freeze(Move),
    /// In the destination group: imports one part of the locks. After the last part, it serves the
    /// buckets.
    Copy(Part),
    /// In the map group: publishes the move with this number in the next version of the map.
    HandOver(u64),
    /// In any group: forgets guest sessions, which belong to another group, once they have ended
    /// there.
    Dismiss(Vec<SessionId>),
}

/// A chunk of the exported locks that fits into one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub(super) of: Move,
    /// An upper bound on the tokens issued for these buckets.
    pub(super) high: Token,
    /// The number of items in earlier parts.
    pub(super) offset: usize,
    pub(super) items: Vec<(Name, Carried)>,
    pub(super) last: bool,
}

/// The state that moves with a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Carried {
    /// A grant, the part of its session that concerns it, and the number of the move in which it
    /// left its home group.
    Grant(Holder, Box<Session>, u64),
    /// A lock-delay, in milliseconds. It restarts in the destination group.
    Delay(u32),
}

/// A group's record of bucket moves.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Moves {
    /// The number of the last move whose steps this group has finished.
    pub done: u64,
    /// Buckets that have left this group. A node with an outdated map still sends their requests
    /// here.
    pub away: BTreeSet<Bucket>,
    /// The items exported in move `done`, if this group was the source.
    pub packed: Option<Arc<Vec<(Name, Carried)>>>,
    /// How many items of the next move this group has imported.
    pub unpacked: usize,
    /// Sessions of other groups whose grants moved here. Each maps to the number of a move in
    /// which a grant left its home group.
    pub guests: BTreeMap<SessionId, u64>,
    /// The move in progress. Only the map group sets it.
    pub current: Option<Move>,
    /// The destinations of buckets that will move later. Only the map group sets it.
    pub planned: BTreeMap<Bucket, u32>,
}
