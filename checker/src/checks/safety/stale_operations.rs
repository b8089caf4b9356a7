//! Remembers recent releases and renewals by clients that may no longer have held the lock, so that
//! a double grant can be traced to its cause.
//!
//! For example, A's lease expires and B acquires the lock. If the service does not check the owner,
//! A's late release frees B's lock, and C acquires it too. Such an operation is only evidence, and
//! never a violation by itself.

use std::collections::VecDeque;

use fencepost_history::EventType;

use crate::checks::Cx;
use crate::fold::{F, Fold, Grant, GrantId, KeyId, Op, Stamp, What};
use crate::verdict::{Culprit, Role};

/// How many of the latest stale operations are remembered.
const REMEMBERED: usize = 64;
/// How many of a lock's ended grants are searched for those that followed a request.
const LOOK_BACK: usize = 8;

struct Stale {
    key: KeyId,
    grant: Option<GrantId>,
    operation: Culprit,
}

#[derive(Default)]
pub(super) struct StaleOperations(VecDeque<Stale>);

impl StaleOperations {
    pub(super) fn event(&mut self, cx: &Cx<'_>) {
        let now = cx.seen.now;
        let stale = match (&cx.seen.what, cx.seen.renewed) {
            // A refused operation had no effect.
            (What::Done(op, kind), _) if *kind == EventType::Fail || op.held == Some(false) => None,
            (What::Done(op, _), _) => stale(cx.fold, op, now, Some(now)),
            (_, Some((id, sent, _))) => {
                let grant = cx.fold.grant(id);
                grant
                    .filter(|g| was_over(cx.fold, g, sent, now))
                    .map(|g| Stale {
                        key: g.key,
                        grant: Some(id),
                        operation: Culprit::under(Role::StaleRenewal, g, sent, Some(now)),
                    })
            }
            _ => None,
        };
        if let Some(stale) = stale {
            if self.0.len() == REMEMBERED {
                self.0.pop_front();
            }
            self.0.push_back(stale);
        }
    }

    /// The stale operation of another client that most likely freed the lock while `victim` held
    /// it. Freeing a lock is what a release does, so even one that has not returned yet is likelier
    /// than a renewal.
    pub(super) fn against(&self, fold: &Fold, victim: &Grant, now: Stamp) -> Option<Culprit> {
        let open: Vec<Stale> = fold
            .open_ops()
            .filter_map(|op| stale(fold, op, now, None))
            .collect();
        let hits = |s: &&Stale| {
            let end = s.operation.completion.unwrap_or(now);
            s.key == victim.key && s.grant != Some(victim.id) && end.index > victim.asked.index
        };
        let operations = self.0.iter().chain(&open).filter(hits).map(|s| s.operation);
        operations.max_by_key(|op| {
            let is_release = op.role == Role::StaleRelease;
            (is_release, op.completion.is_some(), op.invoke.index)
        })
    }
}

fn stale(fold: &Fold, op: &Op, now: Stamp, completion: Option<Stamp>) -> Option<Stale> {
    let role = match op.f {
        F::Release => Role::StaleRelease,
        F::Renew => Role::StaleRenewal,
        _ => return None,
    };
    let grant = op.grant.and_then(|id| fold.grant(id));
    let over = grant.is_none_or(|g| was_over(fold, g, op.act, now));
    over.then(|| Stale {
        key: op.key,
        grant: op.grant,
        operation: Culprit::new(role, op, completion),
    })
}

/// Whether `grant` was over for an operation that took effect between `sent` and `now`: it had been
/// released, or another client had been granted the lock first, or its lease could have expired
/// before another client was granted it.
fn was_over(fold: &Fold, grant: &Grant, sent: Stamp, now: Stamp) -> bool {
    let expirable = grant.earliest_expiry().is_some_and(|e| e <= now.time);
    let by = if expirable { now } else { sent };
    grant.freed.is_some_and(|freed| freed.index < sent.index)
        || grant.successor(by, fold.live_of(grant.key)).is_some()
        || expired_during_acquire(fold, grant, now)
}

/// Whether `grant` seems to have expired before its acquire returned, and another client holds the
/// lock `now`. This happens if a client is paused just after it has sent its request.
///
/// Without fencing tokens, the history cannot prove the order of such a grant and a concurrent one.
/// But if nobody else got the lock for a whole lease, the grant was probably made at once.
fn expired_during_acquire(fold: &Fold, grant: &Grant, now: Stamp) -> bool {
    let Some(expiry) = grant.earliest_expiry().filter(|time| *time < grant.ok.time) else {
        return false;
    };

    let since_request: Vec<&Grant> = fold
        .recent_of(grant.key, LOOK_BACK)
        .filter(|rival| rival.id != grant.id && rival.ok.index > grant.acquire.index)
        .collect();

    // If the search has reached its limit, it may have missed an earlier grant.
    since_request.len() < LOOK_BACK
        && since_request.iter().all(|rival| rival.ok.time >= expiry)
        && since_request.iter().any(|rival| rival.certain_at(now))
}
