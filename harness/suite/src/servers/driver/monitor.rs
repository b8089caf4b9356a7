//! Watches the servers of a case. It records each change of the leader and each crash in the
//! history, and notes when each server's log grew, because log lines have no common time format.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::FaultKind;
use fencepost_nemesis::env::Restart;
use fencepost_nemesis::{Env, ProcId};
use fencepost_testbed::record::events;
use tokio::time::{sleep, timeout};

use super::shared::{SharedCase, Unreliable};
use crate::workers::now;
use crate::workers::overload::Waits;

const INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two queries for the leader, unless an action is waiting for a leader.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two readings of the kernel's counters.
const WAITS_INTERVAL: Duration = Duration::from_secs(2);
/// How long the service may take to name its leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn start(case: &Arc<SharedCase>) {
    let shared = case.clone();
    case.spawn(async move { shared.clients.record_reports().await });
    case.spawn(watch_for_exits(case.clone()));
    case.spawn(measure_waits(case.clone()));
    if case.servers.has_leader {
        case.spawn(watch_leader(case.clone()));
    }
}

/// Records the first crash of a server, which ends the case.
async fn watch_for_exits(case: Arc<SharedCase>) {
    loop {
        case.env.logs.measure();
        for node in case.env.dead_nodes() {
            if case.faults.lock().is_unreliable(node) {
                record_stop(&case, node);
                continue;
            }

            let ended = case.env.exit_of(node, now()).await;
            case.clients.record(events::node_exit(&ended));
            let _ = (case.crash).set(format!("server {node} exited ({})", ended.how));
            return;
        }
        sleep(INTERVAL).await;
    }
}

async fn watch_leader(case: Arc<SharedCase>) {
    loop {
        let asked = now();
        find_leader(&case).await;
        sleep(LEADER_INTERVAL.max(asked.elapsed())).await;
    }
}

/// Records how long the servers wait for a processor or a disk.
async fn measure_waits(case: Arc<SharedCase>) {
    loop {
        let nodes = case.env.nodes.iter();
        let waits = Waits::of(nodes.filter_map(|node| node.pid()).collect()).with_disk();
        {
            let mut recorder = case.clients.recorder();
            let time = recorder.time();
            recorder.meter.add_waits(waits, time);
        }
        sleep(WAITS_INTERVAL).await;
    }
}

/// Whether `node` has logged the receipt of a snapshot after the time `since`.
pub(super) fn has_received_snapshot(case: &SharedCase, node: usize, since: Instant) -> bool {
    let Some(message) = &case.servers.snapshot_message else {
        return false;
    };
    let logs = case.env.logs.since(node, since);
    logs.iter().any(|log| log.contains(message))
}

/// Asks the healthy replicas which of them leads, and records a change.
pub(super) async fn find_leader(case: &SharedCase) -> Option<usize> {
    let hint = case.env.leader_hint().filter(|_| case.servers.has_leader)?;
    let healthy = case.healthy_replicas();
    let ids: Vec<ProcId> = healthy.iter().map(|n| ProcId::Node(*n as u32)).collect();
    let answer = timeout(LEADER_TIMEOUT, hint.leader_among(&ids)).await;
    let Ok(Some(id @ ProcId::Node(node))) = answer else {
        return None;
    };

    // A fault may have begun while the servers were asked.
    if case.healthy_replicas() != healthy {
        return None;
    }

    let previous = case.faults.lock().leader.replace(node as usize);
    if previous != Some(node as usize) {
        case.announce(&[node as usize], "seen to lead");
        let event = events::leader(Some(id.to_string().into()));
        case.clients.record(event);
    }
    Some(node as usize)
}

/// Waits until a healthy replica leads.
pub(super) async fn await_leader(case: &SharedCase, within: Duration) -> Option<usize> {
    let ask = async {
        loop {
            match find_leader(case).await {
                Some(leader) => return leader,
                None => sleep(INTERVAL).await,
            }
        }
    };
    timeout(within, ask).await.ok()
}

/// Records that the unreliable server has stopped by itself. The history gets a brief fault instead
/// of a crash, because the stop is allowed and can delay the clients as a kill does.
fn record_stop(case: &SharedCase, node: usize) {
    let id = ProcId::Node(node as u32);
    case.env.expect_exit(id);
    take_out_for_good(case, node);
    case.announce(&[node], "seen to have stopped by itself");

    (case.clients.recorder()).record_past_fault("kill", FaultKind::Kill, id);
}

/// Makes the case treat the unreliable server as down, unless a try starts it again.
pub(super) fn take_out_for_good(case: &SharedCase, node: usize) {
    case.faults.lock().unreliable = Some(Unreliable {
        node,
        has_stopped: true,
    });
}
