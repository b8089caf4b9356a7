//! The clients of one running case, and the moves from which its script is made.
//!
//! A script starts operations without waiting for them, and then waits with [`Stage::until`] for a
//! state of the history. Meanwhile the contenders keep trying for the lock.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, names};
use fencepost_nemesis::Handle;
use fencepost_reports::suite::Frame;
use fencepost_workloads::protocol::{Acquire, Answer, Hello, Hold, Mode, Op, Renew};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::cluster::{Cluster, WorkerSpec};
use super::history::Actor::{self, A, A2, B, B2, C, C2, D};
use super::history::{Client, Grant, History};
use super::lock::Lock;
use super::rivals::Seats;
use super::worker::Worker;

/// How long an operation may take on a busy machine, beyond any lease or timeout.
pub(super) const SLACK: Duration = Duration::from_secs(1);

/// The permits of a semaphore. C2 holds one of them throughout a case.
pub(super) const PERMITS: u32 = 2;

/// Follows the name of a case's lock in the names of its other locks.
pub(super) const OTHER: &str = "-other";

/// Why a script did not run to its end.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stop {
    #[error("{0}")]
    NotApplicable(String),
    #[error("{0}")]
    NotReached(String),
}

struct Seat {
    worker: Arc<Worker>,
    client: u32,
    ttl: Option<Duration>,
    /// An operation never returned, so the client cannot be used again.
    stuck: bool,
}

pub(super) struct Stage {
    pub history: Arc<History>,
    pub lock: Lock,
    pub cluster: Arc<Cluster>,
    /// The name of the lock that the script is about.
    pub name: Arc<str>,
    /// The mode in which A acquires it.
    pub mode: Mode,
    /// The process of A, which is the only one that is disturbed.
    pub victim: Arc<Worker>,
    /// Behaviour that is worth knowing, but is not a failure.
    pub notes: Vec<String>,
    /// Checks whose violations are notes in this case, and the note.
    pub waived: Option<(&'static [&'static str], &'static str)>,
    /// When each fault began, and when it was healed, if it was.
    pub faults: Vec<(Instant, Option<Instant>)>,
    /// Keeps a skew of A's clock in place.
    pub skew: Mutex<Option<Box<dyn Handle>>>,
    /// The code that sent the last disturbed request.
    pub sent_from: Vec<Frame>,
    /// Where the trace of a finding starts, in nanoseconds.
    pub trace_from: i64,
    /// The contenders do not try before this time.
    pub contend_from: Instant,
    /// The folder of the workers' logs.
    logs: PathBuf,
    seats: [Option<Seat>; Actor::ALL.len()],
    /// Each with the time of its next attempt.
    contenders: Vec<(Actor, Instant)>,
    /// Every client releases what it holds.
    draining: bool,
    /// The contenders try for the locks that A's process holds in turn.
    turn: usize,
}

impl Stage {
    /// Starts the process of A, whose acquires request `ttl`.
    pub(super) async fn open(
        cluster: &Arc<Cluster>,
        lock: &Lock,
        ttl: Option<Duration>,
        name: &str,
        log: &Path,
    ) -> Result<(Stage, Hello), String> {
        let activity = Arc::new(Notify::new());
        let clients = lock.clients.min(2);
        let spec = WorkerSpec {
            number: A.worker(),
            clients,
            ttl,
            timeout: lock.timeout(),
            log: log.into(),
            activity: activity.clone(),
        };
        let (victim, hello) = cluster.start_worker(spec).await?;
        let mut stage = Stage {
            history: Arc::new(History::new(name.into(), activity)),
            lock: lock.clone(),
            cluster: cluster.clone(),
            name: name.into(),
            mode: Mode::Exclusive,
            waived: None,
            skew: Mutex::default(),
            logs: log.parent().unwrap_or(log).into(),
            victim: victim.clone(),
            notes: Vec::new(),
            faults: Vec::new(),
            sent_from: Vec::new(),
            trace_from: 0,
            contend_from: Instant::now(),
            seats: Default::default(),
            contenders: Vec::new(),
            draining: false,
            turn: 0,
        };
        stage.seat(&[A, A2][..clients as usize], &victim, 0, ttl);
        Ok((stage, hello))
    }

    /// Gives an actor a process of its own, whose acquires request `ttl`.
    pub(super) async fn start_worker(
        &mut self,
        actor: Actor,
        ttl: Option<Duration>,
    ) -> Result<(), String> {
        let spec = WorkerSpec {
            number: actor.worker(),
            clients: 1,
            ttl,
            timeout: self.lock.timeout(),
            log: self.logs.join(format!("worker-{}.log", actor.worker())),
            activity: Arc::default(),
        };
        let (worker, _) = self.cluster.start_worker(spec).await?;
        self.seat(&[actor], &worker, 0, ttl);
        Ok(())
    }

    /// Assigns actors to consecutive clients of their worker.
    fn seat(&mut self, actors: &[Actor], worker: &Arc<Worker>, first: u32, ttl: Option<Duration>) {
        worker.join(&self.history, actors[0].worker());
        for (actor, client) in actors.iter().zip(first..) {
            let worker = worker.clone();
            self.seats[*actor as usize] = Some(Seat {
                worker,
                client,
                ttl,
                stuck: false,
            });
        }
    }

    /// Seats the rivals in their shared processes, unless they have a seat already.
    pub(super) fn seat_rivals(&mut self, seats: &Seats) {
        for (actors, worker) in [[B, B2], [C, C2]].iter().zip(&seats.workers) {
            if self.worker(actors[0]).is_none() {
                let actors = &actors[..seats.clients as usize];
                self.seat(actors, worker, seats.first_client, self.lock.ttl);
            }
        }
    }

    pub(super) fn worker(&self, actor: Actor) -> Option<&Arc<Worker>> {
        self.seats[actor as usize].as_ref().map(|seat| &seat.worker)
    }

    pub(super) fn client(&self, actor: Actor) -> Client {
        self.history.state().client(actor).clone()
    }

    fn is_usable(&self, actor: Actor) -> bool {
        let seat = self.seats[actor as usize].as_ref();
        seat.is_some_and(|seat| !seat.stuck && seat.worker.is_running())
    }

    /// Whether it can be sent an operation.
    pub(super) fn is_idle(&self, actor: Actor) -> bool {
        self.is_usable(actor) && self.history.state().client(actor).call.is_none()
    }

    pub(super) fn holds(&self, actor: Actor) -> bool {
        self.holds_named(actor, &self.name)
    }

    pub(super) fn holds_named(&self, actor: Actor, name: &str) -> bool {
        self.client(actor).grant(name).is_some_and(|g| g.holds)
    }

    /// The names that the clients of A's process hold.
    pub(super) fn held_by_victim(&self) -> Vec<Arc<str>> {
        let clients = [A, A2].map(|actor| self.client(actor));
        let grants = clients.iter().flat_map(|client| client.grants.iter());
        grants
            .filter(|g| g.holds)
            .map(|g| g.hold.key.clone())
            .collect()
    }

    /// The clients that compete with A.
    pub(super) fn rivals(&self) -> &'static [Actor] {
        match self.mode {
            Mode::Semaphore => &[B2, C, B],
            _ => &[C2, B2, C, B],
        }
    }

    pub(super) fn rival_holds(&self) -> bool {
        self.rivals().iter().any(|rival| self.holds(*rival))
    }

    /// Another name of this case.
    pub(super) fn other_name(&self, number: usize) -> Arc<str> {
        format!("{}{OTHER}{number}", self.history.lock).into()
    }

    pub(super) fn leases(&self, factor: f64) -> Duration {
        self.lock.lease.mul_f64(factor)
    }

    /// Starts an operation, unless the client is busy or gone. `op` runs once the client is known
    /// to be idle, so no response can outdate what it reads.
    fn start(&self, actor: Actor, op: impl FnOnce(&Seat) -> Option<Op>) {
        if let Some(seat) = &self.seats[actor as usize]
            && self.is_idle(actor)
            && let Some(op) = op(seat)
        {
            seat.worker.call(&self.history, actor, seat.client, op);
        }
    }

    pub(super) fn acquire(&self, actor: Actor, wait: Duration) {
        self.acquire_named(actor, self.name.clone(), wait);
    }

    /// Only A's process reads, so that its rivals are writers.
    pub(super) fn acquire_named(&self, actor: Actor, key: Arc<str>, wait: Duration) {
        let writes = self.mode == Mode::Shared && actor.worker() != A.worker();
        self.acquire_in(
            actor,
            if writes { Mode::Exclusive } else { self.mode },
            key,
            wait,
        );
    }

    pub(super) fn acquire_in(&self, actor: Actor, mode: Mode, key: Arc<str>, wait: Duration) {
        self.start(actor, |seat| {
            Some(Op::Acquire(Acquire {
                client: seat.client,
                key,
                mode,
                ttl_ms: seat.ttl.map(|ttl| ttl.as_millis() as u64),
                wait_ms: wait.as_millis() as u64,
                permits: (mode == Mode::Semaphore).then_some(PERMITS),
            }))
        });
    }

    /// Starts an operation under the client's last grant.
    pub(super) fn with_grant(&self, actor: Actor, op: impl FnOnce(Hold) -> Op) {
        self.with_grant_of(actor, &self.name, op);
    }

    pub(super) fn with_grant_of(&self, actor: Actor, name: &str, op: impl FnOnce(Hold) -> Op) {
        self.start(actor, |_| {
            Some(op(self.client(actor).grant(name)?.hold.clone()))
        });
    }

    pub(super) fn renew(&self, actor: Actor) {
        let ttl_ms = self.lock.ttl.map(|ttl| ttl.as_millis() as u64);
        self.with_grant(actor, |hold| Op::Renew(Renew { hold, ttl_ms }));
    }

    pub(super) fn release(&self, actor: Actor) {
        self.with_grant(actor, Op::Release);
    }

    /// Cancels the open acquire of A, if it has one.
    pub(super) fn cancel(&self) {
        if let Some(call) = self.client(A).call.filter(|call| call.f == F::Acquire) {
            self.victim.tell(|session| session.cancel(call.id));
        }
    }

    /// Waits until the process of A has read everything that was sent to it so far.
    pub(super) async fn victim_caught_up(&mut self) {
        let since = Instant::now();
        self.until(SLACK, |s| s.victim.has_read(since)).await;
    }

    /// Waits for a client's open operation, and returns its result if it came in time.
    pub(super) async fn returned(&mut self, actor: Actor, limit: Duration) -> Option<Answer> {
        let returned = self.until(limit, |s| s.client(actor).call.is_none()).await;
        self.client(actor)
            .last
            .filter(|_| returned)
            .map(|(_, answer)| answer)
    }

    /// These rivals try for the lock at once, and then at intervals. A rival that gets it keeps it.
    pub(super) fn contend(&mut self, rivals: &[Actor]) {
        self.contenders = rivals
            .iter()
            .map(|rival| (*rival, Instant::now()))
            .collect();
    }

    /// Waits until each contender has tried once more, or holds the lock.
    pub(super) async fn contenders_tried(&mut self, limit: Duration) {
        let since = Instant::now();
        let rivals: Vec<Actor> = self.contenders.iter().map(|(rival, _)| *rival).collect();
        self.contend(&rivals);
        let tried = |s: &Stage, rival: Actor| s.holds(rival) || s.attempted_since(rival, since);
        self.until(limit, |s| rivals.iter().all(|rival| tried(s, *rival)))
            .await;
    }

    fn attempted_since(&self, actor: Actor, since: Instant) -> bool {
        let last = self.client(actor).last;
        last.is_some_and(|(call, _)| call.f == F::Acquire && call.invoked >= since)
    }

    pub(super) async fn sleep(&mut self, time: Duration) {
        self.until(time, |_| false).await;
    }

    /// Waits for a condition. Returns false if the time runs out or a worker fails first.
    pub(super) async fn until(
        &mut self,
        limit: Duration,
        condition: impl Fn(&Stage) -> bool,
    ) -> bool {
        let end = Instant::now() + limit;
        loop {
            if condition(self) {
                return true;
            }
            if Instant::now() >= end || self.history.state().failure.is_some() {
                return false;
            }
            let next = self.drive().map_or(end, |next| next.min(end));
            let _ = tokio::time::timeout_at(next.into(), self.history.changed.notified()).await;
        }
    }

    /// Starts the operations that are due. Returns when the next attempt is due.
    fn drive(&mut self) -> Option<Instant> {
        // A releases last, so that a faulty release shows only in the cases that are about it.
        let rivals_done = !self.draining || self.rivals().iter().all(|r| self.owed(*r).is_none());
        for actor in [A, A2, D].iter().chain(self.rivals()) {
            let is_due = |grant: &Grant| match actor {
                A | A2 => self.draining && rivals_done,
                _ => self.draining || !grant.holds,
            };
            self.start(*actor, |_| {
                Some(Op::Release(self.owed(*actor).filter(is_due)?.hold))
            });
        }
        let (now, interval) = (Instant::now(), self.lock.lease / 8);
        let (mut contenders, mut turn) = (std::mem::take(&mut self.contenders), self.turn);
        // Contenders take turns, unless one blocks. A race between two of them could fail any case
        // by chance, and that case would not point at the bug.
        let is_trying = |rival| {
            let call = self.client(rival).call;
            call.is_some_and(|call| call.f == F::Acquire && call.invoked.elapsed() < 2 * interval)
        };
        contenders.sort_by_key(|(_, next)| *next);
        for (rival, next) in &mut contenders {
            *next = (*next).max(self.contend_from);
            let has_turn = *next <= now && ![B, B2, C, C2].into_iter().any(is_trying);
            if has_turn && self.is_idle(*rival) && self.owed(*rival).is_none() {
                let held = self.held_by_victim();
                turn += 1;
                let name = held.get(turn % held.len().max(1)).unwrap_or(&self.name);
                self.acquire_named(*rival, name.clone(), Duration::ZERO);
                *next = now + interval;
            }
        }
        (self.contenders, self.turn) = (contenders, turn);
        self.contenders
            .iter()
            .map(|(_, next)| *next)
            .filter(|next| *next > now)
            .min()
    }

    /// The first grant that a client has still to release.
    pub(super) fn owed(&self, actor: Actor) -> Option<Grant> {
        self.client(actor)
            .grants
            .iter()
            .find(|g| g.owes_release())
            .cloned()
    }

    /// Lets B and C try for the lock for a while, so that a second holder can show.
    pub(super) async fn observe(&mut self, time: Duration) {
        self.contend(&[B, C]);
        self.sleep(time).await;
        self.contenders_tried(self.leases(0.5)).await;
    }

    /// Has A and its rivals release everything, including grants that they have lost. An operation
    /// that takes too long is recorded as overdue, and its client is not used again.
    pub(super) async fn drain(&mut self) {
        self.contend(&[]);
        self.draining = true;
        let patience = self.lock.timeout() * 3 + self.lock.expiry() + SLACK;
        let is_done = |s: &Stage, actor: Actor| {
            !s.is_usable(actor) || (s.is_idle(actor) && s.owed(actor).is_none())
        };
        let done = |s: &Stage| [A, A2, D].iter().chain(s.rivals()).all(|a| is_done(s, *a));
        // A client with hundreds of locks may need longer for all than for any one.
        let is_progressing = |s: &Stage| {
            let call = s.client(A).call;
            call.is_some_and(|call| call.f == F::Release && call.invoked.elapsed() < SLACK)
        };
        while !self.until(patience, done).await
            && is_progressing(self)
            && self.history.state().failure.is_none()
        {}
        self.draining = false;
        // A worker's failure ends every wait, so the calls of the others have not had their time.
        let was_cut_short = self.history.state().failure.is_some();
        for actor in Actor::ALL {
            self.await_ping(actor).await;
            let Some(call) = self.client(actor).call else {
                continue;
            };
            if let Some(seat) = &mut self.seats[actor as usize] {
                seat.stuck = true;
                let ms = call.invoked.elapsed().as_millis();
                let why = match was_cut_short {
                    true => "the case ended because a worker failed".into(),
                    false => format!("{}no response within {ms} ms", names::OVERDUE),
                };
                seat.worker.abandon(&self.history, actor, why);
            }
        }
    }
}
