//! Drives the fault schedule from a run's event loop. It passes events to the schedule, sends the
//! resulting actions to the task that installs and heals faults (`nemesis.rs`), and appends
//! them to `schedule.jsonl`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::{Duration, Instant};

use fencepost_history::body::FaultStatus;
use fencepost_nemesis::Report;
use fencepost_nemesis::schedule::{Action, Cue, Scheduler};
use fencepost_workloads::protocol::Op;
use tokio::sync::mpsc::UnboundedSender;

pub(crate) struct Schedule {
    scheduler: Scheduler,
    /// `schedule.jsonl`, which is written during the run.
    file: Box<dyn Write + Send>,
    nemesis: UnboundedSender<Action>,
    /// The number of injections and heals in progress.
    acting: usize,
    begun: bool,
    /// The names of the required faults that have yet to take effect and be healed.
    pub outstanding: BTreeSet<String>,
    /// The ids of the active faults, and whether each was verified.
    active: BTreeMap<String, bool>,
}

impl Schedule {
    pub(crate) fn new(
        scheduler: Scheduler,
        file: Box<dyn Write + Send>,
        nemesis: UnboundedSender<Action>,
    ) -> Self {
        Schedule {
            scheduler,
            file,
            nemesis,
            acting: 0,
            begun: false,
            outstanding: BTreeSet::new(),
            active: BTreeMap::new(),
        }
    }

    pub(crate) fn acting(&self) -> bool {
        self.acting > 0
    }

    /// Stops waiting for the injections and heals in progress.
    pub(crate) fn give_up(&mut self) {
        self.acting = 0;
    }

    pub(crate) fn rolling(&self) -> bool {
        self.scheduler.rolling()
    }

    pub(crate) fn awaits_end(&self) -> bool {
        self.scheduler.awaits_end() || !self.outstanding.is_empty()
    }

    /// Whether a fault has been injected, and not yet healed.
    pub(crate) fn is_faulted(&self) -> bool {
        !self.active.is_empty()
    }

    pub(crate) fn awaits_event(&self) -> bool {
        self.scheduler.awaits_event()
    }

    pub(crate) fn begun(&self) -> bool {
        self.begun
    }

    /// Tells the scheduler which of the pause points that it needs this worker does not support.
    pub(crate) fn worker_has(&mut self, worker: u32, points: &[std::sync::Arc<str>]) {
        let lacking = self.scheduler.points().filter(|p| !points.contains(p));
        for point in lacking.cloned().collect::<Vec<_>>() {
            self.scheduler.lacks_point(worker, &point);
        }
    }

    /// Makes the operation stop at a named pause point if a fault plan needs that. `now` is the
    /// time since the load began, as in all methods of this type.
    pub(crate) fn stop_at_point(&self, worker: u32, lock: &str, op: &mut Op, now: Duration) {
        let stop_at = match op {
            Op::Write(w) => &mut w.stop_at,
            Op::Add(a) => &mut a.stop_at,
            _ => return,
        };
        *stop_at = self
            .scheduler
            .stop_at(worker, Some(lock), now)
            .map(Into::into);
    }

    pub(crate) fn on_cue(&mut self, cue: &Cue, now: Duration) -> Vec<Action> {
        self.scheduler.on_cue(cue, now)
    }

    /// When the next action is due, unless a client's event triggers one earlier.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.scheduler.next_tick()
    }

    /// The actions that are due.
    pub(crate) fn tick(&mut self, now: Duration) -> Vec<Action> {
        match self.next() {
            Some(at) if at <= now => self.scheduler.tick(now),
            _ => Vec::new(),
        }
    }

    /// Sends an injection or a heal to the fault injector.
    pub(crate) fn order(&mut self, mut action: Action) {
        if let Action::Install { order } = &mut action {
            order.not_before = Some(Instant::now() + order.ahead);
            self.begun = true;
        }
        self.acting += 1;
        // If the nemesis has ended, it has healed everything and the run is over.
        let _ = self.nemesis.send(action);
    }

    /// Handles a finished injection or heal. `holds` is true if the fault is now active.
    pub(crate) fn ended(&mut self, report: &Report, holds: bool, now: Duration) -> Vec<Action> {
        self.acting = self.acting.saturating_sub(1);
        if !report.installs() {
            if self.active.remove(&report.id) == Some(true) {
                self.outstanding.remove(&report.fault);
            }
            self.scheduler.healed(&report.id, now);
            return Vec::new();
        }
        if holds {
            let is_verified = report.status == FaultStatus::Installed;
            self.active.insert(report.id.clone(), is_verified);
        }
        let proving = report.since.map_or(Duration::ZERO, |at| at.elapsed());
        let since = holds.then(|| now.saturating_sub(proving));
        self.scheduler
            .settled(&report.id, &report.affects, since, now)
    }

    pub(crate) fn nothing_to_heal(&mut self, id: &str, now: Duration) {
        self.acting = self.acting.saturating_sub(1);
        self.scheduler.healed(id, now);
    }

    /// Ends the fault period, and returns the actions that heal the active faults.
    pub(crate) fn end(&mut self, now: Duration) -> Vec<Action> {
        self.scheduler.end(now)
    }

    /// Appends the new lines to `schedule.jsonl`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn save(&mut self) -> io::Result<()> {
        let mut text = Vec::new();
        for line in self.scheduler.take_lines() {
            serde_json::to_writer(&mut text, &line)?;
            text.push(b'\n');
        }
        if text.is_empty() {
            return Ok(());
        }
        fencepost_secrets::passwords::mask_json_lines(&mut text);
        self.file.write_all(&text)
    }
}
