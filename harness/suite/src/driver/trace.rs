//! Words the lines of `trace.jsonl` that client cases and server cases have in common: a request
//! that a proxy saw, and the result of a call.

use std::time::{Duration, Instant};

use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Refusal, names};
use fencepost_proxy::{Exchange, Purpose};
use fencepost_reports::suite::{Effect, LineKind, TraceLine};

use super::recorder::Recorder;
use crate::cases::Actor;

/// The other locks of a client case are named after its main lock, followed by this suffix.
pub(super) const OTHER: &str = "-other";

/// A request or response that the proxy held for longer than this is shown as delayed.
const NOTICEABLE: Duration = Duration::from_millis(100);

/// The trace line for one request and its response, and a second line if the proxy delayed it.
pub(super) fn of_exchange(
    recorder: &Recorder,
    actor: Actor,
    exchange: &Exchange,
    numbered: bool,
) -> Vec<TraceLine> {
    let time = |at: Instant| recorder.history.time(at);
    let line = |at: Instant, response: Option<&String>, note: Option<String>| {
        let (kind, text) = match &exchange.request {
            Some(request) if request.purpose == Purpose::Keepalive => {
                (LineKind::Keepalive, &*request.text)
            }
            Some(request) => (LineKind::Request, &*request.text),
            None => (LineKind::Request, "(notification)"),
        };
        let mut line = TraceLine::new(time(at), actor.to_string(), kind, text.into());
        line.server = numbered.then_some(exchange.server);
        (line.response, line.disturbed) = (response.cloned(), note);
        line
    };
    let delay = |from: Instant, to: Instant| {
        let mut heals = recorder.faults.iter().filter_map(|fault| fault.ended);
        let is_delayed = heals.any(|at| (from..=to).contains(&at)) || to - from > NOTICEABLE;
        (actor == Actor::A && is_delayed).then(|| span(time(to) - time(from)))
    };
    let forwarded = match (exchange.forwarded, &exchange.request) {
        (Some(forwarded), _) => forwarded,
        (None, None) => exchange.seen,
        (None, Some(_)) => return vec![line(exchange.seen, None, Some("never arrived".into()))],
    };
    let fate = match (exchange.responded, exchange.delivered) {
        _ if exchange.is_refused => Some("injected error".into()),
        (Some(_), None) => Some("response lost".into()),
        (Some(responded), Some(delivered)) => {
            delay(responded, delivered).map(|held| format!("response delayed {held}"))
        }
        (None, _) => None,
    };
    let held = delay(exchange.seen, forwarded);
    // A retry can come between the two lines, and look the same.
    let fate = fate.map(|fate| {
        if held.is_some() && !exchange.is_refused {
            format!("arrives late, {fate}")
        } else {
            fate
        }
    });
    let held = held.map(|held| line(exchange.seen, None, Some(format!("delayed {held}"))));
    let mut lines = Vec::from_iter(held);
    let has_arrived = !exchange.is_refused && exchange.delivered.is_some();
    let delays = lines.len() + usize::from(has_arrived && fate.is_some());
    lines.push(line(forwarded, exchange.response.as_ref(), fate));
    for delayed in &mut lines[..delays] {
        delayed.effect = Some(Effect::Delays);
    }
    lines
}

fn span(nanos: i64) -> String {
    match nanos / 1_000_000 {
        ms @ ..1000 => format!("{ms} ms"),
        ms => format!("{:.1} s", ms as f64 / 1e3),
    }
}

/// What the trace calls the lock of this event.
pub(super) fn lock(event: &Event) -> &'static str {
    match &event.key {
        Some(name) if name.contains(OTHER) => "the other lock",
        _ => "the lock",
    }
}

/// The result of an operation, as a sentence whose subject is the client.
pub(super) fn result(event: &Event, body: &Body) -> (LineKind, String) {
    let error = event.error.as_deref().unwrap_or_default();
    let lock = lock(event);
    let text = match (body, event.kind) {
        (Body::Granted(granted), _) => match granted.fence {
            Some(token) => format!("acquires {lock}, with token {token}"),
            None => format!("acquires {lock}"),
        },
        (Body::Released { held: Some(false) }, _) => {
            format!("releases {lock}, which it no longer held")
        }
        (Body::Released { .. }, _) => format!("releases {lock}"),
        (Body::Renewed { .. }, _) => "renews its lease".into(),
        (_, EventType::Ok) => format!("completes its {}", event.f),
        _ if F::Acquire.is(&event.f) && event.says(Refusal::Busy) => {
            return (LineKind::Refusal, format!("is refused {lock}"));
        }
        _ if names::worker_gone(Some(error)) => {
            format!("is inside {}() when its process ends", event.f)
        }
        _ if error.starts_with(names::OVERDUE) => format!("is still inside {}()", event.f),
        _ => format!(
            "gets an error from {}(): {}",
            event.f,
            error.split_whitespace().collect::<Vec<_>>().join(" ")
        ),
    };
    (LineKind::Result, text)
}
