//! Compares the results of the checks with the scenario's expectations, and decides the run's
//! outcome (docs/reference/outcomes.md).

use std::collections::BTreeMap;

use fencepost_history::{RunFile, Status};

use super::waivers::is_waived;
use crate::checks::{
    told, {self},
};
use crate::verdict::{CheckResult, Details, Expected, Outcome, Verdict};

/// What decides the outcome besides the checks: whether the recording and the faults worked.
#[derive(Default)]
pub(crate) struct Circumstances {
    /// Why the history could not be checked to its end.
    pub malformed: Option<String>,
    /// The first fault that did not take effect.
    pub not_applied: Option<String>,
    /// The reason, if the run is useless because every acquire or every call to its store failed.
    pub useless: Option<String>,
}

/// The expectation for one check or class. A class has that of its whole check, unless the run
/// names a class. `details` describe its violation, if it has one.
pub(crate) fn expected(run: &RunFile, name: &str, details: &Details) -> Expected {
    let whole = whole_of(name);
    let by_class = class_named(run, whole);
    let of_whole = run.expect.get(whole).filter(|_| !by_class);
    if let Some(expected) = run.expect.get(name).or(of_whole) {
        return *expected;
    }

    let is_allowed = match name {
        _ if is_waived(run, name, details) => true,
        // If no fault hid the end of the lease, `double-holder.client` is violated too.
        _ if checks::is_limit_of_leases(name) => true,
        // Its classes report the same violations.
        checks::DOUBLE_HOLDER => true,
        // An early revocation is a double grant in which only the rival is missing.
        checks::REVOKED_EARLY => {
            let double_grant = expected(run, checks::DOUBLE_HOLDER_SERVICE, details);
            matches!(double_grant, Expected::Any | Expected::Violated)
        }
        _ => by_class && name == whole,
    };
    if is_allowed {
        Expected::Any
    } else {
        Expected::NotViolated
    }
}

/// The check that a class belongs to, or the name itself if it is a check.
fn whole_of(name: &str) -> &str {
    name.split_once('.').map_or(name, |(whole, _)| whole)
}

fn class_named(run: &RunFile, whole: &str) -> bool {
    run.expect
        .keys()
        .any(|k| k != whole && whole_of(k) == whole)
}

/// Stores the expectation in each result.
pub(crate) fn expect(run: &RunFile, checks: &mut BTreeMap<String, CheckResult>) {
    for name in run.expect.keys() {
        let missing = || checks::unknown("there is no such check");
        checks.entry(name.clone()).or_insert_with(missing);
    }

    for (name, result) in checks {
        // If the run names only a whole check, it says nothing about which class is violated.
        let whole = whole_of(name);
        let is_compared_as_whole =
            name != whole && run.expect.contains_key(whole) && !class_named(run, whole);
        result.expected = expected(run, name, &result.details);
        let is_excused = result.details.all_excused && result.expected != Expected::Violated;
        if is_compared_as_whole || is_excused {
            result.expected = Expected::Any;
        }
    }
}

/// The outcome and what decided it, by the documented precedence.
pub(crate) fn decide(
    run: &RunFile,
    checks: &BTreeMap<String, CheckResult>,
    around: &Circumstances,
) -> (Outcome, String) {
    let named = checks.iter().map(|(name, c)| (name.as_str(), c));
    if let Some((name, c)) = told(named).iter().find(|(_, c)| !c.as_expected()) {
        return (Outcome::Violated, format!("{name}: {}", c.reason));
    }
    apart_from_violations(run, checks, around)
}

/// Like [`decide`], if every violation were allowed.
pub(crate) fn apart_from_violations(
    run: &RunFile,
    checks: &BTreeMap<String, CheckResult>,
    around: &Circumstances,
) -> (Outcome, String) {
    let find = |verdict: Verdict, expected: &[Expected]| {
        checks
            .iter()
            .find(|(_, c)| {
                c.verdict == verdict && !c.as_expected() && expected.contains(&c.expected)
            })
            .map(|(name, c)| format!("{name}: {}", c.reason))
    };
    if let Some(what) = &around.malformed {
        return (Outcome::Malformed, what.clone());
    }
    if let Some(early) = ended_early(run) {
        return early;
    }
    if let Some(why) = &around.useless {
        return (Outcome::HarnessFailure, why.clone());
    }
    if let Some(fault) = &around.not_applied {
        return (Outcome::FaultNotApplied, fault.clone());
    }
    if let Some(why) = find(Verdict::Holds, &[Expected::Violated]) {
        return (Outcome::NotSeen, why);
    }
    let vacuous = find(Verdict::Unknown, &[Expected::Holds, Expected::Violated]).or_else(|| {
        let c = checks.get(checks::COVERAGE)?;
        (c.verdict == Verdict::Unknown && c.expected != Expected::Any)
            .then(|| format!("coverage: {}", c.reason))
    });
    match vacuous {
        Some(why) => (Outcome::Unknown, why),
        None => (
            Outcome::AsExpected,
            "every check came out as expected".into(),
        ),
    }
}

/// Makes `available` unknown. If no acquire ever worked, the setup is more likely wrong than the
/// service.
pub(crate) fn not_of_the_service(why: &str, checks: &mut BTreeMap<String, CheckResult>) {
    if let Some(result) = checks.get_mut(checks::AVAILABLE) {
        *result = checks::unknown(why);
    }
}

/// The checks whose violations are bugs of the service, if the client is a built-in one.
const OF_THE_SERVICE: &[&str] = &[
    checks::DOUBLE_HOLDER_SERVICE,
    checks::REVOKED_EARLY,
    checks::FENCE_MONOTONIC,
    checks::FAIR,
    checks::FREED_IN_TIME_ORPHAN,
    checks::FREED_IN_TIME_LEAK,
    checks::FREED_IN_TIME_WAKEUP,
    checks::LINEARIZABLE,
    checks::OWNER_ONLY,
];

/// Adds to the reasons that the bug may be on the client's side too. With a user's client, the
/// history cannot show whether the service, the library or its caller is broken.
pub(crate) fn of_the_lock(checks: &mut BTreeMap<String, CheckResult>) {
    let broken = |c: &&mut CheckResult| c.verdict == Verdict::Violated && !c.details.all_excused;
    for name in OF_THE_SERVICE {
        let Some(result) = checks.get_mut(*name).filter(broken) else {
            continue;
        };
        let whole = result.reason.clone();
        let examples = result.details.occurrences.iter_mut();
        for reason in examples.map(|e| &mut e.reason).chain([&mut result.reason]) {
            reason.push_str("; the cause is in the worker, its library or the service");
        }
        let said = result.reason.clone();
        // The whole check repeats the reason of its class.
        if let Some((whole_name, _)) = name.split_once('.')
            && let Some(of_all) = checks.get_mut(whole_name).filter(|c| c.reason == whole)
        {
            of_all.reason = said;
        }
    }
}

fn ended_early(run: &RunFile) -> Option<(Outcome, String)> {
    let failure = run.failure.clone();
    match run.status {
        Status::Interrupted => {
            let why = failure.unwrap_or_else(|| "interrupted by the user".into());
            Some((Outcome::Interrupted, why))
        }
        Status::Running => {
            let why = "run.json still says running: the controller was killed".to_owned();
            Some((Outcome::HarnessFailure, failure.unwrap_or(why)))
        }
        Status::Failed => {
            let why = failure.unwrap_or_else(|| "the harness failed".into());
            Some((Outcome::HarnessFailure, why))
        }
        Status::Complete => failure.map(|why| (Outcome::HarnessFailure, why)),
    }
}
