//! Holds back a suspected double grant until its holders can no longer report that they had lost
//! the lock before it.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use crate::checks::Finding;
use crate::fold::{Candidate, Fold, GrantId, Stamp};

pub(super) struct Suspicion {
    /// The grants whose workers may still report an earlier loss.
    pub unsure: Vec<GrantId>,
    pub at: Stamp,
    pub finding: Finding,
    pub excuses: Vec<Candidate>,
}

/// The open suspicions. Each has a number, which gives their order.
#[derive(Default)]
pub(super) struct Pending {
    by_number: BTreeMap<u64, (Vec<GrantId>, Suspicion)>,
    by_holder: HashMap<GrantId, Vec<u64>>,
    next_number: u64,
}

impl Pending {
    pub(super) fn add(&mut self, suspicion: Suspicion) {
        let holders = suspicion.unsure.clone();
        for holder in &holders {
            let numbers = self.by_holder.entry(*holder).or_default();
            numbers.push(self.next_number);
        }
        (self.by_number).insert(self.next_number, (holders, suspicion));
        self.next_number += 1;
    }

    /// Notes that the worker of `holder` noticed no loss up to the event `until`. Returns the
    /// suspicions that have become certain.
    pub(super) fn confirm(&mut self, holder: GrantId, until: Stamp) -> Vec<Suspicion> {
        let mut certain = Vec::new();
        for number in self.numbers_of(holder) {
            if let Some((_, suspicion)) = self.by_number.get_mut(&number)
                && suspicion.at.index <= until.index
            {
                suspicion.unsure.retain(|other| *other != holder);
                if suspicion.unsure.is_empty() {
                    certain.extend(self.remove(number));
                }
            }
        }
        certain
    }

    /// Withdraws the suspicions that came after the end of the hold of `holder`.
    pub(super) fn withdraw(&mut self, fold: &Fold, holder: GrantId) {
        let Some(until) = fold.grant(holder).and_then(|grant| grant.until) else {
            return;
        };
        for number in self.numbers_of(holder) {
            if until.index <= self.by_number[&number].1.at.index {
                self.remove(number);
            }
        }
    }

    /// All grants that a suspicion involves.
    pub(super) fn holders(&self) -> Vec<GrantId> {
        self.by_holder.keys().copied().collect()
    }

    pub(super) fn into_suspicions(self) -> impl Iterator<Item = Suspicion> {
        self.by_number.into_values().map(|(_, suspicion)| suspicion)
    }

    fn numbers_of(&self, holder: GrantId) -> Vec<u64> {
        self.by_holder.get(&holder).cloned().unwrap_or_default()
    }

    fn remove(&mut self, number: u64) -> Option<Suspicion> {
        let (holders, suspicion) = self.by_number.remove(&number)?;
        for holder in holders {
            let numbers = self.by_holder.entry(holder).or_default();
            numbers.retain(|other| *other != number);
            if numbers.is_empty() {
                self.by_holder.remove(&holder);
            }
        }
        Some(suspicion)
    }
}
