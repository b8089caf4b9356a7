//! The table of verdicts, with each check's result, its expected result and the reason.

use askama::Template;
use fencepost_checker::checks::{self, CHECKS};
use fencepost_checker::verdict::Verdict;

use super::Panel;
use crate::ReportError;
use crate::explain::outcome;
use crate::pages::code::manual_with_code;
use crate::read::Run;
use crate::read::evidence::MAX_EVIDENCE;
use crate::read::verdict::{Check, expected_word};
use crate::words::{Tone, clip, count, seconds};

pub(crate) const PANEL: Panel = Panel {
    id: "verdicts",
    title: "Verdicts",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
<p>{{ tally }}</p>
<div class="wide"><table class="verdicts">
<thead><tr><th scope="col">Check</th><th scope="col">Result</th><th scope="col">Expected</th><th scope="col">Reason and evidence</th><th scope="col" class="num">Findings</th><th scope="col" class="num">Exercised</th></tr></thead>
<tbody>
{% for c in checks %}<tr id="check-{{ c.name }}"{% if !c.met %} class="unmet"{% endif %}>
<th scope="row">{% if let Some(check) = c.check %}<a href="#means-{{ check }}"><code>{{ c.name }}</code></a>{% else %}<code>{{ c.name }}</code>{% endif %}</th>
<td><span class="answer {{ c.class }}">{{ c.mark }} {{ c.answer }}</span></td>
<td>{{ c.expected }}{% if !c.met %}<br><strong class="tag">not met</strong>{% endif %}</td>
<td>{{ c.reason }}
{%- if !c.evidence.is_empty() %}<div class="evidence">Evidence:{% for e in c.evidence %} {% if e.linked %}<a class="ev" href="#e{{ e.index }}">{{ e.index }}</a>{% else %}{{ e.index }}{% endif %}{% endfor %}{% if c.more > 0 %} and {{ c.more }} more{% endif %}</div>{% endif %}
{%- if !c.story.is_empty() %}<details><summary>Trace</summary><ol>{% for s in c.story %}<li><span class="when">{{ s.when }}</span> {{ s.text }}{% if s.linked %} <a class="ev" href="#e{{ s.index }}">{{ s.index }}</a>{% endif %}</li>{% endfor %}</ol></details>{% endif %}</td>
<td class="num">{{ c.count }}</td><td class="num">{{ c.exercised }}</td>
</tr>
{% endfor %}</tbody></table></div>
<p class="small">"Exercised" counts how often the situation that the check tests occurred. If it never occurred, the result is unknown.</p>
<details><summary>The definition of each check</summary><dl>
{%- for c in self::CHECKS %}<dt id="means-{{ c.name }}"><code>{{ c.name }}</code>: {{ c.about }}</dt><dd>
{%- for p in self::meaning(c.name) %}<p class="small">{{ self::manual_with_code(p.as_str())|safe }}</p>{% endfor %}</dd>
{%- endfor %}</dl></details>
"##
)]
struct Body {
    tally: String,
    checks: Vec<Row>,
}

struct Row {
    name: String,
    /// The check's name without its class, or `None` if this version does not know the check.
    check: Option<&'static str>,
    met: bool,
    class: &'static str,
    mark: &'static str,
    answer: &'static str,
    expected: &'static str,
    reason: String,
    evidence: Vec<Pointer>,
    more: usize,
    story: Vec<Step>,
    count: String,
    exercised: String,
}

struct Pointer {
    index: u64,
    linked: bool,
}

struct Step {
    when: String,
    text: String,
    index: u64,
    linked: bool,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let Some(verdicts) = run.verdicts.as_ref().filter(|v| !v.checks.is_empty()) else {
        return Ok(None);
    };
    let lead = run.lead().filter(|lead| !lead.is_finding());
    let told = lead.map(|lead| lead.check.name.as_str());
    let checks = verdicts.checks.iter().map(|c| row(c, run, told)).collect();
    let tally = outcome::tally(verdicts);
    Ok(Some(Body { tally, checks }.render()?))
}

/// The manual's section on a check, as paragraphs, because a report is read without the manual.
/// Each row of a table becomes one paragraph. Backticks are left to the template.
fn meaning(check: &str) -> Vec<String> {
    let mut paragraphs = Vec::new();
    let text = checks::meaning(check).unwrap_or_default();
    for block in text.replace('*', "").split("\n\n") {
        match block.starts_with('|') {
            true => paragraphs.extend(
                block
                    .lines()
                    .skip(2)
                    .map(|row| row.trim_matches(['|', ' ']).replace(" | ", " – ")),
            ),
            false => paragraphs.push(block.to_owned()),
        }
    }
    paragraphs
}

fn row(check: &Check, run: &Run, told: Option<&str>) -> Row {
    let r = &check.result;
    let tone = match r.verdict {
        Verdict::Holds => Tone::Good,
        Verdict::Violated if check.is_unavoidable() => Tone::Plain,
        Verdict::Violated => Tone::Bad,
        Verdict::Unknown => Tone::Unsure,
    };
    let pointers = r.evidence.iter().take(MAX_EVIDENCE);
    let evidence = pointers.map(|i| Pointer {
        index: *i,
        linked: run.shows(*i),
    });
    let steps = r.story.iter().take(MAX_EVIDENCE).map(|s| Step {
        when: seconds(s.time),
        text: clip(&s.text, 400),
        index: s.index,
        linked: run.shows(s.index),
    });
    // The main trace is already shown higher on the page.
    let above = told == Some(check.name.as_str());
    Row {
        name: check.name.clone(),
        check: CHECKS
            .iter()
            .map(|c| c.name)
            .find(|name| check.name.split('.').next() == Some(name)),
        met: check.as_expected(),
        // An unknown verdict that the scenario allows is not shown as a warning.
        class: match r.verdict {
            Verdict::Unknown if check.as_expected() => "idle",
            _ => tone.class(),
        },
        mark: tone.mark(),
        answer: r.verdict.name(),
        expected: expected_word(r.expected),
        reason: clip(&r.reason, 1_000),
        evidence: evidence.collect(),
        more: r.evidence.len().saturating_sub(MAX_EVIDENCE),
        story: if above { Vec::new() } else { steps.collect() },
        count: count(r.count),
        exercised: count(r.exercised),
    }
}
