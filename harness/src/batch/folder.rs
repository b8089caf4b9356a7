//! Reads the folder of a finished run, and reduces it to that run's row in the batch's results: its
//! outcome, its verdicts, and figures such as latency and lost updates.

use std::collections::BTreeMap;
use std::path::Path;

use fencepost_checker::checks::{self};
use fencepost_checker::verdict::{Outcome, VerdictFile};
use fencepost_findings::Results;
use fencepost_history::run::Facts;
use fencepost_history::saved;
use fencepost_nemesis::schedule::{Line, Plan, read_lines};
use fencepost_reports::limits::{Figures, Quantiles, Updates};
use fencepost_reports::markdown::headline_of;
use fencepost_reports::row::{Planned, Row};
use fencepost_reports::thresholds::Thresholds;
use fencepost_reports::{Rate, ReportError, render, row_of};
use fencepost_systems::scenario::{Scenario, Workload};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{gaps, plan, upgrade};

/// The fields of `run.json` that a batch needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ran {
    pub seed: u64,
    pub scenario: Scenario,
    /// The command that repeats the run.
    pub command: Vec<String>,
    system: Facts,
    #[serde(default)]
    nodes: Option<u64>,
}

pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<T, String> {
    let text = saved::read(path).map_err(|e| format!("{}: {e}", path.display()))?;
    serde_json::from_slice(&text).map_err(|e| format!("{}: {e}", path.display()))
}

/// Reads a run's `run.json`.
///
/// # Errors
/// If `dir` is not a run folder.
pub fn ran(dir: &Path) -> Result<Ran, String> {
    let path = dir.join("run.json");
    let mut json: Value = read(&path)?;
    // The values of a system file are not saved, so only the name of such a system is known.
    if let Some(system) = json.pointer_mut("/scenario/system")
        && system.is_object()
    {
        *system = system["name"].take();
    }
    serde_json::from_value(json).map_err(|e| format!("{}: {e}", path.display()))
}

/// Reads a run's `verdict.json`.
///
/// # Errors
/// If the run has not been checked.
pub fn verdict(dir: &Path) -> Result<VerdictFile, String> {
    read(&dir.join("verdict.json")).map(VerdictFile::upgraded)
}

/// Describes each fault of a `schedule.jsonl` that never started, as text to append to a reason.
/// The history has no event of such a fault, so the verdict can only count it.
fn never_started(schedule: &str) -> Vec<String> {
    let lines = read_lines(schedule).unwrap_or_default();
    let Some(Line::Plans { plans, .. }) = lines.first() else {
        return Vec::new();
    };
    let has_started =
        |at| (lines.iter()).any(|line| matches!(line, Line::Action { plan, .. } if *plan == at));
    let missed = plans.iter().enumerate().filter(|(at, _)| !has_started(*at));
    let clause = |(at, plan): (usize, &Plan)| {
        let (number, names) = (at + 1, plan.fault.as_deref().unwrap_or("a mix"));
        format!(
            "; fault {number} ({names}) never started, because its time or trigger did not come"
        )
    };
    missed.map(clause).collect()
}

/// Builds the row of a planned run from its folder.
///
/// # Errors
/// If the folder lacks a file.
pub fn row(planned: &Planned, dir: &Path) -> Result<Row, String> {
    let (ran, verdict) = (ran(dir)?, verdict(dir)?);
    let results = Results::open(dir)?.ok_or_else(|| format!("{} has no results", dir.display()))?;
    let mut row = row_of(planned, &results, Some(&verdict));
    if results.outcome() == Outcome::FaultNotApplied && !ran.scenario.take_turns {
        let schedule = saved::read_text(&dir.join("schedule.jsonl")).unwrap_or_default();
        row.reason.extend(never_started(&schedule));
    }

    row.figures = Figures {
        version: row.figures.version,
        ..figures(&read(&dir.join("latency.json"))?, dir)
    };
    for gap in &ran.scenario.untested {
        row.add_gap(gap.clone());
    }
    let summary = saved::read_text(&dir.join("summary.md")).unwrap_or_default();
    row.says = headline_of(&summary).unwrap_or_default();
    row.servers = ran.nodes;

    // In the set workload, each missing element is one lost update.
    if ran.scenario.load.workload == Workload::Set {
        let lost = verdict.checks.get(checks::LOST_UPDATE);
        row.figures.updates = lost.map(|check| Updates {
            acknowledged: check.exercised,
            lost: check.count,
        });
    }
    row.measured = planned
        .limits
        .iter()
        .map(|limit| limit.measure(&row.figures))
        .collect();
    Ok(row)
}

/// Builds the row of a run that is not part of a batch.
///
/// # Errors
/// As [`row`].
pub fn alone(dir: &Path) -> Result<Row, String> {
    let ran = ran(dir)?;
    let planned = Planned {
        run: dir.display().to_string(),
        system: ran.system.name.clone(),
        ..plan::planned(&ran.scenario, &ran.scenario.name, ran.seed)
    };
    Ok(Row {
        measured: Thresholds::read(dir).map_err(|e| e.to_string())?.measured,
        ..row(&planned, dir)?
    })
}

/// Records in the run's folder what it measured for its thresholds. If it missed one, its reports
/// are written again, because the run wrote them without knowing of any.
pub(super) fn save_thresholds(row: &Row, dir: &Path) -> Result<(), ReportError> {
    if row.measured.is_empty() {
        return Ok(());
    }

    let measured = row.measured.clone();
    let thresholds = Thresholds { measured };
    thresholds.write(dir)?;
    if thresholds.missed().is_some() {
        render(dir)?;
    }
    Ok(())
}

/// Takes the figures from `latency.json`, and the outage and recovery times from the history.
fn figures(latency: &Value, dir: &Path) -> Figures {
    let mut latency_ms = BTreeMap::new();
    for (op, figures) in latency["ops"].as_object().into_iter().flatten() {
        let us = figures["us"].as_object().into_iter().flatten();
        let ms = us.filter_map(|(quantile, us)| Some((quantile.clone(), us.as_f64()? / 1e3)));
        latency_ms.insert(op.clone(), ms.collect::<Quantiles>());
    }
    let acquire = |quantile: &str| latency_ms.get("acquire")?.get(quantile).copied();
    let cycles = |which: &str| latency["cycles"][which].as_f64();
    let gaps = gaps::read(dir);
    Figures {
        acquire_p50_ms: acquire("p50"),
        acquire_p99_ms: acquire("p99"),
        throughput: (Rate::of(latency).map(|rate| rate.served()))
            .or_else(|| upgrade::throughput(latency)),
        target_rate: latency["target_rate"].as_f64(),
        granted: cycles("granted")
            .zip(cycles("due").filter(|due| *due > 0.0))
            .map(|(granted, due)| granted / due),
        outage_ms: gaps.outage_ms,
        recovery_ms: gaps.recovery_ms,
        latency_ms,
        ..Figures::default()
    }
}
