//! Stores all grants by their ids. The live and the recent ones are at hand, and the others are
//! packed. A client can use a grant at any time after it has ended, so none is ever dropped.

use std::cell::RefCell;
use std::sync::Arc;

use fencepost_history::Mode;
use hashbrown::HashMap;

use super::grant::{Grant, GrantId};
use crate::packed::Packed;
use crate::work;

/// The most unpacked grants that are kept for the next question.
const UNPACKED: usize = 4096;

#[derive(Default)]
pub(super) struct Grants {
    at_hand: Vec<Option<Box<Grant>>>,
    /// The position in `archive` of each grant that is not at hand.
    positions: Vec<u32>,
    archive: Packed<Grant>,
    /// The violations of a broken lock cite the same old grants again and again.
    unpacked: RefCell<HashMap<GrantId, Grant>>,
    /// The permits of semaphores that may have changed since they were last counted.
    pub changed_permits: Vec<GrantId>,
}

impl Grants {
    pub(super) fn next_id(&self) -> GrantId {
        self.at_hand.len() as GrantId
    }

    /// Adds the grant with the id [`Grants::next_id`].
    pub(super) fn push(&mut self, grant: Box<Grant>) {
        if grant.mode == Mode::Semaphore {
            self.changed_permits.push(grant.id);
        }
        self.at_hand.push(Some(grant));
        self.positions.push(0);
    }

    #[inline]
    pub(super) fn get(&self, id: GrantId) -> Option<&Grant> {
        work::step();
        self.at_hand.get(id as usize)?.as_deref()
    }

    pub(super) fn get_mut(&mut self, id: GrantId) -> Option<&mut Grant> {
        work::step();
        let grant = self.at_hand.get_mut(id as usize)?.as_deref_mut()?;
        if grant.mode == Mode::Semaphore {
            self.changed_permits.push(id);
        }
        Some(grant)
    }

    pub(super) fn archive(&mut self, id: GrantId) {
        if let Some(grant) = self.at_hand[id as usize].take() {
            self.positions[id as usize] = self.archive.push(&grant) as u32;
        }
    }

    /// A grant that is not at hand. `names` has the name of each lock.
    pub(super) fn unpack(&self, id: GrantId, names: &[Arc<str>]) -> Option<Grant> {
        let mut unpacked = self.unpacked.borrow_mut();
        if let Some(grant) = unpacked.get(&id) {
            return Some(grant.clone());
        }

        let position = *self.positions.get(id as usize)?;
        let grant = named(self.archive.get(position as usize)?, names);
        if unpacked.len() == UNPACKED {
            unpacked.clear();
        }
        unpacked.insert(id, grant.clone());
        Some(grant)
    }

    /// Brings a grant back to hand, where it then stays. Few grants are used so long after their
    /// end.
    pub(super) fn recall(&mut self, id: GrantId, names: &[Arc<str>]) {
        if self.get(id).is_none() {
            self.at_hand[id as usize] = self.unpack(id, names).map(Box::new);
        }
    }

    /// All grants. Those at hand come last, in the order in which they were made.
    pub(super) fn iter(&self, names: &[Arc<str>]) -> impl Iterator<Item = Grant> {
        let archived = self.archive.iter().filter(|old| self.get(old.id).is_none());
        let at_hand = self.at_hand.iter().flatten().map(|grant| (**grant).clone());
        archived.map(|grant| named(grant, names)).chain(at_hand)
    }
}

fn named(grant: Grant, names: &[Arc<str>]) -> Grant {
    let name = names[grant.key as usize].clone();
    Grant { name, ..grant }
}
