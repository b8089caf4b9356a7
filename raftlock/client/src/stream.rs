//! The client for a node's WebSocket API, called a stream. One connection carries many concurrent
//! calls. The node also uses it to report that a waiting acquire was granted or a session was lost.
//!
//! Like [`crate::Api`], it never retries. If the stream breaks, the outcome of its open calls is
//! unknown. A node that is not the leader returns an error that names the leader. Calls have no
//! timeout, so wrap them in [`tokio::time::timeout`].

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::error::{CallError, Outcome, Retry, WireError};
use crate::pause::let_others_run;
use crate::secure::Security;
use crate::types::{AcquireOptions, Alive, Grant, Mode, SessionInfo, Undone};
use crate::{clock, dial};

/// A notification that a node pushes on a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The acquire with this number (see [`Stream::acquire_numbered`]) is in the queue.
    Queued { call: u64, ahead: u64 },
    /// A session ended, and lost these grants. If the reason is `lock_broken`, it lost the grants
    /// but is still alive.
    Lost {
        session: String,
        reason: String,
        locks: Vec<(String, u64)>,
    },
    /// The node is no longer the leader, and the outcome of open calls is unknown.
    Deposed,
}

#[derive(Deserialize)]
struct LostLock {
    lock: String,
    token: u64,
}

#[derive(Deserialize)]
struct LostLine {
    session: String,
    reason: String,
    locks: Vec<LostLock>,
}

/// Any line from the server.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Line {
    id: u64,
    token: Option<u64>,
    count: u32,
    queued: Option<u64>,
    session: Option<String>,
    ttl_ms: u64,
    epoch: u64,
    group: u32,
    map: u64,
    remaining: u32,
    released: Value,
    current: bool,
    held: bool,
    waiters: u64,
    was: Option<Undone>,
    error: Option<WireError>,
    lost: Option<LostLine>,
    deposed: bool,
}

/// The maximum message size. A node closes a stream that sends a longer one.
const MESSAGE_LIMIT: usize = 256 << 10;

/// The most requests that are sent in one batch.
const GATHER: usize = 256;

/// The caller of an open call.
struct Caller {
    response: oneshot::Sender<Line>,
    /// Receives the call's places in the queue, which are otherwise reported as events.
    queued: Option<mpsc::UnboundedSender<u64>>,
}

type Pending = HashMap<u64, Caller>;

struct Inner {
    out: mpsc::UnboundedSender<String>,
    /// The open calls, or `None` once the stream has ended.
    pending: Mutex<Option<Pending>>,
    next: AtomicU64,
    task: OnceLock<JoinHandle<()>>,
}

impl Inner {
    fn pending(&self) -> MutexGuard<'_, Option<Pending>> {
        self.pending.lock()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}

/// A stream to one node. Cheap to clone; closes with the last clone.
#[derive(Clone)]
pub struct Stream {
    inner: Arc<Inner>,
}

impl Stream {
    /// Connects to the node at `base` (`http://host:port`). Events go to the receiver.
    pub async fn connect(base: &str) -> Result<(Self, mpsc::UnboundedReceiver<Event>), CallError> {
        Self::connect_secured(base, &Security::default()).await
    }

    /// Like [`Stream::connect`], with a bearer token, TLS, or both.
    pub async fn connect_secured(
        base: &str,
        security: &Security,
    ) -> Result<(Self, mpsc::UnboundedReceiver<Event>), CallError> {
        let limit = Duration::from_secs(2);
        let silent = || {
            CallError::local(
                "connect",
                format!("{base} does not answer"),
                Retry::OtherNode,
            )
        };
        let socket = clock::timeout(limit, dial::dial(base, security))
            .await
            .ok_or_else(silent)??;
        let (out, lines) = mpsc::unbounded_channel::<String>();
        let (events, received) = mpsc::unbounded_channel();
        let pending = Mutex::new(Some(Pending::new()));
        let next = AtomicU64::new(1);
        let inner = Arc::new(Inner {
            out,
            pending,
            next,
            task: OnceLock::new(),
        });
        let task = tokio::spawn(talk(socket, Arc::downgrade(&inner), lines, events));
        let _ = inner.task.set(task);
        Ok((Stream { inner }, received))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.inner.pending().is_some()
    }

    /// Whether `other` is a clone of this stream.
    pub(crate) fn is(&self, other: &Stream) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    /// Allocates a call number for [`Stream::acquire_numbered`].
    pub fn number(&self) -> u64 {
        self.inner.next.fetch_add(1, Ordering::Relaxed)
    }

    async fn call(&self, fields: &str) -> Outcome<Line> {
        self.numbered(self.number(), fields, None).await
    }

    /// Makes one call. `fields` is the inside of its JSON object after `id`.
    async fn numbered(
        &self,
        id: u64,
        fields: &str,
        queued: Option<mpsc::UnboundedSender<u64>>,
    ) -> Outcome<Line> {
        // 64 bytes are enough for the id and the surrounding JSON.
        if fields.len() + 64 > MESSAGE_LIMIT {
            let why = "the request exceeds the message limit of 256 KiB";
            return Outcome::DefiniteFail(CallError::local("too_large", why, Retry::No));
        }

        let (response, responded) = oneshot::channel();
        if let Some(pending) = &mut *self.inner.pending() {
            pending.insert(id, Caller { response, queued });
        } else {
            let why = "the stream had ended before the request was sent";
            return Outcome::DefiniteFail(CallError::local("connect", why, Retry::OtherNode));
        }
        let _ = self.inner.out.send(format!("{{\"id\":{id},{fields}}}\n"));
        outcome(responded.await.ok())
    }

    /// Opens a session in the group of `lock`. Its end is reported as [`Event::Lost`].
    pub async fn create_session(
        &self,
        ttl_ms: u64,
        label: &str,
        lock: &str,
    ) -> Outcome<SessionInfo> {
        let fields = format!(
            r#""op":"open","ttl_ms":{ttl_ms},"client":{},"lock":{}"#,
            Value::from(label),
            Value::from(lock)
        );
        self.call(&fields).await.map(|line| SessionInfo {
            session: line.session.unwrap_or_default(),
            ttl_ms: line.ttl_ms,
            epoch: line.epoch,
            group: line.group,
            map: line.map,
        })
    }

    /// Extends a session's lease from the moment of this call.
    pub async fn keepalive(&self, session: &str) -> Outcome<Alive> {
        let line = self
            .call(&format!(r#""op":"keepalive","session":"{session}""#))
            .await;
        line.map(|line| Alive {
            ttl_ms: line.ttl_ms,
            epoch: line.epoch,
        })
    }

    /// Like a keepalive, but also subscribes this stream to the session's end and to its revoked
    /// grants.
    pub async fn attach(&self, session: &str) -> Outcome<Alive> {
        let line = self
            .call(&format!(r#""op":"attach","session":"{session}""#))
            .await;
        line.map(|line| Alive {
            ttl_ms: line.ttl_ms,
            epoch: line.epoch,
        })
    }

    /// Acquires a lock.
    pub async fn acquire(
        &self,
        name: &str,
        session: &str,
        options: &AcquireOptions,
    ) -> Outcome<Grant> {
        self.acquire_numbered(self.number(), name, session, options)
            .await
    }

    /// Acquires a lock using a call number from [`Stream::number`], which identifies its
    /// [`Event::Queued`].
    pub async fn acquire_numbered(
        &self,
        number: u64,
        name: &str,
        session: &str,
        options: &AcquireOptions,
    ) -> Outcome<Grant> {
        let fields = acquire_fields(name, session, options);
        self.numbered(number, &fields, None).await.map(grant)
    }

    /// Acquires a lock, and calls `queued` with the number of waiters ahead if it has to wait.
    pub(crate) async fn acquire_queued(
        &self,
        name: &str,
        session: &str,
        options: &AcquireOptions,
        mut queued: impl FnMut(u64),
    ) -> Outcome<Grant> {
        if options.wait_ms == 0 {
            return self.acquire(name, session, options).await;
        }

        let (place, mut places) = mpsc::unbounded_channel();
        let fields = acquire_fields(name, session, options);
        let acquire = self.numbered(self.number(), &fields, Some(place));
        tokio::pin!(acquire);
        loop {
            tokio::select! {
                biased;
                Some(ahead) = places.recv() => queued(ahead),
                outcome = &mut acquire => return outcome.map(grant),
            }
        }
    }

    /// Releases a lock, and returns the remaining re-entrant count.
    pub async fn release(
        &self,
        name: &str,
        session: &str,
        token: u64,
        request_id: Option<u64>,
    ) -> Outcome<u32> {
        let mut fields = format!(
            r#""op":"release","lock":{},"session":"{session}","token":{token}"#,
            Value::from(name)
        );
        if let Some(id) = request_id {
            let _ = write!(fields, r#","request_id":{id}"#);
        }
        self.call(&fields).await.map(|line| line.remaining)
    }

    /// Undoes the acquire with this request id, as [`crate::Api::withdraw`].
    pub async fn withdraw(&self, name: &str, session: &str, request_id: u64) -> Outcome<Undone> {
        let fields = format!(
            r#""op":"withdraw","lock":{},"session":"{session}","request_id":{request_id}"#,
            Value::from(name)
        );
        let line = self.call(&fields).await;
        line.map(|line| line.was.unwrap_or(Undone::Unknown))
    }

    /// Closes a session, and returns the number of locks that this freed.
    pub async fn close(&self, session: &str) -> Outcome<u64> {
        let line = self
            .call(&format!(r#""op":"close","session":"{session}""#))
            .await;
        line.map(|line| line.released.as_u64().unwrap_or(0))
    }

    /// Returns whether the lock is held, and the number of waiters. This is a linearizable read.
    pub async fn show(&self, name: &str) -> Outcome<(bool, u64)> {
        let line = self
            .call(&format!(r#""op":"show","lock":{}"#, Value::from(name)))
            .await;
        line.map(|line| (line.held, line.waiters))
    }

    /// Returns whether this token is still current.
    pub async fn check(&self, name: &str, token: u64) -> Outcome<bool> {
        let line = self
            .call(&format!(
                r#""op":"check","lock":{},"token":{token}"#,
                Value::from(name)
            ))
            .await;
        line.map(|line| line.current)
    }
}

/// Reads and writes in one task. Any socket event wakes both halves, so two tasks would wake two
/// threads.
async fn talk(
    socket: WebSocketStream<Box<dyn dial::Io>>,
    weak: Weak<Inner>,
    lines: mpsc::UnboundedReceiver<String>,
    events: mpsc::UnboundedSender<Event>,
) {
    let (mut sink, mut source) = socket.split();
    let heard = AtomicUsize::new(0);
    let read = async {
        while let Some(Ok(message)) = source.next().await {
            let Message::Text(text) = message else {
                continue;
            };
            let Some(inner) = weak.upgrade() else { return };
            for line in text.lines() {
                heard.fetch_add(1, Ordering::Relaxed);
                take(&inner, &events, line);
            }
        }
        // Dropping the senders tells every caller that its outcome is unknown.
        if let Some(inner) = weak.upgrade() {
            *inner.pending() = None;
        }
        drop(events);
    };
    let write = async {
        // Move the receiver in, so that it is closed when writing ends and lines do not pile up.
        let mut lines = lines;
        let mut batch = Vec::new();
        while lines.recv_many(&mut batch, GATHER).await > 0 {
            // Let the other callers that the same responses woke add their requests, so that one
            // send covers all.
            if batch.len() < heard.swap(0, Ordering::Relaxed) {
                let_others_run().await;
                let room = GATHER - batch.len();
                batch.extend(std::iter::from_fn(|| lines.try_recv().ok()).take(room));
            }
            for message in messages(batch.drain(..)) {
                if sink.send(Message::text(message)).await.is_err() {
                    return;
                }
            }
        }
    };
    tokio::join!(read, write);
}

/// Formats the fields of an acquire's JSON object. This is done by hand, because it runs tens of
/// thousands of times per second.
fn acquire_fields(name: &str, session: &str, options: &AcquireOptions) -> String {
    let mut fields = format!(
        r#""op":"acquire","lock":{},"session":"{session}""#,
        Value::from(name)
    );
    if options.wait_ms > 0 {
        let _ = write!(fields, r#","wait_ms":{}"#, options.wait_ms);
    }
    match options.mode {
        Mode::Exclusive => {}
        Mode::Shared => fields.push_str(r#","mode":"shared""#),
        Mode::Semaphore(permits) => {
            let _ = write!(fields, r#","mode":"semaphore","permits":{permits}"#);
        }
    }
    if let Some(owner) = &options.owner {
        let _ = write!(fields, r#","owner":{}"#, Value::from(owner.as_str()));
    }
    if let Some(id) = options.request_id {
        let _ = write!(fields, r#","request_id":{id}"#);
    }
    if let Some(epoch) = options.epoch {
        let _ = write!(fields, r#","epoch":{epoch}"#);
    }
    fields
}

/// Packs the lines into as few messages as the size limit allows.
fn messages(lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for line in lines {
        match all.last_mut() {
            Some(last) if last.len() + line.len() <= MESSAGE_LIMIT => last.push_str(&line),
            _ => all.push(line),
        }
    }
    all
}

fn take(inner: &Inner, events: &mpsc::UnboundedSender<Event>, text: &str) {
    let Ok(line) = serde_json::from_str::<Line>(text) else {
        tracing::warn!(text, "the server sent a line that is not JSON");
        return;
    };
    let event = if let Some(ahead) = line.queued {
        if let Some(pending) = &*inner.pending()
            && let Some(queued) = pending.get(&line.id).and_then(|call| call.queued.as_ref())
        {
            let _ = queued.send(ahead);
            return;
        }
        Event::Queued {
            call: line.id,
            ahead,
        }
    } else if let Some(lost) = line.lost {
        let locks = lost
            .locks
            .into_iter()
            .map(|lost| (lost.lock, lost.token))
            .collect();
        Event::Lost {
            session: lost.session,
            reason: lost.reason,
            locks,
        }
    } else if line.deposed {
        Event::Deposed
    } else {
        let waiting = inner
            .pending()
            .as_mut()
            .and_then(|pending| pending.remove(&line.id));
        if let Some(caller) = waiting {
            let _ = caller.response.send(line);
        }
        return;
    };
    let _ = events.send(event);
}

fn grant(line: Line) -> Grant {
    Grant {
        token: line.token.unwrap_or_default(),
        count: line.count,
    }
}

fn outcome(line: Option<Line>) -> Outcome<Line> {
    match line {
        None => Outcome::Unknown(CallError::local(
            "transport",
            "the stream broke",
            Retry::SameRequest,
        )),
        Some(Line {
            error: Some(error), ..
        }) => error.outcome(),
        Some(line) => Outcome::Ok(line),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::api::acquire_body;

    #[test]
    fn a_stream_asks_for_the_same_as_a_request() {
        let plain = AcquireOptions {
            wait_ms: 9,
            ..AcquireOptions::default()
        };
        let modes = [Mode::Exclusive, Mode::Shared, Mode::Semaphore(3)];
        let all = modes.map(|mode| AcquireOptions {
            mode,
            owner: Some("o\"w".to_owned()),
            request_id: Some(7),
            epoch: Some(8),
            ..plain.clone()
        });
        for options in all.iter().chain([&plain]) {
            let fields = acquire_fields("a\"b", "00ff", options);
            let mut asked: Value = serde_json::from_str(&format!("{{{fields}}}")).unwrap();
            let object = asked.as_object_mut().unwrap();
            assert_eq!(object.remove("op"), Some(Value::from("acquire")));
            assert_eq!(object.remove("lock"), Some(Value::from("a\"b")));
            assert_eq!(asked, acquire_body("00ff", options));
        }
        let fields = acquire_fields("a", "00ff", &AcquireOptions::default());
        let asked: Value = serde_json::from_str(&format!("{{{fields}}}")).unwrap();
        let body = acquire_body("00ff", &AcquireOptions::default());
        // The stream omits `wait_ms`, which the server defaults to 0.
        assert_eq!(
            (asked.get("wait_ms"), &body["wait_ms"]),
            (None, &Value::from(0))
        );
    }
}
