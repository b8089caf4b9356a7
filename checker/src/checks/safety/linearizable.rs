//! `linearizable`: checks a lock's acquires and releases against the model that fits the service's
//! promises: owner-aware, re-entrant, fenced, shared or semaphore. A lock with a lease uses
//! `fenced-mutex-leased`, a model in which a grant may expire at any time. If such a lock has no
//! fencing tokens, no model fits, because any grant may have expired.
//!
//! The model's checker has a limit on the number of states that it explores, but no time limit, so
//! the verdict is the same on every machine.

use std::sync::{Arc, Mutex, PoisonError};

use fencepost_history::{Event, F, Process, RunFile};
use hashbrown::HashMap;

use super::overlapping_grants::OverlappingGrants;
use crate::checks::check::Follower;
use crate::checks::finding::{Findings, Otherwise, not_applicable, plural, result, unknown};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::engine::LockHistory;
use crate::fold::{Fold, Harm, Mode, Stamp, What};
use crate::verdict::{CheckResult, Step, Verdict};
use crate::{CheckError, Options, Outcome, Report, check_events};

pub(crate) const ENTRY: Entry = Entry {
    name: "linearizable",
    about: "no order of the acquires and releases explains their responses",
    new: |run| Box::new(Linearizable::new(run)),
    live: None,
};

/// The maximum number of states that the general search explores for one key.
const STATES: u64 = 2_000_000;
const MEMORY: u64 = 1 << 30;
/// The number of characters of an owner's name that a trace shows.
const OWNER: usize = 10;

type Answer = Result<Report, CheckError>;

struct Linearizable {
    /// The operations for the model, if one fits. The follower collects them.
    history: Arc<Mutex<Option<LockHistory>>>,
    model: Result<String, &'static str>,
    /// The locks that the model does not get.
    other_locks: Vec<String>,
    /// The numbers of grants with and without a token.
    fences: u64,
    fenceless: u64,
    /// The worker of each process, because traces name workers.
    workers: HashMap<u64, String>,
    /// Detects overlapping leases, which a model cannot see if its leases may expire at any time.
    overlapping: Option<OverlappingGrants>,
}

/// The model's name for [`check_events`], or why none fits.
pub(crate) fn model_of(run: &RunFile) -> Result<String, &'static str> {
    let s = &run.system;
    let mode = match run.modes.contains(&Mode::Shared) {
        true => Mode::Shared,
        false => run.mode,
    };
    // A lock that ends with its connection behaves like a lease: it can end without a release.
    if s.lease || s.ends_with_connection {
        return match (s.fence, mode, s.reentrant) {
            (false, ..) => Err("a lease can expire unobserved, and the lock has no fencing token"),
            (true, Mode::Exclusive, false) => Ok("fenced-mutex-leased".into()),
            _ => Err("only exclusive locks have a model with expiring leases"),
        };
    }
    Ok(match (mode, s.reentrant, s.fence) {
        (Mode::Shared, true, _) => "reentrant-shared".into(),
        (Mode::Shared, ..) => "shared".into(),
        (Mode::Semaphore, ..) => {
            format!("weighted-semaphore:{}", run.permits.unwrap_or(1).max(1))
        }
        (_, true, true) => "reentrant-fenced".into(),
        (_, true, false) => "reentrant".into(),
        (_, _, true) => "fenced-mutex".into(),
        _ => "owner-mutex".into(),
    })
}

impl Linearizable {
    fn new(run: &RunFile) -> Self {
        let history = (model_of(run).ok()).map(|model| LockHistory::new(model, options()));
        Linearizable {
            history: Arc::new(Mutex::new(history)),
            model: model_of(run),
            other_locks: run.rules.locks_in_other_modes.clone(),
            fences: 0,
            fenceless: 0,
            workers: HashMap::new(),
            overlapping: (run.system.lease || run.system.ends_with_connection)
                .then(|| OverlappingGrants::new(run.permits.unwrap_or(1).max(1))),
        }
    }
}

fn options() -> Options {
    Options {
        memory: MEMORY,
        max_states: Some(STATES),
        // `busy` does not prove that the lock was held. It may mean a lock-delay, a full queue, or
        // a poll that missed.
        busy_counts: false,
        parallel: false,
        ..Options::default()
    }
}

/// Whether the model gets this event. It gets only the acquires and releases of clients.
pub fn is_modelled(e: &Event) -> bool {
    matches!(e.process, Process::Client(_)) && (F::Acquire.is(&e.f) || F::Release.is(&e.f))
}

/// Checks the acquires and releases of a violated lock again, and collects the data for a diagram.
/// Returns `None` if no model fits, or there is no violation.
pub fn pictured(run: &RunFile, events: impl Iterator<Item = Event>) -> Option<Report> {
    let model = model_of(run).ok()?;
    let options = Options {
        prefix: true,
        picture: true,
        ..options()
    };
    let report = check_events(events, &model, None, &options).ok()?;
    report.picture.is_some().then_some(report)
}

/// Rewrites a step of a trace: replaces the process by its worker, and shortens the owner.
fn named(text: &str, workers: &HashMap<u64, String>) -> String {
    let whole = || {
        let (process, rest) = text.strip_prefix("process ")?.split_once(": ")?;
        let who = workers.get(&process.parse::<u64>().ok()?)?;
        Some(format!("{who}: {rest}"))
    };
    let text = whole().unwrap_or_else(|| text.to_owned());
    let shorter = || {
        let (before, rest) = text.split_once(" for owner ")?;
        let end = rest.find(' ').unwrap_or(rest.len());
        let short: String = rest[..end].chars().take(OWNER).collect();
        (short.len() < end).then(|| format!("{before} for owner {short}…{}", &rest[end..]))
    };
    shorter().unwrap_or(text)
}

fn conclude(answer: Answer, workers: &HashMap<u64, String>) -> CheckResult {
    let report = match answer {
        Ok(report) => report,
        Err(e) => return unknown(e.to_string()),
    };
    let operations = report.operations;
    match report.outcome {
        Outcome::Linearizable if operations == 0 => unknown("no acquire or release to check"),
        Outcome::Linearizable => {
            let why = format!("{operations} operations fit model {}", report.model);
            result(Verdict::Holds, why, operations)
        }
        Outcome::Unknown(spent) => {
            let reason = format!("{} after {} states", spent.reason, spent.states);
            result(Verdict::Unknown, reason, operations)
        }
        Outcome::Violated(why) => CheckResult {
            evidence: why.evidence.clone(),
            story: why
                .story
                .iter()
                .map(|s| Step {
                    index: s.index,
                    time: 0,
                    text: named(&s.text, workers),
                })
                .collect(),
            count: 1,
            ..result(
                Verdict::Violated,
                match &why.key {
                    Some(key) => format!("lock {key:?}: {} (model {})", why.summary, report.model),
                    None => format!("{} (model {})", why.summary, report.model),
                },
                operations,
            )
        },
    }
}

/// Records the fault that excuses the counterexample, if there is one. The engine stops at its
/// first counterexample, so only the other checks can find a later violation that has no excuse.
fn with_excuse(mut result: CheckResult, fold: &Fold) -> CheckResult {
    let stamp = |index: &u64| Stamp {
        index: *index,
        time: 0,
    };
    let events = || result.evidence.iter();
    if let Some((since, at)) = events().min().map(stamp).zip(events().max().map(stamp)) {
        let mut found = Findings::default();
        let excuses = fold.excuses(Harm::Forgotten, since, at);
        found.add_excusable(Finding::new(String::new()), excuses);
        let otherwise = Otherwise::Unknown(String::new());
        result.details = found.settle(fold).conclude(0, otherwise).details;
    }
    result
}

impl Check for Linearizable {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(overlapping) = &mut self.overlapping {
            overlapping.event(cx);
        }
        if self.model.is_err() {
            return;
        }

        let granted = cx.seen.granted.and_then(|id| cx.fold.grant(id));
        if let Some(granted) =
            granted.filter(|g| g.mode == Mode::Exclusive || self.other_locks.is_empty())
        {
            match granted.fence {
                Some(_) => self.fences += 1,
                None => self.fenceless += 1,
            }
        }
        if let What::Invoked(p) = cx.seen.what
            && is_modelled(cx.event)
            && let Some(op) = cx.fold.open(p).filter(|op| op.worker.is_some())
        {
            self.workers
                .entry(p)
                .or_insert_with(|| cx.fold.naming.name(op.who));
        }
    }

    fn follower(&self) -> Option<Follower> {
        let (history, other_locks) = (self.history.clone(), self.other_locks.clone());
        Some(Box::new(move |event| {
            let lock = event.key.as_deref().unwrap_or_default();
            if is_modelled(event)
                && other_locks.iter().all(|other| other != lock)
                && let Some(history) = &mut *history.lock().unwrap_or_else(PoisonError::into_inner)
            {
                history.push(event);
            }
        }))
    }

    fn finish(mut self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        let history = self
            .history
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let answer = match (&self.model, history) {
            (Err(why), _) => not_applicable(why),
            (Ok(model), _) if self.fenceless > 0 && model.contains("fenced") => match self.fences {
                0 => not_applicable("no grant has a fencing token"),
                n => unknown(format!(
                    "{} of {} have no fencing token",
                    self.fenceless,
                    plural(n + self.fenceless, "grant")
                )),
            },
            (Ok(_), _) if fold.raises_fences => not_applicable("a re-entry raises the token"),
            (Ok(_), None) => unknown("no acquire or release to check"),
            (Ok(_), Some(history)) => with_excuse(conclude(history.check(), &self.workers), fold),
        };
        let overlapping = self.overlapping.take().map(|o| o.finish(fold));
        let answer = match overlapping {
            Some(found) if answer.verdict != Verdict::Violated && found.count > 0 => {
                let exercised = answer.exercised;
                found.conclude(exercised, Otherwise::Unknown(answer.reason))
            }
            _ => answer,
        };
        answer.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_and_writers_have_a_model_without_leases_only() {
        let mut run = RunFile {
            modes: vec![Mode::Exclusive, Mode::Shared],
            ..RunFile::default()
        };
        assert_eq!(model_of(&run).as_deref(), Ok("shared"));
        run.system.reentrant = true;
        assert_eq!(model_of(&run).as_deref(), Ok("reentrant-shared"));
        (run.system.lease, run.system.fence) = (true, true);
        assert!(model_of(&run).is_err());
    }

    #[test]
    fn the_search_is_bounded_by_states_and_a_gibibyte_and_never_by_time() {
        let o = options();
        assert_eq!((o.max_states, o.memory), (Some(STATES), 1 << 30));
        assert_eq!((o.limit, o.bound_process), (None, false));
    }

    #[test]
    fn stories_name_workers_and_shorten_owners() {
        let who = crate::fold::Clients::new(&[1, 1, 1]).who(7, Some(2));
        let workers = HashMap::from([(7, who.to_string())]);
        for (text, want) in [
            (
                "process 7: acquire for owner 0052260e819a0210#456 → granted, fence 456",
                "worker 2: acquire for owner 0052260e81… → granted, fence 456",
            ),
            (
                "process 7: release for owner a",
                "worker 2: release for owner a",
            ),
            ("process 9: acquire", "process 9: acquire"),
        ] {
            assert_eq!(named(text, &workers), want);
        }
    }
}
