//! Turns client requests into Raft log entries. Each node runs one task for each Raft group, the
//! *driver*, which proposes the requests in batches.
//!
//! Keepalives and reads need no entry, but a majority must confirm that this node still leads. One
//! confirmation serves many such requests. On the leader, the driver also runs the timers, and
//! proposes an entry when a session, a wait or a lock-delay runs out. A lock-delay is the time for
//! which a failed holder's lock is withheld from other clients.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::applier::Applied;
use super::timers::Timers;
use super::{Answer, Batch, Cmd, ReplyTo, Shared};
use crate::host;
use crate::machine::{Op, SessionId};

/// The most operations in one log entry.
const BATCH: usize = 1024;
/// The most entries that are proposed but not yet applied.
const IN_FLIGHT: usize = 4;
/// A timer that fires this late means that the process was stalled.
const STALL: Duration = Duration::from_millis(60);
const TICK: Duration = Duration::from_millis(20);
/// How long requests that only join a queue may wait to be batched with one that has an effect. A
/// handoff then takes one entry instead of two.
const LINGER: Duration = Duration::from_millis(1);
/// How long keepalives wait for others, so that thousands per second share a heartbeat round. A
/// lease still counts from the keepalive's receipt.
const GATHER: Duration = Duration::from_millis(20);

/// Why a proposal failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProposeError {
    /// The proposal was rejected and has no effect.
    NotLeader(Option<u64>),
    /// The proposal may still be committed.
    Unknown(&'static str),
}

type Job<T> = Pin<Box<dyn Future<Output = T> + Send>>;
/// A batch's sequence number, its number of operations, and its result.
type Proposed = (u64, usize, Result<(), ProposeError>);

/// The replication layer, which appends batches to the log and reports who leads.
pub(crate) trait Backend: Send + Sync + 'static {
    /// Proposes a batch, and resolves once it is applied on this node.
    fn propose(&self, batch: Batch) -> Job<Result<(), ProposeError>>;
    /// Confirms this node's leadership with a heartbeat round that starts now.
    fn confirm(&self) -> Job<Result<(), ProposeError>>;
    /// Watches the term in which this node leads, which is `None` while it does not.
    fn leading(&self) -> watch::Receiver<Option<u64>>;
    /// The current leader, if it is another node.
    fn leader(&self) -> Option<u64>;
}

enum Asked {
    Keepalive(SessionId, ReplyTo),
    Read(ReplyTo),
}

/// The driver's state.
pub(crate) struct Driver<B> {
    backend: Arc<B>,
    shared: Arc<Shared>,
    group: u32,
    node: u64,
    boot: u64,
    sequence: u64,
    leading: Option<u64>,
    /// Set once this node's own `Lead` entry was applied.
    timers: Option<(u64, Timers)>,
    announced: Option<u64>,
    /// Requests that came after this node began to lead and before its `Lead` entry was applied.
    early: Vec<Cmd>,
    /// The timer operations in flight, by batch. A leader without a majority rejects proposals for
    /// a while but may remain the leader, so rejected ones move to `again` to be proposed again.
    demanded: BTreeMap<u64, Vec<Op>>,
    again: Vec<Op>,
    queue: Vec<(Op, ReplyTo)>,
    /// The time until which everything in the queue may wait.
    linger: Option<Instant>,
    proposals: FuturesUnordered<Job<Proposed>>,
    /// The number of operations in `proposals`.
    on_the_way: usize,
    /// Whether the last entry had more than the two operations of a handoff. If not, yielding to
    /// collect more only costs time.
    is_crowded: bool,
    asked: Vec<Asked>,
    /// When the round for `asked` starts, unless a request arrives that cannot wait.
    gathering: Option<Instant>,
    round: Option<Job<Result<(), ProposeError>>>,
    in_round: Vec<Asked>,
}

impl<B: Backend> Driver<B> {
    /// Creates a driver, which does nothing until it is run.
    pub(crate) fn new(
        backend: Arc<B>,
        shared: Arc<Shared>,
        group: u32,
        node: u64,
        boot: u64,
    ) -> Self {
        Driver {
            backend,
            shared,
            group,
            node,
            boot,
            sequence: 0,
            leading: None,
            timers: None,
            announced: None,
            early: Vec::new(),
            demanded: BTreeMap::new(),
            again: Vec::new(),
            queue: Vec::new(),
            linger: None,
            proposals: FuturesUnordered::new(),
            on_the_way: 0,
            is_crowded: false,
            asked: Vec::new(),
            gathering: None,
            round: None,
            in_round: Vec::new(),
        }
    }

    /// Runs until the group's handles are dropped.
    pub(crate) async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Cmd>,
        mut applied: mpsc::UnboundedReceiver<Applied>,
    ) {
        let mut leading = self.backend.leading();
        leading.mark_changed();
        let mut commands = Vec::with_capacity(BATCH);
        let mut tick = host::now() + TICK;
        let (mut set_to, mut rang) = (tick, false);
        let mut alarm = pin!(host::sleep_until(set_to));
        loop {
            let wake = self.next_wake(tick);
            // Keep an alarm that is too early. Resetting it costs more than a spurious wake-up.
            if std::mem::take(&mut rang) || wake < set_to {
                set_to = wake;
                alarm.set(host::sleep_until(wake));
            }
            let has_room = self.queue.len() < 16 * BATCH;
            tokio::select! {
                biased;
                changed = leading.changed() => {
                    if changed.is_err() { return; }
                    let now = *leading.borrow_and_update();
                    self.change_role(now);
                }
                Some(event) = applied.recv() => self.heard(event),
                Some((sequence, count, result)) = self.proposals.next(), if !self.proposals.is_empty() => {
                    self.on_the_way -= count;
                    let demanded = self.demanded.remove(&sequence);
                    if let Err(error) = result {
                        self.again.extend(demanded.into_iter().flatten());
                        self.failed(sequence, error);
                    }
                }
                result = poll_round(&mut self.round), if self.round.is_some() => self.round_over(result),
                () = alarm.as_mut() => {
                    let now = host::now();
                    self.time_passed(now, now.saturating_duration_since(set_to));
                    (tick, rang) = (now + TICK, true);
                }
                count = inbox.recv_many(&mut commands, BATCH), if has_room => {
                    if count == 0 { return; }
                    // Under load, yield so that requests from other sockets join the same entry.
                    if self.is_crowded { tokio::task::yield_now().await; }
                    while commands.len() < BATCH && let Ok(cmd) = inbox.try_recv() {
                        commands.push(cmd);
                    }
                    for cmd in commands.drain(..) { self.command(cmd); }
                }
            }
            self.propose_queued();
            self.begin_round();
        }
    }

    /// The time at which something is next due, but no later than `tick`.
    fn next_wake(&self, tick: Instant) -> Instant {
        let timers = self.timers.as_ref();
        let due = timers.and_then(|(_, timers)| timers.next());
        let gathered = self.gathering.filter(|_| self.round.is_none());
        let all = due.into_iter().chain(self.linger).chain(gathered);
        all.fold(tick, Instant::min)
    }

    fn change_role(&mut self, leading: Option<u64>) {
        let was = std::mem::replace(&mut self.leading, leading);
        if was != leading {
            self.timers = None;
            self.demanded.clear();
            self.again.clear();
            if was.is_some() {
                self.refuse_all();
                self.shared.hub().deposed();
            }
        }
        if let Some(term) = leading
            && self.announced != Some(term)
        {
            self.announced = Some(term);
            self.enqueue(Op::Lead { term }, ReplyTo::Nobody);
        }
    }

    fn refuse_all(&mut self) {
        let leader = self.backend.leader();
        for (_, to) in self.queue.drain(..) {
            to.send(Answer::NotLeader { leader });
        }
        for asked in self.asked.drain(..).chain(self.in_round.drain(..)) {
            asked.to().send(Answer::NotLeader { leader });
        }
        (self.round, self.gathering) = (None, None);
        for cmd in self.early.drain(..) {
            cmd.to().send(Answer::NotLeader { leader });
        }
    }

    fn heard(&mut self, event: Applied) {
        match event {
            Applied::Effects(effects) => {
                if let Some((_, timers)) = &mut self.timers {
                    timers.effects(&effects, host::now());
                }
            }
            Applied::Led(term) if self.leading == Some(term) => {
                let timers = Timers::of(&self.shared.machine(), host::now());
                self.timers = Some((term, timers));
                tracing::info!(
                    group = self.group,
                    term,
                    "leading; every session starts a full TTL"
                );
                for cmd in std::mem::take(&mut self.early) {
                    self.command(cmd);
                }
            }
            Applied::Led(_) => {}
        }
    }

    fn command(&mut self, cmd: Cmd) {
        let Some((_, timers)) = &mut self.timers else {
            if self.leading.is_some() && self.early.len() < BATCH {
                self.early.push(cmd);
                return;
            }
            cmd.to().send(Answer::NotLeader {
                leader: self.backend.leader(),
            });
            return;
        };
        match cmd {
            Cmd::Propose { op, to } => self.enqueue(op, to),
            Cmd::Confirm { to } => {
                self.gathering = None;
                self.asked.push(Asked::Read(to));
            }
            Cmd::Keepalive { session, to } => {
                // Even "no such session" must wait for the round, because a deposed leader's state
                // may be stale.
                let now = host::now();
                timers.prolong(session, now);
                if self.asked.is_empty() {
                    self.gathering = Some(now + GATHER);
                }
                self.asked.push(Asked::Keepalive(session, to));
            }
        }
    }

    fn time_passed(&mut self, now: Instant, late: Duration) {
        let Some((term, timers)) = &mut self.timers else {
            self.change_role(self.leading);
            return;
        };
        if late > STALL {
            timers.lengthen(late);
        }
        let due = timers.due(now, *term);
        let due: Vec<Op> = self.again.drain(..).chain(due).collect();
        for op in due {
            self.enqueue(op, ReplyTo::Nobody);
        }
    }

    fn enqueue(&mut self, op: Op, to: ReplyTo) {
        let can_wait = (self.queue.is_empty() || self.linger.is_some())
            && matches!(&op, Op::Acquire(ask) if self.shared.machine().would_queue(ask, self.on_the_way));
        if can_wait {
            self.linger.get_or_insert_with(|| host::now() + LINGER);
        } else {
            self.linger = None;
        }
        self.queue.push((op, to));
    }

    fn propose_queued(&mut self) {
        if self.linger.is_some_and(|until| host::now() < until) {
            return;
        }
        self.linger = None;
        while !self.queue.is_empty() && self.proposals.len() < IN_FLIGHT && self.worth_an_entry() {
            let rest = self.queue.split_off(self.queue.len().min(BATCH));
            let (ops, to): (Vec<Op>, Vec<ReplyTo>) =
                std::mem::replace(&mut self.queue, rest).into_iter().unzip();
            self.sequence += 1;
            let sequence = self.sequence;
            let demanded: Vec<Op> = ops
                .iter()
                .filter(|op| op.is_demanded_by_time())
                .cloned()
                .collect();
            if !demanded.is_empty() {
                self.demanded.insert(sequence, demanded);
            }
            let batch = Batch {
                origin: self.node,
                boot: self.boot,
                sequence,
                at_ms: host::wall_ms(),
                ops,
            };
            self.shared.hub().proposed(sequence, &batch.ops, to);
            let count = batch.ops.len();
            self.on_the_way += count;
            self.is_crowded = count > 2;
            let proposal = self.backend.propose(batch);
            self.proposals
                .push(Box::pin(async move { (sequence, count, proposal.await) }));
        }
    }

    /// Whether the queue is large enough to propose while other entries are in flight. A small
    /// queue waits and grows.
    fn worth_an_entry(&self) -> bool {
        self.queue.len() * 2 >= self.on_the_way
    }

    fn failed(&mut self, sequence: u64, error: ProposeError) {
        let callers = self.shared.hub().take(sequence);
        for to in callers {
            to.send(match error {
                ProposeError::NotLeader(leader) => Answer::NotLeader { leader },
                ProposeError::Unknown(why) => Answer::Unknown(why),
            });
        }
        // A lost Lead entry must be proposed again, or this leader would never serve. Leave that to
        // the next tick, because a stopping replica rejects every proposal immediately.
        if self.timers.is_none() && self.announced == self.leading {
            self.announced = None;
        }
    }

    /// Starts a heartbeat round if none is running. Requests that arrive during a round wait for
    /// the next, which starts after them.
    fn begin_round(&mut self) {
        let gathers = self.gathering.is_some_and(|until| host::now() < until);
        if self.round.is_none() && !self.asked.is_empty() && !gathers {
            self.gathering = None;
            self.in_round = std::mem::take(&mut self.asked);
            self.round = Some(self.backend.confirm());
        }
    }

    fn round_over(&mut self, result: Result<(), ProposeError>) {
        self.round = None;
        let term = self.timers.as_ref().map(|(term, _)| *term);
        for asked in std::mem::take(&mut self.in_round) {
            let answer = match (&asked, result, term) {
                (_, Err(_), _) | (_, _, None) => Answer::NotLeader {
                    leader: self.backend.leader(),
                },
                (Asked::Read(_), Ok(()), _) => Answer::Confirmed,
                (Asked::Keepalive(session, _), Ok(()), Some(epoch)) => {
                    self.still_alive(*session, epoch)
                }
            };
            asked.to().send(answer);
        }
    }

    fn still_alive(&self, session: SessionId, epoch: u64) -> Answer {
        let ttl = self
            .timers
            .as_ref()
            .and_then(|(_, timers)| timers.alive(session));
        ttl.map_or(Answer::NoSession, |ttl_ms| Answer::Alive { ttl_ms, epoch })
    }
}

impl Asked {
    fn to(self) -> ReplyTo {
        match self {
            Asked::Keepalive(_, to) | Asked::Read(to) => to,
        }
    }
}

async fn poll_round(round: &mut Option<Job<Result<(), ProposeError>>>) -> Result<(), ProposeError> {
    match round {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}
