//! A priority queue of timers.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

pub(crate) struct Timers<T>(BinaryHeap<Reverse<(i64, T)>>);

impl<T: Ord> Default for Timers<T> {
    fn default() -> Self {
        Timers(BinaryHeap::new())
    }
}

impl<T: Ord> Timers<T> {
    pub(crate) fn set(&mut self, at: i64, timer: T) {
        self.0.push(Reverse((at, timer)));
    }

    pub(crate) fn next(&self) -> Option<i64> {
        self.0.peek().map(|Reverse((at, _))| *at)
    }

    /// Makes every timer due at `now`.
    pub(crate) fn expire_all(&mut self, now: i64) {
        let timers = std::mem::take(&mut self.0).into_iter();
        self.0 = timers
            .map(|Reverse((_, timer))| Reverse((now, timer)))
            .collect();
    }

    pub(crate) fn pop_due(&mut self, now: i64) -> Option<T> {
        if self.next()? > now {
            return None;
        }
        self.0.pop().map(|Reverse((_, t))| t)
    }
}
