//! `revoked-early`: a lease is a promise about time. The check is violated if the service refuses a
//! renewal, or reports a lock as not held, before the grant's earliest possible expiry. It needs no
//! rival. For example, a deposed leader revokes a lease that the new leader has just renewed.
//!
//! A refusal proves nothing if the client may have ended the grant itself: by a release, by a
//! renewal with a shorter TTL, or by losing the connection with which the lock ends.
//!
//! The rule `tolerates_outdated_versions` also allows for a client that compares versions. If a
//! renewal times out but takes effect, that client's next request has an old version and is
//! refused. Such a refusal counts only if the next rival that gets a response is granted the lock.

use std::sync::Arc;

use fencepost_history::body::Body;
use fencepost_history::stamp::{millis, nanos};
use fencepost_history::{EventType, Refusal, RunFile};
use hashbrown::HashSet;

use crate::checks::finding::{Findings, Otherwise, holds_if, plural, seconds, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Candidate, End, F, Fold, Grant, GrantId, Harm, Op, Stamp, What};
use crate::verdict::{Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: "revoked-early",
    about: "the service reports a lock as not held before its lease can have expired",
    new: |_| Box::new(RevokedEarly::default()),
    live: Some(|_| Box::new(RevokedEarly::default())),
};

/// A release that returns sooner than this has not waited for a server to recover.
const PROMPT: i64 = 50_000_000;

#[derive(Default)]
struct RevokedEarly {
    findings: Findings,
    /// Grants that are reported already, or that their own client may have ended.
    exempt: HashSet<GrantId>,
    /// The run is shutting down.
    is_closing: bool,
    /// Renewals and releases that found the lock held.
    confirmed: u64,
    /// The locks whose last renewal has an unknown outcome, if outdated versions are tolerated.
    unsettled: HashSet<Arc<str>>,
    /// The refusals that followed such a renewal, until a rival's acquire decides them.
    undecided: Vec<Undecided>,
    /// How many of those were followed by a rival's refusal.
    outdated: u64,
}

/// A refusal that may be due to the client's old version of the lock.
struct Undecided {
    lock: Arc<str>,
    refused: Stamp,
    finding: Finding,
    excuses: Vec<Candidate>,
}

/// Whether a library may have sent this release twice, so that its first attempt freed the lock.
fn may_be_repeated(cx: &Cx<'_>, op: &Op) -> bool {
    let now = cx.seen.now.time;
    let mut from = op.invoke.time;
    if now - from > PROMPT {
        from = from.saturating_sub(millis(cx.run.allow.recovery_ms));
    }
    cx.fold.faults.touch(op.worker, from, now)
}

/// Whether the worker's own renewal may have been under way during this release. A lock that
/// compares versions then refuses one of them, for which the service is not to blame.
fn may_race_with_renewal(cx: &Cx<'_>, op: &Op, g: &Grant) -> bool {
    let left = g.earliest_expiry().map(|expiry| expiry - op.invoke.time);
    let is_due = left
        .zip(g.ttl)
        .is_some_and(|(left, ttl)| left < ttl / 4 * 3);
    is_due && cx.run.rules.tolerates_renewal_races
}

impl RevokedEarly {
    /// Exempts `g` if a renewal that was sent at `sent` may have shortened its lease.
    fn renews(&mut self, cx: &Cx<'_>, g: &Grant, sent: Stamp, ttl_ms: Option<f64>) {
        let end = ttl_ms.map(nanos).map(|ttl| {
            let length = ttl - cx.run.margin(ttl);
            (ttl, sent.time.saturating_add(length))
        });
        if let Some((ttl, end)) = end
            && Some(ttl) < g.ttl
            && Some(end) < g.earliest_expiry()
        {
            self.exempt.insert(g.id);
        }
    }

    fn completed(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType, g: &Grant) {
        let culprit = |role| Culprit::new(role, op, Some(cx.seen.now));
        match op.f {
            F::Renew if kind != EventType::Fail => self.renews(cx, g, op.invoke, op.ttl_ms),
            F::Renew if cx.event.says(Refusal::NotHeld) && g.end.is_none() => {
                self.refused(cx, g, culprit(Role::RefusedRenewal));
            }
            F::Release if op.held == Some(false) => {
                let is_first = g.end.is_none_or(|end| end == (End::Released, op.invoke));
                // A library that renews by itself may have resigned without telling its worker.
                let is_doubtful = may_be_repeated(cx, op) || may_race_with_renewal(cx, op, g);
                if is_first && g.lost.is_none() && !g.self_renewing && !is_doubtful {
                    self.refused(cx, g, culprit(Role::RefusedRelease));
                }
                self.exempt.insert(g.id);
            }
            F::Release => {
                self.confirmed += u64::from(op.held == Some(true));
                if g.depth > 0 && (kind != EventType::Ok || may_be_repeated(cx, op)) {
                    self.exempt.insert(g.id);
                }
            }
            _ => {}
        }
    }

    /// The service has reported that `g` is not held.
    fn refused(&mut self, cx: &Cx<'_>, g: &Grant, operation: Culprit) {
        let (now, faults) = (cx.seen.now, &cx.fold.faults);
        let expiry = g.earliest_expiry();
        let may_have_expired = expiry.is_some_and(|expiry| expiry <= now.time);
        let may_be_disconnected =
            cx.run.system.ends_with_connection && faults.touch(g.worker, g.acquire.time, now.time);
        if may_have_expired || may_be_disconnected || self.is_closing || !self.exempt.insert(g.id) {
            return;
        }
        let call = match operation.role {
            Role::RefusedRelease => "release",
            _ => "renewal",
        };
        let when = match expiry {
            Some(expiry) => format!(
                "{} before the earliest possible expiry of its lease",
                seconds(expiry - now.time)
            ),
            None => "although it has no lease and was not released".to_owned(),
        };
        let (who, token) = (g.who(), with_token(g.fence));
        let finding = Finding::new(format!(
            "the {call} by {who} found lock {:?}{token} not held, {when}",
            g.name
        ))
        .granted(g)
        .tell(now, format!("the {call} by {who} finds the lock not held"))
        .earliest_expiry(g)
        .caused_by(operation)
        .at(now, faults);
        let excuses = cx.fold.excuses(Harm::EndedEarly, g.last_confirmed(), now);
        if self.unsettled.contains(&g.name) {
            self.undecided.push(Undecided {
                lock: g.name.clone(),
                refused: now,
                finding,
                excuses,
            });
        } else {
            self.findings.add_excusable(finding, excuses);
        }
    }

    /// Keeps `unsettled` up to date.
    fn note_renewal(&mut self, cx: &Cx<'_>) {
        let is_unknown = match (&cx.seen.what, &cx.seen.said) {
            (What::Done(op, EventType::Info), _) => op.f == F::Renew,
            (_, Body::OwnRenewal { ok, .. }) => ok.is_none(),
            _ => false,
        };
        let Some(lock) = &cx.event.key else { return };
        if is_unknown && cx.run.rules.tolerates_outdated_versions {
            self.unsettled.insert(lock.clone());
        } else if cx.seen.renewed.is_some() || cx.seen.granted.is_some() {
            self.unsettled.remove(lock);
        }
    }

    /// Decides the earlier refusals of a lock by the outcome of this `acquire`.
    fn decide(&mut self, cx: &Cx<'_>, acquire: &Op, kind: EventType) {
        let is_granted = kind == EventType::Ok;
        let is_decided = |earlier: &mut Undecided| {
            let is_still_taken =
                cx.event.says(Refusal::Busy) && acquire.invoke.index > earlier.refused.index;
            earlier.lock == acquire.name && (is_granted || is_still_taken)
        };
        for earlier in self.undecided.extract_if(.., is_decided) {
            if is_granted {
                self.findings
                    .add_excusable(earlier.finding, earlier.excuses);
            } else {
                self.outdated += 1;
            }
        }
    }
}

impl Check for RevokedEarly {
    fn event(&mut self, cx: &Cx<'_>) {
        let (fold, now) = (cx.fold, cx.seen.now);
        self.note_renewal(cx);
        if let Some((id, sent, _)) = cx.seen.renewed
            && let Some(g) = fold.grant(id)
        {
            self.confirmed += 1;
            self.renews(cx, g, sent, cx.seen.renewed_ttl_ms);
        }
        match (&cx.seen.what, &cx.seen.said) {
            (What::Done(op, kind), _) if op.f == F::Acquire => self.decide(cx, op, *kind),
            (What::Done(op, kind), _) => {
                if let Some(g) = op.grant.and_then(|id| fold.grant(id)) {
                    self.completed(cx, op, *kind, g);
                }
            }
            (What::Phase(Some(phase)), _) => self.is_closing |= phase.ends_all(),
            (_, Body::Lost { reason, .. }) => {
                if let Some((id, noticed)) = cx.seen.lost
                    && reason.as_ref().is_some_and(|why| Refusal::NotHeld.is(why))
                    && let Some(g) = fold.grant(id)
                    && g.end == Some((End::Lost, now))
                {
                    let renewal = Culprit::under(Role::RefusedRenewal, g, noticed, Some(now));
                    self.refused(cx, g, renewal);
                }
            }
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        let mut why = format!(
            "{} that a lock was held, and no lease ended early",
            plural(self.confirmed, "confirmation")
        );
        if self.outdated > 0 {
            why += &format!(
                "; {} came after a renewal with an unknown outcome, while the lock stayed taken",
                plural(self.outdated, "refusal")
            );
        }
        let none = "no renewal or release reported that its lock was held";
        let otherwise = match self.undecided.first() {
            None => holds_if(self.confirmed, why, none),
            Some(Undecided { lock, .. }) => Otherwise::Unknown(format!(
                "lock {lock:?} was reported as not held after a renewal with an unknown outcome, and no \
                 rival was granted it, so the cause may be the client or the service"
            )),
        };
        let findings = self.findings.settle(fold);
        findings.conclude(self.confirmed, otherwise).into()
    }
}
