//! Runs a test case once: gets its worker processes, performs its actions, and saves its folder.
//!
//! One such run is an *attempt*. It has three parts: a warm-up, in which A, the client under test,
//! uses another lock once; the case's own actions; and the *ending*. The ending is a list of
//! actions that is appended to every case. It starts with a *probe*, in which a rival tries for the
//! lock, and then acquires and releases the lock again to expose bad state.
//!
//! If an action lacks the evidence that it took place, the case is retried in the next [`Round`]:
//! first when the machine is less busy, and then with a longer lease.
//!
//! A case that runs an operation without a fault *records* that operation's requests. The scheduler
//! makes further cases from them, each of which disturbs one request.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fencepost_history::body::Phase;
use fencepost_history::{Baseline, Mode};
use fencepost_reports::suite::CaseResult;
use fencepost_testbed::record::events;
use tokio_util::sync::CancellationToken;

use super::context::Context;
use super::recordings::Recording;
use super::seating::{self, Demand};
use super::settings;
use crate::client::cases::{Case, Path, ending};
use crate::client::driver::{ClientCase, noise, run, trace};
use crate::engine::folder;
use crate::engine::folder::Folder;
use crate::engine::ledger::{Attempt, Setting};
use crate::lock::{Action, Actor, Need};
use crate::workers::proof::{Round, Stop};

impl Round {
    /// Which processes a case needs in this round. A case that records requests needs fresh ones,
    /// because a reused process may still send requests for earlier cases.
    fn demand(self, case: &Case) -> Demand {
        match self {
            Round::First if case.records().is_none() => Demand::Any,
            Round::First | Round::Quiet => Demand::Fresh,
            Round::LongerLease => Demand::LongerLease,
        }
    }

    /// Whether the case gets its own set of servers. A retry runs alone on the shared servers, so a
    /// second set that fails to start costs only time.
    pub(super) fn has_spare_servers(self, case: &Case, cx: &Context) -> bool {
        self == Round::First && cx.spare.are_possible() && case.needs().contains(&Need::OwnServers)
    }

    /// Whether this attempt must run while no other case is running.
    pub(super) fn is_alone(self, case: &Case, cx: &Context) -> bool {
        case.is_alone() && !self.has_spare_servers(case, cx)
    }

    /// The round of the retry that follows this one, or `None` after the last round.
    fn next(self) -> Option<Round> {
        match self {
            Round::First => Some(Round::Quiet),
            Round::Quiet => Some(Round::LongerLease),
            Round::LongerLease => None,
        }
    }
}

/// What the schedule learns from an attempt, besides its entry in the ledger.
#[derive(Clone, Default)]
pub(super) struct Observed {
    /// The path that the client under test took after the last disturbance.
    pub path: Path,
    /// Whether every action before the case's ending provably took place.
    pub reached: bool,
    /// Whether a safety violation had occurred by the first probe of the case's ending.
    pub failed_early: bool,
    /// Whether the undisturbed operation succeeded without any traffic through the proxy.
    pub was_silent: bool,
    /// The cases that the process under test had served before this one.
    pub earlier_cases: Vec<Case>,
    /// Whether renewals failed on pooled connections that a reset had closed.
    pub has_stale_connections: bool,
    /// The round in which to retry the case if an action lacked evidence.
    pub next_round: Option<Round>,
}

/// An order to make one attempt at a case.
pub(super) struct Order {
    pub case: Case,
    pub round: Round,
    /// Whether the attempt runs alone, among other cases, or in a replay of the cases that one
    /// process has served.
    pub setting: Setting,
    /// Cancelling this token ends the attempt early.
    pub stop: CancellationToken,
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

/// Runs one attempt, in fresh or reused processes as its round and its setting require.
pub(super) async fn run(starting: Starting, order: &Order) -> (Attempt, Observed) {
    let (cx, Order { case, round, .. }) = (starting.0.clone(), order);
    let demand = match order.setting {
        Setting::Alone => {
            cx.retire_rivals().await;
            round.demand(case).max(Demand::Fresh)
        }
        Setting::Replay => Demand::Any,
        Setting::Concurrent if round.has_spare_servers(case, &cx) => Demand::SpareServers,
        Setting::Concurrent => round.demand(case),
    };

    let mut observed = Observed::default();
    let mut attempt = run_on(starting, order, demand, &mut observed).await;
    attempt.setting = order.setting;
    attempt.can_retry = observed.next_round.is_some() && !observed.was_silent;

    if demand == Demand::SpareServers {
        cx.spare.stop().await;
    }
    // The clients of a failed case may go on retrying in the rivals' processes, and starve others.
    if !attempt.violations.is_empty() {
        cx.rivals.retire().await;
    }
    (attempt, observed)
}

/// Gets the processes that `demand` asks for, runs the case in them, and saves its folder.
async fn run_on(
    starting: Starting,
    order: &Order,
    demand: Demand,
    observed: &mut Observed,
) -> Attempt {
    let (cx, case) = (&*starting.0.clone(), &order.case);
    let mut planned = planned(cx, case);
    let dir = folder::assign(&cx.dir, &mut planned);
    let (mut driver, mut cast) = match order
        .stop
        .run_until_cancelled(seating::open(cx, case, demand, &dir))
        .await
    {
        Some(Ok(opened)) => opened,
        Some(Err(why)) => return Attempt::not_started(planned, why),
        None => {
            let mut attempt = Attempt::not_started(planned, String::new());
            attempt.cut_short();
            return attempt;
        }
    };

    observed.earlier_cases = cast.earlier_cases();
    let mut folder = settings::folder(&cx.options, &cx.cluster, &driver.lock, planned, &dir, case);
    prepare(&mut driver, case, order.round);
    folder.begin(&mut driver.recorder);

    // Perform the warm-up, the actions and the ending, unless the attempt is cancelled first.
    let performing = async {
        let actions = case.actions(&driver.lock);
        let played = match warm_up(&mut driver, case, &observed.earlier_cases).await {
            Ok(()) => play(&mut driver, case, &actions, starting).await,
            Err(stop) => Err(stop),
        };
        observed.reached = played.is_ok();
        observed.failed_early = end(cx, &mut driver, case, &actions, &played, &folder).await;

        // The checks take their time limits from the lock's normal timing, which may still be being
        // measured. A safety violation is reported without waiting for that.
        if !observed.failed_early {
            cx.lock.measured.baseline.wait().await;
        }
    };

    let is_finished = order
        .stop
        .run_until_cancelled(Box::pin(performing))
        .await
        .is_some();
    if !is_finished {
        run::abort(&mut driver);
    }

    observed.path = std::mem::take(&mut driver.seen.path);
    observed.was_silent = driver.seen.was_silent;

    // A retry skips a round that could not settle what this attempt saw. For example, if only a
    // longer lease can settle it, the retry on a quiet machine is left out.
    observed.next_round = order
        .round
        .next()
        .map(|next| next.max(driver.attempt.settling_round));

    // Save and check the folder. Only a case that has passed hands its processes on for reuse.
    tokio::task::block_in_place(|| {
        noise::measure_waits(&mut driver);
        noise::record_noise(&mut driver);
        observed.has_stale_connections = driver.recorder.evidence.noise.stale_connections;
        if let Err(e) = cast.save_log(&dir) {
            driver
                .recorder
                .notes
                .push(format!("A's log could not be saved: {e}."));
        }
        let trace = trace::lines(&driver);
        folder.set_source(&driver.seen.sent_from);
        let recorded = driver.recorder.finish();
        drop(driver);

        let attempt = folder.finish(recorded, &trace, is_finished);
        if attempt.has_passed() {
            cast.hand_on(cx, case);
        }
        attempt
    })
}

/// Runs the case's ending, and sends its recorded requests to the scheduler as early as possible.
/// `played` is the result of the case's own `actions`. Returns whether a safety violation had
/// occurred by the ending's first probe, in which case the rest of the ending is skipped.
async fn end(
    cx: &Context,
    driver: &mut ClientCase,
    case: &Case,
    actions: &[Action],
    played: &Result<(), Stop>,
    folder: &Folder<'_>,
) -> bool {
    // The ending runs if the actions succeeded, or if one only lacked evidence and no call hangs.
    // It can add nothing to a case that did not take place, and could wake a hung call.
    let has_ending = match played {
        Ok(()) => true,
        Err(Stop::Missing(_) | Stop::Doubt(..)) => !run::has_hung_call(driver),
        Err(_) => false,
    };
    let ending = ending::actions(&driver.lock, case, actions);
    let (first_probe, rest) = ending.split_at(1);
    if has_ending {
        run::run_ending(driver, first_probe).await;
    }

    // The check runs in `block_in_place`, because the proxies of other cases run on this thread and
    // must not wait for it.
    let is_violated =
        tokio::task::block_in_place(|| folder.is_violated(&driver.recorder.snapshot()));
    let is_recorded = has_recorded(played) && !is_violated;
    if is_recorded && case.records().is_some() {
        let (id, path) = (case.id(), driver.seen.path.clone());
        let _ = cx.recorded.send(Recording { id, path });
    }

    if has_ending && !is_violated {
        run::run_ending(driver, rest).await;
    }
    run::close(driver).await;
    is_violated
}

/// Tells the driver which attempt it runs, and begins the history.
fn prepare(driver: &mut ClientCase, case: &Case, round: Round) {
    driver.mode = case.mode;
    (driver.attempt.round, driver.attempt.is_essential) = (round, case.is_basic());
    let lease_ms = driver.lock.lease.as_millis() as u64;
    driver.recorder.evidence.lease_ms = driver.lock.facts.lease.then_some(lease_ms);
    // The first event is replaced by the baseline once that has been measured.
    driver.recorder.record(Baseline::default().to_event());
    driver.recorder.record(events::phase(Phase::Load));
    noise::measure_waits(driver);
}

/// Warms up the clients under test. If that fails in a reused process, the failure is blamed on
/// what the `earlier` cases did to that process, such as a fault.
async fn warm_up(driver: &mut ClientCase, case: &Case, earlier: &[Case]) -> Result<(), Stop> {
    let mut result = run::warm_up(driver, Actor::A).await;
    if result.is_ok() && case.has_second_caller() {
        result = run::warm_up(driver, Actor::A2).await;
    }

    if result.is_err()
        && let Some(step) = driver.recorder.evidence.steps.last_mut()
    {
        let actions = earlier.iter().flat_map(|case| case.actions(&driver.lock));
        step.trigger = actions.filter_map(|action| action.trigger()).max();
    }
    result
}

/// Performs the case's own actions. If the case records several requests in exclusive mode, this
/// also finds out which of them are sent only once, unless the operation needs a crash first.
async fn play(
    driver: &mut ClientCase,
    case: &Case,
    actions: &[Action],
    starting: Starting,
) -> Result<(), Stop> {
    drop(starting);

    // `Outlast` waits until a lease has expired, so it needs the measured length of a lease.
    // Waiting for that measurement later would stretch a delay past the client's timeout.
    if actions.contains(&Action::Outlast) {
        driver.lock.measured.clone().expiry.wait().await;
    }

    let played = run::run(driver, actions).await;
    if let Some((Mode::Exclusive, operation)) = case.records()
        && has_recorded(&played)
        && !operation.follows_crash()
        && driver.seen.path.len() > 1
    {
        mark_one_time_requests(driver, actions).await?;
    }
    played
}

/// Whether the operation ran to its end, so that its requests are recorded. A release may end in an
/// error.
fn has_recorded(played: &Result<(), Stop>) -> bool {
    matches!(played, Ok(()) | Err(Stop::Doubt(..)))
}

/// Runs the actions of a recording again on a new lock, and marks the requests that do not recur.
async fn mark_one_time_requests(driver: &mut ClientCase, actions: &[Action]) -> Result<(), Stop> {
    let mut path = std::mem::take(&mut driver.seen.path);
    let start_again = [Action::Probe, Action::ReleaseAll, Action::Rename];
    let repeated = run::run(driver, &[&start_again, actions].concat()).await;

    path.mark_one_time_requests(&driver.seen.path);
    driver.seen.path = path;
    repeated
}

/// The result of a case that has not run.
pub(super) fn planned(cx: &Context, case: &Case) -> CaseResult {
    let id = case.id();
    let mut result = CaseResult::new(&id, case.describe(), case.method());
    result.list_length = case.list_length();
    result.is_searched = case.is_searched;
    result.mode = Some(case.mode).filter(|mode| *mode != Mode::Exclusive);
    result.repeat = cx.options.command(&[id]);
    result.request = case.injections.last().map(|i| i.request.command.clone());
    result
}
