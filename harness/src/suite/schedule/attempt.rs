//! Runs a test case once: gets its worker processes, performs its actions, and saves its folder. A
//! case gets a further attempt if one of its actions could not be shown to have taken place.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fencepost_checker::verdict::Symptom;
use fencepost_history::body::Phase;
use fencepost_history::{Baseline, Mode};
use fencepost_reports::suite::{CaseResult, CaseStatus, Repeats};

use super::context::Context;
use super::folder::Folder;
use super::seating::{self, Demand};
use crate::proxy::RequestId;
use crate::record::events;
use crate::suite::cases::{Action, Actor, Case, Need, Operation, ending};
use crate::suite::driver::{Driver, Round, Stop, WallClock};
use crate::suite::findings::verdict::{self, clock_step_note};

impl Round {
    /// Which processes a case needs in this round. A recording needs fresh ones, because it could
    /// include the leftover requests of earlier cases.
    fn demand(self, case: &Case) -> Demand {
        match self {
            Round::First if case.records().is_none() => Demand::Any,
            Round::First | Round::Quiet => Demand::Fresh,
            Round::LongerLease => Demand::LongerLease,
        }
    }

    /// Whether the case gets servers of its own. If it must run again, it does so alone on the
    /// usual ones, so a second set that does not start costs only time.
    fn has_spare_servers(self, case: &Case, cx: &Context) -> bool {
        self == Round::First && cx.spare.are_possible() && case.needs().contains(&Need::OwnServers)
    }

    /// Whether no other case may run beside this attempt.
    pub(super) fn is_alone(self, case: &Case, cx: &Context) -> bool {
        case.is_alone() && !self.has_spare_servers(case, cx)
    }

    fn next(self) -> Option<Round> {
        match self {
            Round::First => Some(Round::Quiet),
            Round::Quiet => Some(Round::LongerLease),
            Round::LongerLease => None,
        }
    }
}

/// One run of a case.
pub(super) struct Attempt {
    pub result: CaseResult,
    pub round: Round,
    /// The requests that A made after the last disturbance.
    pub requests: Vec<RequestId>,
    /// Every action before the ending has its evidence.
    pub reached: bool,
    /// It had a safety violation by the first probe of its ending.
    pub failed_early: bool,
    /// Its undisturbed operation succeeded without any traffic through the proxy.
    pub was_silent: bool,
    /// The cases that A's process had served before.
    pub earlier_cases: Vec<Case>,
    /// A clause that says how the machine or a server was overloaded, if that was recorded.
    pub overload: Option<String>,
    /// A lost its lock after renewals that may have met connections which a reset had closed.
    pub has_stale_connections: bool,
    /// The round that follows if it was not reached, or if the wall clock has stepped.
    next_round: Option<Round>,
    has_clock_step: bool,
}

impl Attempt {
    pub(super) fn without_run(cx: &Context, case: &Case, status: CaseStatus, why: String) -> Self {
        let mut result = planned(cx, case);
        (result.status, result.reason) = (status, why);
        Attempt {
            result,
            round: Round::First,
            requests: Vec::new(),
            reached: false,
            failed_early: false,
            was_silent: false,
            earlier_cases: Vec::new(),
            overload: None,
            has_stale_connections: false,
            next_round: None,
            has_clock_step: false,
        }
    }
}

/// Counts an attempt in [`Context::starting`] until it is dropped.
pub(super) struct Starting(Arc<Context>);

impl Starting {
    pub(super) fn new(cx: &Arc<Context>) -> Starting {
        cx.starting.fetch_add(1, Ordering::Relaxed);
        Starting(cx.clone())
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        self.0.starting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Runs a case from the queue.
pub(super) async fn run(starting: Starting, case: &Case, round: Round) -> Attempt {
    let (cx, folder) = (starting.0.clone(), folder_of(&case.id()));
    if round.has_spare_servers(case, &cx) {
        let attempt = run_on(starting, case, (round, Demand::SpareServers), folder).await;
        cx.spare.stop().await;
        return attempt;
    }
    let (selection, mut demand) = (&cx.options.cases, round.demand(case));
    // The case of `--case` must not depend on those that led to it.
    if selection.is_single() && selection.has(&case.id()) && case.operation() != case.records() {
        cx.retire_rivals().await;
        demand = demand.max(Demand::Fresh);
    }
    run_on(starting, case, (round, demand), folder).await
}

/// Runs a case under a lock name of its own.
async fn run_on(
    starting: Starting,
    case: &Case,
    (round, demand): (Round, Demand),
    folder: String,
) -> Attempt {
    let (cx, clock) = (&*starting.0.clone(), WallClock::read());
    let (mut result, dir) = (planned(cx, case), cx.dir.join(&folder));
    result.folder = Some(folder);
    let (mut driver, mut cast) = match seating::open(cx, case, demand, &dir).await {
        Ok(opened) => opened,
        Err(why) => return Attempt::without_run(cx, case, CaseStatus::Error, why),
    };
    prepare(&mut driver, case, round);
    let actions = case.actions(&driver.lock);
    let earlier_cases = cast.earlier_cases();
    let played = match warm_up(&mut driver, case, &earlier_cases).await {
        Ok(()) => play(&mut driver, case, &actions, starting).await,
        Err(stop) => Err(stop),
    };
    let folder = Folder::new(cx, case, &driver.lock);
    let is_violated = end(cx, &mut driver, case, &actions, &played, &folder).await;
    let baseline = if is_violated {
        cx.lock.measured.baseline.get().copied()
    } else {
        Some(*cx.lock.measured.baseline.wait().await)
    };
    result.notes = std::mem::take(&mut driver.notes);
    let clock_step = clock.step();
    let (requests, was_silent) = (std::mem::take(&mut driver.requests), driver.was_silent);
    let waiver = case.waiver(&driver.lock);
    let next_round = round.next().map(|next| next.max(driver.settling_round));
    let (overload, is_stale) = (overload(&driver), driver.has_stale_connections());
    if !driver.sent_from.is_empty() {
        result.source.get_or_insert_default().frames = driver.sent_from.clone();
    }
    let saved = tokio::task::block_in_place(|| {
        let trace = driver.trace();
        let saved = cast
            .save_log(&dir)
            .and(folder.save(driver, baseline, &trace, &dir));
        saved.map_err(|e| format!("{}: {e}", dir.display()))?;
        verdict::judge_case(&dir, &mut result, waiver)?;
        if result.status == CaseStatus::Passed {
            cast.hand_on(cx, case);
        }
        Ok(())
    });
    conclude(cx, &mut result, saved).await;
    note_clock_steps(cx, clock_step.as_deref(), &mut result);
    let symptom = result.failure.as_ref().and_then(|failure| failure.symptom);
    Attempt {
        has_stale_connections: is_stale && symptom == Some(Symptom::Lost),
        result,
        round,
        requests,
        reached: played.is_ok(),
        failed_early: is_violated,
        was_silent,
        earlier_cases,
        overload,
        next_round,
        has_clock_step: clock_step.is_some(),
    }
}

fn overload(driver: &Driver) -> Option<String> {
    if driver.has_met_connection_limit() {
        return Some("a server had reached its limit of connections".into());
    }
    let ms = driver.evidence.stall_ms?;
    Some(format!("a worker or a server stalled for {ms} ms"))
}

async fn conclude(cx: &Context, result: &mut CaseResult, saved: Result<(), String>) {
    if let Err(why) = saved {
        (result.status, result.reason) = (CaseStatus::Error, why);
    }
    // The clients of a failed case may go on retrying in the rivals' processes, and starve others.
    if result.status == CaseStatus::Failed {
        cx.rivals.retire().await;
    }
    result.known = cx.known(result, false);
}

/// Gives `result` a note for the wall clock's `step` in this attempt, and for those in earlier
/// attempts at its case.
fn note_clock_steps(cx: &Context, step: Option<&str>, result: &mut CaseResult) {
    let mut steps = cx.clock_steps.lock();
    steps.extend(step.map(|step| (result.id.clone(), clock_step_note(step, result))));
    let own = steps.iter().filter(|(id, _)| *id == result.id);
    result.notes.extend(own.map(|(_, note)| note.clone()));
}

/// Runs the ending, and sends the case's recording as early as possible. Returns whether the case
/// had a safety violation by the first probe.
async fn end(
    cx: &Context,
    driver: &mut Driver,
    case: &Case,
    actions: &[Action],
    played: &Result<(), Stop>,
    folder: &Folder<'_>,
) -> bool {
    // The ending can add nothing to a case that did not take place, and could wake a hung call.
    let has_ending = match played {
        Ok(()) => true,
        Err(Stop::Missing(_) | Stop::Doubt(..)) => !driver.has_hung_call(),
        Err(_) => false,
    };
    let ending = ending::actions(&driver.lock, case.mode, actions);
    let (first_probe, rest) = ending.split_at(1);
    if has_ending {
        driver.run_ending(first_probe).await;
    }
    // The proxies of other cases run on this thread, and must not wait for it.
    let is_violated = tokio::task::block_in_place(|| folder.is_violated(driver));
    let is_recorded = has_recorded(played) && !is_violated;
    if let Some(operation) = case.records().filter(|_| is_recorded) {
        let _ = cx.recorded.send((operation, driver.requests.clone()));
    }
    if has_ending && !is_violated {
        driver.run_ending(rest).await;
    }
    driver.close().await;
    is_violated
}

/// Tells the driver which attempt it runs, and begins the history.
fn prepare(driver: &mut Driver, case: &Case, round: Round) {
    driver.mode = case.mode;
    (driver.round, driver.is_essential) = (round, case.is_basic());
    let lease_ms = driver.lock.lease.as_millis() as u64;
    driver.evidence.lease_ms = driver.lock.facts.lease.then_some(lease_ms);
    // The first event is replaced by the baseline once that has been measured.
    driver.record(Baseline::default().to_event());
    driver.record(events::phase(Phase::Load));
}

/// Warms up A's clients. If that fails in a reused process, the failure gets the trigger of the
/// `earlier` cases.
async fn warm_up(driver: &mut Driver, case: &Case, earlier: &[Case]) -> Result<(), Stop> {
    let mut result = driver.warm_up(Actor::A).await;
    if result.is_ok() && case.has_second_caller() {
        result = driver.warm_up(Actor::A2).await;
    }
    if let Some(step) = driver.evidence.steps.last_mut().filter(|_| result.is_err()) {
        let actions = earlier.iter().flat_map(|case| case.actions(&driver.lock));
        step.trigger = actions.filter_map(|action| action.trigger()).max();
    }
    result
}

async fn play(
    driver: &mut Driver,
    case: &Case,
    actions: &[Action],
    starting: Starting,
) -> Result<(), Stop> {
    drop(starting);
    // Waiting for the measurement later would stretch a delay past the client's timeout.
    if actions.contains(&Action::Outlast) {
        driver.lock.measured.clone().expiry.wait().await;
    }
    let played = driver.run(actions).await;
    if let Some((Mode::Exclusive, operation)) = case.records()
        && has_recorded(&played)
        && !operation.follows_crash()
        && driver.requests.len() > 1
    {
        mark_one_time_requests(driver, operation).await?;
    }
    played
}

/// Whether the operation ran to its end, so that its requests are recorded. A release may end in an
/// error.
fn has_recorded(played: &Result<(), Stop>) -> bool {
    matches!(played, Ok(()) | Err(Stop::Doubt(..)))
}

/// Runs the operation again on a new name. A request that it does not repeat, such as one that
/// loads a script, cannot be disturbed reliably.
async fn mark_one_time_requests(driver: &mut Driver, operation: Operation) -> Result<(), Stop> {
    let mut requests = std::mem::take(&mut driver.requests);
    let mut actions = vec![Action::Probe, Action::ReleaseAll, Action::Rename];
    actions.extend(operation.undisturbed());
    let repeated = driver.run(&actions).await;
    let again = &driver.requests;
    if requests.iter().any(|request| again.contains(request)) {
        for request in &mut requests {
            request.is_one_time = !again.contains(request);
        }
    }
    driver.requests = requests;
    repeated
}

/// Runs a case in fresh processes, from this round on until it is reached. No other case may be
/// running.
pub(super) async fn run_alone(cx: &Arc<Context>, case: &Case, mut round: Round) -> Attempt {
    loop {
        cx.retire_rivals().await;
        let demand = round.demand(case).max(Demand::Fresh);
        let folder = folder_of(&case.id());
        let mut attempt = run_on(Starting::new(cx), case, (round, demand), folder).await;
        match attempt.retry() {
            Some(next) => round = next,
            None => return attempt,
        }
        set_aside(cx, &mut attempt.result);
    }
}

/// Has one new process serve the cases that led to the `first` attempt at `case`, and then that
/// case. Returns whether one of them has a result that `is_alike`. No other case may be running.
pub(super) async fn replay(
    cx: &Arc<Context>,
    case: &Case,
    first: &Attempt,
    is_alike: impl Fn(&CaseResult) -> bool,
) -> bool {
    cx.retire_rivals().await;
    cx.victims.clear();
    for (number, next) in (1..).zip(first.earlier_cases.iter().chain([case])) {
        let folder = format!("{}-replay-{number}", folder_of(&case.id()));
        let attempt = run_on(Starting::new(cx), next, (Round::First, Demand::Any), folder).await;
        if is_alike(&attempt.result) {
            return true;
        }
    }
    false
}

impl Attempt {
    /// The round in which to retry the case. It is retried after a step of the wall clock, or if it
    /// was not reached and the known findings do not accept that.
    pub(super) fn retry(&self) -> Option<Round> {
        let is_open = self.result.status == CaseStatus::NotReached && self.result.known.is_none();
        let is_due = self.has_clock_step || (is_open && !self.was_silent);
        self.next_round.filter(|_| is_due)
    }
}

/// Runs a case as often as `--repeat` demands. Returns its first failure, or else its last attempt.
pub(super) async fn repeat(cx: &Arc<Context>, case: &Case) -> Attempt {
    let mut kept = run_alone(cx, case, Round::First).await;
    let mut repeats = Repeats::default();
    (repeats.runs, repeats.failed) = (1, kept.result.failure.is_some().into());
    while repeats.runs < cx.options.repeat.unwrap_or(1) {
        set_aside(cx, &mut kept.result);
        let mut next = run_alone(cx, case, Round::First).await;
        repeats.runs += 1;
        repeats.failed += u32::from(next.result.failure.is_some());
        match kept.result.failure {
            Some(_) => set_aside(cx, &mut next.result),
            None => kept = next,
        }
    }
    kept.result.repeats = Some(repeats);
    kept
}

/// Renames the folder of an attempt, so that the next attempt does not replace it.
pub(super) fn set_aside(cx: &Context, result: &mut CaseResult) {
    let own = folder_of(&result.id);
    let Some(folder) = result.folder.as_mut().filter(|folder| **folder == own) else {
        return;
    };
    let later = (2..).map(|number| format!("{folder}-attempt-{number}"));
    let mut names = std::iter::once(format!("{folder}-first")).chain(later);
    if let Some(aside) = names.find(|name| !cx.dir.join(name).exists())
        && std::fs::rename(cx.dir.join(&folder), cx.dir.join(&aside)).is_ok()
    {
        *folder = aside;
    }
}

fn folder_of(id: &str) -> String {
    format!("cases/{}", id.replace('/', "-"))
}

fn planned(cx: &Context, case: &Case) -> CaseResult {
    let id = case.id();
    let mut result = CaseResult::new(&id, case.describe(), case.method());
    result.list_length = case.list_length();
    result.repeat = cx.options.command(&[id]);
    result.request = case.injections.last().map(|i| i.request.command.clone());
    result
}
