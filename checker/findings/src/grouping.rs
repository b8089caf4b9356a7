//! Groups the violations that show the same bug into one finding.

use crate::{ALL_FAULTS, CaseResult, CaseStatus, MANY_CALLS, RUN, Results};

impl Results {
    /// The failed cases of each finding, known or not. The simplest case and finding come first.
    pub fn findings(&self) -> Vec<Vec<&CaseResult>> {
        let further = self.cases.iter().flat_map(|case| &case.further);
        let mut failed = Vec::from_iter(self.cases.iter().chain(further));
        failed.retain(|case| case.status == CaseStatus::Failed && case.failure.is_some());
        failed.sort_by_key(|case| case.id == ALL_FAULTS);
        let single = failed.into_iter().map(|case| vec![case]).collect();
        let by_symptom = merge(single, |earlier, new| earlier[0].explains(new));
        let is_related = |earlier: &[&CaseResult], new: &CaseResult| {
            earlier.iter().any(|case| {
                case.shares_damage_with(new)
                    || case.repeats_power_cut_of(new)
                    || new.repeats_power_cut_of(case)
                    || case.shares_process_state_with(new)
                    || (case.id == RUN && case.explains(new))
                    || is_leak_of(case, new)
                    || is_leak_of(new, case)
            })
        };
        // A late case can link two earlier groups, which the second pass then joins.
        merge(merge(by_symptom, is_related), is_related)
    }
}

/// A leak can fail any case, including those that rank before the case that looks for it.
fn is_leak_of(leak: &CaseResult, other: &CaseResult) -> bool {
    leak.id == MANY_CALLS && leak.explains(other)
}

/// Adds each group to the first earlier one to which any of its cases `belongs`.
fn merge(
    groups: Vec<Vec<&CaseResult>>,
    belongs: impl Fn(&[&CaseResult], &CaseResult) -> bool,
) -> Vec<Vec<&CaseResult>> {
    let mut merged: Vec<Vec<&CaseResult>> = Vec::new();
    for group in groups {
        match merged
            .iter_mut()
            .find(|earlier| group.iter().any(|case| belongs(earlier, case)))
        {
            Some(earlier) => earlier.extend(group),
            None => merged.push(group),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use fencepost_checker::checks;

    use super::*;
    use crate::{Failure, SERVICE};

    /// The number of findings of stuck locks, each with its case, its operation and its
    /// fingerprint.
    fn count(failures: &[(&str, &str, Option<&str>)]) -> usize {
        let mut results = Results::default();
        for (id, method, fingerprint) in failures {
            let mut case = CaseResult::new(id, String::new(), method);
            let failure = Failure::new(checks::FREED_IN_TIME, method, String::new(), 0);
            case.failure.insert(failure).fingerprint = fingerprint.map(Into::into);
            case.status = CaseStatus::Failed;
            results.cases.push(case);
        }
        results.findings().len()
    }

    #[test]
    fn a_repeated_power_cut_may_crash_with_another_message() {
        let count = |single_try: &str, lost: &[&str]| {
            let mut results = Results::default();
            for (id, message) in [
                (single_try, "log not found"),
                ("tries@load", "bad checksum"),
            ] {
                let mut case = CaseResult::new(id, String::new(), SERVICE);
                let failure = Failure::new(checks::SERVERS_RUN_ON, SERVICE, String::new(), 0);
                let failure = case.failure.insert(failure);
                failure.fingerprint = Some(message.into());
                failure.server.lost = Some(lost.iter().map(ToString::to_string).collect());
                failure.server.crash_point.get_or_insert_default().case =
                    Some("power-cut.all".into());
                case.status = CaseStatus::Failed;
                results.cases.push(case);
            }
            results.findings().len()
        };
        assert_eq!(count("power-cut.all", &["9 bytes of log"]), 1);
        assert_eq!(count("power-cut.all", &[]), 2);
        assert_eq!(count("power-cut.leader", &["9 bytes of log"]), 2);
    }

    #[test]
    fn a_leak_or_a_fingerprint_joins_the_failures_of_different_operations() {
        let (one, other) = (("one", "renew", None), ("other", "release", None));
        assert_eq!(count(&[one, other]), 2);
        assert_eq!(count(&[one, other, (MANY_CALLS, "acquire", None)]), 1);
        let lasting = ("one", "renew", Some("lasts"));
        assert_eq!(count(&[lasting, ("other", "acquire", Some("lasts"))]), 1);
        assert_eq!(count(&[lasting, ("other", "acquire", Some("ends"))]), 2);
    }
}
