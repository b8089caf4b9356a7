//! Measures a healthy service before its cases: through which servers a client is served, and how
//! long a failover takes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::clients::Attempt;
use super::roles::Lease;
use super::shared::SharedCase;
use super::{faults, monitor, recovery};
use crate::lock::SLACK;
use crate::servers::cases::{Role, Routing, ServerFault, ServerStep};
use crate::workers::proof::Stop;

/// If a service has not replaced a server after this long, the test assumes that it never does.
const LONGEST_FAILOVER: Duration = Duration::from_secs(40);
/// A failover has ended when this many locks are served. If a service spreads its locks over three
/// servers, one of these locks almost certainly belonged to the lost server.
const SAMPLED_LOCKS: usize = 12;

pub(super) async fn calibrate(case: &Arc<SharedCase>) -> Result<(Routing, Option<Duration>), Stop> {
    if case.servers.has_leader {
        monitor::await_leader(case, LONGEST_FAILOVER).await;
    }

    let routing = measure_routing(case).await;
    *case.routing.lock() = routing;
    Ok((routing, measure_failover(case).await?))
}

/// Tries new locks until each is served. One client tries them all, so that the time of
/// finding a healthy server counts only once.
async fn await_many_locks(case: &SharedCase) {
    let worker = case.served_workers()[0];
    for _ in 0..SAMPLED_LOCKS {
        let key = case.new_key("released");
        loop {
            match case.try_lock(worker, &key, Lease::Ordinary).await {
                Attempt::Granted(held) => {
                    case.clients.release(&held).await;
                    break;
                }
                Attempt::Refused => break,
                Attempt::Failed | Attempt::Skipped => sleep(SLACK / 10).await,
            }
        }
    }
}

async fn measure_routing(case: &Arc<SharedCase>) -> Routing {
    let patience = 3 * SLACK + 10 * case.lock.latency;
    let is_served = async |(node, worker): &(usize, usize)| {
        let granted = recovery::await_grant(case, &[*worker], Lease::Ordinary, patience).await;
        granted.ok().map(|_| *node)
    };
    let served: Vec<Option<usize>> = join_all(case.roles.pinned.iter().map(is_served)).await;

    let leader = case.faults.lock().leader;
    if !served.is_empty() && !served.contains(&None) {
        Routing::AnyServer
    } else if leader.is_some() && served.contains(&leader) {
        Routing::LeaderOnly
    } else {
        Routing::Unpinned
    }
}

/// Times a failover by taking down the leader, or each replica in turn if no leader is known.
async fn measure_failover(case: &Arc<SharedCase>) -> Result<Option<Duration>, Stop> {
    let servers = &case.servers;
    // Requests to a paused server hang, which would add the client's timeout to the result.
    let mut candidates = [ServerFault::Isolate, ServerFault::Pause].into_iter();
    let fault = candidates.find(|fault| servers.allows(*fault));
    let Some(fault) = fault.filter(|_| servers.replicas.len() >= 3) else {
        return Ok(None);
    };

    let roles = if servers.has_leader {
        vec![Role::Leader]
    } else {
        let replicas = servers.replicas.iter();
        replicas.map(|node| Role::Node(*node)).collect()
    };

    let mut longest = None;
    for role in roles {
        let nodes = faults::bind(case, fault, role).await?;
        {
            let mut recorder = case.clients.recorder();
            let step = recorder.plan([ServerStep::Fault(fault, role).describe()]);
            recorder.evidence.steps[step].fault = Some(fault.reported_as());
            recorder.begin_step(step);
        }

        let since = faults::begin(case, (fault, role), &nodes).await?.since;
        let served_at = recovery::await_majority(case, LONGEST_FAILOVER).await;
        let Some(served_at) = served_at else {
            return Ok(None);
        };
        let sampled = timeout(LONGEST_FAILOVER, await_many_locks(case)).await;
        if sampled.is_err() {
            return Ok(None);
        }

        // The time that the sampled locks take on a healthy service is not part of the failover.
        let usual = 2 * SAMPLED_LOCKS as u32 * case.lock.latency;
        let failover = served_at - since + served_at.elapsed().saturating_sub(usual);
        longest = longest.max(Some(failover));

        if !servers.has_leader {
            faults::heal(case).await?;
        }
    }
    Ok(longest)
}
