//! Runs one case.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fencepost_history::body::Phase;
use fencepost_history::{Baseline, Mode};
use fencepost_reports::suite::{CaseResult, CaseStatus, Repeats};

use super::context::Context;
use super::history::Actor;
use super::operation::Operation;
use super::plan::{Case, Core, is_race};
use super::scripts::{self, Script};
use super::stage::{Stage, Stop};
use super::{advice, disturb, ending, folder, verdict};
use crate::proxy::RequestId;
use crate::record::events;

/// The lease of B or A in the cases that need a long one, in ordinary leases.
const LONG_LEASE: u32 = 6;

/// One run of a case.
pub(super) struct Attempt {
    pub result: CaseResult,
    /// The requests that A made after the last disturbance.
    pub requests: Vec<RequestId>,
    /// The script ran to its end.
    pub reached: bool,
}

impl Attempt {
    pub(super) fn without_run(cx: &Context, case: &Case, status: CaseStatus, why: String) -> Self {
        let mut result = planned(cx, case);
        (result.status, result.reason) = (status, why);
        Attempt {
            result,
            requests: Vec::new(),
            reached: false,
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

/// Runs a case under a lock name of its own.
pub(super) async fn run(starting: Starting, case: &Case) -> Attempt {
    let cx = &*starting.0.clone();
    let mut result = planned(cx, case);
    let folder = folder_of(&result.id);
    let dir = cx.dir.join(&folder);
    let number = cx.started.fetch_add(1, Ordering::Relaxed) + 1;
    let lock_name = format!("fp{}-{number:04}", cx.cluster.run_id);
    let mut stage = match open(cx, case, &lock_name, &dir).await {
        Ok(stage) => stage,
        Err(why) => return Attempt::without_run(cx, case, CaseStatus::Error, why),
    };
    // The first event is replaced by the baseline once that has been measured.
    stage.history.record(Baseline::default().to_event());
    stage.history.record(events::phase(Phase::Load));
    let played = play(&mut stage, case, starting).await;
    // The ending can add nothing to a safety violation.
    let is_violated = tokio::task::block_in_place(|| folder::is_violated(cx, case, &stage));
    if let (Some(operation), Ok(requests), false) = (case.records(), &played, is_violated) {
        let _ = cx.recorded.send((operation, requests.clone()));
    }
    let usable = is_violated || ending::run(&mut stage).await;
    // This also releases the other permit of a semaphore.
    stage.mode = Mode::Exclusive;
    stage.drain().await;
    let baseline = match is_violated {
        true => cx.lock.measured.baseline.get().copied(),
        false => Some(*cx.lock.measured.baseline.wait().await),
    };
    stage.history.record(events::phase(Phase::End));
    result.notes = std::mem::take(&mut stage.notes);
    (result.status, result.reason) = match &played {
        Err(Stop::NotApplicable(why)) => (CaseStatus::NotApplicable, why.clone()),
        Err(Stop::NotReached(why)) => (CaseStatus::NotReached, why.clone()),
        Ok(_) if usable => (CaseStatus::Passed, String::new()),
        Ok(_) => (
            CaseStatus::Unknown,
            "nobody could acquire the lock at the end, and the history does not show why".into(),
        ),
    };
    result.folder = Some(folder);
    // The proxies of other cases run on this thread, and must not wait for it.
    let saved = tokio::task::block_in_place(|| {
        folder::save(cx, case, &stage, baseline, &dir)
            .map_err(|e| format!("{}: {e}", dir.display()))?;
        verdict::judge_case(&dir, &mut result, stage.waived)
    });
    // The disturbed request says nothing about a failure that points to another method.
    let own_failure = (result.failure.as_ref()).filter(|f| f.method == result.method);
    let likely_fix = own_failure.and_then(|failure| advice::choose(case.advice(), failure));
    result.advice = likely_fix.filter(|_| played.is_ok()).map(Into::into);
    if own_failure.is_some() && !stage.sent_from.is_empty() {
        result.source.get_or_insert_default().frames = std::mem::take(&mut stage.sent_from);
    }
    result.known = cx.known(&result, is_race(&result.id));
    if let Err(why) = saved {
        (result.status, result.reason) = (CaseStatus::Error, why);
    }
    Attempt {
        result,
        reached: played.is_ok(),
        requests: played.unwrap_or_default(),
    }
}

/// Runs a case in fresh processes. No other case may be running.
pub(super) async fn run_alone(cx: &Arc<Context>, case: &Case) -> Attempt {
    cx.rivals.retire().await;
    run(Starting::new(cx), case).await
}

/// Runs a case as often as `--repeat` demands. Returns its first failure, or else its last attempt.
pub(super) async fn repeat(cx: &Arc<Context>, case: &Case) -> Attempt {
    let mut kept = run_alone(cx, case).await;
    let mut repeats = Repeats::default();
    (repeats.runs, repeats.failed) = (1, kept.result.failure.is_some().into());
    while repeats.runs < cx.options.repeat.unwrap_or(1) {
        set_aside(cx, &mut kept.result);
        let mut next = run_alone(cx, case).await;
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
    result.repeat = cx.options.command(&[id]);
    result.request = case.injections().last().map(|i| i.request.command.clone());
    result
}

async fn open(cx: &Context, case: &Case, lock_name: &str, dir: &Path) -> Result<Stage, String> {
    let (lock, log) = (&cx.lock, dir.join("logs/worker-0.log"));
    let long_lease = lock.ttl.map(|ttl| ttl * LONG_LEASE);
    let ttl = match case.core {
        Core::Script(Script::FractionalLease) => lock.ttl.map(|ttl| ttl + scripts::FRACTION),
        _ if case.steps.iter().any(|step| step.about().has_long_lease) => long_lease,
        _ => lock.ttl,
    };
    let seats = cx.rivals.seats(&cx.cluster, lock).await?;
    let (mut stage, _) = Stage::open(&cx.cluster, lock, ttl, lock_name, &log).await?;
    stage.mode = case.mode;
    // A worker may take its lease from `init`, so a client with another lease needs its own
    // process.
    if let Core::Operation(Operation::Takeover, _) = case.core {
        stage.start_worker(Actor::D, lock.ttl).await?;
    } else if case.needs_long_lease() && long_lease.is_some() {
        stage.start_worker(Actor::B, long_lease).await?;
    }
    stage.seat_rivals(&seats);
    Ok(stage)
}

async fn play(stage: &mut Stage, case: &Case, starting: Starting) -> Result<Vec<RequestId>, Stop> {
    stage.warm_up().await?;
    drop(starting);
    if case.mode == Mode::Semaphore {
        stage.take(Actor::C2).await?;
    }
    for step in &case.steps {
        stage.give_to_victim().await?;
        step.run(stage).await?;
        stage.contend(&[]);
    }
    match &case.core {
        Core::Nothing => stage.observe(stage.leases(0.2)).await,
        Core::Operation(operation, injections) if injections.is_empty() => {
            return disturb::record(stage, *operation).await;
        }
        Core::Operation(operation, injections) => {
            return disturb::operation(stage, *operation, injections).await;
        }
        Core::Quorum(operation, quorum) => disturb::quorum(stage, *operation, *quorum).await?,
        Core::Script(script) => scripts::run(stage, *script).await?,
    }
    Ok(Vec::new())
}
