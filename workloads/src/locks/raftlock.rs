//! A client of raftlock, the built-in lock service. Acquires, releases and keepalives use the
//! WebSocket API, on streams that all clients of a worker share. The other calls use HTTP.
//!
//! Locks are held under a session. A client has one for each pair of namespace (a lock name's
//! prefix before `/`) and Raft group (a shard). Renewing a grant sends a keepalive for its session.
//! A grant's lease is the session's remaining TTL when the acquire begins, because the service
//! counts from the last keepalive and not from the grant.
//!
//! After an acquire or release with an uncertain outcome, the session may hold a lock that nobody
//! will release. The client abandons such a session: no grant renews it, so it expires.
//!
//! A failed call counts as having had no effect only if nothing was sent or the server declares
//! `"effect": "none"` (`WireError::outcome` in `raftlock/client/src/error.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use foldhash::{HashMap, HashSet};
use raftlock_client::{AcquireOptions, Api, CallError as ApiError, Mode as ApiMode, Outcome};
use tokio::sync::Mutex;

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Signals, Want,
};
use crate::protocol::{Fence, Mode};

pub(crate) const KIND: LockKind = LockKind {
    name: "raftlock",
    about: "raftlock: sessions, FIFO waiters, fence from the log position",
    params: &[],
    new,
};

/// The delay before retrying a release whose lock is moving between groups.
const MOVING: Duration = Duration::from_millis(20);

type Session = super::session::Session<Arc<str>>;

/// A session's namespace and group. All of its locks belong to both.
type Place = (Arc<str>, u32);

type KeyAndOwner = (Arc<str>, Arc<str>);

struct Raftlock {
    api: Api,
    label: String,
    timeout: Duration,
    sessions: Mutex<HashMap<Place, Session>>,
    /// The grants that may keep their session alive.
    renewable: parking_lot::Mutex<HashSet<KeyAndOwner>>,
    requests: AtomicU64,
    signals: Signals,
}

fn new(cx: LockContext) -> Result<BoxedLock, ConfError> {
    let endpoints: Vec<String> = cx.system.endpoints.iter().map(|e| e.addr.clone()).collect();
    let api = Api::new(&endpoints, cx.timeout).map_err(|e| ConfError(e.to_string()))?;
    let api = api.sharing(cx.streams);
    // Start each client at a different node, as in a real deployment.
    for _ in 0..cx.client as usize % endpoints.len() {
        api.next_node();
    }
    Ok(Box::new(Raftlock {
        api,
        label: format!("w{}c{}", cx.worker, cx.client),
        timeout: cx.timeout,
        sessions: Mutex::default(),
        renewable: parking_lot::Mutex::default(),
        requests: AtomicU64::new(1),
        signals: cx.signals,
    }))
}

fn failed<T>(outcome: Outcome<T>) -> Result<T, CallError> {
    match outcome {
        Outcome::Ok(v) => Ok(v),
        Outcome::DefiniteFail(e) => Err(CallError::definite(word(&e))),
        Outcome::Unknown(e) => Err(CallError::unknown(word(&e))),
    }
}

fn word(e: &ApiError) -> String {
    match e.code.as_str() {
        "busy" | "wait_timeout" => "busy".into(),
        _ => e.to_string(),
    }
}

fn session_is_gone<T>(outcome: &Outcome<T>) -> bool {
    matches!(outcome, Outcome::DefiniteFail(e) if e.retry == raftlock_client::Retry::NewSession)
}

fn is_refused<T>(outcome: &Outcome<T>, code: &str) -> bool {
    matches!(outcome, Outcome::DefiniteFail(e) if e.code == code)
}

/// Splits an owner id into the grant's session and token.
fn parts(owner: &str) -> Result<(&str, u64), CallError> {
    owner
        .rsplit_once('#')
        .and_then(|(s, t)| Some((s, t.parse().ok()?)))
        .ok_or_else(|| CallError::definite(format!("not a valid raftlock owner: {owner}")))
}

/// Returns the part of a lock's name before the first `/`.
fn namespace_of(key: &str) -> &str {
    key.split_once('/').map_or("default", |(first, _)| first)
}

impl Raftlock {
    fn request(&self) -> Option<u64> {
        Some(self.requests.fetch_add(1, Ordering::Relaxed))
    }

    /// A session for `key` with at least half of its TTL left.
    async fn session(&self, key: &Arc<str>, ttl: Duration) -> Result<Session, CallError> {
        let mut all = self.sessions.lock().await;
        let place = self
            .api
            .group_of(key)
            .map(|group| (namespace_of(key).into(), group));
        if let Some(place) = place
            && let Some(known) = all.get(&place).cloned()
        {
            if known.is_fresh() {
                return Ok(known);
            }
            if let Ok(fresh) = Box::pin(self.keepalive(&known)).await {
                all.insert(place, fresh.clone());
                return Ok(fresh);
            }
        }
        drop(all);
        self.open_session(key, ttl).await
    }

    async fn open_session(&self, key: &str, ttl: Duration) -> Result<Session, CallError> {
        let sent = Instant::now();
        let ttl_ms = ttl.as_millis() as u64;
        // A session whose creation is unknown holds no locks and expires, so the error is definite.
        let opened = Box::pin(self.api.create_session(ttl_ms, &self.label, Some(key)));
        let info =
            failed(opened.await).map_err(|e| CallError::definite(format!("no session: {e}")))?;
        let session = Session {
            id: info.session.into(),
            ttl: Duration::from_millis(info.ttl_ms),
            sent,
        };
        let place = (namespace_of(key).into(), info.group);
        self.sessions.lock().await.insert(place, session.clone());
        Ok(session)
    }

    async fn keepalive(&self, session: &Session) -> Result<Session, CallError> {
        let sent = Instant::now();
        let outcome = self.api.keepalive_streamed(&session.id).await;
        if session_is_gone(&outcome) {
            return Err(CallError::not_held());
        }
        let alive = failed(outcome)?;
        Ok(Session {
            id: session.id.clone(),
            ttl: Duration::from_millis(alive.ttl_ms),
            sent,
        })
    }

    /// Abandons a session, together with all of its grants.
    async fn forget(&self, id: &str) {
        let of_another =
            |(_, owner): &KeyAndOwner| parts(owner).is_ok_and(|(session, _)| session != id);
        self.renewable.lock().retain(of_another);
        self.sessions.lock().await.retain(|_, s| &*s.id != id);
    }

    async fn remember(&self, fresh: &Session) {
        let mut all = self.sessions.lock().await;
        if let Some(s) = all.values_mut().find(|s| s.id == fresh.id) {
            s.sent = s.sent.max(fresh.sent);
            s.ttl = fresh.ttl;
        }
    }

    /// Waits in the service's queue and keeps the session alive meanwhile.
    async fn wait(&self, want: &Want, session: &mut Session) -> Outcome<raftlock_client::Grant> {
        let options = AcquireOptions {
            mode: match (want.mode, want.permits) {
                (Mode::Exclusive, _) => ApiMode::Exclusive,
                (Mode::Shared, _) => ApiMode::Shared,
                (Mode::Semaphore, permits) => ApiMode::Semaphore(permits.unwrap_or(1)),
            },
            wait_ms: want.wait.as_millis() as u64,
            request_id: self.request(),
            ..AcquireOptions::default()
        };
        let id = session.id.clone();
        let acquire = async {
            let mut waits = false;
            let queued = |_| {
                // The first message confirms queueing. Each later one is a wake-up.
                match std::mem::replace(&mut waits, true) {
                    false => self.signals.queued(want.request),
                    true => self.signals.woken(want.request),
                }
            };
            let outcome = self
                .api
                .acquire_queued(&want.key, &id, &options, queued)
                .await;
            if waits && matches!(outcome, Outcome::Ok(_)) {
                self.signals.woken(want.request);
            }
            outcome
        };
        tokio::pin!(acquire);
        let mut next = session.due();
        loop {
            tokio::select! {
                biased;
                outcome = &mut acquire => return outcome,
                () = tokio::time::sleep_until(next.into()) => {}
            }
            let kept = tokio::select! {
                biased;
                outcome = &mut acquire => return outcome,
                kept = Box::pin(self.keepalive(session)) => kept,
            };
            match kept {
                Ok(fresh) => {
                    next = fresh.due();
                    *session = fresh;
                }
                // If the session has died, the acquire fails on its own.
                Err(_) => next = Instant::now() + session.ttl / 20,
            }
        }
    }
}

#[async_trait]
impl LockClient for Raftlock {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        let ttl = want
            .ttl
            .filter(|t| !t.is_zero())
            .ok_or_else(|| CallError::definite("raftlock needs a ttl_ms above 0"))?;
        let began = Instant::now();
        let mut session = self.session(&want.key, ttl).await?;
        let mut outcome = self.wait(want, &mut session).await;
        // The lock has moved to another group. Like a redirect to the leader, this refusal had no
        // effect.
        if is_refused(&outcome, "wrong_group") {
            session = self.open_session(&want.key, ttl).await?;
            outcome = self.wait(want, &mut session).await;
        }
        self.remember(&session).await;
        if session_is_gone(&outcome) || matches!(outcome, Outcome::Unknown(_)) {
            self.forget(&session.id).await;
        }
        let got = failed(outcome)?;
        let (ttl, sent) = session.lease(began);
        let owner: Arc<str> = format!("{}#{}", session.id, got.token).into();
        self.renewable
            .lock()
            .insert((want.key.clone(), owner.clone()));
        Ok(Grant {
            key: want.key.clone(),
            mode: want.mode,
            owner,
            fence: Some(Fence(got.token)),
            ttl: Some(ttl),
            sent,
        })
    }

    async fn renew(&self, grant: &Grant, _ttl: Duration) -> Result<Duration, CallError> {
        let (id, token) = parts(&grant.owner)?;
        if !self
            .renewable
            .lock()
            .contains(&(grant.key.clone(), grant.owner.clone()))
        {
            // Its session may be alive for another grant, so a keepalive would prove nothing.
            return Err(match self.api.check(&grant.key, token).await {
                Outcome::Ok(false) => CallError::not_held(),
                _ => CallError::definite("the grant was abandoned"),
            });
        }
        let session = Session {
            id: id.into(),
            ttl: grant.ttl.unwrap_or_default(),
            sent: grant.sent,
        };
        match self.keepalive(&session).await {
            Ok(fresh) => {
                self.remember(&fresh).await;
                Ok(fresh.ttl)
            }
            Err(e) => {
                if e == CallError::not_held() {
                    self.forget(id).await;
                }
                Err(e)
            }
        }
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        let (id, token) = parts(&grant.owner)?;
        let (request, end) = (self.request(), Instant::now() + self.timeout);
        let outcome = loop {
            let outcome = self
                .api
                .release_streamed(&grant.key, id, token, request)
                .await;
            if !is_refused(&outcome, "moving") || Instant::now() >= end {
                break outcome;
            }
            tokio::time::sleep(MOVING).await;
        };
        if session_is_gone(&outcome) {
            self.forget(id).await;
            return Ok(false);
        }
        // A re-entrant grant stays until it is released as often as it was acquired.
        if !matches!(outcome, Outcome::Ok(1..)) {
            self.renewable
                .lock()
                .remove(&(grant.key.clone(), grant.owner.clone()));
        }
        match outcome {
            Outcome::DefiniteFail(e) if e.code == "not_held" => Ok(false),
            Outcome::Ok(_) => Ok(true),
            other => {
                self.forget(id).await;
                failed(other).map(|_| true)
            }
        }
    }

    async fn close(&self) {
        let sessions: Vec<Session> = self.sessions.lock().await.drain().map(|(_, s)| s).collect();
        for session in sessions {
            // A session that cannot be closed expires.
            let _ = self.api.close(&session.id).await;
        }
    }
}

#[cfg(test)]
#[path = "raftlock_tests.rs"]
mod tests;
