//! Tracks the clients of all workers: which are idle, and what each does next. It does no I/O.

use std::collections::VecDeque;
use std::ops::Index;
use std::sync::Arc;

use fencepost_systems::scenario::Workload;
use fencepost_workloads::protocol::{Answer, Mode, Op};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::api::{Kind, Settings};
use super::arrivals::Arrival;
use super::holders::lock_name;
use super::jobs::Jobs;
use super::slot::{Ask, Job, Next, Role, Slot, Step, Term};

pub(crate) struct Clients {
    cfg: Arc<Settings>,
    slots: Vec<Slot>,
    /// The idle clients of the load, with the one that has been idle longest first.
    idle: VecDeque<usize>,
    jobs: Jobs,
    rng: ChaCha8Rng,
    next_process: u64,
    /// The next value to write to the store. Each value is written only once.
    next_value: i64,
}

impl Index<usize> for Clients {
    type Output = Slot;

    fn index(&self, slot: usize) -> &Slot {
        &self.slots[slot]
    }
}

/// How many times per lease a [`Role::Prober`] tries a lock, and a [`Role::Keeper`] checks its own.
const PROBES_PER_LEASE: u32 = 8;

/// The clients of the load that get lower numbers than a worker's scripted clients.
const FIRST_LOAD_CLIENTS: u32 = 4;

fn held_lock(worker: usize) -> Arc<str> {
    format!("held-{worker}").into()
}

/// All clients of all workers. In each worker, the `[story]` client comes first.
fn slots(cfg: &Settings) -> Vec<Slot> {
    let mut all = Vec::new();
    for worker in 0..cfg.workers {
        let story = cfg.story.as_ref().filter(|s| worker <= s.rivals);
        let mut roles = Vec::from_iter(story.map(|s| (Role::Story, s.lock.clone())));

        // A worker may support fewer clients than it is asked for, and the last ones then stay
        // inactive. The load can spare clients, but a script cannot.
        let scripted = cfg.scripted.get(worker).copied().unwrap_or(0);
        let spare = if scripted > 0 {
            cfg.clients.saturating_sub(FIRST_LOAD_CLIENTS)
        } else {
            0
        };
        let several = |role, count: u32| vec![(role, lock_name(0)); count as usize];
        roles.extend(several(Role::Load, cfg.clients - spare));

        // All keepers have the same client number, so that they spread evenly over the servers if
        // a worker chooses a server by its own number plus the client's.
        if cfg.held {
            let mut held = [Role::Keeper, Role::Prober];
            held.rotate_left(usize::from(cfg.story.is_some() && story.is_none()));
            roles.extend(held.map(|role| (role, held_lock(worker))));
        }
        roles.extend(several(Role::Scripted, scripted));
        roles.extend(several(Role::Load, spare));

        let numbered = (0..).zip(roles);
        all.extend(numbered.map(|(client, (role, lock))| Slot::parked(worker, client, role, lock)));
    }
    for (n, s) in all.iter_mut().enumerate() {
        s.process = n as u64;
    }
    all
}

/// How many clients each worker has.
pub(crate) fn clients_of_each(cfg: &Settings) -> Vec<u32> {
    let mut of_each = vec![0; cfg.workers];
    for slot in slots(cfg) {
        of_each[slot.worker] += 1;
    }
    of_each
}

impl Clients {
    pub(crate) fn new(cfg: Arc<Settings>) -> Self {
        let slots = slots(&cfg);
        Clients {
            next_process: slots.len() as u64,
            slots,
            idle: VecDeque::new(),
            jobs: Jobs::new(cfg.workers * cfg.clients as usize),
            rng: ChaCha8Rng::seed_from_u64(cfg.seed ^ 0x636f_7265),
            next_value: 1,
            cfg,
        }
    }

    /// A history process id that no client has used yet.
    pub(crate) fn next_process(&self) -> u64 {
        self.next_process
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter()
    }

    /// The value that the next write must use.
    pub(crate) fn next_value(&self) -> i64 {
        self.next_value
    }

    /// Makes an idle [`Role::Scripted`] client wait for the response to an operation on `lock`.
    pub(crate) fn occupy(&mut self, slot: usize, lock: Arc<str>) {
        self.slots[slot].key = lock;
        self.slots[slot].step = Step::Scripted;
    }

    /// Whether every client is idle or inactive (parked).
    pub(crate) fn at_rest(&self) -> bool {
        let rests = |s: &Slot| matches!(s.step, Step::Idle | Step::Parked);
        self.slots.iter().all(rests)
    }

    /// Activates the clients of a worker that has started, and returns their indexes. `carries` is
    /// how many clients the worker supports, and any further clients stay inactive.
    pub(crate) fn unpark(&mut self, worker: usize, carries: u32) -> Vec<usize> {
        let parked = |s: &Slot| s.worker == worker && s.client < carries && s.step == Step::Parked;
        let there: Vec<usize> = (0..self.slots.len())
            .filter(|n| parked(&self.slots[*n]))
            .collect();
        for slot in &there {
            self.slots[*slot].step = Step::Idle;
        }
        there
    }

    /// Deactivates the clients of a worker that has exited, and forgets their grants.
    pub(crate) fn park(&mut self, worker: usize) {
        for s in self.slots.iter_mut().filter(|s| s.worker == worker) {
            s.step = Step::Parked;
            s.drop_all();
        }
        let slots = &self.slots;
        self.idle.retain(|s| slots[*s].worker != worker);
    }

    /// Deactivates a client that is stuck in a call, until its worker is restarted.
    pub(crate) fn park_one(&mut self, slot: usize) {
        self.slots[slot].step = Step::Parked;
        self.slots[slot].drop_all();
    }

    /// Queues the idle clients of the background load, and returns the other idle clients.
    pub(crate) fn begin(&mut self) -> Vec<usize> {
        let ready = (0..self.slots.len()).filter(|s| self.slots[*s].step == Step::Idle);
        let (mut load, story): (Vec<usize>, Vec<usize>) =
            ready.partition(|s| self.slots[*s].role == Role::Load);
        // Interleave the workers in the queue, so that a low rate still reaches all of them.
        load.sort_by_key(|s| (self.slots[*s].client, self.slots[*s].worker));
        self.idle = load.into();
        story
    }

    /// Returns an idle client of the load to the queue.
    pub(crate) fn rest(&mut self, slot: usize) {
        self.idle.push_back(slot);
    }

    /// Takes a client that can start a cycle. Clients of a paused worker stay in the queue.
    pub(crate) fn free(&mut self, stopped: impl Fn(usize) -> bool) -> Option<usize> {
        for _ in 0..self.idle.len() {
            let slot = self.idle.pop_front()?;
            if self.slots[slot].step != Step::Idle {
                continue;
            }
            if !stopped(self.slots[slot].worker) {
                return Some(slot);
            }
            self.idle.push_back(slot);
        }
        None
    }

    /// Begins a cycle of the load. It uses the arrival's lock, and more of `locks` if its kind
    /// holds several.
    pub(crate) fn cycle(&mut self, slot: usize, arrival: Arrival, locks: &[Arc<str>]) -> Op {
        let cfg = self.cfg.clone();
        let kind = self.kind(&cfg.kinds);
        let coin = self.rng.random();
        let job = match Job::of(cfg.workload, kind.mode, coin) {
            // A user's store keeps no sets.
            Job::Add if cfg.promised.has_own_store() => Job::Update,
            job => job,
        };
        let work = kind.work.draw(cfg.ttl, &mut self.rng).as_nanos() as i64;
        let offered = match job {
            Job::Once => self.jobs.offer(locks),
            _ => None,
        };
        let mut chosen = vec![offered.unwrap_or(arrival.lock as usize % locks.len())];
        while chosen.len() < kind.holds.min(locks.len()) {
            let other = self.rng.random_range(0..locks.len());
            if !chosen.contains(&other) {
                chosen.push(other);
            }
        }
        if kind.ordered {
            chosen.sort_unstable();
        }
        let s = &mut self.slots[slot];
        s.again = kind.again;
        s.key = locks[chosen[0]].clone();
        let takes = chosen.iter().flat_map(|n| vec![n; kind.takes]);
        s.more = takes.skip(1).map(|n| locks[*n].clone()).collect();
        s.more.reverse();
        let ask = Ask {
            mode: kind.mode,
            ttl_ms: cfg.promised.lease(kind.ttl_ms),
            wait_ms: kind.wait.as_millis() as u64,
            permits: cfg.permits,
        };
        self.acquire(slot, job, work, ask, arrival.at)
    }

    /// Draws the kind of the next cycle. If there is only one kind, no random number is used.
    fn kind<'a>(&mut self, kinds: &'a [Kind]) -> &'a Kind {
        let [rest @ .., last] = kinds else {
            unreachable!("invariant: a load has at least one kind of cycle");
        };
        if rest.is_empty() {
            return last;
        }
        let all: f64 = kinds.iter().map(|k| k.share).sum();
        let mut place = self.rng.random::<f64>() * all;
        let hit = rest.iter().find(|k| {
            place -= k.share;
            place < 0.0
        });
        hit.unwrap_or(last)
    }

    /// Returns the client's last release again, if its kind of cycle repeats it (`Kind::again`).
    /// The client sends it before its next cycle.
    pub(crate) fn again(&mut self, slot: usize, now: i64) -> Option<Op> {
        let s = &mut self.slots[slot];
        let op = if s.again { s.again() } else { None }?;
        s.op_start = now;
        Some(op)
    }

    fn probe_interval(&self) -> i64 {
        (self.cfg.ttl / PROBES_PER_LEASE).as_nanos() as i64
    }

    /// Begins the next cycle of a [`Role::Keeper`] or a [`Role::Prober`]. Neither uses the store.
    fn held_cycle(&mut self, slot: usize, now: i64) -> Op {
        let ttl_ms = self.cfg.ttl.as_millis() as u64;
        let mut ask = Ask {
            ttl_ms: self.cfg.promised.lease(ttl_ms),
            ..Ask::default()
        };
        let mut work = 0;
        if self.slots[slot].role == Role::Keeper {
            ask.wait_ms = ttl_ms / u64::from(PROBES_PER_LEASE);
            work = self.probe_interval();
            self.slots[slot].term = Some(Term::Open);
        } else {
            let (s, workers) = (&mut self.slots[slot], self.cfg.workers);
            s.probes += 1;
            s.key = held_lock((s.worker + 1 + s.probes % (workers - 1).max(1)) % workers);
        }
        self.acquire(slot, Job::Nothing, work, ask, now)
    }

    /// Begins the next cycle of a `[story]` client, a [`Role::Keeper`] or a [`Role::Prober`]. A
    /// `[story]` client may first repeat its last release.
    pub(crate) fn story_cycle(&mut self, slot: usize, now: i64) -> Option<Op> {
        if self.slots[slot].step != Step::Idle {
            return None;
        }
        if matches!(self.slots[slot].role, Role::Keeper | Role::Prober) {
            return Some(self.held_cycle(slot, now));
        }
        let cfg = self.cfg.clone();
        let story = cfg.story.as_ref()?;
        if story.again
            && let Some(op) = self.slots[slot].again()
        {
            return Some(op);
        }
        let work = story.work.draw(cfg.ttl, &mut self.rng).as_nanos() as i64;
        // Named points and stale writes need a register, so these clients update one. If the load
        // never writes, they do not either.
        let job = match (cfg.workload, cfg.mode) {
            (Workload::Lock, _) => Job::Nothing,
            (_, Mode::Shared) => Job::Look,
            _ => Job::Update,
        };
        let ask = Ask {
            mode: cfg.mode,
            ttl_ms: cfg.promised.lease(cfg.ttl.as_millis() as u64),
            wait_ms: story.wait.as_millis() as u64,
            permits: cfg.permits,
        };
        self.slots[slot].more_writes = story.writes.get() - 1;
        self.slots[slot].term = story.election.then_some(Term::Open);
        Some(self.acquire(slot, job, work, ask, now))
    }

    pub(crate) fn are_candidates(&self) -> bool {
        self.cfg.story.as_ref().is_some_and(|story| story.election)
    }

    /// Makes the selected election candidates release their lock instead of doing more work.
    pub(crate) fn end_terms(&mut self, selected: impl Fn(&Slot) -> bool) {
        let candidates = self.slots.iter_mut().filter(|s| s.term.is_some());
        for slot in candidates.filter(|s| selected(s)) {
            slot.term = Some(Term::Over);
        }
    }

    fn acquire(&mut self, slot: usize, job: Job, work: i64, ask: Ask, at: i64) -> Op {
        let s = &mut self.slots[slot];
        (s.job, s.work, s.cycle_start) = (job, work, at);
        s.begin(ask)
    }

    /// The nanoseconds that a `[story]` client, keeper or prober waits before its next cycle.
    pub(crate) fn story_pause(&mut self, slot: usize) -> Option<i64> {
        match self.slots[slot].role {
            Role::Keeper => return Some(self.probe_interval() / 2),
            Role::Prober => return Some(self.probe_interval()),
            Role::Scripted => return None,
            Role::Load | Role::Story => {}
        }
        let cfg = self.cfg.clone();
        let story = cfg.story.as_ref()?;
        let pause = story.pause.draw(cfg.ttl, &mut self.rng).as_nanos() as i64;
        if !story.again {
            return Some(pause);
        }
        // The repeated release comes at a random point in the pause, whose average length does not
        // change.
        Some((pause as f64 * self.rng.random::<f64>()) as i64)
    }

    /// Ends a client's work period. Returns `None` if the client has moved on in the meantime.
    pub(crate) fn worked(&mut self, slot: usize, process: u64) -> Option<Next> {
        let s = &mut self.slots[slot];
        if s.process != process || s.step != Step::Working {
            return None;
        }
        Some(s.worked(self.next_value))
    }

    /// Records that a client sends `op` at time `at`, and marks the value that it writes as used.
    /// The latency counts from the scheduled time if there is one, and otherwise from `at`.
    pub(crate) fn asks(&mut self, slot: usize, op: &Op, at: i64) {
        if matches!(op, Op::Write(_) | Op::Add(_)) {
            self.next_value += 1;
        }
        let slot = &mut self.slots[slot];
        if slot.step == Step::Acquiring && slot.held.is_empty() {
            slot.cycle_sent = at;
        }
        slot.op_start = slot.due(op).unwrap_or(at);
    }

    /// Handles a response. After an unknown outcome, the client continues with a new process id.
    pub(crate) fn answered(&mut self, slot: usize, answer: &Answer) -> Next {
        if let Answer::Info(_) = answer {
            self.renumber(slot);
        }
        let s = &mut self.slots[slot];
        if s.job == Job::Once && matches!(answer, Answer::Value(Some(_)) | Answer::Done) {
            self.jobs.done(&s.key);
        }
        s.answered(answer, self.next_value)
    }

    /// Gives a client a new process id in the history. The id grows by the number of clients, so
    /// that a reader can derive the client from the id.
    pub(crate) fn renumber(&mut self, slot: usize) {
        let clients = self.slots.len() as u64;
        let process = &mut self.slots[slot].process;
        *process += clients;
        self.next_process = self.next_process.max(*process + 1);
    }
}

#[cfg(test)]
#[path = "clients_tests.rs"]
mod tests;
