//! The result of a run in a terminal.

use std::collections::BTreeMap;
use std::path::Path;

use fencepost_checker::checks::{LOST_UPDATE, STALE_FENCE_ACCEPTED, told};
use fencepost_checker::verdict::{CheckResult, Expected, Outcome, Step, Verdict, VerdictFile};
use fencepost_findings::Results;
use fencepost_findings::advice::Advice;
use fencepost_history::printable;

use super::files::write_run;
use super::finding_text::{self, FindingText};
use super::wrap::WIDTH;
pub use super::wrap::{wrap, wrap_column};
use crate::ReportError;
use crate::explain::headline::{self, Lines};
use crate::explain::leadership::{MAX_LOCKS, sentences};
use crate::explain::questions::{self, FENCING_UNTESTED, Question};
use crate::explain::run_findings::{self, Account};
use crate::explain::{passed, whose_store};
use crate::read::batch::thresholds::Thresholds;
use crate::read::verdict::excused;
use crate::read::{Pass, Run};
use crate::words::{clip, count, of, outcome_of, plainly};

/// The rows of a 24-row terminal that remain after the command and the next prompt.
const ROWS: usize = 22;
/// The number of warnings that are shown, and the characters of each warning or reason.
const WARNINGS: usize = 3;
const REASON: usize = 400;
const REPEAT: &str = "Repeat: ";

/// The opening of a run's report. The default value is for a run that cannot be read.
#[derive(Clone, Debug, Default)]
pub struct Digest {
    pub headline: Lines,
    /// The reason of each check, with the names that the headline gives to the clients.
    pub reasons: BTreeMap<String, String>,
    remedy: Option<Advice>,
    /// The command that demonstrates the remedy.
    command: Option<String>,
    /// Whose store the run used, if it used one.
    store: Option<String>,
    trace: Vec<Step>,
    questions: Vec<Question>,
    /// Whether the run tried many faults, so that the questions matter more than any one trace.
    leads_with_questions: bool,
    findings: Option<Results>,
    accounts: Vec<Account>,
    /// The sentence about the thresholds of a gate that the run has missed.
    missed_thresholds: Option<String>,
    /// The command that repeats the run.
    repeat: Option<String>,
}

/// What the caller knows about a run, in addition to its verdict.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// Why the harness failed, if it did.
    pub failure: Option<String>,
    pub warnings: Vec<String>,
    /// How the command line changed the scenario.
    pub notes: Vec<String>,
    /// Throughput and latency, in one sentence.
    pub load: Option<String>,
    /// The last lines, such as the path of the report. They are never wrapped.
    pub footer: Vec<String>,
}

impl Digest {
    /// Reads a run folder, and writes nothing.
    ///
    /// # Errors
    /// If `folder` cannot be read.
    pub fn read(folder: &Path, pass: Pass) -> Result<Digest, ReportError> {
        Ok(Digest::new(&Run::load(folder, pass)?))
    }

    /// Reads a run folder, and writes its reports as [`crate::render_after`] does.
    ///
    /// # Errors
    /// If `folder` cannot be read, or a report cannot be written.
    pub fn render(folder: &Path, pass: Pass) -> Result<Digest, ReportError> {
        let run = Run::load(folder, pass)?;
        write_run(folder, &run)?;
        Ok(Digest::new(&run))
    }

    /// The digest of a run whose folder cannot be read for a report.
    pub fn unread(thresholds: &Thresholds) -> Digest {
        Digest {
            missed_thresholds: thresholds.missed(),
            ..Digest::default()
        }
    }

    fn new(run: &Run) -> Digest {
        let remedy = headline::of(run).remedy;
        let checks = run.verdicts.iter().flat_map(|verdicts| &verdicts.checks);
        Digest {
            headline: Lines::of(run),
            store: whose_store::of_run(&run.facts.store),
            questions: questions::answer(run),
            leads_with_questions: run.is_generated(),
            findings: run.findings.clone(),
            accounts: run_findings::accounts(run),
            missed_thresholds: run.thresholds.missed(),
            repeat: run.command(),
            reasons: checks
                .map(|c| (c.name.clone(), c.result.reason.clone()))
                .collect(),
            remedy,
            command: remedy.and_then(|remedy| headline::remedy::command(remedy, run)),
            trace: run
                .lead()
                .map_or(Vec::new(), |lead| lead.story.steps.clone()),
        }
    }

    /// The findings of the run, unless it is a case of a test or cannot be read.
    pub fn findings(&self) -> Option<&Results> {
        self.findings.as_ref()
    }

    /// The result of a run. Findings are given in full. Without any, this is the headline and as
    /// much explanation as fits 80x24.
    pub fn screen(&self, verdict: &VerdictFile, context: &Context) -> String {
        let mut checks = self.checks(verdict);
        checks.extend(warnings(verdict, context));
        checks.extend(context.notes.iter().flat_map(|note| wrap("Note: ", note)));
        let result = self.result(verdict, context);
        if !self.accounts.is_empty() {
            return join([vec![self.explanation()], checks, result]);
        }

        if let Some(store) = self.store.as_ref().filter(|_| !self.leads_with_questions) {
            checks.extend(wrap("", store));
        }

        // Without a violation, the reason for a failure is already part of the result.
        let is_repeated = verdict.outcome != Outcome::AsExpected && violated(verdict).is_empty();
        let mut how = paragraph(if is_repeated { "" } else { &self.headline.how });
        let mut what = paragraph(&self.headline.what);
        if self.leads_with_questions {
            what = [self.questions(), vec![String::new()], what].concat();
            // The answers can fill the screen, and a failure must still name its lock and time.
            if verdict.outcome != Outcome::AsExpected {
                what.append(&mut how);
            }
        }

        let mut left = ROWS.saturating_sub(rows(&what) + rows(&checks) + rows(&result) + 2);
        // The optional parts claim the remaining rows in this order. `gap` is the blank line
        // before.
        let mut if_it_fits = |gap: usize, lines: Vec<String>| {
            if lines.is_empty() || rows(&lines) + gap > left {
                return Vec::new();
            }
            left -= rows(&lines) + gap;
            lines
        };
        let how = if_it_fits(0, how);
        let remedy = if_it_fits(1, self.remedy());
        let trace = if_it_fits(1, self.trace());
        let load = context.load.iter().filter(|_| !self.leads_with_questions);
        let load = load.flat_map(|load| wrap("Load: ", load));
        checks.extend(if_it_fits(0, load.collect()));
        join([[what, how].concat(), trace, remedy, checks, result])
    }

    /// The four answers and the findings. Without findings, the headline, the trace and the remedy
    /// come first, however long they are.
    pub fn explanation(&self) -> String {
        if !self.accounts.is_empty() {
            let accounts = (1..).zip(&self.accounts);
            let findings =
                accounts.map(|(number, account)| FindingText::of_run(number, account).lines());
            return join([self.questions()].into_iter().chain(findings));
        }

        let (what, how) = (&self.headline.what, &self.headline.how);
        join([
            paragraph(what),
            paragraph(how),
            self.trace(),
            self.remedy(),
            self.questions(),
        ])
    }

    /// The last lines of a run: its leaders, what happened to the data, the findings that are
    /// known, PASS or FAIL and why, and the footer.
    pub fn result(&self, verdict: &VerdictFile, context: &Context) -> Vec<String> {
        let mut lines = before_outcome(verdict);
        let Some(findings) = &self.findings else {
            lines.extend(self.with_thresholds(verdict.outcome, outcome_lines(verdict)));
            lines.extend(after_outcome(verdict, context));
            return lines;
        };

        let remarks = run_findings::remarks(findings);
        lines.extend(remarks.iter().flat_map(|remark| wrap("", remark)));
        lines.extend(self.outcome(verdict, findings));

        let mut context = context.clone();
        let is_repeated = context.footer.iter().any(|line| line.starts_with(REPEAT));
        let has_failed = findings.outcome() != Outcome::AsExpected;
        if let Some(command) = self.repeat.as_ref().filter(|_| has_failed && !is_repeated)
            && (self.leads_with_questions || !self.accounts.is_empty())
        {
            context.footer.insert(0, format!("{REPEAT}{command}"));
        }
        // If all violations are known, the failure of the harness is the outcome itself.
        if run_findings::tally(findings).is_none() {
            let stated = findings.run.as_ref().map(|summary| &summary.reason);
            context.failure.take_if(|why| Some(&*why) == stated);
        }
        lines.extend(after_outcome(verdict, &context));
        lines
    }

    /// PASS, REPRODUCED or FAIL, and why.
    fn outcome(&self, verdict: &VerdictFile, findings: &Results) -> Vec<String> {
        let lines = match (findings.outcome(), run_findings::tally(findings)) {
            (Outcome::AsExpected, tally) => passed_lines(verdict, tally),
            (_, Some(tally)) => wrap("FAIL  ", &format!("{tally}.")),
            (other, None) => without_verdict(other, &findings.reason()),
        };
        self.with_thresholds(findings.outcome(), lines)
    }

    /// Adds the missed thresholds to the `lines` that state an outcome. They turn a pass into a
    /// failure.
    fn with_thresholds(&self, outcome: Outcome, lines: Vec<String>) -> Vec<String> {
        match &self.missed_thresholds {
            None => lines,
            Some(missed) if outcome == Outcome::AsExpected => wrap("FAIL  ", missed),
            Some(missed) => [lines, wrap("  ", missed)].concat(),
        }
    }

    /// A scenario states what it expects of each check, so its result names them. A generated one
    /// does that only with `--verbose`.
    fn checks(&self, verdict: &VerdictFile) -> Vec<String> {
        if self.leads_with_questions {
            return Vec::new();
        }

        let mut lines = checks(verdict);
        let violated = violated(verdict);
        let unexpected = names(&violated, |check| !check.as_expected());
        let outcome = self.findings.as_ref().map(Results::outcome);
        let are_known = outcome == Some(Outcome::AsExpected);
        if !self.accounts.is_empty() && !unexpected.is_empty() && !are_known {
            lines.extend(wrap("Violated unexpectedly: ", &unexpected.join(", ")));
        }
        lines
    }

    fn questions(&self) -> Vec<String> {
        let lines =
            |q: &Question| wrap_column(&format!("{:<13}", format!("{}:", q.topic)), &q.answer);
        self.questions.iter().flat_map(lines).collect()
    }

    fn remedy(&self) -> Vec<String> {
        let Some(Advice { text, shows, .. }) = self.remedy else {
            return Vec::new();
        };
        let Some(command) = &self.command else {
            return paragraph(text);
        };

        let mut lines = paragraph(&format!("{text} To see {shows}, run:"));
        lines.push(format!("  {}", printable(command)));
        lines
    }

    fn trace(&self) -> Vec<String> {
        finding_text::trace(&self.trace)
    }
}

fn before_outcome(verdict: &VerdictFile) -> Vec<String> {
    let locks = verdict.leadership().iter().take(MAX_LOCKS);
    let mut lines: Vec<String> = locks
        .flat_map(|lock| wrap("Leaders: ", &sentences(lock)))
        .collect();
    for line in excused(verdict.named()) {
        lines.extend(wrap("", &headline::sentence(&line)));
    }
    lines.extend(wrap("Data: ", &data(verdict)));
    lines
}

fn outcome_lines(verdict: &VerdictFile) -> Vec<String> {
    let violated = violated(verdict);
    match verdict.outcome {
        Outcome::AsExpected => passed_lines(verdict, None),
        Outcome::Violated => {
            let names = names(&violated, |check| !check.as_expected());
            let s = if names.len() == 1 { "" } else { "s" };
            wrap(
                "FAIL  ",
                &format!("Unexpected violation{s}: {}", names.join(", ")),
            )
        }
        other => without_verdict(other, &verdict.reason),
    }
}

fn passed_lines(verdict: &VerdictFile, tally: Option<String>) -> Vec<String> {
    let (label, text) = passed::last_line(verdict, tally);
    wrap(&format!("{label}  "), &text)
}

fn without_verdict(outcome: Outcome, why: &str) -> Vec<String> {
    let (words, _) = outcome_of(Some(outcome));
    let (code, why) = (outcome.exit_code(), reason(why));
    wrap("FAIL  ", &format!("{words} (exit code {code}): {why}"))
}

fn reason(text: &str) -> String {
    clip(&plainly(text), REASON)
}

fn after_outcome(verdict: &VerdictFile, context: &Context) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(failure) = (context.failure.as_ref()).filter(|why| **why != verdict.reason) {
        lines.extend(wrap("  The run also failed: ", &reason(failure)));
    }
    let footer = context.footer.iter();
    lines.extend(footer.map(|line| printable(line).into_owned()));
    lines
}

fn data(verdict: &VerdictFile) -> String {
    let check = |name: &str| verdict.checks.get(name);
    let updates = match check(LOST_UPDATE).map(|c| (c.verdict, c.count, &c.reason)) {
        Some((Verdict::Violated, 1, _)) => "1 acknowledged update was LOST.".into(),
        Some((Verdict::Violated, n, _)) => format!("{} acknowledged updates were LOST.", count(n)),
        Some((Verdict::Holds, ..)) => "No update was lost.".into(),
        Some((Verdict::Unknown, _, why)) => {
            let why = why.trim_start_matches("not applicable: ");
            format!("Not checked ({}).", clip(why, REASON))
        }
        None => "Not checked.".into(),
    };

    let is_update_lost = check(LOST_UPDATE).is_some_and(|c| c.verdict == Verdict::Violated);
    match check(STALE_FENCE_ACCEPTED).map(|c| c.verdict) {
        Some(Verdict::Violated) => updates + " The store accepted an old token.",
        // The write that lost the update may have had an old token, even if nothing proves that.
        Some(Verdict::Holds) if is_update_lost => updates,
        Some(Verdict::Holds) => updates + " The store rejected every old token.",
        _ => format!("{updates} {FENCING_UNTESTED}."),
    }
}

/// The violated checks, most important first. A check is omitted if one of its classes is listed.
fn violated(verdict: &VerdictFile) -> Vec<(&str, &CheckResult)> {
    let all = told(verdict.named());
    let is_covered = |name: &str, whole: &CheckResult| {
        all.iter().any(|(class, c)| {
            class.split_once('.').is_some_and(|(of, _)| of == name)
                && (whole.as_expected() || !c.as_expected())
        })
    };
    let listed = all.iter().filter(|(name, c)| !is_covered(name, c));
    listed.copied().collect()
}

fn names<'a>(
    checks: &[(&'a str, &CheckResult)],
    wanted: impl Fn(&CheckResult) -> bool,
) -> Vec<&'a str> {
    let found = checks.iter().filter(|(_, check)| wanted(check));
    found.map(|(name, _)| *name).collect()
}

/// Counts the checks, and names the violations that do not fail the run.
fn checks(verdict: &VerdictFile) -> Vec<String> {
    let violated = violated(verdict);
    let number = |wanted: Verdict, applicable: bool| {
        let all = verdict.checks.values();
        all.filter(|c| c.verdict == wanted && c.applicable == applicable)
            .count()
    };
    let counts = format!(
        "{} violated, {} passed, {} undecided, {} not applicable (see --verbose)",
        violated.len(),
        number(Verdict::Holds, true),
        number(Verdict::Unknown, true),
        number(Verdict::Unknown, false),
    );
    let mut lines = wrap("Checks: ", &counts);
    for (label, expected) in [
        ("Violated, as expected: ", Expected::Violated),
        ("Violated, but allowed: ", Expected::Any),
    ] {
        let names = names(&violated, |check| check.expected == expected);
        if !names.is_empty() {
            lines.extend(wrap(label, &names.join(", ")));
        }
    }
    lines
}

fn warnings(verdict: &VerdictFile, context: &Context) -> Vec<String> {
    let all: Vec<&String> = context.warnings.iter().chain(&verdict.warnings).collect();
    let shown = all.iter().take(WARNINGS);
    let mut lines: Vec<String> = shown
        .flat_map(|warning| wrap("Warning: ", &clip(&plainly(warning), REASON / 2)))
        .collect();
    if all.len() > WARNINGS {
        let more = of(all.len() - WARNINGS, "more warning");
        lines.push(format!("--verbose shows {more}."));
    }
    lines
}

fn paragraph(text: &str) -> Vec<String> {
    if text.is_empty() {
        return Vec::new();
    }
    wrap("", text)
}

/// The rows that `lines` take, including those into which the terminal folds a long command.
fn rows(lines: &[String]) -> usize {
    let rows = |line: &String| line.chars().count().div_ceil(WIDTH).max(1);
    lines.iter().map(rows).sum()
}

/// Separates the sections that are not empty by blank lines.
fn join(sections: impl IntoIterator<Item = Vec<String>>) -> String {
    let sections = sections.into_iter().filter(|lines| !lines.is_empty());
    let sections: Vec<String> = sections.map(|lines| lines.join("\n")).collect();
    sections.join("\n\n")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn verdict(outcome: &str, reason: &str, checks: &[(&str, &str, &str)]) -> VerdictFile {
        let check = |(name, verdict, expected): &(&str, &str, &str)| {
            let check = json!({"verdict": verdict, "expected": expected, "reason": "why", "evidence": [], "count": 2});
            ((*name).to_owned(), check)
        };
        let checks = Value::Object(checks.iter().map(check).collect());
        let file = json!({"outcome": outcome, "exit_code": 3, "reason": reason, "checks": checks});
        VerdictFile::salvage(file).0
    }

    fn last_lines(verdict: &VerdictFile) -> String {
        Digest::default()
            .result(verdict, &Context::default())
            .join("\n")
    }

    #[test]
    fn a_pass_says_whether_data_was_lost() {
        let lost = verdict("as-expected", "", &[(LOST_UPDATE, "violated", "violated")]);
        assert_eq!(
            last_lines(&lost),
            "Data: 2 acknowledged updates were LOST. Fencing was not tested.\nREPRODUCED  As the scenario expects, the run violated lost-update."
        );
        let kept = verdict("as-expected", "", &[(LOST_UPDATE, "holds", "holds")]);
        assert_eq!(
            last_lines(&kept),
            "Data: No update was lost. Fencing was not tested.\nPASS  No bug was found."
        );
    }

    #[test]
    fn a_store_that_lost_an_update_is_not_said_to_reject_every_old_token() {
        for (updates, is_said) in [("holds", true), ("violated", false)] {
            let checks = [
                (LOST_UPDATE, updates, "holds"),
                (STALE_FENCE_ACCEPTED, "holds", "holds"),
            ];
            let line = data(&verdict("violated", "", &checks));
            assert_eq!(line.contains("rejected every old token"), is_said, "{line}");
        }
    }

    #[test]
    fn a_failure_names_only_the_checks_that_caused_it() {
        let checks = [
            ("double-holder", "violated", "not-violated"),
            ("double-holder.service", "violated", "not-violated"),
            ("fair", "violated", "any"),
            (LOST_UPDATE, "unknown", "not-violated"),
        ];
        assert_eq!(
            last_lines(&verdict("violated", "", &checks)),
            "Data: Not checked (why). Fencing was not tested.\nFAIL  Unexpected violation: double-holder.service"
        );
        let whole = [
            ("double-holder", "violated", "holds"),
            ("double-holder.limit", "violated", "any"),
        ];
        let text = last_lines(&verdict("violated", "", &whole));
        assert!(
            text.ends_with("FAIL  Unexpected violation: double-holder"),
            "{text}"
        );
    }

    #[test]
    fn a_harness_failure_gives_its_reason() {
        let text = last_lines(&verdict("harness-failure", "worker:0 died", &[]));
        let expected = "FAIL  The harness failed (exit code 3): worker 0 died";
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn a_failed_run_under_faults_names_its_lock_on_a_full_screen() {
        let digest = Digest {
            headline: Lines {
                what: "It broke. ".repeat(200),
                how: "At 1 s: lock L was refused.".into(),
                ..Lines::default()
            },
            leads_with_questions: true,
            ..Digest::default()
        };
        let verdict = verdict("violated", "", &[(LOST_UPDATE, "violated", "holds")]);

        let text = digest.screen(&verdict, &Context::default());

        assert!(text.contains("lock L was refused"), "{text}");
    }

    #[test]
    fn a_long_trace_gives_way_and_a_long_command_stays_whole() {
        let command = format!("fencepost run x --worker '{}'", "python3 a b ".repeat(9));
        let step = Step {
            index: 0,
            time: 0,
            text: "worker 0 acquires the lock".into(),
        };
        let digest = |steps: usize| Digest {
            headline: Lines {
                what: "It broke. ".repeat(12),
                ..Lines::default()
            },
            reasons: BTreeMap::new(),
            remedy: Some(Advice {
                text: "Fix it.",
                ..fencepost_findings::advice::READ_LOGS
            }),
            command: Some(command.clone()),
            trace: vec![step.clone(); steps],
            ..Digest::default()
        };
        let verdict = verdict("violated", "", &[(LOST_UPDATE, "violated", "holds")]);
        let context = Context {
            footer: vec!["Report: r/report.html".into()],
            ..Context::default()
        };
        for steps in 1..30 {
            let text = digest(steps).screen(&verdict, &context);
            let lines: Vec<String> = text.lines().map(String::from).collect();
            assert!(rows(&lines) <= ROWS, "{text}");
            assert!(text.contains(&command) && text.ends_with("Report: r/report.html"));
            assert_eq!(text.contains(&step.text), steps <= 9, "{text}");
        }
    }
}
