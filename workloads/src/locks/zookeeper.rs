//! A lock on ZooKeeper, following the published recipe for exclusive and shared locks
//! (zookeeper.apache.org, "ZooKeeper Recipes and Solutions"). A client creates an ephemeral
//! sequential node, and watches only its predecessor. The node's name has a GUID, so that the
//! client can find it if the response to its creation is lost. The fencing token is the id of the
//! transaction that created the node (`czxid`).
//!
//! Each client has one session. The client library's own pings do not prove that the leader has
//! extended it, so a renewal extends the session explicitly (see `zookeeper_session.rs`) and then
//! checks that the node still exists.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::task::JoinHandle;
use tokio::time::{timeout, timeout_at};
use zookeeper_client::{Acls, Client, CreateMode, Error, OneshotWatcher, WatchedEvent};

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Signals, Want,
};
use super::redis::random_owner;
use super::zookeeper_session::{Session, classify, has_ended, watch};
use crate::protocol::{Fence, Mode};

pub(crate) const KIND: LockKind = LockKind {
    name: "zookeeper",
    about: "ZooKeeper: ephemeral sequential nodes, fence = czxid; exclusive and shared",
    params: &["leader_ping_ms"],
    new,
};

/// The longest time that an acquire with no wait time stays in the queue.
const TRY: Duration = Duration::from_millis(100);

struct ZooKeeper {
    cluster: String,
    session: tokio::sync::Mutex<Option<Arc<Session>>>,
    timeout: Duration,
    leader_ping: Option<Duration>,
    signals: Signals,
    mistake: Option<&'static str>,
    /// The fixed node name that a client with the seeded bug `any-sessions-node` uses.
    name: String,
}

fn new(cx: LockContext) -> Result<BoxedLock, ConfError> {
    let mut addrs: Vec<&str> = cx
        .system
        .endpoints
        .iter()
        .map(|e| e.addr.as_str())
        .collect();
    if addrs.is_empty() {
        return Err(ConfError("system \"zookeeper\" needs endpoints".into()));
    }
    let first = (cx.worker + cx.client) as usize % addrs.len();
    addrs.rotate_left(first);
    Ok(Box::new(ZooKeeper {
        cluster: addrs.join(","),
        session: tokio::sync::Mutex::new(None),
        timeout: cx.timeout,
        leader_ping: cx
            .param::<Option<u32>>("leader_ping_ms", None)?
            .map(|ms| Duration::from_millis(ms.into())),
        mistake: cx.mistake,
        name: format!("{}-{}", cx.worker, cx.client),
        signals: cx.signals,
    }))
}

fn dir_of(key: &str) -> String {
    format!("/fencepost/lock/{}", key.replace('/', "%2F"))
}

/// A node in the queue. The word before its sequence number is the mode that it waits for.
#[derive(Debug, PartialEq, Eq)]
struct Node {
    sequence: i32,
    shared: bool,
    name: String,
}

impl Node {
    /// Parses a name such as `{guid}-read-0000000012`. The sequence is a signed 32-bit counter that
    /// wraps, so sequences are compared by their wrapping difference, not as text or plain numbers.
    fn parse(name: &str) -> Option<Node> {
        let at = name.find("-read-").map(|i| (i + 6, true));
        let (from, shared) = at.or_else(|| name.find("-write-").map(|i| (i + 7, false)))?;
        Some(Node {
            sequence: name[from..].parse().ok()?,
            shared,
            name: name.to_owned(),
        })
    }
}

/// Returns the node that `own` must wait for, if any. Returns `Err` if `own` is gone.
fn predecessor(children: &[String], own: &str) -> Result<Option<String>, ()> {
    let nodes: Vec<Node> = children.iter().filter_map(|c| Node::parse(c)).collect();
    let me = nodes.iter().find(|n| n.name == own).ok_or(())?;
    let ahead = |n: &Node| me.sequence.wrapping_sub(n.sequence);
    Ok(nodes
        .iter()
        .filter(|n| ahead(n) > 0 && !(me.shared && n.shared))
        .min_by_key(|n| ahead(n))
        .map(|n| n.name.clone()))
}

/// Keeps a watch even if its waiter gives up. Dropping it would send `removeWatches`, on which
/// ZooKeeper 3.4 closes the connection.
fn keep_until_fired(watcher: OneshotWatcher) -> JoinHandle<WatchedEvent> {
    tokio::spawn(watcher.changed())
}

impl ZooKeeper {
    async fn bounded<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, CallError> {
        match timeout(self.timeout, call).await {
            Ok(Ok(v)) => Ok(v),
            Ok(Err(e)) => Err(classify(&e)),
            Err(_) => Err(CallError::unknown("timeout")),
        }
    }

    /// Returns the client's session, or opens one that requests `ttl`.
    ///
    /// # Errors
    /// Errors are definite, because a new session holds no locks.
    async fn session(&self, ttl: Option<Duration>) -> Result<Arc<Session>, CallError> {
        let mut slot = self.session.lock().await;
        if let Some(known) = slot.as_ref().filter(|s| !has_ended(s.client.state()))
            && ttl.is_none_or(|t| t == known.asked)
        {
            return Ok(known.clone());
        }
        let asked = ttl.unwrap_or(Duration::from_secs(6));
        let sent = Instant::now();
        let connect = Client::connector()
            // Every later release also understands the requests of 3.4.
            .with_server_version(3, 4, 0)
            .with_session_timeout(asked)
            .with_connection_timeout(self.timeout)
            .with_fail_eagerly()
            .connect(&self.cluster);
        let client = self
            .bounded(connect)
            .await
            .map_err(|e| CallError::definite(format!("no session: {e}")))?;
        let session = Arc::new(Session::new(
            client,
            asked,
            sent,
            self.leader_ping,
            self.timeout,
        ));
        tokio::spawn(watch(
            Arc::downgrade(&session),
            session.client.state_watcher(),
            self.signals.clone(),
        ));
        if let Some(old) = slot.replace(session.clone()) {
            old.end(&self.signals, "session ended");
        }
        Ok(session)
    }

    /// Ends a session that may hold locks that the client does not know about.
    async fn give_up(&self, session: &Arc<Session>) {
        self.session
            .lock()
            .await
            .take_if(|s| Arc::ptr_eq(s, session));
        session.end(&self.signals, "session given up");
    }

    /// Creates this client's queue node, and returns its name.
    async fn enqueue(&self, session: &Session, dir: &str, mode: Mode) -> Result<String, CallError> {
        let everyone = Acls::anyone_all();
        let word = if mode == Mode::Shared {
            "read"
        } else {
            "write"
        };
        let prefix = match self.mistake {
            Some("no-guid") => format!("lock-{word}-"),
            Some("any-sessions-node") => format!("{}-{word}-", self.name),
            _ => format!("{}-{word}-", random_owner()),
        };
        if self.mistake == Some("any-sessions-node")
            && let Ok(names) = self.bounded(session.client.list_children(dir)).await
            && let Some(own) = names.into_iter().find(|n| n.starts_with(&prefix))
        {
            return Ok(own);
        }
        let path = format!("{dir}/{prefix}");
        let options = CreateMode::EphemeralSequential.with_acls(everyone);
        let create = || async {
            let request = || session.client.create(&path, b"", &options);
            let (_, sequence) = session.via_leader(request).await?;
            Ok(format!("{prefix}{sequence}"))
        };
        match create().await {
            Ok(name) => Ok(name),
            Err(Error::NoNode) => {
                let persistent = CreateMode::Persistent.with_acls(everyone);
                self.bounded(session.client.mkdir(dir, &persistent)).await?;
                self.bounded(create()).await
            }
            Err(Error::ConnectionLoss) if self.mistake == Some("no-guid") => {
                self.bounded(create()).await
            }
            // The response was lost but the session survives, so look for the node by its GUID.
            Err(Error::ConnectionLoss) => {
                let names = self.bounded(session.client.list_children(dir)).await;
                names
                    .unwrap_or_default()
                    .into_iter()
                    .find(|n| n.starts_with(&prefix))
                    .ok_or_else(|| CallError::unknown("connection lost while the node was created"))
            }
            Err(e) => Err(classify(&e)),
        }
    }

    /// Waits until this client's node has no predecessor. Returns false if `until` passes first.
    async fn wait(
        &self,
        session: &Session,
        dir: &str,
        own: &str,
        want: &Want,
        until: Instant,
    ) -> Result<bool, CallError> {
        let mut told = false;
        loop {
            let children = self.bounded(session.client.list_children(dir)).await?;
            let before = predecessor(&children, own).map_err(|()| {
                CallError::definite("the session ended while waiting in the queue")
            })?;
            let Some(before) = before else {
                return Ok(true);
            };
            if !told {
                self.signals.queued(want.request);
                told = true;
            }
            let Some(mut changed) = self.watch(session, dir, &before).await? else {
                continue;
            };
            let event = loop {
                let keepalive = Instant::now() + session.client.session_timeout() / 6;
                match timeout_at(until.min(keepalive).into(), &mut changed).await {
                    Ok(event) => break event.map_err(|e| CallError::unknown(e.to_string()))?,
                    Err(_) if until <= keepalive => return Ok(false),
                    // This keeps the lease fresh for the grant. A lost session ends the watch.
                    Err(_) => drop(session.touch().await),
                }
            };
            if has_ended(event.session_state) {
                return Err(classify(&Error::SessionExpired));
            }
            self.signals.woken(want.request);
        }
    }

    /// Refreshes the lease, and returns the fencing token of a node that has reached the front of
    /// the queue.
    async fn claim(&self, session: &Session, path: &str) -> Result<Fence, CallError> {
        session.refresh().await?;
        let stat = self.bounded(session.client.check_stat(path)).await?;
        let stat = stat
            .ok_or_else(|| CallError::definite("the session ended while waiting in the queue"))?;
        Ok(Fence(stat.czxid.unsigned_abs()))
    }

    /// Watches the predecessor node. Returns `None` if it is gone.
    async fn watch(
        &self,
        session: &Session,
        dir: &str,
        before: &str,
    ) -> Result<Option<JoinHandle<WatchedEvent>>, CallError> {
        if self.mistake == Some("herd") {
            let listed = session.client.list_and_watch_children(dir);
            let (names, watcher) = self.bounded(listed).await?;
            let changed = keep_until_fired(watcher);
            return Ok(names.iter().any(|n| n == before).then_some(changed));
        }
        let path = format!("{dir}/{before}");
        // Unlike `exists`, a read leaves no watch on a node that is gone.
        self.bounded(async {
            match session.client.get_and_watch_data(&path).await {
                Ok((_, _, watcher)) => Ok(Some(keep_until_fired(watcher))),
                Err(Error::NoNode) => Ok(None),
                Err(e) => Err(e),
            }
        })
        .await
    }

    /// Takes the own node out of the queue after `error`. The error stays definite only if the node
    /// is provably gone. Otherwise the session is closed, because it would keep the node for ever.
    async fn leave(&self, session: &Arc<Session>, path: &str, error: CallError) -> CallError {
        if matches!(error, CallError::Unknown(_)) {
            self.give_up(session).await;
            return error;
        }
        match session
            .via_leader(|| session.client.delete(path, None))
            .await
        {
            Ok(()) | Err(Error::NoNode) => error,
            Err(e) => {
                self.give_up(session).await;
                CallError::unknown(format!("still in the queue: {e}"))
            }
        }
    }
}

#[async_trait]
impl LockClient for ZooKeeper {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        if want.mode == Mode::Semaphore {
            return Err(CallError::definite("this lock has no semaphores"));
        }
        let ttl = want
            .ttl
            .ok_or_else(|| CallError::definite("zookeeper needs a ttl_ms"))?;
        let until = Instant::now() + want.wait.max(TRY);
        let session = self.session(Some(ttl)).await?;
        let dir = dir_of(&want.key);
        // Refresh an idle session before queueing, so that the refresh does not delay other
        // waiters.
        if let Err(e) = session.refresh().await {
            return Err(CallError::definite(format!("no session: {e}")));
        }
        let own = match self.enqueue(&session, &dir, want.mode).await {
            Ok(own) => own,
            Err(e) => {
                if matches!(e, CallError::Unknown(_)) {
                    self.give_up(&session).await;
                }
                return Err(e);
            }
        };
        let path = format!("{dir}/{own}");
        let claimed = match self.wait(&session, &dir, &own, want, until).await {
            Ok(true) => self.claim(&session, &path).await,
            Ok(false) => Err(CallError::busy()),
            Err(e) => Err(e),
        };
        let fence = match claimed {
            Ok(fence) => fence,
            Err(e) => return Err(self.leave(&session, &path, e).await),
        };
        let owner: Arc<str> = path.into();
        session.owners.lock().push(owner.clone());
        Ok(Grant {
            key: want.key.clone(),
            mode: want.mode,
            owner,
            fence: Some(fence),
            ttl: Some(session.client.session_timeout()),
            sent: session.confirmed(),
        })
    }

    async fn renew(&self, grant: &Grant, _ttl: Duration) -> Result<Duration, CallError> {
        let session = self.session(None).await?;
        // Even a request that is refused extends the session.
        session.extend().await.map_err(CallError::into_unknown)?;
        let stat = self.bounded(session.client.check_stat(&grant.owner)).await;
        match stat.map_err(CallError::into_unknown)? {
            Some(stat)
                if self.mistake == Some("any-sessions-node")
                    || stat.ephemeral_owner == session.client.session_id().0 =>
            {
                Ok(session.client.session_timeout())
            }
            _ => Err(CallError::not_held()),
        }
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        let session = self.session(None).await?;
        session.owners.lock().retain(|o| *o != grant.owner);
        match session
            .via_leader(|| session.client.delete(&grant.owner, None))
            .await
        {
            Ok(()) => Ok(true),
            Err(Error::NoNode) => Ok(false),
            Err(e) => {
                // Kept alive, the session would hold this lock for ever. Closing it releases the
                // lock, so even a refused delete has an effect.
                self.give_up(&session).await;
                Err(CallError::unknown(e.to_string()))
            }
        }
    }

    async fn close(&self) {
        self.session.lock().await.take();
    }
}

#[cfg(test)]
#[path = "zookeeper_tests.rs"]
mod tests;
