//! Writes the sentences about a run's findings that the terminal, the page, `summary.md` and
//! `junit.xml` share.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_checker::checks;
use fencepost_checker::verdict::{Outcome, Step};
use fencepost_findings::incident::{Suspect, timer_hint};
use fencepost_findings::{CaseResult, Failure, Results};
use fencepost_history::FaultName;

use super::fault_effects;
use super::headline::{self, Headline, remedy, sentence};
use crate::read::Run;
use crate::read::exhibit::Exhibit;
use crate::read::logs::Log;
use crate::words::{list, of, plainly, seconds, times};

/// The most other faults that are named beside the likeliest one.
const ALSO_ACTIVE: usize = 3;

/// One finding in words.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub headline: Headline,
    /// The reason and the link of its entry, if it is a known finding.
    pub known: Option<String>,
    /// Labelled sentences: its count, its fault, its effects and its variants.
    pub facts: Vec<(&'static str, String)>,
    /// The command that demonstrates the remedy.
    pub demonstration: Option<String>,
    pub steps: Vec<Step>,
    pub logs: Vec<Log>,
}

pub(crate) fn accounts(run: &Run) -> Vec<Account> {
    let exhibits = run.exhibits.iter();
    exhibits
        .filter_map(|exhibit| account(run, exhibit))
        .collect()
}

/// Describes the finding of an exhibit, if it has one.
pub(crate) fn account(run: &Run, exhibit: &Exhibit) -> Option<Account> {
    let known = exhibit.finding.first()?.known.as_ref().map(|known| {
        match format!("{} {}", known.reason.trim(), known.link.trim()).trim() {
            "" => "No reason is recorded.".into(),
            text => text.to_owned(),
        }
    });
    let failures = exhibit.finding.iter().flat_map(|case| &case.failure);
    let failures: Vec<&Failure> = failures.collect();

    let alike = failures
        .iter()
        .filter(|other| other.headline() == failures[0].headline());
    let total = alike.map(|failure| occurrences(failure)).sum();
    let mut facts = vec![
        ("Count", sentence(&times(total))),
        ("Fault", fault(run, exhibit)),
    ];
    // The timers of a built-in system are known.
    let timer = timer_hint(exhibit.details()).filter(|_| run.scenario["system"].is_object());
    facts.extend(timer.map(|text| ("Timers", text)));
    facts.extend(effects(&failures).map(|text| ("Effects", text)));
    facts.extend(variants(&failures).map(|text| ("Also", text)));

    let headline = headline::of_exhibit(run, exhibit);
    Some(Account {
        demonstration: headline.remedy.and_then(|own| remedy::command(own, run)),
        headline,
        known,
        facts,
        steps: exhibit.story.steps.clone(),
        logs: exhibit.logs.clone(),
    })
}

fn occurrences(failure: &Failure) -> u64 {
    failure.incident.as_ref().map_or(1, |own| own.example.count)
}

/// The fault that explains the violation best, and the others that were active.
fn fault(run: &Run, exhibit: &Exhibit) -> String {
    let prime = exhibit.prime_suspect();
    let Some((prime, effect)) = prime.zip(fault_effects::of_cause(run, exhibit)) else {
        if exhibit.named_faults().is_some_and(|kinds| kinds.is_empty()) {
            return without_suspect(run, exhibit);
        }
        return among_several(&exhibit.suspects);
    };

    let began = run
        .scan
        .fault_at(prime.start)
        .map_or(prime.start, |told| told.fault.began());
    let mut text = format!("At {}, {effect}.", seconds(began.time));
    if !prime.is_near {
        text += " That had ended earlier, but it is the only kind of fault that is suspected.";
    }
    let others = exhibit.suspects[1..].iter().filter(|other| other.is_near);
    let others = others.filter_map(|other| fault_effects::of_suspect(run, exhibit, other));
    let others: Vec<String> = others.take(ALSO_ACTIVE).collect();
    if !others.is_empty() {
        text += &format!(" Also active or recent: {}.", others.join("; "));
    }
    text
}

/// Lists the kinds of the suspects, if none of them stands out.
fn among_several(suspects: &[Suspect]) -> String {
    let kinds = BTreeSet::from_iter(suspects.iter().map(|suspect| suspect.kind));
    let phrases = Vec::from_iter(kinds.into_iter().map(fault_effects::of_kind));

    let reason = if suspects.iter().any(|suspect| suspect.is_near) {
        ""
    } else {
        ", because all had ended earlier"
    };
    format!(
        "The history does not show which{reason}: {}. Run each kind alone to find it.",
        list(&Vec::from_iter(phrases.iter().map(String::as_str)))
    )
}

/// What a violation without any suspect shows about the cause. A fault can damage a server for
/// good, or start a chain of stale releases, so only a violation before the first fault proves that
/// none is needed.
fn without_suspect(run: &Run, exhibit: &Exhibit) -> String {
    let first_fault = run
        .scan
        .faults
        .iter()
        .map(|told| told.fault.start.time)
        .min();
    let cases = exhibit.finding.iter();
    let mut failures = cases.flat_map(|case| &case.failure);
    let is_proved = failures.any(|failure| {
        (failure.incident.as_ref()).is_some_and(|incident| incident.suspects.is_empty())
            && first_fault.is_none_or(|start| failure.time < start)
    });

    let also = if exhibit.suspects.is_empty() {
        ""
    } else {
        " also"
    };
    let fact = format!(
        "It{also} occurred while no fault was active or recent on the servers or on the clients involved"
    );
    if is_proved {
        format!("None is needed. {fact}.")
    } else {
        format!(
            "Not known. {fact}, but an earlier fault may have had a lasting effect. Run with `--faults none`, and then with each kind alone."
        )
    }
}

/// What else went wrong because of these violations.
fn effects(failures: &[&Failure]) -> Option<String> {
    let mut phrases: Vec<&str> = Vec::new();
    for check in failures.iter().flat_map(|failure| &failure.consequences) {
        let phrase = match check.split('.').next().unwrap_or(check) {
            checks::LOST_UPDATE => "lost updates",
            checks::STALE_FENCE_ACCEPTED => "old tokens that the store accepted",
            checks::REJECTED_WRITE => "rejected writes that took effect",
            checks::HOLDER_REJECTED => "holders that the store rejected",
            checks::FENCE_MONOTONIC => "tokens that did not increase",
            checks::LINEARIZABLE => "responses that no correct lock could have given",
            checks::DOUBLE_HOLDER => "two holders",
            checks::REVOKED_EARLY => "leases that ended early",
            checks::OWNER_ONLY => "requests that succeeded without the lock",
            checks::UNHELD_WRITE | checks::LEASE_OVERRUN => "writes without the lock",
            checks::FREED_IN_TIME => "locks that stayed taken",
            checks::FAIR => "waiters that lost their turn",
            _ => "requests that failed",
        };
        if !phrases.contains(&phrase) {
            phrases.push(phrase);
        }
    }
    (!phrases.is_empty()).then(|| format!("It led to {}.", list(&phrases)))
}

/// The other symptoms and faults in a finding. Each may be a bug of its own.
fn variants(failures: &[&Failure]) -> Option<String> {
    let shown = failures.first()?;
    let mut by_headline: BTreeMap<&str, BTreeMap<&[FaultName], u64>> = BTreeMap::new();
    for other in failures {
        if (other.headline(), &other.fault) != (shown.headline(), &shown.fault) {
            let faults = by_headline.entry(other.headline()).or_default();
            *faults.entry(other.faults()).or_default() += occurrences(other);
        }
    }

    let sentences = by_headline.into_iter().map(|(headline, faults)| {
        let phrases = faults.into_iter().map(|(kinds, count)| {
            if kinds.is_empty() {
                return format!("{} without a fault", times(count));
            }
            let kinds = Vec::from_iter(kinds.iter().copied().map(fault_effects::of_kind));
            format!("{} after {}", times(count), kinds.join(" or "))
        });
        let phrases = Vec::from_iter(phrases).join(", ");
        format!("{} ({phrases}).", headline.trim_end_matches('.'))
    });
    Some(Vec::from_iter(sentences).join(" ")).filter(|text| !text.is_empty())
}

/// What decides a run that has findings, accepted gaps or stale entries, in a few words.
pub(crate) fn tally(results: &Results) -> Option<String> {
    let findings = results.findings();
    let known = findings
        .iter()
        .filter(|cases| cases[0].known.is_some())
        .count();
    let accepted = results.gaps().filter(|gap| gap.known.is_some()).count();

    let mut parts = Vec::new();
    match results.outcome() {
        Outcome::Violated if known > 0 => parts.push(of(findings.len() - known, "new finding")),
        Outcome::Violated => parts.push(of(findings.len(), "finding")),
        Outcome::AsExpected if known + accepted > 0 => parts.push("No new finding".into()),
        Outcome::NotSeen if results.strict_known && !results.stale_known.is_empty() => {
            parts.push("A known finding no longer occurs".into());
        }
        _ => return None,
    }
    parts.extend((known > 0).then(|| of(known, "known finding")));
    parts.extend((accepted > 0).then(|| of(accepted, "accepted gap")));
    Some(parts.join(", "))
}

/// The gaps of a run, and the entries of the file of known findings that did not apply.
pub(crate) fn remarks(results: &Results) -> Vec<String> {
    let gap = |case: &CaseResult| {
        let label = if case.known.is_some() {
            "Accepted gap"
        } else {
            "Not tested"
        };
        format!("{label}: {} ({}).", case.id, plainly(&case.reason))
    };
    // Unless something else fails the run, its result already gives the reason for a gap.
    let has_findings = results.new_failures().next().is_some();
    let gaps = results
        .gaps()
        .filter(|gap| gap.known.is_some() || has_findings);

    gaps.map(gap)
        .chain(super::suite::remarks::of_known_file(results))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn suspect(kind: &str, is_near: bool) -> Suspect {
        let start = json!({"index": 0, "time": 0});
        let suspect = json!({"kind": kind, "start": start, "is_near": is_near});
        serde_json::from_value(suspect).expect("a valid suspect")
    }

    #[test]
    fn a_recent_fault_is_not_said_to_have_ended_earlier() {
        let distant = among_several(&[suspect("pause", false), suspect("partition", false)]);
        let recent = among_several(&[suspect("pause", false), suspect("partition", true)]);

        assert!(distant.contains("all had ended earlier"), "{distant}");
        assert!(
            recent.contains("show which: a partition of servers"),
            "{recent}"
        );
    }
}
