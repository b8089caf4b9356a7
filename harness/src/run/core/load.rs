//! The load: cycles begin, operations are recorded and asked, answers are recorded and lead on.

use fencepost_history::Refusal;
use fencepost_nemesis::schedule::{Cue, CueKind};
use fencepost_workloads::protocol::{Answer, Op, OpName};

use super::phases::Phase;
use super::slot::{Next, Role};
use super::state::State;
use super::timers::Timer;
use crate::record::Stamp;
use crate::run::events;
use crate::worker::Asked;

impl State {
    /// Begins with the cycles of the load.
    pub(crate) fn begin_load(&mut self, now: i64) {
        self.arrivals.start(now);
        for slot in self.clients.begin() {
            self.story_later(slot);
        }
    }

    /// Gives what is due to free clients, the oldest first.
    pub(crate) fn arrive(&mut self, now: i64) {
        while self.arrivals.come(now) {
            let workers = &self.workers;
            let Some(slot) = self.clients.free(|w| workers.is_stopped(w)) else {
                return;
            };
            let op = match self.clients.again(slot, now) {
                Some(again) => Some(again),
                None => {
                    let locks = self.holders.locks();
                    let arrival = self.arrivals.take();
                    arrival.map(|a| self.clients.cycle(slot, a, locks))
                }
            };
            if let Some(op) = op {
                self.ask(slot, op);
            }
        }
    }

    /// A client's time has come: its work is done, or its pause between two cycles of the story.
    pub(crate) fn go_on(&mut self, timer: Timer) {
        let now = self.recording.now();
        match timer {
            Timer::Worked { slot, process } => {
                if let Some(next) = self.clients.worked(slot, process) {
                    self.proceed(slot, next);
                }
            }
            Timer::Again { slot, process } => {
                let due = self.clients[slot].process == process && self.phases.under_load();
                if due && let Some(op) = self.clients.story_cycle(slot, now) {
                    self.ask(slot, op);
                }
            }
            _ => {}
        }
    }

    fn story_later(&mut self, slot: usize) {
        if let Some(pause) = self.clients.story_pause() {
            let process = self.clients[slot].process;
            let at = self.recording.now() + pause;
            self.timers.set(at, Timer::Again { slot, process });
        }
    }

    /// Records and stages an operation of a client.
    fn ask(&mut self, slot: usize, mut op: Op) {
        let s = &self.clients[slot];
        let (worker, process, key) = (s.worker, s.process, s.key.clone());
        if self.phases.now() == Phase::Load {
            let now = self
                .phases
                .since_load(self.recording.now())
                .unwrap_or_default();
            self.schedule
                .stop_at_point(worker as u32, &key, &mut op, now);
        }
        let due = self.clients[slot].due(&op);
        let Some(draft) = events::invocation(worker, process, &op, due) else {
            return;
        };
        let event = self.record(draft);
        self.clients.asks(slot, &op, event.time);
        self.figures.requests += 1;
        let name = op.name();
        if name == OpName::Acquire {
            self.workers.asks_for_lock(worker);
            self.holders.waits(&key, worker as u32);
            self.cue_of(CueKind::Acquire, slot);
        }
        let asked = Asked {
            op: name,
            slot: Some(slot),
            stamp: Stamp {
                index: event.index,
                time: event.time,
            },
            budget: self.cfg.patience(),
        };
        if !self.workers.ask(worker, op, asked) {
            self.answered(slot, name, &Answer::Info("its worker is gone".into()), None);
        }
    }

    /// Records a completion and lets the client go on.
    pub(crate) fn answered(
        &mut self,
        slot: usize,
        op: OpName,
        answer: &Answer,
        after: Option<Stamp>,
    ) {
        let Some(f) = events::operation(op) else { return };
        let s = &self.clients[slot];
        let (worker, key, since) = (s.worker, s.key.clone(), s.op_start);
        let draft = events::completion(s.process, f, &key, answer, after);
        let event = self.record(draft);
        self.figures.answered(op, answer, event.time - since);
        match op {
            OpName::Acquire => {
                let granted = matches!(answer, Answer::Granted(_));
                if served(answer) {
                    self.workers.served(worker, granted);
                }
                self.figures.busy += u64::from(matches!(answer, Answer::Fail(_)));
                self.holders.answered(&key, worker as u32, granted);
            }
            OpName::Release => self.holders.leaves(&key, worker as u32),
            _ => {}
        }
        let next = self.clients.answered(slot, answer);
        if let Some(kind) = cue_kind(op, answer) {
            let owner = match answer {
                Answer::Granted(g) => Some(g.owner.clone()),
                _ => self.clients[slot].owner(),
            };
            self.cue(Cue::new(kind, worker as u32, Some(key)).owner(owner));
        }
        self.proceed(slot, next);
    }

    fn proceed(&mut self, slot: usize, next: Next) {
        match next {
            Next::Ask(op) => self.ask(slot, op),
            Next::Work => {
                let (work, process) = (self.clients[slot].work, self.clients[slot].process);
                let at = self.recording.now() + work;
                self.timers.set(at, Timer::Worked { slot, process });
            }
            Next::Over { whole } => {
                let s = &self.clients[slot];
                if s.role == Role::Load {
                    self.figures.ended += 1;
                    if whole {
                        self.figures.cycled(self.recording.now() - s.cycle_start);
                    }
                }
                self.rest(slot);
            }
            Next::Rest => self.rest(slot),
        }
    }

    /// A client waits for its next cycle.
    fn rest(&mut self, slot: usize) {
        match self.clients[slot].role {
            Role::Load => self.clients.rest(slot),
            Role::Story => self.story_later(slot),
        }
    }

    /// A worker is there: its clients can work. Those of one that was started again go on under new
    /// process ids.
    pub(crate) fn revive(&mut self, worker: usize, carries: u32) {
        for slot in self.clients.unpark(worker, carries) {
            if self.phases.now() >= Phase::Load {
                self.clients.renumber(slot);
                self.rest(slot);
            }
        }
    }

    /// The outcome of a client's operation will never be known.
    pub(crate) fn give_up(&mut self, slot: usize, op: OpName, why: &str) {
        let Some(f) = events::operation(op) else { return };
        let s = &self.clients[slot];
        let (worker, key) = (s.worker as u32, s.key.clone());
        let draft = events::unknown(s.process, f, &key, why);
        self.record(draft);
        if op == OpName::Acquire {
            self.holders.answered(&key, worker, false);
        }
        self.figures.answered(op, &Answer::Info(why.into()), 0);
        self.clients.renumber(slot);
    }
}

/// Whether an acquire was answered by the service: a lock that is busy is one that is there.
fn served(answer: &Answer) -> bool {
    match answer {
        Answer::Fail(why) => Refusal::Busy.is(why),
        other => matches!(other, Answer::Granted(_)),
    }
}

/// What an answer means to the schedule.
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
        OpName::Init | OpName::Ping | OpName::Close => return None,
    })
}
