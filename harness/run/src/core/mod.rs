//! The event loop of `fencepost run`, called the core. It is one thread that owns the clock, the
//! history and all pipes to workers.
//!
//! Every event is recorded on this thread, so indexes and timestamps need no lock. A request is
//! sent only after the events before it have been written to the OS.
//!
//! This file has the main loop. The other modules each own their state, and [`router`] passes
//! values between them:
//!
//! - [`load`], with [`arrivals`] and [`clients`], drives the lock cycles (acquire, work, release).
//! - [`workers`] sends requests to the workers, and reads their output.
//! - [`recording`] writes the history.
//! - [`schedule`] drives the fault schedule.
//! - [`warm_up`] raises the rate, [`situations`] runs the scripts, and [`audit`] ends the run.
//! - [`phases`] decides when the run moves to its next phase.

mod api;
mod arrivals;
mod audit;
mod clients;
mod figures;
mod holders;
mod jobs;
mod load;
mod mid_write;
mod phases;
mod poll;
mod recording;
mod router;
mod schedule;
mod scripted;
mod situations;
mod slot;
#[cfg(test)]
mod tests;
mod throughput;
mod timers;
mod warm_up;
mod workers;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fencepost_checker::checks::SERVERS_RUN_ON;
use fencepost_history::{Event, Milestone, body, names};
use fencepost_nemesis::schedule::{Action, Scheduler};
use fencepost_testbed::record::{Recorder, events};
use tokio::sync::mpsc as tokio_mpsc;

use self::api::Early;
pub(crate) use self::api::{Command, CoreHandle, Ending, Kind, Settings, StoryClients};
use self::audit::Audit;
pub(crate) use self::clients::clients_of_each;
pub use self::figures::{Figures, Progress};
pub(crate) use self::holders::Holders;
use self::load::Load;
use self::mid_write::MidWrite;
use self::phases::{Phase, Phases, Turn};
use self::poll::Wakes;
use self::recording::Recording;
use self::router::Router;
use self::schedule::Schedule;
use self::scripted::Scripted;
use self::situations::Situations;
use self::timers::Timers;
use self::warm_up::WarmUp;
use self::workers::Workers;

/// How often the core checks for hung workers and for the end of a phase, in nanoseconds.
const WATCH: i64 = 100_000_000;
/// How often the core lets the situations and the audit take their next steps, in nanoseconds.
const SCRIPT_TICK: i64 = 10_000_000;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Check for workers that do not respond.
    Watch,
    /// The deadline for every worker's response to `init`.
    Greeted,
}

pub(crate) struct Core {
    router: Router,
    /// The target rate, in cycles per second.
    rate: f64,
    timers: Timers<Timer>,
    commands: mpsc::Receiver<Command>,
    wakes: Wakes,
    /// Whether the run is shutting down, so that no new cycle or fault may start.
    winding_up: bool,
    /// Whether a fault has begun that excuses the exit of a server.
    may_excuse_exits: bool,
}

/// The run's event loop (the core), and the channels that connect it to the rest of the run.
pub(crate) struct Wiring {
    pub core: Core,
    pub handle: CoreHandle,
    /// The actions for the fault injector. The channel closes when the core ends.
    pub actions: tokio_mpsc::UnboundedReceiver<Action>,
}

impl Core {
    /// Creates a core and its channels. `schedule` receives the lines of `schedule.jsonl`.
    ///
    /// # Errors
    /// If the waker's socket pair cannot be created.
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
        let cfg = Arc::new(cfg);
        let mut timers = Timers::default();
        timers.set(cfg.start_timeout, Timer::Greeted);
        let load = Load::new(cfg.clone(), holders);
        let core = Core {
            rate: cfg.rate,
            router: Router {
                recording: Recording::new(recorder),
                scripted: Scripted::new(cfg.clone(), &load.clients),
                warm_up: WarmUp::new(&cfg),
                situations: Situations::new(cfg.clone()),
                audit: Audit::new(cfg.clone()),
                mid_write: MidWrite::new(cfg.promised.store_watch.clone()),
                load,
                schedule: Schedule::new(scheduler, schedule, nemesis),
                phases: Phases::new(&cfg),
                workers: Workers::new(cfg),
                early: Early::default(),
                progress,
            },
            timers,
            commands,
            wakes,
            winding_up: false,
            may_excuse_exits: false,
        };
        Ok(Wiring {
            core,
            handle: CoreHandle::new(tx, waker),
            actions,
        })
    }

    /// Sends every event to `observer`, starting with the first.
    pub(crate) fn show_to(&mut self, observer: mpsc::Sender<Event>) {
        self.router.recording.show_to(observer);
    }

    /// Extends the load until each of these faults has taken effect.
    pub(crate) fn require_faults(&mut self, names: BTreeSet<String>) {
        self.router.schedule.outstanding = names;
    }

    /// Runs the event loop until every worker has exited.
    pub(crate) fn run(mut self) -> Ending {
        self.router
            .recording
            .record(events::phase(body::Phase::Setup));
        while self.router.phases.now() != Phase::Done {
            while let Ok(command) = self.commands.try_recv() {
                self.take(command);
            }
            let now = self.router.recording.now();
            self.ring(now);
            self.router.tick(now);
            self.turn(now);
            self.router.flush();
            let stamp = self.router.recording.stamp();
            let limit = self.until_next(stamp.time);
            for worker in self.router.workers.wait(&mut self.wakes, stamp, limit) {
                self.router.hear(worker);
            }
        }
        self.router.flush();
        let Router {
            recording,
            load,
            workers,
            early,
            ..
        } = self.router;
        Ending {
            recorder: recording.end(),
            figures: load.figures,
            early,
            names: workers.names(),
            next_process: load.clients.next_process(),
        }
    }

    fn take(&mut self, command: Command) {
        let router = &mut self.router;
        match command {
            Command::Attach { worker, link, init } => {
                let stamp = router.recording.stamp();
                router.workers.attach(worker, link, init, stamp);
            }
            Command::Report {
                report,
                holds,
                recorded,
            } => {
                self.may_excuse_exits |= report.may_end;
                router.reported(&report, holds, recorded);
            }
            Command::NothingToHeal { id } => {
                router.situations.healed(&id);
                router.schedule.nothing_to_heal(&id, router.since_load())
            }
            Command::StoreResponseHeld => router.store_response_held(),
            Command::ExpectExit { worker } => router.workers.expect_exit(worker),
            Command::Exited { worker, how } => router.exited(worker, &how),
            Command::NodeEnded(ended) => {
                let note = format!("{} exited unexpectedly: {}", ended.node, ended.how);
                router.progress.set_note(note);
                router.recording.record(events::node_exit(&ended));
            }
            // If the exits are excused, only the rest of the run can show that the outage lasts.
            Command::NoServerLeft if self.may_excuse_exits => {}
            Command::NoServerLeft => self.take(Command::Violated(SERVERS_RUN_ON)),
            Command::Leads(claims) => {
                let name = |id: &fencepost_nemesis::ProcId| Arc::from(id.to_string());
                let mut event = events::leader(claims.leader.as_ref().map(name));
                if claims.claimants.len() > 1 {
                    event.set_claimants(&claims.claimants.iter().map(name).collect::<Vec<_>>());
                }
                let stamp = router.recording.record(event);
                router.situations.observe_leaders(claims);
                router.audit.restart_deadlines(stamp.time);
            }
            Command::Interrupt if !router.early.interrupted => {
                router.early.interrupted = true;
                router
                    .recording
                    .record(events::phase(body::Phase::Interrupted));
            }
            Command::Interrupt => {}
            // A run that is already ending does not need to stop early.
            Command::Violated(check) => {
                if router.phases.now() < Phase::Drain && !router.early.any() {
                    router.early.stopped_by = Some(check);
                    router.recording.record(events::fail_fast(check));
                }
            }
            Command::Fail(why) => router.early.fail(why),
        }
    }

    /// Handles the expired timers, which detect unresponsive workers.
    fn ring(&mut self, now: i64) {
        while let Some(timer) = self.timers.pop_due(now) {
            match timer {
                Timer::Greeted => {
                    if self.router.phases.now() == Phase::Setup
                        && let Some((worker, error)) = self.router.workers.slow()
                    {
                        self.router.worker_failed(worker, &error);
                    }
                }
                Timer::Watch => {
                    self.router.watch(now);
                    self.timers.set(now + WATCH, Timer::Watch);
                }
            }
        }
    }

    /// Moves to the next phase if the current one is over.
    fn turn(&mut self, now: i64) {
        if self.router.early.any() && !self.winding_up {
            self.wind_up();
        }
        match self.router.phases.turn(now, &self.router) {
            None => {}
            Some(Turn::To(phase)) => self.enter(phase),
            Some(Turn::Useless) => self.router.early.fail(self.router.load.figures.useless()),
            Some(Turn::Unhealed) => {
                self.router.schedule.give_up();
                self.router
                    .early
                    .fail("timed out while healing the faults".into());
                self.enter(Phase::Calm);
            }
        }
    }

    /// Stops new faults and cycles, in any phase.
    fn wind_up(&mut self) {
        self.winding_up = true;
        match self.router.phases.now() {
            Phase::Setup => self.enter(Phase::Closing),
            Phase::WarmUp | Phase::Situations | Phase::Load => self.enter(Phase::Healing),
            _ => {}
        }
        self.router.load.stop();
    }

    fn enter(&mut self, phase: Phase) {
        let router = &mut self.router;
        let now = router.recording.now();
        let had_load = router.phases.under_load();
        router.phases.enter(phase, now);

        if router.phases.under_load() && !had_load {
            router.recording.record(events::phase(body::Phase::Load));
            self.timers.set(now, Timer::Watch);
            if phase == Phase::WarmUp {
                router.recording.record(Milestone::WarmUpBegan.to_event());
                router.load.begin(router.warm_up.begin(now), now);
            } else {
                router.load.begin(self.rate, now);
            }
        }

        match phase {
            Phase::Healing => {
                router
                    .recording
                    .record(events::phase(body::Phase::FaultsEnd));
                let mut actions = router.situations.abort(&mut router.scripted);
                actions.extend(router.schedule.end(router.since_load()));
                router.act(actions);
            }
            Phase::Calm => {
                router.workers.begin_calm();
                router.recording.record(events::phase(body::Phase::Healed));
                if !router.early.any() && router.audit.begin(&router.scripted, now) {
                    router.recording.record(Milestone::AuditBegan.to_event());
                }
            }
            Phase::Drain => {
                router.load.end(now);
                router.recording.record(events::phase(body::Phase::Drain));
            }
            Phase::Closing => router.close_workers(names::RUN_ENDED),
            Phase::Setup | Phase::WarmUp | Phase::Situations | Phase::Load | Phase::Done => {}
        }
    }

    /// How long the loop can sleep before something is due.
    fn until_next(&self, now: i64) -> Duration {
        let router = &self.router;
        let fault = router
            .schedule
            .next()
            .filter(|_| router.phases.under_load());
        let is_scripted = router.phases.now() == Phase::Situations || router.audit.is_running();
        let due = [
            self.timers.next(),
            router.load.next(),
            router.workers.next_ping(),
            fault.and_then(|at| router.phases.in_load(at)),
            router.phases.due(now),
            is_scripted.then_some(now + SCRIPT_TICK),
            router.situations.due(now),
        ];
        let next = due.into_iter().flatten().min().unwrap_or(now + WATCH);
        Duration::from_nanos((next - now).clamp(0, WATCH) as u64)
    }
}
