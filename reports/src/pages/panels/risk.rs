//! The panel on the strength of the evidence: violation rates with confidence intervals, and upper
//! bounds on the failure rate for checks that passed.

use askama::Template;
use fencepost_checker::checks::{self};
use fencepost_checker::verdict::Verdict;

use super::Panel;
use crate::ReportError;
use crate::explain::risk::{at_most, share};
use crate::read::Run;
use crate::read::verdict::Check;
use crate::words::{count, seconds};

pub(crate) const PANEL: Panel = Panel {
    id: "risk",
    title: "Confidence",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if !seen.is_empty() %}<div class="wide"><table><thead><tr><th scope="col">Violated check</th><th scope="col" class="num">Violations</th><th scope="col" class="num">Out of</th><th scope="col" class="num">Rate</th><th scope="col" class="num">95% interval</th><th scope="col" class="num">Example at</th></tr></thead><tbody>
{% for r in seen %}<tr><th scope="row"><code>{{ r[0] }}</code></th>{% for n in r.iter().skip(1) %}<td class="num">{{ n }}</td>{% endfor %}</tr>
{% endfor %}</tbody></table></div>{% endif %}
{% if !held.is_empty() %}<div class="wide"><table><thead><tr><th scope="col">Passed check</th><th scope="col" class="num">Times exercised</th><th scope="col" class="num">Failure rate, 95% upper bound</th></tr></thead><tbody>
{% for r in held %}<tr><th scope="row"><code>{{ r[0] }}</code></th>{% for n in r.iter().skip(1) %}<td class="num">{{ n }}</td>{% endfor %}</tr>
{% endfor %}</tbody></table></div>{% endif %}
<p class="small">Of {{ grants }} grants, {{ takeovers }} followed the expiry of a lease that was still in use. The intervals (Wilson's, or the exact bound if there was no violation)
assume independent trials. Violations come in bursts, so the true intervals are wider. They apply only to this load and these faults.</p>
"##
)]
struct Body {
    seen: Vec<Vec<String>>,
    held: Vec<Vec<String>>,
    grants: String,
    takeovers: String,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    // A check that has classes is skipped, because they report the same violations.
    let has_classes = |check: &Check| {
        let prefix = format!("{}.", check.name);
        run.verdicts
            .iter()
            .flat_map(|v| &v.checks)
            .any(|c| c.name.starts_with(&prefix))
    };
    let checks = || {
        run.verdicts
            .iter()
            .flat_map(|v| &v.checks)
            .filter(|c| c.name != checks::COVERAGE && !has_classes(c))
    };
    let grants = run.scan.grants();
    let seen: Vec<_> = checks()
        .filter(|c| c.result.verdict == Verdict::Violated)
        .map(|c| violated(c, grants))
        .collect();
    let held = checks().filter(|c| c.result.verdict == Verdict::Holds && c.result.exercised > 0);
    let held: Vec<_> = held.map(holds).collect();
    if seen.is_empty() && held.is_empty() {
        return Ok(None);
    }
    let takeovers = checks()
        .find(|c| c.name == checks::LEASE_OVERRUN)
        .map_or(0, |c| c.result.exercised);
    let body = Body {
        seen,
        held,
        grants: count(grants),
        takeovers: count(takeovers),
    };
    Ok(Some(body.render()?))
}

/// The row of a violated check. Its rate is per update for `lost-update`, and otherwise per grant.
fn violated(check: &Check, grants: u64) -> Vec<String> {
    let r = &check.result;
    let (of, unit) = match check.name.as_str() {
        checks::LOST_UPDATE => (r.exercised, "updates"),
        _ => (grants, "grants"),
    };
    let first = check.time().map_or("–".into(), seconds);
    let percent = |x: f64| format!("{:.2} %", x * 100.0);
    let (point, interval) = match r.count <= of && of > 0 {
        true => {
            let (low, high) = share(r.count, of);
            (
                percent(r.count as f64 / of as f64),
                format!("{} to {}", percent(low), percent(high)),
            )
        }
        false => ("–".into(), "–".into()),
    };
    vec![
        check.name.clone(),
        count(r.count),
        format!("{} {unit}", count(of)),
        point,
        interval,
        first,
    ]
}

fn holds(check: &Check) -> Vec<String> {
    let n = check.result.exercised;
    let bound = match (1.0 / at_most(n)).floor() as u64 {
        0 | 1 => "too few trials".to_owned(),
        one_in => format!("1 in {}", count(one_in)),
    };
    vec![check.name.clone(), count(n), bound]
}
