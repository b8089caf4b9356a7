//! The main loop of a test case. It passes each action to the method that implements it, and
//! records the evidence that the action took place. It also warms up the client's connections
//! before the case, and releases the remaining locks afterwards.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::body::Phase;
use fencepost_history::{Mode, names};
use fencepost_proxy::Scope;
use fencepost_reports::suite::{Gap, GapKind, Proof, ProofKind, Step, Trigger};
use fencepost_testbed::record::events;
use fencepost_workloads::protocol::Answer;

use super::core::{Driver, Proved, Round, Stop, already};
use super::process::{Call, now};
use crate::cases::{Action, Actor, Terms};

impl Driver {
    /// Has a client of A's process use another lock once, so that its connections and sessions
    /// exist before the case, even if an earlier case has reset them.
    pub(crate) async fn warm_up(&mut self, actor: Actor) -> Result<(), Stop> {
        // Kubernetes allows no capitals in a name.
        let suffix = actor.to_string().to_lowercase();
        let key: Arc<str> = format!("{}{}-{suffix}", self.prefix, Scope::WARM_UP).into();
        let step = self.plan([format!("{actor} acquires and releases another lock")]);
        let wait = self.lock.leases(2.0);
        self.trace_from = 0;
        let mut result = self.acquire(actor, &key, Terms::USUAL, wait).await;
        if result.is_ok() {
            result = self.release_fully(actor, &key).await.and(result);
        }
        self.conclude(step, result)?;
        // A warm-up that did not go well belongs in the trace.
        let released = self
            .state
            .last_call(actor)
            .and_then(|call| self.state.answer(call));
        if matches!(released, Some(Answer::Released { held }) if *held != Some(false)) {
            self.trace_from = self.state.time(now());
        }
        Ok(())
    }

    /// Runs the actions up to the first one whose evidence is missing.
    pub(crate) async fn run(&mut self, actions: &[Action]) -> Result<(), Stop> {
        if self.lock.may_need_watching && actions.iter().any(|action| action.trigger().is_some()) {
            self.lock.measured.needs_watching.wait().await;
        }
        let first = self.plan(actions.iter().map(Action::to_string));
        for (nth, action) in actions.iter().enumerate() {
            let mut later = actions[nth + 1..].iter();
            let next = later.find(|a| matches!(a, Action::Hold(_) | Action::Start(_)));
            self.next_trap = match next {
                Some(Action::Hold(trap)) => Some(trap.clone()),
                _ => None,
            };
            if let Err(stop) = self.step(first + nth, action).await {
                self.end_faults();
                return Err(stop);
            }
        }
        Ok(())
    }

    /// Runs the actions that close every case. It continues if one lacks evidence, because a broken
    /// lock can be the cause, and the later actions then prove that.
    pub(crate) async fn run_ending(&mut self, actions: &[Action]) {
        let first = self.plan(actions.iter().map(Action::to_string));
        self.evidence.ending.get_or_insert(first);
        for (nth, action) in actions.iter().enumerate() {
            let result = self.step(first + nth, action).await;
            if matches!(result, Err(Stop::Stuck(_))) || self.has_hung_call() {
                return;
            }
        }
    }

    pub(crate) fn has_hung_call(&self) -> bool {
        let mut calls = self.state.open_calls();
        calls.any(|call| now() >= self.deadline(call))
    }

    /// Adds actions to the evidence before they run, and returns the position of the first.
    pub(super) fn plan(&mut self, actions: impl IntoIterator<Item = String>) -> usize {
        let first = self.evidence.steps.len();
        self.evidence
            .steps
            .extend(actions.into_iter().map(Step::new));
        first
    }

    async fn step(&mut self, step: usize, action: &Action) -> Result<(), Stop> {
        self.absorb();
        self.evidence.steps[step].began = Some(self.state.time(now()));
        let expiry = (self.holds_release_past_lease()).then_some(Trigger::ExpiredLease);
        self.evidence.steps[step].trigger = action.trigger().max(expiry);
        if let Some(journal) = &self.state.journal {
            journal.begin_step(&self.evidence, step);
        }
        let result = Box::pin(self.perform(action)).await;
        self.conclude(step, result)
    }

    pub(super) fn conclude(
        &mut self,
        step: usize,
        result: Result<Proved, Stop>,
    ) -> Result<(), Stop> {
        let stop = match result {
            Ok(Proved(kind, text)) => {
                let proof = Proof::new(kind, self.state.time(now()), text);
                self.evidence.steps[step].proof = Some(proof);
                return Ok(());
            }
            Err(stop) => stop,
        };
        let kind = match stop {
            Stop::NotApplicable(_) => GapKind::Impossible,
            Stop::Unsupported(_) => GapKind::Unsupported,
            Stop::OtherPath(_) if self.round > Round::First && !self.is_essential => {
                GapKind::Impossible
            }
            Stop::Suspect(_) if self.round > Round::First && !self.is_essential => GapKind::Suspect,
            Stop::Doubt(round, _) => {
                self.settling_round = self.settling_round.max(round);
                GapKind::Missing
            }
            Stop::Suspect(_) | Stop::OtherPath(_) | Stop::Missing(_) => GapKind::Missing,
            Stop::Stuck(_) => GapKind::Stuck,
        };
        let gap = &mut self.evidence.gap;
        gap.get_or_insert_with(|| Gap::new(kind, stop.to_string()));
        Err(stop)
    }

    async fn perform(&mut self, action: &Action) -> Result<Proved, Stop> {
        match action {
            Action::Acquire(actor, target) => self.take(*actor, *target).await,
            Action::Obtain(actor) => self.obtain(*actor).await,
            Action::ObtainOthers(actor) => self.obtain_others(*actor).await,
            Action::Regain => self.regain().await,
            Action::Try(actor, target) => self.try_lock(*actor, *target, Duration::ZERO).await,
            Action::TryFor(actor, target, wait) => self.try_lock(*actor, *target, *wait).await,
            Action::Inspect(actor) => self.inspect(*actor).await,
            Action::Wait(actors, target, wait) => self.queue(actors, *target, *wait).await,
            Action::StillWaits(actor) => self.still_waits(*actor).await,
            Action::TimesOut(actor) => self.times_out(*actor).await,
            Action::Served => self.served().await,
            Action::Granted(actor) => self.granted(*actor).await,
            Action::Release(actor, name) => self.release(*actor, &self.key(*name)).await,
            Action::ReleaseAgain(actor) => self.release_again(*actor).await,
            Action::Nest => self.nest().await,
            Action::Unnest => self.unnest().await,
            Action::Throw => self.throw().await,
            Action::Free => self.release_all(Some(self.name.clone())).await,
            Action::ReleaseAll => self.release_all(None).await,
            Action::Renew => self.renew().await,
            Action::Renews => self.renews().await,
            Action::Holds(actor, name) => self.still_holds(*actor, &self.key(*name)).await,
            Action::NeedsHolder(actor, why) => self.require(*actor, true, why),
            Action::ExpectsHolder(actor, why) => self
                .require(*actor, true, why)
                .map_err(|stop| Stop::Suspect(stop.to_string())),
            Action::NeedsNonHolder(actor, why) => self.require(*actor, false, why),
            Action::NoteUnlessHeld(note) => Ok(self.note_unless_held(note)),
            Action::Probe => self.probe().await,
            Action::Contest(time) => self.contest(*time).await,
            Action::TakeOver(actor) => self.take_over(*actor).await,
            Action::Notice => self.notice().await,
            Action::Keep => self.keep().await,
            Action::Sleep(time) => self.sleep(*time).await,
            Action::Outlast => self.outlast().await,
            Action::Expire => self.expire().await,
            Action::Recover => self.recover().await,
            Action::Start(operation) => self.start_operation(*operation).await,
            Action::HandOff => self.hand_off().await,
            Action::Reconnect => self.reconnect().await,
            Action::GiveUp(time) => self.await_timeout(*time).await,
            Action::FailCalls => self.fail_calls().await,
            Action::Finish => self.finish().await,
            Action::Endure(time, note) => self.endure(*time, note.as_ref()).await,
            Action::Hold(trap) => self.hold(trap).await,
            Action::ReleaseOrTry => self.release_or_try().await,
            Action::Admit(passage) => self.admit(*passage).await,
            Action::Deliver => self.deliver().await,
            Action::Discard => self.discard().await,
            Action::Refuse { is_lasting } => self.refuse(*is_lasting).await,
            Action::Fail => self.fail().await,
            Action::Cancel => self.cancel().await,
            Action::Disconnect(reach) => self.disconnect(*reach).await,
            Action::Heal => Ok(self.restore_traffic()),
            Action::Kill(actor) => self.kill(*actor).await,
            Action::Respawn => self.respawn().await,
            Action::Pause => self.pause().await,
            Action::Resume => self.resume().await,
            Action::Skew(seconds) => self.skew(*seconds).await,
            Action::Restart => self.restart().await,
            Action::Intervene(intervention) => self.intervene(*intervention).await,
            Action::AwaitRenewal => self.await_renewal().await,
            Action::Maintain => self.maintain().await,
            Action::BeginWrite => self.begin_write().await,
            Action::Write(actor) => self.write(*actor).await,
            Action::FinishWrite => self.finish_write().await,
            Action::AcquireMany(count) => self.acquire_many(*count).await,
            Action::RepeatCalls => self.repeat_calls().await,
            Action::Race(race) => self.race(*race).await,
            Action::Rename => Ok(self.rename()),
        }
    }

    pub(super) fn rename(&mut self) -> Proved {
        self.name = format!("{}-again", self.name).into();
        already("nobody has used this name")
    }

    fn require(&self, actor: Actor, holds: bool, otherwise: &str) -> Result<Proved, Stop> {
        if self.holds(actor) == holds {
            Ok(already("its last reports show that"))
        } else {
            Err(Stop::OtherPath(otherwise.into()))
        }
    }

    fn note_unless_held(&mut self, note: &str) -> Proved {
        if self.holds(Actor::A) {
            return already("A held the lock");
        }
        self.notes.push(note.into());
        already("the case has the note")
    }

    /// Ends the proxy's fault, the pause and the stopped write that an unfinished case has left.
    fn end_faults(&mut self) {
        self.next_trap = None;
        self.restore_traffic();
        if let Some(pause) = self.pause.take() {
            self.end_pause(Some(pause));
        }
        self.continue_write(Actor::A);
    }

    /// Has every client release what it has, and ends the history. A call that does not return is
    /// recorded as overdue.
    pub(crate) async fn close(&mut self) {
        // This also releases the other permit of a semaphore.
        self.mode = Mode::Exclusive;
        while self.release_all(None).await.is_err() {
            let open: Vec<Call> = self.state.open_calls().collect();
            let mut has_abandoned = false;
            for call in open {
                if self.state.failure.is_some() || now() >= self.deadline(call) {
                    self.abandon(call).await;
                    has_abandoned = true;
                }
            }
            if !has_abandoned || self.state.failure.is_some() {
                break;
            }
        }
        self.end_history();
    }

    /// Ends a case that is cut short, without waiting for any client.
    pub(crate) fn abort(&mut self) {
        self.end_faults();
        self.end_history();
    }

    fn end_history(&mut self) {
        self.record(events::phase(Phase::End));
        if let Some(((at, output), how)) = self.state.crash.clone().zip(self.state.failure.clone())
        {
            self.evidence.crash_output = output;
            self.evidence.crash = Some(Proof::new(ProofKind::State, self.state.time(at), how));
        }
    }

    /// Stops waiting for a call, and records its outcome as unknown. A ping shows whether only the
    /// call hangs or its whole worker does, in which case the worker counts as failed.
    async fn abandon(&mut self, call: Call) {
        let (actor, invoked) = (self.state[call].actor, self.state[call].invoked);
        let is_responsive = self.synchronise(actor, now()).await.is_ok();
        let mut hang = None;
        let why = if is_responsive && self.state.failure.is_none() {
            hang = self.locate_hang(call).await;
            let ms = (now() - invoked).as_millis();
            format!("{}no response within {ms} ms", names::OVERDUE)
        } else {
            "the case ended because a worker failed".into()
        };
        if let Some(seat) = &mut self.seats[actor.slot()]
            && self.state[call].result.is_none()
        {
            seat.is_stuck = true;
            self.hangs.extend(hang.map(|hang| (actor, hang)));
            seat.process.abandon(self.state[call].id);
            let unknown = Answer::Info(why.into());
            self.state.complete(call, unknown, None, now());
        }
    }
}
