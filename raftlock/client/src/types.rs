//! The request and response types of the API.

use serde::Deserialize;
use serde_json::Value;

/// How many may hold a lock together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// One holder.
    #[default]
    Exclusive,
    /// Any number of readers.
    Shared,
    /// Up to this many holders.
    Semaphore(u32),
}

/// A newly opened session.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SessionInfo {
    /// The session's id.
    pub session: String,
    /// The granted TTL, in milliseconds.
    pub ttl_ms: u64,
    /// Epoch of the leader that answered.
    pub epoch: u64,
    /// The group that stores the session. Locks in other groups need another session.
    #[serde(default)]
    pub group: u32,
    /// Version of the bucket map by which the node chose the group.
    #[serde(default)]
    pub map: u64,
}

/// The response to a keepalive.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Alive {
    /// The TTL in milliseconds. The session lasts at least this long from when the keepalive was
    /// *sent*.
    pub ttl_ms: u64,
    /// Epoch of the leader that answered.
    pub epoch: u64,
}

/// A granted lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct Grant {
    /// The fencing token, to be sent with every write.
    pub token: u64,
    /// The re-entrant count, which is how often the owner holds the lock.
    #[serde(default)]
    pub count: u32,
}

/// What an acquire asks for.
#[derive(Debug, Clone, Default)]
pub struct AcquireOptions {
    /// Whether the lock is exclusive, shared or a semaphore.
    pub mode: Mode,
    /// How long to wait, in milliseconds. With 0, the acquire only tries.
    pub wait_ms: u64,
    /// The owner's name. Setting it makes the lock re-entrant.
    pub owner: Option<String>,
    /// An id below 2^63 that is unique within the session. A repeated id gets the same response.
    pub request_id: Option<u64>,
    /// If set, the acquire is rejected if the leader has changed since this epoch.
    pub epoch: Option<u64>,
}

/// The state in which a withdrawal found its acquire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Undone {
    /// The acquire was in the queue.
    Waiting,
    /// The acquire had been granted, and the grant is now released.
    Held,
    /// The server had no trace of the acquire.
    Unknown,
}

/// A lock as `GET /v1/locks/{name}` shows it.
#[derive(Debug, Clone, Deserialize, serde::Serialize)]
pub struct LockInfo {
    /// The lock's name.
    pub name: String,
    /// The group that stores the lock.
    pub group: u32,
    /// Whether the lock is held.
    pub held: bool,
    /// The grants, each with `client`, `owner`, `session`, `token`, `mode`, `count` and
    /// `held_for_ms`. The node may truncate the list.
    pub holders: Vec<Value>,
    /// The total number of holders.
    pub holder_count: u64,
    /// The number of clients in the queue.
    pub waiters: u64,
    /// Whether the lock is in its lock-delay after a holder failed.
    pub delayed: bool,
}

/// The replicas of a cluster as `GET /v1/members` shows them.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, serde::Serialize)]
pub struct Members {
    /// All replicas.
    pub members: Vec<Member>,
    /// Whether every group has exactly these members.
    pub settled: bool,
    /// The lowest id that a new replica may have.
    pub next: u64,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, serde::Serialize)]
pub struct Member {
    /// The replica's id.
    pub node: u64,
    /// The address at which other replicas reach it, as `host:port`.
    pub peer: String,
    /// The URL at which clients reach it. Empty if the responding node has not been in contact
    /// with it.
    pub url: String,
    /// `voter`, `leaving` or `joining`. A joining replica receives the log, and may vote in some
    /// groups.
    pub state: String,
}

/// The distribution of buckets, as `GET /v1/buckets` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, serde::Serialize)]
pub struct Buckets {
    /// Version of the bucket map.
    pub version: u64,
    /// The number of buckets in each group, by group number.
    pub kept: Vec<u32>,
    /// The number of buckets that are moving or waiting to move.
    pub moving: u32,
}
