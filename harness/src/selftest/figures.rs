//! Counts the bugs that each part of the self-test has found, and the correct locks that have
//! passed. The docs quote these figures.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::judge::Judgements;
use super::plan::{Plan, PlannedCase};

/// The figures of one part. A lock counts as found or passed only if it was with every seed.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Figures {
    pub part: String,
    /// How many bugs were found, out of the `bugs` that ran.
    pub found: usize,
    pub bugs: usize,
    /// How many correct locks passed, out of the `correct` ones that ran.
    pub passed: usize,
    pub correct: usize,
    /// The cases that this machine cannot run, or that were stopped.
    pub not_run: usize,
    /// What the part calls its correct locks.
    #[serde(skip)]
    correct_noun: String,
}

pub(crate) fn figures(plan: &Plan, judgements: &Judgements) -> Vec<Figures> {
    let parts = (plan.cases).chunk_by(|a, b| a.selected.part.name == b.selected.part.name);
    parts.map(|cases| of_part(cases, judgements)).collect()
}

fn of_part(cases: &[PlannedCase], judgements: &Judgements) -> Figures {
    let part = cases[0].selected.part;
    let mut figures = Figures {
        part: part.name.clone(),
        correct_noun: part.correct.clone(),
        ..Figures::default()
    };

    let mut counted = BTreeSet::new();
    for case in cases {
        let (buggy, correct) = (judgements.of(&case.with), judgements.of(&case.without));
        let has_buggy_ended = buggy.len() == case.with.len();
        let has_correct_ended = correct.len() == case.without.len();
        if case.lacks.is_some() || !has_buggy_ended || !has_correct_ended {
            figures.not_run += 1;
        }

        if has_buggy_ended && !buggy.is_empty() {
            figures.bugs += 1;
            figures.found += usize::from(buggy.iter().all(|run| run.is_found()));
        }
        // Several cases can share one correct version.
        if has_correct_ended && !correct.is_empty() && counted.insert(&case.without) {
            figures.correct += 1;
            figures.passed += usize::from(correct.iter().all(|run| run.problem().is_none()));
        }
    }
    figures
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut clauses = Vec::new();
        if self.bugs > 0 {
            clauses.push(format!("found {} of {} bugs", self.found, self.bugs));
        }
        if self.correct > 0 {
            let noun = &self.correct_noun;
            clauses.push(format!("passed {} of {} {noun}", self.passed, self.correct));
        }
        if self.not_run > 0 {
            clauses.push(format!("{} not run", self.not_run));
        }
        write!(f, "{}: {}", self.part, clauses.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selftest::judge::Judgement;
    use crate::selftest::judge::tests::judged;
    use crate::selftest::plan::tests::planned;

    #[test]
    fn only_what_ran_is_counted() {
        let only = "redis/correct redis/get-then-* redis/cashews-stale-script";
        let plan = planned("faults", only, |_| {});
        let judgements = judged(
            &plan,
            &[
                ("correct-1", Judgement::Passed),
                ("correct-2", Judgement::Passed),
                ("delete-2", Judgement::Missed(String::new())),
                ("", Judgement::Found(String::new())),
            ],
        );

        assert_eq!(
            figures(&plan, &judgements)[0].to_string(),
            "faults: found 1 of 2 bugs, passed 1 of 1 correct clients, 1 not run"
        );
    }
}
