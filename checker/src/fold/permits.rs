//! Counts the permits of each semaphore that are provably held, without a look at each of them.

use std::collections::BTreeSet;

use hashbrown::HashMap;

use super::{Fold, Grant, GrantId, KeyId, Stamp};

#[derive(Default)]
pub(super) struct Permits {
    /// The held permits of each semaphore, ordered by their earliest expiry.
    held: HashMap<KeyId, BTreeSet<(i64, GrantId)>>,
    /// Where each of them is in `held`.
    places: HashMap<GrantId, (KeyId, i64)>,
}

impl Permits {
    fn remove(&mut self, id: GrantId) {
        if let Some((key, expiry)) = self.places.remove(&id) {
            self.held.entry(key).or_default().remove(&(expiry, id));
        }
    }

    /// Adds a live permit, and drops all permits of its semaphore that may have expired by `now`.
    fn add(&mut self, permit: &Grant, now: Stamp) {
        let held = self.held.entry(permit.key).or_default();
        if permit.certain_at(now) {
            let expiry = permit.earliest_expiry().unwrap_or(i64::MAX);
            held.insert((expiry, permit.id));
            self.places.insert(permit.id, (permit.key, expiry));
        }

        for (_, id) in held.extract_if(..=(now.time, GrantId::MAX), |_| true) {
            self.places.remove(&id);
        }
    }
}

impl Fold {
    /// How many permits of a semaphore are provably held. The number is current only at an event
    /// that has granted or renewed one of them.
    pub(crate) fn held_permits(&self, key: KeyId) -> u64 {
        let held = self.permits.held.get(&key);
        held.map_or(0, |held| held.len() as u64)
    }

    /// Brings the counts up to date with the permits that the last event has changed.
    pub(super) fn count_permits(&mut self, now: Stamp) {
        while let Some(id) = self.grants.changed_permits.pop() {
            self.permits.remove(id);
            if let Some(permit) = self.grants.get(id).filter(|permit| permit.is_live()) {
                self.permits.add(permit, now);
            }
        }
    }
}
