//! Builds the lines of `trace.jsonl` that client cases and server cases have in common: a request
//! that a proxy saw, and the result of a call. Reports show these lines as the trace of a failure.

use std::time::{Duration, Instant};

use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Refusal, names};
use fencepost_proxy::{Exchange, Purpose};
use fencepost_reports::suite::{Effect, LineKind, TraceLine};

use super::recorder::Recorder;
use crate::lock::Actor;

/// The other locks of a client case are named after its main lock, followed by this suffix.
pub(crate) const OTHER: &str = "-other";

/// A request or response that the proxy held for longer than this is shown as delayed.
const NOTICEABLE: Duration = Duration::from_millis(100);

/// The trace lines for an exchange, which is one request and its response, or a notification from a
/// server. There is usually one line. If the proxy delayed the request, there is one for when it
/// was sent and one for when it arrived. If `names_server` is true, the lines have the server's
/// number.
pub(crate) fn of_exchange(
    recorder: &Recorder,
    actor: Actor,
    exchange: &Exchange,
    names_server: bool,
) -> Vec<TraceLine> {
    let time = |at: Instant| recorder.history.time(at);
    // A line for this exchange. `note` says how it was disturbed.
    let line = |at: Instant, response: Option<&String>, note: Option<String>| {
        let (kind, text) = match &exchange.request {
            Some(request) if request.purpose == Purpose::Keepalive => {
                (LineKind::Keepalive, &*request.text)
            }
            Some(request) => (LineKind::Request, &*request.text),
            None => (LineKind::Request, "(notification)"),
        };
        let mut line = TraceLine::new(time(at), actor.to_string(), kind, text.into());
        line.server = names_server.then_some(exchange.server);
        (line.response, line.disturbed) = (response.cloned(), note);
        line
    };

    // The length of a delay as text, if it is worth showing. That is so only for A, the client
    // under test, and only if the delay was noticeable or a fault ended during it.
    let delay = |from: Instant, to: Instant| {
        let mut heals = recorder.faults.iter().filter_map(|fault| fault.ended);
        let is_delayed = heals.any(|at| (from..=to).contains(&at)) || to - from > NOTICEABLE;
        (actor == Actor::A && is_delayed).then(|| span(time(to) - time(from)))
    };

    let forwarded = match (exchange.forwarded, &exchange.request) {
        (Some(forwarded), _) => forwarded,
        // A notification has no request to forward.
        (None, None) => exchange.seen,
        (None, Some(_)) => return vec![line(exchange.seen, None, Some("never arrived".into()))],
    };

    let response_note = match (exchange.responded, exchange.delivered) {
        _ if exchange.is_refused => Some("injected error".into()),
        (Some(_), None) => Some("response lost".into()),
        (Some(responded), Some(delivered)) => {
            delay(responded, delivered).map(|held| format!("response delayed {held}"))
        }
        (None, _) => None,
    };
    let request_delay = delay(exchange.seen, forwarded);

    // The note on the second line of a delayed request begins with "arrives late". A retry can come
    // between the two lines, and would otherwise look the same.
    let response_note = response_note.map(|note| {
        if request_delay.is_some() && !exchange.is_refused {
            format!("arrives late, {note}")
        } else {
            note
        }
    });
    // The only note that a server's delivered response can have is that it was delayed.
    let is_response_delayed =
        !exchange.is_refused && exchange.delivered.is_some() && response_note.is_some();

    let mut lines = Vec::new();
    if let Some(held) = request_delay {
        let mut sent = line(exchange.seen, None, Some(format!("delayed {held}")));
        sent.effect = Some(Effect::Delays);
        lines.push(sent);
    }
    let mut arrived = line(forwarded, exchange.response.as_ref(), response_note);
    if is_response_delayed {
        arrived.effect = Some(Effect::Delays);
    }
    lines.push(arrived);
    lines
}

/// Formats a duration, as in "250 ms" or "1.5 s".
pub(crate) fn span(nanos: i64) -> String {
    match nanos / 1_000_000 {
        ms @ ..1000 => format!("{ms} ms"),
        ms => format!("{:.1} s", ms as f64 / 1e3),
    }
}

/// What the trace calls the lock of this event.
pub(crate) fn lock(event: &Event) -> &'static str {
    match &event.key {
        Some(name) if name.contains(OTHER) => "the other lock",
        _ => "the lock",
    }
}

/// The result of an operation, as a sentence whose subject is the client.
pub(crate) fn result(event: &Event, body: &Body) -> (LineKind, String) {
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
