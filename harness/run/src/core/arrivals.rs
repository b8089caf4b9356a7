//! Decides when each lock cycle (acquire, work, release) is due to start. The load is open-loop:
//! the seed alone decides these times, however slowly the service responds.

use std::collections::VecDeque;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

/// A lock cycle whose scheduled start time has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    /// The intended start. Latency counts from here, even if no client was free.
    pub at: i64,
    pub lock: u32,
}

/// Generates one arrival at a random point in each interval of 1/rate. The count is therefore
/// exact, and the seed alone decides the times.
pub(crate) struct Arrivals {
    interval: f64,
    locks: u32,
    rng: ChaCha8Rng,
    drawn: u64,
    /// The number of arrivals that fell into a silence.
    skipped: u64,
    next: Option<Arrival>,
    start: i64,
    /// The cycles that are due, but have not been given to a client yet.
    waiting: VecDeque<Arrival>,
}

impl Arrivals {
    /// Generates `rate` cycles per second over `locks` locks. A rate of 0 generates none.
    pub(crate) fn new(rate: f64, locks: u32, seed: u64) -> Self {
        let interval = if rate > 0.0 { 1e9 / rate } else { 0.0 };
        Arrivals {
            interval,
            locks,
            rng: ChaCha8Rng::seed_from_u64(seed),
            drawn: 0,
            skipped: 0,
            next: None,
            start: 0,
            waiting: VecDeque::new(),
        }
    }

    pub(crate) fn start(&mut self, at: i64) {
        self.start = at;
        if self.interval > 0.0 {
            self.draw();
        }
    }

    pub(crate) fn stop(&mut self) {
        self.next = None;
        self.waiting.clear();
    }

    fn draw(&mut self) {
        let place: f64 = self.rng.random();
        let at = self.start + ((self.drawn as f64 + place) * self.interval) as i64;
        self.drawn += 1;
        self.next = Some(Arrival {
            at,
            lock: self.rng.random_range(0..self.locks),
        });
    }

    /// Queues all arrivals that are due. Returns whether any is waiting.
    pub(crate) fn come(&mut self, now: i64) -> bool {
        while let Some(due) = self.next.filter(|a| a.at <= now) {
            self.waiting.push_back(due);
            self.draw();
        }
        !self.waiting.is_empty()
    }

    /// Drops the waiting cycles, which then do not count as due.
    pub(crate) fn skip(&mut self) {
        self.skipped += self.waiting.len() as u64;
        self.waiting.clear();
    }

    /// The number of due cycles that wait for a client.
    pub(crate) fn backlog(&self) -> usize {
        self.waiting.len()
    }

    /// Removes and returns the due cycle that has waited longest for a client.
    pub(crate) fn take(&mut self) -> Option<Arrival> {
        self.waiting.pop_front()
    }

    /// The time of the next arrival.
    pub(crate) fn next(&self) -> Option<i64> {
        self.next.map(|a| a.at)
    }

    /// The number of arrivals that have been due so far.
    pub(crate) fn due(&self) -> u64 {
        self.drawn.saturating_sub(1 + self.skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(seed: u64) -> Vec<Arrival> {
        let mut arrivals = Arrivals::new(100.0, 4, seed);
        arrivals.start(1000);
        arrivals.come(1000 + 1_000_000_000);
        std::iter::from_fn(|| arrivals.take()).collect()
    }

    #[test]
    fn a_second_holds_as_many_arrivals_as_the_rate_says() {
        let all = times(7);
        assert!((100..=101).contains(&all.len()), "{}", all.len());
        assert!(all.windows(2).all(|w| w[0].at <= w[1].at));
        assert!(all.iter().all(|a| a.lock < 4));
        assert_eq!(all, times(7));
        assert_ne!(all, times(8));
    }

    #[test]
    fn no_rate_no_arrivals() {
        let mut arrivals = Arrivals::new(0.0, 4, 1);
        arrivals.start(0);
        assert!(!arrivals.come(i64::MAX));
    }

    #[test]
    fn what_waits_when_arrivals_stop_is_given_up() {
        let mut arrivals = Arrivals::new(100.0, 4, 1);
        arrivals.start(0);
        assert!(arrivals.come(1_000_000_000));
        arrivals.stop();
        assert_eq!((arrivals.take(), arrivals.next()), (None, None));
    }
}
