//! Implements the actions of a store case, and records the evidence of each.

use std::time::Duration;

use fencepost_history::body::Phase;
use fencepost_history::{FaultKind, Refusal, names};
use fencepost_nemesis::{Env, ProcId};
use fencepost_proxy::{RequestId, StopAt};
use fencepost_reports::suite::{GapKind, ProofKind};
use fencepost_reports::words::clip;
use fencepost_testbed::record::events;
use fencepost_workloads::protocol::{Answer, Tokens};

use super::state::{Halt, Planned, StoreDriver};
use crate::lock::Actor::{A, B};
use crate::lock::{Actor, Name};
use crate::store::cases::{Access, Move, Point, StoreAction};
use crate::workers::clocks::{Clocks, Jump};
use crate::workers::proof::{Proved, Stop, already};
use crate::workers::stacks::sender;
use crate::workers::{Process, describe_processes, now};

const MONTH: Duration = Duration::from_secs(32 * 24 * 3600);
/// How long a worker may take to report its stacks, and a server to respond to a late request.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

/// The most characters of an error that a note quotes.
const ERROR_WIDTH: usize = 100;
const ERROR_NOTE: &str = "The store responded to an old token with an error. That is safe, but its caller cannot tell that the write had no effect.";

/// The text of an error. A rejection is none.
fn error_of(response: &Answer) -> Option<String> {
    match response {
        Answer::Fail(why) if Refusal::StaleFence.is(why) => None,
        Answer::Fail(why) | Answer::Info(why) => {
            Some(Vec::from_iter(why.split_whitespace()).join(" "))
        }
        _ => None,
    }
}

impl StoreDriver<'_> {
    /// Performs the actions of a case, up to the first that lacks evidence. Returns whether all
    /// have it, in which case the processes can serve another case.
    pub(crate) async fn run(&mut self, actions: &[StoreAction]) -> bool {
        self.recorder.record(events::phase(Phase::Load));
        let first = self.recorder.plan(actions.iter().map(ToString::to_string));

        let mut is_complete = true;
        for (step, action) in (first..).zip(actions) {
            self.recorder.evidence.steps[step].trigger = action.trigger();
            self.recorder.begin_step(step);
            match self.perform(action).await {
                Ok(proved) => self.recorder.prove_step(step, proved),
                Err(stop) => {
                    let kind = match stop {
                        Stop::NotApplicable(_) | Stop::OtherPath(_) => GapKind::Impossible,
                        Stop::Unsupported(_) => GapKind::Unsupported,
                        _ => GapKind::Missing,
                    };
                    self.recorder.add_gap(kind, &stop);
                    is_complete = false;
                    break;
                }
            }
        }

        self.end_skew().await;
        self.recorder.end_history();
        is_complete
    }

    /// Performs the actions, whatever the store responds, until a call hangs. Their history is not
    /// checked.
    pub(crate) async fn try_out(&mut self, actions: &[StoreAction]) {
        for action in actions {
            let has_failed = self.perform(action).await.is_err();
            if has_failed
                && [A, B]
                    .into_iter()
                    .any(|actor| self.holder(actor).open.is_some())
            {
                return;
            }
        }
    }

    async fn perform(&mut self, action: &StoreAction) -> Result<Proved, Stop> {
        match action {
            StoreAction::Call(actor, call, name) => self.call(*actor, *call, *name).await,
            StoreAction::Stop { point, is_sent } => self.stop(*point, *is_sent).await,
            StoreAction::TakeOver(point) => self.take_over(*point).await,
            StoreAction::Fail(point, mishap) => self.fail(*point, *mishap).await,
            StoreAction::Wait => self.wait().await,
            StoreAction::Age => self.age().await,
            StoreAction::Resume { then, after_error } => self.resume(then, *after_error).await,
            StoreAction::Finish => self.finish().await,
        }
    }

    async fn call(&mut self, actor: Actor, call: Move, name: Name) -> Result<Proved, Stop> {
        let holder = self.holder(actor);
        holder.planned.push_back(Planned {
            name,
            ..Planned::plain(call)
        });
        holder.response = None;

        self.advance(actor).await?;

        // A journal may well have a unique key on its values.
        let error = self.holder(actor).response.as_ref().and_then(error_of);
        if call == Move::Rewrite && error.is_some() {
            let why = "the store refuses a value that it already has with an error";
            return Err(Stop::NotApplicable(why.into()));
        }

        self.require_success(actor)?;
        Ok(Proved(
            ProofKind::Response,
            format!("{actor}'s call returned"),
        ))
    }

    /// Requires that the store has accepted the last call of a holder that had no rival.
    fn require_success(&mut self, actor: Actor) -> Result<(), Stop> {
        let Some(response) = self.holder(actor).response.clone() else {
            return Ok(());
        };
        match error_of(&response) {
            Some(error) if self.has_huge_tokens => {
                let note = format!("The store cannot take a huge token: {error}");
                self.recorder.notes.push(note);
                Err(Stop::NotApplicable(
                    "the store refuses such a token with an error".into(),
                ))
            }
            Some(error) => Err(Stop::Missing(format!(
                "{actor} got an error from the store ({error})"
            ))),
            None if matches!(response, Answer::Fail(_)) => Err(Stop::Missing(format!(
                "the store rejected {actor}, which had no rival"
            ))),
            None => Ok(()),
        }
    }

    async fn stop(&mut self, point: Point, is_sent: bool) -> Result<Proved, Stop> {
        // A lock without a lease must lose its connection, while that of the store stays open.
        let is_granted = self.processes.tokens == Tokens::Granted;
        let must_disconnect = is_granted && !self.lock.facts.lease;
        let trap = point
            .id_in(&self.surveyed.requests)
            .filter(|_| is_sent || must_disconnect);

        self.holder(A).planned.push_back(Planned {
            trap: trap.map(|request| (request.clone(), StopAt::Request)),
            ..Planned::plain(point.access.call())
        });

        let mut proved = already("A has not begun its call");
        if let Some(request) = trap {
            let exchange = self.advance_to(request).await?;
            self.ask_stack(point.access).await?;
            proved = self.record_delay(A)?;
            if must_disconnect {
                self.processes.of(A).proxy().reset_others(exchange);
                self.disconnected = Some(now());
            }
        } else if must_disconnect {
            let why = "the lock has no lease, and the store sends no request at which to stop";
            return Err(Stop::NotApplicable(why.into()));
        }

        if is_granted {
            let fault = self.begin_fault(A, "pause".into(), FaultKind::Pause);
            self.holder(A).pause = Some(fault);
            let stopped = self.processes.of(A).pause().await.map_err(Stop::Missing);
            let evidence = stopped.map(|count| describe_processes(count, "stopped"));
            proved = self.recorder.confirm_fault(Some(fault), evidence)?;
        }
        Ok(proved)
    }

    /// Lets A go on until the proxy stops it at `request`, and returns that exchange.
    pub(super) async fn advance_to(&mut self, request: &RequestId) -> Result<usize, Stop> {
        if let Halt::Trapped(exchange) = self.advance(A).await? {
            return Ok(exchange);
        }

        // If the call is slow, the lock may have sent the request during each rehearsal.
        let why = format!("A did not send the request {}", request.command);
        if self.processes.tokens == Tokens::Granted && self.lock.sends_in_background(request) {
            return Err(Stop::OtherPath(why));
        }
        Err(Stop::Missing(why))
    }

    async fn ask_stack(&mut self, access: Access) -> Result<(), Stop> {
        let worker = self.processes.of(A);
        if self.stack.is_none() || !worker.ask_stacks() {
            return Ok(());
        }

        let deadline = now() + PATIENCE;
        while worker.stacks().is_none() && now() < deadline {
            self.tick().await?;
        }
        let stacks = worker.stacks().unwrap_or_default();
        self.stack = Some(sender(stacks, access.method().name()));
        Ok(())
    }

    pub(super) fn begin_fault(&mut self, actor: Actor, name: String, kind: FaultKind) -> usize {
        let target = ProcId::Worker(actor.worker() as u32);
        self.recorder.begin_fault(name, kind, vec![target])
    }

    /// Records that the proxy holds back a request of this holder.
    fn record_delay(&mut self, actor: Actor) -> Result<Proved, Stop> {
        let fault = self.begin_fault(actor, format!("{}delay", names::PROXY), FaultKind::Cut);
        self.holder(actor).delay = Some(fault);
        let evidence = format!("the proxy holds {actor}'s request");
        self.recorder.confirm_fault(Some(fault), Ok(evidence))
    }

    async fn take_over(&mut self, point: Option<Point>) -> Result<Proved, Stop> {
        let mut calls = [Move::Acquire, Move::Read, Move::Write].map(Planned::plain);
        if let Some(point) = point {
            let position = if point.access == Access::Read { 1 } else { 2 };
            let request = point.id_in(&self.surveyed.requests).cloned();
            calls[position].trap = request.map(|request| (request, StopAt::Request));
        }
        let [acquire, read, write] = calls;

        // Before its write, B needs no proxy to stop it.
        let has_to_wait = point.is_some_and(|point| point.request == 1);
        self.holder(B).planned.extend([acquire, read]);
        self.holder(B).response = None;
        let halt = if has_to_wait {
            let halt = self.advance(B).await?;
            if !matches!(
                self.holder(B).response,
                Some(Answer::Fail(_) | Answer::Info(_))
            ) {
                self.holder(B)
                    .planned
                    .push_back(Planned::plain(Move::Write));
            }
            halt
        } else {
            self.holder(B).planned.push_back(write);
            self.advance(B).await?
        };

        // An error is one way to tell B that A is in the middle of a call.
        let has_error = self
            .holder(B)
            .response
            .as_ref()
            .and_then(error_of)
            .is_some();
        match halt {
            Halt::Trapped(_) => self.record_delay(B),
            Halt::Blocked => Ok(Proved(ProofKind::Waiting, "B waits for A".into())),
            Halt::Finished if has_error && self.holder(A).delay.is_some() => Ok(Proved(
                ProofKind::Response,
                "B got an error while A was in its call".into(),
            )),
            Halt::Finished => {
                self.require_success(B)?;
                if point.is_some() && !has_to_wait {
                    return Err(Stop::OtherPath("B did not send that request".into()));
                }
                Ok(Proved(
                    ProofKind::Response,
                    "the store accepted B's calls".into(),
                ))
            }
        }
    }

    async fn wait(&mut self) -> Result<Proved, Stop> {
        let time = self.lock.leases(2.0);
        let end = now() + time;
        while now() < end {
            self.tick().await?;
        }

        // If B was waiting for A, the store may have given up on A by now.
        self.advance(B).await?;
        Ok(Proved(ProofKind::Time, format!("{time:?} passed")))
    }

    async fn age(&mut self) -> Result<Proved, Stop> {
        let Some(env) = self.cluster.store_env() else {
            return Err(Stop::NotApplicable(
                "the test has not started the store's servers".into(),
            ));
        };
        let jump = Jump::prepare(
            env,
            env.procs(),
            "the store's",
            Clocks::Wall,
            MONTH.as_secs_f64(),
        )?;

        let effect;
        (self.skew, effect) = jump.inject().await;
        let text = "the servers read the later time";
        effect.map(|()| Proved(ProofKind::Fault, text.into()))
    }

    async fn end_skew(&mut self) {
        if let Some((mut skew, env)) = self.skew.take().zip(self.cluster.store_env()) {
            skew.heal(env).await;
        }
    }

    async fn resume(&mut self, then: &[Move], after_error: bool) -> Result<Proved, Stop> {
        let was_in_call = self.holder(A).open.is_some();
        let calls = then.iter().copied().chain([Move::Release]);
        self.holder(A).planned.extend(calls.map(Planned::plain));
        self.let_go(A, after_error).await?;
        if let Halt::Blocked = self.advance(A).await? {
            return Ok(Proved(ProofKind::Waiting, "A waits for B".into()));
        }

        let error = self.holder(A).response.as_ref().and_then(error_of);
        match error.map(|error| clip(&error, ERROR_WIDTH)) {
            Some(error) if self.skew.is_some() => {
                let why =
                    format!("after the jump of the store's clock, the write got an error: {error}");
                return Err(Stop::NotApplicable(why));
            }
            Some(error) if !was_in_call && self.holder(B).delay.is_none() => {
                self.recorder
                    .notes
                    .push(format!("{ERROR_NOTE} The error was: {error}"));
            }
            _ => {}
        }
        self.end_skew().await;
        Ok(Proved(ProofKind::Response, "A's calls returned".into()))
    }

    /// Ends the faults of a holder. With `resets`, its held request is lost with its connection.
    async fn let_go(&mut self, actor: Actor, resets: bool) -> Result<(), Stop> {
        let worker = self.processes.of(actor);
        let (proxy, holder) = (worker.proxy(), self.holder(actor));
        let (delay, pause) = (holder.delay.take(), holder.pause.take());
        let held = proxy.capture().trapped;
        proxy.set_trap(None);

        if pause.is_some() {
            self.recorder.resume(actor.worker());
            self.recorder.heal_fault(pause, || worker.resume());
        }
        if resets {
            self.recorder.heal_fault(delay, || proxy.reset(Vec::new()));
            return Ok(());
        }
        self.recorder.heal_fault(delay, || proxy.resume());

        // If the client has given up its request, only the proxy knows when that has taken effect.
        let has_given_up = self.recorder.calls.open_of(actor).is_none();
        let is_pending = |exchange: usize| {
            let capture = proxy.capture();
            !capture.is_done(&capture.exchanges[exchange])
        };
        let deadline = now() + PATIENCE;
        while has_given_up && held.is_some_and(is_pending) && now() < deadline {
            self.tick().await?;
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<Proved, Stop> {
        self.let_go(B, false).await?;
        for actor in [B, A] {
            while let Halt::Trapped(_) = self.advance(actor).await? {
                self.let_go(actor, false).await?;
            }
        }
        Ok(Proved(ProofKind::Response, "all calls returned".into()))
    }
}
