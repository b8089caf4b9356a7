//! Detects grants that the service provably made at the same time.
//!
//! A grant is made at an unknown instant between its request and its response. Its lease then lasts
//! until its earliest expiry, unless it is released or lost. Take two grants of one lock, A and B,
//! of which B is returned last. Their leases overlap, whatever the instants were, if both of these
//! are true:
//!
//! - B was returned while A was provably held.
//! - A was returned before the earliest expiry of B.
//!
//! There need not be an instant at which both are provably held: a B that waited for longer than
//! its TTL has no such instant. Permits of a semaphore are counted by the same rule.

use fencepost_history::{EventType, Refusal};
use hashbrown::HashMap;

use super::pending::{Pending, Suspicion};
use super::stale_operations::StaleOperations;
use crate::checks::finding::{Findings, with_token};
use crate::checks::{Cx, Finding};
use crate::fold::{
    Candidate, F, Fault, Fold, Grant, GrantId, Harm, KeyId, Mode, Scope, Stamp, What,
};
use crate::verdict::{Culprit, Role};

/// Detects grants that conflict with those that are provably held.
pub(super) struct OverlappingGrants {
    permits: u64,
    pending: Pending,
    sure: Findings,
    stale: StaleOperations,
    /// The index of the last acquire of each lock that was refused as busy.
    refused: HashMap<KeyId, u64, foldhash::fast::FixedState>,
}

/// Whether the lease of `b`, which began at some instant up to `answer`, provably overlaps the hold
/// of `a`.
fn overlap(a: &Grant, b: &Grant, answer: Stamp) -> bool {
    let there = a.ok.index < answer.index && a.certain_at(answer);
    let stands = b.until.is_none_or(|u| answer.index < u.index);
    there && stands && b.outlasts(a.ok)
}

/// Like `overlap`, at the response that granted `b`.
pub(super) fn overlaps(a: &Grant, b: &Grant) -> bool {
    overlap(a, b, b.ok)
}

impl OverlappingGrants {
    pub(crate) fn new(permits: u64) -> Self {
        OverlappingGrants {
            permits,
            pending: Pending::default(),
            sure: Findings::default(),
            stale: StaleOperations::default(),
            refused: HashMap::default(),
        }
    }

    pub(crate) fn event(&mut self, cx: &Cx<'_>) {
        // A renewal that succeeds after the lease has ended revives it, and counts as a new grant.
        let revived = cx.seen.renewed.filter(|(_, _, lapsed)| *lapsed);
        let begun = cx.seen.granted.or(revived.map(|(id, ..)| id));
        if let Some(b) = begun.and_then(|id| cx.fold.grant(id)) {
            self.begins(cx, b);
        }
        self.stale.event(cx);
        if let What::Done(op, EventType::Fail) = &cx.seen.what
            && cx.event.says(Refusal::Busy)
        {
            self.refused.insert(op.key, cx.seen.now.index);
        }

        // If a worker believed in its grant at or after an overlap, it cannot have noticed a loss
        // before it.
        for belief in &cx.seen.beliefs {
            self.confirm(belief.grant, belief.at);
        }
        if let Some((lost, _)) = cx.seen.lost {
            self.pending.withdraw(cx.fold, lost);
        }
        match &cx.seen.what {
            What::Exit(_) => {
                for holder in self.pending.holders() {
                    self.pending.withdraw(cx.fold, holder);
                }
            }
            // A worker's output is in order, so it reports a loss before it responds to the
            // release.
            What::Done(op, EventType::Ok) if op.f == F::Release && op.worker.is_some() => {
                let grant = op.grant.and_then(|id| cx.fold.grant(id));
                if let Some(released) = grant.filter(|grant| !grant.is_live()) {
                    self.confirm(released.id, cx.seen.now);
                }
            }
            _ => {}
        }
    }

    /// Checks whether a new or revived grant conflicts with those that are provably held.
    fn begins(&mut self, cx: &Cx<'_>, b: &Grant) {
        let now = cx.seen.now;
        let is_beside = |a: &&Grant| a.id != b.id && overlap(a, b, now);
        if b.mode == Mode::Semaphore {
            let most = self
                .permits
                .saturating_add(u64::from(b.is_live() && b.certain_at(now)));
            if cx.fold.held_permits(b.key) < most {
                return;
            }
            let permits = (cx.fold.live_of(b.key)).filter(|a| a.mode == Mode::Semaphore);
            let holders = Vec::from_iter(permits.filter(is_beside));
            if holders.len() as u64 >= self.permits {
                let text = format!(
                    "semaphore {:?} had {} holders at once, but allows {}",
                    b.name,
                    holders.len() + 1,
                    self.permits
                );
                self.suspect(cx, b, &holders, text);
            }
            return;
        }
        let beside = cx.fold.live_rivals(b.key, b.mode).filter(is_beside);
        for a in beside.filter(|a| a.conflicts(b)) {
            let text = format!(
                "{} was granted lock {:?}{} while {} still held it{}",
                b.who(),
                b.name,
                with_token(b.fence),
                a.who(),
                with_token(a.fence)
            );
            self.suspect(cx, b, &[a], text);
        }
    }

    /// The operation that plausibly let `b` be held together with `a`.
    fn cause(&self, cx: &Cx<'_>, a: &Grant, b: &Grant) -> Option<Culprit> {
        let now = cx.seen.now;
        if let Some((_, sent, _)) = cx.seen.renewed {
            return Some(Culprit::under(Role::StaleRenewal, b, sent, Some(now)));
        }
        self.stale.against(cx.fold, a, now).or_else(|| {
            let (sent, answered) = a.renewed?;
            // The rival's grant may be the older one, if a fault held its response back.
            let rival = b.worker.map_or(Scope::Any, Scope::Worker);
            let mut delays = cx.fold.faults.affecting(rival, b.acquire.time, a.ok.time);
            if b.acquire.index < a.ok.index && delays.next().is_some() {
                return None;
            }

            // A server under a fault may have lost the renewal, together with the grant.
            let mut faults = cx
                .fold
                .faults
                .affecting(Scope::Any, a.acquire.time, now.time);
            // The renewal is suspect if the overlap depends on it, or the lock excluded others
            // before.
            let excluded = b.acquire.index <= sent.index
                || self.refused.get(&a.key).is_some_and(|at| *at > a.ok.index);
            let ignored = (excluded || a.lease()?.needs_renewal_at(now.time))
                && !faults.any(Fault::is_on_servers);
            ignored.then(|| Culprit::under(Role::IgnoredRenewal, a, sent, Some(answered)))
        })
    }

    fn suspect(&mut self, cx: &Cx<'_>, b: &Grant, others: &[&Grant], reason: String) {
        let at = cx.seen.now;
        let mut finding = Finding::new(reason);
        for g in others {
            finding = finding.granted(g).earliest_expiry(g);
        }
        finding = finding.granted(b);
        finding.details.operation = others.iter().find_map(|a| self.cause(cx, a, b));
        let finding = finding.at(at, &cx.fold.faults);
        let confirmed = others.iter().chain([&b]).map(|g| g.last_confirmed());
        let since = confirmed.min_by_key(|sent| sent.index).unwrap_or(at);
        let holders: Vec<GrantId> = others.iter().map(|g| g.id).chain([b.id]).collect();
        let harm = Harm::Regranted { asked: b.asked };
        self.pending.add(Suspicion {
            unsure: holders,
            at,
            finding,
            excuses: cx.fold.excuses(harm, since, at),
        });
    }

    fn confirm(&mut self, holder: GrantId, until: Stamp) {
        for certain in self.pending.confirm(holder, until) {
            self.sure.add_excusable(certain.finding, certain.excuses);
        }
    }

    /// Adds a double grant that a holder's later claim or write has shown.
    pub(crate) fn add(&mut self, finding: Finding, excuses: Vec<Candidate>) {
        self.sure.add_excusable(finding, excuses);
    }

    /// The findings that no later event can refute.
    pub(crate) fn certain(&self) -> &Findings {
        &self.sure
    }

    /// All findings, at the end of the history.
    pub(crate) fn finish(mut self, fold: &Fold) -> Findings {
        for p in self.pending.into_suspicions() {
            self.sure.add_excusable(p.finding, p.excuses);
        }
        self.sure.settle(fold)
    }
}
