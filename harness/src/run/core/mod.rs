//! The controller's core: one thread that owns time, the history and all pipes.
//!
//! Everything that is recorded passes through it, so index and stamp need no lock; everything
//! that is sent leaves after the batch of events before it was handed to the OS.
//!
//! [`state`] lists the parts, each with its own state: [`arrivals`] and [`clients`] are the load,
//! [`workers`] the sessions, [`recording`] the history, [`schedule`] the faults, [`phases`] what
//! comes when. Between them go, from below: [`faults`], [`load`], [`hear`], and the loop here.

mod api;
mod arrivals;
mod clients;
mod faults;
mod figures;
mod hear;
mod holders;
mod jobs;
mod load;
mod phases;
mod poll;
mod recording;
mod schedule;
mod slot;
mod state;
#[cfg(test)]
mod tests;
mod timers;
mod workers;

use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fencepost_history::{Event, body};
use fencepost_nemesis::schedule::{Action, Scheduler};
use tokio::sync::mpsc as tokio_mpsc;

pub(crate) use self::api::{Command, CoreHandle, Ending, Kind, Settings, StoryClients};
pub(crate) use self::clients::clients_of_each;
pub(crate) use self::figures::{Figures, Progress};
pub(crate) use self::holders::Holders;
use self::phases::{Phase, Turn};
use self::poll::Wakes;
use self::schedule::Schedule;
use self::state::State;
use self::timers::Timer;
use super::events;
use crate::record::Recorder;

/// How often the core looks for workers that hang, and at its own phases.
const WATCH: i64 = 100_000_000;

pub(crate) struct Core {
    state: State,
    commands: mpsc::Receiver<Command>,
    wakes: Wakes,
    /// Nothing new begins any more.
    winding_up: bool,
}

/// A core and what it is connected with.
pub(crate) struct Wiring {
    pub core: Core,
    pub handle: CoreHandle,
    /// What the nemesis has to do; ends with the core.
    pub actions: tokio_mpsc::UnboundedReceiver<Action>,
}

impl Core {
    /// `schedule` takes the lines of `schedule.jsonl`.
    ///
    /// # Errors
    /// When the socket pair of its waker cannot be made.
    pub(crate) fn wire(
        cfg: Settings,
        recorder: Recorder,
        scheduler: Scheduler,
        schedule: Box<dyn io::Write + Send>,
        holders: Arc<Holders>,
        progress: Arc<Progress>,
    ) -> io::Result<Wiring> {
        let (waker, wakes) = poll::waker()?;
        let (tx, commands) = mpsc::channel();
        let (nemesis, actions) = tokio_mpsc::unbounded_channel();
        let schedule = Schedule::new(scheduler, schedule, nemesis);
        let core = Core {
            state: State::new(cfg, recorder, schedule, holders, progress),
            commands,
            wakes,
            winding_up: false,
        };
        Ok(Wiring {
            core,
            handle: CoreHandle::new(tx, waker),
            actions,
        })
    }

    /// Shows every event to somebody, from the first on.
    pub(crate) fn show_to(&mut self, observer: mpsc::Sender<Event>) {
        self.state.recording.show_to(observer);
    }

    /// Runs until the workers are gone.
    pub(crate) fn run(mut self) -> Ending {
        self.state.record(events::phase(body::Phase::Setup));
        self.state
            .timers
            .set(self.state.cfg.start_timeout, Timer::Greeted);
        while self.state.phases.now() != Phase::Done {
            while let Ok(command) = self.commands.try_recv() {
                self.take(command);
            }
            let now = self.state.recording.now();
            self.ring(now);
            self.state.tick();
            self.state.arrive(now);
            self.turn(now);
            self.state.flush();
            let limit = self.until_next(self.state.recording.now());
            for worker in self.state.workers.wait(&mut self.wakes, limit) {
                self.state.hear(worker);
            }
        }
        self.state.flush();
        let State {
            recording,
            figures,
            early,
            workers,
            clients,
            ..
        } = self.state;
        Ending {
            recorder: recording.end(),
            figures,
            interrupted: early.interrupted,
            stopped_by: early.stopped_by,
            failure: early.failure,
            names: workers.names(),
            next_process: clients.next_process(),
        }
    }

    fn take(&mut self, command: Command) {
        let state = &mut self.state;
        match command {
            Command::Attach { worker, link, init } => state.attach(worker, link, init),
            Command::Report {
                report,
                holds,
                recorded,
            } => state.reported(&report, holds, recorded),
            Command::NothingToHeal { id } => state.nothing_to_heal(&id),
            Command::ExpectExit { worker } => state.workers.expect_exit(worker),
            Command::Exited { worker, how } => state.exited(worker, &how),
            Command::NodeEnded(ended) => {
                let note = format!("{} ended by itself: {}", ended.node, ended.how);
                state.progress.set_note(note);
                state.record(events::node_exit(&ended));
            }
            Command::Leads(node) => drop(state.record(events::leader(node))),
            Command::Interrupt if !state.early.interrupted => {
                state.early.interrupted = true;
                state.record(events::phase(body::Phase::Interrupted));
            }
            Command::Interrupt => {}
            // Nothing more can be learned of this check; a run that is ending already goes on with
            // that.
            Command::Violated(check) => {
                if state.phases.now() < Phase::Drain && !state.early.any() {
                    state.early.stopped_by = Some(check);
                    state.record(events::fail_fast(check));
                }
            }
            Command::Fail(why) => state.fail(why),
        }
    }

    /// Does what is due by time.
    fn ring(&mut self, now: i64) {
        let state = &mut self.state;
        while let Some(timer) = state.timers.pop_due(now) {
            match timer {
                Timer::Worked { .. } | Timer::Again { .. } => state.go_on(timer),
                Timer::Ping { worker } => state.ping(worker, now),
                Timer::Greeted => state.greeted_all(),
                Timer::Watch => {
                    state.watch(now);
                    state.timers.set(now + WATCH, Timer::Watch);
                }
            }
        }
    }

    /// Goes on to the next phase when this one is over.
    fn turn(&mut self, now: i64) {
        if self.state.early.any() && !self.winding_up {
            self.wind_up();
        }
        match self.state.phases.turn(now, &self.state) {
            None => {}
            Some(Turn::To(phase)) => self.enter(phase),
            Some(Turn::Useless) => self.state.useless(),
            Some(Turn::Unhealed) => {
                self.state.schedule.give_up();
                self.state.fail("faults were not healed in time".into());
                self.enter(Phase::Calm);
            }
        }
    }

    /// No new faults, no new cycles; whatever the phase.
    fn wind_up(&mut self) {
        self.winding_up = true;
        match self.state.phases.now() {
            Phase::Setup => self.enter(Phase::Closing),
            Phase::Load => self.enter(Phase::Healing),
            _ => {}
        }
        self.state.arrivals.stop();
    }

    fn enter(&mut self, phase: Phase) {
        let state = &mut self.state;
        let now = state.recording.now();
        let began = state.phases.since_load(now).unwrap_or_default();
        state.phases.enter(phase, now);
        match phase {
            Phase::Load => {
                state.record(events::phase(body::Phase::Load));
                state.timers.set(now, Timer::Watch);
                state.begin_load(now);
            }
            Phase::Healing => {
                state.record(events::phase(body::Phase::FaultsEnd));
                state.end_faults();
            }
            Phase::Calm => {
                state.workers.begin_calm();
                state.record(events::phase(body::Phase::Healed));
            }
            Phase::Drain => {
                state.figures.load_ns = began.as_nanos() as i64;
                state.figures.due = state.arrivals.due();
                state.record(events::phase(body::Phase::Drain));
                state.arrivals.stop();
            }
            Phase::Closing => state.close_workers("no answer when the run ended"),
            Phase::Setup | Phase::Done => {}
        }
    }

    /// How long nothing will be due.
    fn until_next(&self, now: i64) -> Duration {
        let state = &self.state;
        let fault = state.schedule.next().filter(|_| state.phases.under_load());
        let due = [
            state.timers.next(),
            state.arrivals.next(),
            fault.and_then(|at| state.phases.in_load(at)),
            state.phases.due(now),
        ];
        let next = due.into_iter().flatten().min().unwrap_or(now + WATCH);
        Duration::from_nanos((next - now).clamp(0, WATCH) as u64)
    }
}
