//! The "Around the faults" panel of `report.html`: a table of the acquires before, during and after
//! each fault, with how many were granted or refused, their rate and their latency.

use askama::Template;

use super::Panel;
use crate::ReportError;
use crate::read::Run;
use crate::read::scan::latency::percentile_ms;
use crate::read::scan::periods::Part;
use crate::words::{clip, count, list, ms, rate, span};

pub(crate) const PANEL: Panel = Panel {
    id: "parts",
    title: "Around the faults",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
<div class="wide"><table>
<thead><tr><th scope="col">Period</th><th scope="col" class="num">Duration</th><th scope="col" class="num">Acquires</th><th scope="col" class="num">Granted</th><th scope="col" class="num">Refused</th><th scope="col" class="num">Per second{% if target > 0.0 %} (target: {{ target }}){% endif %}</th><th scope="col" class="num">p50</th><th scope="col" class="num">p99</th></tr></thead>
<tbody>
{% for r in rows %}<tr><th scope="row">{{ r.when }}</th>{% for n in r.cells %}<td class="num">{{ n }}</td>{% endfor %}</tr>
{% endfor %}</tbody></table></div>
<p class="small">An acquire belongs to the period in which it began, and its latency ends at the grant. A refusal means that the lock was busy.</p>
"##
)]
struct Body {
    rows: Vec<Row>,
    target: f64,
}

struct Row {
    when: String,
    cells: Vec<String>,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    if run.is_case {
        return Ok(None);
    }
    let parts = run.scan.parts.all();
    let rows: Vec<Row> = parts
        .iter()
        .filter(|p| p.length > 0 || p.asked > 0)
        .map(|p| row(p, run))
        .collect();
    if rows.is_empty() {
        return Ok(None);
    }
    let target = run.figures.target_rate.unwrap_or(0.0);
    Ok(Some(Body { rows, target }.render()?))
}

fn row(part: &Part, run: &Run) -> Row {
    let names: Vec<String> = part
        .faults
        .iter()
        .filter_map(|i| run.scan.faults.get(*i))
        .map(|f| f.title())
        .collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let when = match (names.is_empty(), part.after, run.scan.faults.is_empty()) {
        (false, ..) => format!("During {}", clip(&list(&names), 120)),
        (true, true, _) => "After the fault".into(),
        (true, false, true) => "The whole load".into(),
        (true, false, false) => "Before the first fault".into(),
    };
    let share = |n: u64| match part.asked {
        0 => "–".to_owned(),
        all => format!("{} ({:.1} %)", count(n), n as f64 * 100.0 / all as f64),
    };
    let per_s = match part.length {
        0 => "–".into(),
        ns => rate(part.asked as f64 * 1e9 / ns as f64),
    };
    let p = |q| percentile_ms(&part.latency, q).map_or("–".into(), ms);
    Row {
        when,
        cells: vec![
            span(part.length),
            count(part.asked),
            share(part.granted),
            share(part.refused),
            per_s,
            p(50.0),
            p(99.0),
        ],
    }
}
