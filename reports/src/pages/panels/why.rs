//! The "Around the violation" panel of `report.html`, which helps to find the cause of a violation.
//! It lists the faults that were active then, and what the servers and workers logged at that time.

use askama::Template;

use super::Panel;
use crate::ReportError;
use crate::read::Run;
use crate::read::logs::Log;
use crate::words::{seconds, span};

pub(crate) const PANEL: Panel = Panel {
    id: "why",
    title: "Around the violation",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if faults.is_empty() %}<p>No fault was active during the trace.</p>{% else %}<ul>{% for (fault, when) in faults %}<li><strong>{{ fault }}</strong> {{ when }}</li>{% endfor %}</ul>
<p class="small"><a href="#faults">Evidence that these faults took effect</a></p>{% endif %}
{% if !logs.is_empty() %}<h4>Log lines from the same seconds</h4>
{% for log in logs %}<p class="log"><strong>{{ log.name }}</strong>{% if log.more > 0 %} and {{ log.more }} more lines{% endif %}</p><pre>{% for line in log.lines %}{{ line }}
{% endfor %}</pre>{% endfor %}{% endif %}
"##
)]
struct Body<'a> {
    faults: Vec<(String, String)>,
    logs: &'a [Log],
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let Some((lead, (from, to))) = run.lead().and_then(|lead| Some((lead, lead.span()?))) else {
        return Ok(None);
    };
    let last = run.scan.last;
    let faults = run
        .scan
        .faults
        .iter()
        .filter_map(|f| f.span(last).map(|(a, b)| (f, a, b)));
    let then = faults.filter(|(_, a, b)| *a <= to && *b >= from);
    let faults = then.take(20).map(|(f, a, b)| {
        (
            f.title(),
            format!("from {} to {}, {}", seconds(a), seconds(b), span(b - a)),
        )
    });
    Ok(Some(
        Body {
            faults: faults.collect(),
            logs: &lead.logs,
        }
        .render()?,
    ))
}
