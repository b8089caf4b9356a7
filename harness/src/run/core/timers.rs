//! What is due when. Pure.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A slot has worked long enough; the process id tells a slot that went on meanwhile.
    Worked {
        slot: usize,
        process: u64,
    },
    /// A story's slot begins its next cycle.
    Again {
        slot: usize,
        process: u64,
    },
    Ping {
        worker: usize,
    },
    /// Look for workers that do not answer.
    Watch,
    /// Every worker has answered `init` by now.
    Greeted,
}

/// A heap of timers, in nanoseconds since the run began.
#[derive(Default)]
pub(crate) struct Timers {
    heap: BinaryHeap<Reverse<(i64, Timer)>>,
}

impl Timers {
    pub(crate) fn set(&mut self, at: i64, timer: Timer) {
        self.heap.push(Reverse((at, timer)));
    }

    pub(crate) fn next(&self) -> Option<i64> {
        self.heap.peek().map(|Reverse((at, _))| *at)
    }

    pub(crate) fn pop_due(&mut self, now: i64) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        self.heap.pop().map(|Reverse((_, t))| t)
    }
}
