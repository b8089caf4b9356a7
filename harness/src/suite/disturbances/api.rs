//! What a disturbance is, and the moves from which it is made. Each disturbance imports all of it.

pub(super) use std::time::{Duration, Instant};

pub(super) use async_trait::async_trait;

pub(super) use crate::proxy::{Refused, RequestId, StopAt};
pub(super) use crate::suite::advice::{self, Advice};
use crate::suite::faults::Active;
pub(super) use crate::suite::history::Actor::{A, B, C};
pub(super) use crate::suite::lock::Need;
pub(super) use crate::suite::operation::{Operation, Running};
pub(super) use crate::suite::stage::{SLACK, Stage, Stop};

/// Something that happens to one request of A.
#[async_trait]
pub(in crate::suite) trait Disturbance: Sync {
    fn about(&self) -> About;

    /// Whether disturbing this request would show something that no other case does.
    fn applies(&self, at: &Position) -> bool {
        at.is_new
    }

    /// Runs while the proxy holds all of A's traffic.
    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop>;
}

#[derive(Default)]
pub(in crate::suite) struct About {
    /// The last part of a case's name.
    pub name: &'static str,
    /// Completes the sentence "Request 2 (DEL) …".
    pub description: &'static str,
    pub stop_at: StopAt,
    pub needs: &'static [Need],
    /// In this operation, B holds the lock with a longer lease than A's.
    pub long_lease_in: Option<Operation>,
    /// `--thorough` disturbs the requests with which a client reacts to it.
    pub starts_pair: bool,
    /// `--thorough` applies it to such requests.
    pub ends_pair: bool,
    /// It finds many of the bugs of the track record, so its cases start early.
    pub is_fruitful: bool,
    /// The likely fixes for the bugs that it exposes.
    pub advice: &'static [Advice],
}

/// Where a request stands in its operation.
pub(in crate::suite) struct Position {
    pub operation: Operation,
    pub is_first: bool,
    pub is_last: bool,
    /// No simpler operation begins with the same requests up to this one. This is false in a
    /// re-entry, because nobody knows how often to release a lock after one that ends in an error.
    pub is_new: bool,
    pub has_error_reply: bool,
}

/// An operation whose traffic the proxy holds.
pub(in crate::suite) struct Held<'a> {
    pub(super) stage: &'a mut Stage,
    pub(super) running: &'a mut Running,
    pub(super) since: Instant,
    /// The position of the request in A's capture.
    pub(super) exchange: usize,
    /// How long the rivals try for the lock after the operation.
    pub watch: Duration,
    /// Whether the rivals leave the lock to A until the operation has ended.
    pub leaves_free: bool,
    name: &'static str,
    next_trap: Option<(RequestId, StopAt)>,
}

impl<'a> Held<'a> {
    pub(in crate::suite) fn new(
        stage: &'a mut Stage,
        running: &'a mut Running,
        exchange: usize,
        name: &'static str,
        next_trap: Option<(RequestId, StopAt)>,
    ) -> Held<'a> {
        Held {
            since: Instant::now(),
            watch: stage.leases(0.3),
            leaves_free: running.operation == Operation::Wait,
            stage,
            running,
            exchange,
            name,
            next_trap,
        }
    }

    /// Records the start of the fault.
    pub(super) fn begin(&mut self) -> Result<Active, Stop> {
        self.stage.proxy_fault(self.name)
    }

    /// B releases the lock if it holds it, and a rival then tries for it.
    pub(super) async fn rival_acts(&mut self) {
        self.rival_tries(0.5).await;
    }

    /// As `rival_acts`, before a failure that A should survive. A rival's client may retry for long
    /// before it reports a refusal. During a renewal, that would use up the rest of A's lease, and
    /// hide how A reacts to the failure.
    pub(super) async fn rival_acts_within_lease(&mut self) {
        let renews = self.running.operation == Operation::Renew;
        self.rival_tries(if renews { 0.1 } else { 0.5 }).await;
    }

    async fn rival_tries(&mut self, leases: f64) {
        let was_held = self.stage.release_if_held(B).await;
        self.stage.contend(if was_held { &[C] } else { &[B] });
        self.stage.contenders_tried(self.stage.leases(leases)).await;
    }

    /// Ends the fault, and delivers what was held.
    pub(super) fn deliver(&mut self, fault: Active) {
        self.end(fault, |stage| stage.victim.proxy.resume());
    }

    /// Ends the fault, discards what was held, and resets A's connections.
    pub(super) fn discard(&mut self, fault: Active) {
        self.end(fault, |stage| stage.victim.proxy.reset(Vec::new()));
    }

    fn end(&mut self, fault: Active, undo: impl FnOnce(&Stage)) {
        self.stage.victim.proxy.set_trap(self.next_trap.take());
        self.running.mark = self.stage.victim.proxy.capture().exchanges.len();
        self.stage.heal(fault, undo);
    }
}
