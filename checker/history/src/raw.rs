//! Defines `RawEvent`, an event as a parser found it in a history file, with fields that may be
//! missing. `read/order.rs` turns it into an `Event` and gives it its place in the history.

use std::sync::Arc;

use crate::{EventType, Process, Value};

/// The fields of a map, in file order.
pub(crate) type Members = Vec<(Arc<str>, Value)>;

#[derive(Default)]
pub(crate) struct RawEvent {
    pub index: Option<u64>,
    pub time: Option<i64>,
    pub process: RawProcess,
    pub kind: Option<EventType>,
    pub f: Option<Arc<str>>,
    pub key: Option<Arc<str>>,
    pub value: Value,
    pub error: Option<Arc<str>>,
    /// `members` has a bit for each standard field that is present (see [`MEMBERS`]). `strange`
    /// has the names of all other fields.
    pub members: u8,
    pub strange: Vec<Arc<str>>,
    /// A top-level field that names the lock's owner, with its value.
    pub owner: Option<Box<(Arc<str>, Value)>>,
}

/// The fields in which other tools name a lock's owner. `LOCKING` has their names for lock
/// operations.
const OWNERS: [&str; 3] = ["owner", "client", "client_id"];
const LOCKING: [&str; 9] = [
    "acquire",
    "release",
    "renew",
    "lock",
    "unlock",
    "tryLock",
    "trylock",
    "try-lock",
    "tryAcquire",
];

impl RawEvent {
    /// Records a field that is not a standard field of events.
    pub(crate) fn unknown(&mut self, name: Arc<str>, v: Value) {
        match OWNERS.contains(&&*name) && self.owner.is_none() {
            true => self.owner = Some(Box::new((name, v))),
            false => self.strange.push(name),
        }
    }

    /// Moves the top-level owner of a lock operation into its value, where the models expect it.
    pub(crate) fn own(&mut self) {
        let Some(owner) = self.owner.take() else {
            return;
        };
        let locking = self.f.as_deref().is_some_and(|f| LOCKING.contains(&f));
        match &mut self.value {
            Value::Null if locking => self.value = Value::Map(vec![*owner]),
            Value::Map(members) if locking && !members.iter().any(|m| m.0 == owner.0) => {
                members.push(*owner);
            }
            _ => self.strange.push(owner.0),
        }
    }
}

/// The fields that identify an event. `type` and `error` are omitted, because nothing is lost if
/// they are absent.
pub(crate) const MEMBERS: &[&str] = &["index", "time", "process", "f", "key", "value"];

/// The bit for the field `type`.
pub(crate) const TYPE: u8 = 64;

/// The bit for a standard field. Those in [`MEMBERS`] come first, in the same order.
#[inline]
pub(crate) fn member(name: &str) -> Option<u8> {
    Some(match name {
        "index" => 1,
        "time" => 2,
        "process" => 4,
        "f" => 8,
        "key" => 16,
        "value" => 32,
        "type" => TYPE,
        "error" => 128,
        _ => return None,
    })
}

#[derive(Default)]
pub(crate) enum RawProcess {
    #[default]
    Absent,
    Is(Process),
}

impl RawProcess {
    /// Converts a value to a process, or returns `None` if it cannot be one. A string of digits
    /// counts as a number.
    #[inline]
    pub(crate) fn from_value(v: Value) -> Option<RawProcess> {
        match v {
            Value::Null => Some(RawProcess::Absent),
            Value::Int(i) if i < 0 => Some(RawProcess::Is(Process::Named(i.to_string().into()))),
            Value::Int(_) | Value::Float(_) => {
                let number = v.as_whole().and_then(|p| p.try_into().ok());
                number.map(|p| RawProcess::Is(Process::Client(p)))
            }
            Value::Str(s) if s.bytes().all(|b| b.is_ascii_digit()) && !s.is_empty() => {
                s.parse().ok().map(|p| RawProcess::Is(Process::Client(p)))
            }
            Value::Str(s) => {
                let name = bare(&s);
                let name = if name.len() == s.len() {
                    s
                } else {
                    name.into()
                };
                (!name.is_empty()).then_some(RawProcess::Is(Process::Named(name)))
            }
            _ => None,
        }
    }
}

/// Removes the colon that Jepsen's JSON leaves in front of keywords.
#[inline]
pub(crate) fn bare(word: &str) -> &str {
    word.strip_prefix(':').unwrap_or(word)
}

#[inline]
pub(crate) fn type_of(word: &str) -> Option<EventType> {
    match bare(word) {
        "invoke" => Some(EventType::Invoke),
        "ok" => Some(EventType::Ok),
        "fail" => Some(EventType::Fail),
        "info" => Some(EventType::Info),
        _ => None,
    }
}

/// The error messages for an invalid index and time.
pub(crate) const INDEX: &str = "index must be a whole number from 0";
pub(crate) const TIME: &str = "time must be whole nanoseconds";

/// Returns a string unchanged, and any other value as JSON text. Other tools sometimes use
/// structured errors and keys.
pub(crate) fn text_of(v: Value) -> Arc<str> {
    match v {
        Value::Str(s) => s,
        other => {
            let mut out = Vec::new();
            crate::json::write_value(&mut out, &other);
            Arc::from(String::from_utf8_lossy(&out))
        }
    }
}
