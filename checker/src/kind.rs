//! Lists the built-in models, such as `mutex` and `register`, against which a history can be
//! checked for linearizability, and parses their names and parameters.

use crate::error::CheckError;

/// A built-in model and its parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelKind {
    /// A lock without owners, on which acquires and releases alternate.
    Mutex,
    OwnerMutex,
    /// A lock that one owner may hold up to `limit` times at once.
    Reentrant {
        limit: u32,
    },
    /// Each grant has a higher fencing token than all earlier ones, and only a release frees the
    /// lock.
    FencedMutex,
    /// As `FencedMutex`, but a lease may expire at any time.
    FencedMutexLeased,
    /// A re-entrant fenced mutex. A re-entrant grant keeps its token or, with `raise`, gets a new
    /// one.
    ReentrantFenced {
        raise: bool,
    },
    Shared,
    /// A re-entrant read-write lock. The exclusive holder may also acquire the shared lock, and
    /// release either. A client that holds only the shared lock cannot acquire the exclusive one.
    ReentrantShared,
    /// A semaphore without owners. Each release returns one permit.
    Semaphore {
        permits: u32,
    },
    /// A semaphore whose grants have owners and weights.
    WeightedSemaphore {
        permits: u32,
    },
    Register,
    CasRegister,
    /// A register that rejects stale tokens. With `raise`, a read raises the highest token too.
    FencedRegister {
        raise: bool,
    },
    Kv,
    MultiRegister,
    Queue,
    Set,
}

/// The first words of operations that change nothing.
const READS: &[&str] = &[
    "read",
    "get",
    "load",
    "range",
    "scan",
    "list",
    "query",
    "select",
    "watch",
    "peek",
    "contains",
    "exists",
    "has",
    "is",
    "count",
    "size",
    "held",
    "status",
    "stats",
    "info",
    "ping",
    "health",
    "log",
    "sleep",
    "final",
    "compact",
    "defragment",
];
/// Words that turn a read into a write, as in `get-and-set`.
const WRITES: &[&str] = &[
    "write", "add", "put", "set", "cas", "append", "delete", "incr",
];

impl ModelKind {
    /// Whether it is the model of a lock or semaphore.
    pub fn is_lock(self) -> bool {
        use ModelKind::{CasRegister, FencedRegister, Kv, MultiRegister, Queue, Register, Set};
        !matches!(
            self,
            Register | CasRegister | FencedRegister { .. } | Kv | MultiRegister | Queue | Set
        )
    }

    fn is_register(self) -> bool {
        use ModelKind::{CasRegister, FencedRegister, Register};
        matches!(self, Register | CasRegister | FencedRegister { .. })
    }

    /// Whether it reads fencing tokens.
    pub fn has_tokens(self) -> bool {
        use ModelKind::{FencedMutex, FencedMutexLeased, FencedRegister, ReentrantFenced};
        matches!(
            self,
            FencedMutex | FencedMutexLeased | ReentrantFenced { .. } | FencedRegister { .. }
        )
    }

    /// Whether an operation may change the object. An unknown one is assumed to.
    pub(crate) fn may_be_changed_by(self, f: &str) -> bool {
        let f = f.to_lowercase();
        let words: Vec<&str> = f.split(|c: char| !c.is_alphanumeric()).collect();
        let writes = |word: &&str| WRITES.contains(word) || matches!(*word, "and" | "lock");
        match words[..] {
            // A run records a lock, a register and a set under one key.
            ["acquire" | "release"] => self.is_lock(),
            ["renew" | "refresh" | "extend" | "keepalive" | "heartbeat"] => {
                self == ModelKind::FencedMutexLeased
            }
            ["write"] => !self.is_lock() && self != ModelKind::Set,
            ["add"] => !self.is_lock() && !self.is_register(),
            [first, ..] => !READS.contains(&first) || words.iter().any(writes),
            [] => true,
        }
    }
}

impl std::str::FromStr for ModelKind {
    type Err = CheckError;

    fn from_str(s: &str) -> Result<Self, CheckError> {
        let unknown = || CheckError::UnknownModel(s.to_string());
        let (name, arg) = match s.split_once(':') {
            Some((n, a)) => (n, Some(a)),
            None => (s, None),
        };
        let number = |default: Option<u32>| match arg {
            Some(a) => a.parse::<u32>().ok().filter(|n| *n > 0).ok_or_else(unknown),
            None => default.ok_or_else(unknown),
        };
        let flag = |no: &str, yes: &str| match arg {
            None => Ok(false),
            Some(a) if a == no => Ok(false),
            Some(a) if a == yes => Ok(true),
            Some(_) => Err(unknown()),
        };
        let kind = match name {
            "reentrant" | "reentrant-mutex" => ModelKind::Reentrant {
                limit: number(Some(u32::MAX))?,
            },
            "reentrant-fenced" => ModelKind::ReentrantFenced {
                raise: flag("keep", "raise")?,
            },
            "semaphore" => ModelKind::Semaphore {
                permits: number(None)?,
            },
            "weighted-semaphore" => ModelKind::WeightedSemaphore {
                permits: number(None)?,
            },
            "fenced-register" => ModelKind::FencedRegister {
                raise: flag("keep", "raise")?,
            },
            _ if arg.is_some() => return Err(unknown()),
            "mutex" => ModelKind::Mutex,
            "owner-mutex" | "owner-aware-mutex" => ModelKind::OwnerMutex,
            "fenced-mutex" => ModelKind::FencedMutex,
            "fenced-mutex-leased" | "leased-fenced-mutex" => ModelKind::FencedMutexLeased,
            "shared" | "rw-lock" | "shared-exclusive" => ModelKind::Shared,
            "reentrant-shared" | "reentrant-rw-lock" => ModelKind::ReentrantShared,
            "register" => ModelKind::Register,
            "cas-register" => ModelKind::CasRegister,
            "kv" => ModelKind::Kv,
            "multi-register" => ModelKind::MultiRegister,
            "queue" => ModelKind::Queue,
            "set" => ModelKind::Set,
            _ => return Err(unknown()),
        };
        Ok(kind)
    }
}
