//! Draws random lists of client moves, such as `A.acquire+B.wait+A.release`, which are called
//! walks. The clients of `fencepost test --servers` follow them while faults hit the servers. A
//! `Model` simulates who holds the lock and who waits for it, so that only possible moves are
//! drawn.

use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};

use crate::lock::{Lock, Model, Move, PLAYERS, Verb};

/// The weight of each verb. A pause is rare, because it takes longer than a lease.
const VERBS: [(Verb, u32); 6] = [
    (Verb::Acquire, 8),
    (Verb::Release, 8),
    (Verb::Wait, 4),
    (Verb::Timeout, 4),
    (Verb::Try, 1),
    (Verb::Pause, 1),
];
/// The maximum number of moves in a walk.
const LONGEST: usize = 6;

/// Draws a valid list of moves on one exclusive lock. No client acquires a lock that it holds.
pub(crate) fn draw(lock: &Lock, rng: &mut impl Rng) -> Vec<Move> {
    let (mut model, mut moves) = (Model::default(), Vec::new());
    for _ in 0..rng.random_range(1..=LONGEST) {
        // Collect each possible move, with the state after it and its weight.
        let mut possible = Vec::new();
        for who in PLAYERS {
            for (verb, weight) in VERBS {
                let (next, mut after) = (Move::plain(who, verb), model.clone());
                let is_offered = model
                    .needs(&next)
                    .into_iter()
                    .all(|need| lock.lacks(need).is_none());
                let reenters = verb == Verb::Acquire && model.holds(who, next.name);
                if is_offered && !reenters && after.apply(next, lock).is_ok() {
                    possible.push((next, after, weight));
                }
            }
        }

        if let Ok((next, after, _)) = possible.choose_weighted(rng, |(.., weight)| *weight) {
            moves.push(*next);
            model = after.clone();
        }
    }
    moves
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;
    use crate::lock::List;

    #[test]
    fn every_walk_is_valid_and_uses_only_what_the_lock_offers() {
        let rng = &mut rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for cannot_wait in [false, true] {
            let lock = Lock {
                cannot_wait,
                ..Lock::default()
            };
            let walks = Vec::from_iter((0..200).map(|_| List(draw(&lock, rng))));
            assert!(walks.iter().all(|walk| walk.validate(Some(&lock)).is_ok()));
            let has_wait = walks
                .iter()
                .any(|walk| walk.has(|step| step.verb == Verb::Wait));
            assert_eq!(has_wait, !cannot_wait);
        }
    }
}
