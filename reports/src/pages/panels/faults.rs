//! The panel that lists the faults, with the evidence that each took effect.

use askama::Template;
use fencepost_history::Value;
use fencepost_history::body::FaultStatus;

use super::Panel;
use crate::ReportError;
use crate::read::Run;
use crate::read::events::plain;
use crate::read::scan::receipts::{Stage, Told};
use crate::words::{clip, seconds, span};

pub(crate) const PANEL: Panel = Panel {
    id: "faults",
    title: "Faults",
    open: false,
    body,
};

const MAX_ROWS: usize = 150;
const MAX_RECEIPT: usize = 400;
const MAX_MEMBERS: usize = 40;

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
<div class="wide"><table>
<thead><tr><th scope="col">Fault</th><th scope="col">Target</th><th scope="col">Installed</th><th scope="col">Healed</th><th scope="col">Duration</th><th scope="col">Longest gap between grants</th></tr></thead>
<tbody>
{% for f in rows %}<tr><th scope="row">{{ f.name }} <span class="small">{{ f.id }}</span></th><td>{{ f.on }}</td>
{%- for s in f.stages %}<td>{% if let Some(s) = s %}<span class="answer {{ s.class }}">{{ s.mark }} {{ s.status }}</span> at {{ s.when }}
{%- if s.linked %} <a class="ev" href="#e{{ s.index }}">event {{ s.index }}</a>{% endif %}
{%- if !s.reason.is_empty() %}<div>{{ s.reason }}</div>{% endif %}
{%- if !s.receipt.is_empty() %}<dl class="receipt">{% for (k, v) in s.receipt %}<dt>{{ k }}</dt><dd>{{ v }}</dd>{% endfor %}</dl>{% endif %}
{%- else %}<span class="answer unsure">? not recorded</span>{% endif %}</td>{% endfor %}
<td>{{ f.length }}</td><td>{{ f.outage }}</td></tr>
{% endfor %}</tbody></table></div>
{% if more > 0 %}<p class="small">{{ more }} more faults are in history.jsonl.</p>{% endif %}
"##
)]
struct Body {
    rows: Vec<Row>,
    more: u64,
}

struct Row {
    id: String,
    name: String,
    on: String,
    /// The fault's installation and its healing.
    stages: [Option<Cell>; 2],
    length: String,
    /// The longest gap between grants that overlaps the fault, and the time to the next grant.
    outage: String,
}

struct Cell {
    class: &'static str,
    mark: &'static str,
    status: FaultStatus,
    when: String,
    index: u64,
    linked: bool,
    reason: String,
    receipt: Vec<(String, String)>,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let faults = &run.scan.faults;
    if faults.is_empty() {
        return Ok(None);
    }
    let rows = faults
        .iter()
        .take(MAX_ROWS)
        .enumerate()
        .map(|(n, f)| row(n, f, run))
        .collect();
    let more = faults.len().saturating_sub(MAX_ROWS) as u64 + run.scan.more_faults;
    Ok(Some(Body { rows, more }.render()?))
}

fn row(n: usize, told: &Told, run: &Run) -> Row {
    let outage = run.scan.outages.of.get(n).copied().unwrap_or_default();
    let outage = match (outage.longest, outage.next_grant) {
        (Some(l), Some(r)) => format!(
            "{}; the next grant came {} after the fault ended",
            span(l),
            span(r)
        ),
        (Some(l), None) => span(l),
        _ => "–".into(),
    };
    let (aim, whom) = (told.aim(), told.whom());
    let on = match aim == whom {
        true => aim,
        false => format!("{aim} → {whom}"),
    };
    let length = match told.fault.span() {
        None => "never".into(),
        Some((from, Some(to))) => span(to.time - from.time),
        Some((_, None)) => "until the end".into(),
    };
    Row {
        id: clip(&told.fault.id, 60),
        name: clip(told.name(), 60),
        on: clip(&on, 200),
        stages: [&told.installed, &told.healed].map(|s| s.as_ref().map(|s| cell(s, run))),
        length,
        outage,
    }
}

fn cell(stage: &Stage, run: &Run) -> Cell {
    let (class, mark) = match stage.status {
        FaultStatus::Installed | FaultStatus::Healed => ("good", "✓"),
        FaultStatus::Skipped => ("unsure", "–"),
        _ => ("bad", "?"),
    };
    let receipt = match &stage.receipt {
        Value::Map(members) => flat("", members),
        Value::Null => Vec::new(),
        other => vec![("receipt".to_string(), short(other))],
    };
    Cell {
        class,
        mark,
        status: stage.status,
        when: seconds(stage.at.time),
        index: stage.at.index,
        linked: run.shows(stage.at.index),
        reason: stage.reason.clone().unwrap_or_default(),
        receipt,
    }
}

/// Flattens the fields of a receipt. A nested field gets both names, as in `worker:0 17874`.
fn flat(outer: &str, members: &[(std::sync::Arc<str>, Value)]) -> Vec<(String, String)> {
    let mut out = Vec::new();
    for (name, value) in members.iter().take(MAX_MEMBERS) {
        let name = format!("{outer} {name}").trim_start().to_string();
        match value {
            Value::Map(inner) if outer.is_empty() && !inner.is_empty() => {
                out.extend(flat(&name, inner));
            }
            other => out.push((name, short(other))),
        }
    }
    out
}

fn short(value: &Value) -> String {
    clip(&plain(value), MAX_RECEIPT)
}
