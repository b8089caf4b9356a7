//! Defines `Raft`, the state of one replica in one Raft group. Whether the replica leads or
//! follows, its caller uses the methods here to pass in messages, elapsed time and completed disk
//! syncs, and to collect what must be sent, written and applied.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::log::Log;
use super::types::{
    Body, Configuration, Entry, LogId, Membership, Message, Payload, SnapshotMeta, Vote, Write,
    length,
};

/// The range of the delay before a pre-vote, in heartbeats, after the leader was last heard.
pub(super) const SILENCE: (f64, f64) = (8.0, 10.0);
/// The same range after a start, a vote, or a pre-vote that produced no leader.
pub(super) const AGAIN: (f64, f64) = (2.0, 4.0);
/// The same range when it is known that there is no leader.
pub(super) const SOON: (f64, f64) = (0.25, 1.25);

/// The I/O that a replica needs its caller to perform.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// Messages to send now, each with its receiver.
    pub messages: Vec<(u64, Message)>,
    /// Writes to make durable. Report their completion with [`Raft::synced`].
    pub writes: Vec<Write>,
    /// Replicas that need the snapshot. Report the result with [`Raft::snapshot_sent`].
    pub snapshots: Vec<u64>,
}

/// How a leader replicates its log to a follower.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    /// Entries are sent as they are appended.
    #[default]
    Replicate,
    /// The leader is finding out how far the logs match.
    Probe,
    /// A snapshot is being sent.
    Snapshot,
}

/// What a leader knows about a member, including itself.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub flow: Flow,
    /// The log length that the member has on disk.
    pub matched: u64,
    /// Index of the next entry to be sent.
    pub next: u64,
    /// The end index of each append in flight.
    pub in_flight: VecDeque<u64>,
    /// The value of `matched` at the last heartbeat, if the member was behind then.
    pub stood_at: Option<u64>,
    /// The commit index that the member was last sent.
    pub told: u64,
    /// The last heartbeat round that it acknowledged.
    pub round: u64,
    pub heard: Option<Duration>,
    /// Whether the last commit was reached without this member.
    pub is_spare: bool,
    /// When it was last sent entries.
    pub sent_at: Duration,
}

/// The state that only a leader has.
#[derive(Debug, Default)]
pub(super) struct Leading {
    pub peers: BTreeMap<u64, Progress>,
    pub since: Duration,
    /// Index of this term's first entry.
    pub first: u64,
    /// The current heartbeat round. Each read starts a new one.
    pub round: u64,
    /// When to send a commit index that could not be piggybacked on entries.
    pub tell_at: Option<Duration>,
    /// Since when the commit index has not advanced, if there are uncommitted entries.
    pub awaited_since: Duration,
    /// When a spare follower gets the entries that were gathered for it.
    pub send_at: Option<Duration>,
    /// The target of a leadership transfer, and the time at which the transfer is abandoned.
    pub transfer: Option<(u64, Duration)>,
}

/// One replica of one group.
#[derive(Debug)]
pub(crate) struct Raft {
    pub(super) id: u64,
    pub(super) heartbeat: Duration,
    /// The size in bytes at which an append takes no more entries.
    pub(super) append_bytes: usize,
    pub(super) vote: Vote,
    pub(super) log: Log,
    pub(super) commit: u64,
    applied: u64,
    /// The leader of this term, if it is another replica, and when it was last heard.
    pub(super) followed: Option<(u64, Duration)>,
    /// The pre-votes granted so far, during a pre-vote. A candidate may start a new pre-vote while
    /// its votes are still arriving.
    pub(super) pre_votes: Option<BTreeSet<u64>>,
    pub(super) votes: Option<BTreeSet<u64>>,
    pub(super) leading: Option<Leading>,
    /// Time for which this replica has run.
    pub(super) now: Duration,
    /// The time of the next heartbeat or pre-vote.
    pub(super) deadline: Duration,
    rng: SmallRng,
    /// The number of writes issued. `durable` counts those that are on disk.
    pub(super) written: u64,
    pub(super) durable: u64,
    /// The value of `written` at the last vote or truncation.
    revised: u64,
    /// Delayed messages, each with the number of writes that must be durable first and its
    /// receiver.
    held: VecDeque<(u64, u64, Message)>,
    pub(super) output: Output,
    pub(super) broken: Option<String>,
}

impl Raft {
    /// Creates a follower from its state on disk. The state machine must be at the log's snapshot.
    pub(crate) fn new(id: u64, log: Log, vote: Vote, heartbeat: Duration, seed: u64) -> Self {
        let mut raft = Raft {
            id,
            heartbeat,
            append_bytes: 256 << 10,
            vote,
            commit: log.covered(),
            applied: log.covered(),
            log,
            followed: None,
            pre_votes: None,
            votes: None,
            leading: None,
            now: Duration::ZERO,
            deadline: Duration::ZERO,
            rng: SmallRng::seed_from_u64(seed),
            written: 0,
            durable: 0,
            revised: 0,
            held: VecDeque::new(),
            output: Output::default(),
            broken: None,
        };
        raft.begin(AGAIN);
        raft
    }

    /// Writes the initial membership, which must be identical on all founding replicas. Returns
    /// false if this replica already has a log or a term.
    pub(crate) fn found(&mut self, voters: BTreeSet<u64>) -> bool {
        let is_new = self.log.length() == 0 && self.vote.term == 0;
        if is_new {
            let (configs, nodes) = (vec![voters.clone()], voters);
            let payload = Payload::Membership(Arc::new(Membership { configs, nodes }));
            let id = LogId { term: 0, index: 0 };
            self.push(Entry { id, payload });
            self.begin(SOON);
        }
        is_new
    }

    fn begin(&mut self, wait: (f64, f64)) {
        match self.members().is_quorum(|id| id == self.id) {
            true => self.campaign(),
            false => self.wait(wait),
        }
    }

    /// Advances the replica's time by at most two heartbeats. A longer gap means that this replica
    /// was paused, which says nothing about the others.
    pub(crate) fn advance(&mut self, elapsed: Duration) {
        self.now += elapsed.min(2 * self.heartbeat);
    }

    /// How long until [`Raft::output`] must be called again if nothing happens. At most one
    /// heartbeat.
    pub(crate) fn idle_for(&self) -> Duration {
        let due = self
            .leading
            .iter()
            .flat_map(|leading| [leading.tell_at, leading.send_at]);
        let next = due.flatten().fold(self.deadline, Duration::min);
        next.saturating_sub(self.now).min(self.heartbeat)
    }

    /// Runs the timers that are due, and returns the I/O to perform.
    ///
    /// # Errors
    /// If this replica's log contradicts what it or others have promised. The error is permanent.
    pub(crate) fn output(&mut self) -> Result<Output, String> {
        if self.now >= self.deadline {
            match self.leading {
                Some(_) => self.beat(),
                None => self.time_out(),
            }
        }
        self.replicate();
        match &self.broken {
            Some(why) => Err(why.clone()),
            None => Ok(std::mem::take(&mut self.output)),
        }
    }

    /// Handles a message from another replica.
    pub(crate) fn step(&mut self, from: u64, Message { term, body }: Message) {
        if !self.is_current(term) {
            if !body.is_answer() {
                self.send(from, Body::Stale);
            }
            return;
        }
        match body {
            Body::PreVote(last) => self.on_pre_vote(from, last),
            Body::PreVoted => self.on_pre_voted(from),
            Body::Vote(last) => self.on_vote(from, last),
            Body::Voted => self.on_voted(from),
            Body::Append {
                prev,
                entries,
                commit,
            } => self.on_append(from, prev, entries, commit),
            Body::Appended(length) => self.on_appended(from, length),
            Body::Rejected { asked, hint } => self.on_rejected(from, asked, hint),
            Body::Heartbeat { round, commit } => self.on_heartbeat(from, round, commit),
            Body::Heard(round) => self.on_heard(from, round),
            Body::TimeoutNow => self.campaign(),
            Body::Stale => {}
        }
    }

    /// Records that the next `count` writes are durable.
    pub(crate) fn synced(&mut self, count: usize) {
        self.durable += count as u64;
        let durable = self.durable;
        while let Some((_, to, message)) = self.held.pop_front_if(|held| held.0 <= durable) {
            self.deliver(to, message);
        }
    }

    /// Returns the next committed entries, up to about `bytes`, and marks them as applied.
    pub(crate) fn take_committed(&mut self, bytes: usize) -> Vec<Entry> {
        let entries = self.log.read(self.applied, self.commit, bytes);
        self.applied += entries.len() as u64;
        entries
    }

    /// Whether a snapshot may be saved now. If not, it may once all current writes are durable.
    /// After a crash, no term or entry on disk may contradict it.
    pub(crate) fn may_save(&self) -> bool {
        self.durable >= self.revised
    }

    /// What a snapshot of the state machine would cover now.
    pub(crate) fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.log.end_of(self.applied),
            configuration: self.log.configuration_of(self.applied).clone(),
        }
    }

    /// Records that a local or [offered](Raft::offer) snapshot is on disk, and purges the log
    /// except for `keep` entries. Returns true if the snapshot is ahead of the state machine, which
    /// must then be replaced by it.
    pub(crate) fn snapshot_saved(&mut self, meta: SnapshotMeta, keep: u64) -> bool {
        let (last, covered) = (meta.last_log_id, length(meta.last_log_id));
        if covered <= self.log.covered() {
            return false;
        }
        let upto = match self.log.has(last) {
            true => self.log.end_of(covered.saturating_sub(keep)),
            false => last,
        };
        self.log.cover(meta);
        if let Some(upto) = upto.filter(|upto| upto.index >= self.log.first()) {
            self.log.purge(upto);
            self.write(Write::Purge(upto));
        }
        let is_ahead = covered > self.applied;
        self.commit = self.commit.max(covered);
        self.applied = self.applied.max(covered);
        is_ahead
    }

    /// This replica's id.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// The current term.
    pub(crate) fn term(&self) -> u64 {
        self.vote.term
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    /// The log length that this replica knows to be committed.
    pub(crate) fn commit(&self) -> u64 {
        self.commit
    }

    /// The log length that has been passed to the state machine.
    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    /// The current leader, or `None` if it has gone silent or has lost its majority.
    pub(crate) fn leader(&self) -> Option<u64> {
        let itself = self.leading.as_ref().map(|_| self.id);
        itself.or(self.followed.map(|(leader, _)| leader))
    }

    /// `Leader`, `Candidate`, `Follower` or `Learner`.
    pub(crate) fn role(&self) -> &'static str {
        match (&self.leading, &self.votes) {
            (Some(_), _) => "Leader",
            (_, Some(_)) => "Candidate",
            _ if self.members().votes(self.id) => "Follower",
            _ => "Learner",
        }
    }

    /// The active membership.
    pub(crate) fn members(&self) -> &Arc<Membership> {
        &self.log.configuration().members
    }

    /// The last membership that is known here to be committed.
    pub(crate) fn committed_configuration(&self) -> &Configuration {
        self.log.configuration_of(self.commit)
    }

    /// Advances to `term` if it is later. Returns false if it is earlier than the current term.
    pub(super) fn is_current(&mut self, term: u64) -> bool {
        if term > self.vote.term {
            self.cast(term, None);
            self.stand_down(AGAIN);
        }
        term == self.vote.term
    }

    /// Becomes a follower with no known leader.
    pub(super) fn stand_down(&mut self, wait: (f64, f64)) {
        (self.leading, self.followed) = (None, None);
        (self.pre_votes, self.votes) = (None, None);
        self.output.snapshots.clear();
        self.wait(wait);
    }

    pub(super) fn wait(&mut self, (from, to): (f64, f64)) {
        self.deadline = self.now + self.heartbeat.mul_f64(self.rng.random_range(from..to));
    }

    pub(super) fn cast(&mut self, term: u64, voted_for: Option<u64>) {
        self.vote = Vote { term, voted_for };
        self.write(Write::Vote(self.vote));
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.log.push(entry.clone());
        self.write(Write::Entry(entry));
    }

    pub(super) fn write(&mut self, write: Write) {
        self.written += 1;
        if matches!(write, Write::Vote(_) | Write::Truncate(_)) {
            self.revised = self.written;
        }
        self.output.writes.push(write);
    }

    /// Sends a message immediately.
    pub(super) fn send(&mut self, to: u64, body: Body) {
        let term = self.vote.term;
        self.deliver(to, Message { term, body });
    }

    /// Sends a message once all current writes are durable.
    pub(super) fn promise(&mut self, to: u64, body: Body) {
        let term = self.vote.term;
        match self.durable == self.written {
            true => self.send(to, body),
            false => self
                .held
                .push_back((self.written, to, Message { term, body })),
        }
    }

    fn deliver(&mut self, to: u64, message: Message) {
        match to == self.id {
            true => self.step(to, message),
            false => self.output.messages.push((to, message)),
        }
    }
}
