//! `summary.md`: the run on one screen, for the job summaries of CI systems.

use askama::Template;
use fencepost_checker::verdict::Step;
use fencepost_history::printable;

use crate::ReportError;
use crate::explain::headline;
use crate::explain::leadership::{MAX_LOCKS, sentences};
use crate::explain::outcome::{finding, outcome, tally};
use crate::explain::run_findings::{self, Account};
use crate::pages::report::subject;
use crate::read::Run;
use crate::read::verdict::{Check, expected_word};
use crate::words::{clip, count, ms, rate, seconds};

const MAX_NOTES: usize = 12;
const MAX_INDEXES: usize = 8;
/// How many lines of each server's log a finding quotes.
const LOG_LINES: usize = 2;

#[derive(Template)]
#[template(
    ext = "txt",
    source = "\
## {{ headline }}

{% if !how.is_empty() %}{{ how }}

{% endif %}{% if !remedy.is_empty() %}{{ remedy }}

{% endif %}{{ mark }} **{{ outcome }}** · {{ name }} {{ subject }}
{% if !finding.is_empty() %}
{{ finding }}
{% endif %}{% for finding in findings %}
### {{ finding.title }}

{% for line in finding.lines %}- {{ line }}
{% endfor %}
{% for (when, text) in finding.steps %}{{ loop.index }}. {{ when }}: {{ text }}
{% endfor %}{% endfor %}{% if !steps.is_empty() %}
### What happened ({{ told }})

{% for (when, text) in steps %}{{ loop.index }}. {{ when }}: {{ text }}
{% endfor %}{% endif %}
{%- if !checks.is_empty() %}
### Verdicts

{{ tally }}

| Check | Result | Expected | Reason | Evidence (event indexes) |
|---|---|---|---|---|
{% for row in checks %}{{ row }}
{% endfor %}{% endif %}
{%- if !figures.is_empty() %}
### Figures

{% for line in figures %}- {{ line }}
{% endfor %}{% endif %}
{%- if !faults.is_empty() %}
### Faults

{% for line in faults %}- {{ line }}
{% endfor %}{% endif %}
{%- if !notes.is_empty() %}
### About this report

{% for line in notes %}- {{ line }}
{% endfor %}{% endif %}
{%- if !command.is_empty() %}
### Repeat this run

    {{ command }}
{% endif %}"
)]
struct Summary {
    headline: String,
    how: String,
    remedy: String,
    mark: &'static str,
    name: String,
    outcome: String,
    subject: String,
    finding: String,
    findings: Vec<Finding>,
    tally: String,
    told: String,
    steps: Vec<(String, String)>,
    checks: Vec<String>,
    figures: Vec<String>,
    faults: Vec<String>,
    notes: Vec<String>,
    command: String,
}

/// One finding, with all its text escaped.
struct Finding {
    title: String,
    lines: Vec<String>,
    steps: Vec<(String, String)>,
}

impl Finding {
    /// The top of the summary has the details and the remedy of the first finding.
    fn new(number: usize, account: &Account) -> Finding {
        let headline = &account.headline;
        let mut lines = Vec::from_iter(
            account
                .known
                .iter()
                .map(|why| format!("Known finding: {why}")),
        );
        if number > 1 {
            lines.push(headline.how.clone());
            lines.extend(
                (headline.remedy.iter()).map(|remedy| format!("What to do: {}", remedy.text)),
            );
        }
        lines.extend((account.facts.iter()).map(|(label, text)| format!("{label}: {text}")));
        for log in account.logs.iter().filter(|log| log.is_of_server()) {
            lines.extend((log.rarest(LOG_LINES)).map(|line| format!("{}: {line}", log.name)));
        }

        Finding {
            title: md(&format!("Finding {number}: {}", headline.what)),
            lines: lines.iter().map(|line| md(line)).collect(),
            steps: account.steps.iter().map(step).collect(),
        }
    }
}

fn step(step: &Step) -> (String, String) {
    (seconds(step.time), md(&clip(&step.text, 300)))
}

/// Renders the summary as Markdown, with all text from the run escaped.
pub fn summary(run: &Run) -> Result<String, ReportError> {
    let (outcome, tone) = outcome(run);
    let allowed = run.lead().filter(|lead| !lead.is_finding());
    let steps = allowed.iter().flat_map(|lead| &lead.story.steps).map(step);
    let accounts = (1..).zip(run_findings::accounts(run));
    let checks = run.verdicts.iter().flat_map(|v| &v.checks).map(row);
    let said = headline::of(run);
    let remedy = said.remedy.as_ref();
    let text = Summary {
        headline: md(&said.what),
        how: md(&said.how),
        remedy: remedy.map_or(String::new(), |r| {
            let shown = r
                .command(run)
                .map(|c| format!(" To see it, run <code>{}</code>.", md(&c)));
            md(r.text) + &shown.unwrap_or_default()
        }),
        mark: tone.mark(),
        name: md(&clip(run.name(), 120)),
        outcome: md(&outcome),
        subject: md(&clip(&subject(run), 300)),
        finding: md(&finding(run)),
        findings: accounts
            .map(|(number, account)| Finding::new(number, &account))
            .collect(),
        tally: md(&run.verdicts.as_ref().map(tally).unwrap_or_default()),
        told: allowed.map_or(String::new(), |lead| md(&lead.story.checks.join(", "))),
        steps: steps.collect(),
        checks: checks.collect(),
        figures: figures(run),
        faults: faults(run),
        notes: run
            .notes
            .iter()
            .take(MAX_NOTES)
            .map(|n| md(&clip(n, 600)))
            .collect(),
        command: printable(&run.command().unwrap_or_default().replace('\n', " ")).into_owned(),
    };
    Ok(text.render()?)
}

fn row(check: &Check) -> String {
    let r = &check.result;
    let mut evidence: Vec<String> = r
        .evidence
        .iter()
        .take(MAX_INDEXES)
        .map(u64::to_string)
        .collect();
    if r.evidence.len() > MAX_INDEXES {
        evidence.push(format!("and {} more", r.evidence.len() - MAX_INDEXES));
    }
    let answer = r.verdict.name();
    let answer = if check.as_expected() {
        answer.to_string()
    } else {
        format!("**{answer}**")
    };
    format!(
        "| {} | {answer} | {} | {} | {} |",
        md(&check.name),
        expected_word(r.expected),
        md(&clip(&r.reason, 300)),
        evidence.join(", ")
    )
}

fn figures(run: &Run) -> Vec<String> {
    let figures = &run.figures;
    let locks = run.leadership().into_iter().take(MAX_LOCKS);
    let mut lines: Vec<String> = locks.map(|lock| md(&sentences(lock))).collect();
    if run.is_case {
        return lines;
    }
    if figures.achieved_rate > 0.0 {
        let target = figures
            .target_rate
            .map_or(String::new(), |t| format!(" (target: {})", rate(t)));
        lines.push(format!(
            "{} lock cycles/s{target}; {} requests/s over {:.1} s",
            rate(figures.achieved_rate),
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
                "{}: {} ok{failed}{unknown}, p50 {p50}, p99 {p99}",
                md(f),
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
            md(&format!("{line}: {status}{reason}, {healed}"))
        })
        .collect();
    let more = faults.len().saturating_sub(MAX_NOTES) as u64 + run.scan.more_faults;
    if more > 0 {
        lines.push(format!("and {} more", count(more)));
    }
    lines
}

/// `text` on one line, with everything escaped that Markdown or HTML would act on.
pub fn md(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '|' | '`' | '*' | '_' | '[' | ']' | '\\' | '#' | '~' => {
                out.push('\\');
                out.push(c);
            }
            '\n' => out.push(' '),
            c if fencepost_history::hostile(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

/// Extracts the headline from the first line of a `summary.md`, as plain text.
pub fn first_of(summary: &str) -> Option<String> {
    let line = summary.lines().next()?.strip_prefix("## ")?;
    let mut out = String::with_capacity(line.len());
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.extend(chars.next()),
            c => out.push(c),
        }
    }
    let marks = [("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
    Some(
        marks
            .iter()
            .fold(out, |text, (mark, c)| text.replace(mark, c)),
    )
}

#[cfg(test)]
mod tests {
    use super::{first_of, md};

    #[test]
    fn what_is_escaped_reads_back() {
        let text = r"a <b> & *c* [d] \e &lt; #1";
        assert_eq!(
            first_of(&format!("## {}\n\nmore", md(text))).as_deref(),
            Some(text)
        );
        assert_eq!(first_of("no heading"), None);
    }

    #[test]
    fn markup_is_disarmed() {
        assert_eq!(
            md("a|b\n<img> [x](y) `z`"),
            r"a\|b &lt;img&gt; \[x\](y) \`z\`"
        );
    }
}
