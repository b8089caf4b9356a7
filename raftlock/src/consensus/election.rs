//! Leader election. A pre-vote comes first, so that no replica raises the term while a majority
//! still hears from a leader.

use std::collections::BTreeSet;

use super::log::Log;
use super::state::{AGAIN, Raft, SOON};
use super::types::{Body, LogId, length};

/// For this many heartbeats after hearing from a leader, a replica rejects pre-votes. It is shorter
/// than any election timeout, so that the first replica to time out gets their pre-votes.
const LOYAL: u32 = 6;

impl Raft {
    /// Handles a peer's closed connection, which usually means that its process has exited. If it
    /// was the leader, the election starts early. A false alarm is harmless, because a majority
    /// must agree and the leader's next message cancels it.
    pub(crate) fn hung_up(&mut self, peer: u64) {
        if self.followed.is_some_and(|(leader, _)| leader == peer) {
            self.stand_down(SOON);
        }
    }

    pub(super) fn time_out(&mut self) {
        self.followed = None;
        self.wait(AGAIN);
        // A replica that an uncommitted entry removed may be the only one whose log can win
        // (section 4.2.2).
        let changed = length(self.log.configuration().at);
        let before = self.log.configuration_of(changed.saturating_sub(1));
        let may_lead = self.members().votes(self.id)
            || (changed > self.commit && before.members.votes(self.id));
        // Wait until all writes are durable. On a slow disk, each election would otherwise be
        // overtaken by the next.
        if may_lead && self.durable == self.written {
            self.pre_votes = Some(BTreeSet::new());
            self.ask_voters(&Body::PreVote(self.log.last()));
            self.on_pre_voted(self.id);
        }
    }

    pub(super) fn campaign(&mut self) {
        self.stand_down(AGAIN);
        self.cast(self.vote.term.saturating_add(1), Some(self.id));
        self.votes = Some(BTreeSet::new());
        self.ask_voters(&Body::Vote(self.log.last()));
        self.promise(self.id, Body::Voted);
    }

    fn ask_voters(&mut self, body: &Body) {
        let members = self.members().clone();
        for id in &members.nodes {
            if *id != self.id && members.votes(*id) {
                self.promise(*id, body.clone());
            }
        }
    }

    pub(super) fn on_pre_vote(&mut self, from: u64, last: Option<LogId>) {
        // A leader that requests a pre-vote has stepped down.
        self.hung_up(from);
        let is_led = |(_, heard)| self.now < heard + LOYAL * self.heartbeat;
        if self.leading.is_none() && !self.followed.is_some_and(is_led) && last >= self.log.last() {
            // Wait for any vote that is still being written, which may make this pre-vote
            // unnecessary.
            self.promise(from, Body::PreVoted);
        }
    }

    pub(super) fn on_pre_voted(&mut self, from: u64) {
        if wins(&mut self.pre_votes, from, &self.log) {
            self.campaign();
        }
    }

    /// Handles a vote request. It does not check that either replica is a voter, because this log
    /// may lack the entry that says so.
    pub(super) fn on_vote(&mut self, from: u64, last: Option<LogId>) {
        if self.vote.voted_for.is_none_or(|other| other == from) && last >= self.log.last() {
            self.cast(self.vote.term, Some(from));
            self.promise(from, Body::Voted);
        }
    }

    pub(super) fn on_voted(&mut self, from: u64) {
        if wins(&mut self.votes, from, &self.log) {
            self.lead();
        }
    }
}

/// Counts a vote if this round is still open. Returns true if a majority of the active members has
/// voted.
fn wins(granted: &mut Option<BTreeSet<u64>>, from: u64, log: &Log) -> bool {
    let Some(granted) = granted else { return false };
    granted.insert(from);
    let members = &log.configuration().members;
    members.is_quorum(|id| granted.contains(&id))
}
