//! The `summary.md` of a run: its findings, its checks, its figures and its faults.

use super::opening::Opening;
use crate::explain::headline::{self, remedy};
use crate::explain::leadership::{MAX_LOCKS, sentences};
use crate::explain::outcome::{finding, outcome, tally};
use crate::explain::run_findings;
use crate::pages::finding_text::{FindingText, trace};
use crate::pages::markdown::{Inline, Markdown};
use crate::pages::report::subject;
use crate::read::Run;
use crate::read::verdict::{Check, expected_word};
use crate::words::{clip, count, ms, rate};

const MAX_NOTES: usize = 12;
const MAX_INDEXES: usize = 8;
const CHECK_COLUMNS: [&str; 5] = [
    "Check",
    "Result",
    "Expected",
    "Reason",
    "Evidence (event indexes)",
];

pub(in crate::pages) fn of_run(run: &Run) -> String {
    let accounts = (1..).zip(run_findings::accounts(run));
    let opening = Opening {
        headline: headline::of(run).what,
        outcome: outcome(run),
        subject: format!("{} {}", clip(run.name(), 120), clip(&subject(run), 300)),
        remarks: vec![finding(run)],
        findings: Vec::from_iter(accounts.map(|(n, account)| FindingText::of_run(n, &account))),
    };
    let mut document = opening.begin();
    if !run.lead().is_some_and(|lead| lead.is_finding()) {
        add_explanation(&mut document, run);
    }

    let notes = run.notes.iter().take(MAX_NOTES).map(|note| clip(note, 600));
    document.section(3, "About this report", notes.collect());
    document.fold("Checks, figures and faults", details(run));
    document.into_text()
}

fn details(run: &Run) -> Markdown {
    let mut document = Markdown::default();
    if let Some(verdicts) = run.verdicts.as_ref().filter(|v| !v.checks.is_empty()) {
        document.heading(3, "Verdicts");
        document.paragraph(tally(verdicts));
        document.table(&CHECK_COLUMNS, verdicts.checks.iter().map(row));
    }
    document.section(3, "Figures", figures(run));
    document.section(3, "Faults", faults(run));

    if let Some(command) = run.command() {
        document.heading(3, "Repeat this run");
        document.code([command]);
    }
    document
}

/// Explains a headline that is not that of a finding, such as a violation that was expected.
fn add_explanation(document: &mut Markdown, run: &Run) {
    let headline = headline::of(run);
    document.paragraph(headline.how);
    if let Some(lead) = run.lead() {
        document.heading(
            3,
            format!("What happened ({})", lead.story.checks.join(", ")),
        );
        document.code(trace(&lead.story.steps));
    }

    let Some(advice) = headline.remedy else {
        return;
    };
    document.paragraph(advice.text);
    if let Some(command) = remedy::command(advice, run) {
        document.paragraph(format!("To see {}, run:", advice.shows));
        document.code([command]);
    }
}

fn row(check: &Check) -> Vec<Inline> {
    let result = &check.result;
    let shown = result.evidence.iter().take(MAX_INDEXES);
    let mut evidence = Vec::from_iter(shown.map(u64::to_string));
    if result.evidence.len() > MAX_INDEXES {
        evidence.push(format!("and {} more", result.evidence.len() - MAX_INDEXES));
    }

    let verdict = if check.as_expected() {
        result.verdict.name().into()
    } else {
        Inline::bold(result.verdict.name())
    };
    vec![
        (&check.name).into(),
        verdict,
        expected_word(result.expected).into(),
        clip(&result.reason, 300).into(),
        evidence.join(", ").into(),
    ]
}

fn figures(run: &Run) -> Vec<String> {
    let figures = &run.figures;
    let locks = run.leadership().into_iter().take(MAX_LOCKS);
    let mut lines: Vec<String> = locks.map(sentences).collect();
    if run.is_case {
        return lines;
    }
    if figures.achieved_rate > 0.0 {
        let target = figures
            .target_rate
            .map_or(String::new(), |t| format!(" (target: {})", rate(t)));
        // Like the other views, this leaves out the cycles that failed.
        let measured = figures.rate.filter(|measured| measured.seconds > 0.0);
        lines.push(format!(
            "{} lock cycles/s{target}; {} requests/s over {:.1} s",
            rate(measured.map_or(figures.achieved_rate, |measured| measured.served())),
            rate(figures.requests_per_s),
            figures.load_s
        ));
    }
    lines.extend(figures.shortfall());
    for (f, op) in figures.ordered() {
        if let (Some(p50), Some(p99)) = (op.p50_ms, op.p99_ms) {
            let unknown = if op.unknown > 0 {
                format!(", {} unknown", count(op.unknown))
            } else {
                String::new()
            };
            let failed = if op.failed > 0 {
                format!(", {} failed", count(op.failed))
            } else {
                String::new()
            };
            let (p50, p99) = (ms(p50), ms(p99));
            lines.push(format!(
                "{f}: {} ok{failed}{unknown}, p50 {p50}, p99 {p99}",
                count(op.ok)
            ));
        }
    }
    lines
}

fn faults(run: &Run) -> Vec<String> {
    let faults = &run.scan.faults;
    let mut lines: Vec<String> = faults
        .iter()
        .take(MAX_NOTES)
        .map(|f| {
            let status = f
                .installed
                .as_ref()
                .map_or("not confirmed", |s| s.status.name());
            let healed = f.healed.as_ref().map_or("not healed", |s| s.status.name());
            let reason = f.installed.as_ref().and_then(|s| s.reason.as_deref());
            let reason = reason.map_or(String::new(), |r| format!(" ({r})"));
            let line = format!("{} of {}", clip(f.label(), 60), clip(&f.aim(), 200));
            format!("{line}: {status}{reason}, {healed}")
        })
        .collect();
    let more = faults.len().saturating_sub(MAX_NOTES) as u64 + run.scan.more_faults;
    if more > 0 {
        lines.push(format!("and {} more", count(more)));
    }
    lines
}
