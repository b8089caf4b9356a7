//! Decides whether a holder's call waits for the other holder, which the proxy has stopped.
//!
//! Time alone does not show that, because a busy machine makes any call slow. If a slow call
//! counted as blocked, the other holder would go on first, and the case would pass without its
//! race. The kernel must therefore show that nobody is working on the call. That is not enough for
//! a server that is far away or that waits for its disk, so the call must also have taken much
//! longer than any call of the survey.

use std::time::{Duration, Instant};

use fencepost_proxy::{Capture, Exchange};
use fencepost_sandbox::are_asleep;

use crate::workers::now;

/// A request may be blocked if the server has not responded for this long.
pub(super) const BLOCKED_AFTER: Duration = Duration::from_millis(200);
/// A call that nothing blocks may take this many times as long as the slowest call of the survey.
pub(super) const SLOWDOWN: u32 = 3;
/// A read or a write that sends this many more requests than any undisturbed one is polling.
pub(super) const POLLING_REQUESTS: usize = 4;
/// An acquire that sends this many requests after the old lease has ended is polling.
const POLLING_ACQUIRE_REQUESTS: usize = 20;
/// How often the processes must be seen asleep, and how much time lies between two looks.
const IDLE_LOOKS: usize = 3;
const LOOK_INTERVAL: Duration = Duration::from_millis(25);

/// What the proxy shows of a call that has not returned.
pub(super) enum Sign {
    /// It may be on its way.
    None,
    /// It sends its requests again and again.
    Polling,
    /// It makes no progress, so it is either blocked or slow.
    Stalled,
}

impl Sign {
    /// `exchanges` are those of a read or a write, and `most` is how many it sends without polling.
    pub(super) fn of_access(capture: &Capture, exchanges: &[Exchange], most: usize) -> Sign {
        let is_unanswered = |exchange: &Exchange| {
            let is_old = (exchange.forwarded).is_some_and(|at| at.elapsed() > BLOCKED_AFTER);
            is_old && !capture.is_done(exchange)
        };

        if exchanges.len() >= most {
            Sign::Polling
        } else if exchanges.iter().any(is_unanswered) {
            Sign::Stalled
        } else {
            Sign::None
        }
    }

    /// An acquire waits or polls until the old lease has ended, so only the time after that counts.
    pub(super) fn of_acquire(exchanges: &[Exchange], lease_end: Instant) -> Sign {
        let is_late = |exchange: &&Exchange| exchange.forwarded.is_some_and(|at| at > lease_end);

        if now() < lease_end + BLOCKED_AFTER {
            Sign::None
        } else if exchanges.iter().filter(is_late).count() >= POLLING_ACQUIRE_REQUESTS {
            Sign::Polling
        } else {
            Sign::Stalled
        }
    }
}

/// The evidence so far that one call is blocked.
#[derive(Default)]
pub(super) struct Watch {
    /// The processes that could be working on the call.
    processes: Option<Vec<i32>>,
    last_look: Option<Instant>,
    idle_looks: usize,
}

impl Watch {
    /// `list` returns the processes that could be working on the call.
    pub(super) fn is_blocked(&mut self, sign: Sign, list: impl FnOnce() -> Vec<i32>) -> bool {
        match sign {
            Sign::Polling => return true,
            Sign::None => *self = Watch::default(),
            Sign::Stalled if self.last_look.is_some_and(|at| now() < at + LOOK_INTERVAL) => {}
            Sign::Stalled => {
                self.idle_looks += usize::from(are_asleep(self.processes.get_or_insert_with(list)));
                self.last_look = Some(now());
            }
        }
        self.idle_looks >= IDLE_LOOKS
    }
}
