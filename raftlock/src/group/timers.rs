//! Tracks a Raft group's deadlines on its leader: when a session expires, when a waiting acquire
//! times out, and when a lock-delay ends. The timers use the monotonic clock, and each one that
//! fires yields an operation for the log. A new leader restarts them all at their full length.

use std::collections::BTreeSet;
use std::time::Duration;

use foldhash::{HashMap, HashSet};
use tokio::time::Instant;

use crate::flaw::{self, Flaw};
use crate::machine::{Effect, Machine, Op, RequestId, SessionId, Token};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    Session(SessionId),
    Wait(SessionId, RequestId),
    Delay(Token),
}

struct Lease {
    ttl: Duration,
    until: Instant,
    /// How much the lease has been extended because of stalls since the last keepalive.
    lengthened: Duration,
}

/// Timers of a group while this node leads it.
#[derive(Default)]
pub(crate) struct Timers {
    all: BTreeSet<(Instant, Due)>,
    /// The deadlines of the current waits, so that a finished wait's timer can be removed.
    /// Otherwise it would cost a useless log entry.
    waits: HashMap<(SessionId, RequestId), Instant>,
    leases: HashMap<SessionId, Lease>,
    expiring: HashSet<SessionId>,
}

impl Timers {
    /// Creates a new leader's timers. Every session, wait and delay restarts at its full length,
    /// because the time that elapsed under the old leader is unknown.
    pub(crate) fn of(machine: &Machine, now: Instant) -> Self {
        let mut timers = Timers::default();
        for (id, session) in machine.sessions() {
            let ttl_ms = if flaw::active(Flaw::NoExtension) {
                1
            } else {
                session.ttl_ms
            };
            timers.open(id, ttl_ms, now);
        }
        for (_, lock) in machine.locks() {
            for waiter in lock.queue.values() {
                timers.wait(waiter.session, waiter.request, waiter.wait_ms, now);
            }
        }
        for (token, delay_ms) in machine.delayed() {
            timers.push(now, delay_ms, Due::Delay(token));
        }
        timers
    }

    /// Updates the timers from the effects of an applied entry.
    pub(crate) fn effects(&mut self, effects: &[Effect], now: Instant) {
        for effect in effects {
            match effect {
                Effect::SessionOpened { session, ttl_ms } => self.open(*session, *ttl_ms, now),
                Effect::SessionEnded { session, .. } => {
                    self.leases.remove(session);
                    self.expiring.remove(session);
                }
                Effect::Waiting {
                    session,
                    request,
                    wait_ms,
                } => {
                    self.wait(*session, *request, *wait_ms, now);
                }
                Effect::Delayed { token, delay_ms } => {
                    self.push(now, *delay_ms, Due::Delay(*token));
                }
                Effect::Woken {
                    session, request, ..
                }
                | Effect::WaitEnded {
                    session, request, ..
                }
                | Effect::WaitMoved { session, request } => self.end_wait(*session, *request),
                Effect::Broken { .. } => {}
            }
        }
    }

    fn open(&mut self, id: SessionId, ttl_ms: u32, now: Instant) {
        let ttl = Duration::from_millis(u64::from(ttl_ms));
        self.leases.insert(
            id,
            Lease {
                ttl,
                until: now + ttl,
                lengthened: Duration::ZERO,
            },
        );
        self.all.insert((now + ttl, Due::Session(id)));
    }

    fn push(&mut self, now: Instant, ms: u32, due: Due) -> Instant {
        let at = now + Duration::from_millis(u64::from(ms));
        self.all.insert((at, due));
        at
    }

    fn wait(&mut self, session: SessionId, request: RequestId, ms: u32, now: Instant) {
        self.end_wait(session, request);
        let at = self.push(now, ms, Due::Wait(session, request));
        self.waits.insert((session, request), at);
    }

    fn end_wait(&mut self, session: SessionId, request: RequestId) {
        if let Some(at) = self.waits.remove(&(session, request)) {
            self.all.remove(&(at, Due::Wait(session, request)));
        }
    }

    /// Extends a session from now, and returns its TTL. Returns `None` if it is unknown or its
    /// expiry has been proposed.
    pub(crate) fn prolong(&mut self, id: SessionId, now: Instant) -> Option<u32> {
        if self.expiring.contains(&id) {
            return None;
        }
        let lease = self.leases.get_mut(&id)?;
        lease.until = lease.until.max(now + lease.ttl);
        lease.lengthened = Duration::ZERO;
        Some(u32::try_from(lease.ttl.as_millis()).unwrap_or(u32::MAX))
    }

    /// The session's TTL in ms if it still lives and its expiry was not proposed.
    pub(crate) fn alive(&self, id: SessionId) -> Option<u32> {
        let lease = self
            .leases
            .get(&id)
            .filter(|_| !self.expiring.contains(&id))?;
        Some(u32::try_from(lease.ttl.as_millis()).unwrap_or(u32::MAX))
    }

    /// Extends every lease after this process was stalled for `gap`, because keepalives that
    /// arrived meanwhile are still unread. Granting more time is always safe.
    ///
    /// A lease is not extended again after half a TTL of such extensions. A starved leader is
    /// always late but still reads in between, and would otherwise keep a dead holder's lock for
    /// many TTLs.
    pub(crate) fn lengthen(&mut self, gap: Duration) {
        for lease in self.leases.values_mut() {
            if lease.lengthened < lease.ttl / 2 {
                lease.until += gap;
                lease.lengthened += gap;
            }
        }
    }

    /// When the next timer is due.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.all.first().map(|(at, _)| *at)
    }

    /// The operations that are due now.
    pub(crate) fn due(&mut self, now: Instant, epoch: u64) -> Vec<Op> {
        let mut ops = Vec::new();
        while let Some((at, due)) = self.all.first().copied() {
            if at > now {
                break;
            }
            self.all.pop_first();
            match due {
                Due::Session(session) => match self.leases.get(&session) {
                    Some(lease) if lease.until > now => {
                        self.all.insert((lease.until, due));
                    }
                    Some(_) if self.expiring.insert(session) => {
                        ops.push(Op::Expire { session, epoch })
                    }
                    _ => {}
                },
                Due::Wait(session, request) => {
                    self.waits.remove(&(session, request));
                    ops.push(Op::Cancel { session, request });
                }
                Due::Delay(token) => ops.push(Op::EndDelay { token }),
            }
        }
        ops
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_is_always_late_still_ends_a_silent_session() {
        let (begun, ms) = (Instant::now(), Duration::from_millis);
        let (silent, alive) = (1, 2);
        let mut timers = Timers::default();
        timers.open(silent, 2000, begun);
        timers.open(alive, 2000, begun);
        for now in (1..=25).map(|turn| begun + ms(120 * turn)) {
            assert!(timers.alive(silent).is_some());
            timers.lengthen(ms(100));
            timers.due(now, 1);
            timers.prolong(alive, now);
        }
        assert!(timers.alive(silent).is_none());
        // A single stall counts in full, however long it is.
        timers.lengthen(ms(60_000));
        timers.due(begun + ms(63_020), 1);
        assert!(timers.alive(alive).is_some());
    }
}
