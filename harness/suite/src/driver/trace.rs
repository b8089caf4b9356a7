//! Builds a case's `trace.jsonl`, the timeline that a report shows for a failure. It merges the
//! network requests that the proxies saw with the lock calls and faults in the case's history.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fencepost_history::body::{Action, Body, Claim, FaultStatus, worker_named};
use fencepost_history::{Event, EventType, F, Process, Refusal, names};
use fencepost_proxy::{Exchange, Purpose, Scope};
use fencepost_reports::suite::{Effect, LineKind, TraceLine};
use fencepost_testbed::worker::source;

use super::core::{Driver, OTHER};
use super::sender::name_second_clients;
use crate::cases::{Actor, Operation};

/// The maximum number of requests per process in a trace. The history is never truncated.
const MAX_REQUESTS: usize = 5000;

/// A request or response that the proxy held for longer than this is shown as delayed.
const NOTICEABLE: Duration = Duration::from_millis(100);

impl Driver {
    pub(crate) fn trace(&self) -> Vec<TraceLine> {
        lines(self, &self.state.events)
    }
}

fn lines(driver: &Driver, events: &[Event]) -> Vec<TraceLine> {
    let mut lines = of_history(events);
    for (actor, hang) in &driver.hangs {
        let is_result =
            |line: &&mut TraceLine| line.invoked.is_some() && line.actor == actor.to_string();
        if let Some(overdue) = lines.iter_mut().rfind(is_result) {
            overdue.hang = Some(hang.clone());
        }
    }
    source::resolve(
        lines
            .iter_mut()
            .filter_map(|line| Some(&mut line.hang.as_mut()?.source)),
    );
    lines.extend(stale_claims(events));
    lines.extend(driver.extra_lines.iter().cloned());
    let current = [Actor::A, Actor::B, Actor::C, Actor::D].into_iter();
    let current = current.filter_map(|actor| Some((actor, driver.process(actor)?)));
    let predecessors = driver.predecessors.iter().map(|worker| (Actor::A, worker));
    let running = driver.running.as_ref();
    let is_about_handshake = running.is_some_and(|r| r.operation == Operation::Connect);
    for (actor, worker) in current.chain(predecessors) {
        let is_private = worker.is_private();
        let capture = worker.proxy().capture();
        // A rival's process may serve other cases too. Then only requests that name the lock count.
        let concerns_case = |exchange: &&Exchange| match &exchange.request {
            _ if driver.state.time(exchange.seen) == 0 => false,
            _ if is_of_other_case(exchange, &driver.prefix) => false,
            Some(request) if driver.trace_from > 0 && request.text.contains(Scope::WARM_UP) => {
                false
            }
            Some(request) if request.purpose == Purpose::Handshake => {
                is_about_handshake && actor == Actor::A
            }
            _ if actor == Actor::A || is_private => true,
            Some(request) => request.text.contains(&*driver.prefix),
            None => false,
        };
        let mut exchanges: Vec<&Exchange> =
            capture.exchanges.iter().filter(concerns_case).collect();
        let excess = exchanges.len().saturating_sub(MAX_REQUESTS);
        if excess > 0 {
            // The requests before a busy loop show its cause.
            exchanges.drain(MAX_REQUESTS / 2..MAX_REQUESTS / 2 + excess);
        }
        let omitted = capture.omitted + excess;
        let numbered = worker.proxy().addresses().len() > 1;
        for exchange in exchanges {
            lines.extend(of_exchange(driver, actor, exchange, numbered));
        }
        if omitted > 0 {
            let text = format!("{omitted} requests are not in this trace");
            lines.push(TraceLine::new(
                driver.trace_from,
                actor.to_string(),
                LineKind::Event,
                text,
            ));
        }
    }
    lines.retain(|line| line.time >= driver.trace_from);
    lines.sort_by_key(|line| line.time);
    name_second_clients(&mut lines, events);
    lines
}

/// Whether this is a notification about another case's lock. A reused process may still be
/// subscribed to it.
fn is_of_other_case(exchange: &Exchange, case: &str) -> bool {
    let test = case.split('-').next().unwrap_or(case);
    let text = exchange.response.as_deref().unwrap_or_default();
    exchange.request.is_none() && text.contains(test) && !text.contains(case)
}

/// The trace line for one request and its response, and a second line if the proxy delayed it.
pub(super) fn of_exchange(
    driver: &Driver,
    actor: Actor,
    exchange: &Exchange,
    numbered: bool,
) -> Vec<TraceLine> {
    let time = |at: Instant| driver.state.time(at);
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
        let mut heals = driver.faults.iter().filter_map(|fault| fault.ended);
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

fn of_history(events: &[Event]) -> Vec<TraceLine> {
    let mut invoked: HashMap<u64, i64> = HashMap::new();
    let (mut lines, mut owners) = (Vec::new(), Vec::new());
    for event in events {
        let line = |actor: Actor, kind, text: String| {
            TraceLine::new(event.time, actor.to_string(), kind, text)
        };
        let of_worker = |name: &str| Actor::ALL.get(2 * name.parse::<usize>().ok()?).copied();
        match (&event.process, Body::decode(event)) {
            (Process::Client(process), Body::Call(_)) => drop(invoked.insert(*process, event.time)),
            (Process::Client(process), body) => {
                if let Body::Granted(granted) = &body {
                    let actor = Actor::of_process(*process);
                    owners.push((actor, &event.key, granted.owner.clone()));
                }
                let (kind, text) = result(event, &body);
                let mut line = line(Actor::of_process(*process), kind, text);
                line.invoked = invoked.remove(process);
                line.is_error = is_error(event);
                lines.push(line);
            }
            (_, Body::Fault(fault)) => {
                let Some((text, effect)) = of_fault(&fault.fault, fault.action, fault.status)
                else {
                    continue;
                };
                let target = fault
                    .targets
                    .first()
                    .and_then(|t| of_worker(t.strip_prefix("worker:")?));
                let mut line = line(target.unwrap_or(Actor::A), LineKind::Event, text.into());
                line.effect = effect;
                lines.push(line);
            }
            (Process::Named(name), body) => {
                let worker = worker_named(name).and_then(|n| Actor::ALL.get(2 * n as usize));
                let Some(mut actor) = worker.copied() else {
                    continue;
                };
                // Two clients can share the worker that reports a loss.
                if let Body::Lost { grant, .. } = &body {
                    let mut own = owners.iter().filter(|(a, ..)| a.worker() == actor.worker());
                    let lost =
                        own.rfind(|(_, key, owner)| **key == event.key && *owner == grant.owner);
                    actor = lost.map_or(actor, |(holder, ..)| *holder);
                }
                let (kind, text) = match body {
                    Body::Lost { reason, .. } => (
                        LineKind::Event,
                        format!("gives up {} ({})", lock(event), reason.unwrap_or_default()),
                    ),
                    Body::OwnRenewal { ok: Some(true), .. } => {
                        (LineKind::Renewal, "renews its lease".into())
                    }
                    Body::OwnRenewal { .. } => {
                        (LineKind::Renewal, "fails to renew its lease".into())
                    }
                    _ => continue,
                };
                lines.push(line(actor, kind, text));
            }
        }
    }
    lines
}

/// The sentence for an event of a fault, if the trace shows that event.
fn of_fault(
    name: &str,
    action: Action,
    status: Option<FaultStatus>,
) -> Option<(&'static str, Option<Effect>)> {
    if (action, status) == (Action::Heal, Some(FaultStatus::Started)) {
        return match name {
            "pause" => Some(("is resumed", Some(Effect::Resumes))),
            "kill" => Some(("starts again", Some(Effect::Resumes))),
            _ if name.strip_prefix(names::PROXY) == Some("outage") => {
                Some(("can reach the servers again", None))
            }
            _ => None,
        };
    }
    status.filter(|status| *status == FaultStatus::Installed)?;
    Some(match name {
        "pause" => ("is paused", Some(Effect::Stops)),
        "kill" => ("is killed", Some(Effect::Stops)),
        "restart" => ("loses its servers, which restart", None),
        names::WALL_CLOCK => ("has its wall clock skewed", None),
        _ => match name.strip_prefix(names::PROXY)? {
            "outage" => ("cannot reach any server", None),
            "minority" => ("can reach only a minority of the servers", None),
            "majority" => ("can reach only a bare majority of the servers", None),
            _ => return None,
        },
    })
}

/// A line for each claim of a lock that has since been granted to another worker.
fn stale_claims(events: &[Event]) -> Vec<TraceLine> {
    let (mut lines, mut holders) = (Vec::new(), HashMap::new());
    for event in events {
        match (&event.process, Body::decode(event)) {
            (Process::Client(process), Body::Granted(_)) => {
                holders.insert(event.key.clone(), Actor::of_process(*process).worker());
            }
            (Process::Named(name), Body::Claims { grants, .. }) => {
                let worker = worker_named(name).unwrap_or_default() as usize;
                let is_stale =
                    |claim: &Claim| holders.get(&claim.key).is_some_and(|last| *last != worker);
                let actor = Actor::ALL
                    .get(2 * worker)
                    .filter(|_| grants.iter().any(is_stale));
                let text = "still claims to hold the lock";
                lines.extend(actor.map(|a| {
                    TraceLine::new(event.time, a.to_string(), LineKind::Claim, text.into())
                }));
            }
            _ => {}
        }
    }
    lines
}

/// Whether a call has returned an error. A refusal, a hang and the end of a process are none.
fn is_error(event: &Event) -> bool {
    event.error.as_deref().is_some_and(|error| {
        let has_returned = !names::worker_gone(Some(error)) && !error.starts_with(names::OVERDUE);
        has_returned && !event.says(Refusal::Busy)
    })
}

fn lock(event: &Event) -> &'static str {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_cases_notification_is_left_out() {
        let notification = |text: &str| Exchange {
            server: 0,
            connection: 0,
            is_refused: false,
            request: None,
            seen: Instant::now(),
            forwarded: None,
            response: Some(text.into()),
            responded: None,
            delivered: None,
        };

        let case = "fp0d3ec5bc-0002";
        assert!(is_of_other_case(&notification("del fp0d3ec5bc-0001"), case));
        assert!(!is_of_other_case(
            &notification("del fp0d3ec5bc-0002"),
            case
        ));
        assert!(!is_of_other_case(&notification("session expired"), case));
    }
}
