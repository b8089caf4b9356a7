//! Decides what one cell of a design review states, from the saved folders of its cases. The worst
//! try decides. A try is safe only if its case passed, and its fault provably met a held lock.

use fencepost_checker::checks;
use fencepost_checker::verdict::Verdict;
use fencepost_history::run::{Facts, OwnStore};

use crate::explain::suite::aliases::with_lock_alias;
use crate::explain::whose_store;
use crate::read::review::{Candidate, Event, LateWrites, Record, Test};
use crate::read::suite::{CaseResult, CaseStatus, ProofKind, STORE, Step};
use crate::words::{about, of};

/// A worse grade comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Grade {
    Unsafe,
    /// Two clients held the lock, and the store's check of their tokens protected the data.
    NeedsTokens,
    /// The lock stopped working, or it broke and nothing shows whether tokens would help.
    Failed,
    Safe,
    NotTested,
}

impl Grade {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Grade::Safe => "✓ Safe",
            Grade::NeedsTokens => "▲ Needs fencing",
            Grade::Unsafe => "✗ Unsafe",
            Grade::Failed => "! Failed",
            Grade::NotTested => "? Not tested",
        }
    }
}

pub(crate) struct Cell<'a> {
    pub event: Event,
    /// The try that has decided it.
    pub source: Option<(&'a Test, &'a CaseResult)>,
    pub grade: Grade,
    /// The answers about holders and data, or why there are none.
    pub answers: Vec<String>,
    /// The text that follows the word "Unavailable".
    pub unavailable: Option<String>,
    /// How the case differs from its row's title.
    pub caveat: Option<&'static str>,
    /// Another run may give another grade.
    pub is_race: bool,
    /// How many tries of its case were not safe, and how many were graded.
    pub tries: (usize, usize),
    /// The records that the answers rest on, as sentences.
    pub evidence: Vec<String>,
}

/// The checks whose violation makes a cell unsafe, with what each says about the holders.
const UNSAFE: [(&str, &str); 7] = [
    (checks::DOUBLE_HOLDER, TWO_HOLDERS),
    (checks::DOUBLE_HOLDER_SERVICE, TWO_HOLDERS),
    (checks::REVOKED_EARLY, "The holder lost the lock early"),
    (checks::OWNER_ONLY, "A non-holder changed the lock"),
    (checks::FENCE_MONOTONIC, "A token did not increase"),
    (checks::UNHELD_WRITE, "A non-holder wrote"),
    (checks::LINEARIZABLE, "Grants were inconsistent"),
];
const TWO_HOLDERS: &str = "Two holders";

impl<'a> Cell<'a> {
    pub(crate) fn of(event: Event, candidate: &'a Candidate) -> Cell<'a> {
        let mut tries = Vec::new();
        for test in candidate.tests(!event.is_of_holder()) {
            let cells = test.cases(event).into_iter().map(|case| Cell {
                source: Some((test, case)),
                ..Cell::of_try(event, test, case)
            });
            tries.extend(cells);
        }
        let is_worse = |at: &usize| tries[*at].grade < Grade::Safe;
        // A safe variant cannot stand in for the plain case.
        let worst = (0..tries.len())
            .filter(is_worse)
            .min_by_key(|at| tries[*at].grade);
        let Some(decisive) = tries.get(worst.unwrap_or(0)) else {
            let why = candidate
                .error
                .as_ref()
                .map(|_| "see the candidate's error");
            return Cell::not_tested(event, why.unwrap_or_default());
        };
        let alike = tries
            .iter()
            .filter(|cell| cell.case_id() == decisive.case_id());
        let grades = Vec::from_iter(alike.map(|cell| cell.grade));
        let count = |limit| grades.iter().filter(|grade| **grade < limit).count();
        let others = tries
            .iter()
            .filter(|cell| cell.case_id() != decisive.case_id());
        let others = Vec::from_iter(others.map(Cell::summary));
        let mut cell = tries.swap_remove(worst.unwrap_or(0));
        cell.tries = (count(Grade::Safe), count(Grade::NotTested));
        cell.evidence.extend(others);

        if let Some((own, results)) = candidate.store_test() {
            cell.apply_store(own, &results.cases);
        }
        cell
    }

    /// Tokens protect the data only if the store checks them, so a cell that needs them also
    /// depends on the cases of the worker's own store.
    fn apply_store(&mut self, own: &OwnStore, cases: &[CaseResult]) {
        if self.grade != Grade::NeedsTokens {
            return;
        }

        let name = whose_store::name(own);
        let cases = Vec::from_iter(cases.iter().filter(|case| case.id.starts_with(STORE)));
        let failed = cases.iter().find(|case| case.failure.is_some());
        let undecided = (cases.iter())
            .find(|case| ![CaseStatus::Passed, CaseStatus::NotApplicable].contains(&case.status));
        let (grade, answer, evidence) = match (failed, undecided) {
            (Some(case), _) => (
                Grade::Unsafe,
                "Your store has a bug",
                format!(
                    "The case {} failed with {name}: {}",
                    case.id,
                    case.headline()
                ),
            ),
            (None, Some(case)) => (
                Grade::Failed,
                "Your store was not fully tested",
                format!(
                    "The case {} did not pass with {name}: {}.",
                    case.id, case.reason
                ),
            ),
            (None, None) => (
                self.grade,
                "Your store checks tokens",
                format!("No case failed with {name}."),
            ),
        };

        self.grade = grade;
        self.answers.push(answer.into());
        self.evidence.push(evidence);
    }

    fn case_id(&self) -> &str {
        self.source.map_or("", |(_, case)| &case.id)
    }

    /// The sentence for a case of the row that has not decided the grade.
    fn summary(&self) -> String {
        let (case, answers) = (self.case_id(), self.answers.join(". "));
        format!(
            "The row also has the case {case} ({}): {answers}.",
            self.grade.label()
        )
    }

    fn of_try(event: Event, test: &Test, case: &CaseResult) -> Cell<'a> {
        let record = case.dir(&test.dir).map(|dir| Record::read(&dir));
        match record.zip(test.results.as_ref()) {
            Some((Ok(record), results)) => {
                Cell::of_record(event, case, &results.lock, &record, test.was_overloaded)
            }
            Some((Err(why), _)) if case.reason.is_empty() => Cell::not_tested(event, &why),
            _ => Cell::not_tested(event, &case.reason),
        }
    }

    fn not_tested(event: Event, why: &str) -> Cell<'a> {
        let why = match why {
            "" => "its case did not run",
            why => why,
        };
        Cell {
            event,
            source: None,
            grade: Grade::NotTested,
            answers: vec![why.into()],
            unavailable: None,
            caveat: None,
            is_race: false,
            tries: (0, 0),
            evidence: Vec::new(),
        }
    }

    fn of_record(
        event: Event,
        case: &CaseResult,
        lock: &Facts,
        record: &Record,
        was_overloaded: bool,
    ) -> Cell<'a> {
        let fault = fault_step(event, record);
        let proof = fault.and_then(|step| step.proof.as_ref());
        let began = fault.and_then(|step| step.began).unwrap_or(i64::MAX);
        let failure = case.failure.as_ref().filter(|f| f.time <= record.end);
        let failed_before = failure.is_some_and(|f| f.time < began);
        let has_passed = case.status == CaseStatus::Passed || record.end < i64::MAX;
        let violation = violation(event, record);
        let (grade, answers) = match (&violation, failure) {
            (Some((holders, _)), _) => {
                let tokens_rise = violated(record, checks::FENCE_MONOTONIC).is_none();
                let (grade, data) = data(record.late, lock.fence, tokens_rise);
                (grade, vec![*holders, data])
            }
            (None, Some(failure)) if was_overloaded && !failure.is_crash() => {
                return Cell::not_tested(event, "the machine was overloaded");
            }
            (None, Some(failure)) if failed_before => {
                let why = format!("the case failed before the event: {}", failure.headline());
                return Cell::not_tested(event, &why);
            }
            (None, Some(failure)) => (Grade::Failed, vec![failure.headline()]),
            (None, None) if has_passed && proof.is_some() => (Grade::Safe, vec!["One holder"]),
            (None, None) => return Cell::not_tested(event, &case.reason),
        };
        let mut evidence = Vec::new();
        if let Some((step, proof)) = fault.zip(proof) {
            evidence.push(format!("{}: {}.", step.action, proof.text));
        }
        let proofs = record
            .evidence
            .steps
            .iter()
            .filter_map(|s| s.proof.as_ref());
        let mut probes = proofs.filter(|p| p.kind == ProofKind::Probe && p.time > began);
        if let Some(probe) = probes.next().filter(|_| grade == Grade::Safe) {
            evidence.push(format!("Afterwards, {}.", probe.text));
        }
        let explanation = failure.map(|f| f.explanation.clone());
        let reason = violation.and_then(|(_, reason)| reason).or(explanation);
        evidence.extend(reason.map(|text| format!("Violation: {}.", with_lock_alias(&text))));
        evidence.extend(store_evidence(record.late));
        evidence.extend(failed_checks(record).filter(|_| !was_overloaded));
        let unavailable = fault.and_then(|step| unavailable(event, step, record));
        Cell {
            grade,
            answers: answers.into_iter().map(String::from).collect(),
            unavailable: unavailable.filter(|_| !was_overloaded),
            caveat: failed_before
                .then_some("Before the event")
                .or(caveat(event, &case.id)),
            is_race: is_race(event, &case.id, lock, grade),
            evidence,
            ..Cell::not_tested(event, "")
        }
    }
}

/// The step that injects the event. A server case also kills a holder, which is not its event.
fn fault_step(event: Event, record: &Record) -> Option<&Step> {
    let mut steps = record.evidence.steps.iter();
    if event.is_of_holder() {
        return steps.find(|step| step.proof.iter().any(|p| p.kind == ProofKind::Fault));
    }
    steps.rfind(|step| step.fault.is_some() && step.began.is_some_and(|time| time < record.end))
}

/// The reason of a check, if the event has violated it.
fn violated<'a>(record: &'a Record, check: &str) -> Option<&'a str> {
    let result = record.verdict.checks.get(check)?;
    let is_of_event = result.details.at.is_none_or(|at| at.time <= record.end);
    (result.verdict == Verdict::Violated && is_of_event).then_some(&*result.reason)
}

/// The answer about the holders and the checker's reason for it, if the lock was not safe.
fn violation(event: Event, record: &Record) -> Option<(&'static str, Option<String>)> {
    // A server case renews expired locks on purpose, so only the service's double grants count.
    let counts = |check: &str| check != checks::DOUBLE_HOLDER || event.is_of_holder();
    let mut counted = UNSAFE.into_iter().filter(|(check, _)| counts(check));
    let found = counted.find_map(|(check, answer)| Some((answer, violated(record, check)?)));
    match found {
        Some((answer, reason)) => Some((answer, Some(reason.into()))),
        None if event.is_of_holder() && record.late != LateWrites::default() => {
            Some((TWO_HOLDERS, None))
        }
        None => None,
    }
}

/// The grade of a lock that was not safe, and the answer about the data.
fn data(late: LateWrites, has_tokens: bool, tokens_rise: bool) -> (Grade, &'static str) {
    if !has_tokens {
        (Grade::Unsafe, "The lock has no tokens")
    } else if late.accepted > 0 {
        (Grade::Unsafe, "Data damaged, even fenced")
    } else if !tokens_rise {
        (Grade::Unsafe, "Tokens repeat or go back")
    } else if late.stopped > 0 {
        (Grade::NeedsTokens, "Has tokens, which the store must check")
    } else {
        (Grade::Failed, "No late write tested the tokens")
    }
}

/// A cell names one violation, but a lock can also get stuck in the same case.
fn failed_checks(record: &Record) -> Option<String> {
    let results = record.verdict.checks.iter();
    let failed = results.filter(|(name, r)| violated(record, name).is_some() && !r.as_expected());
    let names: Vec<&str> = failed.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty()).then(|| format!("Failed checks: {}.", names.join(", ")))
}

fn store_evidence(late: LateWrites) -> Option<String> {
    let total = late.accepted + late.stopped;
    (total > 0).then(|| {
        format!(
            "The store received {} after a later holder's write. An unfenced store accepts every such write. Checking tokens stopped {} of {total}.",
            of(total, "write"),
            late.stopped
        )
    })
}

fn unavailable(event: Event, fault: &Step, record: &Record) -> Option<String> {
    let in_words = |ms: u64| {
        about(
            i64::try_from(ms)
                .unwrap_or(i64::MAX)
                .saturating_mul(1_000_000),
        )
    };
    if event.is_of_holder() {
        let since = fault.proof.as_ref()?.time;
        let grants = record.grants.iter().map(|grant| grant.ok.time);
        let next = grants.filter(|time| *time > since).min()?;
        return Some(about(next - since));
    }
    if let Some(ms) = fault.unavailable_ms {
        return Some(in_words(ms));
    }
    let mut steps = record.evidence.steps.iter();
    let after_repair = steps.find_map(|step| step.unavailable_ms)?;
    Some(format!("until repair + {}", in_words(after_repair)))
}

/// What was hit instead of a leader, or at which moment.
fn caveat(event: Event, case: &str) -> Option<&'static str> {
    match event {
        Event::LeaderCrash | Event::LeaderPause if case.contains(".all") => {
            Some("No leader: the only server")
        }
        _ if case.contains(".minority") => Some("No leader: a minority"),
        _ if case.contains(".same") => Some("Before a grant was replicated"),
        _ if case.contains('@') => Some("One server, during a write"),
        _ => None,
    }
}

/// Whether the grade depends on an order of events inside the service, which no case can force.
fn is_race(event: Event, case: &str, lock: &Facts, grade: Grade) -> bool {
    let hits_leader = case.contains(".leader");
    match event {
        // A resumed leader may or may not act before it learns that it was replaced.
        Event::LeaderPause if hits_leader => true,
        // The last grants may or may not have been replicated.
        Event::LeaderCrash | Event::LeaderIsolation if hits_leader => {
            lock.asynchronous && grade == Grade::Safe
        }
        // The last grants may or may not have reached the disk.
        Event::Restart | Event::PowerCut => !lock.durable && grade == Grade::Safe,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::FaultName;
    use serde_json::json;

    use super::*;
    use crate::read::suite::{Evidence, Proof, SERVICE};

    fn restart(has_proof: bool, violated: &[&str], late: LateWrites) -> Cell<'static> {
        let mut step = Step::new("Every server is restarted".into());
        (step.fault, step.began) = (Some(FaultName::Kill), Some(1));
        step.proof = has_proof.then(|| Proof::new(ProofKind::Fault, 2, "it hit".into()));
        step.unavailable_ms = Some(1500);
        let result =
            json!({"verdict": "violated", "expected": "any", "reason": "why", "evidence": []});
        let checks: serde_json::Map<_, _> = (violated.iter())
            .map(|check| (check.to_string(), result.clone()))
            .collect();
        let verdict = json!({"format": 1, "outcome": "as-expected", "exit_code": 0,
                             "reason": "", "checks": checks, "events": 1});
        let mut evidence = Evidence::default();
        evidence.steps.push(step);
        let record = Record {
            evidence,
            verdict: fencepost_checker::verdict::VerdictFile::salvage(verdict).0,
            grants: Vec::new(),
            late,
            end: i64::MAX,
        };
        let mut case = CaseResult::new("restart.all", String::new(), SERVICE);
        case.status = CaseStatus::Passed;
        let lock = Facts {
            fence: true,
            ..Facts::default()
        };
        Cell::of_record(Event::Restart, &case, &lock, &record, false)
    }

    #[test]
    fn a_cell_is_safe_only_with_the_proof_of_its_fault() {
        let safe = restart(true, &[], LateWrites::default());
        assert_eq!(safe.grade, Grade::Safe);
        assert_eq!(safe.unavailable.as_deref(), Some("1.5 s"));
        assert!(safe.is_race, "the lock does not promise to be durable");
        let unproven = restart(false, &[], LateWrites::default());
        assert_eq!(unproven.grade, Grade::NotTested);
    }

    #[test]
    fn tokens_protect_only_if_they_rose_and_stopped_every_late_write() {
        let two = [checks::DOUBLE_HOLDER_SERVICE];
        let grade = |violated: &[&str], accepted, stopped| {
            restart(true, violated, LateWrites { accepted, stopped }).grade
        };
        assert_eq!(grade(&two, 0, 2), Grade::NeedsTokens);
        assert_eq!(grade(&two, 1, 2), Grade::Unsafe);
        assert_eq!(grade(&two, 0, 0), Grade::Failed);
        assert_eq!(grade(&[checks::FENCE_MONOTONIC], 0, 0), Grade::Unsafe);
        assert_eq!(grade(&[checks::FENCE_MONOTONIC], 0, 2), Grade::Unsafe);
    }
}
