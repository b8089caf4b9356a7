//! The representation of a lock and its holders in responses.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use crate::group::Group;
use crate::host::wall_ms;
use crate::machine::{Holder, Machine, Mode, SessionId, Token};

/// The most holders that a response lists. A lock may have any number of readers.
const HOLDERS_SHOWN: usize = 100;

/// A lock as it is in a replica's state machine.
#[derive(Debug, Serialize)]
pub(super) struct ShownLock<'a> {
    /// The id of the request, if it came on a stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    pub name: Cow<'a, str>,
    group: u32,
    held: bool,
    holders: Vec<ShownHolder>,
    holder_count: usize,
    waiters: usize,
    delayed: bool,
}

impl<'a> ShownLock<'a> {
    /// Reads the lock's current state. Returns `None` if its bucket has left the group.
    pub(super) fn of(group: &Group, name: impl Into<Cow<'a, str>>) -> Option<Self> {
        let name = name.into();
        let machine = group.shared.machine();
        if !machine.serves(&name) {
            return None;
        }
        let lock = machine.lock(&name);
        let holders = lock.map_or(&[][..], |lock| &lock.holders[..]);
        let shown = holders.iter().take(HOLDERS_SHOWN);
        Some(ShownLock {
            id: None,
            group: group.id,
            held: !holders.is_empty(),
            holders: shown.map(|held| ShownHolder::of(&machine, held)).collect(),
            holder_count: holders.len(),
            waiters: lock.map_or(0, |lock| lock.queue.len()),
            delayed: lock.is_some_and(|lock| lock.delay.is_some()),
            name,
        })
    }
}

/// A holder of a lock.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct ShownHolder {
    pub(super) client: Arc<str>,
    #[serde(serialize_with = "as_text")]
    session: SessionId,
    token: Token,
    mode: &'static str,
    count: u32,
    pub(super) held_for_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) owner: Option<Arc<str>>,
}

impl ShownHolder {
    pub(super) fn of(machine: &Machine, holder: &Holder) -> Self {
        let session = machine.session(holder.session);
        ShownHolder {
            client: session.map_or_else(Arc::default, |session| Arc::clone(&session.label)),
            session: holder.session,
            token: holder.token,
            mode: match holder.mode {
                Mode::Exclusive => "exclusive",
                Mode::Shared => "shared",
                Mode::Semaphore(_) => "semaphore",
            },
            count: holder.count,
            held_for_ms: wall_ms().saturating_sub(holder.granted_at_ms),
            owner: holder.owner.clone(),
        }
    }
}

fn as_text<S: Serializer>(session: &SessionId, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&format_args!("{session:016x}"))
}
