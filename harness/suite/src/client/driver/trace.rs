//! Builds a case's `trace.jsonl`, the timeline that a report shows for a failure. It merges the
//! network requests that the proxies saw with the lock calls and faults in the case's history.
//!
//! A is the client under test. An *exchange* is a request with its response, or a notification from
//! a server. A worker *claims* a lock when it reports that it still holds it.

use std::collections::HashMap;

use fencepost_history::body::{Action, Body, Claim, FaultStatus, worker_named};
use fencepost_history::stamp::millis;
use fencepost_history::{Event, F, Process, Refusal, names};
use fencepost_proxy::{Exchange, Purpose, Scope};
use fencepost_reports::suite::{Effect, LineKind, TraceLine};
use fencepost_testbed::worker::source;

use super::case::ClientCase;
use super::sender::name_second_clients;
use crate::lock::{Actor, Operation};
use crate::workers::trace::{lock, of_exchange, result, span};

/// The maximum number of requests per process in a trace. The history is never truncated.
const MAX_REQUESTS: usize = 5000;

/// All lines of the case's trace, in the order of their times.
pub(crate) fn lines(case: &ClientCase) -> Vec<TraceLine> {
    let events = &case.recorder.history.events;
    let mut lines = of_history(events);

    // A hang belongs to the last result of its client, which is that of the overdue call.
    for (actor, hang) in &case.seen.hangs {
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
    lines.extend(shortened_leases(events));
    lines.extend(case.seen.extra_lines.iter().cloned());

    // Add the requests of every process, including those that A had before a restart.
    let current = [Actor::A, Actor::B, Actor::C, Actor::D].into_iter();
    let current = current.filter_map(|actor| Some((actor, case.recorder.process(actor)?)));
    let predecessors = case
        .victim
        .predecessors
        .iter()
        .map(|worker| (Actor::A, worker));
    let running = case.running.as_ref();
    let is_about_handshake = running.is_some_and(|running| running.operation == Operation::Connect);

    for (actor, worker) in current.chain(predecessors) {
        let is_private = worker.is_private();
        let capture = worker.proxy().capture();

        // The first matching rule decides. Left out are exchanges from before the case,
        // notifications for other cases, a successful warm-up, and handshakes unless the case is
        // about A's. A rival's process may serve other cases too, and then only requests that name
        // the lock count.
        let concerns_case = |exchange: &&Exchange| match &exchange.request {
            _ if case.recorder.history.time(exchange.seen) == 0 => false,
            _ if is_of_other_case(exchange, &case.recorder.prefix) => false,
            Some(request) if case.seen.trace_from > 0 && request.text.contains(Scope::WARM_UP) => {
                false
            }
            Some(request) if request.purpose == Purpose::Handshake => {
                is_about_handshake && actor == Actor::A
            }
            _ if actor == Actor::A || is_private => true,
            Some(request) => request.text.contains(&*case.recorder.prefix),
            None => false,
        };
        let mut exchanges: Vec<&Exchange> =
            capture.exchanges.iter().filter(concerns_case).collect();

        let excess = exchanges.len().saturating_sub(MAX_REQUESTS);
        if excess > 0 {
            // The middle is dropped, because the requests before a busy loop show its cause.
            exchanges.drain(MAX_REQUESTS / 2..MAX_REQUESTS / 2 + excess);
        }
        let omitted = capture.omitted + excess;

        let numbered = worker.proxy().addresses().len() > 1;
        for exchange in exchanges {
            lines.extend(of_exchange(&case.recorder, actor, exchange, numbered));
        }
        if omitted > 0 {
            let text = format!("{omitted} requests are not in this trace");
            lines.push(TraceLine::new(
                case.seen.trace_from,
                actor.to_string(),
                LineKind::Event,
                text,
            ));
        }
    }

    lines.retain(|line| line.time >= case.seen.trace_from);
    lines.sort_by_key(|line| line.time);
    name_second_clients(&mut lines, events);
    lines
}

/// The first client of the worker process with this number: A for 0, B for 1, and so on.
/// `Actor::ALL` lists two clients for each process, such as A and A2.
fn first_client(worker: usize) -> Option<Actor> {
    Actor::ALL.get(2 * worker).copied()
}

/// Whether this is a notification about another case's lock. A reused process may still be
/// subscribed to it.
fn is_of_other_case(exchange: &Exchange, case: &str) -> bool {
    let test = case.split('-').next().unwrap_or(case);
    let text = exchange.response.as_deref().unwrap_or_default();
    exchange.request.is_none() && text.contains(test) && !text.contains(case)
}

/// The lines for the results of calls, for faults, and for the renewals and losses that workers
/// report.
fn of_history(events: &[Event]) -> Vec<TraceLine> {
    let mut invoked: HashMap<u64, i64> = HashMap::new();
    let mut lines = Vec::new();
    // The client, the lock and the owner id of each grant so far.
    let mut owners = Vec::new();

    for event in events {
        let line = |actor: Actor, kind, text: String| {
            TraceLine::new(event.time, actor.to_string(), kind, text)
        };
        let of_worker = |name: &str| first_client(name.parse::<usize>().ok()?);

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
                    .and_then(|target| of_worker(target.strip_prefix("worker:")?));
                let mut line = line(target.unwrap_or(Actor::A), LineKind::Event, text.into());
                line.effect = effect;
                lines.push(line);
            }
            (Process::Named(name), body) => {
                let worker = worker_named(name).and_then(|number| first_client(number as usize));
                let Some(mut actor) = worker else {
                    continue;
                };

                // Two clients can share the worker that reports a loss.
                if let Body::Lost { grant, .. } = &body {
                    let mut own = owners
                        .iter()
                        .filter(|(holder, ..)| holder.worker() == actor.worker());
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
        names::AGED_CLIENT => ("sees a day pass on its clocks", None),
        names::NEXT_DAY => ("returns a day later by the servers' clocks", None),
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
    let mut lines = Vec::new();
    // For each lock, the worker that was granted it last.
    let mut holders = HashMap::new();

    for event in events {
        match (&event.process, Body::decode(event)) {
            (Process::Client(process), Body::Granted(_)) => {
                holders.insert(event.key.clone(), Actor::of_process(*process).worker());
            }
            (Process::Named(name), Body::Claims { grants, .. }) => {
                let worker = worker_named(name).unwrap_or_default() as usize;
                let is_stale =
                    |claim: &Claim| holders.get(&claim.key).is_some_and(|last| *last != worker);
                let actor = first_client(worker).filter(|_| grants.iter().any(is_stale));

                let text = "still claims to hold the lock";
                lines.extend(actor.map(|actor| {
                    TraceLine::new(event.time, actor.to_string(), LineKind::Claim, text.into())
                }));
            }
            _ => {}
        }
    }
    lines
}

/// A line for each hold with a long lease whose lock is granted again, for a shorter one, before
/// that lease has ended. The requests alone do not show how much time has passed.
fn shortened_leases(events: &[Event]) -> Vec<TraceLine> {
    let mut lines = Vec::new();
    // For each lock, the client, the time and the lease of its last grant, until that is released.
    let mut holds: HashMap<&_, (Actor, i64, i64)> = HashMap::new();

    for event in events {
        let Process::Client(process) = event.process else {
            continue;
        };
        let actor = Actor::of_process(process);
        if F::Release.is(&event.f) {
            holds.retain(|key, (holder, ..)| (*key, *holder) != (&event.key, actor));
        }
        let Body::Granted(granted) = Body::decode(event) else {
            continue;
        };

        let lease = millis(granted.ttl_ms.flatten().unwrap_or_default() as u64);
        if let Some((holder, since, own)) = holds.insert(&event.key, (actor, event.time, lease))
            && (lease + 1..own).contains(&(event.time - since))
        {
            let (used, own) = (span(event.time - since), span(own));
            let text = format!("has held the lock for only {used} of its lease of {own}");
            lines.push(TraceLine::new(
                event.time - 1,
                holder.to_string(),
                LineKind::Event,
                text,
            ));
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

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn another_cases_notification_is_left_out() {
        let notification = |text: &str| Exchange {
            server: 0,
            connection: 0,
            is_refused: false,
            is_background: false,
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
