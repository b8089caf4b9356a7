//! Connects the parts of a run's event loop, which know nothing of each other: the load, the
//! workers, the history and the fault schedule. For example, it records a worker's response, passes
//! it to the load, and sends that client's next request.
//!
//! An event is recorded before the fault schedule sees it, and before any request that results from
//! it is sent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_history::body::{self, FaultStatus};
use fencepost_history::{Event, Milestone, Stamp};
use fencepost_nemesis::Report;
use fencepost_nemesis::schedule::{Action, Cue, CueKind};
use fencepost_testbed::record::events;
use fencepost_testbed::worker::{Heard, WorkerError};
use fencepost_workloads::protocol::{Answer, Hello, Op, OpName, WorkerEvent};
use tokio::sync::oneshot;

use super::api::Early;
use super::audit::Audit;
use super::figures::Progress;
use super::load::Load;
use super::mid_write::{MidWrite, Waiter};
use super::phases::{Phase, Phases, Standing};
use super::recording::Recording;
use super::schedule::Schedule;
use super::scripted::{Request, Scripted};
use super::situations::{Effect, Situations};
use super::slot::Role;
use super::warm_up::{Change, WarmUp};
use super::workers::{Silent, Workers};
use crate::store_watch::WATCHED_WORKER;

/// A run ends if this many acquires fail before any fault, and none is granted or found busy.
const ENOUGH: u64 = 5;

pub(crate) struct Router {
    pub recording: Recording,
    pub load: Load,
    pub workers: Workers,
    pub schedule: Schedule,
    pub scripted: Scripted,
    pub warm_up: WarmUp,
    pub situations: Situations,
    pub audit: Audit,
    pub mid_write: MidWrite,
    pub phases: Phases,
    pub early: Early,
    pub progress: Arc<Progress>,
}

impl Router {
    /// Runs everything whose time has come: timers, pings, faults and new cycles.
    pub(crate) fn tick(&mut self, now: i64) {
        while let Some((slot, op)) = self.load.wake(now, self.phases.under_load()) {
            self.ask(slot, op);
        }
        self.workers.ping(self.recording.stamp(), self.closing());
        match self.phases.now() {
            Phase::WarmUp => self.raise_load(now),
            Phase::Situations => self.run_situations(now),
            Phase::Load | Phase::Healing => {
                let actions = self.schedule.tick(self.since_load());
                self.act(actions);
            }
            Phase::Calm => self.run_audit(now),
            _ => {}
        }
        while let Some((slot, op)) = self.load.arrive(now, |w| self.workers.is_stopped(w)) {
            self.ask(slot, op);
        }
    }

    fn raise_load(&mut self, now: i64) {
        match self.warm_up.tick(self.load.backlog(), now) {
            Some(Change::Rate(rate)) => self.load.set_rate(rate, now),
            Some(Change::WarmedUp(rate)) => {
                self.recording
                    .record(Milestone::WarmedUp { rate }.to_event());
                self.load.warmed_up(rate, now);
            }
            None => {}
        }
    }

    fn run_situations(&mut self, now: i64) {
        self.scripted.refresh(&self.load.clients);
        while let Some(effect) = self.situations.next(&mut self.scripted, now) {
            match effect {
                Effect::Request(request) => self.ask_scripted(request),
                Effect::Act(action) => self.act(vec![action]),
                Effect::Record(milestone) => {
                    if let Milestone::SituationBegan { name } = &milestone {
                        self.progress.set_note(name.to_string());
                    }
                    self.recording.record(milestone.to_event());
                }
            }
        }

        if self.load.is_silent != self.situations.want_silence() {
            self.load.is_silent = self.situations.want_silence();
            self.measure_rate(false);
        }
    }

    fn run_audit(&mut self, now: i64) {
        if !self.audit.is_running() {
            return;
        }
        if self.audit.dismisses_keepers(now) {
            self.load
                .clients
                .end_terms(|slot| slot.role == Role::Keeper);
        }

        self.scripted.refresh(&self.load.clients);
        while let Some(request) = self.audit.next(&self.scripted, now) {
            self.ask_scripted(request);
        }
    }

    /// Sends the operation that a situation or the audit has chosen.
    fn ask_scripted(&mut self, request: Request) {
        let fresh = self.load.clients.next_value();
        let (slot, lock, op) = self.scripted.prepare(request, fresh);
        self.load.clients.occupy(slot, lock);
        self.ask(slot, op);
    }

    /// Records a client's operation, and queues it for sending.
    fn ask(&mut self, slot: usize, mut op: Op) {
        let s = &self.load.clients[slot];
        let (worker, name) = (s.worker, op.name());
        if self.phases.now() == Phase::Load && s.role != Role::Scripted {
            self.schedule
                .stop_at_point(worker as u32, &s.key, &mut op, self.since_load());
        }
        if name == OpName::Write && s.role == Role::Story && worker == WATCHED_WORKER {
            self.mid_write.sample(slot, &s.key);
        }
        let Some(invocation) = events::invocation(worker, s.process, &op, s.due(&op)) else {
            return;
        };
        if name == OpName::Acquire {
            self.audit.requested(s);
        }
        let stamp = self.recording.record(invocation);
        let cue = self.load.invoked(slot, &op, stamp.time);
        self.cue(cue);
        if !self.workers.ask(worker, slot, op, stamp) {
            self.answered(slot, name, &Answer::Info("its worker is gone".into()), None);
        }
    }

    /// Records the response to a client's operation, and starts that client's next step.
    fn answered(&mut self, slot: usize, op: OpName, answer: &Answer, after: Option<Stamp>) {
        let Some(f) = events::operation(op) else {
            return;
        };
        let s = &self.load.clients[slot];
        let completion = events::completion(s.process, f, &s.key, answer, after);
        let stamp = self.recording.record(completion);
        self.workers.answered(s.worker, op, answer);
        self.scripted.answered(slot, &s.key, op, answer, stamp.time);
        self.audit.answered(s, op, answer, stamp.time);
        if op == OpName::Write {
            self.mid_write.answered(slot, answer);
        }
        if op == OpName::Acquire && self.phases.now() == Phase::WarmUp {
            self.warm_up.answered(s.worker, answer);
        }
        let (next, cue) = self.load.completed(slot, op, answer, stamp.time);
        self.cue(cue);
        if let Some(op) = self.load.proceed(slot, next, self.recording.now()) {
            self.ask(slot, op);
        }
    }

    /// Reads and handles a worker's output.
    pub(crate) fn hear(&mut self, worker: usize) {
        let (heard, wrong) = self.workers.read(worker, self.recording.now());
        for h in heard {
            let name = self.workers.process(worker);
            match h {
                Heard::Hello(hello) => self.greeted(worker, &hello),
                Heard::Claims { claims, pinged } => {
                    self.recording.record(events::claims(name, &claims, pinged));
                }
                Heard::Answer {
                    asked,
                    answer,
                    after,
                } => match (asked.slot, answer) {
                    (Some(slot), answer) => self.answered(slot, asked.op, &answer, after),
                    (None, Answer::Fail(_) | Answer::Info(_)) => {}
                    // This is the response to `close`. The worker exits when its input ends.
                    (None, _) => self.workers.hang_up(worker),
                },
                Heard::Late => {}
                Heard::Event { event, after } => {
                    let empty = self.workers.output_empty(worker);
                    let cue = self.load.grant_event(worker, &event);
                    if let WorkerEvent::Lost { key, owner, .. } = &event {
                        self.scripted.lost(worker, key, owner);
                        self.audit.vacated(key, self.recording.now());
                    }
                    self.record(events::grant_event(name, &event, after, empty), cue);
                }
                Heard::Of { event, slot } => {
                    let s = &self.load.clients[slot];
                    let told = events::call_event(name, &s.key, s.process, &event);
                    let cue = self.load.client_event(slot, event.clone());
                    if let WorkerEvent::Point { id, .. } = event {
                        self.record(told, None);
                        self.stopped_at_point(slot, id, cue);
                    } else {
                        self.record(told, cue);
                    }
                }
            }
        }
        if let Some(e) = wrong {
            self.worker_failed(worker, &e);
            self.gone(worker, "its worker broke the protocol");
        }
    }

    /// Decides who lets the write with the request id `id` continue, which has stopped just before
    /// the store. `cue` reports that stop to the fault schedule.
    fn stopped_at_point(&mut self, slot: usize, id: u64, cue: Option<Cue>) {
        // A situation lets its own write continue, so the fault schedule must not see that.
        if let Some(requests) = self.scripted.interrupts_after(slot) {
            return self.stop_inside(slot, id, requests, Waiter::Situation { slot, id });
        }
        if self.scripted.stopped(slot, id) {
            return self.mid_write.stopped_by_script();
        }

        match (self.mid_write.next_stop(), cue) {
            (Some(requests), Some(cue)) if self.load.clients[slot].worker == WATCHED_WORKER => {
                self.stop_inside(slot, id, requests, Waiter::Schedule(cue));
            }
            (_, cue) => self.cue(cue),
        }
    }

    /// Lets a stopped write begin, and has the relay stop it again after this many requests.
    fn stop_inside(&mut self, slot: usize, id: u64, requests: usize, waiter: Waiter) {
        let lock = &self.load.clients[slot].key;
        (self.mid_write).stop_after(requests, (slot, id), lock, waiter);
        self.let_go(WATCHED_WORKER, id);
    }

    pub(crate) fn store_response_held(&mut self) {
        match self.mid_write.held() {
            Some(Waiter::Schedule(cue)) => self.cue(Some(cue)),
            Some(Waiter::Situation { slot, id }) => {
                self.scripted.stopped(slot, id);
            }
            None => {}
        }
    }

    /// Lets a write continue that has stopped just before the store.
    fn let_go(&mut self, worker: usize, id: u64) {
        if let Some(slot) = self.workers.go(worker, id, self.recording.now()) {
            let name = self.workers.process(worker);
            self.recording.record(self.load.let_go(name, slot));
        }
    }

    fn record(&mut self, event: Option<Event>, cue: Option<Cue>) {
        if let Some(event) = event {
            self.recording.record(event);
            self.cue(cue);
        }
    }

    fn greeted(&mut self, worker: usize, hello: &Hello) {
        let now = self.recording.now();
        if let Err(e) = self.workers.greeted(worker, hello, now) {
            return self.worker_failed(worker, &e);
        }
        self.schedule.worker_has(worker as u32, &hello.points);
        self.scripted.greeted(worker, hello);
        let begun = self.phases.now() > Phase::Setup;
        self.load.revive(worker, hello.clients, begun, now);
    }

    /// Handles requests that a running worker has left unanswered for too long.
    pub(crate) fn watch(&mut self, now: i64) {
        for worker in 0..self.workers.len() {
            while let Some((slot, op, why)) = self.workers.abandon_hung_call(worker) {
                if let Some(completion) = self.load.give_up(slot, op, &why) {
                    self.recording.record(completion);
                }
                self.load.clients.park_one(slot);
            }
            match self.workers.silent(worker, now) {
                Some(Silent::Closed) => {
                    self.exited(worker, "it closed its output and did not exit")
                }
                Some(Silent::Hangs(error)) if !self.closing() => {
                    self.worker_failed(worker, &error);
                    self.gone(worker, "its worker hangs");
                }
                _ => {}
            }
        }
    }

    /// Handles the exit of a worker's process.
    pub(crate) fn exited(&mut self, worker: usize, how: &str) {
        if !self.workers.is_there(worker) {
            return;
        }
        if self.workers.may_speak(worker) {
            self.hear(worker);
        }
        let died = self.workers.died(worker, how).filter(|_| !self.closing());
        if let Some(error) = &died {
            self.worker_failed(worker, error);
        }
        let name = self.workers.process(worker);
        self.recording
            .record(events::exit(name, how, died.is_none()));
        self.gone(worker, "its worker ended");
        self.cue(Some(Cue::new(CueKind::Exit, worker as u32, None)));
    }

    /// Forgets a worker. Its open operations get an unknown outcome.
    fn gone(&mut self, worker: usize, why: &str) {
        self.abandon(worker, why);
        self.workers.forget(worker);
        self.load.clients.park(worker);
        self.scripted.exited(worker);
    }

    fn abandon(&mut self, worker: usize, why: &str) {
        for (slot, op) in self.workers.abandon(worker) {
            if let Some(completion) = self.load.give_up(slot, op, why) {
                self.recording.record(completion);
            }
        }
    }

    /// Gives up on all open operations, and asks every worker to release its locks and exit.
    pub(crate) fn close_workers(&mut self, why: &str) {
        for worker in 0..self.workers.len() {
            self.abandon(worker, why);
        }
        for worker in 0..self.workers.len() {
            if self.workers.is_there(worker) {
                self.recording
                    .record(events::close(self.workers.process(worker)));
                self.workers.close(worker, self.recording.stamp());
            }
        }
    }

    /// Reports a client's action (a cue) to the fault schedule, if the load has begun.
    fn cue(&mut self, cue: Option<Cue>) {
        if let Some(cue) = cue
            && let Some(now) = self.phases.since_load(self.recording.now())
        {
            let actions = self.schedule.on_cue(&cue, now);
            self.act(actions);
        }
    }

    /// Carries out the fault schedule's actions.
    pub(crate) fn act(&mut self, actions: Vec<Action>) {
        let installs = actions.iter().any(|a| matches!(a, Action::Install { .. }));
        if installs && self.never_granted() {
            return self.early.fail(self.load.figures.useless());
        }
        for action in actions {
            let Action::Go { worker, op } = action else {
                self.schedule.order(action);
                continue;
            };
            let worker = worker as usize;
            if worker != WATCHED_WORKER || !self.mid_write.go(op) {
                self.let_go(worker, op);
            }
        }
    }

    /// Records a report from the fault injector, and advances the fault schedule.
    pub(crate) fn reported(
        &mut self,
        report: &Report,
        holds: bool,
        recorded: Option<oneshot::Sender<()>>,
    ) {
        self.recording.record(events::fault(report));
        self.flush();
        if let Some(recorded) = recorded {
            // The receiver may have stopped waiting, which is harmless.
            let _ = recorded.send(());
        }
        let state = match report.status {
            FaultStatus::Started if report.action == body::Action::Heal => "ending",
            FaultStatus::Started => "starting",
            FaultStatus::Installed => "active",
            FaultStatus::Healed => "healed",
            FaultStatus::Skipped => "skipped",
            FaultStatus::Indeterminate => "unconfirmed",
        };
        self.progress.set_note(format!("{} {state}", report.fault));
        self.workers.note_pauses(report, self.recording.now());
        if report.status != FaultStatus::Started {
            self.situations.reported(report, holds);
            let actions = self.schedule.ended(report, holds, self.since_load());
            self.act(actions);
        }
        self.measure_rate(report.status == FaultStatus::Started);
    }

    /// Leaves the faults and the silences out of the run's rate.
    fn measure_rate(&mut self, is_fault_starting: bool) {
        let is_faulted = is_fault_starting || self.schedule.is_faulted() || self.load.is_silent;
        let throughput = &mut self.load.figures.between_faults;
        throughput.set_faulted(is_faulted, self.recording.now());
    }

    /// Writes the recorded events to the history, and only then sends the queued requests.
    pub(crate) fn flush(&mut self) {
        if let Err(e) = self.recording.flush() {
            self.early.fail(e.to_string());
        }
        if let Err(e) = self.schedule.save() {
            self.early.fail(format!("cannot write schedule.jsonl: {e}"));
        }
        self.workers.send(self.recording.is_mute());
        let is_behind = self.load.backlog() > 0 && !self.schedule.is_faulted();
        self.progress.is_behind.store(is_behind, Ordering::Relaxed);
        let phase = self.phases.now() as u8;
        self.progress.set(
            &self.load.figures,
            phase,
            self.phases.elapsed(self.recording.now()),
        );
    }

    /// Fails the run because of a worker's error.
    pub(crate) fn worker_failed(&mut self, worker: usize, error: &WorkerError) {
        self.early
            .fail(format!("{error}; {}", self.workers.last_words(worker)));
    }

    pub(crate) fn since_load(&self) -> Duration {
        self.phases
            .since_load(self.recording.now())
            .unwrap_or_default()
    }

    fn closing(&self) -> bool {
        self.phases.now() >= Phase::Closing
    }
}

impl Standing for Router {
    fn ready(&self) -> bool {
        self.workers.all_ready()
    }

    fn warm(&self) -> bool {
        self.warm_up.is_over(self.recording.now())
    }

    fn in_situation(&self) -> bool {
        !self.situations.are_over()
    }

    fn auditing(&self) -> bool {
        self.audit
            .is_undecided(&self.scripted, self.recording.now())
    }

    fn hurried(&self) -> bool {
        self.early.any()
    }

    fn acting(&self) -> bool {
        self.schedule.acting()
    }

    fn rolling(&self) -> bool {
        self.schedule.rolling()
    }

    fn awaits_end(&self) -> bool {
        self.schedule.awaits_end()
    }

    fn awaits_event(&self) -> bool {
        self.schedule.awaits_event()
    }

    /// Whether faults would prove nothing, because several acquires have failed and none was
    /// granted or found the lock busy.
    fn never_granted(&self) -> bool {
        let (served, failed) = self.load.figures.acquires();
        !self.schedule.begun() && served == 0 && failed >= ENOUGH
    }

    /// Whether acquires have only failed or hung since all faults were healed. A `busy` response
    /// counts as a sign of recovery only while some client holds a lock.
    fn unserved(&self) -> bool {
        let holder = self.load.holders.holder(None);
        let held = holder.is_some_and(|w| self.workers.is_there(w as usize));
        // A candidate's acquire is meant to stay open for as long as there is a leader.
        if self.load.clients.are_candidates() {
            return !held;
        }
        self.workers.unserved() || (self.workers.none_granted() && !held)
    }

    fn at_rest(&self) -> bool {
        !self.schedule.acting() && self.load.clients.at_rest()
    }

    fn alone(&self) -> bool {
        self.workers.all_gone()
    }

    fn mute(&self) -> bool {
        self.recording.is_mute()
    }
}
