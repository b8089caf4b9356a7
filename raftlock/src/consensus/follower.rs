//! Handles a leader's entries, heartbeats and snapshots on a follower.

use super::state::{Raft, SILENCE};
use super::types::{Body, Entry, LogId, SnapshotMeta, Write, length};

impl Raft {
    fn follow(&mut self, leader: u64) {
        self.stand_down(SILENCE);
        self.followed = Some((leader, self.now));
    }

    pub(super) fn on_append(
        &mut self,
        from: u64,
        prev: Option<LogId>,
        entries: Vec<Entry>,
        commit: u64,
    ) {
        self.follow(from);
        let mut agreed = length(prev);
        if !self.log.has(prev) {
            // The hint skips a whole term at once.
            let hint = match self.log.end_of(agreed) {
                Some(other) => self.log.start_of(other.term).max(self.commit),
                None => self.log.length(),
            };
            return self.send(
                from,
                Body::Rejected {
                    asked: agreed,
                    hint,
                },
            );
        }
        for entry in entries {
            if entry.id.index != agreed {
                return;
            }
            if !self.log.has(Some(entry.id)) {
                if !self.truncate(agreed) {
                    return;
                }
                self.push(entry);
            }
            agreed += 1;
        }
        self.commit = self.commit.max(commit.min(agreed));
        self.promise(from, Body::Appended(agreed));
    }

    pub(super) fn on_heartbeat(&mut self, from: u64, round: u64, commit: Option<LogId>) {
        self.follow(from);
        if !self.log.has(commit) {
            let count = length(commit);
            self.broken = Some(format!(
                "the log lacks some of the {count} entries that it acknowledged"
            ));
            return;
        }
        self.commit = self.commit.max(length(commit));
        self.send(from, Body::Heard(round));
    }

    /// Handles a snapshot from the leader of `term`. Returns true if it should be saved (see
    /// [`Raft::may_save`]).
    pub(crate) fn offer(&mut self, from: u64, term: u64, meta: &SnapshotMeta) -> bool {
        if !self.is_current(term) {
            return false;
        }
        self.follow(from);
        // Truncate the conflicting entries first, or after a crash they would appear to follow the
        // snapshot. Earlier entries must stay until it is saved, because a majority may depend on
        // them.
        let lacking = meta.last_log_id.filter(|last| !self.log.has(Some(*last)));
        lacking.is_some_and(|last| self.truncate(last.index))
    }

    /// Truncates the log at `from`. Returns false if that would remove committed entries.
    fn truncate(&mut self, from: u64) -> bool {
        if from < self.commit {
            self.broken = Some(format!(
                "the leader's entry {from} differs from the committed entry"
            ));
            return false;
        }
        if from < self.log.length() {
            self.log.truncate(from);
            self.write(Write::Truncate(from));
        }
        true
    }
}
