//! The `holder-rejected` check: a user's store must not reject the current holder of a lock. The
//! usual cause is a comparison that refuses a token which the store has already seen.

use fencepost_history::{EventType, Refusal, RunFile};

use crate::checks::finding::{Findings, holds_if, not_applicable, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, Op, Scope, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "holder-rejected",
    about: "your own store rejected the current holder of a lock",
    new: |_| Box::new(HolderRejected::default()),
    live: Some(|_| Box::new(HolderRejected::default())),
};

/// Why the checks of a user's store do not apply to any other.
pub(super) const NOT_OWN: &str = "the store is not the worker's own";

#[derive(Default)]
struct HolderRejected {
    findings: Findings,
    accepted: u64,
}

/// Whether nothing can have told the store that `grant` is over. A store may look at the lease
/// itself, so a fault that may have damaged that lease counts too.
fn is_current(fold: &Fold, grant: &Grant, now: Stamp) -> bool {
    let highest = fold.highest_until(grant.key, now.index);
    let mut faults = (fold.faults).affecting(Scope::Any, grant.acquire.time, now.time);

    grant.certain_at(now)
        && highest.is_none_or(|(token, _)| token <= grant.fence.unwrap_or(0))
        && fold.granted_after(grant.key, grant.ok).next().is_none()
        && !faults.any(|fault| fault.is_on_servers())
}

fn story(fold: &Fold, grant: &Grant, op: &Op, done: Stamp) -> Finding {
    let (who, verb, token) = (grant.who(), op.f.name(), with_token(op.fence));
    Finding::new(format!(
        "the store rejected a {verb}{token}, although {who} held lock {:?} and no higher token had been granted for that lock",
        op.name
    ))
    .granted(grant)
    .tell(op.invoke, format!("{who} sends a {verb}{token}"))
    .tell(done, "the store rejects it")
    .at(done, &fold.faults)
}

impl Check for HolderRejected {
    fn event(&mut self, cx: &Cx<'_>) {
        let What::Done(op, kind) = &cx.seen.what else {
            return;
        };
        if cx.run.store.own.is_none() || !matches!(op.f, F::Read | F::Write) {
            return;
        }

        self.accepted += u64::from(*kind == EventType::Ok);
        if cx.event.says(Refusal::StaleFence)
            && let Some(grant) = op.grant.and_then(|id| cx.fold.grant(id))
            && is_current(cx.fold, grant, cx.seen.now)
        {
            self.findings.add(story(cx.fold, grant, op, cx.seen.now));
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, run: &RunFile, _: &Fold) -> Answers {
        if run.store.own.is_none() {
            return not_applicable(NOT_OWN).into();
        }

        let why = plural(self.accepted, "accepted operation") + ", and no holder was rejected";
        let otherwise = holds_if(self.accepted, why, "the store accepted nothing");
        self.findings.conclude(self.accepted, otherwise).into()
    }
}
