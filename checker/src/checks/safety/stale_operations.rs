//! Remembers the releases and renewals by clients that may no longer have held the lock, so that
//! a double grant can be traced to its cause.
//!
//! For example, A's lease expires and B acquires the lock. If the service does not check the owner,
//! A's late release frees B's lock, and C acquires it too. Such an operation is only evidence, and
//! never a violation by itself.

use fencepost_history::EventType;
use hashbrown::HashMap;

use crate::checks::Cx;
use crate::fold::{F, Fold, Grant, GrantId, KeyId, Op, Stamp, What};
use crate::verdict::{Culprit, Role};

struct Stale {
    key: KeyId,
    grant: Option<GrantId>,
    operation: Culprit,
    has_succeeded: bool,
}

/// The stale operations of each lock, in the order of their responses.
#[derive(Default)]
pub(super) struct StaleOperations(HashMap<KeyId, Vec<Stale>>);

impl StaleOperations {
    pub(super) fn event(&mut self, cx: &Cx<'_>) {
        let now = cx.seen.now;
        let stale = match (&cx.seen.what, cx.seen.renewed) {
            // A refused operation had no effect.
            (What::Done(op, kind), _) if *kind == EventType::Fail || op.held == Some(false) => None,
            (What::Done(op, kind), _) => stale(cx.fold, op, now, Some(*kind)),
            (_, Some((id, sent, _))) => {
                let grant = cx.fold.grant(id);
                grant
                    .filter(|g| was_over(cx.fold, g, sent, now))
                    .map(|g| Stale {
                        key: g.key,
                        grant: Some(id),
                        operation: Culprit::under(Role::StaleRenewal, g, sent, Some(now)),
                        has_succeeded: true,
                    })
            }
            _ => None,
        };
        if let Some(stale) = stale {
            self.0.entry(stale.key).or_default().push(stale);
        }
    }

    /// The stale operation of another client that most likely freed the lock while `victim` held
    /// it. Freeing a lock is what a release does, so even one that has not returned yet is likelier
    /// than a renewal. But a renewal that was sent after the victim's grant and succeeded has taken
    /// the lock from it, and makes even a correct release succeed.
    pub(super) fn against(&self, fold: &Fold, victim: &Grant, now: Stamp) -> Option<Culprit> {
        let open: Vec<Stale> = fold
            .open_ops()
            .filter(|op| op.key == victim.key)
            .filter_map(|op| stale(fold, op, now, None))
            .collect();
        let returned = self.0.get(&victim.key).into_iter().flatten().rev();
        let operations = (open.iter().chain(returned))
            .take_while(|s| s.operation.completion.unwrap_or(now).index > victim.asked.index)
            .filter(|s| s.grant != Some(victim.id));
        let likeliest = operations.max_by_key(|stale| {
            let op = stale.operation;
            let is_release = op.role == Role::StaleRelease;
            let has_revived =
                !is_release && stale.has_succeeded && op.invoke.index >= victim.ok.index;
            (
                has_revived,
                is_release,
                op.completion.is_some(),
                op.invoke.index,
            )
        });
        likeliest.map(|stale| stale.operation)
    }
}

fn stale(fold: &Fold, op: &Op, now: Stamp, outcome: Option<EventType>) -> Option<Stale> {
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
        operation: Culprit::new(role, op, outcome.map(|_| now)),
        has_succeeded: outcome == Some(EventType::Ok),
    })
}

/// Whether `grant` was over for an operation that took effect between `sent` and `now`: it had been
/// released, or another client had been granted the lock first, or its lease could have expired
/// before another client was granted it.
fn was_over(fold: &Fold, grant: &Grant, sent: Stamp, now: Stamp) -> bool {
    let expirable = grant.earliest_expiry().is_some_and(|e| e <= now.time);
    let by = if expirable { now } else { sent };
    let rivals = fold.live_rivals(grant.key, grant.mode);
    grant.freed.is_some_and(|freed| freed.index < sent.index)
        || grant.successor(by, rivals).is_some()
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

    let is_rival = |other: &Grant| other.id != grant.id && other.ok.index > grant.acquire.index;
    let first_rival = || (fold.granted_after(grant.key, grant.acquire)).find(|g| is_rival(g));

    (fold.live_of(grant.key)).any(|other| is_rival(other) && other.certain_at(now))
        && first_rival().is_some_and(|rival| rival.ok.time >= expiry)
}
