//! Lets a lock guard learn promptly that its lock is gone. For each session, a task listens on a
//! WebSocket for the leader's notification that the session has ended, or that an administrator has
//! revoked a grant. After a reconnect, it asks which grants are still valid.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, watch};

use crate::api::{Api, REDIRECTS};
use crate::clock::{self, sleep};
use crate::error::Outcome;
use crate::pause::jitter;
use crate::routes::group_of_session;
use crate::stream::{Event, Stream};

/// The initial delay before reconnecting the stream. It doubles after each failure.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Known {
    /// For each token, the lock's name and the number of guards that hold it.
    held: HashMap<u64, (String, u32)>,
    /// The same grants, sorted by lock name.
    names: BTreeSet<(String, u64)>,
    /// The tokens that an administrator has revoked. The notice may arrive before the grant's
    /// response.
    broken: HashSet<u64>,
}

/// A session's grants, as far as its client knows.
#[derive(Debug)]
pub(crate) struct Grants {
    known: Mutex<Known>,
    changed: watch::Sender<()>,
    /// The number of the stream's current attachment, or 0 while it is disconnected.
    attached: AtomicU64,
    /// Signals that a revocation may have been missed, so the grants must be checked with the
    /// node.
    look: Notify,
}

impl Grants {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Grants {
            known: Mutex::default(),
            changed: watch::channel(()).0,
            attached: AtomicU64::new(0),
            look: Notify::new(),
        })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// The current attachment. Read it before an acquire, and pass it to [`Grants::hold`].
    pub(crate) fn attachment(&self) -> u64 {
        self.attached.load(Ordering::SeqCst)
    }

    /// Records a grant. If the stream was not connected throughout since `attachment`, the grant
    /// may already be revoked, so this triggers a check.
    pub(crate) fn hold(&self, token: u64, name: &str, attachment: u64) {
        let mut known = self.known();
        let (_, guards) = known
            .held
            .entry(token)
            .or_insert_with(|| (name.to_owned(), 0));
        *guards += 1;
        known.names.insert((name.to_owned(), token));
        drop(known);
        if attachment == 0 || attachment != self.attachment() {
            self.look.notify_one();
        }
    }

    /// Records that one guard of this grant is gone.
    pub(crate) fn forget(&self, token: u64) {
        let mut known = self.known();
        if let Some((name, guards)) = known.held.get_mut(&token) {
            *guards -= 1;
            if *guards == 0 {
                let named = (std::mem::take(name), token);
                known.names.remove(&named);
                known.held.remove(&token);
                known.broken.remove(&token);
            }
        }
    }

    pub(crate) fn holds(&self, name: &str) -> bool {
        let known = self.known();
        let next = known.names.range((name.to_owned(), 0)..).next();
        next.is_some_and(|(held, _)| held == name)
    }

    pub(crate) fn is_broken(&self, token: u64) -> bool {
        self.known().broken.contains(&token)
    }

    /// Resolves when this grant is revoked.
    pub(crate) async fn broken(&self, token: u64) {
        let mut changed = self.changed.subscribe();
        while !self.is_broken(token) {
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    fn told(&self, tokens: impl Iterator<Item = u64>) {
        self.known().broken.extend(tokens);
        self.changed.send_replace(());
    }

    /// Checks with the node which grants are still current.
    async fn look(&self, api: &Api) {
        let held: Vec<(u64, String)> = {
            let known = self.known();
            let held = known.held.iter();
            held.map(|(token, (name, _))| (*token, name.clone()))
                .collect()
        };
        for (token, name) in held {
            let gone = matches!(api.check(&name, token).await, Outcome::Ok(false));
            if gone && self.known().held.contains_key(&token) {
                self.told([token].into_iter());
            }
        }
    }
}

/// Listens to the current leader of the session's group, until the session ends or this future is
/// dropped. Keepalives do not use the stream. Without it the session stays alive, and only learns
/// of revocations later.
pub(crate) async fn listen(
    api: Api,
    session: String,
    ttl: Duration,
    grants: Arc<Grants>,
    ended: watch::Sender<bool>,
) {
    let (mut pause, mut count) = (PAUSE, 0);
    loop {
        if let Some((_stream, mut events)) = attach(&api, &session).await {
            pause = PAUSE;
            count += 1;
            grants.attached.store(count, Ordering::SeqCst);
            grants.look.notify_one();
            let over = follow(&mut events, &api, &session, &grants).await;
            grants.attached.store(0, Ordering::SeqCst);
            if over {
                tracing::warn!(session, "the node ended the session");
                ended.send_replace(true);
                return;
            }
        } else {
            grants.look(&api).await;
        }
        sleep(jitter(pause)).await;
        pause = (pause * 2).min(ttl / 3);
    }
}

type Attached = (Stream, mpsc::UnboundedReceiver<Event>);

async fn attach(api: &Api, session: &str) -> Option<Attached> {
    let group = group_of_session(session);
    for _ in 0..REDIRECTS {
        let node = api.routes().node(group).to_owned();
        let connected = Stream::connect_secured(&node, api.security()).await;
        let (stream, events) = connected.ok()?;
        let asked = clock::timeout(api.timeout(), stream.attach(session));
        match asked.await? {
            Outcome::Ok(_) => return Some((stream, events)),
            Outcome::DefiniteFail(error) | Outcome::Unknown(error) => {
                let leader = api.security().url_of(&error.leader?);
                api.routes().led_by(group, leader);
            }
        }
    }
    None
}

/// Handles the stream's events. Returns true if the session has ended, and false if it must
/// reconnect to another node.
async fn follow(
    events: &mut mpsc::UnboundedReceiver<Event>,
    api: &Api,
    session: &str,
    grants: &Arc<Grants>,
) -> bool {
    loop {
        tokio::select! {
            event = events.recv() => match event {
                Some(Event::Lost { session: lost, reason, locks }) if lost == session => {
                    if reason != "lock_broken" {
                        return true;
                    }
                    grants.told(locks.into_iter().map(|(_, token)| token));
                }
                None | Some(Event::Deposed) => return false,
                Some(_) => {}
            },
            () = grants.look.notified() => {
                // Check in a separate task, so that a revocation event is not delayed.
                let (grants, api) = (Arc::clone(grants), api.clone());
                tokio::spawn(async move { grants.look(&api).await });
            }
        }
    }
}
