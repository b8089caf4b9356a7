//! Provides a node's random numbers. In the simulation tests (`sim/`), they come from the run's
//! seed instead of the operating system, so that a run can be reproduced.

use std::cell::RefCell;

use rand::Rng;
#[cfg(test)]
use rand::SeedableRng;
use rand::rngs::SmallRng;

thread_local! {
    static SEEDED: RefCell<Option<SmallRng>> = const { RefCell::new(None) };
}

/// Seeds this thread's random numbers.
#[cfg(test)]
pub(crate) fn seed(seed: u64) {
    SEEDED.with(|rng| *rng.borrow_mut() = Some(SmallRng::seed_from_u64(seed)));
}

/// A random number.
pub(crate) fn random() -> u64 {
    SEEDED
        .with(|rng| rng.borrow_mut().as_mut().map(Rng::next_u64))
        .unwrap_or_else(rand::random)
}
