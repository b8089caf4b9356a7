//! Learns what the lock offers, from the worker's promises and from one acquire and release.

use std::path::Path;
use std::time::Duration;

use fencepost_workloads::protocol::Answer;

use super::cluster::Cluster;
use super::history::Actor::A;
use super::lock::Lock;
use super::stage::Stage;

/// # Errors
/// A sentence that says why the worker cannot be tested.
pub(super) async fn discover(
    cluster: &Cluster,
    ttl: Option<Duration>,
    dir: &Path,
) -> Result<Lock, String> {
    let service = Lock::of_service(cluster.facts.clone(), cluster.endpoints(), ttl);
    let name = format!("fp{}-probe", cluster.run_id);
    let log = dir.join("logs/probe.log");
    let (mut stage, hello) = Stage::open(cluster, &service, service.ttl, &name, &log).await?;
    let mut lock = service.declared(&hello, ttl);
    if lock.ttl != service.ttl {
        (stage, _) = Stage::open(cluster, &lock, lock.ttl, &name, &log).await?;
    }
    if let Some(ttl) = lock
        .ttl
        .filter(|ttl| ttl.as_millis() < lock.facts.min_ttl_ms.into())
    {
        return Err(format!(
            "--ttl {ttl:?} is too short: the lock grants no lease below {} ms",
            lock.facts.min_ttl_ms
        ));
    }
    let taken = stage.take(A).await;
    if let Some(failure) = stage.history.state().failure.clone() {
        return Err(failure);
    }
    if lock.endpoints > 0 && stage.victim.proxy.capture().exchanges.is_empty() {
        return Err(stage.victim.explain(
            "sent nothing to the addresses that it was given. It must connect to the endpoints in \
             `init` (`setup.address()` in the Python kit), not to a fixed address",
        ));
    }
    let Some((_, Answer::Granted(granted))) = stage.client(A).last else {
        let why = taken.err().map(|stop| stop.to_string()).unwrap_or_default();
        return Err(stage
            .victim
            .explain(&format!("does not work on {} ({why})", cluster.facts.name)));
    };
    lock.facts.fence = granted.fence.is_some() || lock.fence_declared;
    lock.facts.lease = granted.ttl_ms.is_some();
    match granted.ttl_ms {
        Some(ms) => {
            lock.lease = Duration::from_millis(ms);
            lock.renews = lock.facts.self_renewing || renews(&mut stage, lock.lease).await;
        }
        // Without a server or a lease, only the end of its process can free a crashed holder's
        // lock.
        None if lock.endpoints == 0 => {
            lock.facts.ends_with_connection = hello.promises.ends_with_connection.unwrap_or(true);
        }
        None => {}
    }
    stage.release(A);
    stage.returned(A, lock.timeout()).await;
    Ok(lock)
}

/// Whether A renews the lease that it holds: on request, or else by itself before it runs out.
async fn renews(stage: &mut Stage, lease: Duration) -> bool {
    stage.renew(A);
    match stage.returned(A, stage.lock.timeout()).await {
        Some(Answer::Renewed { .. }) => true,
        _ => {
            let decided = |s: &Stage| s.client(A).renewals > 0 || !s.holds(A);
            stage.until(lease, decided).await;
            stage.client(A).renewals > 0
        }
    }
}
