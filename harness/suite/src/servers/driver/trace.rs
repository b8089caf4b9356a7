//! Builds the `trace.jsonl` of a server case. It has a line for each lock operation, with the
//! server that answered it and the leader at that time. It also has what happened to the servers,
//! and what they logged.

use std::collections::HashMap;
use std::time::Instant;

use fencepost_history::body::{Body, worker_named};
use fencepost_history::{Event, EventType, F, Process};
use fencepost_proxy::Exchange;
use fencepost_reports::suite::{LineKind, TraceLine};

use super::shared::SharedCase;
use crate::lock::Actor;
use crate::workers::recorder::Recorder;
use crate::workers::trace::{of_exchange, result};

/// The most log lines of one server that a trace keeps.
const LOG_LINES: usize = 5000;
const LOG_WIDTH: usize = 400;
/// The most requests of one worker that a trace keeps.
const REQUESTS: usize = 1000;

/// A worker, and a lock that it was granted.
type Holding = (usize, Option<std::sync::Arc<str>>);

pub(super) fn lines(recorder: &Recorder, shared: &SharedCase) -> Vec<TraceLine> {
    let mut lines = of_clients(recorder, shared);
    lines.extend(of_requests(recorder, shared));

    for point in &recorder.evidence.crash_points {
        let server = shared.named(&[point.server]);
        let text = if point.was_missed {
            format!("{server} ends the phase without reaching its crash point")
        } else {
            format!(
                "{server} reaches the crash point before `{}`",
                point.operation
            )
        };
        let mut line = TraceLine::new(point.time, String::new(), LineKind::Server, text);
        line.server = Some(point.server);
        lines.push(line);
    }

    for (at, nodes, text) in &shared.faults.lock().events {
        let verb = if nodes.len() == 1 { "is" } else { "are" };
        let text = format!("{} {verb} {text}", shared.named(nodes));
        let time = recorder.history.time(*at);
        let mut line = TraceLine::new(time, String::new(), LineKind::Server, text);
        line.server = nodes.first().copied().filter(|_| nodes.len() == 1);
        lines.push(line);
    }

    for node in 0..shared.servers.nodes {
        for (path, growth) in shared.env.logs.of(node) {
            let log = std::fs::read(path).unwrap_or_default();
            let all = of_log(recorder, node, &log, &growth);
            lines.extend(all.into_iter().rev().take(LOG_LINES).rev());
        }
    }

    lines.sort_by_key(|line| line.time);
    lines
}

/// The last requests of each worker, with their responses.
fn of_requests(recorder: &Recorder, shared: &SharedCase) -> Vec<TraceLine> {
    let mut lines = Vec::new();
    for actor in (0..shared.roles.workers()).map(|worker| Actor::numbered(worker, 0)) {
        let Some(process) = recorder.process(actor) else {
            continue;
        };

        let capture = process.proxy().capture();
        let skipped = capture.exchanges.len().saturating_sub(REQUESTS);
        if skipped > 0 {
            let text = format!(
                "{} requests are not in this trace",
                skipped + capture.omitted
            );
            lines.push(TraceLine::new(0, actor.to_string(), LineKind::Event, text));
        }

        for exchange in &capture.exchanges[skipped..] {
            for mut line in of_exchange(recorder, actor, exchange, false) {
                line.server = shared.cluster.node_of(exchange.server);
                lines.push(line);
            }
        }
    }
    lines
}

/// A line for each lock that a worker had been granted when it was killed at `time`.
fn of_death(
    recorder: &Recorder,
    worker: usize,
    time: i64,
    held: &HashMap<Holding, Actor>,
) -> Vec<TraceLine> {
    let own = held.iter().filter(|((holder, _), _)| *holder == worker);
    let text = if recorder.failure.is_some() {
        "exits"
    } else {
        "is killed"
    };

    let line = |((_, key), actor): (&Holding, &Actor)| {
        let mut line = TraceLine::new(time, actor.to_string(), LineKind::Event, text.into());
        line.lock = key.as_deref().map(Into::into);
        line
    };
    own.map(line).collect()
}

/// Turns a server's log into trace lines, each dated when the log was first seen to contain it.
/// What the server wrote before the case is left out.
fn of_log(
    recorder: &Recorder,
    node: usize,
    log: &[u8],
    sizes: &[(Instant, u64)],
) -> Vec<TraceLine> {
    let mut lines = Vec::new();
    let mut end = 0;
    for bytes in log.split_inclusive(|byte| *byte == b'\n') {
        end += bytes.len() as u64;
        let seen = sizes.partition_point(|(_, size)| *size < end);
        if let Some((at, _)) = sizes.get(seen).filter(|_| seen > 0) {
            let text = String::from_utf8_lossy(bytes);
            let text = fencepost_secrets::passwords::mask(text.trim_end())
                .chars()
                .take(LOG_WIDTH)
                .collect();
            let time = recorder.history.time(*at);
            let mut line = TraceLine::new(time, String::new(), LineKind::Log, text);
            line.server = Some(node);
            lines.push(line);
        }
    }
    lines
}

/// A line for each result of a client's call, and for each renewal, loss or death of a holder.
fn of_clients(recorder: &Recorder, shared: &SharedCase) -> Vec<TraceLine> {
    let mut lines = Vec::new();
    let mut leader = None;
    let mut invoked = HashMap::new();
    let mut holders = HashMap::new();
    let mut connections = HashMap::new();

    for event in &recorder.history.events {
        let body = Body::decode(event);
        let (actor, kind, text, began) = match (&event.process, &body) {
            (_, Body::Leader { node }) => {
                leader = node
                    .as_ref()
                    .and_then(|id| id.strip_prefix("node:")?.parse().ok());
                continue;
            }
            (Process::Client(process), Body::Call(_)) => {
                invoked.insert(*process, event.time);
                continue;
            }
            (Process::Client(process), _) => {
                let actor = recorder.actor_of(*process);
                let (kind, mut text) = result(event, &body);
                if let Body::Granted(granted) = &body {
                    holders.insert((actor.worker(), event.key.clone()), actor);
                    let seconds = granted.ttl_ms.flatten().unwrap_or_default() / 1e3;
                    if seconds > 2.0 * shared.lock.lease.as_secs_f64() {
                        text += &format!(", for {seconds:.0} s");
                    }
                }
                if F::Write.is(&event.f) && event.kind == EventType::Ok {
                    text = "writes to the store".into();
                }

                let began = invoked.remove(process).filter(|_| !F::Write.is(&event.f));
                (actor, kind, text, began)
            }
            (Process::Named(name), _) => {
                let worker = worker_named(name).map(|worker| worker as usize);
                if let Some(worker) = worker.filter(|_| F::Exit.is(&event.f)) {
                    lines.extend(of_death(recorder, worker, event.time, &holders));
                }

                let holder = worker.and_then(|worker| holders.get(&(worker, event.key.clone())));
                match holder.zip(of_holder(&body)) {
                    Some((actor, (kind, text, began))) => (*actor, kind, text, began),
                    None => continue,
                }
            }
        };

        let mut line = TraceLine::new(event.time, actor.to_string(), kind, text);
        line.lock = event.key.as_deref().map(Into::into);
        line.invoked = began;
        line.leader = leader;
        line.server = began.and_then(|began| {
            let pinned = shared.roles.node_of(actor.worker());
            pinned.or_else(|| responder(recorder, shared, actor, (began, event), &mut connections))
        });
        lines.push(line);
    }
    lines
}

/// The kind and text of the trace line for a renewal or a loss, and a renewal's earliest start.
fn of_holder(body: &Body) -> Option<(LineKind, String, Option<i64>)> {
    match body {
        Body::OwnRenewal { ok, after, .. } => {
            let text = if *ok == Some(true) {
                "renews its lease"
            } else {
                "fails to renew its lease"
            };
            Some((
                LineKind::Renewal,
                text.into(),
                after.map(|stamp| stamp.time),
            ))
        }
        Body::Lost { reason, .. } => {
            let text = format!(
                "gives up the lock ({})",
                reason.as_deref().unwrap_or_default()
            );
            Some((LineKind::Event, text, None))
        }
        _ => None,
    }
}

/// The node that last responded during an operation, if the proxy's record shows which. The
/// clients of a worker share its proxy, so a request counts if it names the lock, or else if it
/// uses the connection on which this client last named a lock.
fn responder(
    recorder: &Recorder,
    shared: &SharedCase,
    actor: Actor,
    (began, event): (i64, &Event),
    connections: &mut HashMap<Actor, u64>,
) -> Option<usize> {
    let capture = recorder.process(actor)?.proxy().capture();
    let position = |time: i64| {
        capture
            .exchanges
            .partition_point(|e| recorder.history.time(e.seen) < time)
    };
    let is_answered = |e: &&Exchange| {
        e.responded
            .is_some_and(|at| recorder.history.time(at) <= event.time)
    };
    let during = capture
        .exchanges
        .get(position(began)..position(event.time))?;
    let mut answered = during.iter().rev().filter(is_answered);

    let key = event.key.as_deref()?;
    let names_lock = |e: &&Exchange| e.request.as_ref().is_some_and(|r| r.text.contains(key));
    let is_on_own = |e: &&Exchange| connections.get(&actor) == Some(&e.connection);
    let exchange = answered
        .clone()
        .find(names_lock)
        .or_else(|| answered.find(is_on_own))?;

    connections.insert(actor, exchange.connection);
    shared
        .cluster
        .node_of(exchange.server)
        .filter(|_| !shared.servers.is_quorum)
}
