//! Learns what the lock offers, from the worker's promises and from one acquire and release.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fencepost_workloads::protocol::{Answer, Granted, Hello};

use super::cluster::Cluster;
use super::history::Actor::{A, B};
use super::lock::Lock;
use super::options::Options;
use super::stage::{SLACK, Stage};
use crate::system::Facts;
use crate::worker::launch;

/// What to do if a worker needs a lease on a service that has none.
pub(super) const NO_LEASE: &str =
    "A worker that implements its own lease must promise `lease`, or it is given no TTL";

const NEEDS_TLS: &str =
    "It must use TLS, and trust the run's certificate authority, which is in its parameters";

/// Returns the stage on which it was learnt, whose `lock` has the result.
///
/// # Errors
/// A sentence that says why the worker cannot be tested.
pub(super) async fn discover(
    cluster: &Arc<Cluster>,
    options: &Options,
    dir: &Path,
) -> Result<(Stage, Hello), String> {
    let is_fixed =
        launch::is_command_lock(&options.worker) && !launch::takes_lease(&options.worker);
    let ttl = match options.ttl {
        None if is_fixed && cluster.facts.lease && cluster.endpoints() > 0 => {
            fixed_lease(cluster, dir).await?
        }
        ttl => ttl,
    };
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
    let granted = first_grant(&mut stage, &lock, options).await?;
    learn_setting(&mut lock, &stage, &hello, options);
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
    stage.await_ping(A).await;
    if let Some(failure) = stage.history.state().failure.clone() {
        return Err(failure);
    }
    stage.lock = lock;
    // A broken release may have left the first name taken.
    let name = stage.other_name(2);
    let name = std::mem::replace(&mut stage.name, name);
    stage.lock.helpers = stage.find_helpers().await;
    stage.name = name;
    Ok((stage, hello))
}

/// Takes a free lock through the proxy, or explains why the worker cannot.
async fn first_grant(stage: &mut Stage, lock: &Lock, options: &Options) -> Result<Granted, String> {
    let taken = stage.take(A).await;
    if let Some(failure) = stage.history.state().failure.clone() {
        return Err(failure);
    }
    let has_connected = !stage.victim.proxy.capture().exchanges.is_empty();
    match (stage.client(A).last, taken) {
        (Some((_, Answer::Granted(granted))), _) if has_connected || lock.endpoints == 0 => {
            Ok(granted)
        }
        (_, taken) => {
            let why = taken.err().map(|stop| stop.to_string());
            let tls_error = stage.victim.proxy.capture().tls_error.clone();
            let text = match tls_error {
                Some(error) => format!("could not connect with TLS ({error}). {NEEDS_TLS}"),
                None if launch::is_command_lock(&options.worker) && why.is_some() => {
                    let why = why.unwrap_or_default();
                    return Err(format!(
                        "the command did not run {{hold}} for a free lock ({why}). It must run {{hold}} while it holds the lock, and wait for it"
                    ));
                }
                None if launch::is_command_lock(&options.worker) => {
                    return Err(format!(
                        "the command sent nothing to {}. Pass it the server's address with {{addr}}, or use --system none if it needs no server",
                        lock.facts.name
                    ));
                }
                None => unusable(lock, why, has_connected),
            };
            Err(stage.victim.explain(&text))
        }
    }
}

/// Measures the lease of a command that is not told which one to request.
async fn fixed_lease(cluster: &Arc<Cluster>, dir: &Path) -> Result<Option<Duration>, String> {
    const LONGEST: Duration = Duration::from_secs(90);
    let lock = Lock::of_service(cluster.facts.clone(), cluster.endpoints(), None);
    let (name, log) = (
        format!("fp{}-0000", cluster.run_id),
        dir.join("logs/probe.log"),
    );
    let (mut stage, _) = Stage::open(cluster, &lock, lock.ttl, &name, &log).await?;
    if stage.take(A).await.is_err() {
        return Ok(None);
    }
    stage.start_worker(B, lock.ttl).await?;
    let lasted = super::calibrate::expiry(&mut stage, LONGEST).await;
    let lasted = lasted.ok_or(
        "a killed command kept its lock for 90 s; pass it {ttl}, or give its lease with --ttl",
    )?;
    let lease = Duration::from_secs((lasted + SLACK / 4).as_secs()).max(lock.lease);
    eprintln!(
        "The command's lease lasts about {lease:?}. A command that takes {{ttl}} is tested faster."
    );
    Ok(Some(lease))
}

/// Notes what the lock may be asked for, and which servers its first acquire has used.
fn learn_setting(lock: &mut Lock, stage: &Stage, hello: &Hello, options: &Options) {
    // A user's lock need not have the modes that its service has.
    if !options.worker.is_empty() {
        lock.promised = hello.promises.over(Facts::default());
    }
    lock.synchronised_clocks = stage.victim.has_synchronised_clocks();
    lock.owns_servers = stage.cluster.own_nodes > 0;
    let capture = stage.victim.proxy.capture();
    let is_asked = |server| {
        let mut requests = capture
            .exchanges
            .iter()
            .filter(|e| e.server == server)
            .filter_map(|e| e.request.as_ref());
        requests.any(|request| request.text.contains(&*stage.name))
    };
    let is_leaderless = stage.cluster.service.as_ref().is_some_and(|s| !s.leads());
    lock.uses_quorum = is_leaderless && lock.endpoints >= 3 && (0..lock.endpoints).all(is_asked);
}

/// Why the worker cannot be tested, and the likely causes. `failure` is that of its first acquire.
fn unusable(lock: &Lock, failure: Option<String>, has_connected: bool) -> String {
    let name = &lock.facts.name;
    let mut sentences =
        Vec::from_iter(failure.map(|why| format!("does not work on {name} ({why})")));
    if has_connected {
        sentences
            .push("Check that --system names the service that the worker was written for".into());
    } else if lock.endpoints > 0 {
        let subject = if sentences.is_empty() { "" } else { "It " };
        sentences.push(format!(
            "{subject}sent nothing to the addresses that it was given. It must connect to the \
             endpoints in `init` (`setup.address()` in the Python kit), not to a fixed address"
        ));
    }
    if lock.ttl.is_none() {
        sentences.push(format!("Locks on {name} have no lease. {NO_LEASE}"));
    }
    sentences.join(". ")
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
