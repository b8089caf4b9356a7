//! Finds the session (lease) under which a client acquires a given lock, and opens it on first use.
//! A session is valid in only one namespace (`orders` for the lock `orders/42`) and one Raft group,
//! so a client may need several.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::{Mutex, MutexGuard};

use crate::api::Api;
use crate::error::{CallError, Retry};
use crate::options::ClientOptions;
use crate::session::LiveSession;

/// A namespace and a group.
type Key = (String, u32);
type Opened = Result<Arc<LiveSession>, CallError>;
/// A session that is being opened, which all its users await together. A group that does not
/// respond therefore does not block the other groups.
type Opening = Shared<BoxFuture<'static, Opened>>;

#[derive(Debug, Default)]
struct Known {
    live: HashMap<Key, Arc<LiveSession>>,
    opening: HashMap<Key, Opening>,
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    known: Mutex<Known>,
}

impl Sessions {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// Returns the session for a lock, opening it if necessary.
    pub(crate) async fn of(&self, api: &Api, options: &ClientOptions, name: &str) -> Opened {
        let group = match api.group_of(name) {
            Some(group) => group,
            None => {
                let map = api.map().await.result()?;
                map.group_of(name).ok_or_else(unmapped)?
            }
        };
        let key = (namespace_of(name).to_owned(), group);
        let opening = {
            let mut known = self.known();
            if let Some(session) = known.live.get(&key).filter(|known| known.is_valid()) {
                return Ok(Arc::clone(session));
            }
            let entry = known.opening.entry(key.clone());
            entry.or_insert_with(|| open(api, options, name)).clone()
        };
        let opened = opening.clone().await;
        let mut known = self.known();
        let first = known
            .opening
            .get(&key)
            .is_some_and(|now| now.ptr_eq(&opening));
        if first {
            known.opening.remove(&key);
            if let Ok(session) = &opened {
                let key = (key.0, session.info.group);
                known.live.insert(key, Arc::clone(session));
            }
        }
        opened
    }

    /// The sessions of other groups that hold this lock, because it has moved since they acquired
    /// it.
    pub(crate) fn guests(&self, api: &Api, name: &str) -> Vec<Arc<LiveSession>> {
        let (group, known) = (api.group_of(name), self.known());
        let others = known
            .live
            .values()
            .filter(|one| Some(one.info.group) != group);
        others
            .filter(|one| one.is_valid() && one.grants.holds(name))
            .cloned()
            .collect()
    }

    pub(crate) fn forget(&self, session: &Arc<LiveSession>) {
        let same = |known: &Arc<LiveSession>| Arc::ptr_eq(known, session);
        self.known().live.retain(|_, known| !same(known));
    }

    /// Removes and returns all sessions.
    pub(crate) fn drain(&self) -> Vec<Arc<LiveSession>> {
        let known = std::mem::take(&mut *self.known());
        let opened = known.opening.into_values();
        let opened = opened.filter_map(|opening| opening.now_or_never()?.ok());
        known.live.into_values().chain(opened).collect()
    }
}

/// Opens the session in a separate task, so that it can still be found if every waiter gives up.
fn open(api: &Api, options: &ClientOptions, name: &str) -> Opening {
    let (api, options, name) = (api.clone(), options.clone(), name.to_owned());
    let opening =
        tokio::spawn(
            async move { LiveSession::open(&api, options.ttl, &options.label, &name).await },
        );
    let ended = |_| {
        let why = "the async runtime that opened the session has shut down";
        CallError::local("transport", why, Retry::OtherNode)
    };
    let opened = opening.map(move |opened| opened.map_err(ended).flatten());
    opened.boxed().shared()
}

fn unmapped() -> CallError {
    let why = "the bucket map does not have all buckets";
    CallError::local("protocol", why, Retry::No)
}

/// The part of a lock's name before the first `/`. Each session belongs to one namespace.
fn namespace_of(name: &str) -> &str {
    name.split_once('/').map_or("default", |(first, _)| first)
}
