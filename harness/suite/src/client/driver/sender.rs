//! Decides which client to name on a line of a case's trace (`trace.jsonl`), when two clients, such
//! as A and A2, share a worker process.
//!
//! The proxy and the worker's events identify only the process. A line names the second client if
//! only that client was in a call or held a lock at the time, and otherwise names the first.

use std::collections::BTreeSet;

use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Process};
use fencepost_reports::suite::{LineKind, TraceLine};

use crate::lock::Actor;

/// For each client, by its index in `Actor::ALL`, whether it is in a call or holds a lock.
type Active = [bool; Actor::ALL.len()];

/// Names the second client of a process on each line at whose time only that client was active.
pub(super) fn name_second_clients(lines: &mut [TraceLine], events: &[Event]) {
    let timeline = timeline(events);
    let is_of_process = |line: &&mut TraceLine| {
        matches!(
            line.kind,
            LineKind::Request | LineKind::Renewal | LineKind::Claim
        )
    };

    for line in lines.iter_mut().filter(is_of_process) {
        let earlier = &timeline[..timeline.partition_point(|(time, _)| *time <= line.time)];
        let Some((_, active)) = earlier.last() else {
            continue;
        };

        // `Actor::ALL` lists the two clients of each process next to each other.
        for [first, second] in Actor::ALL.as_chunks::<2>().0 {
            let is_alone = active[second.slot()] && !active[first.slot()];
            if is_alone && line.actor == first.to_string() {
                line.actor = second.to_string();
            }
        }
    }
}

/// The clients that are in a call or hold a lock, after each event of a client.
fn timeline(events: &[Event]) -> Vec<(i64, Active)> {
    let mut held: [BTreeSet<_>; Actor::ALL.len()] = Default::default();
    let mut active = Active::default();
    let mut timeline = Vec::new();

    for event in events {
        let Process::Client(process) = event.process else {
            continue;
        };

        let client = Actor::of_process(process).slot();
        if let Body::Granted(_) = Body::decode(event) {
            held[client].insert(&event.key);
        } else if F::Release.is(&event.f) {
            held[client].remove(&event.key);
        }

        active[client] = event.kind == EventType::Invoke || !held[client].is_empty();
        timeline.push((event.time, active));
    }
    timeline
}
