//! The `coverage` check: the run exercised enough for the other verdicts to be meaningful. The
//! planned faults must have taken effect, and there must be enough grants. Otherwise its verdict is
//! unknown. Takeovers, in which a lease expires and another client gets the lock, are counted but
//! not required. Every situation must have its evidence, and an audit must see every lock granted
//! again. The load must have held the rate that the user asked for, and stayed within the
//! server's limit of connections.

use std::collections::BTreeSet;

use fencepost_history::names::names_connection_limit;
use fencepost_history::{Milestone, RunFile, SituationEnd};

use super::finding::{plural, result};
use super::safety::double_holder::turnover;
use super::{Answers, Check, Cx, Entry};
use crate::fold::{Faults, Fold, KeyId, What};
use crate::verdict::{Untested, Verdict};

pub(crate) const ENTRY: Entry = Entry {
    name: "coverage",
    about: "a run skipped a fault, or had too few grants for the other verdicts to count",
    new: |_| Box::new(Coverage::default()),
    live: None,
};

#[derive(Default)]
struct Coverage {
    grants: u64,
    takeovers: u64,
    faulted: bool,
    /// Grants since the first fault began.
    since: u64,
    /// The situations that have their evidence, and a description of each that has not.
    reached: u64,
    gaps: Vec<Untested>,
    /// The locks that the audit has yet to see granted.
    unaudited: BTreeSet<KeyId>,
    /// The first error that named the server's limit of connections.
    connection_limit: Option<String>,
}

/// Whether a request of the load failed because the server had no connection left. That shows that
/// the load has too many clients, and says nothing about the lock.
pub(super) fn met_connection_limit(cx: &Cx<'_>) -> bool {
    cx.fold.has_warm_up && (cx.event.error.as_deref()).is_some_and(names_connection_limit)
}

impl Coverage {
    fn milestone(&mut self, milestone: Milestone, fold: &Fold) {
        match milestone {
            Milestone::SituationEnded { name, end } => match end {
                SituationEnd::Reached => self.reached += 1,
                SituationEnd::Gap(why) => {
                    let reason = format!("situation {name} was not reached: {why}");
                    self.gaps
                        .push(Untested::new(format!("situation/{name}"), reason));
                }
                _ => {}
            },
            Milestone::AuditBegan => self.unaudited = (0..fold.keys()).collect(),
            _ => {}
        }
    }

    /// What the situations and the audit have left without evidence.
    fn gaps(&self, fold: &Fold) -> Vec<Untested> {
        let mut gaps = self.gaps.clone();
        if let Some(key) = self.unaudited.first() {
            let reason = format!(
                "the audit did not get {} after the last heal, such as {:?}",
                plural(self.unaudited.len() as u64, "lock"),
                fold.key_name(*key)
            );
            gaps.push(Untested::new("audit", reason));
        }
        if let Some(error) = &self.connection_limit {
            let reason = format!(
                "the server had no connection left ({error}): raise its limit, or lower `workers` or `clients` in the scenario, and check that your client closes its connections"
            );
            gaps.push(Untested::new("connections", reason));
        }
        gaps
    }
}

/// A machine that is at least this busy limits the rate.
const SATURATED: f64 = 0.9;

/// The gap of a run that missed its rate, with what limited it.
fn missed_rate(run: &RunFile) -> Option<Untested> {
    let (required, served) = run.rules.required_rate.zip(run.served)?;
    if !run.has_missed_rate() {
        return None;
    }

    let limit = match served.machine_busy {
        _ if served.failed_rate * 2.0 > required - served.rate => {
            format!(
                "{:.0} cycles/s ended in an error or a rejected token",
                served.failed_rate
            )
        }
        Some(busy) if busy >= SATURATED => format!(
            "the machine was the limit, because its processors were {:.0}% busy",
            busy * 100.0
        ),
        Some(busy) => format!(
            "the service or the client was the limit, because the cycles took too long although the processors were only {:.0}% busy",
            busy * 100.0
        ),
        None => {
            "the run was too short to show whether the service or the machine was the limit".into()
        }
    };
    let reason = format!(
        "the load reached {:.0} of the {required} cycles/s that were asked for: {limit}",
        served.rate
    );
    Some(Untested::new("rate", reason))
}

/// One entry for each name of a fault that did not take effect. `reason` describes the first.
fn unapplied(faults: &Faults, reason: &str) -> Vec<Untested> {
    let unsure = faults.all.iter().filter(|fault| fault.sure.is_none());
    let names: BTreeSet<&str> = unsure.map(|fault| &*fault.fault).collect();
    if names.is_empty() {
        return vec![Untested::new("faults", reason)];
    }

    let untested = |name| Untested::new(format!("fault/{name}"), reason);
    names.into_iter().map(untested).collect()
}

/// The number of faults that took effect, and a description of the first that did not.
pub fn applied(faults: &Faults, planned: u64) -> (u64, Option<String>) {
    let sure = faults.all.iter().filter(|i| i.sure.is_some()).count() as u64;
    if planned > 0 && sure >= planned {
        return (sure, None);
    }
    let missed = faults.all.iter().find(|i| i.sure.is_none()).map(|i| {
        let how = match (i.skipped, i.indeterminate) {
            (true, _) => "was skipped",
            (_, true) => "may not have taken effect",
            _ => "has no result",
        };
        let why = i
            .reason
            .as_deref()
            .map(|r| format!(": {r}"))
            .unwrap_or_default();
        format!("fault {} ({}) {how}{why}", i.id, i.fault)
    });
    let missed = missed.or_else(|| {
        (sure < planned)
            .then(|| format!("{sure} of {} took effect", plural(planned, "planned fault")))
    });
    (sure, missed)
}

/// The `required` faults that never took effect.
pub(crate) fn never_applied(faults: &Faults, required: &[String]) -> Vec<Untested> {
    let untested = required.iter().filter_map(|name| {
        let tries = || faults.all.iter().filter(|fault| *fault.fault == **name);
        if tries().any(|fault| fault.sure.is_some()) {
            return None;
        }
        let why = tries().find_map(|fault| fault.reason.as_deref());
        let why = why.unwrap_or("the load ended before its turn; use a longer duration");
        let reason = format!("no {name} fault took effect: {why}");
        Some(Untested::new(format!("fault/{name}"), reason))
    });
    untested.collect()
}

impl Check for Coverage {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(b) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
            self.grants += 1;
            self.since += u64::from(self.faulted);
            self.takeovers += u64::from(turnover(cx.fold, b).1);
            self.unaudited.remove(&b.key);
        }
        if let Some(milestone) = Milestone::of(cx.event) {
            self.milestone(milestone, cx.fold);
        }
        if self.connection_limit.is_none() && met_connection_limit(cx) {
            self.connection_limit = cx.event.error.as_deref().map(Into::into);
        }
        self.faulted |= matches!(cx.seen.what, What::Fault(_));
    }

    fn finish(self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers {
        let (sure, missed) = applied(&fold.faults, run.faults_planned);
        let mut counts = format!(
            "{}, {} from a live holder, {} applied",
            plural(self.grants, "grant"),
            plural(self.takeovers, "takeover"),
            plural(sure, "fault")
        );
        if self.reached > 0 {
            counts += &format!(", {} reached", plural(self.reached, "situation"));
        }

        let mut gaps = self.gaps(fold);
        gaps.extend(missed_rate(run));
        let too_few = if self.faulted && self.since == 0 {
            Some(format!("no grant since the first fault: {counts}"))
        } else {
            let wanted = run.allow.min_grants;
            (self.grants < wanted).then(|| format!("too few grants, {wanted} required: {counts}"))
        };
        let reasons = Vec::from_iter(gaps.iter().map(|gap| &*gap.reason)).join("; ");
        let (verdict, reason) = match (&missed, &too_few) {
            (Some(missed), _) => (Verdict::Unknown, format!("{missed}; {counts}")),
            _ if !gaps.is_empty() => (Verdict::Unknown, format!("{reasons}; {counts}")),
            (_, Some(too_few)) => (Verdict::Unknown, too_few.clone()),
            _ => (Verdict::Holds, counts),
        };

        let mut result = result(verdict, reason, self.grants);
        let untested = &mut result.details.untested;
        untested.extend(missed.iter().flat_map(|why| unapplied(&fold.faults, why)));
        untested.extend(gaps);
        untested.extend(too_few.map(|why| Untested::new("grants", why)));
        result.into()
    }
}
