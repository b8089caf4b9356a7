//! The leader's role: replication, commits, read confirmation, membership changes and leadership
//! transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::state::{AGAIN, Flow, Leading, Progress, Raft};
use super::types::{Blob, Body, Entry, LogId, Membership, Message, Payload, length};
use crate::flaw::{self, Flaw};

/// The most appends in flight to one follower.
const WINDOW: usize = 16;
/// A member that has not responded for this many heartbeats counts as away. A leader without a
/// majority steps down.
const AWAY: u32 = 12;
/// The number of heartbeats after which a leadership transfer is abandoned.
const TRANSFER: u32 = 5;
/// How long a new commit index waits to be piggybacked on entries. A lock handoff then needs one
/// message to each follower instead of two.
const LINGER: Duration = Duration::from_millis(5);
/// A spare follower, which the last commit did not need, gets entries only at this interval. That
/// batches many entries into one message and one sync.
pub(super) const GATHER: Duration = Duration::from_millis(10);
/// If a commit takes this long, the spare follower gets its entries at once. When the faster
/// follower stalls, one commit is delayed by this much, and the two then swap roles.
pub(super) const PATIENCE: Duration = Duration::from_millis(2);

impl Raft {
    /// Appends a command to the log.
    ///
    /// # Errors
    /// If this replica is not the leader or is transferring leadership. The error is the current or
    /// next leader, if known, and nothing was appended.
    pub(crate) fn propose(&mut self, command: Blob) -> Result<LogId, Option<u64>> {
        match self.leading.as_ref().map(|leading| leading.transfer) {
            None => Err(self.leader()),
            Some(Some((heir, _))) => Err(Some(heir)),
            Some(None) => Ok(self.append(Payload::Command(command))),
        }
    }

    /// Starts a membership change, using joint consensus if the voters change. The current voters
    /// and the leader keep receiving the log.
    ///
    /// Returns false and does nothing unless this replica leads, has committed in its term, and has
    /// no change or transfer in progress.
    pub(crate) fn change(&mut self, voters: BTreeSet<u64>, mut nodes: BTreeSet<u64>) -> bool {
        let mut configs = self.members().configs.clone();
        if !self.may_change() || configs.len() != 1 || voters.is_empty() {
            return false;
        }
        configs.push(voters);
        configs.dedup();
        nodes.extend(configs.iter().flatten().chain([&self.id]));
        self.append(Payload::Membership(Arc::new(Membership { configs, nodes })));
        true
    }

    fn may_change(&self) -> bool {
        let is_settled =
            |leading: &Leading| self.commit > leading.first && leading.transfer.is_none();
        self.leading.as_ref().is_some_and(is_settled)
            && length(self.log.configuration().at) <= self.commit
    }

    /// Starts a leadership transfer. The leader stops accepting proposals, and has `heir` elected
    /// once it has the whole log. Returns false if that is impossible.
    pub(crate) fn transfer(&mut self, heir: u64) -> bool {
        let fits = heir != self.id && self.members().votes(heir);
        let Some(leading) = self.leading.as_mut().filter(|_| fits) else {
            return false;
        };
        leading
            .transfer
            .get_or_insert((heir, self.now + TRANSFER * self.heartbeat));
        self.hand_over();
        true
    }

    /// Starts a heartbeat round for a linearizable read, and returns its number, or `None` if this
    /// replica is not the leader. Once the round is [`Raft::confirmed`] in this term, the commit
    /// index covers everything that was committed anywhere before this call.
    pub(crate) fn read(&mut self) -> Option<u64> {
        let leading = self.leading.as_mut()?;
        leading.round += 1;
        let round = leading.round;
        self.on_heard(self.id, round);
        self.heartbeats(|_| true);
        Some(round)
    }

    /// The last round that a majority has acknowledged. It is 0 until an entry of this term is
    /// committed.
    pub(crate) fn confirmed(&self) -> u64 {
        match &self.leading {
            Some(leading) if self.commit > leading.first => self.reached(|peer| peer.round),
            _ => 0,
        }
    }

    /// On the leader, the number of entries that each other member lacks. Members that are away are
    /// omitted.
    pub(crate) fn behind(&self) -> BTreeMap<u64, u64> {
        let is_recent = |heard| self.now < heard + AWAY * self.heartbeat;
        self.peers()
            .filter(|(id, peer)| **id != self.id && peer.heard.is_some_and(is_recent))
            .map(|(id, peer)| (*id, self.log.length() - peer.matched))
            .collect()
    }

    /// Whether a snapshot is being sent to any member.
    pub(crate) fn sends_snapshot(&self) -> bool {
        self.peers().any(|(_, peer)| peer.flow == Flow::Snapshot)
    }

    /// Records the result of sending the snapshot that was requested in `term`. `covered` is the
    /// log length that it covers, or `None` if it did not arrive.
    pub(crate) fn snapshot_sent(&mut self, to: u64, term: u64, covered: Option<u64>) {
        let is_current = term == self.vote.term;
        let Some(peer) = self
            .peer(to)
            .filter(|peer| is_current && peer.flow == Flow::Snapshot)
        else {
            return;
        };
        peer.flow = Flow::Probe;
        if let Some(covered) = covered {
            peer.next = covered.max(peer.matched);
            self.probe(to);
        }
    }

    pub(super) fn lead(&mut self) {
        self.stand_down(AGAIN);
        self.deadline = self.now;
        self.leading = Some(Leading {
            since: self.now,
            first: self.log.length(),
            ..Leading::default()
        });
        self.append(Payload::Blank);
    }

    fn append(&mut self, payload: Payload) -> LogId {
        let (term, index) = (self.vote.term, self.log.length());
        let (id, is_command) = (
            LogId { term, index },
            matches!(payload, Payload::Command(_)),
        );
        if let Some(leading) = self.leading.as_mut().filter(|_| self.commit == index) {
            leading.awaited_since = self.now;
        }
        self.push(Entry { id, payload });
        if !is_command && let Some(leading) = &mut self.leading {
            let nodes = &self.log.configuration().members.nodes;
            leading.peers.retain(|id, _| nodes.contains(id));
            for id in nodes {
                let new = Progress {
                    next: index,
                    ..Progress::default()
                };
                leading.peers.entry(*id).or_insert(new);
            }
        }
        self.promise(self.id, Body::Appended(index + 1));
        id
    }

    fn peers(&self) -> impl Iterator<Item = (&u64, &Progress)> {
        self.leading.iter().flat_map(|leading| &leading.peers)
    }

    fn peer(&mut self, id: u64) -> Option<&mut Progress> {
        self.leading.as_mut()?.peers.get_mut(&id)
    }

    /// Records that a member has just responded, and returns its progress.
    fn hear(&mut self, id: u64) -> Option<&mut Progress> {
        let now = self.now;
        let peer = self.peer(id)?;
        peer.heard = Some(now);
        Some(peer)
    }

    fn reached(&self, of: fn(&Progress) -> u64) -> u64 {
        let peer = |id| self.leading.as_ref()?.peers.get(&id);
        self.members().reached(|id| peer(id).map_or(0, of))
    }

    /// Runs once per heartbeat. It checks the quorum, and probes the followers whose messages may
    /// have been lost.
    pub(super) fn beat(&mut self) {
        let (now, there) = (self.now, self.behind());
        let is_followed = self
            .members()
            .is_quorum(|id| id == self.id || there.contains_key(&id));
        let Some(leading) = &mut self.leading else {
            return;
        };
        if !is_followed
            && now >= leading.since + AWAY * self.heartbeat
            && !flaw::active(Flaw::KeepaliveWithoutQuorum)
        {
            return self.stand_down(AGAIN);
        }
        leading.transfer.take_if(|(_, until)| now >= *until);
        self.deadline = now + self.heartbeat;
        self.heartbeats(|_| true);
        for (id, lacks) in there {
            let Some(peer) = self.peer(id) else { continue };
            let stands = peer.stood_at == Some(peer.matched);
            peer.stood_at = (lacks > 0).then_some(peer.matched);
            if stands && peer.flow != Flow::Snapshot {
                self.probe(id);
            }
        }
        self.leave_joint();
        self.hand_over();
    }

    fn heartbeats(&mut self, to: impl Fn(&Progress) -> bool) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        let (term, round) = (self.vote.term, leading.round);
        leading.tell_at = None;
        for (id, peer) in &mut leading.peers {
            if *id != self.id && to(peer) {
                peer.told = self.commit.min(peer.matched);
                let commit = self.log.end_of(peer.told);
                let body = Body::Heartbeat { round, commit };
                self.output.messages.push((*id, Message { term, body }));
            }
        }
    }

    /// Asks whether a follower has everything before its next entry. If that entry is purged, sends
    /// the snapshot instead.
    fn probe(&mut self, to: u64) {
        let (first, commit) = (self.log.first(), self.commit);
        let Some(peer) = self.peer(to) else { return };
        let next = peer.next;
        if next < first {
            peer.flow = Flow::Snapshot;
            peer.in_flight.clear();
            return self.output.snapshots.push(to);
        }
        let (prev, entries) = (self.log.end_of(next), Vec::new());
        self.send(
            to,
            Body::Append {
                prev,
                entries,
                commit,
            },
        );
    }

    /// Sends followers the entries that they lack, even if those are not yet durable here.
    pub(super) fn replicate(&mut self) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        let (term, commit, log) = (self.vote.term, self.commit, &self.log);
        let is_untold = |peer: &Progress| peer.told < commit.min(peer.matched);
        let mut untold = false;
        let awaited = (commit < log.length()).then_some(leading.awaited_since);
        leading.send_at = None;
        for (id, peer) in leading.peers.iter_mut().filter(|(id, _)| **id != self.id) {
            let needed = awaited.map(|since| since.max(peer.sent_at) + PATIENCE);
            let due = needed
                .into_iter()
                .fold(peer.sent_at + GATHER, Duration::min);
            while peer.flow == Flow::Replicate
                && peer.in_flight.len() < WINDOW
                && (log.first()..log.length()).contains(&peer.next)
            {
                if peer.is_spare && self.now < due {
                    leading.send_at = Some(leading.send_at.map_or(due, |at| at.min(due)));
                    break;
                }
                peer.sent_at = self.now;
                let prev = log.end_of(peer.next);
                let entries = log.read(peer.next, log.length(), self.append_bytes);
                peer.next += entries.len() as u64;
                peer.in_flight.push_back(peer.next);
                peer.told = commit.min(peer.next);
                let body = Body::Append {
                    prev,
                    entries,
                    commit,
                };
                self.output.messages.push((*id, Message { term, body }));
            }
            untold |= is_untold(peer);
        }
        leading.tell_at = untold.then(|| leading.tell_at.unwrap_or(self.now + LINGER));
        if leading.tell_at.is_some_and(|at| self.now >= at) {
            self.heartbeats(is_untold);
        }
    }

    pub(super) fn on_appended(&mut self, from: u64, length: u64) {
        let whole = self.log.length();
        let Some(peer) = self.hear(from).filter(|_| length <= whole) else {
            return;
        };
        peer.matched = peer.matched.max(length);
        peer.in_flight.retain(|end| *end > length);
        if peer.flow == Flow::Probe && length >= peer.next {
            peer.flow = Flow::Replicate;
        }
        peer.next = peer.next.max(length);
        let reached = self.reached(|peer| peer.matched);
        // Entries of earlier terms are not committed by counting (section 3.6.2).
        if let Some(leading) = &mut self.leading
            && reached > leading.first.max(self.commit)
        {
            self.commit = reached;
            leading.awaited_since = self.now;
            for peer in leading.peers.values_mut() {
                peer.is_spare = peer.matched < reached;
            }
        }
        self.leave_joint();
        self.hand_over();
    }

    pub(super) fn on_rejected(&mut self, from: u64, asked: u64, hint: u64) {
        let Some(peer) = self.hear(from) else { return };
        let is_news = match peer.flow {
            Flow::Replicate => asked <= peer.next,
            Flow::Probe => asked == peer.next,
            Flow::Snapshot => false,
        };
        if is_news && asked > peer.matched {
            peer.flow = Flow::Probe;
            peer.next = hint.clamp(peer.matched, asked - 1);
            peer.in_flight.clear();
            self.probe(from);
        }
    }

    pub(super) fn on_heard(&mut self, from: u64, round: u64) {
        if let Some(peer) = self.hear(from) {
            peer.round = peer.round.max(round);
        }
    }

    fn leave_joint(&mut self) {
        if let [_, voters] = &self.members().configs[..]
            && self.may_change()
        {
            let (configs, nodes) = (vec![voters.clone()], self.members().nodes.clone());
            self.append(Payload::Membership(Arc::new(Membership { configs, nodes })));
        }
    }

    /// Completes a transfer once the whole log is committed, so that all proposers get their
    /// responses.
    fn hand_over(&mut self) {
        let whole = self.log.length();
        if let Some((heir, _)) = self.leading.as_ref().and_then(|leading| leading.transfer)
            && self.commit == whole
            && self.peer(heir).is_some_and(|peer| peer.matched == whole)
        {
            self.send(heir, Body::TimeoutNow);
        }
    }
}
