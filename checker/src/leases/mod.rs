//! Takes lease times into account when `fencepost check` checks a lock history that Fencepost did
//! not record, such as a Jepsen history or an application log.
//!
//! The linearizability models ignore durations. `fenced-mutex-leased` lets a lease expire at any
//! moment, so it misses a second grant within a lease. `mutex` and `owner-mutex` never let one
//! expire, so they report a correct takeover as a violation. If the history has times and leases,
//! this module corrects both verdicts with the lease and token checks of `fencepost run`.

mod decode;
mod replay;
mod script;

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::body::worker_named;
use fencepost_history::import::Unit;
use fencepost_history::names::CONTROLLER;
use fencepost_history::{Event, F, Process, Record};

use self::decode::{LeaseFamily, Timing, Ttl};
use self::replay::{Scale, replay};
use crate::checks::{DOUBLE_HOLDER_SERVICE, FENCE_MONOTONIC, OWNER_ONLY};
use crate::engine::{Indexes, Stamps, view};
use crate::error::CheckError;
use crate::explain::tell::Locks;
use crate::explain::{Evidence, explain, picture};
use crate::intake::Words;
use crate::kind::ModelKind;
use crate::models::lock_ops::{Answer, LockCall, LockFamily, LockOp, LockView};
use crate::models::renewals::use_first_tokens;
use crate::ops::Timed;
use crate::options::Options;
use crate::pair::{Keyed, Pairing};
use crate::report::{KeyViolation, Outcome, Report, Spent};

/// A real history lasts longer than this many nanoseconds.
const SHORTEST_HISTORY: i64 = 1_000_000;
/// Jepsen's times step back by less than this, which is within the margin of a lease.
const JITTER: i64 = 5_000_000;

const OF_A_RUN: &str = "this is the history of a run, whose leases cannot be checked without its run.json: pass the run's folder";

/// What the caller knows about the leases and times of a history.
#[derive(Clone, Debug)]
pub struct Leases {
    /// The lease duration to assume for a grant whose events state none.
    pub ttl: Option<Duration>,
    /// The unit of a field that is called `ttl` rather than `ttl_ms`.
    pub ttl_unit: Option<Unit>,
    /// The most by which a time may have been rounded, or `None` if the times have no known unit.
    pub resolution: Option<Duration>,
    /// Whether the times are known to be in nanoseconds. If not, a history that spans less than a
    /// millisecond is also checked as if its times were in milliseconds.
    pub unit_is_certain: bool,
    /// Assumes that each lease began at the response to its acquire, and not at the request.
    pub counts_from_grant: bool,
}

impl Default for Leases {
    fn default() -> Self {
        Leases {
            ttl: None,
            ttl_unit: None,
            resolution: Some(Duration::ZERO),
            unit_is_certain: false,
            counts_from_grant: false,
        }
    }
}

impl Leases {
    /// Whether [`check_leases`] applies to a model.
    pub fn apply_to(kind: ModelKind) -> bool {
        matches!(
            kind,
            ModelKind::FencedMutexLeased | ModelKind::Mutex | ModelKind::OwnerMutex
        )
    }

    /// Whether the lease checks overruled the model in this report.
    pub fn have_decided(report: &Report) -> bool {
        report.decided_by == BY
    }

    /// Whether [`check_leases`] may change a report.
    pub fn may_change(report: &Report) -> bool {
        let violated = matches!(report.outcome, Outcome::Violated(_));
        match report.model.parse() {
            Ok(ModelKind::FencedMutexLeased) => !violated && !report.is_vacuous(),
            other => violated && other.is_ok_and(Leases::apply_to),
        }
    }

    /// Whether an event may have a lease or a renewal. A history without such an event needs no
    /// [`check_leases`].
    pub fn are_in(event: &Event) -> bool {
        !matches!(&*event.f, "acquire" | "release") && matches!(event.process, Process::Client(_))
            || Ttl::of(&event.value).is_some()
    }
}

/// The operations on one lock.
struct Lock {
    key: Option<Arc<str>>,
    ops: Vec<Timed<LockOp>>,
    timings: Vec<Timing>,
    /// The renewals that returned a new token.
    renewed: Vec<(usize, u64)>,
}

struct Decoded {
    kind: ModelKind,
    locks: Vec<Lock>,
    indexes: Indexes,
    tell: Locks,
    /// The reason why a violation would be uncertain, if there is one.
    doubt: Option<&'static str>,
    ignored_write: Option<String>,
}

/// The violations, by the position of their lock, and the locks on which a lease may have expired.
#[derive(Default)]
struct Found {
    violations: Vec<(usize, Evidence)>,
    expired: Vec<usize>,
}

/// Corrects a lock's linearizability `report` by taking lease durations into account, which the
/// models ignore. `records` must be the history from which the report was made.
///
/// The records are not read if the report cannot change.
///
/// # Errors
/// If only some grants have a lease, or the verdict depends on a unit that is not known.
pub fn check_leases(
    records: impl IntoIterator<Item = Record>,
    report: Report,
    leases: &Leases,
    options: &Options,
) -> Result<Report, CheckError> {
    check_dyn_leases(&mut records.into_iter(), report, leases, options)
}

/// Not generic, so that it is compiled with this crate's optimisation and not the caller's.
fn check_dyn_leases(
    records: &mut dyn Iterator<Item = Record>,
    mut report: Report,
    leases: &Leases,
    options: &Options,
) -> Result<Report, CheckError> {
    let kind: ModelKind = report.model.parse()?;
    let leased = kind == ModelKind::FencedMutexLeased;
    if !Leases::may_change(&report) {
        return Ok(report);
    }
    let Some(decoded) = Decoded::read(records, kind, &report.model, options)? else {
        if report.outcome == Outcome::Linearizable {
            report.withdraw_pass(OF_A_RUN.into());
        } else {
            report.notes.push(OF_A_RUN.into());
        }
        return Ok(report);
    };
    let scales = decoded.scales(leases, &mut report.notes)?;
    let mut readings = scales.iter().map(|scale| decoded.check(Some(*scale)));
    let found = readings.next().unwrap_or_else(|| decoded.check(None));
    let verdict = |found: &Found| {
        (
            found.violations.is_empty(),
            leased || found.expired.is_empty(),
        )
    };
    if readings.any(|other| verdict(&other) != verdict(&found)) {
        let what = if scales.iter().all(|scale| scale.time == 1) {
            "the verdict depends on the unit of the field `ttl`: give --ttl-unit s, ms, us or ns"
        } else {
            "the verdict depends on the unit of the field `time`: give --time-unit s, ms, us or ns"
        };
        return Err(decoded.error(None, what));
    }
    decoded.conclude(found, &mut report, options);
    report.allow_for_ignored(decoded.ignored_write);
    Ok(report)
}

impl Decoded {
    /// Returns `None` for the history of a run, in which workers also free locks by themselves.
    fn read(
        records: &mut dyn Iterator<Item = Record>,
        kind: ModelKind,
        model: &str,
        options: &Options,
    ) -> Result<Option<Decoded>, CheckError> {
        let mut intake = options.intake.clone();
        if kind != ModelKind::FencedMutexLeased {
            // These models must ignore renewals, but a lease depends on them.
            intake.ignore.retain(|f| f != F::Renew.name());
        }
        let view = LockView {
            owners: true,
            leased: true,
            ..view(kind, false)
        };
        let mut pairing = Pairing::new(LeaseFamily(LockFamily::new(view, &intake)), model, true);
        let (words, mut indexes, mut stamps) =
            (Words::new(&intake), Indexes::default(), Stamps::default());
        let mut sink = |event: &Event, stamp: u64| {
            indexes.push(event.index);
            words
                .read(event)?
                .map_or(Ok(()), |event| pairing.push(&event, stamp))
        };
        let (mut latest, mut doubt) = (i64::MIN, None);
        for Record { event, rank, line } in records {
            match &event.process {
                Process::Named(name) if &**name == CONTROLLER || worker_named(name).is_some() => {
                    return Ok(None);
                }
                Process::Client(_) if event.time < latest.saturating_sub(JITTER) => {
                    doubt = Some("the times step back")
                }
                _ => latest = latest.max(event.time),
            }
            stamps.push(event, rank, line, &mut sink)?;
        }
        stamps.flush(&mut sink)?;
        let tied = "calls of different processes at equal times were put in some order";
        Ok(Some(Decoded {
            kind,
            locks: pairing.finish().into_iter().map(Lock::new).collect(),
            indexes,
            tell: Locks {
                owners: pairing.family.0.owners,
                modes: false,
            },
            ignored_write: words.ignored_write(|f| kind.may_be_changed_by(f)),
            doubt: doubt.or((stamps.forced > 0).then_some(tied)),
        }))
    }

    fn grants(&self) -> impl Iterator<Item = (&Timed<LockOp>, &Timing)> {
        let all = self
            .locks
            .iter()
            .flat_map(|lock| lock.ops.iter().zip(&lock.timings));
        all.filter(|(o, _)| (o.op.call, o.op.answer) == (LockCall::Acquire, Answer::Yes))
    }

    /// An error located at this grant, or by default at the first one.
    fn error(&self, grant: Option<&Timed<LockOp>>, what: &str) -> CheckError {
        let grant = grant.or_else(|| Some(self.grants().next()?.0));
        CheckError::Malformed {
            index: grant.map_or(0, |grant| self.indexes.of(grant.ret)),
            line: None,
            what: what.to_owned(),
        }
    }

    /// Every plausible interpretation of the units of times and leases. The list is empty if the
    /// history lacks either.
    fn scales(&self, leases: &Leases, notes: &mut Vec<String>) -> Result<Vec<Scale>, CheckError> {
        let timings = || self.locks.iter().flat_map(|lock| &lock.timings);
        if leases.ttl.is_none() && self.grants().all(|(_, timing)| timing.ttl.is_none()) {
            return Ok(Vec::new());
        }
        let origin = timings().map(|timing| timing.sent).min().unwrap_or(0);
        let end = timings().map(|timing| timing.returned).max().unwrap_or(0);
        if (origin, end) == (0, 0) {
            notes.push("the grants have leases, but the events have no times, so the leases were not checked".into());
            return Ok(Vec::new());
        }
        let unleased = self.grants().find(|(_, timing)| timing.ttl.is_none());
        if let (Some((grant, _)), None) = (unleased, leases.ttl) {
            let what =
                "this grant has no `ttl`, but others have one: give its lease, such as --ttl 30s";
            return Err(self.error(Some(grant), what));
        }
        let Some(resolution) = leases.resolution else {
            let what = "leases need the unit of the times: give --time-unit s, ms, us or ns";
            return Err(self.error(None, what));
        };
        let plain =
            |least: f64| timings().any(|t| matches!(t.ttl, Some(Ttl::Plain(n)) if n > least));
        let ttl_units: &[f64] = match leases.ttl_unit {
            Some(unit) => &[unit.nanos() as f64 / 1e6],
            // Go writes a duration as nanoseconds.
            None if plain(1e6) => &[1e-6, 1.0],
            None if plain(0.0) => &[1.0, 1000.0],
            None => &[1.0],
        };
        let brief = end.saturating_sub(origin) < SHORTEST_HISTORY && !leases.unit_is_certain;
        let time_units: &[i64] = if brief { &[1, 1_000_000] } else { &[1] };
        notes.push(format!(
            "the leases of {} grants were checked against the times, as in a run",
            self.grants().count()
        ));
        let scale = |time: i64, plain_ttl: f64| Scale {
            origin,
            counts_from_grant: leases.counts_from_grant,
            time,
            plain_ttl,
            default_ttl_ms: leases.ttl.map(|ttl| ttl.as_secs_f64() * 1e3),
            resolution_ms: resolution.as_millis() as u64,
        };
        let pairs = time_units
            .iter()
            .flat_map(|time| ttl_units.iter().map(move |ttl| (*time, *ttl)));
        Ok(pairs.map(|(time, ttl)| scale(time, ttl)).collect())
    }

    /// Checks every lock. Without a scale, only the tokens can be checked.
    fn check(&self, scale: Option<Scale>) -> Found {
        let checks: &[&'static str] = match self.kind {
            ModelKind::OwnerMutex => &[DOUBLE_HOLDER_SERVICE, OWNER_ONLY],
            _ => &[DOUBLE_HOLDER_SERVICE],
        };
        let mut found = Found::default();
        for (at, lock) in self.locks.iter().enumerate() {
            let run = |steps: Vec<_>, scale, checks| {
                replay(lock.key.as_ref(), &steps, &lock.timings, scale, checks)
            };
            let ownerless = self.kind == ModelKind::Mutex;
            let held = scale.map(|scale| run(script::holders(&lock.ops, ownerless), scale, checks));
            found
                .expired
                .extend(held.as_ref().filter(|held| held.expired).map(|_| at));
            let mut violation = held.and_then(|held| held.violation);
            if violation.is_none() && !lock.renewed.is_empty() {
                let steps = script::tokens(&lock.ops, &lock.renewed);
                violation = run(steps, scale.unwrap_or_default(), &[FENCE_MONOTONIC]).violation;
            }
            found
                .violations
                .extend(violation.map(|evidence| (at, evidence)));
        }
        found
    }

    fn conclude(&self, found: Found, report: &mut Report, options: &Options) {
        let key = |at: usize| self.locks[at].key.as_deref();
        let Some((first, evidence)) = found.violations.first() else {
            let excused =
                |v: &KeyViolation| found.expired.iter().any(|at| key(*at) == v.key.as_deref());
            if !report.violations.is_empty() && report.violations.iter().all(excused) {
                report.withdraw_violations(Outcome::Linearizable);
                report.decided_by = BY;
                report.notes.push(
                    "a lease may have expired, counting from its request; this model has no leases, so the lease checks decided"
                        .into(),
                );
            }
            return;
        };
        report.withdraw_violations(Outcome::Linearizable);
        report.decided_by = BY;
        if let Some(doubt) = self.doubt {
            report.outcome = Outcome::Unknown(Spent {
                reason: format!("found violated, but {doubt}: {}", evidence.summary),
                key: key(*first).map(String::from),
                ..Spent::default()
            });
            return;
        }
        let index = |stamp| self.indexes.of(stamp);
        let mut ops = self.locks[*first].ops.clone();
        for (at, token) in &self.locks[*first].renewed {
            ops[*at].op.fence = Some(*token);
        }
        report.outcome = Outcome::Violated(Box::new(explain(
            evidence,
            &ops,
            key(*first),
            &self.tell,
            &index,
        )));
        if options.picture {
            report.picture = Some(Box::new(picture::picture(
                evidence,
                &ops,
                key(*first),
                &self.tell,
                &index,
            )));
        }
        report.violated = found.violations.len() as u64;
        report.held = report.held.min(report.keys.saturating_sub(report.violated));
        let named = found
            .violations
            .iter()
            .take(Report::NAMED)
            .map(|(at, evidence)| {
                let ops = evidence.ops.iter().map(|op| &self.locks[*at].ops[*op]);
                let last = ops
                    .map(|o| if o.is_optional() { o.call } else { o.ret })
                    .max();
                KeyViolation {
                    key: key(*at).map(String::from),
                    summary: evidence.summary.clone(),
                    at: last.map_or(0, index),
                }
            });
        report.violations = named.collect();
    }
}

/// What [`Report::decided_by`] calls this pass.
const BY: &str = "leases";

impl Lock {
    fn new(part: Keyed<(LockOp, Timing)>) -> Lock {
        let split = |Timed {
                         call,
                         ret,
                         process,
                         op: (op, timing),
                     }| {
            (
                Timed {
                    call,
                    ret,
                    process,
                    op,
                },
                timing,
            )
        };
        let (mut ops, timings): (Vec<Timed<LockOp>>, Vec<Timing>) =
            part.ops.into_iter().map(split).unzip();
        Lock {
            key: part.key,
            renewed: use_first_tokens(&mut ops),
            ops,
            timings,
        }
    }
}
