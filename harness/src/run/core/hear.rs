//! What workers say, and what they leave unsaid.

use fencepost_nemesis::schedule::{Cue, CueKind};
use fencepost_workloads::protocol::{Answer, Hello, Init, OpName, WorkerEvent};

use super::phases::Phase;
use super::state::State;
use super::timers::Timer;
use super::workers::Silent;
use crate::record::Stamp;
use crate::run::events;
use crate::worker::{Asked, Heard, Link, WorkerError};

impl State {
    pub(crate) fn attach(&mut self, worker: usize, link: Link, init: Box<Init>) {
        let stamp = self.recording.stamp();
        self.workers
            .attach(worker, link, init, stamp, self.cfg.start_timeout);
    }

    /// The time for workers to start is over.
    pub(crate) fn greeted_all(&mut self) {
        if self.phases.now() == Phase::Setup
            && let Some(worker) = self.workers.missing()
        {
            let ms = self.cfg.start_timeout.unsigned_abs() / 1_000_000;
            self.worker_failed(worker, &WorkerError::Slow { worker, ms });
        }
    }

    /// Reads what a worker has said and takes it in.
    pub(crate) fn hear(&mut self, worker: usize) {
        let (heard, wrong) = self.workers.read(worker, self.recording.now());
        for h in heard {
            match h {
                Heard::Answer {
                    asked,
                    answer,
                    after,
                } => self.answer(worker, asked, answer, after),
                Heard::Late => {}
                Heard::Event { event, after } => self.grant_event(worker, &event, after),
                Heard::Of { event, slot } => self.client_event(worker, slot, event),
            }
        }
        if let Some(e) = wrong {
            self.worker_failed(worker, &e);
            self.gone(worker, "its worker broke the protocol");
        }
    }

    fn answer(&mut self, worker: usize, asked: Asked, answer: Answer, after: Option<Stamp>) {
        match (asked.slot, answer) {
            (Some(slot), answer) => self.answered(slot, asked.op, &answer, after),
            (None, Answer::Hello(hello)) => self.greeted(worker, &hello),
            (None, Answer::Claims(claims)) => {
                self.workers.pong(worker);
                let draft = events::claims(self.workers.process(worker), &claims, asked.stamp);
                self.record(draft);
            }
            (None, Answer::Fail(why) | Answer::Info(why)) if asked.op == OpName::Init => {
                let why = why.to_string();
                self.worker_failed(worker, &WorkerError::Refused { worker, why });
            }
            (None, Answer::Fail(_) | Answer::Info(_)) => self.workers.pong(worker),
            // The answer to `close`: the worker exits at the end of its input.
            (None, _) => self.workers.hang_up(worker),
        }
    }

    fn greeted(&mut self, worker: usize, hello: &Hello) {
        let now = self.recording.now();
        let promised = self.cfg.promised.hear(&hello.promises);
        let promised = promised.map_err(|why| WorkerError::Promises { worker, why });
        let greeted = self.workers.greeted(worker, hello, now);
        if let Err(e) = greeted.and(promised) {
            return self.worker_failed(worker, &e);
        }
        self.schedule.worker_has(worker as u32, &hello.points);
        self.revive(worker, hello.clients);
        self.timers.set(now, Timer::Ping { worker });
    }

    fn grant_event(&mut self, worker: usize, event: &WorkerEvent, after: Stamp) {
        let process = self.workers.process(worker);
        let Some(draft) = events::grant_event(process, event, after) else {
            return;
        };
        self.record(draft);
        let (kind, key, owner) = match event {
            WorkerEvent::Lost { key, owner, .. } => {
                self.holders.leaves(key, worker as u32);
                (CueKind::Lost, key, owner)
            }
            WorkerEvent::Renew {
                key,
                owner,
                ok: Some(true),
                ..
            } => (CueKind::Renew, key, owner),
            _ => return,
        };
        self.cue(Cue::new(kind, worker as u32, Some(key.clone())).owner(Some(owner.clone())));
    }

    fn client_event(&mut self, worker: usize, slot: usize, event: WorkerEvent) {
        let (name, s) = (self.workers.process(worker), &self.clients[slot]);
        match event {
            WorkerEvent::Queued { .. } => {
                let draft = events::queued(name, &s.key, s.process);
                self.record(draft);
                self.cue_of(CueKind::Queued, slot);
            }
            WorkerEvent::Woken { .. } => {
                let draft = events::woken(name, &s.key, s.process);
                self.record(draft);
            }
            WorkerEvent::Point { name: point, id } => {
                let draft = events::point(name, &s.key, &point, s.process, false);
                let owner = s.owner();
                let cue = Cue::new(CueKind::Point, worker as u32, Some(s.key.clone()));
                self.record(draft);
                self.cue(cue.owner(owner).at_point(point, id));
            }
            WorkerEvent::Renew { .. } | WorkerEvent::Lost { .. } => {}
        }
    }

    /// Asks a worker for its claims, each twentieth of a TTL.
    pub(crate) fn ping(&mut self, worker: usize, now: i64) {
        if self.phases.now() < Phase::Closing && self.workers.is_ready(worker) {
            let every = (self.cfg.ttl.as_nanos() as i64 / 20).max(5_000_000);
            self.timers.set(now + every, Timer::Ping { worker });
            let stamp = self.recording.stamp();
            self.workers.ping(worker, stamp, self.cfg.patience());
        }
    }

    /// Looks for requests that a running worker has left unanswered for too long.
    pub(crate) fn watch(&mut self, now: i64) {
        for worker in 0..self.workers.len() {
            match self.workers.silent(worker, now) {
                Some(Silent::Closed) => {
                    self.exited(worker, "it closed its output and did not exit")
                }
                Some(Silent::Hangs(id, asked)) if self.phases.now() < Phase::Closing => {
                    let (op, ms) = (asked.op.name(), asked.budget.unsigned_abs() / 1_000_000);
                    self.worker_failed(worker, &WorkerError::Hung { worker, id, op, ms });
                    self.gone(worker, "its worker hangs");
                }
                _ => {}
            }
        }
    }

    /// A worker's process has ended.
    pub(crate) fn exited(&mut self, worker: usize, how: &str) {
        if !self.workers.is_there(worker) {
            return;
        }
        if self.workers.may_speak(worker) {
            self.hear(worker);
        }
        let expected = self.workers.exit_expected(worker) || self.phases.now() >= Phase::Closing;
        if !expected {
            let (line, how) = (self.workers.lines(worker), how.to_owned());
            self.worker_failed(worker, &WorkerError::Died { worker, line, how });
        }
        let draft = events::exit(self.workers.process(worker), how, expected);
        self.record(draft);
        self.gone(worker, "its worker ended");
        self.cue(Cue::new(CueKind::Exit, worker as u32, None));
    }

    /// Forgets a worker: what it was asked stays unknown.
    fn gone(&mut self, worker: usize, why: &str) {
        for (slot, op) in self.workers.forget(worker) {
            self.give_up(slot, op, why);
        }
        self.clients.park(worker);
    }

    /// Gives up everything that is still unanswered, and asks every worker to free what it holds
    /// and to exit.
    pub(crate) fn close_workers(&mut self, why: &str) {
        for worker in 0..self.workers.len() {
            for (slot, op) in self.workers.abandon(worker) {
                self.give_up(slot, op, why);
            }
        }
        for worker in (0..self.workers.len())
            .filter(|w| self.workers.is_there(*w))
            .collect::<Vec<_>>()
        {
            let draft = events::close(self.workers.process(worker));
            self.record(draft);
            let stamp = self.recording.stamp();
            self.workers.close(worker, stamp);
        }
    }
}
