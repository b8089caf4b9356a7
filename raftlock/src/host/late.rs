//! A background thread that wakes sleeping tasks after the system's monotonic clock has been set
//! back. tokio's own timers are useless until the clock catches up, because tokio treats a deadline
//! as passed if the clock has ever reached it.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::clock;

/// How often the clock is read, so that a jump is noticed even on an idle node.
const LOOK: Duration = Duration::from_millis(20);
/// How often the clock is read while a task is waiting here.
const TICK: Duration = Duration::from_millis(1);

type Waiting = Mutex<BTreeMap<(Instant, u64), Waker>>;

static WAITING: LazyLock<Option<&'static Waiting>> = LazyLock::new(start);

/// Identifies a waiting task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket(u64);

impl Ticket {
    /// Creates a unique ticket.
    pub(crate) fn draw() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Ticket(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Wakes the task once at `at`. Returns false if the background thread is not running.
    pub(crate) fn wake_at(self, at: Instant, waker: &Waker) -> bool {
        let Some(waiting) = *WAITING else {
            return false;
        };
        waiting.lock().insert((at, self.0), waker.clone());
        true
    }
}

/// Starts the background thread, unless it is running.
pub(crate) fn watch() {
    LazyLock::force(&WAITING);
}

fn start() -> Option<&'static Waiting> {
    let waiting: &'static Waiting = Box::leak(Box::default());
    let thread = std::thread::Builder::new().name("raftlock-clock".to_owned());
    let started = thread.spawn(move || {
        loop {
            let nobody = waiting.lock().is_empty();
            std::thread::sleep(if nobody { LOOK } else { TICK });
            due(waiting, clock::now())
                .into_values()
                .for_each(Waker::wake);
        }
    });
    if let Err(error) = &started {
        tracing::warn!(%error, "cannot start the clock monitor; backward jumps of the monotonic clock may go undetected");
    }
    started.is_ok().then_some(waiting)
}

/// Removes and returns the waiters that are due.
fn due(waiting: &Waiting, now: Instant) -> BTreeMap<(Instant, u64), Waker> {
    let mut waiting = waiting.lock();
    if waiting.is_empty() {
        return BTreeMap::new();
    }
    let later = waiting.split_off(&(now + Duration::from_nanos(1), 0));
    std::mem::replace(&mut *waiting, later)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_due_is_taken_and_the_others_stay() {
        let (waiting, now) = (Waiting::default(), Instant::now());
        let ms = |ms| now + Duration::from_millis(ms);
        for at in [ms(3), ms(1), ms(2), ms(2)] {
            let key = (at, Ticket::draw().0);
            waiting.lock().insert(key, Waker::noop().clone());
        }
        assert_eq!(due(&waiting, ms(0)).len(), 0);
        assert_eq!(due(&waiting, ms(2)).len(), 3);
        assert_eq!(waiting.lock().len(), 1);
    }
}
