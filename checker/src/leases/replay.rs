//! Replays one lock's events from an external history through the checks that `fencepost run` uses.

use std::sync::Arc;

use fencepost_history::run::Facts;
use fencepost_history::{Event, EventType, F, Process, RunFile, Value};

use super::decode::{Timing, Ttl};
use super::script::Step;
use crate::checks::{DOUBLE_HOLDER_SERVICE, Lineup};
use crate::explain::Evidence;
use crate::verdict::{CheckResult, Verdict};

/// One interpretation of the units in a history.
#[derive(Clone, Copy, Default)]
pub(super) struct Scale {
    /// The earliest time. The checks of a run count from 0.
    pub origin: i64,
    /// The nanoseconds in one unit of time.
    pub time: i64,
    /// The milliseconds in one unit of a [`Ttl::Plain`].
    pub plain_ttl: f64,
    pub default_ttl_ms: Option<f64>,
    pub resolution_ms: u64,
    pub counts_from_grant: bool,
}

/// What the checks found on one lock.
pub(super) struct Replayed {
    pub violation: Option<Evidence>,
    /// Whether some unreleased lease could have expired before the history ended.
    pub expired: bool,
}

/// Runs the checks that `wanted` names, and returns the first that is violated.
pub(super) fn replay(
    key: Option<&Arc<str>>,
    steps: &[Step],
    timings: &[Timing],
    scale: Scale,
    wanted: &[&'static str],
) -> Replayed {
    let mut run = RunFile {
        system: Facts::leased("history"),
        ..RunFile::default()
    };
    run.system.granularity_ms = scale.resolution_ms.max(1);
    let mut lineup = Lineup::only(&run, wanted);
    let names = ["owner", "fence", "ttl_ms"].map(Arc::<str>::from);
    let key = key.cloned().unwrap_or_else(|| "lock".into());
    let mut expired = false;
    for (index, step) in (0..).zip(steps) {
        let timing = timings[step.op];
        let is_moved = scale.counts_from_grant && step.f == F::Acquire;
        let time = if step.kind == EventType::Ok || is_moved {
            timing.returned
        } else {
            timing.sent
        };
        let ttl_ms = timing.ttl.map(|ttl| match ttl {
            Ttl::Millis(ms) => ms,
            Ttl::Plain(n) => n * scale.plain_ttl,
        });
        let ttl_ms = ttl_ms
            .or(scale.default_ttl_ms)
            .filter(|_| step.f != F::Release);
        let fields = [
            Some(Value::Int(step.owner as i128)),
            step.fence.map(|token| Value::Int(token.into())),
            ttl_ms.map(Value::Float),
        ];
        let fields = names.iter().zip(fields);
        let seen = lineup.event(&Event {
            index,
            time: time.saturating_sub(scale.origin).saturating_mul(scale.time),
            process: Process::Client(step.process),
            kind: step.kind,
            f: step.f.shared(),
            key: Some(key.clone()),
            value: Value::Map(
                fields
                    .filter_map(|(name, v)| Some((name.clone(), v?)))
                    .collect(),
            ),
            error: None,
        });
        let fold = lineup.fold();
        let mut grants = (0..fold.keys()).flat_map(|key| fold.live_of(key));
        expired = expired
            || grants.any(|grant| {
                grant
                    .earliest_expiry()
                    .is_some_and(|end| end <= seen.now.time)
            });
    }
    let results = lineup.finish();
    let violated = |name: &&'static str| evidence(name, results.get(*name)?, steps);
    Replayed {
        violation: wanted.iter().find_map(violated),
        expired,
    }
}

/// The operations behind a result, if it is a violation.
fn evidence(check: &'static str, result: &CheckResult, steps: &[Step]) -> Option<Evidence> {
    let cited = result
        .evidence
        .iter()
        .filter_map(|index| steps.get(*index as usize));
    (result.verdict == Verdict::Violated).then(|| Evidence {
        class: check,
        summary: match check {
            DOUBLE_HOLDER_SERVICE => {
                format!("{}, before that lease could have expired", result.reason)
            }
            _ => result.reason.clone(),
        },
        ops: cited.map(|step| step.op).collect(),
        from: None,
        start: Vec::new(),
        cycle: Vec::new(),
        stuck: None,
    })
}
