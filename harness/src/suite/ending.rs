//! The end of every case. It exposes the state that a step or a disturbance has left in A.

use std::time::Instant;

use fencepost_workloads::protocol::Answer;

use super::history::Actor::{self, A, A2};
use super::stage::{OTHER, Stage};

/// Returns whether the lock worked.
pub(super) async fn run(stage: &mut Stage) -> bool {
    hold(stage).await;
    stage.drain().await;
    let Some(rival) = stage.rivals().iter().copied().find(|r| stage.is_idle(*r)) else {
        return false;
    };
    let name = stage.name.clone();
    let clients = [A, A2].map(|actor| stage.client(actor));
    let grants = clients.iter().flat_map(|client| client.grants.iter());
    for other in grants
        .map(|g| &g.hold.key)
        .filter(|key| key.contains(OTHER))
    {
        if !stage.obtain(rival, other).await {
            return false;
        }
        stage.let_go(rival, other).await;
    }
    let works =
        stage.obtain(rival, &name).await && (!stage.is_idle(A) || use_again(stage, rival).await);
    if !works {
        ask_bystander(stage).await;
    }
    works
}

/// Has a client that has not failed try once. That shows whether the lock is taken, or whether only
/// one client cannot get it.
async fn ask_bystander(stage: &mut Stage) {
    let has_failed = |actor| {
        matches!(
            stage.client(actor).last,
            Some((_, Answer::Fail(_) | Answer::Info(_)))
        )
    };
    let mut rivals = stage.rivals().iter().copied();
    if let Some(bystander) = rivals.find(|rival| stage.is_idle(*rival) && !has_failed(*rival)) {
        stage.try_once(bystander, stage.leases(0.3)).await;
    }
}

/// A keeps what it holds across renewals, while rivals try to take it.
async fn hold(stage: &mut Stage) {
    match (stage.held_by_victim().len(), stage.lock.renews) {
        (0, _) => {}
        (_, false) => stage.observe(stage.leases(0.2)).await,
        // A lock that has expired is still free at the end, so the rivals try only then. Their
        // attempts are much of a test's load.
        (1, true) => {
            stage.contend(&[]);
            stage.sleep(stage.leases(0.95)).await;
            stage.observe(stage.leases(0.25)).await;
        }
        (_, true) => stage.observe(stage.leases(1.2)).await,
    }
}

/// A is refused the lock that `rival` holds, and then goes through a whole hold of its own.
async fn use_again(stage: &mut Stage, rival: Actor) -> bool {
    let name = stage.name.clone();
    stage.try_once(A, stage.leases(0.3)).await;
    // The checks excuse the loss of a lock that was requested within a lease of a fault.
    let last_fault = stage.faults.iter().filter_map(|(_, end)| *end).max();
    if let Some(end) = last_fault.filter(|_| stage.lock.renews) {
        stage
            .sleep((end + stage.lock.expiry()).saturating_duration_since(Instant::now()))
            .await;
    }
    stage.let_go(rival, &name).await;
    stage
        .returned(A, stage.lock.timeout() + stage.lock.expiry())
        .await;
    if !stage.holds(A) {
        stage.let_go(A, &name).await;
        if !stage.obtain(A, &name).await {
            return false;
        }
    }
    hold(stage).await;
    stage.drain().await;
    stage.obtain(rival, &name).await
}
