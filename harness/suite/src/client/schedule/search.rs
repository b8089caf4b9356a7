//! The search of `--budget`, which tries random lists of moves once the planned cases have
//! started. If such a list fails, the search turns to its shorter versions.

use std::time::Instant;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use crate::client::cases::{Case, generate};
use crate::lock::{List, Lock};

pub(super) struct Search {
    rng: ChaCha8Rng,
    /// No random list starts after this time.
    end: Instant,
    /// The number of moves in the shortest list that has failed.
    shortest_failure: Option<usize>,
}

impl Search {
    pub(super) fn new(seed: u64, end: Instant) -> Search {
        Search {
            rng: ChaCha8Rng::seed_from_u64(seed),
            end,
            shortest_failure: None,
        }
    }

    /// The next random list, unless the time is up.
    pub(super) fn next(&mut self, lock: &Lock) -> Option<Case> {
        (Instant::now() < self.end).then(|| searched(generate::random(lock, &mut self.rng)))
    }

    /// The lists that may show the failure of `failed` with one move less.
    pub(super) fn shrink(&mut self, failed: &Case, lock: &Lock) -> Vec<Case> {
        let Some(list) = failed.moves().filter(|_| failed.is_searched) else {
            return Vec::new();
        };
        if self
            .shortest_failure
            .is_some_and(|shortest| shortest <= list.0.len())
        {
            return Vec::new();
        }

        self.shortest_failure = Some(list.0.len());
        Vec::from_iter(generate::shortened(&list, lock).into_iter().map(searched))
    }
}

fn searched(list: List) -> Case {
    let mut case = Case::of_list(list);
    case.is_searched = true;
    case
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;

    #[test]
    fn search_ends_with_its_budget() {
        let next = |end| Search::new(1, end).next(&Lock::default());

        assert!(next(Instant::now() + Duration::from_secs(3600)).is_some_and(|c| c.is_searched));
        assert!(next(Instant::now()).is_none());
    }

    #[test]
    fn only_the_shortest_failure_is_shrunk() {
        let (mut search, lock) = (Search::new(1, Instant::now()), Lock::default());
        let mut shrink = |list: &str| {
            let shorter = search.shrink(&searched(list.parse().unwrap()), &lock);
            Vec::from_iter(shorter.iter().map(Case::id))
        };

        assert_eq!(
            shrink("A.acquire+A.release+B.acquire"),
            ["A.acquire+A.release"]
        );
        assert!(shrink("B.acquire+B.release+A.acquire").is_empty());
    }
}
