//! `fence-monotonic`: fencing tokens must increase. If one grant was returned before another grant
//! of the same lock was requested, the later one must have a higher token. Two owners must never
//! get the same token. Only shared grants, or grants of one owner, may repeat a token.
//!
//! The tokens of two overlapping acquires may come in either order.
//!
//! If the history declares that tokens come from one counter, they are also compared across locks.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use fencepost_history::{RunFile, names};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, holds_if, not_applicable, plural, unknown};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Candidate, F, Fold, Grant, GrantId, Harm, KeyId, Mode, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "fence-monotonic",
    about: "a later grant has no higher fencing token, or two owners received the same token",
    new: |_| Box::new(FenceMonotonic::default()),
    live: Some(|_| Box::new(FenceMonotonic::default())),
};

/// The number of earlier grants that a token is compared with after a reset.
const CONCURRENT: usize = 64;

#[derive(Default)]
struct FenceMonotonic {
    findings: Findings,
    /// For each lock, the grant with the highest token.
    top: HashMap<KeyId, Token, foldhash::fast::FixedState>,
    /// For each process with an open acquire, the value of `top` when it was invoked.
    floor: HashMap<u64, Token, foldhash::fast::FixedState>,
    ordered: u64,
    /// The numbers of grants with and without a token.
    fences: u64,
    fenceless: u64,
    one_counter: Option<OneCounter>,
}

/// A token, and the grant or re-entry that returned it.
#[derive(Clone, Copy)]
struct Token {
    fence: u64,
    grant: GrantId,
}

impl Token {
    fn grant(self, fold: &Fold) -> Option<Grant> {
        let mut grant = fold.any_grant(self.grant)?.into_owned();
        grant.fence = grant.fence.and(Some(self.fence));
        Some(grant)
    }
}

/// The state for comparing tokens across locks.
#[derive(Default)]
struct OneCounter {
    top: Option<Arc<Grant>>,
    /// The value of `top` when each open acquire was invoked, if it is the first of its lock. A
    /// later acquire may adopt an entry that an earlier one has left, with that entry's token.
    floor: HashMap<u64, Arc<Grant>>,
    requested: HashSet<KeyId>,
}

impl OneCounter {
    fn event(&mut self, cx: &Cx<'_>, findings: &mut Findings) {
        match &cx.seen.what {
            What::Invoked(process) => {
                let acquire = cx.fold.open(*process).filter(|op| op.f == F::Acquire);
                if acquire.is_some_and(|op| self.requested.insert(op.key)) {
                    self.floor
                        .extend(self.top.clone().map(|top| (*process, top)));
                }
            }
            What::Done(op, _) => {
                let floor = self.floor.remove(&op.process);
                let granted = cx.seen.granted.and_then(|id| cx.fold.grant(id));
                let Some(new) = granted.filter(|grant| grant.fence.is_some()) else {
                    return;
                };
                if let Some(old) = floor.filter(|old| new.fence <= old.fence) {
                    let how = "although the counter that all locks share had already issued";
                    findings
                        .add_excusable(story(cx.fold, &old, new, how), excuses(cx.fold, &old, new));
                }
                if self.top.as_ref().is_none_or(|top| top.fence < new.fence) {
                    self.top = Some(Arc::new(new.clone()));
                }
            }
            _ => {}
        }
    }
}

impl FenceMonotonic {
    /// Reports a token below zero. `earlier` is the grant whose token it should have exceeded.
    fn negative(&mut self, fold: &Fold, earlier: Option<&Grant>, b: &Grant, token: i64) {
        let finding = Finding::new(format!(
            "{} was granted lock {:?} with token {token}, but a fencing token must not be negative",
            b.who(),
            b.name
        ));

        let finding = earlier.into_iter().fold(finding, Finding::granted);
        let excuses = earlier.map_or(Vec::new(), |a| excuses(fold, a, b));
        self.findings
            .add_excusable(finding.granted(b).at(b.ok, &fold.faults), excuses);
    }

    fn granted(&mut self, cx: &Cx<'_>, b: &Grant) {
        let fold = cx.fold;
        let floor = self.floor.remove(&b.process);
        let floor = (floor.into_iter().chain(waited(fold, b))).max_by_key(|a| a.fence);
        let Some(fence) = b.fence else {
            self.fenceless += 1;
            if let Some(token) = cx.seen.negative_fence {
                let earlier = floor.and_then(|floor| floor.grant(fold));
                self.negative(fold, earlier.as_ref(), b, token);
            } else if cx.run.fence_declared {
                let reason = format!(
                    "{} acquires lock {:?} without a token, although the lock declares that it has one",
                    b.who(),
                    b.name
                );
                self.findings.add(Finding::new(reason).granted(b));
            }
            return;
        };
        self.fences += 1;

        let mut wrong = Vec::new();
        self.ordered += u64::from(floor.is_some());
        let reached = floor.filter(|floor| fence <= floor.fence);
        if let Some(top) = reached.and_then(|floor| floor.grant(fold))
            && is_not_higher(b, &top)
        {
            let a = least_excusable(fold, top, b);
            let excuses = excuses(fold, &a, b);
            wrong.push((Cow::Owned(a), "which is not higher than", excuses));
        }
        let twin = cx.seen.same_token.and_then(|id| fold.any_grant(id));
        if let Some(a) = twin
            && !a.same_owner(b)
            && !(a.mode == Mode::Shared && b.mode == Mode::Shared)
        {
            let excuses = excuses(fold, &a, b);
            wrong.push((a, "which repeats", excuses));
        }

        // A token that breaks both rules is one violation, which is excused only if both are.
        let least_excused = wrong
            .into_iter()
            .min_by_key(|(.., excuses)| !excuses.is_empty());
        if let Some((a, how, excuses)) = least_excused {
            self.findings
                .add_excusable(story(fold, &a, b, how), excuses);
        }

        let token = Token { fence, grant: b.id };
        let top = self.top.entry(b.key).or_insert(token);
        if top.fence < fence {
            *top = token;
        }
    }
}

/// Whether the token of `b` is wrong after that of `a`. Shared holders may have the same token, and
/// so may an owner that acquires its lock again.
fn is_not_higher(b: &Grant, a: &Grant) -> bool {
    let together = a.mode == Mode::Shared && b.mode == Mode::Shared;
    b.fence < a.fence || (b.fence == a.fence && !together && !a.same_owner(b))
}

fn excuses(fold: &Fold, a: &Grant, b: &Grant) -> Vec<Candidate> {
    let since = std::cmp::min_by_key(a.asked, b.asked, |sent| sent.index);
    fold.excuses(Harm::Forgotten, since, b.ok)
}

/// Chooses the grant to compare `b` with, which is normally `top`. If a crash may have reset the
/// tokens since `top`, it is the latest grant whose token `b` fails to exceed, because tokens must
/// rise again after a reset. Only the last grants matter: if an older one has a higher token than
/// they have, one of them has already been reported.
fn least_excusable(fold: &Fold, top: Grant, b: &Grant) -> Grant {
    if excuses(fold, &top, b).is_empty() {
        return top;
    }

    let earlier = fold.granted_until(b.key, b.acquire).take(CONCURRENT);
    let contradicted = earlier.filter(|a| is_not_higher(b, a) && a.asked.index > top.asked.index);
    let latest = contradicted.max_by_key(|a| a.asked.index);
    latest.map_or(top, Cow::into_owned)
}

/// For an exclusive grant that waited, the highest token that was returned before its
/// successful attempt. Other modes are exempt, because a waiter with an older token
/// may be notified after one with a newer token.
fn waited(fold: &Fold, b: &Grant) -> Option<Token> {
    if b.asked == b.acquire || b.mode != Mode::Exclusive {
        return None;
    }
    // `asked` is the last event before the attempt, so an equal index counts as earlier.
    let (fence, grant) = fold.highest_until(b.key, b.asked.index)?;
    (fence > 0).then_some(Token { fence, grant })
}

fn story(fold: &Fold, a: &Grant, b: &Grant, how: &str) -> Finding {
    let (x, y) = (a.fence.unwrap_or(0), b.fence.unwrap_or(0));
    Finding::new(format!(
        "{} was granted lock {:?} with token {y}, {how} token {x} of {}",
        b.who(),
        b.name,
        a.who()
    ))
    .granted(a)
    .tell(b.acquire, format!("{} requests lock {:?}", b.who(), b.name))
    .granted(b)
    .at(b.ok, &fold.faults)
}

impl Check for FenceMonotonic {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(counter) = &mut self.one_counter {
            counter.event(cx, &mut self.findings);
        } else if *cx.event.f == *names::ONE_COUNTER {
            self.one_counter = Some(OneCounter::default());
        }
        match &cx.seen.what {
            What::Invoked(p) => {
                if let Some(op) = cx.fold.open(*p)
                    && op.f == F::Acquire
                    && let Some(top) = self.top.get(&op.key)
                {
                    self.floor.insert(*p, *top);
                }
            }
            What::Done(op, _) if op.f == F::Acquire => {
                match cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
                    Some(b) => self.granted(cx, b),
                    None => drop(self.floor.remove(&op.process)),
                }
                // The next holder must also exceed the token of a re-entry.
                if cx.fold.raises_fences
                    && let Some(top) = self.top.get_mut(&op.key)
                    && let Some(raised) = cx.fold.grant(top.grant).and_then(|g| g.raised_fence)
                {
                    top.fence = top.fence.max(raised);
                }
            }
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers {
        let (with, without) = (self.fences, self.fenceless);
        if with == 0 && self.findings.is_empty() && (without > 0 || !run.system.fence) {
            return not_applicable("no grant has a fencing token").into();
        }
        if without > 0 && run.system.fence && self.findings.is_empty() {
            let why = format!(
                "{without} of {} have no fencing token",
                plural(with + without, "grant")
            );
            return unknown(why).into();
        }
        let unmet = "no lock was granted twice in succession";
        let why = format!("{} in order", plural(self.ordered, "token"));
        let otherwise = holds_if(self.ordered, why, unmet);
        let findings = self.findings.settle(fold);
        findings.conclude(self.ordered, otherwise).into()
    }
}
