//! Defines a *configuration*: one candidate that the linearizability search keeps for how the
//! history so far may have happened. It consists of the model's state, and of which unfinished
//! operations have already taken effect.

/// A bit set with one bit per slot.
pub(crate) type Mask<const W: usize> = [u64; W];

/// Everything about the history so far that later events can depend on.
///
/// A pending operation is *done*, *free* or neither. It is done if it has taken effect. It is free
/// if an overwriting operation took effect while it was pending. It can then be placed just before
/// that one, where nothing observes it, or it can still take effect later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Config<const W: usize> {
    pub done: Mask<W>,
    pub free: Mask<W>,
    pub state: u32,
    /// The number of the set of optional operations that have taken effect.
    pub used: u32,
    /// Whether the last step was an overwriting operation that nothing has observed yet.
    pub quiet: bool,
}

pub(crate) fn has<const W: usize>(mask: &Mask<W>, slot: u32) -> bool {
    mask[slot as usize / 64] >> (slot % 64) & 1 == 1
}

pub(crate) fn set<const W: usize>(mask: &mut Mask<W>, slot: u32) {
    mask[slot as usize / 64] |= 1 << (slot % 64);
}

pub(crate) fn clear<const W: usize>(mask: &mut Mask<W>, slot: u32) {
    mask[slot as usize / 64] &= !(1 << (slot % 64));
}

impl<const W: usize> Config<W> {
    /// Clears the slot of an operation that has returned.
    pub(crate) fn forget(mut self, slot: u32) -> Self {
        clear(&mut self.done, slot);
        clear(&mut self.free, slot);
        self.quiet = false;
        self
    }

    /// Whether this configuration allows everything that `other` does, assuming the same state and
    /// no more optional operations used. Each pending operation must be free here, or have the same
    /// status as in `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        (0..W).all(|w| {
            let differs = self.done[w] ^ other.done[w] | other.free[w];
            differs & !self.free[w] == 0
        })
    }

    pub(crate) fn weight(&self) -> u32 {
        self.done.iter().map(|w| w.count_ones()).sum()
    }
}
