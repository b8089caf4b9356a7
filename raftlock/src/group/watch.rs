//! Counts a Raft group's lock events, such as grants and expiries, for `/metrics`, and publishes
//! them to subscribers of `/v1/events`. Only the node that proposed a log entry counts it, so the
//! sum over all replicas has each event once.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use tokio::sync::broadcast;

use super::Batch;
use crate::machine::{
    Effect, Ended, Lost, Name, Op, Refusal, Reply, SessionId, Token, Undone, Who,
};
use crate::meter::Times;

/// The number of events buffered for a slow watcher. It loses older ones, and is told how many.
const BACKLOG: usize = 8192;

/// The kind of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum What {
    /// A lock was granted.
    Granted,
    /// A grant was released.
    Released,
    /// A grant ended because its session was closed.
    Closed,
    /// A grant ended because its session expired.
    Expired,
    /// An acquire, release or withdrawal was refused.
    Refused,
    /// A wait's deadline passed, or its session ended.
    WaitEnded,
    /// An administrator revoked a grant or ended a session.
    Broken,
}

/// One event.
#[derive(Debug, Clone)]
pub(crate) struct Happened {
    pub what: What,
    /// The leader's wall clock, ms since the Unix epoch.
    pub at_ms: u64,
    /// The lock's name. It is absent if an administrator ended a session that held none.
    pub lock: Option<Name>,
    pub session: SessionId,
    /// The grant's token.
    pub token: Option<Token>,
    /// The reason, for a refusal.
    pub refusal: Option<Refusal>,
    /// The client and owner concerned.
    pub who: Who,
    /// What an administrator revoked (`lock` or `session`), and that administrator's name.
    pub broken: Option<(&'static str, Arc<str>)>,
}

impl Happened {
    fn of(what: What, at_ms: u64, lock: &Name, session: SessionId, who: Who) -> Self {
        Happened {
            what,
            at_ms,
            lock: Some(Name::clone(lock)),
            session,
            token: None,
            refusal: None,
            who,
            broken: None,
        }
    }
}

/// The counters and the event feed of one group on this node.
#[derive(Debug)]
pub(crate) struct Watch {
    /// The number of grants.
    pub grants: Counter,
    /// The number of releases.
    pub releases: Counter,
    /// Sessions that expired.
    pub expiries: Counter,
    /// Grants that ended because their session expired.
    pub expired_held: Counter,
    /// Grants that an administrator revoked.
    pub broken: Counter,
    /// The latency from proposing an entry to applying it.
    pub commits: Times,
    events: broadcast::Sender<Arc<Happened>>,
}

impl Default for Watch {
    fn default() -> Self {
        Watch {
            grants: Counter::default(),
            releases: Counter::default(),
            expiries: Counter::default(),
            expired_held: Counter::default(),
            broken: Counter::default(),
            commits: Times::default(),
            events: broadcast::channel(BACKLOG).0,
        }
    }
}

impl Watch {
    /// Subscribes to future events.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Arc<Happened>> {
        self.events.subscribe()
    }

    /// Whether there is any subscriber.
    pub(super) fn is_watched(&self) -> bool {
        self.events.receiver_count() > 0
    }

    /// Counts and publishes an applied entry that this node proposed. If there are subscribers,
    /// `who` has the caller of each operation.
    pub(super) fn applied(
        &self,
        batch: &Batch,
        replies: &[Reply],
        effects: &[Effect],
        who: Option<Vec<Who>>,
    ) {
        let watched = who.is_some();
        let mut who = who.into_iter().flatten();
        for (op, reply) in batch.ops.iter().zip(replies) {
            self.operation(batch.at_ms, op, *reply, who.next());
        }
        for effect in effects {
            self.count(effect);
            if watched {
                events_of(batch.at_ms, effect, |event| self.tell(event));
            }
        }
    }

    fn operation(&self, at_ms: u64, op: &Op, reply: Reply, who: Option<Who>) {
        let (lock, session, asked) = match op {
            Op::Acquire(ask) => (&ask.name, ask.session, None),
            Op::Release(ask) => (&ask.name, ask.session, Some(ask.token)),
            Op::Withdraw(ask) => (&ask.name, ask.session, None),
            _ => return,
        };
        let (what, count, token, refusal) = match reply {
            Reply::Granted { token, .. } => (What::Granted, Some(&self.grants), Some(token), None),
            Reply::Released { .. } => (What::Released, Some(&self.releases), asked, None),
            Reply::Withdrawn(Undone::Grant(token)) => {
                (What::Released, Some(&self.releases), Some(token), None)
            }
            Reply::Refused(why) => (What::Refused, None, asked, Some(why)),
            _ => return,
        };
        if let Some(count) = count {
            count.inc();
        }
        if let Some(who) = who {
            self.tell(Happened {
                token,
                refusal,
                ..Happened::of(what, at_ms, lock, session, who)
            });
        }
    }

    fn count(&self, effect: &Effect) {
        let add = |to: &Counter, count: usize| {
            to.inc_by(count as u64);
        };
        match effect {
            Effect::Woken { .. } => add(&self.grants, 1),
            Effect::Broken { .. } => add(&self.broken, 1),
            Effect::SessionEnded { why, lost, .. } => match why {
                Ended::Closed => {}
                Ended::Expired => {
                    add(&self.expiries, 1);
                    add(&self.expired_held, lost.len());
                }
                Ended::Broken => add(&self.broken, lost.len()),
            },
            _ => {}
        }
    }

    fn tell(&self, event: Happened) {
        // The last subscriber may have left in the meantime.
        let _ = self.events.send(Arc::new(event));
    }
}

/// Converts an effect into events for the subscribers.
fn events_of(at_ms: u64, effect: &Effect, tell: impl Fn(Happened)) {
    match effect {
        Effect::Woken {
            session,
            name,
            token,
            who,
            ..
        } => tell(Happened {
            token: Some(*token),
            ..Happened::of(What::Granted, at_ms, name, *session, who.clone())
        }),
        Effect::WaitEnded {
            session, name, who, ..
        } => tell(Happened::of(
            What::WaitEnded,
            at_ms,
            name,
            *session,
            who.clone(),
        )),
        Effect::Broken {
            session,
            name,
            token,
            who,
            by,
        } => tell(Happened {
            token: Some(*token),
            broken: Some(("lock", Arc::clone(by))),
            ..Happened::of(What::Broken, at_ms, name, *session, who.clone())
        }),
        Effect::SessionEnded {
            session,
            why,
            lost,
            client,
            by,
        } => {
            let event = |lock: Option<&Lost>| Happened {
                what: match why {
                    Ended::Closed => What::Closed,
                    Ended::Expired => What::Expired,
                    Ended::Broken => What::Broken,
                },
                at_ms,
                lock: lock.map(|lost| Name::clone(&lost.name)),
                session: *session,
                token: lock.map(|lost| lost.token),
                refusal: None,
                who: Who {
                    client: Arc::clone(client),
                    owner: lock.and_then(|lost| lost.owner.clone()),
                },
                broken: by.as_ref().map(|by| ("session", Arc::clone(by))),
            };
            lost.iter().for_each(|one| tell(event(Some(one))));
            if lost.is_empty() && *why == Ended::Broken {
                tell(event(None));
            }
        }
        Effect::SessionOpened { .. }
        | Effect::WaitMoved { .. }
        | Effect::Waiting { .. }
        | Effect::Delayed { .. } => {}
    }
}
