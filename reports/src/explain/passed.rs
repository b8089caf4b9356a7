//! Writes the last line of a run that exits with 0. It names whatever let a violation pass.

use fencepost_checker::checks::{self, reproduced, told};
use fencepost_checker::verdict::{Excuse, Excused, Expected, VerdictFile};

use crate::words::list;

/// The label of the line, and its text. `tally` counts the known findings and the accepted gaps, if
/// there are any.
pub(crate) fn last_line(verdict: &VerdictFile, tally: Option<String>) -> (&'static str, String) {
    let shown = reproduced(verdict.named());
    let mut sentences = Vec::from_iter(tally.map(|tally| tally + "."));
    if !shown.is_empty() {
        let shown = list(&shown);
        sentences.push(format!(
            "As the scenario expects, the run violated {shown}."
        ));
    } else if sentences.is_empty() && !has_lost_data(verdict) {
        sentences.push("No bug was found.".into());
    }

    sentences.extend(without_fencing(verdict));
    sentences.extend(waivers(verdict));
    sentences.extend(allowed(verdict));
    if shown.is_empty() {
        sentences.extend(limit_of_leases(verdict));
    }

    let label = if shown.is_empty() {
        "PASS"
    } else {
        "REPRODUCED"
    };
    (label, sentences.join(" "))
}

fn excused(verdict: &VerdictFile) -> impl Iterator<Item = &Excused> {
    let checks = verdict.checks.values();
    checks.flat_map(|check| &check.details.excused)
}

fn has_lost_data(verdict: &VerdictFile) -> bool {
    excused(verdict).any(|excused| excused.excuse == Excuse::LateWrite)
}

fn without_fencing(verdict: &VerdictFile) -> Option<String> {
    if verdict.checks.get(checks::FENCE_MONOTONIC)?.applicable {
        return None;
    }

    let harm = if has_lost_data(verdict) {
        ", so a late write overwrote newer data"
    } else {
        ""
    };
    Some(format!("The lock has no fencing tokens{harm}."))
}

/// Names the declared weaknesses and the scenario's excuses on which the result depends.
fn waivers(verdict: &VerdictFile) -> Option<String> {
    let has_tokens = (verdict.checks.get(checks::FENCE_MONOTONIC)).is_none_or(|c| c.applicable);
    let mut waivers = Vec::new();
    for excused in excused(verdict) {
        let waiver = match (excused.excuse, excused.declared) {
            (Excuse::LateWrite, _) if !has_tokens => continue,
            (Excuse::Crash, true) => "`durable = false`".into(),
            (Excuse::Failover, true) => "`asynchronous = true`".into(),
            (Excuse::HealthCheck, true) => "`health_checks = true`".into(),
            (excuse, _) => format!("the scenario's excuse `{excuse}`"),
        };
        if !waivers.contains(&waiver) {
            waivers.push(waiver);
        }
    }
    (!waivers.is_empty()).then(|| format!("Waived by {}.", waivers.join(" and ")))
}

/// Names the violated checks that the scenario sets to `any`.
fn allowed(verdict: &VerdictFile) -> Option<String> {
    let violated = told(verdict.named());
    let has_class = |whole: &str| {
        let mut classes = violated.iter().filter_map(|(name, _)| name.split_once('.'));
        classes.any(|(of, _)| of == whole)
    };

    let allowed = violated.iter().filter(|(name, check)| {
        check.expected == Expected::Any
            && !check.details.all_excused
            && !checks::is_limit_of_leases(name)
            && !has_class(name)
    });
    let names = Vec::from_iter(allowed.map(|(name, _)| *name));
    (!names.is_empty()).then(|| format!("The scenario allows the violation of {}.", list(&names)))
}

fn limit_of_leases(verdict: &VerdictFile) -> Option<String> {
    let mut violated = told(verdict.named()).into_iter();
    violated
        .any(|(name, _)| name == checks::DOUBLE_HOLDER_LIMIT)
        .then(|| "A fault hid a lease's end from its holder, which no lock can prevent.".into())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The last line of a run with one check, which is violated unless `fields` says otherwise.
    fn line(name: &str, fields: Value) -> String {
        let mut check =
            json!({"verdict": "violated", "expected": "any", "reason": "", "evidence": []});
        for (key, value) in fields.as_object().into_iter().flatten() {
            check[key] = value.clone();
        }

        let (verdict, _) = VerdictFile::salvage(json!({"checks": {name: check}}));
        let (label, text) = last_line(&verdict, None);
        format!("{label} {text}")
    }

    #[test]
    fn only_expected_harm_is_reproduced() {
        let expected = || json!({"expected": "violated"});

        assert!(line("lost-update", expected()).starts_with("REPRODUCED "));
        assert!(line("double-holder.limit", expected()).starts_with("PASS "));
    }

    #[test]
    fn a_pass_names_what_allowed_its_violation() {
        let excused = |declared: bool| {
            let fault = json!({"id": "f", "name": "kill", "kind": "kill", "workers": [], "servers": true,
                "start": {"index": 0, "time": 0}, "after_grant": true, "hid_expiry": false});
            let excused =
                json!({"excuse": "crash", "declared": declared, "fault": fault, "count": 1});
            let details = json!({"excused": [excused], "all_excused": true});
            line("double-holder.service", json!({"details": details}))
        };

        assert!(excused(true).ends_with("Waived by `durable = false`."));
        assert!(excused(false).ends_with("Waived by the scenario's excuse `crash`."));
        assert!(line("fair", json!({})).ends_with("allows the violation of fair."));
    }

    #[test]
    fn a_pass_without_tokens_says_so() {
        let fields = json!({"verdict": "unknown", "applicable": false});

        assert!(line("fence-monotonic", fields).ends_with("has no fencing tokens."));
    }
}
