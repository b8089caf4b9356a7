//! Counts the permits of each semaphore that are provably held, without a look at each of them.

use std::collections::BTreeSet;

use fencepost_history::Stamp;
use hashbrown::HashMap;

use super::archive::Grants;
use super::grant::{Grant, GrantId, KeyId};

#[derive(Default)]
pub(super) struct Permits {
    /// The held permits of each semaphore, ordered by their earliest expiry.
    held: HashMap<KeyId, BTreeSet<(i64, GrantId)>>,
    /// Where each of them is in `held`.
    places: HashMap<GrantId, (KeyId, i64)>,
}

impl Permits {
    pub(super) fn count(&self, key: KeyId) -> u64 {
        self.held.get(&key).map_or(0, |held| held.len() as u64)
    }

    /// Brings the counts up to date with the permits that the last event has changed.
    pub(super) fn update(&mut self, grants: &mut Grants, now: Stamp) {
        while let Some(id) = grants.changed_permits.pop() {
            self.remove(id);
            if let Some(permit) = grants.get(id).filter(|permit| permit.is_live()) {
                self.add(permit, now);
            }
        }
    }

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
