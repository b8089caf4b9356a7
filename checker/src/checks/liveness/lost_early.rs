//! `lost-early`: a client gives up a lease that is provably still valid, for example after one lost
//! heartbeat response. This wastes work, so it harms availability but never safety.
//!
//! If a client reports that it lost a lock, the check needs three facts to prove the loss early:
//! - More than a quarter of the lease was left before its earliest expiry.
//! - No fault had affected the worker or the service since the grant.
//! - The client then released the lock, and the response was "was held".
//!
//! A release that ignores the owner also reports another client's lock as held. "Was held"
//! therefore proves nothing if the service had refused a renewal or had granted the lock to another
//! client.

use fencepost_history::body::Body;
use fencepost_history::stamp::millis;
use fencepost_history::{Refusal, RunFile};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, holds_if, plural, seconds};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, GrantId, KeyId, Mode, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "lost-early",
    about: "a client gives up a lease that is provably still valid, although no fault affected it",
    new: |run| Box::new(LostEarly::new(run)),
    live: Some(|run| Box::new(LostEarly::new(run))),
};

/// A loss is early if more than 1/`LEFT` of the lease remains. Clients stop shortly before the end,
/// but no margin is that wide.
const LEFT: i64 = 4;
/// The reason that a worker gives if the service reported the loss
/// (docs/reference/worker-protocol.md).
const TOLD: &str = Refusal::NotHeld.name();

/// A loss that was early, provided that its release finds the lock still held.
struct Loss {
    told: Stamp,
    why: String,
}

struct LostEarly {
    findings: Findings,
    /// How long the effects of a fault may last after it ends.
    recovery: i64,
    lost: HashMap<GrantId, Loss>,
    /// The newest exclusive grant of each lock.
    newest: HashMap<KeyId, GrantId>,
    exercised: u64,
}

impl LostEarly {
    fn new(run: &RunFile) -> Self {
        LostEarly {
            findings: Findings::default(),
            recovery: millis(run.allow.recovery_ms),
            lost: HashMap::new(),
            newest: HashMap::new(),
            exercised: 0,
        }
    }

    fn disturbed(&self, cx: &Cx<'_>, g: &Grant) -> bool {
        let from = g.acquire.time.saturating_sub(self.recovery);
        let faults = &cx.fold.faults;
        cx.fold.is_cold(g.acquire) || faults.touch(g.worker, from, cx.seen.now.time)
    }

    fn lost(&mut self, cx: &Cx<'_>, g: &Grant) {
        if self.disturbed(cx, g) {
            return;
        }
        self.exercised += 1;
        let now = cx.seen.now;
        let needed = g.ttl.map_or(0, |ttl| ttl / LEFT);
        let enough = g.earliest_expiry().is_none_or(|p| p - now.time > needed);
        if !enough || g.release.is_some() {
            return;
        }
        let why = match &cx.seen.said {
            Body::Lost { reason, .. } => reason.as_deref(),
            _ => None,
        };
        if why == Some(TOLD) {
            return;
        }
        let why = why.unwrap_or("no reason given").to_owned();
        self.lost.insert(g.id, Loss { told: now, why });
    }
}

/// Whether a renewal of `g` was reported, or a self-renewing library kept it past its first lease.
fn was_renewed(g: &Grant, release: Stamp) -> bool {
    let outlived = g.earliest_expiry().is_some_and(|end| end < release.time);
    g.renewed.is_some() || (g.self_renewing && outlived)
}

fn story(g: &Grant, loss: &Loss, release: Stamp, answer: Stamp) -> Finding {
    let left = g.earliest_expiry().map(|p| {
        format!(
            " {} before its earliest possible expiry",
            seconds(p - loss.told.time)
        )
    });
    Finding::new(format!(
        "{} gave up lock {:?}{} ({}), although it still held the lock and no fault affected it",
        g.who(),
        g.name,
        left.unwrap_or_default(),
        loss.why
    ))
    .granted(g)
    .tell(
        loss.told,
        format!("{} reports that it lost the lock", g.who()),
    )
    .cite(release)
    .tell(
        answer,
        "the release reports that the lock was still held".to_owned(),
    )
}

impl Check for LostEarly {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(g) = cx.seen.lost.and_then(|(id, _)| cx.fold.grant(id)) {
            self.lost(cx, g);
        }
        if let Some(g) = cx.seen.granted.and_then(|id| cx.fold.grant(id))
            && g.mode == Mode::Exclusive
        {
            self.newest.insert(g.key, g.id);
        }
        let What::Done(op, _) = &cx.seen.what else {
            return;
        };
        let Some(g) = op.grant.and_then(|id| cx.fold.grant(id)) else {
            return;
        };
        if op.f != F::Release {
            return;
        }
        match self.lost.remove(&g.id) {
            Some(loss)
                if op.held == Some(true)
                    && self.newest.get(&g.key).is_none_or(|id| *id == g.id) =>
            {
                let found = story(g, &loss, op.invoke, cx.seen.now);
                self.findings.add(found.at(cx.seen.now, &cx.fold.faults));
            }
            Some(_) => {}
            // The lease was renewed until its release.
            None if was_renewed(g, op.invoke) && g.lost.is_none() && !self.disturbed(cx, g) => {
                self.exercised += 1;
            }
            None => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        let why = format!(
            "{} renewed or lost without a fault, and none was abandoned while it was valid",
            plural(self.exercised, "lease")
        );
        let none = "no lease was renewed or lost without a fault";
        let otherwise = holds_if(self.exercised, why, none);
        self.findings.conclude(self.exercised, otherwise).into()
    }
}
