//! `verdict.json`: what the checks answered and what was expected of them.

use fencepost_checker::verdict::{CheckResult, Expected, Verdict, told};
use serde_json::Value;

use crate::words::clip;

/// The answers of a run.
#[derive(Clone, Debug, Default)]
pub struct Verdicts {
    /// One word from docs/outcomes.md.
    pub outcome: String,
    pub exit_code: Option<i64>,
    /// What decided the outcome.
    pub reason: String,
    /// What decides first: unexpected, then violated, holds, unknown; then by name.
    pub checks: Vec<Check>,
}

#[derive(Clone, Debug)]
pub struct Check {
    pub name: String,
    pub result: CheckResult,
}

impl Check {
    /// Whether the answer is one that the scenario allows.
    pub fn as_expected(&self) -> bool {
        self.result.as_expected()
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

impl Verdicts {
    /// The answers in `file`, and the names of checks that could not be read.
    pub fn from_json(file: &Value) -> (Verdicts, Vec<String>) {
        let mut unreadable = Vec::new();
        let mut checks = Vec::new();
        for (name, value) in file["checks"].as_object().into_iter().flatten() {
            match serde_json::from_value(value.clone()) {
                Ok(result) => checks.push(Check {
                    name: clip(name, 80),
                    result,
                }),
                Err(_) => unreadable.push(clip(name, 80)),
            }
        }
        checks.sort_by(|a, b| (a.rank(), &a.name).cmp(&(b.rank(), &b.name)));
        let verdicts = Verdicts {
            outcome: file["outcome"].as_str().unwrap_or("unknown").to_string(),
            exit_code: file["exit_code"].as_i64(),
            reason: clip(file["reason"].as_str().unwrap_or(""), 600),
            checks,
        };
        (verdicts, unreadable)
    }

    /// The check whose story the report tells first.
    pub fn told(&self) -> Option<&Check> {
        self.violated().next()
    }

    /// Violated checks that can be told, in the order of [`told`].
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

pub fn expected_word(expected: Expected) -> &'static str {
    match expected {
        Expected::Holds => "holds",
        Expected::Violated => "violated",
        Expected::Any => "any",
        Expected::NotViolated => "not violated",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
        let (verdicts, bad) = Verdicts::from_json(&file);
        let names: Vec<&str> = verdicts.checks.iter().map(|c| c.name.as_str()).collect();
        let wanted = ["e-unexpected", "d-unmet", "b-expected", "a-holds", "a-idle"];
        assert_eq!(names, wanted);
        assert_eq!(bad, ["c-bad"]);
        assert_eq!(
            verdicts.told().map(|c| c.name.as_str()),
            Some("e-unexpected")
        );
    }
}
