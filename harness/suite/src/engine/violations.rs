//! Lists the distinct violations in the history of one attempt, which is one execution of a case
//! whose clients are workers. A check counts here if and only if it fails the checker's verdict.
//!
//! The checker's verdict has only one example for each check, so one violation can hide another. If
//! a history has failed, parts of it are therefore checked again, in two ways:
//!
//! - Without the locks that have failed already. This finds the same check violated on another
//!   lock.
//! - Up to each action that adds a new trigger or kind of fault. A trigger is the condition that a
//!   bug needs in order to show, such as an expired lease. This finds a violation that needed less
//!   than the example in the verdict did.
//!
//! If an earlier violation of the same lock can cause a new one, the new one is only listed as its
//! consequence. For example, two holders explain a falling token on their lock.

use std::path::Path;

use fencepost_checker::checks::{self, told};
use fencepost_checker::judge::{history_of, judge_events};
use fencepost_checker::verdict::{CheckResult, Expected, VerdictFile};
use fencepost_findings::advice::Advice;
use fencepost_findings::causes::{can_cause, is_safety, is_summary};
use fencepost_findings::fingerprint;
use fencepost_history::{Event, Reader, RunFile};
use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence, Failure};

use super::excuses;
use super::ledger::Violation;
use super::verdict::Checked;

/// The maximum number of times that a history is checked again without the locks that failed.
const PASSES: usize = 4;

/// One violated check of an attempt, which the case's subject must describe.
pub(crate) struct ViolatedCheck<'a> {
    /// The attempt's folder.
    pub dir: &'a Path,
    pub run: &'a RunFile,
    /// The verdict on the history, or on the part of it, that shows the violation.
    pub verdict: &'a VerdictFile,
    /// The name of the check.
    pub name: &'a str,
    pub check: &'a CheckResult,
    /// The lock that the violation is about, if any.
    pub lock: Option<&'a str>,
    pub evidence: &'a Evidence,
    /// The attempt's result if violations are ignored.
    pub outcome: &'a CaseResult,
}

/// What a subject reports about a violated check.
pub(crate) struct Description {
    pub failure: Failure,
    /// The suggested fix, if the evidence points to one.
    pub fix: Option<Advice>,
}

/// A subject's function that describes a violated check.
type Describe = fn(&ViolatedCheck<'_>) -> Description;

/// The state of the search for the violations of one attempt.
struct Search<'a> {
    attempt: &'a Checked<'a>,
    events: &'a [Event],
    describe: Describe,
    /// The locks with a violation in `found`. It is emptied before each prefix of the history is
    /// checked, so that a violation in a prefix is no consequence of one found earlier.
    failed_locks: Vec<String>,
    found: Vec<Violation>,
    /// The lock of each violation in `found`.
    locks: Vec<Option<String>>,
}

/// The distinct violations of `attempt`, with the most informative first.
pub(crate) fn find(attempt: &Checked<'_>, describe: Describe) -> Vec<Violation> {
    if most_telling(&attempt.verdict).is_none() {
        return Vec::new();
    }

    let records = Reader::open(&history_of(attempt.dir)).into_iter().flatten();
    let events: Vec<Event> = records.map_while(Result::ok).map(|r| r.event).collect();
    let mut search = Search {
        attempt,
        events: &events,
        describe,
        failed_locks: Vec::new(),
        found: Vec::new(),
        locks: Vec::new(),
    };
    search.add(attempt.verdict.clone());

    // Leave out the locks that have failed, until no further lock fails.
    for _ in 0..PASSES {
        let failed = search.failed_locks.clone();
        search.add_part(|event| !failed.iter().any(|lock| event.key.as_deref() == Some(lock)));
        if search.failed_locks == failed {
            break;
        }
    }

    // Check each prefix of the history that ends where an action changes the trigger or the faults.
    let evidence = attempt.evidence;
    let condition = |time| (evidence.trigger_at(time), evidence.faults_at(time));
    let starts = evidence.steps.iter().filter_map(|step| step.began);
    for end in starts.filter(|time| condition(*time) != condition(time.saturating_sub(1))) {
        search.failed_locks.clear();
        search.add_part(|event| event.time < end);
    }
    search.found
}

/// The name and result of the unexpectedly violated check that reports would show first, if any.
fn most_telling(verdict: &VerdictFile) -> Option<(&str, &CheckResult)> {
    let named = verdict.named();
    told(named).into_iter().find(|(_, c)| !c.as_expected())
}

impl Search<'_> {
    /// Checks only the events for which `is_kept` is true, and adds the safety violations that they
    /// prove by themselves. A check counts only if it also failed on the whole history, and if
    /// tokens that were issued out of order could not explain its violation. Damage to the store's
    /// data is left out, because each further example would show only a consequence.
    fn add_part(&mut self, is_kept: impl Fn(&Event) -> bool) {
        let (run, whole) = (&self.attempt.run, &self.attempt.verdict);
        let mut verdict = judge_events(run, self.events.iter().filter(|e| is_kept(e)));
        verdict.checks.retain(|name, check| {
            let has_failed = whole.checks.get(name).is_some_and(|c| !c.as_expected());
            let is_of_lock = is_safety(name) && !checks::OF_THE_STORE.contains(&name.as_str());
            has_failed && is_of_lock && !check.details.assumes_token_order
        });
        self.add(verdict);
    }

    /// Adds each unexpected violation of `verdict`, with the most informative first.
    fn add(&mut self, mut verdict: VerdictFile) {
        while let Some((name, check)) = most_telling(&verdict) {
            // The failure of a server belongs to no lock.
            let lock = self
                .lock_of(check)
                .filter(|_| name != checks::SERVERS_RUN_ON);

            // A summary check, such as `linearizable`, only repeats what a more specific check
            // finds. It is added only if nothing else has been found.
            if self.found.is_empty() || !is_summary(name) {
                let violation = self.violation(&verdict, name, check, lock.as_deref());
                self.record(violation, lock);
            }

            // Mark the check as done in this copy, so that the loop moves on to the next one.
            let name = name.to_owned();
            verdict
                .checks
                .entry(name)
                .and_modify(|check| check.expected = Expected::Any);
        }
    }

    /// Adds a violation by itself, or as a consequence of one that its lock already has.
    fn record(&mut self, violation: Violation, lock: Option<String>) {
        let has_failed = lock.as_ref().is_some_and(|l| self.failed_locks.contains(l));
        let with_locks = self.found.iter_mut().zip(&self.locks);
        let of_same_lock = with_locks.filter(|(_, other)| has_failed && **other == lock);
        let mut earlier = of_same_lock.flat_map(|(found, _)| &mut found.result.failure);
        if let Some(new) = &violation.result.failure
            && let Some(cause) = earlier.find(|cause| can_cause(cause, new))
        {
            // The cause's own check is not listed as a consequence, and nor is its parent, as
            // `double-holder` is for `double-holder.service`.
            if !cause.check.starts_with(&new.check) && !cause.consequences.contains(&new.check) {
                cause.consequences.push(new.check.clone());
            }
            return;
        }

        self.found.push(violation);
        self.locks.push(lock.clone());
        self.failed_locks.extend(lock);
    }

    /// The lock that a violation is about: that of its last grant, or else that of the first event
    /// with a lock in its counterexample.
    fn lock_of(&self, check: &CheckResult) -> Option<String> {
        // If tokens are compared across locks, the later grant is the wrong one.
        if let Some(grant) = check.details.grants.last() {
            return Some(grant.lock.clone());
        }
        let mut cited = self
            .events
            .iter()
            .filter(|e| check.evidence.contains(&e.index));
        cited.find_map(|event| event.key.as_deref().map(Into::into))
    }

    /// Builds the violation for the check `name`, with its fingerprint and its excuse, if noise can
    /// explain it.
    fn violation(
        &self,
        verdict: &VerdictFile,
        name: &str,
        check: &CheckResult,
        lock: Option<&str>,
    ) -> Violation {
        let (evidence, outcome) = (self.attempt.evidence, &self.attempt.outcome);
        let Description { mut failure, fix } = (self.describe)(&ViolatedCheck {
            dir: self.attempt.dir,
            run: &self.attempt.run,
            verdict,
            name,
            check,
            lock,
            evidence,
            outcome,
        });

        failure.fingerprint = fingerprint::of(&failure, check, lock, self.events);
        let mut result = failed(outcome, failure, evidence);
        result.advise(fix);
        let excuse = excuses::of_violation(&result, check, evidence);
        Violation { result, excuse }
    }
}

/// Turns `outcome` into a failed result, and adds the trigger from `evidence` to the failure.
pub(crate) fn failed(
    outcome: &CaseResult,
    mut failure: Failure,
    evidence: &Evidence,
) -> CaseResult {
    let mut result = outcome.clone();
    // Only client cases have a trigger, because a server case names its faults instead. The greater
    // of two triggers is the less ordinary one, such as an expired lease rather than a fault.
    if failure.fault.is_none() {
        failure.trigger = failure.trigger.max(Some(evidence.trigger_at(failure.time)));
    }

    // If the failure points to another method than the one that the case is about, the source line
    // of the disturbed request says nothing about it. Such a failure may have come in the case's
    // ending, the acquires and releases that are appended to every case.
    if failure.method != result.method {
        result.source = None;
        if let Some(action) = evidence.ending_at(failure.time) {
            failure.explanation += &format!("; this came in the case's ending, at \"{action}\"");
        }
    }

    (result.status, result.reason) = (CaseStatus::Failed, String::new());
    result.failure = Some(failure);
    result
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_checker::verdict::Outcome;
    use fencepost_history::run::Facts;
    use fencepost_reports::suite::SERVICE;
    use fencepost_systems::scenario::Scenario;
    use fencepost_testbed::record;
    use serde_json::{Value, json};

    use super::*;
    use crate::engine::verdict::check_history;
    use crate::servers::findings::describe;

    /// A call of `client` that begins at this second, and succeeds at once.
    fn call(second: i64, client: u32, f: &str, key: &str, values: [Value; 2]) -> Vec<Value> {
        let event = |(kind, value)| json!({"time": second * 1_000_000_000, "process": client, "type": kind, "f": f, "key": key, "value": value});
        ["invoke", "ok"]
            .into_iter()
            .zip(values)
            .map(event)
            .collect()
    }

    fn acquire(second: i64, client: u32, key: &str, fence: u64) -> Vec<Value> {
        let granted = json!({"owner": client.to_string(), "fence": fence, "ttl_ms": 10_000});
        call(
            second,
            client,
            "acquire",
            key,
            [json!({"ttl_ms": 10_000}), granted],
        )
    }

    /// Overwrites the first value of lock "a". The client's token equals its number.
    fn write(second: i64, client: u32) -> Vec<Value> {
        let update =
            json!({"owner": client.to_string(), "fence": client, "value": second, "prev": null});
        call(second, client, "write", "a", [update, Value::Null])
    }

    fn failed_checks(calls: &[Vec<Value>]) -> Vec<String> {
        let (dir, mut scenario) = (tempfile::tempdir().unwrap(), Scenario::default());
        let waived = checks::DOUBLE_HOLDER_CLIENT;
        scenario.expect.insert(waived.into(), Expected::Any);
        let facts = Facts {
            fence: true,
            ..Facts::leased("test")
        };
        let mut run = record::describe(&scenario, facts, "id", 0, Vec::new());
        run.rules.tolerates_late_writes = true;
        record::write(dir.path(), &run, &scenario).unwrap();
        let mut history = String::new();
        for (index, mut event) in calls.concat().into_iter().enumerate() {
            event["index"] = index.into();
            history += &format!("{event}\n");
        }
        std::fs::write(dir.path().join("history.jsonl"), history).unwrap();

        let outcome = CaseResult::new("no-fault", String::new(), SERVICE);
        let evidence = Evidence::default();
        let checked = check_history(dir.path(), outcome, &evidence).unwrap();
        let found = find(&checked, describe);

        let has_failed = checked.verdict.outcome == Outcome::Violated;
        assert_eq!(has_failed, !found.is_empty(), "{}", checked.verdict.reason);
        found
            .into_iter()
            .map(|v| v.result.failure.unwrap().check)
            .collect()
    }

    #[test]
    fn two_holders_hide_a_falling_token_only_on_their_own_lock() {
        let both = [acquire(0, 1, "a", 2), acquire(1, 2, "a", 1)];
        assert_eq!(failed_checks(&both), [checks::DOUBLE_HOLDER_SERVICE]);
        let falls = [acquire(2, 3, "b", 9), acquire(20, 4, "b", 8)];
        assert_eq!(
            failed_checks(&[both, falls].concat()),
            [checks::DOUBLE_HOLDER_SERVICE, checks::FENCE_MONOTONIC]
        );
    }

    #[test]
    fn tokens_are_compared_across_locks_only_if_they_come_from_one_counter() {
        let promise =
            vec![json!({"time": 0, "process": "controller", "type": "info", "f": "one-counter"})];
        for (token, failures) in [(4, 1), (5, 1), (6, 0)] {
            let history = [
                promise.clone(),
                acquire(0, 1, "a", 5),
                acquire(1, 2, "b", token),
            ];
            assert_eq!(
                failed_checks(&history),
                vec![checks::FENCE_MONOTONIC; failures]
            );
            assert!(failed_checks(&history[1..]).is_empty());
        }
    }

    #[test]
    fn a_wrong_token_hides_no_stale_renewal_of_its_lock() {
        let values = [
            json!({"owner": "1", "fence": 1, "ttl_ms": 10_000}),
            json!({"ttl_ms": 10_000}),
        ];
        let stale = call(30, 1, "renew", "a", values);
        let failed = failed_checks(&[acquire(0, 1, "a", 1), acquire(11, 2, "a", 1), stale]);
        assert!(
            failed.len() == 2 && failed.contains(&checks::FENCE_MONOTONIC.into()),
            "{failed:?}"
        );
    }

    #[test]
    fn a_lost_update_fails_a_case_unless_a_lease_had_expired() {
        let in_time = [acquire(0, 1, "a", 1), write(1, 1), write(2, 1)];
        assert_eq!(failed_checks(&in_time), [checks::LOST_UPDATE]);
        let late = [
            acquire(0, 1, "a", 1),
            acquire(11, 2, "a", 2),
            write(12, 2),
            write(13, 1),
        ];
        assert!(failed_checks(&late).is_empty());
    }
}
