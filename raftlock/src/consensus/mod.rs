//! The Raft consensus algorithm, as one replica runs it for one Raft group (one replicated log). It
//! has no clock, no I/O and no randomness except its seed. Its inputs are messages, elapsed time
//! and completed disk syncs. Its outputs are messages, writes and committed entries.
//!
//! It follows Ongaro, "Consensus: Bridging Theory and Practice" (2014): elections and replication
//! (3), leadership transfer (3.10), learners and joint consensus (4.2.1, 4.3), snapshots (5),
//! check-quorum (6.2), read index (6.4), pre-vote (9.6), the leader's write in parallel with
//! replication, and pipelining (10.2).
//!
//! Indexes start at 0, and progress is expressed as a *length*: a commit of 3 means that entries 0,
//! 1 and 2 are committed. A message that makes a promise, such as a vote, is sent only after all
//! earlier writes are durable. A candidate's vote for itself and a leader's acknowledgement of its
//! own entry are messages from the replica to itself, so they too count only once durable.

mod election;
mod follower;
mod leader;
mod log;
mod state;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_random;
mod types;

pub(crate) use self::log::Log;
pub(crate) use self::state::Raft;
pub(crate) use self::types::{
    Blob, Entry, LogId, Message, Payload, SnapshotMeta, Vote, Write, length,
};
#[cfg(test)]
pub(crate) use self::types::{Body, Membership};
