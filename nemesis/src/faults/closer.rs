//! The packet logic of the `connection-close` fault: decides which of a target's TCP connections
//! are closed and when, and builds the packets that close them. The peer is notified at once, and
//! the target after `Rule::lag` or when the fault is healed. The decisions are a pure function of
//! packets and their times.
//!
//! A closed connection carries no more data. An endpoint is notified by a TCP reset, which it
//! accepts only with the exact sequence number that it expects. Its own packets reveal that number,
//! so once it is due to be notified, each packet that it sends is answered with a reset. An idle
//! endpoint would send nothing, so it is first sent a SYN, which it must acknowledge (RFC 5961,
//! section 4).

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::cuts::Direction;
use crate::net::packet::{ACK, FIN, RST, SYN, Segment};
use crate::net::queue::{Fate, Policy};
use crate::net::sockets::Connection;

/// Which connections are closed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum When {
    /// Connections that are open when the fault starts are closed immediately.
    Now,
    /// Each connection is closed this long after it was opened, or after the start of the fault if
    /// it was already open.
    After(Duration),
    /// Each connection is closed once it has carried this many bytes in the given direction.
    Bytes(u32, Direction),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    pub when: When,
    /// How long after the peer the target is notified. `Duration::MAX` means when the fault is
    /// healed.
    pub lag: Duration,
}

enum State {
    /// `first` holds the incoming and outgoing sequence numbers from which bytes are counted.
    Open {
        closes: Option<Duration>,
        first: [Option<u32>; 2],
    },
    /// The target may be notified from the time `told`.
    Closed { told: Duration },
}

pub(crate) struct Closer {
    rule: Rule,
    peers: Vec<IpAddr>,
    connections: HashMap<Connection, State>,
    /// Pending timers. Ports are reused, so a timer is valid only while its connection's state has
    /// the same time.
    timers: BTreeSet<(Duration, Connection)>,
    outbox: Vec<Vec<u8>>,
    /// The number of connections closed so far.
    pub count: Arc<AtomicU64>,
}

impl Closer {
    /// `open` lists the existing connections. Only those to `peers` are affected.
    pub(crate) fn new(rule: Rule, peers: &[IpAddr], open: &[Connection]) -> Self {
        let mut closer = Closer {
            rule,
            peers: peers.into(),
            connections: HashMap::new(),
            timers: BTreeSet::new(),
            outbox: Vec::new(),
            count: Arc::default(),
        };
        for c in open.iter().filter(|(_, far)| peers.contains(&far.ip())) {
            match rule.when {
                When::Now => closer.close(*c, Duration::ZERO),
                _ => closer.open(*c, Duration::ZERO),
            }
        }
        closer
    }

    fn open(&mut self, c: Connection, now: Duration) {
        let closes = match self.rule.when {
            When::After(time) => Some(now + time),
            _ => None,
        };
        self.timers.extend(closes.map(|at| (at, c)));
        let first = [None; 2];
        self.connections.insert(c, State::Open { closes, first });
    }

    fn close(&mut self, c: Connection, now: Duration) {
        let told = now.saturating_add(self.rule.lag);
        self.connections.insert(c, State::Closed { told });
        self.timers.insert((told, c));
        self.send(Segment::bare(c.0, c.1, SYN, 0));
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    fn send(&mut self, segment: Segment) {
        self.outbox.push(segment.packet());
    }

    fn passes(&mut self, now: Duration, s: Segment) -> bool {
        let leaves = self.peers.contains(&s.to.ip());
        let c = if leaves {
            (s.from, s.to)
        } else {
            (s.to, s.from)
        };
        let unknown = !s.payload.is_empty() && !self.connections.contains_key(&c);
        if unknown || (s.has(SYN) && !s.has(ACK)) {
            self.open(c, now);
        }
        match self.connections.get_mut(&c) {
            None => true,
            Some(State::Closed { told }) => {
                if (!leaves || now >= *told) && !s.has(RST) {
                    self.send(Segment::bare(s.to, s.from, RST, s.ack));
                }
                false
            }
            Some(State::Open { first, .. }) => {
                let first = &mut first[usize::from(leaves)];
                if let Some(payload) = last_bytes(self.rule.when, leaves, first, s) {
                    self.send(Segment {
                        payload,
                        flags: s.flags & !FIN,
                        ..s
                    });
                    self.close(c, now);
                    return false;
                }
                if s.has(FIN | RST) {
                    self.connections.remove(&c);
                }
                true
            }
        }
    }
}

/// If the segment reaches the byte limit, returns the part of its payload that may still pass.
/// Bytes are counted by sequence number, so retransmissions count once.
fn last_bytes<'a>(
    when: When,
    leaves: bool,
    first: &mut Option<u32>,
    s: Segment<'a>,
) -> Option<&'a [u8]> {
    let When::Bytes(limit, way) = when else {
        return None;
    };
    let other_way = if leaves {
        Direction::In
    } else {
        Direction::Out
    };
    if way == other_way || s.payload.is_empty() {
        return None;
    }
    let end = first.get_or_insert(s.seq).wrapping_add(limit);
    let left = end.wrapping_sub(s.seq).cast_signed().max(0);
    s.payload.get(..left as usize)
}

impl Policy for Closer {
    fn fate(&mut self, now: Duration, packet: &[u8]) -> Fate {
        match Segment::parse(packet).is_none_or(|s| self.passes(now, s)) {
            true => Fate::Pass {
                at: now,
                twice: false,
            },
            false => Fate::Drop,
        }
    }

    /// When the fault ends, no more connections are closed, and the target is notified of all the
    /// closed ones. Its response then reaches the peer's kernel, which sends a reset.
    fn due(&mut self, now: Duration) -> Vec<Vec<u8>> {
        while let Some((at, c)) = self.timers.first().copied()
            && at <= now
        {
            self.timers.pop_first();
            match self.connections.get(&c) {
                Some(State::Open { closes, .. }) if *closes == Some(at) && now < Duration::MAX => {
                    self.close(c, now)
                }
                Some(State::Closed { told }) if *told == at => {
                    self.send(Segment::bare(c.1, c.0, SYN, 0))
                }
                _ => {}
            }
        }
        std::mem::take(&mut self.outbox)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Builds a `Closer` with one connection to a peer and one to an unrelated host.
    fn closer(when: When, lag: Duration) -> (Closer, Connection) {
        let [near, far, other] =
            ["10.0.0.1:7", "10.0.0.2:9", "10.0.0.3:9"].map(|a| a.parse().unwrap());
        let open: [Connection; 2] = [(near, far), (near, other)];
        (Closer::new(Rule { when, lag }, &[far.ip()], &open), open[0])
    }

    #[test]
    fn bytes_count_once_and_one_way_also_where_their_numbers_wrap() {
        let (mut closer, (near, far)) = closer(When::Bytes(6, Direction::In), Duration::ZERO);
        let data = |from, to, seq| Segment {
            payload: b"abcd",
            ..Segment::bare(from, to, ACK, seq)
        };
        for n in 0..3 {
            assert!(closer.passes(SECOND, data(near, far, 4 * n)));
            assert!(closer.passes(SECOND, data(far, near, u32::MAX - 1)));
        }
        assert!(!closer.passes(SECOND, data(far, near, 2)));
        assert_eq!(
            Segment::parse(&closer.due(SECOND)[0]).unwrap().payload,
            b"ab"
        );
    }

    #[test]
    fn the_target_is_told_late_and_a_new_connection_is_left_alone() {
        let (mut closer, (near, far)) = closer(When::Now, 2 * SECOND);
        let syn = Segment::bare(near, far, SYN, 0);
        let ack = Segment {
            ack: 7,
            flags: ACK,
            ..syn
        };
        assert!(!closer.passes(SECOND, ack));
        assert_eq!(closer.due(SECOND), [syn.packet()]);
        assert!(!closer.passes(2 * SECOND, ack));
        assert_eq!(
            closer.due(2 * SECOND)[0],
            Segment::bare(far, near, RST, 7).packet()
        );
        assert!(closer.passes(3 * SECOND, syn) && closer.passes(3 * SECOND, ack));
    }

    #[test]
    fn a_port_that_is_used_again_has_its_full_time_and_healing_closes_nothing() {
        let (mut closer, (near, far)) = closer(When::After(2 * SECOND), Duration::ZERO);
        assert!(closer.passes(SECOND, Segment::bare(near, far, SYN, 0)));
        assert!(closer.due(2 * SECOND).is_empty());
        assert!(closer.due(Duration::MAX).is_empty());
    }
}
