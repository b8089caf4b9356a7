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

/// Some buckets that go from one group to another. A cluster makes one move at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// Rises by one with each; a step that comes twice or late is known by it.
    pub number: u64,
    /// The giver.
    pub from: u32,
    /// The taker.
    pub to: u32,
    /// The buckets.
    pub buckets: BTreeSet<Bucket>,
}

/// One step, in the log of the group that it is for. All but the first may be applied any number of
/// times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// The map's group: these buckets are to be at these groups.
    Plan(BTreeMap<Bucket, u32>),
    /// The giver: serves the buckets no more, and packs their locks.
    Freeze(Move),
    /// The taker: unpacks a part of them, and serves the buckets after the last.
    Copy(Part),
    /// The map's group: the move of this number is in the map's next version.
    HandOver(u64),
    /// Any group: the sessions of these guests have ended in their own groups.
    Dismiss(Vec<SessionId>),
}

/// As much of what a giver packed as goes into one entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub(super) of: Move,
    /// No token of the buckets is higher.
    pub(super) high: Token,
    /// So many items came before.
    pub(super) offset: usize,
    pub(super) items: Vec<(Name, Carried)>,
    pub(super) last: bool,
}

/// What goes along with a lock's name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Carried {
    /// A grant, with what its session knows of it, and the move by which that left its own group.
    Grant(Holder, Box<Session>, u64),
    /// A lock-delay of so many ms; it begins anew.
    Delay(u32),
}

/// What a machine keeps of moves.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Moves {
    /// The last move in which this group has done its part.
    pub done: u64,
    /// Buckets that it gave away; a node with an older map still sends it their requests.
    pub away: BTreeSet<Bucket>,
    /// What it packed in move `done`, if it was the giver.
    pub packed: Option<Arc<Vec<(Name, Carried)>>>,
    /// Items that it has unpacked of the next one.
    pub unpacked: usize,
    /// Sessions of other groups whose grants came here, each with a move by which it left its own.
    pub guests: BTreeMap<SessionId, u64>,
    /// In the map's group: the move under way.
    pub current: Option<Move>,
    /// In the map's group: where buckets are to go after it.
    pub planned: BTreeMap<Bucket, u32>,
}
