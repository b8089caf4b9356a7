//! The panel that lists the events cited as evidence, with the surrounding events of the same lock.

use askama::Template;
use fencepost_history::{Event, EventType, Process, Value};

use super::Panel;
use crate::ReportError;
use crate::read::events::plain;
use crate::read::timeline::lock_label;
use crate::read::{Run, evidence};
use crate::words::{clip, count, seconds};

pub(crate) const PANEL: Panel = Panel {
    id: "events",
    title: "Events",
    open: false,
    body,
};

const MAX_TEXT: usize = 700;

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
<p class="small">The table shows {{ pointed }} events that the checks cite{% if around > 0 %}, and {{ around }} nearby events on the same lock{% endif %}. All {{ total }} events are in <code>history.jsonl</code>.</p>
<div class="wide tall"><table class="events stacked">
<thead><tr><th scope="col" class="num">Index</th><th scope="col">Time</th><th scope="col">Process</th><th scope="col">Type</th><th scope="col">Operation</th><th scope="col">Lock</th><th scope="col">Value</th></tr></thead>
<tbody>
{% for e in rows %}<tr id="e{{ e.index }}" data-at="{{ e.time }}" data-lock="{{ e.lock }}"{% if e.pointed %} class="pointed"{% endif %}><td class="num inline">{% if e.pointed %}<span class="dot" title="evidence">●</span> {% endif %}{{ e.index }}</td><td class="when inline">{{ e.when }}</td><td class="inline" data-label="Process">{{ e.process }}</td><td class="inline">{{ e.kind }}</td><td class="inline">{{ e.f }}</td><td data-label="Lock">{{ e.key }}</td><td><code>{{ e.value }}</code>{% if !e.error.is_empty() %} <span class="error">{{ e.error }}</span>{% endif %}</td></tr>
{% endfor %}</tbody></table></div>
"##
)]
struct Body {
    rows: Vec<Row>,
    pointed: usize,
    around: usize,
    total: String,
}

struct Row {
    index: u64,
    pointed: bool,
    time: i64,
    /// The name of its lock in the timeline.
    lock: String,
    when: String,
    process: String,
    kind: &'static str,
    f: String,
    key: String,
    value: String,
    error: String,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let pointed = run.scan.shown.values().map(|e| row(e, true));
    let around = evidence::context(run).values().map(|e| row(e, false));
    let mut rows: Vec<Row> = pointed.chain(around).collect();
    if rows.is_empty() {
        return Ok(None);
    }
    rows.sort_by_key(|r| r.index);
    let body = Body {
        rows,
        pointed: run.scan.shown.len(),
        around: evidence::context(run).len(),
        total: count(run.scan.events),
    };
    Ok(Some(body.render()?))
}

fn row(event: &Event, pointed: bool) -> Row {
    let value = match &event.value {
        Value::Null => String::new(),
        value => plain(value),
    };
    Row {
        index: event.index,
        pointed,
        time: event.time,
        lock: lock_label(event.key.as_deref().unwrap_or_default()),
        when: seconds(event.time),
        process: match &event.process {
            Process::Client(id) => id.to_string(),
            Process::Named(name) => clip(name, 80),
        },
        kind: match event.kind {
            EventType::Invoke => "invoke",
            EventType::Ok => "ok",
            EventType::Fail => "fail",
            EventType::Info => "info",
        },
        f: event.f.to_string(),
        key: clip(event.key.as_deref().unwrap_or(""), 80),
        value: clip(&value, MAX_TEXT),
        error: clip(event.error.as_deref().unwrap_or(""), MAX_TEXT),
    }
}
