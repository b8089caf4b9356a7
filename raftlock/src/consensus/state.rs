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

/// Times until a pre-vote, from and to, in heartbeats. After the leader was last heard:
pub(super) const SILENCE: (f64, f64) = (8.0, 10.0);
/// After a start, a vote, or a pre-vote that brought no leader:
pub(super) const AGAIN: (f64, f64) = (2.0, 4.0);
/// Where there is known to be no leader:
pub(super) const SOON: (f64, f64) = (0.25, 1.25);

/// What is to be done for a replica.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// To be sent now, with their receivers.
    pub messages: Vec<(u64, Message)>,
    /// To be made durable; [`Raft::synced`] is told of it.
    pub writes: Vec<Write>,
    /// Replicas that need the snapshot; [`Raft::snapshot_sent`] is told what came of it.
    pub snapshots: Vec<u64>,
}

/// How a leader brings a follower's log to its own.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    /// Entries go as they come.
    #[default]
    Replicate,
    /// It asks how far the logs agree.
    Probe,
    /// The snapshot is on its way.
    Snapshot,
}

/// What a leader knows of a member, itself too.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub flow: Flow,
    /// The length that it has on disk.
    pub matched: u64,
    /// Index of the next entry to be sent.
    pub next: u64,
    /// Where the appends end that are on their way.
    pub in_flight: VecDeque<u64>,
    /// `matched` at the last heartbeat, if it lacked anything then.
    pub stood_at: Option<u64>,
    /// The commit that it was told.
    pub told: u64,
    /// The last round that it answered.
    pub round: u64,
    pub heard: Option<Duration>,
    /// The last commit did without it.
    pub is_spare: bool,
    /// When it was last sent entries.
    pub sent_at: Duration,
}

/// What only a leader has.
#[derive(Debug, Default)]
pub(super) struct Leading {
    pub peers: BTreeMap<u64, Progress>,
    pub since: Duration,
    /// Index of this term's first entry.
    pub first: u64,
    /// Of heartbeats; a read begins a new one.
    pub round: u64,
    /// When followers are told of a commit that no entries took along.
    pub tell_at: Option<Duration>,
    /// Since when the commit has stood still, where there are entries beyond it.
    pub awaited_since: Duration,
    /// When a spare follower gets the entries that were gathered for it.
    pub send_at: Option<Duration>,
    /// Who is to lead instead, and when that is given up.
    pub transfer: Option<(u64, Duration)>,
}

/// One replica of one group.
#[derive(Debug)]
pub(crate) struct Raft {
    pub(super) id: u64,
    pub(super) heartbeat: Duration,
    /// Bytes of entries after which an append takes no more.
    pub(super) append_bytes: usize,
    pub(super) vote: Vote,
    pub(super) log: Log,
    pub(super) commit: u64,
    applied: u64,
    /// Another that leads in this term, and when it was last heard.
    pub(super) followed: Option<(u64, Duration)>,
    /// Granted so far, while it asks. A candidate asks again while its votes may still come.
    pub(super) pre_votes: Option<BTreeSet<u64>>,
    pub(super) votes: Option<BTreeSet<u64>>,
    pub(super) leading: Option<Leading>,
    /// Time for which this replica has run.
    pub(super) now: Duration,
    /// Of the next heartbeat or pre-vote.
    pub(super) deadline: Duration,
    rng: SmallRng,
    /// Counts of writes.
    pub(super) written: u64,
    pub(super) durable: u64,
    /// The count at the last vote or truncation.
    revised: u64,
    /// Messages and their receivers, each after the count of writes that it waits for.
    held: VecDeque<(u64, u64, Message)>,
    pub(super) output: Output,
    pub(super) broken: Option<String>,
}

impl Raft {
    /// A follower with what it has on disk; the machine is that of the log's snapshot.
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

    /// Writes the first membership, which all who form a group must do alike. False where it has a
    /// log or a term already.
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

    /// Time has passed. Of a long while only two heartbeats count: this replica stood still, and
    /// says nothing about others.
    pub(crate) fn advance(&mut self, elapsed: Duration) {
        self.now += elapsed.min(2 * self.heartbeat);
    }

    /// How long until [`Raft::output`] is wanted again if nothing happens; a heartbeat at most.
    pub(crate) fn idle_for(&self) -> Duration {
        let due = self
            .leading
            .iter()
            .flat_map(|leading| [leading.tell_at, leading.send_at]);
        let next = due.flatten().fold(self.deadline, Duration::min);
        next.saturating_sub(self.now).min(self.heartbeat)
    }

    /// Does what is due, and gives what is to be done.
    ///
    /// # Errors
    /// A sentence, for good, where this replica's log is not what it or others promised.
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

    /// Takes a message.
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

    /// The next `count` writes are durable.
    pub(crate) fn synced(&mut self, count: usize) {
        self.durable += count as u64;
        let durable = self.durable;
        while let Some((_, to, message)) = self.held.pop_front_if(|held| held.0 <= durable) {
            self.deliver(to, message);
        }
    }

    /// The next committed entries, until they are `bytes` large. They count as applied.
    pub(crate) fn take_committed(&mut self, bytes: usize) -> Vec<Entry> {
        let entries = self.log.read(self.applied, self.commit, bytes);
        self.applied += entries.len() as u64;
        entries
    }

    /// May a snapshot be saved now? Otherwise once all writes so far are durable: after a crash, no
    /// term and no entry on disk may contradict it.
    pub(crate) fn may_save(&self) -> bool {
        self.durable >= self.revised
    }

    /// What a snapshot of the machine would cover now.
    pub(crate) fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.log.end_of(self.applied),
            configuration: self.log.configuration_of(self.applied).clone(),
        }
    }

    /// A snapshot is on disk, made here or [offered](Raft::offer): the log is purged, but for
    /// `keep` entries. True where it goes further than the machine, which must then be replaced
    /// by it.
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

    /// This replica.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// The current term.
    pub(crate) fn term(&self) -> u64 {
        self.vote.term
    }

    /// The log.
    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    /// The length that is known here to be committed.
    pub(crate) fn commit(&self) -> u64 {
        self.commit
    }

    /// The length that was given to the machine.
    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    /// Who leads, unless it has gone silent, or hears no majority.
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

    /// The membership in force.
    pub(crate) fn members(&self) -> &Arc<Membership> {
        &self.log.configuration().members
    }

    /// The last membership that is known here to be committed.
    pub(crate) fn committed_configuration(&self) -> &Configuration {
        self.log.configuration_of(self.commit)
    }

    /// Goes on to a later term; false for an earlier one.
    pub(super) fn is_current(&mut self, term: u64) -> bool {
        if term > self.vote.term {
            self.cast(term, None);
            self.stand_down(AGAIN);
        }
        term == self.vote.term
    }

    /// It is a follower of nobody.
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

    /// Sends at once.
    pub(super) fn send(&mut self, to: u64, body: Body) {
        let term = self.vote.term;
        self.deliver(to, Message { term, body });
    }

    /// Sends once all writes so far are durable.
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
