//! The `freed-in-time` check: once no client can still hold a lock, the service must grant it
//! again. There are three classes of violation:
//!
//! - `orphan`: the lock stayed taken for too long after its holder died or lost it, or after an
//!   operation of unknown outcome.
//! - `leak`: the lock was refused although its last holder had released it.
//! - `wakeup`: a waiting client got the lock too long after its release.

use std::collections::BTreeSet;

use fencepost_history::{F, Refusal, RunFile, names};

use super::refusals::{Refusals, Streak};
use super::vacancy::{Vacancies, Vacancy};
use crate::checks::finding::{Findings, holds_if, plural, seconds, unknown};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Fold, Grant, KeyId, Op, Scope, Stamp, What};
use crate::verdict::Verdict;

pub(crate) const ENTRY: Entry = Entry {
    name: "freed-in-time",
    about: "a lock is refused, or granted too late, although its last holder is gone",
    new: |run| Box::new(FreedInTime::new(run)),
    live: Some(|run| Box::new(FreedInTime::new(run))),
};

/// The lock outlived a holder that died or lost it, or an operation of unknown outcome.
pub(crate) const ORPHAN: &str = "freed-in-time.orphan";
/// The lock was refused although its last holder had released it.
pub(crate) const LEAK: &str = "freed-in-time.leak";
/// A waiting client was granted the lock too long after its release.
pub(crate) const WAKEUP: &str = "freed-in-time.wakeup";
pub(crate) const CLASSES: &[&str] = &[ORPHAN, LEAK, WAKEUP];

#[derive(Default)]
struct Class {
    findings: Findings,
    exercised: u64,
}

struct FreedInTime {
    vacancies: Vacancies,
    refusals: Vec<Refusals>,
    /// The locks that are still refused after more than one timeout without a holder. Faults or
    /// failures have restarted their deadlines, so that alone is no violation.
    undecided: BTreeSet<KeyId>,
    orphan: Class,
    leak: Class,
    wakeup: Class,
}

impl FreedInTime {
    fn new(run: &RunFile) -> Self {
        FreedInTime {
            vacancies: Vacancies::new(run),
            refusals: Vec::new(),
            undecided: BTreeSet::new(),
            orphan: Class::default(),
            leak: Class::default(),
            wakeup: Class::default(),
        }
    }

    fn refusals(&mut self, key: KeyId) -> &mut Refusals {
        let needed = self.refusals.len().max(key as usize + 1);
        self.refusals.resize_with(needed, Refusals::default);
        &mut self.refusals[key as usize]
    }

    fn returned(&mut self, cx: &Cx<'_>, op: &Op) {
        let vacancy = self.vacancies.current(cx.run, op.key);
        if let Some(g) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
            self.orphan.exercised += u64::from(self.vacancies.granted(cx.fold, g));
            if let Some(vacancy) = vacancy {
                self.granted(cx.fold, g, &vacancy);
            }
            self.undecided.remove(&op.key);
        } else if vacancy.is_some_and(|vacancy| is_long_refused(cx, op, &vacancy)) {
            self.undecided.insert(op.key);
        }

        self.refusals(op.key).returned(cx, op, vacancy);
        while let Some(streak) = self.refusals(op.key).violation(cx.run) {
            let orphaned = streak.last.vacancy.orphaned;
            let class = if orphaned {
                &mut self.orphan
            } else {
                &mut self.leak
            };
            class.findings.add(refused(cx.fold, &op.name, &streak));
        }
    }

    fn granted(&mut self, fold: &Fold, g: &Grant, v: &Vacancy) {
        let waited = g.acquire.index <= v.since.index;
        self.leak.exercised += u64::from(!v.orphaned);
        self.wakeup.exercised += u64::from(!v.orphaned && waited && v.deadline.is_some());
        // A client whose own request was lost may wait out its timeout beside a free lock.
        let scope = g.worker.map_or(Scope::Any, Scope::Worker);
        let mut faults = fold.faults.affecting(scope, g.acquire.time, g.ok.time);
        if faults.any(|f| f.is_proxy() && !names::BRIEF_DELAYS.contains(&&*f.fault)) {
            return;
        }
        if let Some(deadline) = v.deadline.filter(|end| waited && g.ok.time > *end) {
            let what = format!("lock {:?} was granted to a waiting client only", g.name);
            let finding = overdue(fold, &what, v, deadline, g.ok.time)
                .tell(g.acquire, format!("{} requests lock {:?}", g.who(), g.name))
                .granted(g);
            let class = if v.orphaned {
                &mut self.orphan
            } else {
                &mut self.wakeup
            };
            class.findings.add(complete(fold, finding, g.ok));
        }
    }

    fn classes(&self) -> [(&'static str, &Class); 3] {
        [
            (ORPHAN, &self.orphan),
            (LEAK, &self.leak),
            (WAKEUP, &self.wakeup),
        ]
    }
}

/// Whether `op` was refused although the lock's last holder left it more than one timeout earlier.
fn is_long_refused(cx: &Cx<'_>, op: &Op, vacancy: &Vacancy) -> bool {
    let last_holder = vacancy.last_holder.and_then(|id| cx.fold.any_grant(id));
    let left = last_holder.and_then(|grant| grant.end);
    let timeout = vacancy.deadline.map(|end| end - vacancy.since.time);
    let is_long = (left.zip(timeout))
        .is_some_and(|((_, left), timeout)| op.invoke.time - left.time > timeout);
    is_long && cx.event.says(Refusal::Busy)
}

/// A finding whose trace starts with the last holder and the start of the vacancy.
fn vacated(fold: &Fold, reason: String, v: &Vacancy) -> Finding {
    let mut finding = Finding::new(reason);
    if let Some(g) = v.last_holder.and_then(|id| fold.any_grant(id)) {
        finding = finding.granted(&g);
        if let Some(release) = g.release {
            finding = finding.tell(release, format!("{} releases lock {:?}", g.who(), g.name));
        }
    }
    finding.tell(
        v.since,
        format!(
            "nobody holds the lock, and the time to free it starts now, because {}",
            v.cause
        ),
    )
}

fn overdue(fold: &Fold, what: &str, v: &Vacancy, deadline: i64, time: i64) -> Finding {
    let (took, allowed) = (
        seconds(time - v.since.time),
        seconds(deadline - v.since.time),
    );
    let reason = format!("{what} {took} after {} ({allowed} allowed)", v.cause);
    vacated(fold, reason, v).follow(
        v.since,
        deadline,
        "the lock should be available by this time",
    )
}

fn refused(fold: &Fold, name: &str, streak: &Streak) -> Finding {
    let (first, last, v) = (&streak.first, &streak.last, &streak.last.vacancy);
    let mut finding = if let Some(deadline) = v.deadline.filter(|_| last.overdue) {
        let what = format!("lock {name:?} was still refused");
        overdue(fold, &what, v, deadline, last.response.time)
    } else {
        let span = seconds(last.response.time - streak.start);
        let reason = format!("lock {name:?} stayed unavailable for {span} although nobody held it");
        vacated(fold, reason, v)
    };
    // The first refusal belongs in the trace only if it follows the hold that the trace shows.
    let first = Some(first).filter(|r| streak.count > 1 && r.vacancy.since == v.since);
    for r in first.into_iter().chain([last]) {
        let who = fold.naming.name(r.who);
        finding = finding
            .tell(r.invoke, format!("{who} requests lock {name:?}"))
            .tell(r.response, format!("{who} is refused"));
    }
    complete(fold, finding, last.response)
}

/// Adds the faults that affected the holder or the servers before the violation.
fn complete(fold: &Fold, finding: Finding, at: Stamp) -> Finding {
    let finding = finding.at(at, &fold.faults);
    let faults = finding.details.faults.clone().into_iter();
    faults.fold(finding, |f, fault| {
        f.tell(fault.start, format!("a fault begins: {}", fault.name))
    })
}

impl Check for FreedInTime {
    fn event(&mut self, cx: &Cx<'_>) {
        match &cx.seen.what {
            What::Invoked(process) => {
                if let Some(op) = cx.fold.open(*process).filter(|op| op.f == F::Acquire) {
                    self.vacancies.requested(op);
                    self.refusals(op.key).requested(op);
                }
            }
            What::Done(op, _) if op.f == F::Acquire => {
                self.returned(cx, op);
            }
            _ => {}
        }
        self.vacancies.event(cx);
    }

    fn certain(&self) -> u64 {
        self.classes().iter().map(|(_, c)| c.findings.count).sum()
    }

    fn tell(&self, _: &Fold) -> Vec<(&'static str, Finding)> {
        let classes = self.classes().into_iter();
        classes
            .flat_map(|(name, c)| c.findings.told(name))
            .collect()
    }

    fn finish(self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers {
        let expires = self.vacancies.longest_ttl > 0 || run.system.ends_with_connection;
        let orphans = if expires { self.orphan.exercised } else { 0 };
        let conclude = |class: &Class, n: u64, what: &str| {
            let holds = format!("{} followed {what} in time", plural(n, "grant"));
            let unmet = format!("no grant followed {what} in a fault-free period");
            class
                .findings
                .clone()
                .conclude(n, holds_if(n, holds, &unmet))
        };
        let mut orphan = conclude(&self.orphan, orphans, "a holder's death or loss");
        if !expires && orphan.verdict == Verdict::Unknown {
            orphan.reason =
                "the locks have no lease, and none stayed taken after its holder died".into();
        }
        if let Some(key) = self.undecided.first()
            && orphan.verdict == Verdict::Holds
            && !run.rules.tolerates_open_deadlines
        {
            orphan = unknown(format!(
                "{} still refused without a holder when the run ended, before the deadline, such as {:?}",
                plural(self.undecided.len() as u64, "lock"),
                fold.key_name(*key)
            ));
        }
        let leak = conclude(&self.leak, self.leak.exercised, "a release");
        let wakeup = conclude(
            &self.wakeup,
            self.wakeup.exercised,
            "a wait for a leased lock",
        );
        // The whole check holds only if a holder died or lost its lock: releases alone test too
        // little.
        let violated = [&orphan, &leak, &wakeup].into_iter().find(|r| r.count > 0);
        let mut own = violated.unwrap_or(&orphan).clone();
        own.count = self.certain();
        let classes = vec![(ORPHAN, orphan), (LEAK, leak), (WAKEUP, wakeup)];
        Answers { own, classes }
    }
}
