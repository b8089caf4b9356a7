//! Saves a case as an ordinary run folder.

use std::io;
use std::path::Path;
use std::time::Duration;

use fencepost_checker::checks;
use fencepost_checker::judge::judge_events;
use fencepost_history::{Baseline, Expected, Mode, RunFile, Status, Workload};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::TRACE_FILE;

use super::confirm::is_safety;
use super::context::Context;
use super::history::Actor;
use super::lock::NO_SYSTEM;
use super::plan::{Case, Core};
use super::scripts::Script;
use super::stage::{PERMITS, Stage};
use super::trace;
use crate::record;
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

/// The settings of a case, in the form that `run.json` records.
fn scenario(cx: &Context, case: &Case, stage: &Stage) -> Scenario {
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
        mode: case.mode,
        timeout: Span::Fixed(cx.lock.timeout()),
        params: cx.options.params.clone(),
        expect: NOT_FAILURES
            .map(|check| (check.into(), Expected::Any))
            .into(),
        ..Scenario::default()
    };
    let waived = stage.waived.iter().flat_map(|(checks, _)| *checks);
    s.expect
        .extend(waived.map(|check| ((*check).into(), Expected::Any)));
    if case.mode == Mode::Semaphore {
        s.permits = PERMITS;
    }
    s.lease.ttl = Span::Fixed(cx.lock.lease);
    (s.load.rate, s.load.locks) = (0.0, 1);
    (s.load.duration, s.load.calm) = (Span::Fixed(Duration::ZERO), Span::Fixed(Duration::ZERO));
    if !matches!(case.core, Core::Script(Script::KleppmannPause)) {
        s.load.workload = Workload::Lock;
    }
    s.allow.recovery = Span::Fixed(cx.lock.expiry() * 2);
    s.allow.min_grants = 1;
    s
}

fn run_file(cx: &Context, scenario: &Scenario, stage: &Stage) -> RunFile {
    let command = cx.options.command(std::slice::from_ref(&scenario.name));
    let mut run = record::describe(
        scenario,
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
    if scenario.mode == Mode::Shared {
        (run.mode, run.modes) = (Mode::Exclusive, vec![Mode::Exclusive, Mode::Shared]);
    }
    run
}

/// Whether the history so far has a safety violation.
pub(super) fn is_violated(cx: &Context, case: &Case, stage: &Stage) -> bool {
    let events = stage.history.state().events.clone();
    let verdict = judge_events(&run_file(cx, &scenario(cx, case, stage), stage), events);
    (verdict.checks.iter()).any(|(name, check)| is_safety(name) && !check.as_expected())
}

pub(super) fn save(
    cx: &Context,
    case: &Case,
    stage: &Stage,
    baseline: Option<Baseline>,
    dir: &Path,
) -> io::Result<()> {
    let scenario = scenario(cx, case, stage);
    let mut run = run_file(cx, &scenario, stage);
    run.ended = Some(record::now());
    let (mut events, failure) = {
        let state = stage.history.state();
        (state.events.clone(), state.failure.clone())
    };
    run.status = failure
        .as_ref()
        .map_or(Status::Complete, |_| Status::Failed);
    run.failure = failure;
    // The placeholder for the baseline.
    if let Some(at) = events
        .iter()
        .position(|event| Baseline::of(event).is_some())
    {
        match baseline {
            Some(measured) => events[at].value = measured.to_event().value,
            None => drop(events.remove(at)),
        }
    }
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
