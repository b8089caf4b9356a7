//! `owner-only`: only the owner may release or renew a lock. The check is violated if a release or
//! renewal returns "was held" for a grant that was never acquired, was already released, or was
//! superseded by another client's grant before the call. A response of "ok, nothing to do" does not
//! count as a success.

use fencepost_history::{EventType, RunFile};

use super::unreturned_grants::UnreturnedGrants;
use crate::checks::finding::{Findings, holds_if, not_applicable, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Candidate, F, Fold, Grant, Harm, Op, What};
use crate::verdict::{Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: "owner-only",
    about: "a release or renewal succeeded for a client that did not hold the lock",
    new: |_| Box::new(OwnerOnly::default()),
    live: Some(|_| Box::new(OwnerOnly::default())),
};

#[derive(Default)]
struct OwnerOnly {
    findings: Findings,
    /// Findings that rely on the order of tokens. They are dropped if any token went backwards.
    by_fence: Vec<(Finding, Vec<Candidate>)>,
    pending: UnreturnedGrants,
    /// The number of releases and renewals of a lock that was not held, whatever their response.
    exercised: u64,
    /// Releases whose responses do not say whether the lock was held.
    silent: u64,
}

impl OwnerOnly {
    fn answered(&mut self, cx: &Cx<'_>, op: &Op, success: bool) {
        let Some(a) = op.grant.and_then(|id| cx.fold.grant(id)) else {
            self.stranger(cx, op, success);
            return;
        };
        let operation = culprit(cx, op);
        let verb = verb(operation);
        if let Some(freed) = a.freed.filter(|f| f.index < op.invoke.index) {
            self.exercised += 1;
            if success {
                let f = reused(a, verb)
                    .tell(freed, "its release succeeds")
                    .tell(
                        op.invoke,
                        format!("{} {verb} lock {:?} again", a.who(), a.name),
                    )
                    .tell(cx.seen.now, "the operation succeeds")
                    .caused_by(operation)
                    .at(cx.seen.now, &cx.fold.faults);
                let released = a.release.unwrap_or(freed);
                let excuses = cx.fold.excuses(Harm::Forgotten, released, cx.seen.now);
                self.findings.add_excusable(f, excuses);
            }
            return;
        }
        self.superseded(cx, a, operation, success);
    }

    fn superseded(&mut self, cx: &Cx<'_>, a: &Grant, operation: Culprit, success: bool) {
        let (verb, sent) = (verb(operation), operation.invoke);
        let rival = cx.fold.successors(a, sent.index).next();
        let Some(b) = rival.as_deref() else { return };
        self.exercised += 1;
        if !success {
            return;
        }
        let mut f = Finding::new(format!(
            "{} {verb} lock {:?}{} successfully, although it has been granted to {}{}",
            a.who(),
            a.name,
            with_token(a.fence),
            b.who(),
            with_token(b.fence)
        ))
        .granted(a)
        .granted(b)
        .tell(
            sent,
            format!(
                "{} {verb} lock {:?}{}",
                a.who(),
                a.name,
                with_token(a.fence)
            ),
        )
        .tell(cx.seen.now, "the operation succeeds")
        .caused_by(operation)
        .at(cx.seen.now, &cx.fold.faults);
        let excuses = cx.fold.excuses(Harm::Forgotten, a.asked, cx.seen.now);
        if b.asked.index >= a.ok.index {
            self.findings.add_excusable(f, excuses);
        } else {
            f.reason += ", unless the tokens were issued out of order";
            f.details.assumes_token_order = true;
            self.by_fence.push((f, excuses));
        }
    }

    /// Handles an operation on an unknown grant. It is a violation only if the grant provably never
    /// existed.
    fn stranger(&mut self, cx: &Cx<'_>, op: &Op, success: bool) {
        let never = !cx.fold.known.contains(op.key, &op.owner, op.fence)
            && cx.fold.unknown_acquire(op.key).is_none();
        if !never {
            return;
        }
        if !success {
            self.exercised += u64::from(!cx.fold.may_have_returned(op.key));
            return;
        }
        let operation = culprit(cx, op);
        let does = format!(
            "{} {} lock {:?}{}",
            cx.fold.naming.name(op.who),
            verb(operation),
            op.name,
            with_token(op.fence)
        );
        let finding = Finding::new(format!(
            "{does} successfully, although no acquire returned that grant"
        ))
        .tell(op.invoke, does)
        .tell(cx.seen.now, "the operation succeeds")
        .caused_by(operation)
        .at(cx.seen.now, &cx.fold.faults);
        let certain = self.pending.add(cx, op, finding);
        self.certain(certain);
    }

    fn certain(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            self.exercised += 1;
            self.findings.add(finding);
        }
    }
}

fn culprit(cx: &Cx<'_>, op: &Op) -> Culprit {
    let role = match op.f {
        F::Renew => Role::StaleRenewal,
        _ => Role::StaleRelease,
    };
    Culprit::new(role, op, Some(cx.seen.now))
}

fn verb(operation: Culprit) -> &'static str {
    match operation.role {
        Role::StaleRenewal => "renews",
        _ => "releases",
    }
}

fn reused(a: &Grant, verb: &str) -> Finding {
    Finding::new(format!(
        "{} {verb} lock {:?}{} successfully, although that grant has been released",
        a.who(),
        a.name,
        with_token(a.fence)
    ))
    .granted(a)
}

impl Check for OwnerOnly {
    fn event(&mut self, cx: &Cx<'_>) {
        if let What::Done(op, kind) = &cx.seen.what {
            let success = match op.f {
                F::Release if *kind == EventType::Ok => {
                    self.silent += u64::from(op.held.is_none());
                    match op.held {
                        Some(held) => held,
                        None => return,
                    }
                }
                F::Release => false,
                F::Renew => *kind == EventType::Ok,
                F::Acquire => {
                    let certain = self.pending.returned(cx.fold, op);
                    return self.certain(certain);
                }
                _ => return,
            };
            if *kind != EventType::Info {
                self.answered(cx, op, success);
            }
            return;
        }
        if let Some((id, sent, _)) = cx.seen.renewed
            && let Some(a) = cx.fold.grant(id)
        {
            let renewal = Culprit::under(Role::StaleRenewal, a, sent, Some(cx.seen.now));
            self.superseded(cx, a, renewal, true);
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(mut self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers {
        if !fold.disordered {
            for (finding, excuses) in self.by_fence {
                self.findings.add_excusable(finding, excuses);
            }
        }
        if self.silent > 0 && self.exercised == 0 {
            return not_applicable("the lock does not report a release of a grant that has ended")
                .into();
        }
        if !run.system.lease && self.exercised == 0 && self.findings.is_empty() {
            return not_applicable("the locks have no lease, so no client held an expired one")
                .into();
        }

        let s = if self.exercised == 1 { "" } else { "s" };
        let why = format!(
            "{} or renewal{s} by a client that did not hold the lock, all refused",
            plural(self.exercised, "release")
        );
        let otherwise = holds_if(
            self.exercised,
            why,
            "no client released or renewed a lock that it did not hold; leave this check out of `expect`, or set `story.again`",
        );
        let findings = self.findings.settle(fold);
        findings.conclude(self.exercised, otherwise).into()
    }
}
