//! The high-level client for applications. It opens sessions on demand, retries when that is safe,
//! and returns lock guards.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::api::Api;
use crate::clock::{self, Moment, sleep_until};
use crate::error::{CallError, Outcome, Retry};
use crate::options::ClientOptions;
use crate::pause::jitter;
use crate::session::LiveSession;
use crate::sessions::Sessions;
use crate::types::{AcquireOptions, Mode};

/// How many sessions one acquire may try before it gives up.
const SESSIONS: u32 = 3;
/// A cap on waits that keeps the clock arithmetic from overflowing. A node rejects such a wait
/// anyway.
const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);

/// A client of one cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<ClientInner>,
}

#[derive(Debug)]
struct ClientInner {
    api: Api,
    options: ClientOptions,
    sessions: Sessions,
    request: AtomicU64,
}

impl Client {
    /// A client for the nodes at `endpoints`; it connects with the first request.
    pub fn new(endpoints: &[String], options: ClientOptions) -> Result<Self, CallError> {
        let api = Api::secured(endpoints, options.timeout, options.security.clone())?;
        let inner = ClientInner {
            api,
            options,
            sessions: Sessions::default(),
            // Ids need to be unique within a session only; a random start keeps two clients' logs
            // apart.
            request: AtomicU64::new(rand::random::<u64>() >> 12),
        };
        Ok(Client {
            inner: Arc::new(inner),
        })
    }

    /// Acquires a lock, waiting at most `wait`. A zero wait only tries, and a node allows at most 5
    /// minutes.
    ///
    /// If this future is dropped or fails while the outcome is unknown, the request is withdrawn in
    /// the background. It then leaves the queue, or its grant is released.
    pub async fn lock(&self, name: &str, mode: Mode, wait: Duration) -> Result<Guard, CallError> {
        self.take(name, mode, None, wait).await
    }

    /// A re-entrant [`Client::lock`]. While this client holds the lock as `owner` (at most 128
    /// bytes), the same owner gets it again immediately, with the same mode and fencing token. The
    /// lock is free after as many releases as acquires.
    pub async fn lock_as(
        &self,
        owner: &str,
        name: &str,
        mode: Mode,
        wait: Duration,
    ) -> Result<Guard, CallError> {
        self.take(name, mode, Some(owner), wait).await
    }

    async fn take(
        &self,
        name: &str,
        mode: Mode,
        owner: Option<&str>,
        wait: Duration,
    ) -> Result<Guard, CallError> {
        let until = clock::now().after(wait.min(FOREVER));
        let give_up = until.after(2 * self.inner.options.timeout);
        let (mut sessions, mut pause) = (0, Pause::default());
        // A re-entrant acquire must use the session that already holds the lock.
        let mut guests =
            owner.map_or_else(Vec::new, |_| self.inner.sessions.guests(self.api(), name));
        loop {
            let session = match guests.pop() {
                Some(guest) => guest,
                None => self.session_until(name, until).await?,
            };
            let mut asked = Asked {
                client: self.clone(),
                session: Arc::clone(&session),
                name: name.to_owned(),
                mode,
                owner: owner.map(str::to_owned),
                until,
                request_id: self.next_request(),
                decided: false,
            };
            let attachment = session.grants.attachment();
            let failed = match asked.run(give_up).await {
                Ok(token) => {
                    asked.decided = true;
                    session.grants.hold(token, name, attachment);
                    return Ok(Guard {
                        client: self.clone(),
                        session,
                        name: name.to_owned(),
                        token,
                        release_id: self.next_request(),
                        done: false,
                    });
                }
                Err(failed) => failed,
            };
            asked.decided = failed.decided;
            // The lock has moved to another group. The session is still valid for its other locks.
            if failed.error.code == "wrong_group" {
                if give_up.left().is_zero() {
                    return Err(failed.error);
                }
                pause.after(&failed.error, Some(give_up)).await;
                continue;
            }
            sessions += 1;
            if failed.error.retry != Retry::NewSession || sessions == SESSIONS {
                return Err(failed.error);
            }
            self.inner.sessions.forget(&session);
        }
    }

    fn next_request(&self) -> u64 {
        self.inner.request.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the session for a lock. If nodes fail, it tries each once, and keeps retrying until
    /// `until`.
    async fn session_until(
        &self,
        name: &str,
        until: Moment,
    ) -> Result<Arc<LiveSession>, CallError> {
        let ClientInner {
            api,
            options,
            sessions,
            ..
        } = &*self.inner;
        let mut nodes = api.routes().count();
        let mut pause = Pause::default();
        loop {
            let error = match sessions.of(api, options, name).await {
                Ok(session) => return Ok(session),
                Err(error) => error,
            };
            nodes = nodes.saturating_sub(1);
            // A TLS error will not go away by retrying.
            let vain = error.code == "tls" || until.left().is_zero();
            let over = (nodes == 0 || !elsewhere(&error)) && vain;
            if !worth_waiting(&error) || over {
                return Err(error);
            }
            if nodes == 0 || !elsewhere(&error) {
                pause.after(&error, Some(until)).await;
            }
        }
    }

    /// Closes all sessions, which frees their locks immediately. If no leader responds within the
    /// timeout, the sessions expire with their TTL.
    pub async fn close(&self) {
        let limit = self.inner.options.timeout;
        let sessions = self.inner.sessions.drain();
        let closing = sessions
            .iter()
            .map(|session| session.close(&self.inner.api, limit));
        join_all(closing).await;
    }

    /// The underlying API, for single calls.
    pub fn api(&self) -> &Api {
        &self.inner.api
    }
}

/// A held lock. Dropping the guard releases it in the background, while [`Guard::release`] waits
/// for the response. If the process exits right after the drop, the lock stays held until its TTL
/// expires.
#[derive(Debug)]
pub struct Guard {
    client: Client,
    session: Arc<LiveSession>,
    name: String,
    token: u64,
    /// The request id of the release, which makes retries idempotent.
    release_id: u64,
    done: bool,
}

impl Guard {
    /// The fencing token: send it with every write to the resource.
    pub fn fence(&self) -> u64 {
        self.token
    }

    /// Whether the holder may still act. Check this before every write. Once the deadline has
    /// passed, it stays false.
    pub fn is_valid(&self) -> bool {
        self.session.is_valid() && !self.is_broken()
    }

    /// Whether an administrator has revoked the lock. This is updated immediately if the node is
    /// reachable.
    pub fn is_broken(&self) -> bool {
        self.session.grants.is_broken(self.token)
    }

    /// The local deadline: the send time of the last acknowledged keepalive, plus the TTL, minus a
    /// margin. The result is only as accurate as the system's clock.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.session.deadline().left()
    }

    /// Resolves when the lock must be considered lost.
    pub async fn lost(&self) {
        tokio::select! {
            () = self.session.lost() => {}
            () = self.session.grants.broken(self.token) => {}
        }
    }

    /// Releases the lock, retrying until there is a response or the session is lost. `Ok(false)`
    /// means that it was no longer held. If this future is dropped, the release continues in the
    /// background.
    pub async fn release(mut self) -> Result<bool, CallError> {
        let id = self.release_id;
        let released = release(&self.client, &self.name, &self.session, self.token, id).await;
        self.done = true;
        released
    }
}

/// One acquire, which is resent with the same request id until there is a response. Until it is
/// decided, it may be queued or granted to a live session, so dropping it withdraws it in the
/// background.
struct Asked {
    client: Client,
    session: Arc<LiveSession>,
    name: String,
    mode: Mode,
    owner: Option<String>,
    until: Moment,
    request_id: u64,
    decided: bool,
}

/// Why an acquire was not granted.
struct Failed {
    error: CallError,
    /// Whether it is certain that the acquire will never be granted.
    decided: bool,
}

impl Asked {
    /// Retries until the lock is granted or `until` has passed. If a response was lost or the lock
    /// is moving, it continues until `give_up`.
    #[expect(
        clippy::result_large_err,
        reason = "it is returned once for each acquire"
    )]
    async fn run(&self, give_up: Moment) -> Result<u64, Failed> {
        let mut pause = Pause::default();
        // Once a response is lost, a later rejection does not prove that the earlier request had no
        // effect.
        let mut unknown = false;
        let session = &self.session;
        loop {
            let left = self.until.left();
            let options = AcquireOptions {
                mode: self.mode,
                wait_ms: left.as_millis() as u64,
                owner: self.owner.clone(),
                request_id: Some(self.request_id),
                ..AcquireOptions::default()
            };
            let api = self.client.api();
            let mut epochs = session.epochs();
            let answer = tokio::select! {
                answer = api.acquire(&self.name, &session.info.session, &options) => answer,
                // The old leader may never respond, so resume the wait with the new one.
                Ok(()) = epochs.changed() => {
                    unknown = true;
                    continue;
                }
                () = session.lost() => return Err(lost()),
            };
            let error = match answer {
                Outcome::Ok(grant) if session.is_valid() => return Ok(grant.token),
                // The grant is useless if the lease expired in the meantime, for example during a
                // pause.
                Outcome::Ok(_) => return Err(lost()),
                Outcome::DefiniteFail(error) => error,
                Outcome::Unknown(error) => {
                    unknown = true;
                    error
                }
            };
            let decided = !unknown || is_verdict(&error);
            let last = if unknown || error.code == "moving" {
                give_up
            } else {
                self.until
            };
            if !worth_waiting(&error) || last.left().is_zero() || !session.is_valid() {
                return Err(Failed { error, decided });
            }
            pause.after(&error, Some(last)).await;
        }
    }
}

impl Drop for Asked {
    fn drop(&mut self) {
        if self.decided {
            return;
        }
        let (client, session) = (self.client.clone(), Arc::clone(&self.session));
        let (name, id) = (std::mem::take(&mut self.name), self.request_id);
        self.session
            .runtime
            .spawn(async move { withdraw(&client, &name, &session, id).await });
    }
}

/// Exponential backoff between attempts. A delay is never shorter than the node advises.
struct Pause(Duration);

impl Default for Pause {
    fn default() -> Self {
        Pause(Duration::from_millis(20))
    }
}

impl Pause {
    /// Sleeps before the next attempt, but not beyond `last`.
    async fn after(&mut self, error: &CallError, last: Option<Moment>) {
        let advised = Duration::from_millis(error.retry_after_ms.unwrap_or(0).into());
        let wake = clock::now().after(jitter(self.0).max(advised));
        sleep_until(last.map_or(wake, |last| wake.min(last))).await;
        self.0 = (self.0 * 2).min(Duration::from_millis(500));
    }
}

/// Whether the error is about the node or the cluster, rather than a rejection of the request.
fn elsewhere(error: &CallError) -> bool {
    matches!(error.retry, Retry::OtherNode | Retry::SameRequest)
        || matches!(
            error.code.as_str(),
            "no_leader" | "no_map" | "overloaded" | "moving"
        )
}

/// Whether the same request may succeed a little later.
fn worth_waiting(error: &CallError) -> bool {
    let full = ["queue_full", "rate_limited", "too_many_sessions"];
    elsewhere(error) || full.contains(&error.code.as_str())
}

/// Whether the error decides the acquire, even if the outcome of an earlier attempt is unknown.
fn is_verdict(error: &CallError) -> bool {
    let of_the_lock = [
        "busy",
        "delayed",
        "wait_timeout",
        "queue_full",
        "mode_mismatch",
        "broken",
    ];
    error.retry == Retry::NewSession || of_the_lock.contains(&error.code.as_str())
}

fn lost() -> Failed {
    let why = "the session was lost before the lock was acquired";
    Failed {
        error: CallError::local("session_unknown", why, Retry::NewSession),
        decided: true,
    }
}

async fn release(
    client: &Client,
    name: &str,
    session: &LiveSession,
    token: u64,
    request_id: u64,
) -> Result<bool, CallError> {
    let mut pause = Pause::default();
    let mut unknown = false;
    loop {
        let api = client.api();
        let asked = api.release(name, &session.info.session, token, Some(request_id));
        let error = match asked.await {
            Outcome::Ok(_) => return Ok(true),
            // Only we release this grant. So if an earlier response was lost, that attempt
            // succeeded and the server has since forgotten it.
            Outcome::DefiniteFail(error) if matches!(&*error.code, "not_held" | "wrong_group") => {
                return Ok(unknown);
            }
            Outcome::DefiniteFail(error) if error.retry == Retry::NewSession => return Ok(false),
            Outcome::DefiniteFail(error) => error,
            Outcome::Unknown(error) => {
                unknown = true;
                error
            }
        };
        if !session.is_valid() {
            return Err(error);
        }
        pause.after(&error, None).await;
    }
}

/// Withdraws an acquire, retrying until there is a response or the session is lost.
async fn withdraw(client: &Client, name: &str, session: &LiveSession, request_id: u64) {
    let mut pause = Pause::default();
    while session.is_valid() {
        let api = client.api();
        let asked = api.withdraw(name, &session.info.session, request_id);
        let error = match asked.await {
            Outcome::Ok(_) => return,
            Outcome::DefiniteFail(error) if !worth_waiting(&error) => return,
            Outcome::DefiniteFail(error) | Outcome::Unknown(error) => error,
        };
        pause.after(&error, None).await;
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.session.grants.forget(self.token);
        if self.done {
            return;
        }
        let (client, session) = (self.client.clone(), Arc::clone(&self.session));
        let (name, token, id) = (std::mem::take(&mut self.name), self.token, self.release_id);
        self.session.runtime.spawn(async move {
            let _ = release(&client, &name, &session, token, id).await;
        });
    }
}
