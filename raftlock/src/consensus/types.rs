//! The types that replicas store and exchange. The order of fields and variants defines their
//! encoding on disk and on the wire.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A position in a log. Of two logs, the one with the greater last position is more up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LogId {
    /// The term in which the entry was created.
    pub term: u64,
    /// The zero-based index.
    pub index: u64,
}

/// The length of a log that ends with `last`.
pub(crate) fn length(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index.saturating_add(1))
}

/// The current term, and this replica's vote in it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Vote {
    pub term: u64,
    /// The candidate that this replica voted for.
    pub voted_for: Option<u64>,
}

/// Who votes, and who gets the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The voters. During a joint-consensus change there are two sets, with the new one last.
    pub configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub nodes: BTreeSet<u64>,
}

impl Membership {
    /// Whether the replica is a voter in any set.
    pub(crate) fn votes(&self, id: u64) -> bool {
        self.configs.iter().any(|voters| voters.contains(&id))
    }

    /// The highest value that a majority of every set has reached; 0 without voters.
    pub(super) fn reached(&self, of: impl Fn(u64) -> u64) -> u64 {
        let of_set = |voters: &BTreeSet<u64>| {
            let mut values: Vec<u64> = voters.iter().map(|id| of(*id)).collect();
            values.sort_unstable_by(|one, other| other.cmp(one));
            values.get(voters.len() / 2).copied().unwrap_or(0)
        };
        self.configs.iter().map(of_set).min().unwrap_or(0)
    }

    /// Whether `holds` is true for a majority of every set.
    pub(super) fn is_quorum(&self, holds: impl Fn(u64) -> bool) -> bool {
        self.reached(|id| u64::from(holds(id))) > 0
    }
}

/// A membership, and the entry that established it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configuration {
    /// The entry's id, or `None` before the first membership.
    pub at: Option<LogId>,
    pub members: Arc<Membership>,
}

/// What a snapshot covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    /// The last entry in the snapshot.
    pub last_log_id: Option<LogId>,
    /// The membership that is active at that entry.
    pub configuration: Configuration,
}

/// Shared bytes, which are encoded as one block rather than byte by byte.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Blob(pub Arc<[u8]>);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(from).map(|bytes| Blob(bytes.into()))
    }
}

/// What an entry holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Payload {
    /// The first entry of a term. Committing it also commits the entries of earlier terms.
    Blank,
    /// A command for the state machine.
    Command(Blob),
    /// A membership, which is active as soon as it is in a log.
    Membership(Arc<Membership>),
}

/// A log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The entry's term and index.
    pub id: LogId,
    pub payload: Payload,
}

impl Entry {
    /// The approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        match &self.payload {
            Payload::Command(command) => 8 + command.0.len(),
            Payload::Blank | Payload::Membership(_) => 8,
        }
    }
}

/// A change to the log on disk. Writes must become durable in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Write {
    /// Stores the term and the vote.
    Vote(Vote),
    /// Appends an entry.
    Entry(Entry),
    /// Discards the entries from this index on.
    Truncate(u64),
    /// Entries up to this one are in a snapshot on disk.
    Purge(LogId),
}

/// A message between replicas. It may be lost, delayed, duplicated or reordered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Message {
    /// The sender's term.
    pub term: u64,
    pub body: Body,
}

/// The content of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Body {
    /// Asks whether a candidate with this last entry would get the vote in the next term.
    PreVote(Option<LogId>),
    /// Grants a pre-vote.
    PreVoted,
    /// RequestVote, from a candidate with this last entry.
    Vote(Option<LogId>),
    /// Grants a vote.
    Voted,
    /// AppendEntries. Without entries, it only asks whether the log has `prev`.
    Append {
        prev: Option<LogId>,
        entries: Vec<Entry>,
        commit: u64,
    },
    /// The sender has this length of the leader's log on disk.
    Appended(u64),
    /// The logs differ within the length `asked`. `hint` is the length to try next.
    Rejected { asked: u64, hint: u64 },
    /// `commit` is the last committed entry that the receiver has acknowledged.
    Heartbeat { round: u64, commit: Option<LogId> },
    /// Acknowledges the heartbeat of this round. It does not wait for the disk.
    Heard(u64),
    /// The leader asks the receiver to start an election immediately.
    TimeoutNow,
    /// Rejects a request from an earlier term.
    Stale,
}

impl Body {
    /// Whether this is a response to another message.
    pub(crate) fn is_answer(&self) -> bool {
        !matches!(
            self,
            Body::PreVote(_)
                | Body::Vote(_)
                | Body::Append { .. }
                | Body::Heartbeat { .. }
                | Body::TimeoutNow
        )
    }
}
