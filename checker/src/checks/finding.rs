//! `Finding` is what a check builds when it detects a violation: a one-line reason, the events that
//! prove it, and a step-by-step trace for the reader. This module also collects the findings of a
//! check and turns them into its result in `verdict.json`.

use super::occurrences::Occurrences;
use crate::details::{Example, Moment};
use crate::fold::{Candidate, Faults, Fold, Grant, Scope, Stamp};
use crate::verdict::{
    CheckResult, Culprit, Details, Excused, Expected, FaultRecord, Step, Verdict,
};

/// One violation, with its minimal evidence.
#[derive(Clone, Debug)]
pub struct Finding {
    /// One lower-case line.
    pub reason: String,
    pub evidence: Vec<u64>,
    pub story: Vec<Step>,
    pub details: Details,
}

impl Finding {
    pub fn new(reason: String) -> Finding {
        Finding {
            reason,
            evidence: Vec::new(),
            story: Vec::new(),
            details: Details::default(),
        }
    }

    /// Adds an event to the evidence, and describes it in the trace.
    #[must_use]
    pub fn tell(mut self, at: Stamp, text: impl Into<String>) -> Finding {
        self.story.push(step(at, text));
        self.cite(at)
    }

    /// Adds a step to the trace that follows from an event but happens at another time, such as the
    /// expiry of a lease.
    #[must_use]
    pub fn follow(mut self, from: Stamp, time: i64, text: impl Into<String>) -> Finding {
        let at = Stamp {
            index: from.index,
            time,
        };
        self.story.push(step(at, text));
        self
    }

    /// Adds an event to the evidence, without a step in the trace.
    #[must_use]
    pub fn cite(mut self, at: Stamp) -> Finding {
        self.evidence.push(at.index);
        self
    }

    /// Records a grant in the details, without a step in the trace.
    #[must_use]
    pub(crate) fn involving(mut self, grant: &Grant) -> Finding {
        if self.details.grants.iter().all(|g| g.id != grant.id) {
            self.details.grants.push(grant.into());
        }
        self
    }

    /// Records the operation that caused the violation.
    #[must_use]
    pub(crate) fn caused_by(mut self, operation: Culprit) -> Finding {
        self.details.operation = Some(operation);
        self
    }

    /// Records the event that completes the violation, and the faults that preceded it. Call it
    /// after the grants and the operation are recorded, because they select the faults.
    #[must_use]
    pub fn at(mut self, at: Stamp, faults: &Faults) -> Finding {
        let Details {
            grants, operation, ..
        } = &self.details;
        let involved = || {
            let holders = grants.iter().map(|g| (g.who, g.acquire));
            holders.chain(operation.map(|op| (op.who, op.invoke)))
        };
        let since = involved().next().map_or(at, |(_, since)| since);
        let hits = |w: &u32| involved().any(|(who, _)| who.worker == Some(*w));
        self.details.faults = faults
            .affecting(Scope::Any, since.time, at.time)
            .filter(|f| f.start.index < at.index)
            .filter(|f| f.is_on_servers() || f.workers.iter().any(hits))
            .map(|f| FaultRecord::new(f, grants.first()))
            .collect();
        self.details.at = Some(at);
        self
    }

    /// Marks the recorded fault that hid the end of `g` from its holder, if there is one.
    #[must_use]
    pub(crate) fn hidden_from(mut self, g: &Grant, faults: &Faults) -> Finding {
        let start = faults.hid_expiry(g).map(|fault| fault.start);
        for record in &mut self.details.faults {
            record.hid_expiry = Some(record.start) == start;
        }
        self
    }

    /// Adds a grant and its last renewal to the trace.
    #[must_use]
    pub fn granted(self, g: &Grant) -> Finding {
        let lease = match g.ttl {
            Some(ttl) if g.may_share_older_lease() => format!(" for up to {}", seconds(ttl)),
            Some(ttl) => format!(" for {}", seconds(ttl)),
            None => String::new(),
        };
        let token = with_token(g.fence);
        let words = format!("{} acquires lock {:?}{lease}{token}", g.who(), g.name);
        let told = self.involving(g).cite(g.acquire).tell(g.ok, words);
        match (g.renewed, g.earliest_expiry()) {
            (Some((_, answer)), Some(p)) => told.tell(
                answer,
                format!("{} renews its lease until at least {}", g.who(), seconds(p)),
            ),
            _ => told,
        }
    }

    /// Completes a finding in which grant `g` was used at `at`, after its hold had ended. It adds
    /// to the trace what ended the hold, and any fault that hid this from the holder, if they
    /// preceded `at`.
    #[must_use]
    pub(crate) fn outlived(mut self, g: &Grant, at: Stamp, faults: &Faults) -> Finding {
        self = self.at(at, faults).hidden_from(g, faults);
        let before = |s: &Stamp| s.index < at.index;
        if let Some(fault) = faults.hid_expiry(g).filter(|f| before(&f.start)) {
            let hit = g.naming.name(g.who.whole());
            let begin = fault.sure.filter(before).unwrap_or(fault.start);
            self = self.tell(begin, format!("fault {:?} begins on {hit}", fault.fault));
            if let Some(heal) = fault.heal.filter(before) {
                self = self.tell(heal, format!("fault {:?} ends on {hit}", fault.fault));
            }
        }
        let in_time = |r: &Stamp| g.latest_expiry().is_none_or(|end| r.time <= end);
        if let Some(release) = g.release.filter(before).filter(in_time) {
            return self.tell(release, format!("{} releases lock {:?}", g.who(), g.name));
        }
        if let Some(reported) = g.given_up().filter(before) {
            return self.tell(
                reported,
                format!("{} reports that it lost lock {:?}", g.who(), g.name),
            );
        }
        if g.earliest_expiry().is_some_and(|end| end <= at.time) {
            return self.earliest_expiry(g);
        }
        self
    }

    /// Adds the earliest possible expiry of `g` to the trace, worded as a bound.
    #[must_use]
    pub(crate) fn earliest_expiry(self, g: &Grant) -> Finding {
        let Some(time) = g.earliest_expiry() else {
            return self;
        };
        let what = if g.ends_idle() {
            "idle session"
        } else {
            "lease"
        };
        // The stamp of a renewal's sending can be that of any earlier event.
        let from = g.renewed.map_or(g.acquire, |(_, response)| response);
        let mut words = format!("earliest possible expiry of the {what} of {}", g.who());
        if g.may_share_older_lease() {
            words += ", whose session may be older than its grant";
        }
        self.follow(from, time, words)
    }

    pub(super) fn sorted(mut self) -> Finding {
        self.evidence.sort_unstable();
        self.evidence.dedup();
        self.story.sort_by_key(|s| (s.time, s.index));
        self
    }
}

fn step(at: Stamp, text: impl Into<String>) -> Step {
    Step {
        index: at.index,
        time: at.time,
        text: text.into(),
    }
}

/// ` with token 33`, or nothing if there is no fencing token.
pub(crate) fn with_token(fence: Option<u64>) -> String {
    fence.map_or_else(String::new, |f| format!(" with token {f}"))
}

/// Formats nanoseconds as `1.250 s`.
pub fn seconds(ns: i64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

/// Formats a count as `1 thing` or `3 things`.
pub fn plural(n: u64, thing: &str) -> String {
    match n {
        1 => format!("1 {thing}"),
        _ => format!("{n} {thing}s"),
    }
}

/// The most violations of one check whose time and lock are saved.
const MAX_MOMENTS: usize = 200;

/// Counts findings, and keeps the one that cites the fewest events. The earliest wins a tie.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub count: u64,
    best: Option<Finding>,
    occurrences: Occurrences,
    moments: Vec<Moment>,
    /// Findings that a fault may excuse. They are not in `count` until they are settled.
    excusable: Vec<(Vec<Candidate>, Findings)>,
    excused: Vec<Excused>,
    best_excused: Option<Finding>,
}

fn keep_smaller(best: &mut Option<Finding>, other: Option<Finding>) {
    let both = best.take().into_iter().chain(other);
    *best = both.min_by_key(|f| f.evidence.len());
}

impl Findings {
    pub fn add(&mut self, f: Finding) {
        self.count += 1;

        let f = f.sorted();
        if let Some(at) = f.details.at.filter(|_| self.moments.len() < MAX_MOMENTS) {
            self.moments.push(Moment {
                time: at.time,
                lock: f.details.grants.last().map(|grant| grant.lock.clone()),
            });
        }
        if (self.best.as_ref()).is_none_or(|best| f.evidence.len() < best.evidence.len()) {
            self.best = Some(f.clone());
        }
        self.occurrences.add(Example {
            reason: f.reason,
            evidence: f.evidence,
            story: f.story,
            details: f.details,
            count: 1,
        });
    }

    /// Adds a finding that one of `candidates` may excuse. Call [`Findings::settle`] at the end.
    pub(crate) fn add_excusable(&mut self, f: Finding, candidates: Vec<Candidate>) {
        if candidates.is_empty() {
            return self.add(f);
        }
        let known = self.excusable.iter().position(|(c, _)| *c == candidates);
        let group = known.unwrap_or_else(|| {
            self.excusable.push((candidates, Findings::default()));
            self.excusable.len() - 1
        });
        self.excusable[group].1.add(f);
    }

    /// Separates the excused findings from the others, after the last event.
    #[must_use]
    pub(crate) fn settle(mut self, fold: &Fold) -> Findings {
        for (candidates, group) in std::mem::take(&mut self.excusable) {
            let (count, best) = (group.count, group.best);
            self.count += count;
            let Some(Candidate { excuse, fault }) = fold.confirmed(&candidates) else {
                keep_smaller(&mut self.best, best);
                self.occurrences.append(group.occurrences);
                self.moments.extend(group.moments);
                continue;
            };
            keep_smaller(&mut self.best_excused, best);
            let fault = FaultRecord::new(&fold.faults.all[fault], None);
            let mut known = self.excused.iter_mut();
            match known.find(|e| e.excuse == excuse && e.fault == fault) {
                Some(excused) => excused.count += count,
                None => self.excused.push(Excused {
                    excuse,
                    declared: fold.is_declared(excuse),
                    fault,
                    count,
                }),
            }
        }

        self.moments.sort_by_key(|moment| moment.time);
        self.moments.truncate(MAX_MOMENTS);
        self
    }

    /// Whether a settled finding has no excuse.
    pub(crate) fn has_unexcused(&self) -> bool {
        self.best.is_some()
    }

    pub fn extend(&mut self, findings: impl IntoIterator<Item = Finding>) {
        findings.into_iter().for_each(|f| self.add(f));
    }

    /// The best finding, if there is one, labelled with the check's name.
    pub fn told(&self, name: &'static str) -> Vec<(&'static str, Finding)> {
        self.best.iter().map(|f| (name, f.clone())).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0 && self.excusable.is_empty()
    }

    /// Builds the check's result. It is violated if there are findings, and otherwise `otherwise`
    /// decides.
    pub(crate) fn conclude(self, exercised: u64, otherwise: Otherwise) -> CheckResult {
        let all_excused = !self.has_unexcused();
        let Some(best) = self.best.or(self.best_excused) else {
            let (verdict, reason) = match otherwise {
                Otherwise::Holds(why) if exercised > 0 => (Verdict::Holds, why),
                Otherwise::Holds(_) => (Verdict::Unknown, "not exercised".to_owned()),
                Otherwise::Unknown(why) => (Verdict::Unknown, why),
            };
            return result(verdict, reason, exercised);
        };
        CheckResult {
            evidence: best.evidence,
            story: best.story,
            details: Details {
                excused: self.excused,
                all_excused,
                moments: self.moments,
                occurrences: self.occurrences.into_examples(),
                ..best.details
            },
            count: self.count,
            ..result(Verdict::Violated, best.reason, exercised)
        }
    }
}

pub(crate) enum Otherwise {
    Holds(String),
    Unknown(String),
}

/// The check holds if it was exercised. Otherwise it is unknown, with the reason `unmet`.
pub(crate) fn holds_if(exercised: u64, why: String, unmet: &str) -> Otherwise {
    if exercised > 0 {
        Otherwise::Holds(why)
    } else {
        Otherwise::Unknown(unmet.to_owned())
    }
}

/// A result without evidence.
pub(crate) fn result(verdict: Verdict, reason: String, exercised: u64) -> CheckResult {
    CheckResult {
        verdict,
        expected: Expected::NotViolated,
        reason,
        evidence: Vec::new(),
        story: Vec::new(),
        count: 0,
        exercised,
        applicable: true,
        details: Details::default(),
    }
}

/// The result of a check that does not apply to this run.
pub(crate) fn not_applicable(reason: impl AsRef<str>) -> CheckResult {
    CheckResult {
        applicable: false,
        ..unknown(format!("not applicable: {}", reason.as_ref()))
    }
}

pub fn unknown(reason: impl Into<String>) -> CheckResult {
    result(Verdict::Unknown, reason.into(), 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_not_exercised_never_holds() {
        let after = |n| Findings::default().conclude(n, Otherwise::Holds(String::new()));
        assert_eq!(after(0).verdict, Verdict::Unknown);
        assert_eq!(after(1).verdict, Verdict::Holds);
    }
}
