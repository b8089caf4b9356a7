//! Runs a test case once: gets its worker processes, performs its actions, and saves its folder. A
//! case gets a further attempt if one of its actions could not be shown to have taken place.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fencepost_history::body::Phase;
use fencepost_history::{Baseline, Mode};
use fencepost_reports::suite::{CaseResult, CaseStatus, Repeats};

use super::context::Context;
use super::folder::Folder;
use super::seating::{self, Demand};
use crate::proxy::RequestId;
use crate::record::events;
use crate::suite::cases::{Action, Actor, Case, Need, Operation, ending};
use crate::suite::driver::{Driver, Stop};
use crate::suite::findings::verdict;

/// The attempts of a case, each of which follows if the one before was not reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Round {
    First,
    /// After the other cases have ended.
    Quiet,
    LongerLease,
}

impl Round {
    /// What earlier cases have left running in a process could get into a recording.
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
    /// A quiet machine would not give it the evidence that it lacks.
    needs_longer_lease: bool,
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
            needs_longer_lease: false,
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
    let cx = starting.0.clone();
    if round.has_spare_servers(case, &cx) {
        let attempt = run_on(starting, case, round, Demand::SpareServers).await;
        cx.spare.stop().await;
        return attempt;
    }
    let (selection, mut demand) = (&cx.options.cases, round.demand(case));
    // The case of `--case` must not depend on those that led to it.
    if selection.is_single() && selection.has(&case.id()) && case.operation() != case.records() {
        cx.retire_rivals().await;
        demand = demand.max(Demand::Fresh);
    }
    run_on(starting, case, round, demand).await
}

/// Runs a case under a lock name of its own.
async fn run_on(starting: Starting, case: &Case, round: Round, demand: Demand) -> Attempt {
    let cx = &*starting.0.clone();
    let mut result = planned(cx, case);
    let dir = cx.dir.join(folder_of(&result.id));
    let (mut driver, mut cast) = match seating::open(cx, case, demand, &dir).await {
        Ok(opened) => opened,
        Err(why) => return Attempt::without_run(cx, case, CaseStatus::Error, why),
    };
    prepare(&mut driver, case, round);
    let actions = case.actions(&driver.lock);
    let played = play(&mut driver, case, &actions, starting).await;
    let folder = Folder::new(cx, case, &driver.lock);
    let is_violated = end(cx, &mut driver, case, &actions, &played, &folder).await;
    let baseline = if is_violated {
        cx.lock.measured.baseline.get().copied()
    } else {
        Some(*cx.lock.measured.baseline.wait().await)
    };
    result.notes = std::mem::take(&mut driver.notes);
    result.folder = Some(folder_of(&result.id));
    let (requests, was_silent) = (std::mem::take(&mut driver.requests), driver.was_silent);
    let (waiver, needs_longer_lease) = (case.waiver(&driver.lock), driver.needs_longer_lease);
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
            cast.hand_on(cx, &actions);
        }
        Ok(())
    });
    if let Err(why) = saved {
        (result.status, result.reason) = (CaseStatus::Error, why);
    }
    // The clients of a failed case may go on retrying in the rivals' processes, and starve others.
    if result.status == CaseStatus::Failed {
        cx.rivals.retire().await;
    }
    result.known = cx.known(&result, false);
    Attempt {
        result,
        round,
        requests,
        reached: played.is_ok(),
        failed_early: is_violated,
        was_silent,
        needs_longer_lease,
    }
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
        Err(Stop::Missing(_)) => !driver.has_hung_call(),
        Err(_) => false,
    };
    let ending = ending::actions(&driver.lock, case.mode, actions);
    let (first_probe, rest) = ending.split_at(1);
    if has_ending {
        driver.run_ending(first_probe).await;
    }
    // The proxies of other cases run on this thread, and must not wait for it.
    let is_violated = tokio::task::block_in_place(|| folder.is_violated(driver));
    let is_recorded = has_recorded(driver, played) && !is_violated;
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
    // Without its three operations a lock cannot be tested, so they always apply.
    driver.is_retry = round != Round::First && !case.is_basic();
    driver.may_retry = round.next().is_some();
    let lease_ms = driver.lock.lease.as_millis() as u64;
    driver.evidence.lease_ms = driver.lock.facts.lease.then_some(lease_ms);
    // The first event is replaced by the baseline once that has been measured.
    driver.record(Baseline::default().to_event());
    driver.record(events::phase(Phase::Load));
}

async fn play(
    driver: &mut Driver,
    case: &Case,
    actions: &[Action],
    starting: Starting,
) -> Result<(), Stop> {
    driver.warm_up(Actor::A).await?;
    if case.has_second_caller() {
        driver.warm_up(Actor::A2).await?;
    }
    drop(starting);
    // Waiting for the measurement later would stretch a delay past the client's timeout.
    if actions.contains(&Action::Outlast) {
        driver.lock.measured.clone().expiry.wait().await;
    }
    let played = driver.run(actions).await;
    if let Some((Mode::Exclusive, operation)) = case.records()
        && has_recorded(driver, &played)
        && operation != Operation::Takeover
        && driver.requests.len() > 1
    {
        mark_one_time_requests(driver, operation).await?;
    }
    played
}

/// Whether the operation has run to its end. That of a release may be an error.
fn has_recorded(driver: &Driver, played: &Result<(), Stop>) -> bool {
    played.is_ok() || driver.needs_longer_lease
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
        let mut attempt = run_on(Starting::new(cx), case, round, demand).await;
        match attempt.retry() {
            Some(next) => round = next,
            None => return attempt,
        }
        set_aside(cx, &mut attempt.result);
    }
}

impl Attempt {
    /// The round that follows if it was not reached, unless the team has accepted that.
    pub(super) fn retry(&self) -> Option<Round> {
        let is_open = self.result.status == CaseStatus::NotReached && self.result.known.is_none();
        match self.round.next().filter(|_| is_open && !self.was_silent)? {
            _ if self.needs_longer_lease => Some(Round::LongerLease),
            next => Some(next),
        }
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
