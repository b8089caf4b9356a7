//! Renews one grant's lease, and reports when the grant is lost.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;

use super::state::{Client, State};
use crate::locks::client::{CallError, Grant};
use crate::protocol::WorkerEvent;

/// Watches one grant until it is lost or `stop` is cancelled. If renewals are enabled, it renews at
/// each third of the TTL. It reports the loss at the deadline, even while a renewal hangs.
pub(crate) async fn watch(
    state: Arc<State>,
    client: Arc<Client>,
    grant: Grant,
    stop: CancellationToken,
) {
    let Some(ttl) = grant.ttl else { return };
    let behaviour = state.behaviour();
    let mut renewals = 0;
    let mut next = grant.sent + ttl / 3;
    loop {
        let Some(deadline) = state.deadline(&grant.owner) else {
            return;
        };
        let dead = behaviour.renewals.is_some_and(|most| renewals >= most);
        let renews = behaviour.watchdog && !dead;
        let ends = behaviour.own_deadline;
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_until(next.into()), if renews => {}
            () = sleep_until(deadline.into()), if ends => {}
            else => return,
        }
        state.sweep();
        if stop.is_cancelled() || !renews || Instant::now() < next {
            continue;
        }
        let sent = Instant::now();
        next = sent + ttl / 3;
        renewals += 1;
        let after = state.last_read();
        let answer = tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_until(deadline.into()), if ends => {
                state.sweep();
                continue;
            }
            answer = client.lock.renew(&grant, ttl) => answer,
        };
        if behaviour.hangs && matches!(answer, Err(CallError::Unknown(_))) {
            return stop.cancelled().await;
        }
        if behaviour.gives_up && answer.is_ok() {
            let lost = Err(CallError::unknown("the answer was lost"));
            note(&state, &grant, lost, sent, after);
            state.lose(&grant.owner, "no answer to a renewal");
            return;
        }
        note(&state, &grant, answer, sent, after);
        if state.in_jeopardy(&grant.owner) {
            // Retry quickly. The client must first find the new leader, which waits for only one
            // lease.
            next = sent + ttl / 20;
        }
    }
}

fn note(
    state: &State,
    grant: &Grant,
    answer: Result<Duration, CallError>,
    sent: Instant,
    after: u64,
) {
    let (ok, ttl) = match &answer {
        Ok(ttl) => (Some(true), Some(*ttl)),
        Err(CallError::Definite(_)) => (Some(false), None),
        Err(CallError::Unknown(_)) => (None, None),
    };
    if let Some(ttl) = ttl {
        state.extend(&grant.owner, sent, ttl);
    }
    state.say(&WorkerEvent::Renew {
        key: grant.key.clone(),
        owner: grant.owner.clone(),
        fence: grant.fence,
        ok,
        ttl_ms: ttl.map(|t| t.as_millis() as u64),
        after,
    });
    if answer == Err(CallError::not_held()) {
        state.lose(&grant.owner, "not-held");
    }
}
