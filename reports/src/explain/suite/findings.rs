//! Writes the sentences that the reports of `fencepost test` share: the description of each
//! finding, the overall result, and what the test covered.

use std::collections::BTreeSet;
use std::path::Path;

use fencepost_checker::checks::plural;
use fencepost_checker::exit;
pub(crate) use fencepost_findings::gaps::{group, some_of};

use super::aliases::with_lock_alias;
use super::app::listings::{self, Listing};
use super::app::{self, coverage, limits};
use super::excerpt::{self, Row, excerpt};
use super::{crash, gaps, server_logs, server_story, servers};
use crate::explain::whose_store;
use crate::read::metadata::shell_line;
use crate::read::suite::{
    CLIENT_CRASH, CaseResult, CaseStatus, Failure, GapCause, MANY_CALLS, Recorded, Results, STORE,
    Tally, TraceLine, Trigger, read_trace,
};
use crate::words::{Tone, fold, of};

const BY_CHANCE: &str = "The file does not list this case, which depends on timing. \
    Check in the report that it shows the known bug: ";

/// The cases that fail in the same way.
pub(crate) struct Finding<'a> {
    /// The simplest of them.
    pub case: &'a CaseResult,
    pub failure: &'a Failure,
    pub others: Vec<&'a CaseResult>,
    /// Whether `failure` is the late step of an application, which does not fail its case.
    pub is_limit: bool,
}

impl<'a> Finding<'a> {
    /// The finding of one case, if the case failed.
    pub(crate) fn of(case: &'a CaseResult) -> Option<Finding<'a>> {
        let failure = case.failure.as_ref()?;
        (case.status == CaseStatus::Failed).then_some(Finding {
            case,
            failure,
            others: Vec::new(),
            is_limit: false,
        })
    }

    /// The Kleppmann pause in an application, if it occurred and was let pass.
    pub(crate) fn late_step(results: &'a Results) -> Option<Finding<'a>> {
        let case = limits::late_step(results)?;
        Some(Finding {
            case,
            failure: case.limit.as_deref()?,
            others: Vec::new(),
            is_limit: true,
        })
    }

    /// The name of the violated check, and its reason with the lock named as in the trace.
    pub(crate) fn explanation(&self) -> String {
        let reason = with_lock_alias(self.failure.explanation.trim_end_matches('.'));
        format!("{}: {reason}.", self.failure.check)
    }

    /// `sent from shop/locks.py:41 in release`, and then the callers. A hang begins with where it
    /// is stuck, and ends with the disturbed request, which may have left what blocks it.
    pub(crate) fn sent_from(&self) -> Vec<String> {
        let hang = self
            .failure
            .hang
            .as_ref()
            .filter(|hang| !hang.source.frames.is_empty());
        let first = match hang {
            Some(hang) if hang.is_loop => "stuck in a loop at",
            Some(_) => "stuck at",
            None => "sent from",
        };
        let frames = self
            .case
            .location()
            .into_iter()
            .flat_map(|source| &source.frames);
        let sender = hang
            .and(self.case.source.as_ref())
            .and_then(|source| source.frames.first());
        let places = [first, "called from", "called from"]
            .into_iter()
            .zip(frames);
        let places = places.chain(sender.map(|frame| ("after the disturbed request from", frame)));
        places
            .map(|(lead, frame)| format!("{lead} {frame}"))
            .collect()
    }

    /// The source lines around that call, each as (whether it is the call, line number, text).
    pub(crate) fn source_lines(&self) -> Vec<(bool, u32, &'a str)> {
        let Some(source) = self.case.location() else {
            return Vec::new();
        };
        let call = source.frames.first().map(|frame| frame.line);
        let lines = source.lines.iter();
        (lines.map(|(number, text)| (Some(*number) == call, *number, &**text))).collect()
    }

    /// The reason and the link that the file of known findings gives for this finding.
    pub(crate) fn known(&self) -> Option<String> {
        let known = self.case.known.as_ref()?;
        let text = format!("{} {}", known.reason.trim(), known.link.trim());
        let text = Some(text.trim()).filter(|text| !text.is_empty());
        let doubt = if known.by_chance { BY_CHANCE } else { "" };
        Some(format!(
            "{doubt}{}",
            text.unwrap_or("No reason is recorded.")
        ))
    }

    /// The case of many ordinary calls, if it is part of this finding. The processes of the other
    /// cases had made such calls too, so their faults are no triggers.
    fn leak(&self) -> Option<&'a CaseResult> {
        self.others
            .iter()
            .copied()
            .chain([self.case])
            .find(|case| case.id == MANY_CALLS)
    }

    fn phrase(&self, trigger: Trigger) -> &'static str {
        match trigger {
            Trigger::OrdinaryUse => "ordinary use",
            Trigger::Fault if self.failure.without_lease => "a fault",
            Trigger::Fault => "a fault within the lease",
            Trigger::ExpiredLease if self.failure.without_lease => "a lost session",
            Trigger::ExpiredLease => "an expired lease",
            Trigger::ClockOrRestart => "a skewed clock or a restart",
            Trigger::Misuse => "misuse",
            Trigger::Operator => "an operator's action",
        }
    }

    /// The conditions that trigger the bug, with the most serious first.
    pub(crate) fn triggers(&self) -> Option<String> {
        if let Some(fault) = &self.failure.fault {
            return Some(servers::trigger(fault, self.failure));
        }
        if let Some(incident) = &self.failure.incident {
            return Some(servers::trigger_in_run(incident));
        }

        let cases = self.others.iter().chain([&self.case]);
        if let Some(leak) = self.leak() {
            return Some(format!("{}.", self.phrase(leak.failure.as_ref()?.trigger?)));
        }
        let triggers: BTreeSet<Trigger> =
            cases.filter_map(|c| c.failure.as_ref()?.trigger).collect();
        let phrases: Vec<&str> = triggers.into_iter().map(|t| self.phrase(t)).collect();
        Some(match phrases.split_first()? {
            (only, []) => format!("{only}."),
            (first, others) => format!("{first}. Also: {}.", others.join("; ")),
        })
    }

    /// The first case with each other trigger, and a sentence that introduces its trace. Such a
    /// case may show another bug with the same symptom. Each other symptom is added too.
    pub(crate) fn variants(&self) -> Vec<(String, Finding<'a>)> {
        let mut shown = BTreeSet::from_iter(self.failure.trigger);
        if self.leak().is_some() {
            shown.extend(Trigger::ALL);
        }
        let (mut variants, mut symptoms) = (Vec::new(), BTreeSet::from([self.failure.key().kind]));
        for other in self.others.iter().copied().filter_map(Finding::of) {
            if let Some(trigger) = other.failure.trigger.filter(|t| shown.insert(*t)) {
                let (id, description) = (&other.case.id, &other.case.description);
                let text = format!("With {}, in {id}: {description}", self.phrase(trigger));
                variants.push((text, other));
            } else if symptoms.insert(other.failure.key().kind) {
                let mut text = format!(
                    "{} That probably has the same cause, and occurred in {}:",
                    other.headline(),
                    other.case.id
                );
                // The name of an application's case has only the numbers of its requests.
                if other.failure.app.is_some() {
                    text += &format!(" {}", other.case.description);
                }
                variants.push((text, other));
            }
        }
        variants
    }

    pub(crate) fn other_ids(&self) -> Vec<&'a str> {
        let mut seen = BTreeSet::from([&*self.case.id]);
        self.others
            .iter()
            .map(|case| &*case.id)
            .filter(|id| seen.insert(id))
            .collect()
    }

    pub(crate) fn repeat(&self) -> String {
        shell_line(&self.case.repeat)
    }

    /// The excerpt of its trace as lines of text, or one line that says why there is none.
    pub(crate) fn trace(&self, test: &Path, width: usize) -> Vec<String> {
        if self.failure.fault.is_some()
            && let Ok(trace) = self.whole_trace(test)
        {
            let table = server_story::table(&server_story::story(&trace, self.failure), width);
            return [table, server_logs::logs(test, &trace, self.failure, width)].concat();
        }
        let text = if self.failure.app.is_some() {
            self.app_rows(test)
                .map(|rows| app::rows::text(&rows, width))
        } else {
            self.rows(test).map(|rows| excerpt::text(&rows, width))
        };
        let mut lines = match text {
            Ok(lines) if lines.is_empty() => vec!["The trace is empty.".into()],
            Ok(lines) => lines,
            Err(why) => vec![format!("The trace is not available: {why}")],
        };

        let crashed = (self.case.dir(test)).filter(|_| self.failure.check == CLIENT_CRASH);
        if let Some(frames) = crashed.map(|dir| crash::frames(&dir))
            && !frames.is_empty()
        {
            lines.push("A  crashes in this code, with the innermost call first:".into());
            let indented = frames.iter().map(|frame| format!("     {frame}"));
            lines.extend(indented.flat_map(|line| fold(&line, width, "       ")));
        }
        lines
    }

    pub(crate) fn headline(&self) -> &'static str {
        if self.is_limit {
            return limits::LATE_STEP;
        }
        self.failure.headline()
    }

    /// For an application, the rows and calls that differ, and the output of what failed.
    pub(crate) fn listings(&self, width: usize) -> Vec<Listing> {
        let evidence = self.failure.app.as_deref();
        evidence.map_or_else(Vec::new, |evidence| listings::listings(evidence, width))
    }

    /// The excerpt of an application's trace, or why there is none.
    pub(crate) fn app_rows(&self, test: &Path) -> Result<Vec<app::rows::Row>, String> {
        let marks = self
            .failure
            .app
            .as_ref()
            .map(|evidence| evidence.marks.as_slice());
        Ok(app::excerpt::excerpt(
            &self.whole_trace(test)?,
            marks.unwrap_or_default(),
        ))
    }

    /// For an application whose trace can be read, all of that trace as lines of text.
    pub(crate) fn whole_app_trace(&self, test: &Path, width: usize) -> Option<Vec<String>> {
        let marks = &self.failure.app.as_ref()?.marks;
        let rows = app::excerpt::whole(&self.whole_trace(test).ok()?, marks);
        Some(app::rows::text(&rows, width))
    }

    pub(crate) fn whole_trace(&self, test: &Path) -> Result<Vec<TraceLine>, String> {
        // A run can have several findings, and each has its own trace.
        if let Some(incident) = &self.failure.incident {
            return Ok(TraceLine::of_story(&incident.example.story));
        }

        let dir = self.case.dir(test).ok_or("the case has no folder")?;
        read_trace(&dir).map_err(|e| e.to_string())
    }

    /// The excerpt of its trace, or why there is none. `test` is the folder of the test.
    pub(crate) fn rows(&self, test: &Path) -> Result<Vec<Row>, String> {
        let trace = self.whole_trace(test)?;
        // Skip the earlier rounds of a race, which passed.
        let since = self.failure.since.unwrap_or(i64::MIN);
        let start = trace.partition_point(|line| line.time < since);
        Ok(excerpt(&trace[start..], self.failure))
    }
}

/// The worker, the library and the server that a finding was made with.
pub(crate) fn versions(results: &Results) -> String {
    let server = format!("{} {}", results.lock.name, results.lock.version);
    let parts = [
        ("Worker", results.worker.as_deref()),
        ("Library", results.library.as_deref()),
        ("Server", Some(server.trim())),
        ("Servers", results.provenance.as_deref()),
    ];
    let stated = parts.map(|(what, name)| Some(format!("{what}: {}.", name?)));
    Vec::from_iter(stated.into_iter().flatten()).join(" ")
}

/// The findings that fail the test, simplest first.
pub(crate) fn findings(results: &Results) -> Vec<Finding<'_>> {
    all_findings(results)
        .into_iter()
        .filter(|f| f.case.known.is_none())
        .collect()
}

pub(crate) fn known_findings(results: &Results) -> Vec<Finding<'_>> {
    all_findings(results)
        .into_iter()
        .filter(|f| f.case.known.is_some())
        .collect()
}

fn all_findings(results: &Results) -> Vec<Finding<'_>> {
    let groups = results.findings().into_iter();
    groups
        .filter_map(|cases| {
            Some(Finding {
                others: cases[1..].to_vec(),
                ..Finding::of(cases[0])?
            })
        })
        .collect()
}

/// The cases that neither passed nor failed, grouped by their status and reason.
pub(crate) fn without_verdict(results: &Results) -> Vec<(CaseStatus, &str, Vec<&str>)> {
    let by_reason = |status| {
        // A remark names the cases that the client's behaviour prevented.
        let cases = results
            .with_status(status)
            .filter(|case| case.gap() != Some(GapCause::Client));
        let groups = group(cases.map(|case| (&*case.reason, &*case.id)));
        (groups.into_iter()).map(move |(reason, ids)| (status, reason, ids))
    };
    let statuses = [
        CaseStatus::NotApplicable,
        CaseStatus::NotReached,
        CaseStatus::Unknown,
        CaseStatus::Error,
    ];
    statuses.into_iter().flat_map(by_reason).collect()
}

pub(crate) fn label(status: CaseStatus) -> &'static str {
    match status {
        CaseStatus::Passed => "Passed",
        CaseStatus::Failed => "Failed",
        CaseStatus::NotReached => "Not reached",
        CaseStatus::NotApplicable => "Not applicable",
        CaseStatus::Error => "Error",
        _ => "Unknown",
    }
}

/// The requests of an operation, with repetitions counted: `SET (12 times), GET`.
pub(crate) fn requests(operation: &Recorded) -> String {
    let runs = operation.requests.chunk_by(|a, b| a == b);
    let runs: Vec<String> = runs
        .map(|run| match run {
            [one] => one.clone(),
            _ => format!("{} ({} times)", run[0], run.len()),
        })
        .collect();
    if runs.is_empty() {
        "none".into()
    } else {
        runs.join(", ")
    }
}

/// Each distinct note, with the cases that have it.
pub(crate) fn notes(results: &Results) -> Vec<(&str, Vec<&str>)> {
    let cases = results.cases.iter();
    group(cases.flat_map(|case| case.notes.iter().map(|note| (&**note, &*case.id))))
}

/// Describes the lock's lease and fencing token as the test observed them, and names the store. Of
/// an application, only its command is known.
pub(crate) fn subject(results: &Results) -> String {
    if let Some(summary) = &results.app {
        return coverage::program(summary);
    }

    let store = whose_store::of_test(results.store.as_ref());
    if results.store.as_ref().is_some_and(|own| own.without_lock) {
        return format!("{store} The worker has no lock, so Fencepost chose the tokens.");
    }

    let lease = match (results.lease_ms, results.renews) {
        (None, _) => "no lease".to_owned(),
        (Some(ms), _) if results.lock.self_renewing => {
            format!("a {ms} ms lease that it renews by itself")
        }
        (Some(ms), true) => format!("a renewable {ms} ms lease"),
        (Some(ms), false) => format!("a {ms} ms lease that is not renewed"),
    };
    let token = if results.lock.fence { "a" } else { "no" };
    format!(
        "The lock has {lease} and {token} fencing token.{} {store}",
        servers::service(results)
    )
}

/// The outcome of a test in one word.
pub(crate) fn status(results: &Results) -> (&'static str, Tone) {
    let has_gaps = results.gaps().next().is_some();
    match results.exit_code() {
        exit::OK if has_gaps && !results.selection.is_empty() => {
            ("PASS (partial, with gaps)", Tone::Good)
        }
        exit::OK if !results.selection.is_empty() => ("PASS (partial)", Tone::Good),
        exit::OK if has_gaps => ("PASS (with gaps)", Tone::Good),
        exit::OK => ("PASS", Tone::Good),
        exit::VIOLATED | exit::NOT_SEEN => ("FAIL", Tone::Bad),
        exit::INTERRUPTED => ("INTERRUPTED", Tone::Unsure),
        exit::HARNESS => ("ERROR", Tone::Bad),
        _ => ("INCONCLUSIVE", Tone::Unsure),
    }
}

/// The outcome of a test in one sentence.
pub(crate) fn verdict(results: &Results) -> String {
    let count = |status| of(results.with_status(status).count(), "case");
    match (results.exit_code(), &findings(results)[..]) {
        (exit::OK, _) if !known_findings(results).is_empty() => "No new bug was found.".into(),
        (exit::NOT_SEEN, _) => "A known finding no longer occurs.".into(),
        (exit::OK, _) => format!("No bug was found in {}.", count(CaseStatus::Passed)),
        (exit::VIOLATED, [only]) => only.headline().into(),
        (exit::VIOLATED, []) => format!("The lock failed {}.", count(CaseStatus::Failed)),
        (exit::VIOLATED, all) if results.app.is_some() => {
            format!("The program failed in {} different ways.", all.len())
        }
        (exit::VIOLATED, all) if all.iter().all(|finding| finding.failure.method == STORE) => {
            format!("The store failed in {} different ways.", all.len())
        }
        (exit::VIOLATED, all) => format!("The lock failed in {} different ways.", all.len()),
        (exit::INTERRUPTED, _) => "The test was interrupted.".into(),
        (exit::HARNESS, _) => "The test could not be completed.".into(),
        _ => "The test was inconclusive.".into(),
    }
}

/// What is wrong with the test as a whole, apart from its findings.
pub(crate) fn why_no_verdict(results: &Results) -> Option<String> {
    if let Some(failure) = &results.failure {
        return Some(format!("Error: {failure}"));
    }
    let count = |status| results.with_status(status).count();
    Some(match results.exit_code() {
        _ if results.interrupted => "The test was interrupted before all cases had run.".into(),
        _ if results.stopped_early => {
            "The test stopped at its first failure, so not all cases have run.".into()
        }
        exit::OK | exit::VIOLATED => return None,
        exit::NOT_SEEN => {
            "Strict mode fails the test until the entry is removed from the file of known findings."
                .into()
        }
        exit::HARNESS => format!(
            "{} ended with an error.",
            of(count(CaseStatus::Error), "case")
        ),
        exit::NOT_APPLIED => match results.untested_method() {
            Some(method) => format!("No request of {method}() was tested."),
            None => gaps::remedies(results),
        },
        _ if count(CaseStatus::Passed) == 0 => "No case passed.".into(),
        _ => format!(
            "{} showed neither a violation nor a working lock.",
            of(count(CaseStatus::Unknown), "case")
        ),
    })
}

/// Summarises the evidence of the passed cases, if the test recorded any.
pub(crate) fn basis(results: &Results) -> Option<String> {
    let passed = results.with_status(CaseStatus::Passed);
    let tallies: Vec<Tally> = passed.filter_map(|case| case.evidence).collect();
    let sum = |count: fn(&Tally) -> usize| tallies.iter().map(count).sum();
    if tallies.is_empty() {
        return None;
    }

    let cases = of(tallies.len(), "passed case");
    let mut text = format!("Every action of {cases} has recorded evidence.");
    let probes: usize = sum(|tally| tally.probes);
    if probes > 0 {
        text += &format!(
            " That includes {} that took effect, and {} answered while the holder provably held the lock.",
            of(sum(|tally| tally.faults), "fault"),
            of(probes, "probe")
        );
    }
    Some(text)
}

/// What the test of an application has covered. It is empty for any other test.
pub(crate) fn app_coverage(results: &Results) -> Vec<String> {
    results.app.iter().flat_map(coverage::sentences).collect()
}

/// How many lists of actions ran, if any did.
pub(crate) fn lists(results: &Results) -> Option<String> {
    let ran = results.cases.iter().filter(|case| case.folder.is_some());
    let lengths: Vec<usize> = ran.filter_map(|case| case.list_length).collect();
    let longest = of(*lengths.iter().max()?, "step");
    Some(format!(
        "The test also tried {} in which clients acquire, renew, wait and release, each of up to {longest}.",
        of(lengths.len(), "different order")
    ))
}

/// How many paths the lock's operations took, and whether further ones may exist.
pub(crate) fn paths(results: &Results) -> Option<String> {
    let paths = results.paths.filter(|_| results.selection.is_empty())?;
    let ending = if paths.has_run_dry {
        "and the search ran until it found no further one"
    } else {
        "but the search ended early"
    };
    let seen = of(paths.seen, "different path");
    Some(format!("The client's operations took {seen}, {ending}."))
}

/// The cases that a report lists one by one. There are too many generated lists for that.
pub(crate) fn listed(results: &Results) -> Vec<&CaseResult> {
    let is_routine = |case: &CaseResult| {
        case.list_length.is_some()
            && case.status == CaseStatus::Passed
            && results.selection.is_empty()
    };
    results
        .cases
        .iter()
        .filter(|case| !is_routine(case))
        .collect()
}

/// How many cases ended in each way, and which limits of locks an application has met.
pub(crate) fn counts(results: &Results) -> String {
    let known = results.with_status(CaseStatus::Failed).count() - results.new_failures().count();
    let counts = CaseStatus::ALL.iter().filter_map(|status| {
        let count = results.with_status(*status).count();
        let name = match status {
            CaseStatus::Error => return (count > 0).then(|| plural(count as u64, "error")),
            CaseStatus::Failed if known > 0 => {
                let failed = (count > known).then(|| format!("{} failed, ", count - known));
                let known = plural(known as u64, "known failure");
                return Some(failed.unwrap_or_default() + &known);
            }
            _ => status.name().replace('-', " "),
        };
        (count > 0 || *status == CaseStatus::Passed).then(|| format!("{count} {name}"))
    });
    let cases = plural(results.cases.len() as u64, "case");
    let fencing = if results.lock.fence || results.app.is_some() || results.exit_code() != exit::OK
    {
        ""
    } else {
        " on a lock without fencing tokens"
    };
    let occurred = limits::occurred(results).map(|sentence| format!(" {sentence}"));
    format!(
        "{cases} in {:.0} s{fencing}: {}.{}",
        results.seconds,
        counts.collect::<Vec<_>>().join(", "),
        occurred.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_run_of_a_server_test_has_its_own_trace_and_trigger() {
        let described = |suspects: serde_json::Value| {
            let step =
                serde_json::json!({"index": 1, "time": 2_000_000_000, "text": "worker 0 acquires"});
            let example = serde_json::json!({"verdict": "violated", "expected": "holds", "reason": "", "evidence": [], "story": [step]});
            let incident = serde_json::json!({
                "example": example, "suspects": suspects, "earlier_kinds": ["kill", "pause"],
            });

            let mut case = CaseResult::new("server/all-faults", String::new(), "server");
            case.status = CaseStatus::Failed;
            let failure = Failure::new("fence-monotonic", "service", String::new(), i64::MAX);
            case.failure.insert(failure).incident = serde_json::from_value(incident).unwrap();

            let finding = Finding::of(&case).unwrap();
            let trace = finding.trace(Path::new(""), 80).concat();
            assert!(trace.contains("2.000 s  worker 0 acquires"), "{trace}");
            finding.triggers().unwrap()
        };

        let trigger = described(serde_json::json!([]));
        assert!(trigger.contains("a crash and a pause"), "{trigger}");
        let start = serde_json::json!({"index": 1, "time": 1});
        let near = serde_json::json!([{"kind": "power-cut", "start": start, "is_near": true}]);
        assert_eq!(described(near), "probably a power cut.");
    }

    #[test]
    fn an_explanation_names_the_lock_as_its_trace_does() {
        let reason = "lock \"fp0d3ec5bc-0002-other1\" was refused after token 0x694d7a3b5c6e8f01";
        let mut case = CaseResult::new("acquire", String::new(), "acquire");
        case.status = CaseStatus::Failed;
        case.failure = Some(Failure::new("usable", "acquire", reason.into(), 0));
        assert_eq!(
            Finding::of(&case).unwrap().explanation(),
            "usable: lock \"lock-other1\" was refused after token 0x694d7a3b5c6e8f01."
        );
    }
}
