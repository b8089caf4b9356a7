//! Summarises the runs of `fencepost matrix` in one line for each service, to help a reader choose
//! a lock: its latency, the faults under which it kept or broke its guarantees, its longest outage,
//! and what it needs in order to be safe.

use fencepost_checker::checks::{self};
use fencepost_checker::tried::{Hit, Lease, Situation};
use fencepost_checker::verdict::Verdict;
use fencepost_history::run::Facts;

use crate::pages::link;
use crate::read::batch::row::{Came, Row};
use crate::words::{ms, span};

/// The checks of a lock's own guarantees. Other violations show a limit of leases or of the store.
pub(super) const PROMISED: [&str; 7] = [
    checks::DOUBLE_HOLDER_SERVICE,
    checks::REVOKED_EARLY,
    checks::FENCE_MONOTONIC,
    checks::OWNER_ONLY,
    checks::UNHELD_WRITE,
    checks::LOST_UPDATE,
    checks::LINEARIZABLE,
];

/// The violations that make a run unsafe. Without tokens, nothing protects the data from a holder
/// that outlives its lease, so that counts too.
pub(crate) fn broken(row: &Row) -> Vec<&str> {
    let violated = |name: &&str| row.checks.get(*name) == Some(&Verdict::Violated);
    let overrun = row.lacks_tokens().then_some(checks::DOUBLE_HOLDER_LIMIT);
    PROMISED
        .into_iter()
        .chain(overrun)
        .filter(violated)
        .collect()
}

/// Whether a run shows that the service is safe under its faults.
pub(crate) fn kept(row: &Row) -> bool {
    row.outcome == Came::WELL && broken(row).is_empty() && why_untested(row).is_none()
}

/// The evidence that a run without a violation lacks, if it lacks any.
pub(crate) fn why_untested(row: &Row) -> Option<String> {
    let holds = |name: &&str| row.checks.get(*name) == Some(&Verdict::Holds);
    if !PROMISED.iter().any(holds) {
        return Some("No safety check was exercised.".into());
    }
    if row.tried.is_empty() && row.figures.outage_ms.is_some() {
        return Some("The run did not record whether its faults met a held lock.".into());
    }
    let situations = || row.tried.iter().map(|tried| &tried.what);
    let meets_hold = |s: &Situation| {
        matches!(s.hit, Hit::Server | Hit::Holder) && !matches!(s.lease, Lease::Free | Lease::Past)
    };
    // Most scenarios end by killing a holder, which says nothing about a killed server.
    let is_alike = |a: &Situation, b: &Situation| {
        a.fault == b.fault && (a.hit == Hit::Server) == (b.hit == Hit::Server)
    };
    let missed = situations().find(|a| !situations().any(|b| is_alike(a, b) && meets_hold(b)));
    if let Some(missed) = missed {
        return Some(format!("No {} fault met a held lock.", missed.fault));
    }
    let has_lease = row.promises.as_ref().is_some_and(|facts| facts.lease);
    let pauses_holder = situations().any(|s| s.fault == "pause" && s.hit == Hit::Holder);
    (has_lease && pauses_holder && row.lacks_tokens())
        .then(|| "The lock has no tokens, and no pause came just before a write.".into())
}

/// A mark for the latencies of a run that fell more than 1% short of its target rate.
pub(crate) fn overload_mark(row: &Row) -> &'static str {
    match (row.figures.throughput, row.figures.target_rate) {
        (Some(achieved), Some(target)) if achieved < 0.99 * target => " †",
        _ => "",
    }
}

/// The summary of one service.
pub(crate) struct Choice {
    pub system: String,
    /// The p50 and p99 latency of an acquire without faults.
    pub latency: String,
    /// The faults under which it kept its guarantees, and those that broke them, each with its
    /// run.
    pub bears: Vec<(String, String)>,
    pub breaks: Vec<(String, String)>,
    /// The faults whose runs were inconclusive.
    pub unsure: Vec<(String, String)>,
    /// The longest time without a grant, and the fault that caused it.
    pub outage: String,
    pub needs: Vec<String>,
}

/// Summarises each service in `rows`, in order of appearance.
pub(crate) fn choices(rows: &[Row]) -> Vec<Choice> {
    let mut systems: Vec<&str> = Vec::new();
    for row in rows {
        if !systems.contains(&row.planned.system.as_str()) {
            systems.push(&row.planned.system);
        }
    }
    systems.into_iter().map(|s| choice(rows, s)).collect()
}

fn choice(rows: &[Row], system: &str) -> Choice {
    let mine = || rows.iter().filter(|r| r.planned.system == system);
    let calm = mine()
        .find(|r| r.planned.fault == "none")
        .or_else(|| mine().find(|r| r.figures.outage_ms.is_none()));
    let latency = calm.and_then(|r| {
        Some(format!(
            "{} / {}{}",
            ms(r.figures.acquire_p50_ms?),
            ms(r.figures.acquire_p99_ms?),
            overload_mark(r)
        ))
    });
    let longest = mine().filter_map(|r| Some((r.figures.outage_ms?, &r.planned.fault)));
    let longest = longest.max_by(|a, b| a.0.total_cmp(&b.0));
    let version = mine()
        .filter_map(|r| r.figures.version.as_deref())
        .next()
        .unwrap_or_default();
    let tokenless = mine().any(|r| r.returned_no_token);
    let mut it = Choice {
        system: format!("{system} {version}").trim_end().to_owned(),
        latency: latency.unwrap_or_else(|| "–".into()),
        bears: Vec::new(),
        breaks: Vec::new(),
        unsure: Vec::new(),
        outage: longest.map_or("–".into(), |(ms, fault)| {
            format!("{} ({fault})", span((ms * 1e6) as i64))
        }),
        needs: mine()
            .find_map(|r| Some(needs(r.promises.as_ref()?, r.servers, tokenless)))
            .unwrap_or_default(),
    };
    for row in mine().filter(|r| r.outcome != Came::UNFIT) {
        let told = (row.planned.fault.clone(), link::report(&row.planned.run));
        match (broken(row).is_empty(), kept(row)) {
            (false, _) => it.breaks.push(told),
            (true, true) => it.bears.push(told),
            (true, false) => it.unsure.push(told),
        }
    }
    // List each fault once. A seed that broke a guarantee outweighs any that did not.
    for list in [&mut it.breaks, &mut it.unsure, &mut it.bears] {
        let mut seen = Vec::new();
        list.retain(|(fault, _)| {
            !seen.contains(fault) && {
                seen.push(fault.clone());
                true
            }
        });
    }
    let broke = |fault: &String| it.breaks.iter().any(|(f, _)| f == fault);
    it.bears.retain(|(fault, _)| !broke(fault));
    let known = |fault: &String| broke(fault) || it.bears.iter().any(|(f, _)| f == fault);
    it.unsure.retain(|(fault, _)| !known(fault));
    it
}

/// What a deployment needs, besides the service, for the lock to protect its data.
fn needs(facts: &Facts, servers: Option<u64>, tokenless: bool) -> Vec<String> {
    let fence = facts.fence && !tokenless;
    let mut all = Vec::new();
    if let Some(n) = servers.filter(|n| *n > 1) {
        all.push(format!("{n} servers"));
    }
    let so = [
        (
            facts.lease && fence,
            "a store that checks fencing tokens, in case a client is paused past its lease",
        ),
        (
            facts.lease && !fence,
            "work that tolerates an occasional second holder, because the lock has no fencing tokens",
        ),
        (
            facts.ends_with_connection,
            "a connection that stays open while the lock is held",
        ),
        (
            facts.asynchronous,
            "work that tolerates the loss of a grant in a failover",
        ),
        (
            !facts.durable,
            "a restart delay longer than a lease, or every grant synced to disk",
        ),
    ];
    all.extend(
        so.iter()
            .filter(|(is, _)| *is)
            .map(|(_, text)| (*text).to_owned()),
    );
    all
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::read::batch::row::Planned;

    fn row(fault: &str, outcome: &str, check: &str, answer: &str) -> Row {
        let checks = [(check.to_owned(), answer.parse().unwrap())].into();
        let (system, run) = ("redis".into(), format!("redis-{fault}-{outcome}"));
        let planned = Planned {
            system,
            fault: fault.into(),
            run,
            ..Planned::default()
        };
        let outcome = Came::Judged(outcome.parse().unwrap());
        Row {
            checks,
            ..Row::new(&planned, outcome, "")
        }
    }

    #[test]
    fn a_run_is_safe_only_if_each_fault_met_a_held_lock() {
        let with = |situations: &[(&str, &str, &str)], fence: bool| {
            let mut row = row("down", "as-expected", "double-holder.service", "holds");
            for (fault, hit, lease) in situations {
                let tried = serde_json::json!({"fault": fault, "hit": hit, "lease": lease,
                                               "waiters": false, "times": 1});
                row.tried.push(serde_json::from_value(tried).unwrap());
            }
            row.promises = Some(Facts {
                lease: true,
                fence,
                ..Facts::default()
            });
            kept(&row)
        };
        let killed_holder = ("kill", "holder", "quarter-1");
        assert!(with(
            &[("kill", "server", "quarter-2"), killed_holder],
            true
        ));
        assert!(!with(&[("kill", "server", "free"), killed_holder], true));
        let paused_holder = [("pause", "holder", "quarter-1")];
        assert!(with(&paused_holder, true) && !with(&paused_holder, false));
    }

    /// A violation counts even if the scenario allows it, and one bad seed outweighs a good one.
    #[test]
    fn a_service_is_told_by_what_it_promises() {
        let mut rows = vec![
            row("none", "as-expected", "double-holder.service", "holds"),
            row("down", "as-expected", "fence-monotonic", "violated"),
            row("pause", "as-expected", "double-holder.limit", "violated"),
            row("kill", "as-expected", "owner-only", "holds"),
            row("kill", "violated", "owner-only", "violated"),
        ];
        rows[0].promises = Some(Facts {
            lease: true,
            fence: true,
            durable: true,
            ..Facts::default()
        });
        let all = choices(&rows);
        let names = |of: &[(String, String)]| {
            of.iter()
                .map(|(f, _)| f.clone())
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(all.len(), 1);
        assert_eq!(names(&all[0].bears), "none");
        assert_eq!(names(&all[0].breaks), "down kill");
        assert_eq!(
            names(&all[0].unsure),
            "pause",
            "a limit says nothing of what is promised"
        );
        assert!(all[0].needs[0].contains("fencing tokens"));
    }
}
