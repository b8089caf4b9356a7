//! Passes the faults of a server case to the nemesis, which injects and heals them, and records its
//! reports in the history.

use std::sync::Arc;
use std::time::Instant;

use fencepost_history::body::FaultStatus;
use fencepost_history::{FaultKind, FaultName};
use fencepost_nemesis::presets::Preset;
use fencepost_nemesis::{Nemesis, ProcId, Report, Target, Targets};
use fencepost_testbed::record::events;

use super::shared::SharedCase;
use crate::workers::now;
use crate::workers::proof::Stop;

/// A fault that has taken effect.
pub(super) struct Injected {
    pub id: String,
    pub since: Instant,
}

/// Returns an error unless the fault's report has the status `wanted`.
pub(super) fn confirmed(report: &Report, wanted: FaultStatus) -> Result<(), Stop> {
    let reason = report
        .reason
        .as_ref()
        .map_or("no reason is known", |reason| &reason.0);

    match report.status {
        status if status == wanted => Ok(()),
        // A failover is skipped while the service has no leader.
        FaultStatus::Skipped if report.fault != FaultName::Failover.name() => {
            Err(Stop::Unsupported(format!("`{}`: {reason}", report.fault)))
        }
        _ => Err(Stop::Missing(format!(
            "the fault `{}` was not verified: {reason}",
            report.fault
        ))),
    }
}

/// Records the result of an injection or a heal. If that has stopped a server for long, as a change
/// of its clock can on a busy machine, the stop is recorded as a pause, and a finding names it.
fn record_report(case: &SharedCase, report: &Report) {
    case.clients.record(events::fault(report));

    for (id, length) in report.stalls() {
        let ProcId::Node(node) = id else { continue };
        let text = format!(
            "running again, after `{}` has paused it for {length:.1?}",
            report.fault
        );
        case.announce(&[node as usize], &text);

        let mut recorder = case.clients.recorder();
        recorder.record_past_fault(FaultName::Pause.name(), FaultKind::Pause, id);
        let began = recorder.time() - length.as_nanos() as i64;
        recorder
            .evidence
            .audit_faults
            .push((began, FaultName::Pause));
    }
}

/// Injects a fault in a task of its own, so that an interrupt cannot leave it half done.
pub(super) async fn inject(
    case: &Arc<SharedCase>,
    preset: Preset,
    nodes: &[usize],
) -> Result<Injected, Stop> {
    let targets = nodes.iter().map(|n| Target::Proc(ProcId::Node(*n as u32)));
    let targets = Targets(targets.collect());
    case.faults.lock().orders += 1;
    let id = format!("s{}", case.faults.lock().orders);

    let shared = case.clone();
    let installing = tokio::spawn(async move {
        let mut nemesis = shared.nemesis.lock().await;
        let report = match nemesis.prepare_preset(id, preset, targets).await {
            Ok(prepared) => {
                shared.clients.record(events::fault(prepared.started()));
                nemesis.install(prepared).await
            }
            Err(skipped) => *skipped,
        };
        record_report(&shared, &report);
        report
    });

    let report = installing.await.map_err(|e| Stop::Missing(e.to_string()))?;
    confirmed(&report, FaultStatus::Installed)?;
    Ok(Injected {
        id: report.id,
        since: report.since.unwrap_or_else(now),
    })
}

/// Heals the faults whose ids `should_heal` accepts, even if the case is interrupted meanwhile.
pub(super) async fn undo(
    case: &Arc<SharedCase>,
    should_heal: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Result<(), Stop> {
    let shared = case.clone();
    let healing = tokio::spawn(async move {
        let mut nemesis = shared.nemesis.lock().await;
        let mut result = Ok(());
        for id in nemesis.holding().iter().rev().filter(|id| should_heal(id)) {
            result = result.and(undo_one(&shared, &mut nemesis, id).await);
        }
        result
    });
    healing.await.map_err(|e| Stop::Missing(e.to_string()))?
}

async fn undo_one(case: &SharedCase, nemesis: &mut Nemesis, id: &str) -> Result<(), Stop> {
    if let Some(started) = nemesis.heal_started(id).map(events::fault) {
        case.clients.record(started);
    }

    let Some(report) = nemesis.heal(id).await else {
        return Ok(());
    };
    record_report(case, &report);
    confirmed(&report, FaultStatus::Healed)
}

/// Heals every fault, except that the disks go on tracking their writes for a later power cut.
pub(super) async fn undo_all(case: &Arc<SharedCase>) -> Result<(), Stop> {
    let tracking = case.faults.lock().write_tracking.clone();
    undo(case, move |id| Some(id) != tracking.as_deref()).await
}
