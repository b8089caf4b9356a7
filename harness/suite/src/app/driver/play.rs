//! The steps of each kind of case.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use fencepost_findings::{Evidence, Gap, GapKind, ProofKind, Step};
use fencepost_proxy::{Refused, StopAt};
use fencepost_reports::suite::{Effect, TraceLine};

use super::copy::{Copy, Trap, Turn, request_of};
use super::halt::Halt;
use super::record;
use super::stage::Stage;
use super::time::{DAY, Span, TWO_HOURS};
use super::world::World;
use crate::app::cases::outcome::{self, Outcome};
use crate::app::cases::plan::{Fault, Plan, Point, Timing};
use crate::app::cases::recording::Name::{self, A, B, C, D};
use crate::app::cases::recording::{Observation, Recording, Standing, Wait};
use crate::app::cases::reference::Reference;
use crate::app::cases::request::Role;

/// The time that a copy gets to reach a request, or to end.
const TO_GET_THROUGH: Span = Span {
    limit: TWO_HOURS,
    rounds: 300,
};
/// A lease is renewed at least every half of its length, so these rounds outlast several.
const SEVERAL_LEASES: Span = Span {
    limit: TWO_HOURS,
    rounds: 12,
};
/// Some locks are taken over only after their successor has watched them for a whole lease.
const TO_TAKE_OVER: Span = Span {
    limit: TWO_HOURS,
    rounds: 40,
};
/// The time that a rival gets to use up its retries.
const TO_RETRY: Span = Span {
    limit: Duration::from_secs(10),
    rounds: 12,
};

/// A daemon has done its work once its outcome has not grown for this many rounds.
const QUIET_ROUNDS: usize = 12;

/// What an attempt leaves in its folder.
pub(crate) struct Played {
    pub recording: Recording,
    pub trace: Vec<TraceLine>,
    pub evidence: Evidence,
}

/// How a shell command has failed.
pub(crate) struct Failed {
    pub code: Option<i32>,
    pub output: Vec<String>,
}

/// Runs `--setup`, and makes its result the state from which every case starts.
pub(crate) async fn set_up(world: &mut World, logs: &Path) -> Result<Option<Failed>, Halt> {
    let mut failed = None;
    if let Some(line) = world.app.setup.clone() {
        failed = run_shell(world, &line, "setup", logs).await?;
    }
    world.save().await?;
    Ok(failed)
}

/// Runs a command of the user's in the same isolation as a copy.
async fn run_shell(
    world: &mut World,
    line: &str,
    name: &str,
    logs: &Path,
) -> Result<Option<Failed>, Halt> {
    let mut stage = Stage::new(world, logs);
    stage.start_command(A, &["sh", "-c", line].map(String::from), name, None)?;
    stage.wait_for(TO_GET_THROUGH, have_all_ended).await?;

    let copy = &stage.copies[0];
    let code = copy.exit_code();
    Ok((code != Some(0)).then(|| {
        let refused = copy.program.refused().into_iter();
        let refused =
            refused.map(|destination| format!("its connection to {destination} was refused"));
        Failed {
            code,
            output: copy.output().into_iter().chain(refused).collect(),
        }
    }))
}

/// Makes one attempt. If one of its actions does not take place, the evidence says so.
pub(crate) async fn play(
    world: &mut World,
    reference: &Reference,
    plan: &Plan,
    logs: &Path,
) -> Result<Played, Halt> {
    world.restore().await?;
    let mut player = Player {
        stage: Stage::new(world, logs),
        reference,
        recording: Recording::new(plan.clone()),
        logs,
    };
    if plan.point().is_some() {
        player.stage.most_requests = 3 * reference.requests.len() + 200;
    }

    match player.perform(plan).await {
        Ok(()) => {}
        Err(Halt::Gap(gap)) => {
            let evidence = &mut player.stage.evidence;
            evidence.steps.push(Step::new("the case goes on".into()));
            evidence.gap = Some(gap);
        }
        Err(error) => return Err(error),
    }

    let Player {
        stage,
        mut recording,
        ..
    } = player;
    let trace = record::complete(&stage, &mut recording);
    Ok(Played {
        recording,
        trace,
        evidence: stage.evidence,
    })
}

fn have_all_ended(stage: &Stage<'_>) -> bool {
    stage.copies.iter().all(|copy| copy.ended.is_some())
}

/// Whether a copy has ended, or the proxy holds it.
fn has_stopped(position: usize) -> impl Fn(&Stage<'_>) -> bool {
    move |stage| stage.copies[position].standing() != Standing::Waiting
}

/// Each copy is known by its position on the stage.
struct Player<'a> {
    stage: Stage<'a>,
    reference: &'a Reference,
    recording: Recording,
    logs: &'a Path,
}

impl Player<'_> {
    async fn perform(&mut self, plan: &Plan) -> Result<(), Halt> {
        match plan {
            Plan::Serial { timing } => return self.serial(*timing).await,
            Plan::Race { at, rival_at } => self.race(at, rival_at.as_ref()).await?,
            Plan::Slow {
                at,
                is_cut,
                limit_ms,
            } => {
                self.slow(at, *is_cut, limit_ms.map(Duration::from_millis))
                    .await?
            }
            Plan::Pause { at, rival_at } => self.pause(at, rival_at.as_ref()).await?,
            Plan::RivalError {
                at,
                rival_at,
                fault,
            } => self.rival_error(at, rival_at, *fault).await?,
            Plan::Crash { at, fault } => self.crash(at, *fault).await?,
        }
        self.finish().await?;
        self.observe().await
    }

    async fn serial(&mut self, timing: Timing) -> Result<(), Halt> {
        // Every field of a date or a time differs from that of the first serial case.
        let minute = Duration::from_secs(61);
        let (first_delay, later_delay) = match timing {
            Timing::Now => (None, None),
            Timing::AMinuteLater => (Some(minute), None),
            Timing::OnThreeDays => (Some(DAY + minute * 61), Some(DAY)),
        };

        for (name, delay) in [(A, first_delay), (B, later_delay), (C, later_delay)] {
            if let Some(delay) = delay.filter(|_| self.stage.world.can_skip_time) {
                self.stage.leap(delay).await?;
            }
            let copy = self.stage.start(name, None)?;
            if self.reference.rules.is_daemon {
                return self.watch_daemon(copy).await;
            }

            self.stage.wait_for(TO_GET_THROUGH, have_all_ended).await?;
            self.end_turn(copy);
            if name == A && self.copy(copy).exit_code() != Some(0) {
                break;
            }
            self.observe().await?;
        }
        Ok(())
    }

    /// Lets a daemon run alone. Its turn lasts until its outcome has reached its full size, and its
    /// later rounds show what it does if there is no work.
    async fn watch_daemon(&mut self, copy: usize) -> Result<(), Halt> {
        struct Round {
            outcome: Outcome,
            progress: usize,
            turn: Turn,
        }
        let one_round = Span {
            limit: TWO_HOURS,
            rounds: 1,
        };

        let (mut growth, mut quiet) = (Vec::<Round>::new(), 0);
        self.stage.settle().await?;
        for _ in 0..TO_GET_THROUGH.rounds {
            let outcome = self.stage.world.outcome().await?;
            let progress = outcome::size(&outcome) + self.kinds_of_unread_writes(copy);
            quiet += 1;
            if progress != growth.last().map_or(0, |round| round.progress) {
                quiet = 0;
                growth.push(Round {
                    outcome,
                    progress,
                    turn: self.turn_so_far(copy),
                });
            }
            if (quiet >= QUIET_ROUNDS && !growth.is_empty()) || self.copy(copy).ended.is_some() {
                break;
            }
            self.stage.pass_time(one_round, have_all_ended).await?;
        }

        // If the outcome never stops growing, the first and the last observation show that.
        let done = if quiet >= QUIET_ROUNDS {
            growth.pop()
        } else {
            growth.into_iter().next()
        };
        self.end_turn(copy);
        if let Some(round) = done {
            self.copy(copy).turn = Some(round.turn);
            self.recording.observations.push(Observation {
                outcome: round.outcome,
                failed_check: None,
            });
        }
        self.observe().await
    }

    /// How many different writes a copy has sent to the services whose data cannot be read. For
    /// those, only a new kind of write shows progress.
    fn kinds_of_unread_writes(&self, position: usize) -> usize {
        let unread = self.stage.world.services().filter(|own| !own.is_readable());
        let unread = Vec::from_iter(unread.map(|service| &service.name));

        let requests = record::copy(&self.stage, position).requests.into_iter();
        let writes =
            requests.filter(|sent| sent.role == Role::Write && unread.contains(&&sent.service));
        BTreeSet::from_iter(writes.map(|sent| sent.shapes.command)).len()
    }

    async fn race(&mut self, at: &Point, rival_at: Option<&Point>) -> Result<(), Halt> {
        let first = self.stop(A, at, StopAt::Request).await?;
        let rival = self.give_turn(B, rival_at).await?;

        if self.copy(rival).held().is_some() {
            self.release(first);
            self.let_run(first).await?;
        }

        self.require_patience(first)?;
        self.require_patience(rival)
    }

    /// A race has not taken place if a held copy timed out only because the other was slow.
    fn require_patience(&mut self, position: usize) -> Result<(), Halt> {
        let skipped = self.stage.now().skipped;
        let copy = self.copy(position);
        let Some((trapped, waited)) = copy.trapped.and_then(|own| Some((own, own.gave_up?))) else {
            return Ok(());
        };

        // The timeout is part of the case if it came from the steps of the clocks.
        if skipped - trapped.since.skipped > waited / 2 {
            return Ok(());
        }
        Err(Halt::missing(format!(
            "{} gave its request up after {:.1} s, before the other copy had finished; use a less busy machine or a longer timeout",
            copy.name,
            waited.as_secs_f64()
        )))
    }

    async fn slow(
        &mut self,
        at: &Point,
        is_cut: bool,
        limit: Option<Duration>,
    ) -> Result<(), Halt> {
        let holder = self.stop(A, at, StopAt::Request).await?;
        if let Some(exchange) = self.copy(holder).held().filter(|_| is_cut) {
            self.copy(holder).proxy.isolate(exchange);
            self.note_fault(holder, "loses its other connections", None);
        }

        let before = self.copy(holder).traffic();
        let (began, limit) = (self.stage.now(), limit.unwrap_or(TWO_HOURS));
        let has_given_up = |stage: &Stage<'_>| stage.copies[holder].held().is_none();
        (self.stage.pass_time(
            Span {
                limit,
                ..SEVERAL_LEASES
            },
            has_given_up,
        ))
        .await?;

        // A copy without connections has no lease to keep, but may retry for many rounds.
        let remaining = limit.saturating_sub(self.stage.now().since(began));
        if is_cut && !remaining.is_zero() && !has_given_up(&self.stage) {
            self.stage.leap(remaining).await?;
        }
        if has_given_up(&self.stage) {
            return Ok(());
        }

        let after = self.copy(holder).traffic();
        self.recording.wait = Wait {
            has_sent: after.exchanges > before.exchanges,
            has_closed_connection: after.closed_connections > before.closed_connections,
            was_obstructed: after.unread_bytes > before.unread_bytes,
        };

        self.give_turn(B, None).await?;
        self.prepare_wake(holder).await;
        Ok(())
    }

    async fn pause(&mut self, at: &Point, rival_at: Option<&Point>) -> Result<(), Halt> {
        let holder = self.stop(A, at, StopAt::Request).await?;
        let copy = self.copy(holder);
        copy.program.pause();
        (copy.is_paused, copy.has_request_under_way) = (true, true);
        self.stage.settle().await?;
        self.note_fault(holder, "is paused", Some(Effect::Stops));
        self.stage.leap(TWO_HOURS).await?;

        let rival = self.give_turn(B, rival_at).await?;
        self.stage
            .pass_time(TO_TAKE_OVER, has_stopped(rival))
            .await?;
        self.end_turn(rival);
        let is_rival_inside = self.copy(rival).held().is_some();
        self.prepare_wake(holder).await;

        // A's overdue timers fire before it gets its response, so it has every chance to notice.
        self.copy(holder).program.resume();
        self.copy(holder).is_paused = false;
        self.stage.note(
            ProofKind::Heal,
            Some(A),
            "is resumed".into(),
            Some(Effect::Resumes),
        );
        self.stage.settle().await?;
        self.release(holder);

        if is_rival_inside {
            self.let_run(holder).await?;
            self.give_turn(C, None).await?;
        }
        Ok(())
    }

    async fn rival_error(
        &mut self,
        at: &Point,
        rival_at: &Point,
        fault: Fault,
    ) -> Result<(), Halt> {
        let holder = self.stop(A, at, StopAt::Request).await?;
        let rival = self.stop(B, rival_at, StopAt::Request).await?;
        self.strike(rival, fault).await?;

        let is_over =
            |stage: &Stage<'_>| has_stopped(rival)(stage) || stage.copies[holder].held().is_none();
        self.stage.pass_time(TO_RETRY, is_over).await?;
        self.end_turn(rival);
        self.copy(rival).proxy.resume();
        Ok(())
    }

    async fn crash(&mut self, at: &Point, fault: Fault) -> Result<(), Halt> {
        let stop_at = if fault == Fault::LostResponse {
            StopAt::Response
        } else {
            StopAt::Request
        };
        let victim = self.stop(A, at, stop_at).await?;
        self.strike(victim, fault).await?;
        self.stage.wait_for(TO_TAKE_OVER, have_all_ended).await?;
        self.kill(victim).await?;

        let successor = self.give_turn(C, None).await?;
        let record = record::copy(&self.stage, successor);
        if self.reference.is_turned_away(&record) {
            self.kill(successor).await?;
            self.stage.leap(DAY).await?;

            let last = self.give_turn(D, None).await?;
            self.stage
                .pass_time(TO_TAKE_OVER, has_stopped(last))
                .await?;
            self.end_turn(last);
            if self
                .reference
                .is_turned_away(&record::copy(&self.stage, last))
            {
                self.kill(last).await?;
            }
        }
        Ok(())
    }

    /// Does to a copy what `fault` says, at the request that the proxy holds.
    async fn strike(&mut self, position: usize, fault: Fault) -> Result<(), Halt> {
        if fault == Fault::Kill {
            return self.kill(position).await;
        }
        if fault == Fault::Term {
            self.copy(position).program.terminate();
            self.note_fault(position, "gets SIGTERM", None);
            self.stage.settle().await?;
            self.release(position);
            return Ok(());
        }

        let exchange = self.copy(position).end_hold();
        let exchange = exchange
            .ok_or_else(|| Halt::missing("the copy gave its request up too soon".into()))?;
        let (proxy, doors) = (&self.stage.copies[position].proxy, &self.stage.world.doors);
        let text = match fault {
            Fault::Error => {
                proxy.refuse(Refused::One(exchange));
                "gets an error for that request"
            }
            Fault::Reset => {
                proxy.reset(Vec::new());
                "has its connections reset"
            }
            Fault::Outage => {
                let service = &doors[proxy.capture().exchanges[exchange].server].service;
                proxy.reset_only(exchange);
                proxy.disconnect(Vec::from_iter(
                    (0..doors.len()).filter(|own| doors[*own].service == *service),
                ));
                "cannot reach that service"
            }
            _ => {
                proxy.reset_only(exchange);
                "loses its connection before the response arrives"
            }
        };
        self.note_fault(position, text, None);
        self.stage.settle().await?;

        if fault == Fault::Error
            && !self.copy(position).proxy.capture().exchanges[exchange].is_refused
        {
            return Err(Halt::missing(
                "the proxy could not refuse the request".into(),
            ));
        }
        Ok(())
    }

    /// Kills a copy unless it has ended.
    async fn kill(&mut self, position: usize) -> Result<(), Halt> {
        if self.copy(position).ended.is_none() {
            self.note_fault(position, "is killed", Some(Effect::Stops));
            self.copy(position).program.kill();
        }
        while self.copy(position).ended.is_none() {
            self.stage.settle().await?;
        }
        Ok(())
    }

    fn note_fault(&mut self, position: usize, text: &str, effect: Option<Effect>) {
        let name = self.copy(position).name;
        self.stage
            .note(ProofKind::Fault, Some(name), text.into(), effect);
    }

    fn copy(&mut self, position: usize) -> &mut Copy {
        &mut self.stage.copies[position]
    }

    fn start(&mut self, name: Name, at: Option<&Point>, stop_at: StopAt) -> Result<usize, Halt> {
        let trap = at.map(|point| Trap {
            point,
            stop_at,
            recurring: &self.reference.recurring,
        });
        self.stage.start(name, trap)
    }

    /// Starts a copy, and lets it run until it stands at a request.
    async fn stop(&mut self, name: Name, at: &Point, stop_at: StopAt) -> Result<usize, Halt> {
        let position = self.start(name, Some(at), stop_at)?;
        self.stage
            .wait_for(TO_GET_THROUGH, has_stopped(position))
            .await?;
        self.end_turn(position);

        if self.copy(position).trapped.is_none() {
            return Err(Halt::missing(format!(
                "{name} did not send its request again"
            )));
        }
        if self.copy(position).held().is_none() {
            let reason = format!("{name} does not wait for the response to that request");
            return Err(Halt::Gap(Gap::new(GapKind::Impossible, reason)));
        }
        self.note_hold(position, at, stop_at);
        Ok(position)
    }

    fn note_hold(&mut self, position: usize, at: &Point, stop_at: StopAt) {
        let text = match stop_at {
            StopAt::Request => format!("is held just before {}", at.command),
            StopAt::Response => format!("waits for the response to {}", at.command),
        };
        let name = self.copy(position).name;
        self.stage.note(ProofKind::Waiting, Some(name), text, None);
    }

    /// Starts a copy, and lets it get as far as it can, but no further than `at`.
    async fn give_turn(&mut self, name: Name, at: Option<&Point>) -> Result<usize, Halt> {
        let position = self.start(name, at, StopAt::Request)?;
        self.let_run(position).await?;
        self.end_turn(position);

        if let Some(at) = at.filter(|_| self.copy(position).held().is_some()) {
            self.note_hold(position, at, StopAt::Request);
        } else {
            self.note_blocked(position);
        }
        Ok(position)
    }

    /// Notes if a server keeps the last request of a copy waiting.
    fn note_blocked(&mut self, position: usize) {
        let copy = &self.stage.copies[position];
        let unanswered = copy.unanswered();
        let last = unanswered.iter().max_by_key(|exchange| exchange.seen);
        if let Some(request) = last.and_then(request_of).filter(|_| copy.is_awake()) {
            let text = format!("waits for the response to {}", request.command);
            (self.stage).note(ProofKind::Waiting, Some(copy.name), text, None);
        }
    }

    /// Lets as much time pass as an undisturbed run needs for its own sleeps, and little more.
    async fn let_run(&mut self, position: usize) -> Result<(), Halt> {
        let span = Span {
            limit: Duration::from_millis(2 * self.reference.sleeps_ms + 100),
            ..TO_GET_THROUGH
        };
        self.stage.pass_time(span, has_stopped(position)).await
    }

    fn turn_so_far(&mut self, position: usize) -> Turn {
        let now = self.stage.now();
        let copy = self.copy(position);
        Turn {
            skipped: copy.ended.unwrap_or(now).skipped - copy.started.skipped,
            exchanges: copy.exchanges(),
            standing: copy.standing(),
        }
    }

    fn end_turn(&mut self, position: usize) {
        self.copy(position).turn = Some(self.turn_so_far(position));
    }

    /// Records the state that a copy meets which may have lost its lock.
    async fn prepare_wake(&mut self, position: usize) {
        let exchanges = self.copy(position).exchanges();
        self.copy(position).before_wake = Some(exchanges);

        // While a rival is inside, its work is incomplete. And an open transaction can keep the
        // data from being read. Neither is an error.
        let mut others = self.stage.copies.iter().skip(position + 1);
        if others.all(|copy| copy.held().is_none()) {
            self.recording.before_wake = self.stage.world.outcome().await.ok();
        }
    }

    fn release(&mut self, position: usize) {
        if self.copy(position).end_hold().is_some() {
            let name = self.copy(position).name;
            self.stage
                .note(ProofKind::Heal, Some(name), "goes on".into(), None);
            self.copy(position).proxy.resume();
        }
    }

    /// Lets the copies go on, one after another, and waits until they have done all that they can.
    async fn finish(&mut self) -> Result<(), Halt> {
        for position in 0..self.stage.copies.len() {
            self.release(position);
            self.stage.settle().await?;
        }
        if self.reference.rules.is_daemon {
            return self.stage.pass_time(SEVERAL_LEASES, have_all_ended).await;
        }

        // A waiter may poll for longer than its rounds last, if the lock must expire first.
        self.stage.wait_for(TO_TAKE_OVER, have_all_ended).await?;
        let running = self.stage.copies.iter().filter(|copy| copy.ended.is_none());
        let records =
            (0..self.stage.copies.len()).map(|position| record::copy(&self.stage, position));
        let is_waiting = records
            .filter(|copy| copy.exit.is_none())
            .all(|copy| self.reference.ends_as_busy(&copy.requests));
        if running.count() > 0 && is_waiting {
            self.stage.leap(TWO_HOURS).await?;
        }
        self.stage.wait_for(TO_GET_THROUGH, have_all_ended).await?;

        match self.stage.copies.iter().find(|copy| copy.ended.is_none()) {
            Some(copy) => Err(Halt::missing(format!("{} did not end", copy.name))),
            None => Ok(()),
        }
    }

    async fn observe(&mut self) -> Result<(), Halt> {
        let outcome = self.stage.world.outcome().await?;
        let mut failed_check = None;
        if let Some(line) = self.stage.world.app.check.clone() {
            let failed = run_shell(self.stage.world, &line, "check", self.logs).await?;
            failed_check = failed.map(|failed| failed.output);
        }

        self.recording.observations.push(Observation {
            outcome,
            failed_check,
        });
        Ok(())
    }
}
