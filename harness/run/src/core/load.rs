//! Drives the load of a run: gives each lock cycle (acquire, work, release) to an idle client when
//! it is due, and chooses the client's next operation after each response. It does no I/O, and
//! returns what must be sent, recorded or passed to the fault schedule.

use std::sync::Arc;

use fencepost_history::Event;
use fencepost_nemesis::schedule::{Cue, CueKind};
use fencepost_testbed::record::events;
use fencepost_workloads::protocol::{Answer, BEFORE_STORE_WRITE, Op, OpName, WorkerEvent};

use super::api::Settings;
use super::arrivals::Arrivals;
use super::clients::Clients;
use super::figures::Figures;
use super::holders::Holders;
use super::slot::{Next, Role};
use super::timers::Timers;

/// How long a client's pause is prolonged at a time during a silence, in nanoseconds.
const SILENT_PAUSE: i64 = 50_000_000;

/// The reason for a client's timer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    Work,
    /// The pause between two cycles of a `[story]` client, a keeper or a prober.
    Pause,
}

pub(crate) struct Load {
    cfg: Arc<Settings>,
    pub clients: Clients,
    pub figures: Figures,
    pub holders: Arc<Holders>,
    /// Whether a situation keeps new cycles from beginning.
    pub is_silent: bool,
    arrivals: Arrivals,
    /// When the load took its current rate.
    rate_since: i64,
    /// Each timer has its client's index and process id. It is ignored if that id has changed.
    waits: Timers<(Wait, usize, u64)>,
}

impl Load {
    pub(crate) fn new(cfg: Arc<Settings>, holders: Arc<Holders>) -> Self {
        Load {
            arrivals: Arrivals::new(cfg.rate, cfg.locks, cfg.seed),
            clients: Clients::new(cfg.clone()),
            figures: Figures::new(cfg.takes_turns),
            cfg,
            holders,
            is_silent: false,
            rate_since: 0,
            waits: Timers::default(),
        }
    }

    pub(crate) fn begin(&mut self, rate: f64, now: i64) {
        self.set_rate(rate, now);
        for slot in self.clients.begin() {
            self.rest(slot, now);
        }
    }

    /// Starts the arrivals again at this rate. The cycles that wait for a client are dropped.
    pub(crate) fn set_rate(&mut self, rate: f64, now: i64) {
        self.arrivals = Arrivals::new(rate, self.cfg.locks, self.cfg.seed);
        self.arrivals.start(now);
        self.rate_since = now;
    }

    /// Ends the warm-up, whose cycles count in no figure. The load goes on at `rate`.
    pub(crate) fn warmed_up(&mut self, rate: f64, now: i64) {
        self.set_rate(rate, now);
        self.figures = Figures::new(self.cfg.takes_turns);
        self.figures.lowered_rate = (rate < self.cfg.rate).then_some(rate);
    }

    /// The number of due cycles that wait for a client.
    pub(crate) fn backlog(&self) -> usize {
        self.arrivals.backlog()
    }

    /// Stops scheduling new cycles, and makes elected leaders release their lock.
    pub(crate) fn stop(&mut self) {
        self.is_silent = false;
        self.arrivals.stop();
        self.clients.end_terms(|_| true);
    }

    /// Ends the load. The cycles in progress still finish.
    pub(crate) fn end(&mut self, now: i64) {
        self.figures.load_ns = now - self.rate_since;
        self.figures.due = self.arrivals.due();
        self.figures.between_faults.end(now);
        self.stop();

        // The audit has decided every deadline, so the remaining work would only delay the result.
        if self.cfg.audited {
            self.waits.expire_all(now);
        }
    }

    /// When the next cycle is due, or when the next client's timer expires if that is earlier.
    pub(crate) fn next(&self) -> Option<i64> {
        self.waits
            .next()
            .into_iter()
            .chain(self.arrivals.next())
            .min()
    }

    /// Gives the oldest due cycle to an idle client whose worker is not paused.
    pub(crate) fn arrive(
        &mut self,
        now: i64,
        stopped: impl Fn(usize) -> bool,
    ) -> Option<(usize, Op)> {
        if !self.arrivals.come(now) {
            return None;
        }
        if self.is_silent {
            self.arrivals.skip();
            return None;
        }
        let slot = self.clients.free(stopped)?;
        let op = match self.clients.again(slot, now) {
            Some(again) => again,
            None => self
                .clients
                .cycle(slot, self.arrivals.take()?, self.holders.locks()),
        };
        Some((slot, op))
    }

    /// The next client whose timer has expired, and its next operation.
    pub(crate) fn wake(&mut self, now: i64, under_load: bool) -> Option<(usize, Op)> {
        while let Some((wait, slot, process)) = self.waits.pop_due(now) {
            let op = match wait {
                Wait::Work => {
                    let next = self.clients.worked(slot, process);
                    next.and_then(|next| self.proceed(slot, next, now))
                }
                Wait::Pause if self.is_silent => {
                    self.waits.set(now + SILENT_PAUSE, (wait, slot, process));
                    None
                }
                Wait::Pause if under_load && self.clients[slot].process == process => {
                    self.clients.story_cycle(slot, now)
                }
                Wait::Pause => None,
            };
            if let Some(op) = op {
                return Some((slot, op));
            }
        }
        None
    }

    /// Handles the invocation of a client's operation, which was recorded at `at`.
    pub(crate) fn invoked(&mut self, slot: usize, op: &Op, at: i64) -> Option<Cue> {
        self.clients.asks(slot, op, at);
        self.figures.requests += 1;
        let s = &self.clients[slot];
        matches!(op, Op::Acquire(_)).then(|| {
            if s.role.is_counted() {
                self.holders.waits(&s.key, s.worker as u32);
            }
            self.cue(CueKind::Acquire, slot)
        })
    }

    /// Handles the completion of a client's operation, which was recorded at `at`.
    pub(crate) fn completed(
        &mut self,
        slot: usize,
        op: OpName,
        answer: &Answer,
        at: i64,
    ) -> (Next, Option<Cue>) {
        let s = &self.clients[slot];
        let (worker, key) = (s.worker as u32, s.key.clone());
        let is_counted = s.role.is_counted();
        if is_counted {
            self.figures.answered(op, answer, at - s.op_start);
        }
        match op {
            _ if !is_counted => {}
            OpName::Acquire => {
                self.figures.busy += u64::from(matches!(answer, Answer::Fail(_)));
                self.holders
                    .answered(&key, worker, matches!(answer, Answer::Granted(_)));
            }
            OpName::Release => self.holders.leaves(&key, worker),
            _ => {}
        }
        let of_load = s.role == Role::Load;
        let next = self.clients.answered(slot, answer);
        let has_every_lock =
            matches!(answer, Answer::Granted(_)) && !matches!(next, Next::Ask(Op::Acquire(_)));
        self.figures.granted += u64::from(of_load && has_every_lock);
        let cue = cue_kind(op, answer).map(|kind| {
            let owner = match answer {
                Answer::Granted(g) => Some(g.owner.clone()),
                _ => self.clients[slot].owner(),
            };
            Cue::new(kind, worker, Some(key)).owner(owner)
        });
        (next, cue)
    }

    /// Advances a client. Returns its next operation, if it sends one immediately.
    pub(crate) fn proceed(&mut self, slot: usize, next: Next, now: i64) -> Option<Op> {
        let s = &self.clients[slot];
        match next {
            Next::Ask(op) => return Some(op),
            Next::Work => self.waits.set(now + s.work, (Wait::Work, slot, s.process)),
            Next::Over { whole } => {
                if s.role == Role::Load {
                    self.figures.count_cycle(s.outcome, s.cycle_sent, now);
                    if whole {
                        self.figures.cycled(now - s.cycle_start);
                    }
                }
                self.rest(slot, now);
            }
            Next::Rest => self.rest(slot, now),
        }
        None
    }

    /// Makes a client wait for its next cycle.
    fn rest(&mut self, slot: usize, now: i64) {
        let s = &self.clients[slot];
        let wait = (Wait::Pause, slot, s.process);
        if s.role == Role::Load {
            self.clients.rest(slot);
        } else if let Some(pause) = self.clients.story_pause(slot) {
            self.waits.set(now + pause, wait);
        }
    }

    /// Activates up to `carries` clients of a worker that has started. If the load has already
    /// `begun`, they get new process ids.
    pub(crate) fn revive(&mut self, worker: usize, carries: u32, begun: bool, now: i64) {
        for slot in self.clients.unpark(worker, carries) {
            if begun {
                self.clients.renumber(slot);
                self.rest(slot, now);
            }
        }
    }

    /// Gives up on a client's operation, and returns its completion with an unknown outcome.
    pub(crate) fn give_up(&mut self, slot: usize, op: OpName, why: &str) -> Option<Event> {
        let s = &self.clients[slot];
        let event = events::unknown(s.process, events::operation(op)?, &s.key, why);
        if op == OpName::Acquire {
            self.holders.answered(&s.key, s.worker as u32, false);
        }
        self.figures.answered(op, &Answer::Info(why.into()), 0);
        self.clients.renumber(slot);
        Some(event)
    }

    /// Handles a worker's report that it has renewed or lost a grant.
    pub(crate) fn grant_event(&mut self, worker: usize, said: &WorkerEvent) -> Option<Cue> {
        let cue = |kind, key: &Arc<str>, owner: &Arc<str>| {
            Some(Cue::new(kind, worker as u32, Some(key.clone())).owner(Some(owner.clone())))
        };
        match said {
            WorkerEvent::Lost { key, owner, .. } => {
                self.holders.leaves(key, worker as u32);
                self.clients.end_terms(|s| {
                    s.worker == worker && s.key == *key && s.owner().as_ref() == Some(owner)
                });
                cue(CueKind::Lost, key, owner)
            }
            WorkerEvent::Renew { key, owner, ok, .. } if *ok == Some(true) => {
                cue(CueKind::Renew, key, owner)
            }
            _ => None,
        }
    }

    /// Handles a worker's report that an operation is queued, or has reached a named point.
    pub(crate) fn client_event(&self, slot: usize, said: WorkerEvent) -> Option<Cue> {
        match said {
            WorkerEvent::Queued { .. } => Some(self.cue(CueKind::Queued, slot)),
            WorkerEvent::Point { name, id } => {
                Some(self.cue(CueKind::Point, slot).at_point(name, id))
            }
            _ => None,
        }
    }

    /// The history event for a client that resumes after stopping at a named pause point.
    pub(crate) fn let_go(&self, name: &Arc<str>, slot: usize) -> Event {
        let s = &self.clients[slot];
        events::point(name, &s.key, &BEFORE_STORE_WRITE.into(), s.process, true)
    }

    /// Builds a cue, which reports a client's action to the fault schedule to trigger faults.
    fn cue(&self, kind: CueKind, slot: usize) -> Cue {
        let s = &self.clients[slot];
        Cue::new(kind, s.worker as u32, Some(s.key.clone())).owner(s.owner())
    }
}

/// The kind of event (cue) that a successful response reports to the fault schedule, if any.
fn cue_kind(op: OpName, answer: &Answer) -> Option<CueKind> {
    if matches!(answer, Answer::Fail(_) | Answer::Info(_)) {
        return None;
    }
    Some(match op {
        OpName::Acquire => CueKind::Grant,
        OpName::Renew => CueKind::Renew,
        OpName::Read => CueKind::Read,
        OpName::Write | OpName::Add => CueKind::Write,
        OpName::Release => CueKind::Release,
        OpName::Init | OpName::Begin | OpName::Ping | OpName::Close => return None,
    })
}
