//! A seeded random test of five replicas, under conditions much worse than a real network. Any
//! message may be lost, duplicated or reordered, disks lag and lose their tail, and members change
//! at random. Raft's guarantees (figure 3.2 of Ongaro's dissertation) are checked at every step.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;

pub(super) const BEAT: Duration = Duration::from_millis(80);
const NODES: u64 = 5;

enum Sent {
    Message(Message),
    Snapshot(u64, SnapshotMeta),
}

enum Pending {
    Write(Write),
    Save(SnapshotMeta),
    Saved(SnapshotMeta),
}

#[derive(Default)]
struct Disk {
    writes: Vec<Write>,
    snapshot: SnapshotMeta,
    pending: VecDeque<Pending>,
}

pub(super) struct Cluster {
    rng: SmallRng,
    pub rafts: Vec<Raft>,
    disks: Vec<Disk>,
    net: VecDeque<(u64, u64, Sent)>,
    /// The (from, to) links on which all messages are lost.
    pub cut: BTreeSet<(u64, u64)>,
    /// The replicas whose disks are stalled.
    pub stalled: BTreeSet<u64>,
    leaders: BTreeMap<u64, u64>,
    /// The committed entries, each with the term of the first replica that applied it.
    committed: Vec<(Entry, u64)>,
    /// For each read, by term and round, the committed length when it began.
    reads: BTreeMap<(u64, u64), u64>,
    seen: BTreeMap<&'static str, u64>,
}

impl Cluster {
    /// Replicas 0 to 2 vote; the others may be added.
    pub(crate) fn new(seed: u64) -> Self {
        let mut cluster = Cluster {
            rng: SmallRng::seed_from_u64(seed),
            rafts: Vec::new(),
            disks: (0..NODES).map(|_| Disk::default()).collect(),
            net: VecDeque::new(),
            cut: BTreeSet::new(),
            stalled: BTreeSet::new(),
            leaders: BTreeMap::new(),
            committed: Vec::new(),
            reads: BTreeMap::new(),
            seen: BTreeMap::new(),
        };
        cluster.rafts = (0..NODES).map(|id| cluster.start(id)).collect();
        cluster
    }

    fn start(&mut self, id: u64) -> Raft {
        let disk = &mut self.disks[id as usize];
        disk.pending.clear();
        let (log, vote) = Log::recover(disk.writes.clone(), disk.snapshot.clone()).unwrap();
        let mut raft = Raft::new(id, log, vote, BEAT, self.rng.random());
        raft.append_bytes = self.rng.random_range(1..24);
        if id < 3 {
            raft.found([0, 1, 2].into());
        }
        raft
    }

    pub(crate) fn raft(&mut self, id: u64) -> &mut Raft {
        &mut self.rafts[id as usize]
    }

    /// The leader with the highest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leaders = self.rafts.iter().filter(|raft| raft.leading.is_some());
        leaders.max_by_key(|raft| raft.term()).map(Raft::id)
    }

    fn turn(&mut self, id: u64) {
        let (raft, disk) = (&mut self.rafts[id as usize], &mut self.disks[id as usize]);
        let (output, term) = (raft.output().unwrap(), raft.term());
        disk.pending
            .extend(output.writes.into_iter().map(Pending::Write));
        for (to, message) in output.messages {
            self.net.push_back((id, to, Sent::Message(message)));
        }
        for to in output.snapshots {
            self.net
                .push_back((id, to, Sent::Snapshot(term, disk.snapshot.clone())));
        }
        for entry in raft.take_committed(usize::MAX) {
            let index = entry.id.index as usize;
            if index == self.committed.len() {
                self.committed.push((entry.clone(), term));
            }
            assert_eq!(self.committed[index].0, entry, "state machine safety");
        }
        if raft.leading.is_some() {
            assert_eq!(
                *self.leaders.entry(term).or_insert(id),
                id,
                "election safety"
            );
            let earlier = self.committed.iter().rfind(|(_, by)| *by <= term);
            assert!(
                raft.log.has(earlier.map(|(entry, _)| entry.id)),
                "leader completeness"
            );
            for (_, before) in self
                .reads
                .extract_if((term, 0)..=(term, raft.confirmed()), |_, _| true)
            {
                assert!(raft.commit() >= before, "a stale read");
                *self.seen.entry("reads").or_default() += 1;
            }
        }
    }

    fn deliver(&mut self, at: usize, lost: bool) {
        let Some((from, to, sent)) = self.net.remove(at) else {
            return;
        };
        let arrives = !lost && !self.cut.contains(&(from, to));
        match sent {
            Sent::Message(message) if arrives => self.raft(to).step(from, message),
            Sent::Message(_) => {}
            Sent::Snapshot(term, meta) => {
                let covered = arrives.then_some(length(meta.last_log_id));
                if arrives && self.raft(to).offer(from, term, &meta) {
                    self.save(to, meta);
                }
                self.raft(from).snapshot_sent(to, term, covered);
            }
        }
        self.turn(to);
    }

    fn save(&mut self, id: u64, meta: SnapshotMeta) {
        self.turn(id);
        let mut covered = self.committed[..length(meta.last_log_id) as usize].iter();
        let said = covered.rfind(|(entry, _)| matches!(entry.payload, Payload::Membership(_)));
        assert_eq!(meta.configuration.at, said.map(|(entry, _)| entry.id));
        let may_save = self.raft(id).may_save();
        let pending = &mut self.disks[id as usize].pending;
        pending.insert(
            if may_save { 0 } else { pending.len() },
            Pending::Save(meta),
        );
    }

    /// Makes one more write durable. Returns false if none is pending.
    fn sync(&mut self, id: u64) -> bool {
        let (raft, disk) = (&mut self.rafts[id as usize], &mut self.disks[id as usize]);
        match disk.pending.pop_front_if(|_| !self.stalled.contains(&id)) {
            None => return false,
            Some(Pending::Write(write)) => {
                disk.writes.push(write);
                raft.synced(1);
            }
            Some(Pending::Save(meta)) => {
                if meta.last_log_id > disk.snapshot.last_log_id {
                    disk.snapshot = meta.clone();
                }
                disk.pending.push_front(Pending::Saved(meta));
            }
            Some(Pending::Saved(meta)) => {
                let installed = raft.snapshot_saved(meta, self.rng.random_range(0..3));
                *self.seen.entry("snapshots installed").or_default() += u64::from(installed);
            }
        }
        self.turn(id);
        true
    }

    /// Runs for this many heartbeats. Messages and syncs take at most a tenth of a heartbeat.
    pub(crate) fn run(&mut self, beats: u32) {
        for id in (0..10 * beats).flat_map(|_| 0..NODES) {
            self.raft(id).advance(BEAT / 10);
            self.turn(id);
            while self.sync(id) {}
            (0..self.net.len()).for_each(|_| self.deliver(0, false));
        }
    }

    fn some(&mut self) -> BTreeSet<u64> {
        (0..NODES).filter(|_| self.rng.random()).collect()
    }

    fn act(&mut self, kind: u32, id: u64) {
        let (other, any) = (self.rng.random_range(0..NODES), self.rng.random::<u64>());
        let at = any as usize % self.net.len().max(1);
        match kind {
            0 => *self.raft(id) = self.start(id),
            1 => self.deliver(at, true),
            2 => {
                if let Some((from, to, Sent::Message(message))) = self.net.get(at) {
                    self.net
                        .push_back((*from, *to, Sent::Message(message.clone())));
                }
            }
            3 => {
                let side = self.some();
                let all = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
                self.cut = all
                    .filter(|(from, to)| side.contains(from) != side.contains(to))
                    .collect();
            }
            4 => self.stalled = [id].into(),
            // Safety must not depend on the pre-vote.
            5 if self.raft(id).members().votes(id) => self.raft(id).campaign(),
            6 => self.raft(id).hung_up(other),
            7 => drop(self.raft(id).transfer(other)),
            8 => {
                let meta = self.raft(id).snapshot_meta();
                self.save(id, meta);
            }
            9..=11 => {
                let (voters, nodes) = (self.some(), self.some());
                let changes = self.raft(id).change(voters, nodes);
                *self.seen.entry("changes").or_default() += u64::from(changes);
            }
            12..=15 => {
                if let Some(round) = self.raft(id).read() {
                    let term = self.raft(id).term();
                    self.reads
                        .insert((term, round), self.committed.len() as u64);
                }
            }
            16..=23 => drop(self.raft(id).propose(Blob(any.to_le_bytes().into()))),
            24..=39 => self.raft(id).advance(BEAT),
            40..=89 => drop(self.sync(id)),
            90..=119 => self.deliver(at, false),
            _ => self.deliver(0, false),
        }
        self.turn(id);
    }

    /// Injects random faults, omitting some kinds depending on the seed. After healing, all members
    /// must apply one more entry.
    fn suffer(&mut self) {
        let spared: Vec<u32> = (0..12).filter(|_| self.rng.random_ratio(1, 3)).collect();
        let calm = self.rng.random_range(1..6);
        for _ in 0..6_000 {
            let (kind, id) = (
                self.rng.random_range(0..200),
                self.rng.random_range(0..NODES),
            );
            if !spared.contains(&kind) && (kind > 7 || self.rng.random_ratio(1, calm)) {
                self.act(kind, id);
            }
        }
        self.cut.clear();
        self.stalled.clear();
        self.run(50);
        let leader = self.leader().expect("a leader after the faults");
        let last = self.raft(leader).propose(Blob([].into())).unwrap();
        self.run(5);
        let members = self.raft(leader).members().clone();
        assert_eq!(members.configs.len(), 1);
        for id in &members.nodes {
            assert_eq!(self.raft(*id).applied(), last.index + 1, "replica {id}");
        }
        self.seen.insert("leaders", self.leaders.len() as u64);
        self.seen.insert("commits", self.committed.len() as u64);
    }
}

#[test]
fn the_guarantees_hold_whatever_happens() {
    let seeds = fencepost_testkit::cases(100);
    let mut total = BTreeMap::new();
    for seed in 0..seeds {
        let run = std::panic::catch_unwind(|| {
            let mut cluster = Cluster::new(seed);
            cluster.suffer();
            cluster.seen
        });
        for (what, count) in run.unwrap_or_else(|_| panic!("seed {seed}")) {
            *total.entry(what).or_insert(0) += count;
        }
    }
    println!("{seeds} seeds: {total:?}");
    assert!(
        total.len() == 5 && total.values().all(|count| *count > seeds / 2),
        "{total:?}"
    );
}
