//! An `Entry` is one event parsed from an application log. A million of them may be in memory at
//! once, so values that few entries have are stored in a separate allocation.

use std::sync::Arc;

use super::action::Action;
use super::settings::Place;
use super::timestamps::Timestamp;
use crate::{EventType, Value};

/// What an entry covers.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Extent {
    /// The start or the end of an operation, or an operation that has only one line.
    Event,
    /// A whole operation, from its call to its return.
    Call,
    /// An operation that was called and did not return.
    OpenCall,
    /// The start of a hold that one row describes. It is also used for the end, if the hold has no
    /// duration.
    HoldStart,
    HoldEnd,
}

/// The times of an entry, as they were written.
#[derive(Clone, Default)]
pub(super) struct Written {
    pub time: Option<Timestamp>,
    pub returned: Option<Box<Timestamp>>,
}

#[derive(Clone)]
pub(super) struct Entry {
    pub place: Place,
    /// [`Entry::NO_INDEX`] if it has none.
    pub index: u64,
    /// The earliest and the latest time of the entry in nanoseconds. `timeline` sets them.
    pub time: i64,
    pub end: i64,
    pub extent: Extent,
    pub process: Option<Arc<str>>,
    pub action: Action,
    pub key: Option<Arc<str>>,
    pub owner: Option<Arc<str>>,
    pub lock: LockFields,
}

/// What a row says about a lock, and its other values.
#[derive(Clone, Default)]
pub(super) struct LockFields {
    pub is_lock_operation: bool,
    /// Whether the lock was granted or held. The inner `None` is an unknown outcome.
    pub held: Option<Option<bool>>,
    /// The result is the number 0, which means success in C and failure in Redis.
    pub zero: bool,
    /// `held` comes from the value, which may only repeat the value of the invocation.
    pub held_by_value: bool,
    /// Whether the key was taken from the value. In a completion, that value may really be the
    /// result.
    pub key_by_value: bool,
    /// The row is a line of a log, where "released" does not say that the lock was still held.
    pub is_log_line: bool,
    /// A field such as `type` says whether the row is an invocation or a completion.
    pub has_type: bool,
    /// The last part of the process's name is a thread.
    pub has_thread: bool,
    /// Whether its time is before that of an earlier line in the same file and process.
    pub steps_back: bool,
    /// The key is a word of a message that does not say "lock", such as "acquired connection".
    pub may_be_no_lock: bool,
    /// The lease comes from an expiry time, so it counts from this row rather than the request.
    pub ttl_by_expiry: bool,
    /// The token and the lease, stored inline. Each is 0 if it is absent or stored in `others`.
    fence: u64,
    pub ttl_ms: f64,
    others: Box<[(&'static str, Value)]>,
}

impl Entry {
    pub(super) const NO_INDEX: u64 = u64::MAX;

    /// Sets `value`, `output`, `error`, `fence`, `ttl_ms`, `ttl`, `mode` or `weight`.
    pub(super) fn set(&mut self, name: &'static str, value: impl Into<Option<Value>>) {
        let Some(value) = value.into() else { return };
        let lock = &mut self.lock;
        match (name, value) {
            ("fence", Value::Int(token @ 1..=0xffff_ffff_ffff_ffff)) => lock.fence = token as u64,
            ("ttl_ms", Value::Float(millis)) if millis != 0.0 => lock.ttl_ms = millis,
            (_, value) => lock.others = [&lock.others[..], &[(name, value)]].concat().into(),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<Value> {
        let lock = &self.lock;
        match name {
            "fence" if lock.fence != 0 => Some(Value::Int(lock.fence.into())),
            "ttl_ms" if lock.ttl_ms != 0.0 => Some(Value::Float(lock.ttl_ms)),
            "held" => lock.held.map(|held| held.map_or(Value::Null, Value::Bool)),
            _ => Some(lock.others.iter().find(|other| other.0 == name)?.1.clone()),
        }
    }

    pub(super) fn succeeded(&self) -> bool {
        self.action.kind == Some(EventType::Ok) && self.lock.held != Some(Some(false))
    }

    /// Whether two entries have the same values, apart from their place.
    pub(super) fn is_copy_of(&self, other: &Entry) -> bool {
        let (a, b) = (self, other);
        (a.time, &a.process, &a.key, &a.owner) == (b.time, &b.process, &b.key, &b.owner)
            && (&a.action.f, a.action.kind, a.lock.held)
                == (&b.action.f, b.action.kind, b.lock.held)
            && (a.lock.fence, a.lock.ttl_ms, &a.lock.others)
                == (b.lock.fence, b.lock.ttl_ms, &b.lock.others)
    }
}
