//! Tracks when each lock's current fault-free period began: the time since a fault last affected
//! the servers or a worker that uses the lock. A fault can excuse a lock that stays taken, so the
//! `freed-in-time` check measures delays only within such a period. Killing a worker does not end
//! the period, because the service must free that worker's locks.

use fencepost_history::body::{Body, Phase};
use fencepost_history::names::worker_gone;
use fencepost_history::{F, FaultKind};
use hashbrown::HashMap;

use crate::checks::Cx;
use crate::checks::tally::fails;
use crate::fold::{Fault, Fold, Stamp, What};

/// Stands for the worker of an operation that names none. Every fault on a worker affects it.
pub(super) const ANY_WORKER: u32 = u32::MAX;

const FAULTS_ENDED: &str = "the faults ended";

/// The start of a fault-free period, and what happened then. `None` while a fault is active.
type Start = Option<(Stamp, &'static str)>;

pub(super) struct FaultFree {
    pub servers: Start,
    /// The start of the period for each worker that a fault has affected.
    workers: HashMap<u32, Option<Stamp>>,
    servers_faulted: bool,
    load_ended: bool,
}

impl FaultFree {
    pub(super) fn new() -> Self {
        FaultFree {
            servers: Some((Stamp::default(), "the run began")),
            workers: HashMap::new(),
            servers_faulted: false,
            load_ended: false,
        }
    }

    /// The start of the fault-free period for a lock that these workers use. Faults on other
    /// workers do not count.
    pub(super) fn start(&self, workers: &[u32]) -> Start {
        let mut affected = workers.iter().filter_map(|w| self.workers.get(w));
        affected.try_fold(self.servers?, |latest, healed| {
            let later = (*healed)?.index > latest.0.index;
            Some(
                healed
                    .filter(|_| later)
                    .map_or(latest, |at| (at, FAULTS_ENDED)),
            )
        })
    }

    pub(super) fn event(&mut self, cx: &Cx<'_>) {
        let now = cx.seen.now;
        let installing = |f: &Fault| is_active(f) && f.sure.is_none() && !f.indeterminate;
        match &cx.seen.what {
            What::Fault(_) if !self.load_ended => self.faults_changed(cx.fold, now),
            // A rolling restart that is under way may still stop one server after another.
            What::Phase(Some(Phase::FaultsEnd)) if cx.fold.faults.open().any(installing) => {}
            What::Phase(Some(Phase::FaultsEnd | Phase::Healed)) => {
                self.servers = Some((now, FAULTS_ENDED));
                self.workers.clear();
            }
            What::Phase(Some(phase)) if phase.is_over() => {
                (self.servers, self.load_ended) = (None, true);
            }
            // A new leader restarts every lease (Raft dissertation, 6.4; etcd's lessor). A run does
            // not see every election, so a failed acquire after a server fault counts as one.
            What::Done(op, kind) if op.f == F::Acquire && self.servers_faulted => {
                let error = cx.event.error.as_deref();
                if fails(*kind, error) && !worker_gone(error) {
                    self.servers = self
                        .servers
                        .and(Some((now, "the servers returned their last error")));
                }
            }
            _ if matches!(cx.seen.said, Body::Leader { node: Some(_) }) => {
                self.servers = self.servers.and(Some((now, "a new leader was elected")));
            }
            _ => {}
        }
    }

    fn faults_changed(&mut self, fold: &Fold, now: Stamp) {
        self.servers_faulted = fold.faults.have_hit_servers();
        self.servers = self.servers.or(Some((now, FAULTS_ENDED)));
        for healed in self.workers.values_mut() {
            healed.get_or_insert(now);
        }
        for fault in fold.faults.open().filter(|f| is_active(f)) {
            self.servers = self.servers.filter(|_| !fault.nodes);
            let affected = fault.workers.iter().chain([&ANY_WORKER]);
            self.workers.extend(affected.map(|w| (*w, None)));
        }
    }
}

/// Whether a fault may still keep a lock from being freed. A killed worker does not count, because
/// its lock must be freed.
fn is_active(f: &Fault) -> bool {
    f.end.is_none() && (f.nodes || (!f.is(FaultKind::ends) && !f.workers.is_empty()))
}
