//! The panel that plots latencies and the rates of requests and grants, with the faults shaded
//! behind them.

use askama::Template;
use fencepost_history::F;

use super::Panel;
use crate::ReportError;
use crate::draw::plot::{Curves, Points, Scale};
use crate::draw::plot_grid::{Figures, s};
use crate::read::Run;
use crate::read::metrics::Operation;
use crate::read::scan::latency::{Bucket, Series, percentile_ms};
use crate::words::{count, ms, rate, span};

pub(crate) const PANEL: Panel = Panel {
    id: "performance",
    title: "Latency",
    open: false,
    body,
};

const MAX_ERRORS: usize = 12;
const MAX_POINTS: i64 = 80;
/// The shortest window over which a rate is computed, in nanoseconds.
const LEAST: i64 = 500_000_000;

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if !shortfall.is_empty() %}<p class="warn">{{ shortfall }}</p>{% endif %}
{{ plots|safe }}
<div class="wide"><table>
<thead><tr><th scope="col">Operation</th><th scope="col" class="num">Ok</th><th scope="col" class="num">Failed</th><th scope="col" class="num">Unknown</th><th scope="col" class="num">p50</th><th scope="col" class="num">p90</th><th scope="col" class="num">p99</th><th scope="col" class="num">p99.9</th><th scope="col" class="num">Slowest</th></tr></thead>
<tbody>
{% for r in rows %}<tr id="op-{{ r.f }}"><th scope="row">{{ r.f }}</th>{% for n in r.cells %}<td class="num">{{ n }}</td>{% endfor %}</tr>
{% endfor %}</tbody></table></div>
{% if !errors.is_empty() %}<details><summary>Most frequent errors</summary><ul>{% for e in errors %}<li>{{ e }}</li>{% endfor %}</ul></details>{% endif %}
<p class="small">The latencies cover all successful calls on all locks. They are measured {% if intended %}from their scheduled start, so they include queueing in front of the service{% else %}from their invocation{% endif %}. Each point covers at least {{ bucket }}. If it has fewer than 100 calls, its p99 is the slowest call. Faults are shaded.</p>
"##
)]
struct Body {
    shortfall: String,
    plots: String,
    rows: Vec<Row>,
    intended: bool,
    errors: Vec<String>,
    bucket: String,
}

struct Row {
    f: String,
    cells: Vec<String>,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    if run.is_case {
        return Ok(None);
    }
    let all = &run.scan.latencies;
    if all.series.is_empty() {
        return Ok(None);
    }
    let mut plots = Figures::new(run);
    if let Some(acquires) = all.series.get(F::Acquire.name()) {
        let (curves, note) = rates(run, acquires);
        plots.add("Acquires per second", note, &curves, Scale::Count)?;
    }
    for (f, op) in run.figures.ordered() {
        let Some(series) = all.series.get(f) else {
            continue;
        };
        let points = merged(run, series, 0);
        let line = |p: f64| -> Points {
            points
                .iter()
                .filter_map(|(x, _, b)| Some((*x, percentile_ms(&b.latency, p)?.max(1e-3))))
                .collect()
        };
        let curves = Curves {
            line: line(50.0),
            dashed: line(99.0),
            names: ["p50", "p99", "", ""],
            ..Curves::default()
        };
        let note = format!(
            "p50 {} (line), p99 {} (dashed)",
            known(op.p50_ms),
            known(op.p99_ms)
        );
        plots.add(&format!("Latency of {f}"), note, &curves, Scale::Latency)?;
    }
    let body = Body {
        shortfall: run.figures.shortfall().unwrap_or_default(),
        plots: plots.html()?.unwrap_or_default(),
        rows: run
            .figures
            .ordered()
            .into_iter()
            .map(|(f, op)| row(f, op))
            .collect(),
        intended: run.scan.intended,
        errors: errors(run),
        bucket: span(all.width),
    };
    Ok(Some(body.render()?))
}

/// Merges buckets, so that there are at most [`MAX_POINTS`] and each is at least `least` ns wide.
/// Each result has its midpoint in seconds, its width in nanoseconds, and its sum.
fn merged(run: &Run, series: &Series, least: i64) -> Vec<(f64, i64, Bucket)> {
    let width = run.scan.latencies.width;
    let by_points = run.scan.last / width / MAX_POINTS + 1;
    let n = by_points.max((least + width - 1) / width).max(1);
    let groups = series.buckets.chunks(n as usize).enumerate();
    let groups = groups.map(|(at, group)| {
        let mut sum = group[0].clone();
        for more in &group[1..] {
            sum.add(more);
        }
        (s(at as i64 * n * width + n * width / 2), n * width, sum)
    });
    groups.collect()
}

/// The acquires that were requested (dashed) and granted per second, during the load.
fn rates(run: &Run, acquires: &Series) -> (Curves, String) {
    let (from, to) = run.scan.load_span();
    let (mut asked, mut granted) = (Points::new(), Points::new());
    for (x, width, bucket) in merged(run, acquires, LEAST) {
        // For a bucket at either end of the load, only the time within the load counts.
        let begin = (x * 1e9) as i64 - width / 2;
        let part = (begin + width).min(to) - begin.max(from);
        if part > width / 4 {
            asked.push((x, bucket.invoked as f64 / s(part)));
            granted.push((x, bucket.ok as f64 / s(part)));
        }
    }
    let parts = run.scan.parts.all();
    let (a, g) = parts
        .iter()
        .fold((0, 0), |(a, g), p| (a + p.asked, g + p.granted));
    let length = s((to - from).max(1));
    let note = format!(
        "{} granted (line) of {} requested (dashed)",
        rate(g as f64 / length),
        rate(a as f64 / length)
    );
    (
        Curves {
            line: granted,
            dashed: asked,
            names: ["granted", "requested", "", ""],
            ..Curves::default()
        },
        note,
    )
}

fn row(f: &str, op: &Operation) -> Row {
    let counts = [op.ok, op.failed, op.unknown].map(count);
    let times = [op.p50_ms, op.p90_ms, op.p99_ms, op.p999_ms, op.max_ms].map(known);
    Row {
        f: f.to_string(),
        cells: counts.into_iter().chain(times).collect(),
    }
}

fn known(value: Option<f64>) -> String {
    value.map_or("–".into(), ms)
}

fn errors(run: &Run) -> Vec<String> {
    let mut all: Vec<_> = run.scan.errors.iter().collect();
    all.sort_by_key(|((f, error), n)| (std::cmp::Reverse(**n), f, error));
    let lines = all.into_iter().take(MAX_ERRORS);
    lines
        .map(|((f, error), n)| format!("{} × {f}: {error}", count(*n)))
        .collect()
}
