//! Defines `RawEvent`, an event as a parser found it in a history file, with fields that may be
//! missing. `read/order.rs` turns it into an `Event` and gives it its place in the history.

use std::sync::Arc;

use crate::{EventType, Process, Value};

/// Members of a map, in the order of the file.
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
    /// Members that it has, as bits of [`MEMBERS`], and those that no event has.
    pub members: u8,
    pub strange: Vec<Arc<str>>,
    /// The client that it names beside its value.
    pub owner: Option<Box<(Arc<str>, Value)>>,
}

/// Members by which other tools name the client whose lock it is, and their words for what it does.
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
    /// Takes a member that no event has.
    pub(crate) fn unknown(&mut self, name: Arc<str>, v: Value) {
        match OWNERS.contains(&&*name) && self.owner.is_none() {
            true => self.owner = Some(Box::new((name, v))),
            false => self.strange.push(name),
        }
    }

    /// Of a lock's event the client belongs to the value, which others have it in.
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

/// Members of an event that say what it was. (Of type and error nothing is lost.)
pub(crate) const MEMBERS: &[&str] = &["index", "time", "process", "f", "key", "value"];

/// The bit of a member: those of [`MEMBERS`], then the others that an event can have.
#[inline]
pub(crate) fn member(name: &str) -> Option<u8> {
    Some(match name {
        "index" => 1,
        "time" => 2,
        "process" => 4,
        "f" => 8,
        "key" => 16,
        "value" => 32,
        "type" => 64,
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
    /// `None` when the value cannot name a process. Decimal strings are numbers.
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

/// A word without the colon that Jepsen's JSON leaves before keywords.
pub(crate) fn bare(word: &str) -> &str {
    word.strip_prefix(':').unwrap_or(word)
}

pub(crate) fn type_of(word: &str) -> Option<EventType> {
    match bare(word) {
        "invoke" => Some(EventType::Invoke),
        "ok" => Some(EventType::Ok),
        "fail" => Some(EventType::Fail),
        "info" => Some(EventType::Info),
        _ => None,
    }
}

/// Why a member is none.
pub(crate) const INDEX: &str = "index must be a whole number from 0";
pub(crate) const TIME: &str = "time must be whole nanoseconds";

/// A string as it is, anything else as its JSON text: errors and keys of other
/// tools are structured at times.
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
