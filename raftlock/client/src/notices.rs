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

/// Pause before the stream is opened again; longer every time.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Known {
    /// Token → lock, and how many guards have it.
    held: HashMap<u64, (String, u32)>,
    /// The same by lock.
    names: BTreeSet<(String, u64)>,
    /// Taken by an administrator. The news may be faster than the grant's own answer.
    broken: HashSet<u64>,
}

/// A session's grants, as far as its client knows.
#[derive(Debug)]
pub(crate) struct Grants {
    known: Mutex<Known>,
    changed: watch::Sender<()>,
    /// The present attachment of the stream, 0 while there is none.
    attached: AtomicU64,
    /// A break may have been missed: the node is asked which grants stand.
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

    /// To be given to [`Grants::hold`] with what was asked for after it.
    pub(crate) fn attachment(&self) -> u64 {
        self.attached.load(Ordering::SeqCst)
    }

    /// A grant was had. Where the stream was not there all the time since `attachment`, it may be
    /// broken already.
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

    /// One guard less has it.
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

    /// Resolves when it is.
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

    /// Asks which of them stand.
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

/// Listens to the leader of the session's group, whichever it is, until the session has ended or
/// this is dropped. Keepalives do not go this way: without a stream a session lives on, and only
/// hears later of what was broken.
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

/// True once the session has ended, false where another node must be listened to.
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
                // Beside the events: the next may be a break.
                let (grants, api) = (Arc::clone(grants), api.clone());
                tokio::spawn(async move { grants.look(&api).await });
            }
        }
    }
}
