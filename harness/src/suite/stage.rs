//! The clients of one running case, and the moves from which its script is made.
//!
//! A script starts operations without waiting for them, and then waits with [`Stage::until`] for a
//! state of the history. Meanwhile the contenders keep trying for the lock.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Refusal, names};
use fencepost_workloads::protocol::{Acquire, Answer, Hello, Hold, Mode, Op, Renew};
use tokio::sync::Notify;

use super::cluster::{Cluster, WorkerSpec};
use super::history::Actor::{self, A, A2, B, B2, C, C2};
use super::history::{Client, History};
use super::lock::Lock;
use super::rivals::Seats;
use super::worker::Worker;

/// How long an operation may take on a busy machine, beyond any lease or timeout.
pub(super) const SLACK: Duration = Duration::from_secs(1);

/// Attempts to release one grant. An application retries a release that failed.
const RELEASES: u32 = 3;

/// How often an acquire that sets a case up is repeated after an error. A client with short
/// timeouts has such errors on a busy machine.
const TAKE_RETRIES: u32 = 2;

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
    /// The process of A, which is the only one that is disturbed.
    pub victim: Arc<Worker>,
    /// Behaviour that is worth knowing, but is not a failure.
    pub notes: Vec<String>,
    /// When each fault was healed, if it was.
    pub faults: Vec<Option<Instant>>,
    /// Where the trace of a finding starts, in nanoseconds.
    pub trace_from: i64,
    /// The contenders do not try before this time.
    pub contend_from: Instant,
    seats: [Option<Seat>; Actor::ALL.len()],
    /// Each with the time of its next attempt.
    contenders: Vec<(Actor, Instant)>,
    /// Every client releases what it holds.
    draining: bool,
    /// When the last rival began to try for the lock.
    finishing: Option<Instant>,
}

impl Stage {
    /// Starts the process of A, whose acquires request `ttl`.
    pub(super) async fn open(
        cluster: &Cluster,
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
            victim: victim.clone(),
            notes: Vec::new(),
            faults: Vec::new(),
            trace_from: 0,
            contend_from: Instant::now(),
            seats: Default::default(),
            contenders: Vec::new(),
            draining: false,
            finishing: None,
        };
        stage.seat(&[A, A2][..clients as usize], &victim, 0, ttl);
        Ok((stage, hello))
    }

    /// Assigns actors to consecutive clients of their worker.
    pub(super) fn seat(
        &mut self,
        actors: &[Actor],
        worker: &Arc<Worker>,
        first: u32,
        ttl: Option<Duration>,
    ) {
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
        self.history.state().client(actor).holds
    }

    pub(super) fn rival_holds(&self) -> bool {
        [B, B2, C, C2].into_iter().any(|rival| self.holds(rival))
    }

    pub(super) fn leases(&self, factor: f64) -> Duration {
        self.lock.lease.mul_f64(factor)
    }

    /// Starts an operation, unless the client is busy or gone.
    fn start(&self, actor: Actor, op: impl FnOnce(&Seat) -> Option<Op>) {
        if let Some(seat) = &self.seats[actor as usize]
            && self.is_idle(actor)
            && let Some(op) = op(seat)
        {
            seat.worker.call(&self.history, actor, seat.client, op);
        }
    }

    pub(super) fn acquire(&self, actor: Actor, wait: Duration) {
        self.acquire_named(actor, self.history.lock.clone(), wait);
    }

    fn acquire_named(&self, actor: Actor, key: Arc<str>, wait: Duration) {
        self.start(actor, |seat| {
            Some(Op::Acquire(Acquire {
                client: seat.client,
                key,
                mode: Mode::Exclusive,
                ttl_ms: seat.ttl.map(|ttl| ttl.as_millis() as u64),
                wait_ms: wait.as_millis() as u64,
                permits: None,
            }))
        });
    }

    /// Starts an operation under the client's last grant.
    pub(super) fn with_grant(&self, actor: Actor, op: impl FnOnce(Hold) -> Op) {
        self.start(actor, |_| self.client(actor).grant.map(op));
    }

    pub(super) fn renew(&self, actor: Actor) {
        let ttl_ms = self.lock.ttl.map(|ttl| ttl.as_millis() as u64);
        self.with_grant(actor, |hold| Op::Renew(Renew { hold, ttl_ms }));
    }

    pub(super) fn release(&self, actor: Actor) {
        self.with_grant(actor, Op::Release);
    }

    /// Releases the lock if the client holds it, and returns whether it did.
    pub(super) async fn release_if_held(&mut self, actor: Actor) -> bool {
        let holds = self.holds(actor);
        if holds {
            self.release(actor);
            self.returned(actor, SLACK).await;
        }
        holds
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

    /// Acquires the lock, which should be free.
    pub(super) async fn take(&mut self, actor: Actor) -> Result<(), Stop> {
        self.take_named(actor, self.history.lock.clone()).await
    }

    async fn take_named(&mut self, actor: Actor, key: Arc<str>) -> Result<(), Stop> {
        let wait = self.leases(2.0);
        let mut retries = TAKE_RETRIES;
        let why = loop {
            self.acquire_named(actor, key.clone(), wait);
            let limit = wait + self.lock.timeout() + SLACK;
            match self.returned(actor, limit).await {
                Some(Answer::Granted(_)) => return Ok(()),
                Some(Answer::Fail(why) | Answer::Info(why)) => {
                    if retries == 0 || Refusal::Busy.is(&why) {
                        break why;
                    }
                }
                _ => break "no response".into(),
            }
            retries -= 1;
            self.sleep(self.leases(0.1)).await;
        };
        Err(Stop::NotReached(format!(
            "{actor} could not acquire a free lock: {why}"
        )))
    }

    /// Has A use another lock once, so that its connections and sessions exist before the case.
    pub(super) async fn warm_up(&mut self) -> Result<(), Stop> {
        self.take_named(A, format!("{}-warmup", self.history.lock).into())
            .await?;
        self.release(A);
        self.returned(A, self.lock.timeout() + SLACK).await;
        self.trace_from = self.history.time(Instant::now());
        Ok(())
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
        let owes = |actor: Actor| {
            let client = self.client(actor);
            client.owes_release && client.releases < RELEASES
        };
        // A releases last, so that a faulty release shows only in the cases that are about it.
        let rivals_done = ![B, B2, C, C2].into_iter().any(owes);
        for actor in Actor::ALL {
            let due = match actor {
                A | A2 => self.draining && rivals_done,
                _ => self.draining || !self.holds(actor),
            };
            if due && owes(actor) {
                self.release(actor);
            }
        }
        let (now, interval) = (Instant::now(), self.lock.lease / 8);
        let mut contenders = std::mem::take(&mut self.contenders);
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
            if has_turn && self.is_idle(*rival) && !self.holds(*rival) {
                self.acquire(*rival, self.contender_wait());
                *next = now + interval;
            }
        }
        self.contenders = contenders;
        self.contenders
            .iter()
            .map(|(_, next)| *next)
            .filter(|next| *next > now)
            .min()
    }

    /// Contenders do not wait, except at the end. Some clients try a lock by waiting for a few
    /// milliseconds, which on a busy machine is too short even for a free lock. The last rival
    /// therefore waits longer with each refusal.
    fn contender_wait(&self) -> Duration {
        let refused_for = self
            .finishing
            .map_or(Duration::ZERO, |since| since.elapsed());
        (refused_for / 2).min(self.leases(0.5))
    }

    /// Lets B and C try for the lock for a while, so that a second holder can show.
    pub(super) async fn observe(&mut self, time: Duration) {
        self.contend(&[B, C]);
        self.sleep(time).await;
        self.contenders_tried(self.leases(0.5)).await;
    }

    /// Has everyone release the lock, and then has a client that took no part acquire it. Returns
    /// whether that succeeded. If not, it tries until the checks can call the lock stuck.
    pub(super) async fn finish(&mut self) -> bool {
        self.contend(&[]);
        self.draining = true;
        self.settle().await;
        let Some(last) = [C2, B2, C, B]
            .into_iter()
            .find(|rival| self.is_idle(*rival))
        else {
            return false;
        };
        self.draining = false;
        self.contend(&[last]);
        self.finishing = Some(Instant::now());
        let due = self.lock.expiry() * 2 + SLACK / 2;
        let deadline = Instant::now() + due;
        let decided = |s: &Stage| s.holds(last) || s.attempted_since(last, deadline);
        self.until(due + self.lock.timeout() + SLACK, decided).await;
        let granted = self.holds(last);
        self.contend(&[]);
        self.draining = true;
        self.settle().await;
        granted
    }

    /// Waits until nothing is held or in progress. An operation that takes too long is recorded as
    /// overdue, and its client is not used again.
    async fn settle(&mut self) {
        let patience = self.lock.timeout() * 3 + self.lock.expiry() + SLACK;
        let is_done = |client: Client| {
            client.call.is_none() && !(client.owes_release && client.releases < RELEASES)
        };
        let done = |s: &Stage| {
            Actor::ALL
                .iter()
                .all(|a| !s.is_usable(*a) || is_done(s.client(*a)))
        };
        self.until(patience, done).await;
        for actor in Actor::ALL {
            let Some(call) = self.client(actor).call else {
                continue;
            };
            if let Some(seat) = &mut self.seats[actor as usize] {
                seat.stuck = true;
                let ms = call.invoked.elapsed().as_millis();
                let why = format!("{}no response within {ms} ms", names::OVERDUE);
                seat.worker.abandon(&self.history, actor, why);
            }
        }
    }
}
