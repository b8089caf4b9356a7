//! Works out how late an acquire can reach the service, if a network fault has blocked it.
//!
//! TCP doubles its wait after each retransmission, even for a closed socket. So a request can
//! arrive as long after the heal as it was blocked before it, and a later fault can block it again.

use fencepost_history::FaultKind;

use crate::fold::{Fault, Fold, Op, Scope, Stamp};

/// TCP's first retransmission timeout on a new connection, in nanoseconds.
const FIRST_RETRANSMISSION: i64 = 1_000_000_000;

/// How long after its sending a later fault can still delay a request, in nanoseconds. Linux
/// abandons a closed socket after eight retransmissions, which take about 100 s on a fast network.
const LONGEST_REPEATED_DELAY: i64 = 120_000_000_000;

pub(super) fn blocks_packets(fault: &Fault) -> bool {
    matches!(fault.kind, Some(FaultKind::Cut | FaultKind::Packets)) && !fault.is_proxy()
}

/// Whether a network fault has not been healed yet. The end of one fault does not free a request
/// that another still blocks.
pub(super) fn is_network_faulty(fold: &Fold, now: Stamp) -> bool {
    let mut faults = fold.faults.affecting(Scope::Any, now.time, now.time);
    faults.any(|fault| blocks_packets(fault) && fault.end.is_none())
}

/// An acquire of unknown outcome that may not have reached the service yet.
struct Blocked {
    worker: Option<u32>,
    sent: i64,
    /// It is `None` until the faults that first blocked the request have been healed.
    arrives_by: Option<i64>,
}

impl Blocked {
    fn may_be_blocked_by(&self, fault: &Fault) -> bool {
        let is_on_path = self
            .worker
            .is_none_or(|worker| fault.workers.contains(&worker))
            || (fault.kind == Some(FaultKind::Packets) && fault.nodes);
        self.arrives_by
            .is_none_or(|time| is_on_path && fault.start.time <= time)
    }

    fn latest_arrival(&self, healed: i64) -> i64 {
        let backoff = healed
            .saturating_sub(self.sent)
            .saturating_add(FIRST_RETRANSMISSION);
        let arrival = healed.saturating_add(backoff);

        // Without this limit, each partition would double the time in which a leak is excused.
        let limit = self.sent.saturating_add(LONGEST_REPEATED_DELAY);
        self.arrives_by
            .map_or(arrival, |earlier| arrival.min(limit).max(earlier))
    }
}

/// The blocked acquires of one lock.
#[derive(Default)]
pub(super) struct Retransmissions {
    blocked: Vec<Blocked>,
    /// Until when one of them may still reach the service.
    pub latest_arrival: Option<i64>,
}

impl Retransmissions {
    pub(super) fn is_empty(&self) -> bool {
        self.blocked.is_empty()
    }

    /// Records an acquire that has ended with an unknown outcome at `now`.
    pub(super) fn add(&mut self, fold: &Fold, op: &Op, now: Stamp) {
        let faults = fold.faults.affecting(Scope::Any, op.invoke.time, now.time);
        let ends = faults
            .filter(|fault| blocks_packets(fault))
            .map(|fault| fault.end);
        let Some(healed) = ends.map(|end| end.map(|at| at.time)).max() else {
            return;
        };

        let mut request = Blocked {
            worker: op.worker,
            sent: op.invoke.time,
            arrives_by: None,
        };
        let arrival = healed.map(|time| request.latest_arrival(time));
        self.latest_arrival = self.latest_arrival.max(arrival);
        if !is_network_faulty(fold, now) {
            request.arrives_by = arrival;
        }
        self.blocked.push(request);
    }

    /// Records that a network fault has ended at `now`.
    pub(super) fn heal(&mut self, fault: &Fault, now: Stamp, is_still_faulty: bool) {
        for request in &mut self.blocked {
            if request.may_be_blocked_by(fault) {
                let arrival = Some(request.latest_arrival(now.time));
                self.latest_arrival = self.latest_arrival.max(arrival);
                if request.arrives_by.is_some() || !is_still_faulty {
                    request.arrives_by = arrival;
                }
            }
        }

        if !is_still_faulty {
            self.blocked
                .retain(|request| request.arrives_by >= Some(now.time));
        }
    }
}
