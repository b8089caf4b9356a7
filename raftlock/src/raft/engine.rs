//! The task that runs Raft for one group on one node, and does the I/O for the algorithm in
//! `consensus/`. Each pass of its loop takes pending input, sends messages, queues log writes,
//! applies committed entries and responds. A pass never blocks, and slow work such as snapshots
//! runs in the background.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::links::Links;
use super::records;
use super::replica::{Ends, Input, Outcome, Replica};
use super::snapshot::{Snapshot, SnapshotFile};
use crate::consensus::{Blob, Entry, LogId, Payload, SnapshotMeta, Write, length};
use crate::flaw::{self, Flaw};
use crate::group::{Applier, Batch, ProposeError, Shared};
use crate::host;
use crate::machine::Machine;
use crate::wal::{Flusher, Job, RESTORE};

/// The maximum number of inputs, and of entry bytes applied, in one pass of the loop. Heartbeats
/// must keep flowing while a replica catches up on a long log.
const INPUTS: usize = 256;
const APPLY: usize = 128 << 10;
/// The minimum interval at which a follower applies entries. Grants wait for a follower's disk but
/// not for its state machine, and applying in batches is cheaper.
const REST: Duration = Duration::from_millis(10);
/// How often the engine checks whether to compact the log.
const HOUSE: Duration = Duration::from_millis(250);

/// The components of one group on one node.
pub(super) struct Parts {
    pub group: u32,
    pub replica: Replica,
    pub ends: Ends,
    pub shared: Arc<Shared>,
    pub applier: Applier,
    pub file: SnapshotFile,
    pub flusher: Flusher,
    /// The log size in bytes that triggers a snapshot.
    pub snapshot_bytes: usize,
    /// How many entries to keep even though a snapshot covers them.
    pub keep_entries: u64,
}

/// A snapshot that has been saved. One received from the leader comes with its state machine and a
/// channel to the task that waits for it.
type Saved = (SnapshotMeta, Option<(Machine, oneshot::Sender<()>)>);

pub(super) struct Engine {
    parts: Parts,
    links: Links,
    /// Proposals from this node that are not yet applied, in log order.
    proposals: VecDeque<(LogId, Batch, Outcome)>,
    /// Pending reads, each with its term and its leadership confirmation round.
    reads: VecDeque<(u64, u64, oneshot::Sender<u64>)>,
    /// The last confirmed round and the commit position at that time. It is kept until that
    /// position is applied.
    confirmed: Option<(u64, u64)>,
    /// The earliest time at which a follower may apply entries again.
    rested: Instant,
    wants_snapshot: bool,
    /// Closed once the rewritten log entries are durable. This keeps rewrites from piling up on a
    /// stalled disk.
    rewriting: oneshot::Sender<()>,
    saving: JoinSet<io::Result<Saved>>,
    chores: JoinSet<io::Result<()>>,
}

impl Engine {
    pub(crate) fn new(parts: Parts, links: Links) -> Self {
        Engine {
            parts,
            links,
            proposals: VecDeque::new(),
            reads: VecDeque::new(),
            confirmed: None,
            rested: host::now(),
            wants_snapshot: false,
            rewriting: oneshot::channel().0,
            saving: JoinSet::new(),
            chores: JoinSet::new(),
        }
    }

    /// Runs until it receives `Input::Stop`.
    ///
    /// # Errors
    /// Fails if the group cannot continue.
    pub(crate) async fn run(mut self) -> io::Result<()> {
        let ended = self.turns().await;
        self.parts.ends.leading.send_replace(None);
        // Wait for snapshot writes, so that nothing uses the directory after this returns.
        while self.saving.join_next().await.is_some() {}
        ended
    }

    async fn turns(&mut self) -> io::Result<()> {
        let mut inputs = Vec::new();
        let mut before = host::now();
        let (mut set_to, mut house) = (before, before + HOUSE);
        let mut alarm = pin!(host::sleep_until(set_to));
        loop {
            let mut rang = false;
            tokio::select! {
                biased;
                Some(saved) = self.saving.join_next(), if !self.saving.is_empty() => self.saved(saved??),
                Some(sent) = self.chores.join_next(), if !self.chores.is_empty() => sent??,
                _ = self.parts.ends.inputs.recv_many(&mut inputs, INPUTS) => {}
                () = &mut alarm => rang = true,
            }
            let now = host::now();
            self.parts
                .replica
                .raft()
                .advance(now.saturating_duration_since(before));
            before = now;
            for input in inputs.drain(..) {
                match input {
                    Input::Stop => return self.carry_out(),
                    input => self.take(input)?,
                }
            }
            let more_at = self.apply(now)?;
            self.carry_out()?;
            self.answer();
            if now >= house || self.wants_snapshot {
                house = now + HOUSE;
                self.keep_house()?;
            }
            // Leave a timer that would fire too early. Resetting it costs more than an idle pass of
            // the loop.
            let idle = self.parts.replica.raft().idle_for();
            let wake = more_at.unwrap_or(house).min(house).min(now + idle);
            let wake = wake.max(now + Duration::from_millis(1));
            if rang || wake < set_to {
                set_to = wake;
                alarm.set(host::sleep_until(wake));
            }
            if more_at == Some(now) {
                self.parts.replica.tell(Input::Look);
                tokio::task::yield_now().await;
            }
        }
    }

    fn take(&mut self, input: Input) -> io::Result<()> {
        let replica = &self.parts.replica;
        match input {
            Input::Message(from, message) => replica.raft().step(from, message),
            Input::HungUp(peer) => replica.raft().hung_up(peer),
            Input::Synced(count) => replica.raft().synced(count.map_err(io::Error::other)?),
            Input::Propose(batch, outcome) => {
                let mut bytes = Vec::with_capacity(64 * (batch.ops.len() + 1));
                postcard::to_extend(&batch, &mut bytes).map_err(io::Error::other)?;
                match replica.raft().propose(Blob(bytes.into())) {
                    Ok(id) => self.proposals.push_back((id, batch, outcome)),
                    Err(leader) => _ = outcome.send(Err(ProposeError::NotLeader(leader))),
                }
            }
            Input::Read(to) => {
                let mut raft = replica.raft();
                self.reads
                    .extend(raft.read().map(|round| (raft.term(), round, to)));
            }
            Input::Install {
                from,
                term,
                snapshot,
                done,
            } => {
                if replica.raft().offer(from, term, &snapshot.meta) {
                    tracing::info!(group = self.parts.group, from, "received a snapshot");
                    self.save(move |file| {
                        let Snapshot { meta, snapshot } = snapshot;
                        let machine = Machine::from_bytes(&snapshot).map_err(io::Error::other)?;
                        file.save(&meta, &snapshot)?;
                        Ok((meta, Some((machine, done))))
                    })?;
                }
            }
            Input::TakeSnapshot => self.wants_snapshot = true,
            Input::Look | Input::Stop => {}
        }
        Ok(())
    }

    /// Performs the sends and writes that Raft has requested.
    fn carry_out(&mut self) -> io::Result<()> {
        let (output, term) = {
            let mut raft = self.parts.replica.raft();
            (raft.output(), raft.term())
        };
        let output = output.map_err(|why| io::Error::other(format!("{why}; {RESTORE}")))?;
        for (to, message) in output.messages {
            self.links.send(to, self.parts.group, message);
        }
        if !output.writes.is_empty() {
            let (replica, count) = (self.parts.replica.clone(), output.writes.len());
            self.write(&output.writes, move |done| {
                replica.tell(Input::Synced(done.map(|()| count)))
            })?;
        }
        for to in output.snapshots {
            let (file, replica) = (self.parts.file.clone(), self.parts.replica.clone());
            let (link, group) = (self.links.to(to), self.parts.group);
            self.chores.spawn(host::scoped(async move {
                let snapshot = file.beside(|file| file.load()).await?;
                let snapshot = snapshot.ok_or_else(|| {
                    io::Error::other(format!("its snapshot is missing; {RESTORE}"))
                })?;
                let covered = length(snapshot.meta.last_log_id);
                let sent = link.send_snapshot(group, term, snapshot).await;
                replica.act(|raft| raft.snapshot_sent(to, term, sent.map(|()| covered)));
                Ok(())
            }));
        }
        Ok(())
    }

    /// Writes the records as one frame, so that a crash leaves either all of them or none.
    fn write(
        &self,
        writes: &[Write],
        done: impl FnOnce(Result<(), String>) + Send + 'static,
    ) -> io::Result<()> {
        let id = self.parts.replica.raft().id();
        let records: Result<_, _> = writes
            .iter()
            .filter(|write| !(flaw::active(Flaw::ForgetVote) && matches!(write, Write::Vote(_))))
            .map(|write| records::encode(id, self.parts.group, write))
            .collect();
        let (records, done) = (records.map_err(io::Error::other)?, Box::new(done));
        self.parts.flusher.submit(Job { records, done });
        Ok(())
    }

    /// Applies committed entries. If some remain, returns the time at which to continue.
    fn apply(&mut self, now: Instant) -> io::Result<Option<Instant>> {
        let (entries, applied, commit) = {
            let mut raft = self.parts.replica.raft();
            let follows = raft.leader() != Some(raft.id()) && self.proposals.is_empty();
            if follows && now < self.rested && raft.applied() < raft.commit() {
                return Ok(Some(self.rested));
            }
            (raft.take_committed(APPLY), raft.applied(), raft.commit())
        };
        if !entries.is_empty() && applied == commit {
            self.rested = now + REST;
        }
        for Entry { id, payload } in entries {
            if let Some((_, batch, outcome)) = self.proposals.pop_front_if(|own| own.0 == id) {
                self.parts.applier.apply(id.index, &batch);
                let _ = outcome.send(Ok(()));
            } else if let Payload::Command(command) = payload {
                let batch = postcard::from_bytes(&command.0);
                let batch = batch.map_err(|error| records::undecodable(id.index, &error))?;
                self.parts.applier.apply(id.index, &batch);
            }
        }
        let told = &self.parts.ends.applied;
        told.send_if_modified(|told| std::mem::replace(told, applied) != applied);
        Ok((applied < commit).then_some(now))
    }

    /// Publishes the leadership state and responds to reads. Requests from an earlier term are
    /// dropped, which their callers see as a closed channel.
    fn answer(&mut self) {
        let raft = self.parts.replica.raft();
        let leading = (raft.leader() == Some(raft.id())).then(|| raft.term());
        let told = &self.parts.ends.leading;
        if told.send_if_modified(|told| std::mem::replace(told, leading) != leading) {
            self.confirmed = None;
        }
        self.proposals.retain(|(id, ..)| Some(id.term) == leading);
        self.reads.retain(|(term, ..)| Some(*term) == leading);
        while let Some((_, first, _)) = self.reads.front()
            && *first <= raft.confirmed()
        {
            self.confirmed
                .get_or_insert((raft.confirmed(), raft.commit()));
            let Some((round, commit)) = self
                .confirmed
                .take_if(|(_, commit)| *commit <= raft.applied())
            else {
                return;
            };
            while let Some((.., to)) = self.reads.pop_front_if(|read| read.1 <= round) {
                let _ = to.send(commit - 1);
            }
        }
    }

    /// Compacts the log. It takes a snapshot if the group's log is large.
    ///
    /// The group may also be keeping an old segment of the node's log from being deleted. It then
    /// takes a snapshot if that frees a lot, and otherwise rewrites its few remaining entries.
    fn keep_house(&mut self) -> io::Result<()> {
        let Parts {
            group,
            snapshot_bytes,
            keep_entries,
            ..
        } = self.parts;
        let size = self.parts.flusher.stats().log.clone();
        let (bytes, unpurged, is_new, sends) = {
            let raft = self.parts.replica.raft();
            let (log, applied) = (raft.log(), raft.applied());
            (
                log.bytes(),
                applied - log.first(),
                applied > log.covered(),
                raft.sends_snapshot(),
            )
        };
        size.need(group, bytes as u64);
        if !self.saving.is_empty() {
            return Ok(());
        }
        // A follower that is receiving the last snapshot will need the entries after it.
        let limit = snapshot_bytes.saturating_mul(if sends { 4 } else { 1 });
        let mut snapshot = std::mem::take(&mut self.wants_snapshot) || bytes > limit;
        if size.must_let_go(group) && !flaw::active(Flaw::KeepOldSegments) {
            // A snapshot keeps the latest entries. Without these conditions, a quiet group would
            // take snapshots repeatedly and free only an entry or two each time.
            if is_new && unpurged > 2 * keep_entries && bytes > snapshot_bytes / 8 {
                snapshot = true;
            } else if self.rewriting.is_closed() {
                let writes = self.parts.replica.raft().log().rewritten();
                let entries = writes
                    .iter()
                    .filter(|write| matches!(write, Write::Entry(_)));
                size.add_rewritten(entries.count() as u64);
                let (rewriting, pending) = oneshot::channel();
                self.rewriting = rewriting;
                self.write(&writes, |_| drop(pending))?;
            }
        }
        if !snapshot || !is_new {
            return Ok(());
        }
        let meta = self.parts.replica.raft().snapshot_meta();
        let machine = self.parts.shared.machine().clone();
        self.save(move |file| {
            let bytes = machine.to_bytes().map_err(io::Error::other)?;
            // Drop the clone early, because it holds old copies of every shard that has changed.
            drop(machine);
            file.save(&meta, &bytes)?;
            Ok((meta, None))
        })
    }

    /// Saves a snapshot as soon as Raft allows it.
    fn save(
        &mut self,
        save: impl FnOnce(&SnapshotFile) -> io::Result<Saved> + Send + 'static,
    ) -> io::Result<()> {
        self.carry_out()?;
        let (tx, durable) = oneshot::channel();
        let may_save = self.parts.replica.raft().may_save();
        match may_save {
            true => drop(tx.send(Ok(()))),
            false => self.write(&[], move |done| drop(tx.send(done)))?,
        }
        let file = self.parts.file.clone();
        self.saving.spawn(host::scoped(async move {
            durable
                .await
                .map_err(io::Error::other)?
                .map_err(io::Error::other)?;
            file.beside(save).await
        }));
        Ok(())
    }

    fn saved(&mut self, (meta, received): Saved) {
        let is_ahead = self
            .parts
            .replica
            .raft()
            .snapshot_saved(meta, self.parts.keep_entries);
        let Some((mut machine, _done)) = received else {
            return;
        };
        if is_ahead {
            std::mem::swap(&mut *self.parts.shared.machine(), &mut machine);
        }
        let freed = self.parts.file.clone().beside(move |_| {
            drop(machine);
            Ok(())
        });
        self.chores.spawn(host::scoped(freed));
    }
}
