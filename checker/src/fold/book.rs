//! Lists the grants of one lock by their ids.

use std::collections::VecDeque;

use fencepost_history::{Mode, Stamp};

use super::grant::GrantId;

#[derive(Default)]
pub(super) struct Book {
    pub live: Vec<GrantId>,
    /// The grants that ended last, in the order in which they ended.
    pub recent: VecDeque<GrantId>,
    /// All grants, in the order of their responses.
    pub all: Vec<Line>,
}

pub(super) struct Line {
    /// The index of the response.
    pub granted: u64,
    pub id: GrantId,
    pub mode: Mode,
}

impl Book {
    pub(super) fn newest(&self) -> Option<GrantId> {
        self.all.last().map(|line| line.id)
    }

    /// The lines of the grants that were returned after the event `since`.
    pub(super) fn lines_after(&self, since: Stamp) -> &[Line] {
        let start = self.all.partition_point(|line| line.granted <= since.index);
        &self.all[start..]
    }
}
