//! A set of grants that is small for most locks, and has thousands of members for a few.

use smallvec::SmallVec;

use super::grant::GrantId;

/// The ids of some grants, in the order in which the grants were made.
#[derive(Default)]
pub(crate) struct GrantIds(SmallVec<GrantId, 2>);

impl GrantIds {
    /// Adds a grant that is newer than all the others.
    pub(crate) fn push(&mut self, id: GrantId) {
        self.0.push(id);
    }

    pub(crate) fn remove(&mut self, id: GrantId) {
        if let Ok(position) = self.0.binary_search(&id) {
            self.0.remove(position);
        }
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(GrantId) -> bool) {
        self.0.retain(|id| keeps(*id));
    }

    pub(crate) fn contains(&self, id: GrantId) -> bool {
        self.0.binary_search(&id).is_ok()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn as_slice(&self) -> &[GrantId] {
        &self.0
    }
}

/// Appends a grant to a list from which ended grants are dropped only when it is full. Each push
/// then costs constant time on average, however many of the grants are still in use.
pub(crate) fn push_pruned(list: &mut Vec<GrantId>, id: GrantId, keeps: impl Fn(GrantId) -> bool) {
    if list.len() == list.capacity() {
        list.retain(|old| keeps(*old));
        list.reserve(list.len());
    }
    list.push(id);
}
