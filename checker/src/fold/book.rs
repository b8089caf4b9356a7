//! Lists the grants of one lock by their ids.

use std::collections::VecDeque;

use fencepost_history::Mode;

use super::grant::{Grant, GrantId};
use super::grant_ids::GrantIds;
use crate::memory::push_sparingly;
use crate::work;

#[derive(Default)]
pub(super) struct Book {
    live: GrantIds,
    /// How many of the live grants have each mode.
    live_by_mode: [u32; 3],
    /// The number of acquires that have not returned.
    pub open_acquires: u32,
    /// The number of grants at which the live ones are next searched for expired leases.
    pub next_sweep: usize,
    /// The index of the response to the last grant that was not shared.
    last_unshared: u64,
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
    mode: Mode,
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
        self.live_by_mode[grant.mode as usize] += 1;
        if grant.mode != Mode::Shared {
            self.last_unshared = grant.ok.index;
        }

        let line = Line {
            granted: grant.ok.index,
            highest: highest.unwrap_or(0),
            id: grant.id as u32,
            mode: grant.mode,
        };
        push_sparingly(&mut self.all, line);
    }

    pub(super) fn retire(&mut self, grant: &Grant) {
        self.live.remove(grant.id);
        self.live_by_mode[grant.mode as usize] -= 1;
        self.recent.push_back(grant.id);
    }

    pub(super) fn live(&self) -> &[GrantId] {
        self.live.as_slice()
    }

    /// The live grants, or none if a grant in this mode cannot conflict with any of them.
    pub(super) fn live_rivals(&self, mode: Mode) -> &[GrantId] {
        let are_alike = self.live_by_mode[mode as usize] as usize == self.live().len();
        if are_alike && mode != Mode::Exclusive {
            return &[];
        }
        self.live()
    }

    /// The lines of the grants that may supersede `grant`, and were returned up to the index
    /// `until`.
    pub(super) fn after(&self, grant: &Grant, until: u64) -> impl Iterator<Item = &Line> {
        let (mode, (_, lines)) = (grant.mode, self.split(grant.acquire.index));
        let until = match mode {
            Mode::Exclusive => until,
            Mode::Shared => until.min(self.last_unshared),
            Mode::Semaphore => 0,
        };

        // A grant that was returned during the wait is later only if it has a higher token.
        let fence = grant.fence.filter(|_| grant.ordered).unwrap_or(u64::MAX);
        let is_earlier = |line: &Line| line.granted <= grant.ok.index && line.highest <= fence;
        (lines[lines.partition_point(is_earlier)..].iter())
            .take_while(move |line| line.granted <= until)
            .inspect(|_| work::step())
            .filter(move |line| (mode, line.mode) != (Mode::Shared, Mode::Shared))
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
