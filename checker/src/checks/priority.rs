//! Sorts the violated checks of a run, so that the terminal and the reports all lead with the same
//! one. Unexpected violations come first, and a cause comes before the damage that it does: for
//! example, `double-holder.service` before `lost-update`.

use super::registry::*;
use crate::verdict::{CheckResult, Expected, Verdict};

/// The order in which violations are reported. Causes precede their damage, and safety precedes
/// liveness. Bugs of the service come first, then those of the client, then the limitations of all
/// leases. Checks that are not listed come last.
const TOLD_FIRST: &[&str] = &[
    DOUBLE_HOLDER_SERVICE,
    FENCE_MONOTONIC,
    OWNER_ONLY,
    REVOKED_EARLY,
    DOUBLE_HOLDER_CLIENT,
    UNHELD_WRITE,
    REJECTED_WRITE,
    HOLDER_REJECTED,
    STALE_FENCE_ACCEPTED,
    LOST_UPDATE,
    LEASE_OVERRUN,
    DOUBLE_HOLDER_LIMIT,
    LINEARIZABLE,
    DOUBLE_HOLDER,
    SERVERS_RUN_ON,
    REENTRANT,
    RETURNS_IN_TIME,
    FREED_IN_TIME,
    FREED_IN_TIME_ORPHAN,
    FREED_IN_TIME_LEAK,
    FREED_IN_TIME_WAKEUP,
    USABLE,
    DEADLOCK,
    FAIR,
    HERD,
    AVAILABLE,
    LOST_EARLY,
];

/// The position of a check in the order of causes and their damage, whatever is expected of it.
pub fn rank(name: &str) -> usize {
    let position = TOLD_FIRST.iter().position(|listed| *listed == name);
    position.unwrap_or(TOLD_FIRST.len())
}

/// The violated checks, in the order in which the terminal, the summary, the report and the outcome
/// all present them. Unexpected violations come first, then expected ones, then tolerated ones.
/// Within each group, those with a trace come first. A safety violation precedes `available` even
/// if it is tolerated.
pub fn told<'a>(
    checks: impl IntoIterator<Item = (&'a str, &'a CheckResult)>,
) -> Vec<(&'a str, &'a CheckResult)> {
    let wanted = |c: &CheckResult| match c.expected {
        Expected::Holds | Expected::NotViolated => 0,
        Expected::Violated => 1,
        Expected::Any => 2,
    };
    let violated = checks
        .into_iter()
        .filter(|(_, c)| c.verdict == Verdict::Violated);
    let mut told: Vec<_> = violated.collect();
    told.sort_by_key(|(name, c)| (wanted(c), c.story.is_empty(), rank(name), *name));
    let is_safety =
        |(name, _): &(&str, _)| rank(name) <= rank(LOST_UPDATE) || *name == LINEARIZABLE;
    if told.first().is_some_and(|(name, _)| *name == AVAILABLE)
        && let Some(safety) = told.iter().position(is_safety)
    {
        told[..=safety].rotate_right(1);
    }
    told
}

/// The checks whose violation the scenario expects, and that the run has shown. A limit of leases
/// is left out, because by itself it does no harm.
pub fn reproduced<'a>(
    checks: impl IntoIterator<Item = (&'a str, &'a CheckResult)>,
) -> Vec<&'a str> {
    let shown = told(checks)
        .into_iter()
        .filter(|(name, check)| check.expected == Expected::Violated && !is_limit_of_leases(name));
    shown.map(|(name, _)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violated(expected: Expected) -> CheckResult {
        CheckResult {
            verdict: Verdict::Violated,
            expected,
            reason: String::new(),
            evidence: vec![1],
            story: Vec::new(),
            count: 1,
            exercised: 1,
            applicable: true,
            details: Default::default(),
        }
    }

    #[test]
    fn causes_are_told_before_damage_and_what_nobody_expected_before_all() {
        let any = violated(Expected::Any);
        let unexpected = violated(Expected::NotViolated);
        let checks = [
            ("available", &unexpected),
            ("lost-update", &unexpected),
            ("double-holder.client", &unexpected),
            ("double-holder.service", &any),
            ("double-holder.limit", &violated(Expected::Violated)),
        ];
        let names: Vec<&str> = told(checks).into_iter().map(|(n, _)| n).collect();
        let outage = told([("available", &unexpected), ("fence-monotonic", &any)]);
        assert_eq!(outage[0].0, "fence-monotonic");
        let wanted = [
            "double-holder.client",
            "lost-update",
            "available",
            "double-holder.limit",
            "double-holder.service",
        ];
        assert_eq!(names, wanted);
        assert!(told([("x", &result_that_holds())]).is_empty());
    }

    fn result_that_holds() -> CheckResult {
        CheckResult {
            verdict: Verdict::Holds,
            ..violated(Expected::Any)
        }
    }
}
