//! Answers the four questions at the top of a run's result: whether two clients held a lock,
//! whether fencing worked, which faults took effect, and whether the load kept its rate.

use std::collections::BTreeMap;

use fencepost_checker::checks;
use fencepost_checker::verdict::{CheckResult, Verdict};

use crate::read::Run;
use crate::words::{clip, count, of, rate};

pub(crate) const FENCING_UNTESTED: &str = "Fencing was not tested";

/// The share of the target rate that counts as holding it. Cycles in progress at either end of a
/// short period make the measurement inexact.
const RATE_HELD: f64 = 0.95;

#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub topic: &'static str,
    pub answer: String,
}

/// The questions, or none if the run has no verdict or is a case of a test.
pub(crate) fn answer(run: &Run) -> Vec<Question> {
    if run.verdicts.is_none() || run.is_case || run.facts.is_test_case() {
        return Vec::new();
    }
    let answers = [
        ("Two holders", holders(run)),
        ("Fencing", fencing(run)),
        ("Faults", faults(run)),
        ("Rate", load(run)),
    ];
    Vec::from(answers.map(|(topic, answer)| Question { topic, answer }))
}

fn result<'a>(run: &'a Run, name: &str) -> Option<&'a CheckResult> {
    let mut checks = run.verdicts.as_ref()?.checks.iter();
    Some(&checks.find(|check| check.name == name)?.result)
}

fn violation<'a>(run: &'a Run, name: &str) -> Option<&'a CheckResult> {
    result(run, name).filter(|result| result.verdict == Verdict::Violated)
}

fn times(n: u64) -> String {
    match n {
        0 | 1 => "once".into(),
        _ => format!("{} times", count(n)),
    }
}

fn holders(run: &Run) -> String {
    let mut sentences = Vec::new();
    if let Some(service) = violation(run, checks::DOUBLE_HOLDER_SERVICE) {
        let excuse = if service.details.all_excused {
            ", after faults that this system does not promise to survive"
        } else {
            ""
        };
        let often = times(service.count);
        sentences.push(format!(
            "A held lock was granted to another client {often}{excuse}."
        ));
    }
    if let Some(client) = violation(run, checks::DOUBLE_HOLDER_CLIENT) {
        let often = times(client.count);
        sentences.push(format!(
            "A client kept using a lock that it had lost {often}."
        ));
    }
    if !sentences.is_empty() {
        return format!("YES. {}", sentences.join(" "));
    }
    if let Some(limit) = violation(run, checks::DOUBLE_HOLDER_LIMIT) {
        return format!(
            "Only when a fault hid the end of a lease from its holder ({}), which no lock can prevent.",
            times(limit.count)
        );
    }
    match result(run, checks::DOUBLE_HOLDER_SERVICE) {
        Some(service) if service.verdict == Verdict::Holds => {
            format!("No, in {} grants.", count(run.scan.grants()))
        }
        Some(service) => format!("Unknown: {}.", clip(&service.reason, 200)),
        None => "Not checked.".into(),
    }
}

fn fencing(run: &Run) -> String {
    let rejected = of(run.store.refused_writes as usize, "late write");
    let Some(stale) = result(run, checks::STALE_FENCE_ACCEPTED) else {
        return format!("{FENCING_UNTESTED}.");
    };
    let mut answer = match stale.verdict {
        Verdict::Violated => format!(
            "The store ACCEPTED a lower token {}, and rejected {rejected}.",
            times(stale.count)
        ),
        Verdict::Holds if run.store.refused_writes > 0 => {
            format!("No lower token was accepted. The store rejected {rejected}.")
        }
        Verdict::Holds => format!(
            "{FENCING_UNTESTED} with a late write. The store rejected {} with an old token.",
            of(stale.exercised as usize, "read")
        ),
        Verdict::Unknown if !run.facts.system.fence => {
            format!("{FENCING_UNTESTED}: the lock has no fencing tokens.")
        }
        Verdict::Unknown => format!("{FENCING_UNTESTED}: {}.", clip(&stale.reason, 200)),
    };
    if let Some(order) = violation(run, checks::FENCE_MONOTONIC) {
        answer += &format!(
            " The lock's tokens FAILED to increase {}.",
            times(order.count)
        );
    }
    answer
}

fn faults(run: &Run) -> String {
    const GROUPS: [&str; 3] = ["On servers", "On clients", "Skipped or unconfirmed"];
    let mut counts: [BTreeMap<&str, u64>; 3] = Default::default();
    for told in &run.scan.faults {
        let [on_servers, on_clients, unconfirmed] = &mut counts;
        let group = if !told.applied() {
            unconfirmed
        } else if told
            .fault
            .targets
            .iter()
            .any(|target| target.starts_with("node:"))
        {
            on_servers
        } else {
            on_clients
        };
        let name = if told.is_power_cut() {
            "power-cut"
        } else if told.is_failover_by_restart() {
            "failover by restarting the leader"
        } else {
            told.name()
        };
        *group.entry(name).or_default() += 1;
    }
    let mut sentences = Vec::new();
    for (group, counts) in GROUPS.iter().zip(counts) {
        let each = counts.iter().map(|(name, n)| format!("{name} ({n})"));
        if !counts.is_empty() {
            sentences.push(format!(
                "{group}: {}.",
                clip(&Vec::from_iter(each).join(", "), 300)
            ));
        }
    }
    if sentences.is_empty() {
        sentences.push("None was injected.".into());
    }
    if run.scan.more_faults > 0 {
        sentences.push(format!(
            "{} more are not counted.",
            count(run.scan.more_faults)
        ));
    }
    let untested = run.scenario["untested"].as_array().into_iter().flatten();
    for note in untested.filter_map(|note| note.as_str()) {
        sentences.push(format!("Not tested: {}.", clip(note, 400)));
    }
    sentences.join(" ")
}

fn load(run: &Run) -> String {
    let Some(target) = run.figures.target_rate.filter(|target| *target > 0.0) else {
        return "The run had no target rate.".into();
    };
    let Some(between) = run
        .figures
        .between_faults
        .filter(|b| b.seconds > 0.0 && b.served > 0)
    else {
        return format!(
            "Not measured between the faults. The whole run reached {} of {target} cycles/s.",
            rate(run.figures.achieved_rate)
        );
    };
    let achieved = between.served as f64 / between.seconds;
    let verdict = if achieved >= target * RATE_HELD {
        "Held"
    } else {
        "NOT held"
    };
    let backlog = if achieved * RATE_HELD > target {
        ", plus the backlog"
    } else {
        ""
    };
    format!(
        "{verdict}: {} cycles/s in {:.0} s without faults (target {target}{backlog}). {:.0}% got their lock, and the others found it busy.",
        rate(achieved),
        between.seconds,
        100.0 * between.granted as f64 / between.served as f64
    )
}
