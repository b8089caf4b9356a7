//! Keeps one session alive by sending keepalives. A session is the lease under which a client holds
//! its locks. If no keepalive succeeds before a deadline on the client's own clock, the client
//! treats the session and its locks as lost.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::api::Api;
use crate::clock::{self, Moment, sleep, sleep_until, timeout};
use crate::error::{CallError, Outcome, Retry};
use crate::notices::{Grants, listen};
use crate::pause::jitter;
use crate::types::SessionInfo;

const CLOSE_PAUSE: Duration = Duration::from_millis(100);

/// The part of the TTL that is given up to allow for clock drift and scheduling: 5%, but at least
/// 10 ms.
pub(crate) fn margin(ttl: Duration) -> Duration {
    (ttl / 20).max(Duration::from_millis(10)).min(ttl / 2)
}

/// A live session. Its deadline advances only when a keepalive is acknowledged.
#[derive(Debug)]
pub(crate) struct LiveSession {
    pub(crate) info: SessionInfo,
    deadline: watch::Receiver<Moment>,
    /// The epoch in the latest response.
    epoch: watch::Receiver<u64>,
    ended: watch::Sender<bool>,
    upkeep: Mutex<Vec<JoinHandle<()>>>,
    pub(crate) grants: Arc<Grants>,
    /// The runtime for keepalives and background releases. It is stored because guards may be
    /// dropped on any thread.
    pub(crate) runtime: Handle,
}

impl LiveSession {
    /// Opens a session, and sends a keepalive every third of its TTL.
    pub(crate) async fn open(
        api: &Api,
        ttl: Duration,
        label: &str,
        lock: &str,
    ) -> Result<Arc<Self>, CallError> {
        let sent = clock::now();
        let info = api
            .create_session(ttl.as_millis() as u64, label, Some(lock))
            .await
            .result()?;
        let ttl = Duration::from_millis(info.ttl_ms);
        let (tx, deadline) = watch::channel(sent.after(ttl - margin(ttl)));
        let (told, epoch) = watch::channel(info.epoch);
        let (ended, _) = watch::channel(false);
        let session = Arc::new(LiveSession {
            info,
            deadline,
            epoch,
            ended: ended.clone(),
            upkeep: Mutex::default(),
            grants: Grants::new(),
            runtime: Handle::current(),
        });
        let id = &session.info.session;
        let listening = tokio::spawn(listen(
            api.clone(),
            id.clone(),
            ttl,
            Arc::clone(&session.grants),
            ended.clone(),
        ));
        let alive = tokio::spawn(keep_alive(api.clone(), id.clone(), ttl, (tx, told), ended));
        session.upkeep().extend([listening, alive]);
        Ok(session)
    }

    /// False once the deadline has passed or the server said that the session is gone.
    pub(crate) fn is_valid(&self) -> bool {
        !*self.ended.borrow() && clock::now() < *self.deadline.borrow()
    }

    /// When the session will be lost, unless a keepalive is acknowledged first.
    pub(crate) fn deadline(&self) -> Moment {
        *self.deadline.borrow()
    }

    /// Resolves when the session is lost: at the deadline, or earlier if the server says so.
    pub(crate) async fn lost(&self) {
        let mut ended = self.ended.subscribe();
        let mut deadline = self.deadline.clone();
        loop {
            let until = *deadline.borrow_and_update();
            if *ended.borrow() || clock::now() >= until {
                return;
            }
            tokio::select! {
                () = sleep_until(until) => {}
                _ = ended.changed() => {}
                changed = deadline.changed() => if changed.is_err() {
                    // The keepalive task has ended. Wait for the last deadline, unless the session
                    // has ended too.
                    tokio::select! {
                        () = sleep_until(until) => {}
                        _ = ended.changed() => {}
                    }
                    return;
                }
            }
        }
    }

    /// Returns a receiver that changes when another leader takes over the session.
    pub(crate) fn epochs(&self) -> watch::Receiver<u64> {
        let mut epochs = self.epoch.clone();
        epochs.mark_unchanged();
        epochs
    }

    /// Stops the background tasks and closes the session, retrying for at most `limit`.
    pub(crate) async fn close(&self, api: &Api, limit: Duration) {
        self.stop();
        let closing = async {
            loop {
                let error = match api.close(&self.info.session).await {
                    Outcome::Ok(_) => return,
                    Outcome::DefiniteFail(error) | Outcome::Unknown(error) => error,
                };
                if matches!(error.retry, Retry::No | Retry::NewSession) {
                    return;
                }
                sleep(jitter(CLOSE_PAUSE)).await;
            }
        };
        let _ = timeout(limit, closing).await;
    }

    fn upkeep(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        self.upkeep.lock()
    }

    fn stop(&self) {
        let _ = self.ended.send_replace(true);
        for task in self.upkeep().drain(..) {
            task.abort();
        }
    }
}

impl Drop for LiveSession {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn keep_alive(
    api: Api,
    session: String,
    ttl: Duration,
    (deadline, epoch): (watch::Sender<Moment>, watch::Sender<u64>),
    ended: watch::Sender<bool>,
) {
    let mut pause = ttl / 3;
    loop {
        sleep(pause).await;
        if clock::now() >= *deadline.borrow() {
            let _ = ended.send_replace(true);
            return;
        }
        let sent = clock::now();
        // A hung call must not use up the remaining lease. The next attempt goes to another node.
        let outcome = timeout(ttl / 3, api.keepalive(&session)).await;
        match outcome {
            // After the deadline, callers may have been told that the session is lost, so it must
            // stay lost.
            Some(Outcome::Ok(_)) if clock::now() >= *deadline.borrow() => {
                let _ = ended.send_replace(true);
                return;
            }
            Some(Outcome::Ok(alive)) => {
                let granted = Duration::from_millis(alive.ttl_ms);
                deadline.send_replace(sent.after(granted - margin(granted)));
                epoch
                    .send_if_modified(|known| std::mem::replace(known, alive.epoch) != alive.epoch);
                pause = granted / 3;
                api.look_around();
            }
            Some(Outcome::DefiniteFail(error)) if error.retry == Retry::NewSession => {
                tracing::warn!(session, "the session is gone");
                let _ = ended.send_replace(true);
                return;
            }
            Some(Outcome::DefiniteFail(error) | Outcome::Unknown(error)) => {
                tracing::debug!(session, %error, "keepalive failed; trying again");
                pause = jitter(ttl / 20);
            }
            None => {
                api.forget_leader(&session);
                pause = Duration::from_millis(1);
            }
        }
    }
}
