//! Checks a history for linearizability key by key, in parallel, and combines the results into one
//! report. Each key is an independent object, such as one lock or one register.

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use rayon::prelude::*;

use super::decide::{Decided, Decision, Disagreement, Task};
use crate::error::CheckError;
use crate::explain::tell::{Tell, TellState};
use crate::explain::{self, Evidence, picture};
use crate::fast::prefix::NearLinear;
use crate::intake::{Unjudged, Unread};
use crate::model::Model;
use crate::ops::Timed;
use crate::options::Options;
use crate::pair::Keyed;
use crate::report::{KeyViolation, Outcome, Report, Spent};

fn outcome<O>(
    decision: Decision,
    ops: &[Timed<O>],
    key: Option<&str>,
    tell: &dyn Tell<O>,
    index: &dyn Fn(u64) -> u64,
) -> Outcome {
    match decision {
        Decision::Linearizable => Outcome::Linearizable,
        Decision::Violated(e) => {
            Outcome::Violated(Box::new(explain::explain(&e, ops, key, tell, index)))
        }
        Decision::Unknown(s) => Outcome::Unknown(Spent {
            key: key.map(str::to_string),
            prefix: s.prefix.map(index),
            ..s
        }),
    }
}

/// The model name and limits of one linearizability check.
pub(super) struct Job<'a> {
    pub name: &'a str,
    pub options: &'a Options,
    pub started: Instant,
    /// Maps a stamp to its event's index.
    pub index: &'a dyn Fn(u64) -> u64,
    /// Receives what the model did not read.
    pub unread: &'a Cell<Unread>,
}

/// The counts and caveats that a report includes with its verdict.
#[derive(Default)]
pub(super) struct Heard {
    pub unknown: u64,
    pub notes: Vec<String>,
    pub unjudged: Vec<Unjudged>,
}

/// The configuration limit for the first pass over each key, if there are several. It gives the
/// same result on every machine, and stops one hard key from delaying the easy ones.
const FIRST_LOOK: u64 = 200_000;

pub(super) type Run = Result<Report, CheckError>;

type Each = Result<Decided, Disagreement>;

/// Calls `one` for each of 0..n, on all cores if `parallel` is set.
fn each<T: Send>(n: usize, parallel: bool, one: &(dyn Fn(usize) -> T + Sync)) -> Vec<T> {
    match parallel && n > 1 {
        true => (0..n).into_par_iter().map(one).collect(),
        false => (0..n).map(one).collect(),
    }
}

impl Job<'_> {
    /// The report of a history that could not be read.
    pub(crate) fn stopped(&self, why: &dyn std::fmt::Display) -> Report {
        let spent = Spent {
            reason: why.to_string(),
            millis: self.started.elapsed().as_millis() as u64,
            ..Spent::default()
        };
        Report {
            outcome: Outcome::Unknown(spent),
            ..self.report(Heard::default())
        }
    }

    fn report(&self, heard: Heard) -> Report {
        Report {
            outcome: Outcome::Linearizable,
            model: self.name.to_string(),
            decided_by: "none",
            operations: 0,
            unknown: heard.unknown,
            answered: 0,
            keys: 0,
            held: 0,
            violated: 0,
            undecided: 0,
            violations: Vec::new(),
            picture: None,
            holding: Vec::new(),
            unjudged: heard.unjudged,
            notes: heard.notes,
            millis: 0.0,
        }
    }

    /// Checks every key. The first violated key in order of first use is explained, whichever
    /// finishes first. The others are only listed and counted.
    pub(crate) fn judge<M: Model, T: Tell<M::Op> + TellState<M::State>>(
        &self,
        model: &M,
        parts: &[Keyed<M::Op>],
        fast: Option<&dyn NearLinear<M::Op>>,
        tell: &T,
        heard: Heard,
    ) -> Run {
        let (options, started) = (self.options, self.started);
        let task = |i: usize, first_look| Task {
            model,
            ops: &parts[i].ops,
            fast,
            tell,
            states: tell,
            options,
            started,
            first_look,
        };
        let all = decisions(parts.len(), options.parallel, &task);
        let broken = all.iter().any(|d| is(d, Decision::is_violated));
        let known = |p: &Keyed<M::Op>| p.ops.iter().filter(|o| !o.is_optional()).count() as u64;
        let mut report = Report {
            operations: parts.iter().map(|p| p.ops.len() as u64).sum(),
            answered: parts.iter().map(known).sum(),
            keys: parts.len() as u64,
            ..self.report(heard)
        };
        for (part, decided) in parts.iter().zip(all) {
            let key = part.key.as_deref();
            let Decided { decision, by } =
                decided.map_err(|(fast, search)| CheckError::Disagreement {
                    key: key.unwrap_or("(none)").to_string(),
                    fast,
                    search,
                })?;
            self.count(&mut report, part, &decision, broken);
            if matches!(report.outcome, Outcome::Violated(_)) {
                continue;
            }
            let violated = decision.is_violated();
            if violated || report.decided_by != "search" {
                report.decided_by = by;
            }
            if let (Decision::Violated(e), true) = (&decision, options.picture) {
                let drawn = picture::picture(e, &part.ops, key, tell, self.index);
                report.picture = Some(Box::new(drawn));
            }
            if violated || report.outcome == Outcome::Linearizable {
                report.outcome = outcome(decision, &part.ops, key, tell, self.index);
            }
        }
        if report.is_vacuous() {
            let what = match report.operations {
                0 => "no operation says anything: nothing was checked",
                _ => "every outcome is unknown: nothing was decided",
            };
            report.notes.push(what.to_string());
        }
        Ok(report)
    }

    /// Adds one key's decision to the report's counts. If `broken`, some key is violated, so the
    /// linearizable keys are listed too.
    fn count<O>(&self, report: &mut Report, part: &Keyed<O>, decision: &Decision, broken: bool) {
        match decision {
            Decision::Linearizable => {
                report.held += 1;
                if broken && report.holding.len() < Report::NAMED {
                    report
                        .holding
                        .extend(part.key.as_deref().map(str::to_string));
                }
            }
            Decision::Unknown(_) => report.undecided += 1,
            Decision::Violated(e) => {
                report.violated += 1;
                if report.violations.len() < Report::NAMED {
                    report.violations.push(KeyViolation {
                        key: part.key.as_deref().map(str::to_string),
                        summary: e.summary.clone(),
                        at: last(e, &part.ops).map_or(0, self.index),
                    });
                }
            }
        }
    }
}

fn is(decided: &Each, what: fn(&Decision) -> bool) -> bool {
    decided.as_ref().is_ok_and(|d| what(&d.decision))
}

/// Decides `n` keys in parallel. If there are several, each gets a quick first pass. Then the first
/// violated key is examined in full, or if there is none, every undecided key is.
fn decisions<'t, M: Model + 't>(
    n: usize,
    parallel: bool,
    task: &(dyn Fn(usize, Option<u64>) -> Task<'t, M> + Sync),
) -> Vec<Each> {
    let whole = |i: usize| task(i, None).decide();
    if n == 1 {
        return vec![whole(0)];
    }
    // Keep the raw evidence only for the first violated key.
    let least = AtomicUsize::new(usize::MAX);
    let looks = each(n, parallel, &|i| {
        let wanted = || least.fetch_min(i, Ordering::Relaxed) > i;
        task(i, Some(FIRST_LOOK)).look(&wanted)
    });
    let mut kept = None;
    let apart = |look: Result<(Decided, Option<_>), _>| {
        look.map(|(decided, found)| {
            kept = kept.take().or(found);
            decided
        })
    };
    let mut all: Vec<Each> = looks.into_iter().map(apart).collect();
    if let Some(i) = all.iter().position(|d| is(d, Decision::is_violated)) {
        all[i] = match kept {
            Some(kept) => Ok(task(i, None).told(kept)),
            None => whole(i),
        };
        return all;
    }
    let left: Vec<usize> = (0..n).filter(|&i| is(&all[i], Decision::is_open)).collect();
    let again = each(left.len(), parallel, &|i| whole(left[i]));
    for (i, decided) in left.into_iter().zip(again) {
        all[i] = decided;
    }
    all
}

/// The stamp of the last event in the evidence.
fn last<O>(e: &Evidence, ops: &[Timed<O>]) -> Option<u64> {
    let end = |&i: &usize| match ops[i].is_optional() {
        true => ops[i].call,
        false => ops[i].ret,
    };
    e.stuck.or_else(|| e.ops.iter().map(end).max())
}

#[cfg(test)]
mod tests {
    use super::super::decide::tests::two_grants;
    use super::*;
    use crate::explain::tell::Locks;
    use crate::fast::Fast;
    use crate::models::lock_ops::LockOp;
    use crate::models::locks::Counting;
    use crate::options::Engine;

    /// A near-linear checker that passes everything disagrees with the search, which finds two
    /// holders.
    #[test]
    fn a_wrong_verdict_is_a_disagreement_and_names_the_key() {
        let options = Options {
            engine: Engine::Both,
            ..Options::default()
        };
        let job = Job {
            name: "mutex",
            options: &options,
            started: Instant::now(),
            index: &|stamp| stamp,
            unread: &Cell::default(),
        };
        let parts = [Keyed {
            key: Some("k".into()),
            ops: two_grants().into(),
            did: true,
        }];
        let wrong = |_: &[Timed<LockOp>]| Fast::Linearizable;
        let model = Counting { permits: 1 };
        let tell = Locks {
            owners: Default::default(),
            modes: false,
        };
        let run = job.judge(&model, &parts, Some(&wrong), &tell, Heard::default());
        let Err(CheckError::Disagreement { key, fast, search }) = &run else {
            panic!("{run:?}");
        };
        assert_eq!((&**key, &**fast), ("k", "linearizable"));
        assert!(search.starts_with("violated"), "{search}");
    }
}
