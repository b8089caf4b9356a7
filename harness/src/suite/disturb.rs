//! Runs one lock operation of A, and disturbs its requests.

use std::time::Duration;

use fencepost_history::Mode;

use super::disturbances::Held;
use super::history::Actor::{A, B, C};
use super::operation::{Operation, Running};
use super::plan::{Injection, Quorum};
use super::stage::{Stage, Stop};
use crate::proxy::{RequestId, StopAt};

/// How long the proxy waits for a response that it will drop. A blocking request may have none.
const RESPONSE: Duration = Duration::from_millis(500);

/// For how many leases after a grant a request is not taken for a renewal. A library that renews by
/// itself may first send others, such as a watch on its key.
const AFTER_GRANT: f64 = 0.08;

/// Runs an operation with each of `injections` in turn. Returns the requests that A made after the
/// last.
pub(super) async fn operation(
    stage: &mut Stage,
    operation: Operation,
    injections: &[Injection],
) -> Result<Vec<RequestId>, Stop> {
    Running::prepare(stage, operation).await?;
    let is_own_renewal = operation == Operation::Renew && stage.lock.facts.self_renewing;
    if is_own_renewal && injections.is_empty() {
        stage.sleep(stage.leases(AFTER_GRANT)).await;
    }
    let trap = |nth: usize| {
        let next = injections.get(nth)?;
        Some((next.request.clone(), next.disturbance.about().stop_at))
    };
    stage.victim.proxy.set_trap(trap(0));
    let mut running = Running::start(stage, operation);
    let (mut watch, mut leaves_free) = (stage.leases(0.3), true);
    for (nth, injection) in injections.iter().enumerate() {
        running.proceed(stage).await;
        // A library that renews by itself may send other requests first, such as a watch on its
        // key. These end `proceed` early, so the renewal needs its own wait.
        let limit = (is_own_renewal && nth == 0).then_some(running.limit);
        let exchange = hold_traffic(stage, injection, limit.unwrap_or_default()).await?;
        stage.sent_from = stage.call_site(operation).await;
        let name = injection.disturbance.about().name;
        let mut held = Held::new(stage, &mut running, exchange, name, trap(nth + 1));
        injection.disturbance.apply(&mut held).await?;
        (watch, leaves_free) = (held.watch, held.leaves_free);
    }
    if !leaves_free {
        stage.contend(&[B, C]);
    }
    running.proceed(stage).await;
    let requests = running.requests(stage);
    stage.observe(watch).await;
    Ok(requests)
}

/// Runs an undisturbed operation, and returns its requests. A request that a second run on a new
/// name does not repeat, such as one that loads a script, is marked as one-time.
pub(super) async fn record(stage: &mut Stage, of: Operation) -> Result<Vec<RequestId>, Stop> {
    let mut requests = operation(stage, of, &[]).await?;
    if of == Operation::Takeover || stage.mode != Mode::Exclusive || requests.len() < 2 {
        return Ok(requests);
    }
    stage.drain().await;
    let name = std::mem::replace(
        &mut stage.name,
        format!("{}-again", stage.history.lock).into(),
    );
    let again = operation(stage, of, &[]).await.unwrap_or_default();
    stage.drain().await;
    stage.name = name;
    if requests.iter().any(|request| again.contains(request)) {
        for request in &mut requests {
            request.is_one_time = !again.contains(request);
        }
    }
    Ok(requests)
}

/// Holds all of A's traffic from the request of `injection`, or from its response. Returns
/// the position of that exchange. The request must come within `limit`.
async fn hold_traffic(
    stage: &mut Stage,
    injection: &Injection,
    limit: Duration,
) -> Result<usize, Stop> {
    let what = format!(
        "request {} ({})",
        injection.number, injection.request.command
    );
    let trapped = stage.trapped(limit, &what).await?;
    if injection.disturbance.about().stop_at == StopAt::Response {
        stage.answered(trapped, RESPONSE).await;
    }
    stage.victim.proxy.hold();
    Ok(trapped)
}

/// Runs an operation while A can reach only some of the servers.
pub(super) async fn quorum(
    stage: &mut Stage,
    operation: Operation,
    quorum: Quorum,
) -> Result<(), Stop> {
    Running::prepare(stage, operation).await?;
    let servers = stage.lock.endpoints;
    let reachable = match quorum {
        Quorum::Minority => (servers - 1) / 2,
        Quorum::Majority => servers / 2 + 1,
    };
    let fault = stage.proxy_fault(quorum.name())?;
    stage
        .victim
        .proxy
        .disconnect((reachable..servers).collect());
    let running = Running::start(stage, operation);
    running.proceed(stage).await;
    if (operation, quorum) == (Operation::Acquire, Quorum::Majority) && !stage.holds(A) {
        // A service with a leader may need exactly the server that A cannot reach.
        if stage.lock.uses_quorum {
            stage.obtain(A, &stage.name.clone()).await;
        } else {
            let note =
                "A client that could reach a majority of the servers did not get a free lock.";
            stage.notes.push(note.into());
        }
    }
    let leases = if operation == Operation::Renew {
        1.2
    } else {
        0.3
    };
    stage.observe(stage.leases(leases)).await;
    // A minority cannot keep the rivals out, so only their own timeouts can have stopped them.
    if quorum == Quorum::Minority {
        let decided = |s: &Stage| !s.holds(A) || s.rival_holds();
        stage.until(stage.leases(4.0), decided).await;
    }
    stage.heal(fault, |stage| stage.victim.proxy.resume());
    Ok(())
}
