//! Keeps the *frontier* of the linearizability search small. The frontier is the set of candidates
//! (*configurations*) that explain the history so far. A candidate is dropped if another one covers
//! it, that is, allows every continuation that it allows.

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::config::Config;
use super::used::Used;

/// The most configurations that `prune` examines to find one that covers a given configuration.
const COMPARE: usize = 128;

type Hash = foldhash::fast::RandomState;

/// The configurations visited during one return, each with the smallest sets of optional operations
/// that reach it.
pub(super) struct Visited<const W: usize> {
    least: HashMap<Config<W>, SmallVec<u32, 2>, Hash>,
    /// The maximum number of sets kept for each configuration.
    keep: usize,
    /// Whether a configuration was rejected because of that limit.
    pub narrowed: bool,
}

impl<const W: usize> Visited<W> {
    pub(crate) fn new(keep: usize) -> Self {
        Visited {
            least: HashMap::default(),
            keep,
            narrowed: false,
        }
    }

    /// Records a visit. Returns false if the configuration was already reached with a subset of
    /// these optional operations, or has reached its limit.
    pub(crate) fn insert(&mut self, c: &Config<W>, used: &Used) -> bool {
        let sets = self.least.entry(Config { used: 0, ..*c }).or_default();
        if sets.iter().take(COMPARE).any(|&s| used.within(s, c.used)) {
            return false;
        }
        if sets.len() >= self.keep {
            self.narrowed = true;
            return false;
        }
        sets.push(c.used);
        true
    }
}

/// Ranks a configuration by the operations that it has used up. Lower is better.
fn rank<const W: usize>(c: &Config<W>, used: &Used) -> u32 {
    c.weight() + 2 * used.total(c.used)
}

/// Drops each configuration that another one covers. The order of the result does not depend on the
/// order of the input.
pub(super) fn prune<const W: usize>(mut all: Vec<Config<W>>, used: &Used) -> Vec<Config<W>> {
    if all.len() < 2 {
        return all;
    }
    if used.is_trivial() {
        all.sort_unstable_by_key(|c| (c.state, c.weight(), c.done, c.free.map(|w| !w)));
    } else {
        all.sort_by_cached_key(|c| (c.state, rank(c, used), c.used, c.done, c.free.map(|w| !w)));
    }
    all.dedup();

    // The kept configurations move to the front. Those from `group` on have the current state.
    let (mut kept, mut group) = (0, 0);
    for position in 0..all.len() {
        let c = all[position];
        if group < kept && all[group].state != c.state {
            group = kept;
        }
        let covered = |k: &Config<W>| k.covers(&c) && used.within(k.used, c.used);
        if !all[group..kept].iter().take(COMPARE).any(covered) {
            all[kept] = c;
            kept += 1;
        }
    }
    all.truncate(kept);
    all
}

/// Truncates a frontier. Of the configurations that differ only in their optional operations it
/// keeps `each`, and then the best `width` overall. Returns true if any was dropped.
pub(super) fn thin<const W: usize>(
    all: &mut Vec<Config<W>>,
    each: usize,
    width: usize,
    used: &Used,
) -> bool {
    let before = all.len();
    if before > each && !used.is_trivial() {
        let mut seen: HashMap<Config<W>, usize, Hash> = HashMap::default();
        all.retain(|c| {
            let n = seen.entry(Config { used: 0, ..*c }).or_default();
            *n += 1;
            *n <= each
        });
    }
    if all.len() > width {
        all.sort_by_cached_key(|c| (rank(c, used), c.state, c.used, c.done, c.free));
        all.truncate(width);
    }
    all.len() < before
}
