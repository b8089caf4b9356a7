//! What the core owns. Each part keeps its own state and passes values; here is what all of them
//! need.

use std::sync::Arc;

use fencepost_history::Event;

use super::api::Settings;
use super::arrivals::Arrivals;
use super::clients::Clients;
use super::figures::{Figures, Progress};
use super::holders::Holders;
use super::phases::{Phases, Standing};
use super::recording::Recording;
use super::schedule::Schedule;
use super::timers::Timers;
use super::workers::Workers;
use crate::record::Recorder;
use crate::run::ended::last_lines;
use crate::worker::WorkerError;

/// Acquires that fail before it counts that none was served.
const ENOUGH: u64 = 5;

pub(crate) struct State {
    pub cfg: Arc<Settings>,
    pub recording: Recording,
    pub arrivals: Arrivals,
    pub clients: Clients,
    pub workers: Workers,
    pub schedule: Schedule,
    pub phases: Phases,
    pub timers: Timers,
    pub figures: Figures,
    pub holders: Arc<Holders>,
    pub progress: Arc<Progress>,
    pub early: Early,
}

/// Why a run ends before its time.
#[derive(Default)]
pub(crate) struct Early {
    pub interrupted: bool,
    /// The violated check that ends it.
    pub stopped_by: Option<&'static str>,
    /// The first thing that went wrong with the harness or a worker.
    pub failure: Option<String>,
}

impl Early {
    pub(crate) fn any(&self) -> bool {
        self.interrupted || self.stopped_by.is_some() || self.failure.is_some()
    }
}

impl State {
    pub(crate) fn new(
        cfg: Settings,
        recorder: Recorder,
        schedule: Schedule,
        holders: Arc<Holders>,
        progress: Arc<Progress>,
    ) -> Self {
        let cfg = Arc::new(cfg);
        State {
            recording: Recording::new(recorder),
            arrivals: Arrivals::new(cfg.rate, cfg.locks, cfg.seed),
            clients: Clients::new(cfg.clone()),
            workers: Workers::new(cfg.workers),
            schedule,
            phases: Phases::new(&cfg),
            timers: Timers::default(),
            figures: Figures::default(),
            holders,
            progress,
            early: Early::default(),
            cfg,
        }
    }

    pub(crate) fn record(&mut self, event: Event) -> Event {
        self.recording.record(event)
    }

    /// Events first, then the requests that they announce.
    pub(crate) fn flush(&mut self) {
        if let Err(e) = self.recording.flush() {
            self.fail(e.to_string());
        }
        if let Err(e) = self.schedule.save() {
            self.fail(format!("cannot write schedule.jsonl: {e}"));
        }
        self.workers.send(self.recording.is_mute());
        let elapsed = self.phases.since_load(self.recording.now());
        let phase = self.phases.now() as u8;
        self.progress
            .set(&self.figures, phase, elapsed.unwrap_or_default());
    }

    /// The run ends in order; the first reason is the one that is told.
    pub(crate) fn fail(&mut self, why: String) {
        self.early.failure.get_or_insert(why);
    }

    /// Ends the run over what a worker did, with its last words.
    pub(crate) fn worker_failed(&mut self, worker: usize, error: &WorkerError) {
        let log = self.cfg.log_dir.join(format!("worker-{worker}.log"));
        let said = last_lines(&log);
        let said = match said.is_empty() {
            true => "its standard error is empty".to_owned(),
            false => format!("its standard error ends: {}", said.join(" | ")),
        };
        self.fail(format!("{error}; {said}"));
    }

    /// Ends a run that can show nothing.
    pub(crate) fn useless(&mut self) {
        let (_, asked) = self.figures.acquires();
        let (error, n) = self.figures.most_frequent_error().unwrap_or(("", 0));
        let why = format!(
            "no acquire was granted before any fault: {asked} failed, the most frequent error of the worker ({n} times): {error}; \
             is it made for this service?"
        );
        self.fail(why);
    }
}

impl Standing for State {
    fn ready(&self) -> bool {
        self.workers.all_ready()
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

    /// So many acquires have failed, and none was granted or found the lock busy, that faults would
    /// show nothing.
    fn never_granted(&self) -> bool {
        let (served, failed) = self.figures.acquires();
        !self.schedule.begun() && served == 0 && failed >= ENOUGH
    }

    /// A lock that is busy is an answer, as long as somebody has one.
    fn unserved(&self) -> bool {
        let holder = self.holders.holder(None);
        let held = holder.is_some_and(|w| self.workers.is_there(w as usize));
        self.workers.unserved() || (self.workers.none_granted() && !held)
    }

    fn at_rest(&self) -> bool {
        !self.schedule.acting() && self.clients.at_rest()
    }

    fn alone(&self) -> bool {
        self.workers.all_gone()
    }

    fn mute(&self) -> bool {
        self.recording.is_mute()
    }
}
