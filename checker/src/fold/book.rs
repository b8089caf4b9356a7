//! Lists the grants of one lock by their ids.

use std::collections::VecDeque;

use fencepost_history::Mode;
use smallvec::SmallVec;

use super::grant::{Grant, GrantId};
use crate::memory::push_sparingly;

#[derive(Default)]
pub(super) struct Book {
    pub live: SmallVec<GrantId, 2>,
    /// The grants that ended last, in the order in which they ended.
    pub recent: VecDeque<GrantId>,
    /// All grants, in the order of their responses.
    pub all: Vec<Line>,
}

pub(super) struct Line {
    /// The index of the response.
    pub granted: u64,
    /// The highest token of this grant and all earlier ones, or 0 if they have none.
    pub highest: u64,
    id: u32,
    pub mode: Mode,
}

impl Line {
    pub(super) fn id(&self) -> GrantId {
        self.id.into()
    }
}

impl Book {
    pub(super) fn add(&mut self, grant: &Grant) {
        let highest = self.all.last().map(|line| line.highest).max(grant.fence);
        self.live.push(grant.id);

        let line = Line {
            granted: grant.ok.index,
            highest: highest.unwrap_or(0),
            id: grant.id as u32,
            mode: grant.mode,
        };
        push_sparingly(&mut self.all, line);
    }

    pub(super) fn newest(&self) -> Option<GrantId> {
        self.all.last().map(Line::id)
    }

    /// The lines of the grants that were returned up to the index `until`, and the later lines.
    pub(super) fn split(&self, until: u64) -> (&[Line], &[Line]) {
        // Almost every question is about the last few grants, and a full search reads cold memory.
        let is_earlier = |line: &Line| line.granted <= until;
        let recent = self.all.len().saturating_sub(4);
        let start = if self.all.get(recent).is_some_and(is_earlier) {
            recent
        } else {
            0
        };

        let earlier = start + self.all[start..].partition_point(is_earlier);
        self.all.split_at(earlier)
    }
}
