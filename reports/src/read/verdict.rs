//! Reads `verdict.json`, and orders the results of the checks for display.

use fencepost_checker::checks::{DOUBLE_HOLDER, DOUBLE_HOLDER_LIMIT, LEASE_OVERRUN, told};
use fencepost_checker::verdict::{CheckResult, Excuse, Expected, Outcome, Verdict, VerdictFile};

use crate::words::{clip, count, seconds};

/// A [`VerdictFile`] in the order and at the length in which it is shown.
#[derive(Clone, Debug)]
pub struct Answers {
    pub outcome: Outcome,
    /// What decided the outcome.
    pub reason: String,
    /// Ordered by importance: unexpected results, then violated, passed and unknown. Violations
    /// are in the order of [`told`], and the others by name.
    pub checks: Vec<Check>,
}

#[derive(Clone, Debug)]
pub struct Check {
    pub name: String,
    pub result: CheckResult,
}

impl Check {
    /// Whether the scenario allows this verdict.
    pub fn as_expected(&self) -> bool {
        self.result.as_expected()
    }

    /// Whether its violations are only the limitation of all leases, and the scenario allows them.
    pub(crate) fn is_unavoidable(&self) -> bool {
        let is_limit = match self.name.as_str() {
            DOUBLE_HOLDER_LIMIT | LEASE_OVERRUN => true,
            // The whole check shows the violation of its most serious class.
            DOUBLE_HOLDER => self
                .result
                .details
                .faults
                .iter()
                .any(|fault| fault.hid_expiry),
            _ => false,
        };
        is_limit && self.as_expected()
    }

    /// When the violation was complete.
    pub(crate) fn time(&self) -> Option<i64> {
        fencepost_findings::incident::time_of(&self.result)
    }

    fn rank(&self) -> u8 {
        match (self.as_expected(), self.result.verdict) {
            (false, Verdict::Violated) => 0,
            (false, _) => 1,
            (true, Verdict::Violated) => 2,
            (true, Verdict::Holds) => 3,
            (true, Verdict::Unknown) => 4,
        }
    }
}

impl Answers {
    pub fn of(file: VerdictFile) -> Answers {
        let check = |(name, result): (String, _)| Check {
            name: clip(&name, 80),
            result,
        };
        let mut checks: Vec<Check> = file.checks.into_iter().map(check).collect();
        let named = checks.iter().map(|c| (c.name.as_str(), &c.result));
        let order: Vec<String> = told(named).iter().map(|(n, _)| (*n).into()).collect();
        checks.sort_by_key(|c| (c.rank(), order.iter().position(|name| *name == c.name)));
        Answers {
            outcome: file.outcome,
            reason: clip(&file.reason, 600),
            checks,
        }
    }

    /// The violated check that the report explains first.
    pub fn told(&self) -> Option<&Check> {
        self.violated().next()
    }

    /// The violated checks that have a trace or evidence, in the order of [`told`].
    pub fn violated(&self) -> impl Iterator<Item = &Check> {
        let named = self.checks.iter().map(|c| (c.name.as_str(), &c.result));
        let told = told(named)
            .into_iter()
            .filter(|(_, r)| !r.story.is_empty() || !r.evidence.is_empty());
        let names: Vec<&str> = told.map(|(name, _)| name).collect();
        names
            .into_iter()
            .filter_map(|name| self.checks.iter().find(|c| c.name == name))
    }
}

/// One line for each reason by which faults excused violations, with their counts.
pub(crate) fn excused<'a>(
    checks: impl IntoIterator<Item = (&'a str, &'a CheckResult)>,
) -> Vec<String> {
    let mut checks = told(checks);
    // Skip `double-holder`, because its classes list the same violations.
    checks.retain(|(name, _)| *name != DOUBLE_HOLDER);
    let line = |excuse: &Excuse| {
        let (mut counts, mut faults) = (Vec::new(), Vec::new());
        for (name, check) in &checks {
            let own = || check.details.excused.iter().filter(|e| e.excuse == *excuse);
            let total = own().fold(0, |sum: u64, e| sum.saturating_add(e.count));
            counts.extend((total > 0).then(|| format!("{name} ({})", count(total))));
            faults.extend(own().map(|e| &e.fault));
        }
        faults.sort_by_key(|fault| fault.start.index);
        faults.dedup();
        let (first, counts) = (faults.first()?, counts.join(", "));
        let (name, at) = (clip(&first.name, 40), seconds(first.start.time));
        let more = match faults.len() - 1 {
            0 => String::new(),
            n => format!(" and {n} more"),
        };
        let why = excuse.describe();
        Some(format!(
            "excused: {counts}, by the {name} fault at {at}{more}, because {why}"
        ))
    };
    Excuse::ALL.iter().filter_map(line).collect()
}

pub(crate) fn expected_word(expected: Expected) -> &'static str {
    match expected {
        Expected::NotViolated => "not violated",
        named => named.name(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(verdict: &str, expected: &str) -> Value {
        json!({"verdict": verdict, "expected": expected, "reason": "r", "evidence": [1]})
    }

    #[test]
    fn what_decides_comes_first_and_bad_entries_are_named() {
        let file = json!({"outcome": "x", "exit_code": 1, "checks": {
            "a-holds": check("holds", "holds"),
            "b-expected": check("violated", "violated"),
            "c-bad": {"verdict": 3},
            "d-unmet": check("unknown", "holds"),
            "e-unexpected": check("violated", "not-violated"),
            "a-idle": check("unknown", "not-violated"),
        }});
        let (file, bad) = VerdictFile::salvage(file);
        let verdicts = Answers::of(file);
        let names: Vec<&str> = verdicts.checks.iter().map(|c| c.name.as_str()).collect();
        let wanted = ["e-unexpected", "d-unmet", "b-expected", "a-holds", "a-idle"];
        assert_eq!(names, wanted);
        assert_eq!(bad, ["c-bad", "outcome"]);
        assert_eq!(
            verdicts.told().map(|c| c.name.as_str()),
            Some("e-unexpected")
        );
    }
}
