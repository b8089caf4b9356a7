//! Decides which fault, if any, excuses a violation. No other module makes that decision.
//!
//! An excuse belongs to one violation, and names the fault that caused it. For example, the crash
//! of a server that is not durable excuses the loss of a grant from before the crash. It does not
//! excuse two overlapping grants that were both requested after it.
//!
//! An excused violation is still detected and counted. The `rules` of `run.json` list the excuses
//! that apply. Only the late write of a lock without tokens needs no such entry.

use std::collections::BTreeSet;

use fencepost_history::names::LOST_UPDATE;
use fencepost_history::run::Excuse;
use fencepost_history::{Expected, FaultKind, RunFile, Stamp};

use super::faults::{Fault, Faults};
use super::leaders::Leaders;

/// What a violation shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    /// A grant ended before its earliest possible expiry.
    EndedEarly,
    /// A grant ended early, and the lock was granted again to a request that was sent at `asked`.
    Regranted { asked: Stamp },
    /// The service forgot a token or a release.
    Forgotten,
    /// A write with a fencing token, or without one, may have come after its lease.
    LateWrite { has_token: bool },
}

/// A fault that may excuse a violation, by its position in [`Faults::all`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub excuse: Excuse,
    pub fault: usize,
}

/// How long after a heal a delayed write may arrive, or a deposed leader may serve before the
/// controller has seen it, in nanoseconds.
const SETTLING: i64 = 3_000_000_000;

/// The excuses that a run allows, and that fit what its system promises.
#[derive(Default)]
pub(super) struct Excuses {
    allowed: Vec<Excuse>,
    weaknesses: Vec<Excuse>,
    /// See [`token_is_optional`].
    token_is_optional: bool,
    /// The store is the worker's own, and keeps its data on the lock's servers.
    pub(super) store_shares_servers: bool,
    /// The number of servers, if it is known.
    nodes: Option<u64>,
}

/// Whether a fault can excuse the late write of a grant without a token, which the reference store
/// cannot reject. That never applies to a lock that promises tokens. If the scenario expects that
/// no update is lost, it applies only to a lock that is declared to have none.
pub(crate) fn token_is_optional(run: &RunFile) -> bool {
    let relies_on_token = run.store.fenced && run.store.own.is_none();
    let expects_no_loss = run.expect.get(LOST_UPDATE) == Some(&Expected::Holds);
    let is_required = run.fence_declared || (run.system.fence && expects_no_loss);
    relies_on_token && !is_required
}

impl Excuses {
    pub(super) fn new(run: &RunFile) -> Excuses {
        let own_store = run.store.own.as_ref();
        let fits = |excuse: &Excuse| match excuse {
            Excuse::Crash => !run.system.durable,
            Excuse::Failover => run.system.asynchronous,
            Excuse::Clock => true,
            Excuse::HealthCheck => Some(run.system.lock_delay_ms) > run.lease.ttl_ms,
            Excuse::LateWrite => own_store.is_none() && (!run.store.fenced || !run.system.fence),
        };
        let listed = run.rules.excuses.iter().chain(&run.rules.weaknesses);
        Excuses {
            allowed: listed.copied().filter(fits).collect(),
            weaknesses: run.rules.weaknesses.clone(),
            token_is_optional: token_is_optional(run),
            store_shares_servers: own_store.is_some_and(|own| own.service.is_none()),
            nodes: run.nodes,
        }
    }

    /// Whether a declared weakness allows this excuse.
    pub(super) fn is_declared(&self, excuse: Excuse) -> bool {
        self.weaknesses.contains(&excuse)
    }

    /// Whether the run accepts that the store cannot reject a former holder's write.
    pub(super) fn store_is_defenceless(&self, has_token: bool) -> bool {
        (self.token_is_optional && !has_token) || self.allowed.contains(&Excuse::LateWrite)
    }

    /// Whether every server was dead from `from` to `to`. A grant in that time cannot have come
    /// from the service, so data loss on the servers does not excuse it.
    fn all_were_dead(&self, faults: &Faults, from: Stamp, to: Stamp) -> bool {
        let spans_it = |fault: &&Fault| {
            fault.is(FaultKind::ends)
                && fault.sure.is_some_and(|sure| sure.index < from.index)
                && fault.heal.is_none_or(|heal| to.index < heal.index)
        };
        let targets = faults.all.iter().filter(spans_it).flat_map(|f| &f.targets);
        let dead: BTreeSet<_> = targets.filter(|t| t.starts_with("node:")).collect();
        !dead.is_empty() && self.nodes == Some(dead.len() as u64)
    }

    /// The faults that may have caused a violation, the latest first. `since` is when the client
    /// sent the last request whose effect was lost, and `at` completes the violation.
    pub(super) fn candidates(
        &self,
        (faults, leaders): (&Faults, &Leaders),
        harm: Harm,
        since: Stamp,
        at: Stamp,
    ) -> Vec<Candidate> {
        let allows = |excuse| self.allowed.contains(&excuse);
        let not_before = |event: Option<Stamp>| event.is_none_or(|e| since.index < e.index);
        let excuse = |fault: &Fault| {
            let on_server = fault.targets.iter().any(|t| t.starts_with("node:"));
            let has_settled = fault.end.is_some_and(|end| {
                since.time > end.time.saturating_add(SETTLING) && !leaders.were_several(since)
            });
            match harm {
                Harm::LateWrite { has_token } => {
                    let may_delay = on_server || fault.is(FaultKind::hides_the_loss);
                    (may_delay && !has_settled && self.store_is_defenceless(has_token))
                        .then_some(Excuse::LateWrite)
                }
                _ if !on_server => None,
                _ if fault.is(FaultKind::ends)
                    && allows(Excuse::Crash)
                    && not_before(fault.sure.or(fault.end)) =>
                {
                    Some(Excuse::Crash)
                }
                Harm::EndedEarly | Harm::Regranted { .. }
                    if fault.kind == Some(FaultKind::Clock) =>
                {
                    (allows(Excuse::Clock) && not_before(fault.end)).then_some(Excuse::Clock)
                }
                Harm::EndedEarly if allows(Excuse::HealthCheck) && !has_settled => {
                    Some(Excuse::HealthCheck)
                }
                _ => {
                    let may_depose = fault.is(FaultKind::may_end_connections);
                    (may_depose && allows(Excuse::Failover) && !has_settled)
                        .then_some(Excuse::Failover)
                }
            }
        };
        if self.allowed.is_empty() && harm != (Harm::LateWrite { has_token: false }) {
            return Vec::new();
        }
        if matches!(harm, Harm::Regranted { asked } if self.all_were_dead(faults, asked, at)) {
            return Vec::new();
        }
        let all = faults.all.iter().enumerate().rev();
        all.filter(|(_, fault)| !fault.skipped && fault.start.index < at.index)
            .filter_map(|(n, fault)| Some((excuse(fault)?, n)))
            .map(|(excuse, fault)| Candidate { excuse, fault })
            .collect()
    }
}

/// The first candidate that the whole history supports. If the controller knew the leader, a
/// failover counts only if it saw another server lead afterwards.
pub(super) fn confirmed(
    (faults, leaders): (&Faults, &Leaders),
    candidates: &[Candidate],
) -> Option<Candidate> {
    candidates.iter().copied().find(|candidate| {
        let fault = &faults.all[candidate.fault];
        let is_verified = fault.kind == Some(FaultKind::Failover) && fault.sure.is_some();
        candidate.excuse != Excuse::Failover
            || is_verified
            || leaders.changed(fault.start, u64::MAX) != Some(false)
    })
}
