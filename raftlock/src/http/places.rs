//! Limits the number of client connections, so that they cannot use up the file descriptors that
//! the log needs. At the limit, a new connection evicts the one that has been idle longest, so
//! silent connections cannot lock other clients out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;

/// A limit on the number of open connections.
pub(crate) struct Places {
    limit: usize,
    now: Mutex<Now>,
}

#[derive(Default)]
struct Now {
    open: usize,
    /// The last sequence number given to an idle connection. They start at 1.
    turns: u64,
    /// The idle connections, longest idle first.
    idle: BTreeMap<u64, Arc<Leave>>,
}

impl Places {
    /// Creates a limit with no connections open.
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Places {
            limit,
            now: Mutex::default(),
        })
    }

    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock()
    }

    /// Admits a new connection, initially idle. At the limit, it first waits for the evicted
    /// connection to close, so that a burst is not accepted faster than it is closed. Returns
    /// `None` if all connections are busy.
    pub(crate) async fn enter(self: &Arc<Self>) -> Option<(Place, Arc<Seat>)> {
        loop {
            let longest = {
                let mut now = self.now();
                if now.open < self.limit {
                    now.open += 1;
                    break;
                }
                now.idle.pop_first()?.1
            };
            longest.asked.cancel();
            longest.gone.cancelled().await;
        }
        let seat = Seat {
            places: Arc::clone(self),
            turn: AtomicU64::new(0),
            leave: Arc::default(),
        };
        seat.idle();
        Some((Place(Arc::clone(self)), Arc::new(seat)))
    }
}

/// The signals for evicting a connection.
#[derive(Default)]
struct Leave {
    asked: CancellationToken,
    /// Cancelled once the connection has closed, or has become a stream and so keeps its place.
    gone: CancellationToken,
}

/// Counts a connection towards the limit until it is dropped.
pub(crate) struct Place(Arc<Places>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.now().open -= 1;
    }
}

/// Tracks whether a connection is busy or idle.
pub(crate) struct Seat {
    places: Arc<Places>,
    turn: AtomicU64,
    leave: Arc<Leave>,
}

impl Seat {
    /// A token that is cancelled when the connection is evicted.
    pub(crate) fn give_way(&self) -> &CancellationToken {
        &self.leave.asked
    }

    /// Marks the connection as idle after a response.
    pub(crate) fn idle(&self) {
        let mut now = self.places.now();
        now.turns += 1;
        let turn = now.turns;
        let before = self.turn.swap(turn, Ordering::Relaxed);
        now.idle.remove(&before);
        now.idle.insert(turn, Arc::clone(&self.leave));
    }

    /// Marks the connection as busy with a complete request.
    pub(crate) fn busy(&self) {
        let turn = self.turn.load(Ordering::Relaxed);
        self.places.now().idle.remove(&turn);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.busy();
        self.leave.gone.cancel();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    fn at_once(places: &Arc<Places>) -> Option<(Place, Arc<Seat>)> {
        places.enter().now_or_never().unwrap()
    }

    #[test]
    fn the_longest_idle_gives_way_and_is_gone_before_the_next_has_its_place() {
        let places = Places::new(3);
        let mut all: Vec<_> = (0..3).map(|_| at_once(&places).unwrap()).collect();
        all[0].1.busy();
        all[1].1.busy();
        all[1].1.idle();
        let mut fourth = pin!(places.enter());
        assert!(fourth.as_mut().now_or_never().is_none(), "none is gone yet");
        let asked = all.iter().map(|one| one.1.give_way().is_cancelled());
        assert_eq!(asked.collect::<Vec<_>>(), [false, false, true]);
        all.pop();
        all.extend(fourth.now_or_never().unwrap());
        assert_eq!((all.len(), places.now().open), (3, 3));
        all.iter().for_each(|one| one.1.busy());
        assert!(at_once(&places).is_none(), "all have requests");
        drop(all);
        assert_eq!(places.now().open, 0);
    }

    #[test]
    fn who_became_a_stream_as_it_was_to_give_way_is_not_waited_for() {
        let places = Places::new(1);
        let (_stream, seat) = at_once(&places).unwrap();
        let mut next = pin!(places.enter());
        assert!(next.as_mut().now_or_never().is_none());
        drop(seat);
        assert!(next.now_or_never().unwrap().is_none());
    }
}
