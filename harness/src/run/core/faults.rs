//! Between the run and its schedule of faults.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::body::FaultStatus;
use fencepost_nemesis::Report;
use fencepost_nemesis::schedule::{Action, Cue, CueKind};
use fencepost_workloads::protocol::BEFORE_STORE_WRITE;
use tokio::sync::oneshot;

use super::phases::Standing;
use super::state::State;
use crate::run::events;

impl State {
    fn since_load(&self) -> Duration {
        self.phases
            .since_load(self.recording.now())
            .unwrap_or_default()
    }

    /// Tells the schedule of something that a client did.
    pub(crate) fn cue_of(&mut self, kind: CueKind, slot: usize) {
        let s = &self.clients[slot];
        self.cue(Cue::new(kind, s.worker as u32, Some(s.key.clone())).owner(s.owner()));
    }

    /// Tells the schedule what happened, once the load has begun.
    pub(crate) fn cue(&mut self, cue: Cue) {
        if let Some(now) = self.phases.since_load(self.recording.now()) {
            let actions = self.schedule.on_cue(&cue, now);
            self.act(actions);
        }
    }

    /// Does what is due by time.
    pub(crate) fn tick(&mut self) {
        if self.phases.under_load() {
            let actions = self.schedule.tick(self.since_load());
            self.act(actions);
        }
    }

    /// The time of faults is over.
    pub(crate) fn end_faults(&mut self) {
        let actions = self.schedule.end(self.since_load());
        self.act(actions);
    }

    fn act(&mut self, actions: Vec<Action>) {
        let installs = actions.iter().any(|a| matches!(a, Action::Install { .. }));
        if installs && self.never_granted() {
            return self.useless();
        }
        for action in actions {
            match action {
                Action::Go { worker, op } => self.go(worker as usize, op),
                order => self.schedule.order(order),
            }
        }
    }

    fn go(&mut self, worker: usize, id: u64) {
        let Some(slot) = self.workers.go(worker, id) else {
            return;
        };
        let (name, s) = (self.workers.process(worker), &self.clients[slot]);
        let point: Arc<str> = BEFORE_STORE_WRITE.into();
        let draft = events::point(name, &s.key, &point, s.process, true);
        self.record(draft);
    }

    /// Records what the nemesis reports, and lets the schedule go on.
    pub(crate) fn reported(
        &mut self,
        report: &Report,
        holds: bool,
        recorded: Option<oneshot::Sender<()>>,
    ) {
        self.record(events::fault(report));
        self.flush();
        if let Some(recorded) = recorded {
            // Whoever does not wait any more need not be told.
            let _ = recorded.send(());
        }
        self.progress.set_note(format!(
            "{} {} {}",
            report.fault, report.action, report.status
        ));
        self.workers.note_pauses(report, self.recording.now());
        if report.status != FaultStatus::Started {
            let actions = self.schedule.ended(report, holds, self.since_load());
            self.act(actions);
        }
    }

    pub(crate) fn nothing_to_heal(&mut self, id: &str) {
        self.schedule.nothing_to_heal(id, self.since_load());
    }
}
