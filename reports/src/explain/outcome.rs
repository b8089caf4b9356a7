//! Summarises a run's outcome and findings in a few sentences.

use fencepost_checker::checks::reproduced;
use fencepost_checker::verdict::{Expected, Outcome, Verdict};

use crate::explain::{headline, run_findings};
use crate::read::Run;
use crate::read::verdict::{Answers, Check, excused};
use crate::words::{Tone, clip, list, of, outcome_of, plainly};

/// The outcome in a few words, and the tone in which to show it.
pub(crate) fn outcome(run: &Run) -> (String, Tone) {
    if run.fails_by_threshold() {
        return ("Missed a threshold".into(), Tone::Bad);
    }

    let (words, tone) = outcome_of(run.outcome());
    if let Some(tally) = run.findings.as_ref().and_then(run_findings::tally) {
        return (tally, tone);
    }
    let checks = || run.verdicts.iter().flat_map(|v| &v.checks);
    let broken = |c: &Check, expected| {
        c.result.verdict == Verdict::Violated && c.result.expected == expected
    };
    let any = |expected| checks().any(|c| broken(c, expected));
    // A late write did no harm if the store rejected it.
    let harmless = headline::of(run).tone == Tone::Good;
    // A green mark beside an expected violation would suggest that nothing broke.
    match tone {
        Tone::Good if harmless => (words.into(), tone),
        Tone::Good if any(Expected::Violated) => ("Broken, as expected".into(), Tone::Plain),
        Tone::Good if any(Expected::Any) => ("Broken, as allowed".into(), Tone::Plain),
        _ => (words.into(), tone),
    }
}

/// `PASS`, `REPRODUCED` or `FAIL`, if the run has been checked.
pub(crate) fn verdict(run: &Run) -> Option<&'static str> {
    let checks = run.verdicts.iter().flat_map(|verdicts| &verdicts.checks);
    let shown = reproduced(checks.map(|check| (check.name.as_str(), &check.result)));
    Some(match run.outcome()? {
        _ if run.fails_by_threshold() => "FAIL",
        Outcome::AsExpected if shown.is_empty() => "PASS",
        Outcome::AsExpected => "REPRODUCED",
        _ => "FAIL",
    })
}

/// What the outcome needs besides the headline, such as a failure of the harness.
pub(crate) fn finding(run: &Run) -> String {
    let Some(verdicts) = &run.verdicts else {
        return "No verdict.json was found: run `fencepost check .` in this folder.".into();
    };
    let mut sentences = Vec::from_iter(run.thresholds.missed());
    let failure = run.facts.failure.as_deref().unwrap_or_default();
    // If there is no violation to report, the headline already gives the deciding reason.
    let above = verdicts.told().is_none();
    if !(failure.is_empty() || above && verdicts.reason == failure) {
        let failure = clip(&plainly(failure), 600);
        sentences.push(format!("The run failed: {failure}."));
    }
    if let Some(summary) = run.findings.as_ref().and_then(|own| own.run.as_ref())
        && !above
        && failure.is_empty()
        && ![Outcome::AsExpected, Outcome::Violated]
            .contains(&run.outcome().unwrap_or(Outcome::Unknown))
        && summary.otherwise != Outcome::AsExpected
    {
        sentences.push(headline::sentence(&clip(&plainly(&summary.reason), 600)));
    }
    let results = verdicts.checks.iter().map(|c| (c.name.as_str(), &c.result));
    sentences.extend(excused(results).iter().map(|line| headline::sentence(line)));
    sentences.extend(run.findings.iter().flat_map(run_findings::remarks));
    sentences.join(" ")
}

/// Summarises the results of the checks.
pub(crate) fn tally(verdicts: &Answers) -> String {
    let names = |wanted: &dyn Fn(&Check) -> bool| -> Vec<&str> {
        let found = verdicts.checks.iter().filter(|c| wanted(c));
        found.map(|c| c.name.as_str()).collect()
    };
    let violated = |c: &Check| c.result.verdict == Verdict::Violated;
    let bad = names(&|c| violated(c) && !c.as_expected());
    let shown = names(&|c| violated(c) && c.result.expected == Expected::Violated);
    let has_bad_class = |c: &Check| {
        bad.iter()
            .any(|name| name.split('.').next() == Some(&c.name))
    };
    let left = names(&|c| violated(c) && c.result.expected == Expected::Any && !has_bad_class(c));
    let unmet = names(&|c| !violated(c) && !c.as_expected());
    let held = names(&|c| c.result.verdict == Verdict::Holds && c.as_expected());
    let open = |c: &Check| c.result.verdict == Verdict::Unknown && c.as_expected();
    let unknown = names(&|c| open(c) && c.result.applicable);
    let inapplicable = names(&|c| open(c) && !c.result.applicable);
    let mut parts = Vec::new();
    if !bad.is_empty() {
        parts.push(format!("Unexpected violations: {}.", list(&bad)));
    }
    if !unmet.is_empty() {
        parts.push(format!(
            "Checks without the expected result: {}.",
            list(&unmet)
        ));
    }
    for (checks, why) in [
        (shown, "as this scenario expects"),
        (left, "which does not fail this run"),
    ] {
        if !checks.is_empty() {
            let verb = if checks.len() == 1 { "was" } else { "were" };
            parts.push(format!("{} {verb} violated, {why}.", list(&checks)));
        }
    }
    if !held.is_empty() {
        parts.push(format!("{} passed.", of(held.len(), "check")));
    }
    if !unknown.is_empty() {
        let few = of(unknown.len(), "check");
        parts.push(format!("{few} had too little evidence for a result."));
    }
    if !inapplicable.is_empty() {
        parts.push(format!(
            "{} did not apply.",
            of(inapplicable.len(), "check")
        ));
    }
    if parts.is_empty() {
        parts.push("No check has a result.".into());
    }
    parts.join(" ")
}
