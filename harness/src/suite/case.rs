//! Runs one case and saves it as an ordinary run folder.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fencepost_checker::checks;
use fencepost_history::body::Phase;
use fencepost_history::{Expected, Status, Workload};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::{CaseResult, CaseStatus, TRACE_FILE};

use super::cluster::{Cluster, NO_SYSTEM, WorkerSpec};
use super::history::Actor;
use super::lock::Lock;
use super::operation::Operation;
use super::options::Options;
use super::plan::{Case, Script};
use super::rivals::Rivals;
use super::stage::{Stage, Stop};
use super::{disturb, scripts, trace, verdict};
use crate::proxy::RequestId;
use crate::record;
use crate::record::events;
use crate::scenario::Scenario;

/// Checks whose violations are notes. They are inherent to leases, or cost only time.
const NOT_FAILURES: [&str; 8] = [
    checks::DOUBLE_HOLDER_LIMIT,
    checks::LEASE_OVERRUN,
    checks::LOST_UPDATE,
    checks::STALE_FENCE_ACCEPTED,
    checks::AVAILABLE,
    checks::LOST_EARLY,
    checks::HERD,
    checks::COVERAGE,
];

/// B's lease in the cases that need a long one, in ordinary leases.
const LONG_LEASE: u32 = 6;

/// What all cases of a test share.
pub(super) struct Context {
    pub options: Options,
    pub cluster: Cluster,
    pub lock: Lock,
    pub rivals: Rivals,
    pub dir: PathBuf,
    /// How many attempts have started.
    pub started: AtomicUsize,
}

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

/// Runs a case under a lock name of its own.
pub(super) async fn run(cx: &Context, case: &Case) -> Attempt {
    let mut result = planned(cx, case);
    let folder = format!("cases/{}", case.id().replace('/', "-"));
    let dir = cx.dir.join(&folder);
    let number = cx.started.fetch_add(1, Ordering::Relaxed) + 1;
    let lock_name = format!("fp{}-{number:04}", cx.cluster.run_id);
    let mut stage = match open(cx, case, &lock_name, &dir).await {
        Ok(stage) => stage,
        Err(why) => return Attempt::without_run(cx, case, CaseStatus::Error, why),
    };
    stage.history.record(events::phase(Phase::Load));
    let played = play(&mut stage, case).await;
    let usable = stage.finish().await;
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
        save(cx, case, &stage, &dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        verdict::judge_case(&dir, &mut result)
    });
    if let Err(why) = saved {
        (result.status, result.reason) = (CaseStatus::Error, why);
    }
    Attempt {
        result,
        reached: played.is_ok(),
        requests: played.unwrap_or_default(),
    }
}

/// Renames the folder of an attempt, so that the next attempt does not replace it.
pub(super) fn set_aside(cx: &Context, result: &mut CaseResult) {
    if let Some(folder) = &mut result.folder
        && let aside = format!("{folder}-first")
        && std::fs::rename(cx.dir.join(&folder), cx.dir.join(&aside)).is_ok()
    {
        *folder = aside;
    }
}

fn planned(cx: &Context, case: &Case) -> CaseResult {
    let id = case.id();
    let mut result = CaseResult::new(&id, case.describe(), case.method());
    result.repeat = cx.options.command(Some(&id));
    result
}

async fn open(cx: &Context, case: &Case, lock_name: &str, dir: &Path) -> Result<Stage, String> {
    let lock = &cx.lock;
    let seats = cx.rivals.seats(&cx.cluster, lock).await?;
    let log = |actor: Actor| dir.join(format!("logs/worker-{}.log", actor.worker()));
    // A worker may take its lease from `init`, so a client with another lease needs its own
    // process.
    let own = match case {
        Case::Operation(Operation::Takeover, _) => Some((Actor::D, lock.ttl)),
        _ if case.needs_long_lease() => lock.ttl.map(|ttl| (Actor::B, Some(ttl * LONG_LEASE))),
        _ => None,
    };
    let mut extra = None;
    if let Some((actor, ttl)) = own {
        let spec = WorkerSpec {
            number: actor.worker(),
            clients: 1,
            ttl,
            timeout: lock.timeout(),
            log: log(actor),
            activity: Arc::default(),
        };
        extra = Some((actor, cx.cluster.start_worker(spec).await?.0, ttl));
    }
    let ttl = match case {
        Case::Script(Script::FractionalLease) => lock.ttl.map(|ttl| ttl + scripts::FRACTION),
        _ => lock.ttl,
    };
    let (mut stage, _) = Stage::open(&cx.cluster, lock, ttl, lock_name, &log(Actor::A)).await?;
    if let Some((actor, worker, ttl)) = extra {
        stage.seat(&[actor], &worker, 0, ttl);
    }
    stage.seat_rivals(&seats);
    Ok(stage)
}

async fn play(stage: &mut Stage, case: &Case) -> Result<Vec<RequestId>, Stop> {
    stage.warm_up().await?;
    match case {
        Case::Operation(operation, steps) => {
            return disturb::operation(stage, *operation, steps).await;
        }
        Case::Quorum(operation, quorum) => disturb::quorum(stage, *operation, *quorum).await?,
        Case::Script(script) => scripts::run(stage, *script).await?,
    }
    Ok(Vec::new())
}

/// The settings of a case, in the form that `run.json` records.
fn scenario(cx: &Context, case: &Case) -> Scenario {
    let mut s = Scenario {
        name: case.id(),
        about: case.describe(),
        system: cx
            .options
            .system
            .clone()
            .unwrap_or_else(|| NO_SYSTEM.into()),
        host: cx.options.host,
        workers: Actor::SLOTS.len() as u32,
        clients: 2,
        timeout: Span::Fixed(cx.lock.timeout()),
        params: cx.options.params.clone(),
        expect: NOT_FAILURES
            .map(|check| (check.into(), Expected::Any))
            .into(),
        ..Scenario::default()
    };
    s.lease.ttl = Span::Fixed(cx.lock.lease);
    (s.load.rate, s.load.locks) = (0.0, 1);
    (s.load.duration, s.load.calm) = (Span::Fixed(Duration::ZERO), Span::Fixed(Duration::ZERO));
    if !matches!(case, Case::Script(Script::KleppmannPause)) {
        s.load.workload = Workload::Lock;
    }
    s.allow.recovery = Span::Fixed(cx.lock.expiry() * 2);
    s.allow.min_grants = 1;
    s
}

fn save(cx: &Context, case: &Case, stage: &Stage, dir: &Path) -> io::Result<()> {
    let scenario = scenario(cx, case);
    let command = cx.options.command(Some(&scenario.name));
    let mut run = record::describe(
        &scenario,
        cx.lock.facts.clone(),
        &cx.cluster.run_id,
        0,
        command,
    );
    run.foreign_worker = cx.cluster.foreign_worker;
    run.fence_declared = cx.lock.fence_declared;
    run.slots = Actor::SLOTS.into();
    run.faults_planned = stage.faults.len() as u64;
    run.nodes = None;
    run.ended = Some(record::now());
    let (events, failure) = {
        let state = stage.history.state();
        (state.events.clone(), state.failure.clone())
    };
    run.status = failure
        .as_ref()
        .map_or(Status::Complete, |_| Status::Failed);
    run.failure = failure;
    // Rivals go on answering pings while the case is being saved.
    let last = events
        .iter()
        .rposition(|e| fencepost_history::F::Phase.is(&e.f));
    let events = &events[..last.map_or(0, |at| at + 1)];
    let mut lines = Vec::new();
    for event in events {
        fencepost_history::json::write_event(&mut lines, event);
    }
    std::fs::write(dir.join("history.jsonl"), lines)?;
    let mut lines = Vec::new();
    for line in trace::lines(stage, events) {
        serde_json::to_writer(&mut lines, &line)?;
        lines.push(b'\n');
    }
    std::fs::write(dir.join(TRACE_FILE), lines)?;
    if scenario.load.workload != Workload::Lock {
        let log = std::fs::read_to_string(&cx.cluster.store_log)?;
        let own = log
            .split_inclusive('\n')
            .filter(|line| line.contains(&*stage.history.lock));
        std::fs::write(dir.join("store.jsonl"), own.collect::<String>())?;
    }
    record::write(dir, &run, &scenario)
}
