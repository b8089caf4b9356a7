//! Answers the four questions at the top of a run's result: whether two clients held a lock,
//! whether fencing worked, which faults took effect, and whether the load kept its rate.

use std::collections::BTreeMap;

use fencepost_checker::checks;
use fencepost_checker::verdict::{CheckResult, Verdict};
use fencepost_history::run::RATE_HELD;
use fencepost_history::{FaultKind, SituationEnd};

use super::whose_store;
use crate::read::Run;
use crate::read::rate::Rate;
use crate::words::{clip, count, of, rate, times};

pub(crate) const FENCING_UNTESTED: &str = "Fencing was not tested";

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
        sentences.extend(missing_promise(run, service).map(String::from));
    }
    if let Some(client) = violation(run, checks::DOUBLE_HOLDER_CLIENT) {
        let often = times(client.count);
        sentences.push(format!(
            "A client kept using a lock after losing it, which happened {often}."
        ));
    }
    if !sentences.is_empty() {
        return format!("YES. {}", sentences.join(" "));
    }
    if let Some(limit) = violation(run, checks::DOUBLE_HOLDER_LIMIT) {
        return format!(
            "Only because a fault hid the end of a lease from its holder, which no lock can prevent. That happened {}.",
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

/// Explains a double grant after a fault that the system does not promise to survive, if nobody has
/// waived that.
fn missing_promise(run: &Run, double_grant: &CheckResult) -> Option<&'static str> {
    if double_grant.as_expected() {
        return None;
    }

    let faults = double_grant.details.faults.iter();
    let kinds: Vec<FaultKind> = (faults.filter(|fault| fault.servers && fault.after_grant))
        .filter_map(|fault| fault.kind)
        .collect();
    let system = &run.facts.system;
    if !system.durable && kinds.contains(&FaultKind::Kill) {
        Some(
            "This system does not promise to keep its locks through a restart. To waive that, write `durable = false` in your own system file.",
        )
    } else if system.asynchronous && kinds.iter().any(|kind| kind.may_end_connections()) {
        Some(
            "This system does not promise to keep its locks through a failover. To waive that, write `asynchronous = true` in your own system file.",
        )
    } else {
        None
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
        // A user's store has no log, so only a later read proves the order of two writes.
        Verdict::Holds
            if run.facts.store.own.is_some() && violation(run, checks::LOST_UPDATE).is_some() =>
        {
            format!(
                "The store LOST an update, although no read proves that it accepted a lower token. It rejected {rejected}."
            )
        }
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
        let mut grants = order.details.grants.iter();
        let flaw = if grants.any(|grant| grant.fence.is_some()) {
            "FAILED to increase"
        } else {
            "were MISSING or negative"
        };
        answer += &format!(" The lock's tokens {flaw} {}.", times(order.count));
    }
    if let Some(holder) = violation(run, checks::HOLDER_REJECTED) {
        answer += &format!(" It REJECTED the current holder {}.", times(holder.count));
    }
    if let Some(write) = violation(run, checks::REJECTED_WRITE) {
        answer += &format!(" A rejected write TOOK EFFECT {}.", times(write.count));
    }
    if let Some(whose) = whose_store::of_run(&run.facts.store) {
        answer += &format!(" {whose}");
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
        let name = if told.is_failover_by_restart() {
            "failover by restarting the leader"
        } else {
            told.label()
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
    sentences.extend(situations(run));
    let untested = run.scenario["untested"].as_array().into_iter().flatten();
    for note in untested.filter_map(|note| note.as_str()) {
        sentences.push(format!("Not tested: {}.", clip(note, 400)));
    }
    sentences.join(" ")
}

/// How many situations were reached, and why the others were not.
fn situations(run: &Run) -> Vec<String> {
    let all = &run.scan.situations;
    if all.is_empty() {
        return Vec::new();
    }

    let reached = all.iter().filter(|(_, end)| *end == SituationEnd::Reached);
    let total = of(all.len(), "scripted situation");
    let mut sentences = vec![format!("{} of {total} ran to the end.", reached.count())];
    for (name, end) in all {
        if let SituationEnd::NotApplicable(why) | SituationEnd::Gap(why) = end {
            let (name, why) = (clip(name, 60), clip(why, 200));
            sentences.push(format!("Not tested: {name}, because {why}."));
        }
    }
    sentences
}

fn load(run: &Run) -> String {
    let Some(target) = run.figures.target_rate.filter(|target| *target > 0.0) else {
        return "The run had no target rate.".into();
    };
    let measured = run.figures.rate;
    let Some(measured) = measured.filter(|rate| rate.seconds > 0.0 && rate.cycles() > 0.0) else {
        return format!(
            "The rate between the faults is not known. The whole run reached {} of {target} cycles/s.",
            rate(run.figures.achieved_rate)
        );
    };

    // A default rate that the service cannot carry is replaced, but the user's own rate is missed.
    let is_default = run.facts.rules.required_rate.is_none() && run.option("--rate").is_none();
    let expected = measured.lowered_to.filter(|_| is_default).unwrap_or(target);
    let is_held = match run.facts.rules.required_rate {
        Some(_) => !run.facts.has_missed_rate(),
        None => measured.served() >= expected * RATE_HELD,
    };
    let verdict = if is_held { "Reached" } else { "NOT reached" };
    let period = if measured.between_faults {
        " without faults"
    } else {
        ""
    };
    let mut answer = format!(
        "{verdict}: {} cycles/s in {:.0} s{period} (target {expected}). {}",
        rate(measured.served()),
        measured.seconds,
        outcomes(&measured)
    );

    match measured.lowered_to {
        Some(_) if is_default => {
            answer += &format!(
                " The load could not keep up with the default of {target} cycles/s, so the target was lowered."
            );
        }
        Some(lowered) => {
            answer += &format!(
                " The load could not keep up with {target} cycles/s, so the run went on at {lowered}."
            );
        }
        None => {}
    }
    answer
}

/// A sentence with the share of each outcome of a cycle.
fn outcomes(measured: &Rate) -> String {
    let share = |count: u64| match 100.0 * count as f64 / measured.cycles() {
        percent if count > 0 && percent < 1.0 => "under 1%".to_owned(),
        percent => format!("{percent:.0}%"),
    };

    let granted = format!(
        "Of those cycles, {} got their lock",
        share(measured.granted)
    );
    let busy = format!("{} found it busy", share(measured.busy));
    let mut sentences = match measured.errors {
        0 => format!("{granted}, and {busy}."),
        errors => format!(
            "{granted}, {busy}, and {} failed with an error.",
            share(errors)
        ),
    };
    if measured.rejected > 0 {
        sentences += &format!(
            " The store rejected the holder's token in {}, which is an outage.",
            share(measured.rejected)
        );
    }
    sentences
}
