//! The `double-holder` check: a lock must not have more holders at once than its mode allows. For
//! example, a mutex allows one. A client also counts as a holder if it reports that it holds the
//! lock, or acts under it. The class of a violation names the cause:
//!
//! - `service`: the service granted the lock before the earlier grant could have expired.
//! - `client`: a client claimed or used a grant that had ended, and no fault kept it from noticing.
//! - `limit`: as `client`, but a fault such as a pause hid the expiry, or the server ended an idle
//!   session. This is a limitation of all leases.

use fencepost_history::RunFile;
use hashbrown::HashSet;

use super::lease_limit::{LeaseLimits, Limit, Proof, may_have_been_revoked};
use super::overlapping_grants::{OverlappingGrants, overlaps};
use super::store_order::StoreOrder;
use crate::checks::finding::{Findings, Otherwise, holds_if, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Belief, Candidate, Fold, Grant, GrantId, Harm, How, Mode, Stamp, What};
use crate::store::{LockGroup, StoreOp};
use crate::verdict::{CheckResult, Culprit, Role, Verdict};

pub(crate) const ENTRY: Entry = Entry {
    name: "double-holder",
    about: "two clients hold, claim or use one lock at once",
    new: |run| Box::new(DoubleHolder::new(run)),
    // The store's log gets its second pass only after the run.
    live: Some(|run| {
        Box::new(DoubleHolder {
            store_order: None,
            ..DoubleHolder::new(run)
        })
    }),
};

pub(crate) const SERVICE: &str = "double-holder.service";
pub(crate) const CLIENT: &str = "double-holder.client";
pub(crate) const LIMIT: &str = "double-holder.limit";
pub(crate) const CLASSES: &[&str] = &[SERVICE, CLIENT, LIMIT];

/// The most rivals that are counted for one claim or use of an ended grant.
const RIVALS: usize = 64;

struct DoubleHolder {
    permits: u64,
    limits: LeaseLimits,
    service: OverlappingGrants,
    client: Findings,
    limit: Findings,
    store_order: Option<StoreOrder>,
    /// The pairs of grants that have been reported. The flag lets a holder be reported once while
    /// a fault excuses it, and once after that excuse has ended.
    told: HashSet<(GrantId, GrantId, bool)>,
    handovers: u64,
    takeovers: u64,
    met: Met,
}

impl DoubleHolder {
    fn new(run: &RunFile) -> Self {
        let permits = run.permits.unwrap_or(1).max(1);
        DoubleHolder {
            permits,
            limits: LeaseLimits::new(run),
            service: OverlappingGrants::new(permits),
            client: Findings::default(),
            limit: Findings::default(),
            store_order: Some(StoreOrder::default()),
            told: HashSet::new(),
            handovers: 0,
            takeovers: 0,
            met: Met::default(),
        }
    }

    /// Handles evidence that a worker believed in a grant, and reports the rivals that provably
    /// held the lock at that moment.
    fn believed(&mut self, cx: &Cx<'_>, belief: Belief) {
        let Some(a) = cx.fold.grant(belief.grant) else {
            return;
        };
        if !a.over_at(belief.at) {
            return;
        }
        let op = match &cx.seen.what {
            What::Done(op, _) => Some(op),
            _ => None,
        };
        let proof = Proof {
            how: belief.how,
            act: cx.seen.now,
            at: cx.seen.now,
            believed: Some(belief.at),
            from: op.map(|op| op.invoke),
            write: op
                .filter(|op| op.f.changes())
                .map(|op| Culprit::new(Role::LateWrite, op, Some(cx.seen.now))),
        };
        if a.mode == Mode::Semaphore {
            let mut others = Vec::from_iter(cx.fold.live_since(a.key, belief.at));
            others.retain(|b| b.id != a.id && b.certain_at(belief.at));
            if others.len() as u64 >= self.permits {
                let others = Vec::from_iter(others.iter().map(|b| &**b));
                self.overheld(cx.fold, a, &others, &proof);
            }
            return;
        }

        let rivals = (cx.fold.live_since(a.key, a.ok)).filter(|b| overlap(a, b, belief.at));
        let mut rivals = Vec::from_iter(rivals.take(RIVALS));
        let live = rivals.partition_point(|b| b.is_live());
        rivals[live..].reverse();
        for b in rivals {
            self.overheld(cx.fold, a, &[&b], &proof);
        }
    }

    fn overheld(&mut self, fold: &Fold, a: &Grant, others: &[&Grant], proof: &Proof) {
        let at = proof.at;
        let limit = self.limits.find(fold, a, others, proof);

        // Noticing a loss late is neither a claim nor a use.
        if limit.is_none() && proof.how == How::Noticed {
            return;
        }

        let waivers = waivers(fold, a, others, at);
        let is_provisional = limit.is_some() || !waivers.is_empty();
        let first = others.first().map_or(a.id, |g| g.id);
        if !self.told.insert((a.id, first, is_provisional)) {
            return;
        }

        let is_of_service = limit.is_none()
            && (others.first()).is_some_and(|rival| may_have_been_revoked(fold, a, rival));
        let why = why_still_held(fold, a, limit, is_of_service);
        let mut finding = story(a, others, proof, why).outlived(a, at, &fold.faults);
        if limit.is_some() {
            return self.limit.add(finding);
        }

        for record in &mut finding.details.faults {
            record.hid_expiry = false;
        }
        if is_of_service {
            self.service.add(finding, waivers);
        } else {
            self.client.add_excusable(finding, waivers);
        }
    }
}

/// Counts the grants that could have conflicted, to tell whether the check was exercised.
#[derive(Default)]
struct Met {
    exclusive: u64,
    shared: u64,
    /// The number of grants that filled a semaphore.
    full: u64,
    /// The most permits of one semaphore that were provably held at once.
    most: u64,
}

impl Met {
    fn granted(&mut self, fold: &Fold, b: &Grant, permits: u64) {
        match b.mode {
            Mode::Exclusive => self.exclusive += 1,
            Mode::Shared => self.shared += 1,
            Mode::Semaphore => {
                let held = fold.held_permits(b.key);
                self.most = self.most.max(held);
                self.full += u64::from(held >= permits);
            }
        }
    }

    /// How often the check was exercised, and its result if there is no violation.
    fn conclude(&self, handovers: u64, permits: u64) -> (u64, Otherwise) {
        let handed = plural(handovers, "handoff");
        if self.most > 0 && self.exclusive == 0 {
            let why = format!(
                "full {}, never more than {permits} at once",
                times(self.full)
            );
            let none = format!(
                "at most {} of {permits} permits were held: nothing could conflict",
                self.most
            );
            return (self.full, holds_if(self.full, why, &none));
        }
        let (why, none) = match (self.exclusive, self.shared) {
            (0, 1..) => (
                String::new(),
                "every grant was shared: nothing could conflict",
            ),
            (_, 0) => (
                format!("{handed}, and never two holders at once"),
                "the lock never went from one client to another",
            ),
            _ => (
                format!("{handed} between conflicting modes, and never two such holders at once"),
                "no two grants met that could conflict",
            ),
        };
        (handovers, holds_if(handovers, why, none))
    }
}

fn times(n: u64) -> String {
    match n {
        1 => "once".to_owned(),
        n => format!("{n} times"),
    }
}

/// The server faults within the last lease that the user has waived, and that may have made the
/// service forget a self-renewing lock. For other locks, the class `service` reports that.
fn waivers(fold: &Fold, a: &Grant, others: &[&Grant], at: Stamp) -> Vec<Candidate> {
    let (Some(ttl), Some(rival), true) = (a.ttl, others.first(), a.self_renewing) else {
        return Vec::new();
    };

    let mut candidates = fold.excuses(Harm::Regranted { asked: rival.asked }, a.asked, at);
    candidates.retain(|candidate| {
        let end = fold.faults.all[candidate.fault].end;
        end.is_none_or(|end| at.time <= end.time.saturating_add(ttl))
    });
    candidates
}

/// Whether `b` was provably held at some moment between the end of `a` and `x`. It is false if both
/// were provably held at once, because that is the class `service`.
///
/// `b` may have waited for a long time, and its earliest expiry counts from its request. But it was
/// granted either within the lease of `a` or after it, and there were two holders in both cases. In
/// the second case, its lease counts from the earliest expiry of `a` or later.
fn overlap(a: &Grant, b: &Grant, x: Stamp) -> bool {
    if b.id == a.id || !b.conflicts(a) || b.ok.index > x.index {
        return false;
    }
    let lease = match (a.lease(), b.lease()) {
        // The grant of `b` ended the lease of `a`, however long `b` had waited for it.
        (Some(first), _) if a.self_renewing && first.takeover() == Some(b.ok) => None,
        (Some(first), Some(second)) if b.ttl.is_some() && a.is_superseded_by(b) => {
            Some(second.earliest_expiry_after(first))
        }
        _ => b.earliest_expiry(),
    };
    let over = |s: Stamp| {
        b.until.is_some_and(|u| u.index <= s.index) || lease.is_some_and(|p| p <= s.time)
    };
    let end = lease
        .unwrap_or(i64::MAX)
        .min(b.until.map_or(i64::MAX, |u| u.time));
    let both = !over(b.ok) && !over(a.ok) && end > a.end_time();
    both && !overlaps(a, b) && !overlaps(b, a)
}

/// A clause that says why the holder of `a` did not stop.
fn why_still_held(fold: &Fold, a: &Grant, limit: Option<Limit<'_>>, is_of_service: bool) -> String {
    let why = match limit {
        Some(Limit::Fault(fault)) => {
            return format!("fault {:?} kept it from noticing", fault.fault);
        }
        Some(Limit::IdleSession) => "the server may end a session that is idle for so long",
        Some(Limit::WriteInFlight) => "its write had begun before that report",
        None if is_of_service => "a fault on the servers may have ended its lease early",
        None if a.self_renewing && a.ended_otherwise().is_none() => {
            "its library renews by itself, so either its renewals had stopped or the lock was \
             granted too often"
        }
        None if fold.faults.hid_expiry(a).is_none() => "no fault kept it from noticing",
        None if a.ttl.is_some() => "its own deadline should have stopped it",
        None => "it should have noticed that after the fault was healed",
    };
    why.to_owned()
}

fn story(a: &Grant, others: &[&Grant], proof: &Proof, why: String) -> Finding {
    let after = match a.ended_otherwise() {
        Some(ended) => format!(" after it {ended},"),
        // The history does not show when such a lease ends.
        None if a.self_renewing => String::new(),
        None => " beyond its lease,".to_owned(),
    };
    let (did, does) = match proof.how {
        How::Claimed => ("claimed", "claims"),
        How::Acted => ("used", "uses"),
        How::Noticed => ("believed that it held", "believes that it holds"),
    };
    let holders = others
        .iter()
        .map(|b| b.who())
        .collect::<Vec<_>>()
        .join(" and ");
    let mut f = Finding::new(format!(
        "{} {did} lock {:?}{}{after} while {holders} held it; {why}",
        a.who(),
        a.name,
        with_token(a.fence)
    ))
    .granted(a);
    for b in others {
        f = f.granted(b);
    }
    if let Some(from) = proof.from {
        f = f.cite(from);
    }
    f.details.operation = proof.write;
    f.tell(
        proof.act,
        format!("{} still {does} lock {:?}", a.who(), a.name),
    )
}

impl Check for DoubleHolder {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(store_order) = &mut self.store_order {
            store_order.event(cx);
        }
        if let Some(b) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
            let (handed, taken) = turnover(cx.fold, b);
            self.handovers += u64::from(handed);
            self.takeovers += u64::from(taken);
            self.met.granted(cx.fold, b, self.permits);
        }
        self.service.event(cx);
        for belief in &cx.seen.beliefs {
            self.believed(cx, *belief);
        }
    }

    fn asks_store(&self, fold: &Fold) -> Vec<LockGroup> {
        Vec::from_iter(self.store_order.iter().flat_map(|c| c.suspect_locks(fold)))
    }

    fn store_again(&mut self, fold: &Fold, op: &StoreOp) {
        let late = self.store_order.as_mut().and_then(|c| c.store(fold, op));
        let Some(late) = late.filter(|late| overlap(&late.a, &late.b, late.b.ok)) else {
            return;
        };
        let proof = Proof {
            how: How::Acted,
            act: late.done.unwrap_or(late.op),
            at: late.at(),
            believed: None,
            from: Some(late.op),
            write: Some(late.culprit()),
        };
        self.overheld(fold, &late.a, &[&late.b], &proof);
    }

    fn certain(&self) -> u64 {
        self.service.certain().count + self.client.count + self.limit.count
    }

    fn tell(&self, _: &Fold) -> Vec<(&'static str, Finding)> {
        [
            (SERVICE, self.service.certain()),
            (CLIENT, &self.client),
            (LIMIT, &self.limit),
        ]
        .into_iter()
        .flat_map(|(name, findings)| findings.told(name))
        .collect()
    }

    fn finish(self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        let (exercised, otherwise) = self.met.conclude(self.handovers, self.permits);
        let service = self.service.finish(fold).conclude(exercised, otherwise);
        let why = plural(self.takeovers, "takeover")
            + " of an unreleased lock, and no later use by its holder";
        let none = "no lock was taken over from a client that had not released it";
        let rest =
            |f: Findings| f.conclude(self.takeovers, holds_if(self.takeovers, why.clone(), none));
        let (client, limit) = (rest(self.client.settle(fold)), rest(self.limit));
        Answers {
            own: overall(&[&service, &client, &limit]),
            classes: vec![(SERVICE, service), (CLIENT, client), (LIMIT, limit)],
        }
    }
}

/// The result of the whole check: violated if any class is, and otherwise that of `service`.
fn overall(classes: &[&CheckResult; 3]) -> CheckResult {
    let violated = classes.iter().filter(|c| c.verdict == Verdict::Violated);
    let worst = violated.min_by_key(|c| c.details.all_excused);
    let mut all = (*worst.unwrap_or(&classes[0])).clone();
    all.count = classes.iter().map(|c| c.count).sum();
    all
}

/// Returns whether this grant follows a conflicting grant to another owner (a handoff), and whether
/// that owner's lease expired before it released the lock (a takeover).
pub(crate) fn turnover(fold: &Fold, b: &Grant) -> (bool, bool) {
    let recent = || fold.live_of(b.key).chain(fold.just_ended(b.key));
    let mut handed = b.mode == Mode::Semaphore && recent().any(|a| !a.same_owner(b));
    for a in (fold.live_rivals(b.key, b.mode)).chain(fold.just_ended(b.key)) {
        if a.id == b.id || a.same_owner(b) {
            continue;
        }
        handed |= a.conflicts(b);
        let expiry = if a.self_renewing && a.lost.is_none() {
            a.latest_expiry()
        } else {
            a.earliest_expiry()
        };
        let ran_out = a.release.is_none_or(|r| expiry.is_some_and(|p| r.time > p));
        // A grant that is never released stays live, but it is taken over only once.
        let first = || {
            let others = recent().filter(|g| g.id != b.id);
            a.successor(b.ok, others).is_none()
        };
        if ran_out && !a.ends_idle() && a.over_at(b.ok) && a.conflicts(b) && first() {
            return (true, true);
        }
    }
    (handed, false)
}
