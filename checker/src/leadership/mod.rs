//! Measures a lock that is used for leader election, in which the holder is the leader: for how
//! long were there two leaders, or none? docs/guides/kits.md explains the figures.
//!
//! A history shows that a client believes it leads only when the client reports or uses its grant,
//! so every figure has a lower and an upper bound.

mod intervals;

use std::collections::BTreeMap;

use fencepost_history::{FaultKind, Mode, RunFile};
use serde::{Deserialize, Serialize};

pub use self::intervals::Interval;
use self::intervals::{covered, without};
use crate::fold::{Fault, Fold, Grant, Scope, Seen, What, Who};

/// The leaders of one lock over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Leadership {
    pub lock: String,
    /// The period that was measured, from the first grant to the end of the load.
    pub period: Interval,
    /// The leaders' terms, in the order in which they began.
    pub terms: Vec<Term>,
    /// The time with two or more leaders.
    pub two_leaders: TimeBounds,
    /// The time without a leader. `None` unless the run was an election, in which some client
    /// always wants to lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_leader: Option<TimeBounds>,
}

/// When the holder of one grant led. A pause of its worker interrupts a term.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Term {
    pub who: Who,
    pub fence: Option<u64>,
    /// When it provably led.
    pub at_least: Vec<Interval>,
    /// When it may have led.
    pub at_most: Vec<Interval>,
}

/// When a condition provably held, and when it may have held.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TimeBounds {
    pub at_least: Periods,
    pub at_most: Periods,
}

/// Disjoint intervals in order, with their total and their greatest length in nanoseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Periods {
    pub total: i64,
    pub longest: i64,
    pub intervals: Vec<Interval>,
}

impl Periods {
    fn new(intervals: Vec<Interval>) -> Periods {
        let lengths = || intervals.iter().map(Interval::length);
        Periods {
            total: lengths().sum(),
            longest: lengths().max().unwrap_or(0),
            intervals,
        }
    }
}

impl Term {
    fn new(grant: &Grant, fold: &Fold, period: Interval) -> Term {
        let scope = grant.worker.map(Scope::Worker);
        let pauses: Vec<&Fault> = (scope.into_iter())
            .flat_map(|scope| fold.faults.affecting(scope, grant.ok.time, period.to))
            .filter(|fault| fault.is(FaultKind::stops))
            .collect();
        let possibly_paused = pauses.iter().map(|pause| {
            Interval::new(pause.start.time, pause.end.map_or(period.to, |at| at.time))
        });
        let provably_paused = pauses.iter().filter_map(|pause| {
            let to = pause.heal.map_or(period.to, |at| at.time);
            Some(Interval::new(pause.sure?.time, to))
        });
        let until = |time: i64| Interval::new(grant.ok.time, time).within(period);
        let (earliest_end, latest_end) = grant.belief_end();
        Term {
            who: grant.who,
            fence: grant.fence,
            at_least: without(until(earliest_end), possibly_paused),
            at_most: without(until(latest_end), provably_paused),
        }
    }
}

impl Leadership {
    /// `grants` are those of one lock, in the order in which they were returned.
    fn new(grants: &[&Grant], fold: &Fold, end: i64, is_election: bool) -> Option<Leadership> {
        let first = grants.first().filter(|first| first.ok.time < end)?;
        let period = Interval::new(first.ok.time, end);
        let terms: Vec<Term> = (grants.iter().filter(|grant| grant.ok.time < end))
            .map(|grant| Term::new(grant, fold, period))
            .collect();
        let provable = || terms.iter().flat_map(|term| term.at_least.iter().copied());
        let possible = || terms.iter().flat_map(|term| term.at_most.iter().copied());
        let two_leaders = TimeBounds {
            at_least: Periods::new(covered(period, provable(), |leaders| leaders >= 2)),
            at_most: Periods::new(covered(period, possible(), |leaders| leaders >= 2)),
        };
        let no_leader = is_election.then(|| TimeBounds {
            at_least: Periods::new(without(period, possible())),
            at_most: Periods::new(without(period, provable())),
        });
        (is_election || two_leaders.at_least.total > 0).then(|| Leadership {
            lock: first.name.to_string(),
            period,
            terms,
            two_leaders,
            no_leader,
        })
    }
}

/// Collects the grants that count as terms, while a history is read.
pub(crate) struct Elections {
    /// The lock for which the scenario holds an election.
    lock: Option<String>,
    /// Whether every other lock counts too. A background load would make too many grants to keep.
    all_locks: bool,
    end: i64,
    is_over: bool,
}

impl Elections {
    pub(crate) fn new(run: &RunFile, lock: Option<&str>) -> Elections {
        Elections {
            lock: lock.map(String::from),
            all_locks: run.system.self_renewing && run.target_rate <= 0.0,
            end: 0,
            is_over: false,
        }
    }

    fn is_election(&self, lock: &str) -> bool {
        self.lock.as_deref() == Some(lock)
    }

    fn is_term(&self, grant: &Grant) -> bool {
        (self.all_locks || self.is_election(&grant.name)) && grant.mode == Mode::Exclusive
    }

    pub(crate) fn event(&mut self, seen: &Seen) {
        if !self.is_over {
            self.end = seen.now.time;
            self.is_over = matches!(seen.what, What::Phase(Some(phase)) if phase.is_over());
        }
    }

    /// The figures of each lock, in the order of their names.
    pub(crate) fn finish(&self, fold: &Fold) -> Vec<Leadership> {
        if self.lock.is_none() && !self.all_locks {
            return Vec::new();
        }

        let terms = Vec::from_iter(fold.grants().filter(|grant| self.is_term(grant)));
        let mut by_lock = BTreeMap::<&str, Vec<&Grant>>::new();
        for grant in &terms {
            by_lock.entry(&grant.name).or_default().push(grant);
        }
        let leadership = |(lock, mut grants): (&str, Vec<&Grant>)| {
            grants.sort_by_key(|grant| grant.id);
            Leadership::new(&grants, fold, self.end, self.is_election(lock))
        };
        by_lock.into_iter().filter_map(leadership).collect()
    }
}
