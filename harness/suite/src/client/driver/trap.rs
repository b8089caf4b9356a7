//! Follows the operation under test while it runs. The *trap* is the proxy's rule that holds back
//! one of the operation's requests, so that a case can act at that point.

use std::time::Duration;

use super::calls;
use super::case::{ClientCase, Running};
use crate::lock::Actor::A;
use crate::workers::proof::Stop;
use crate::workers::recorder::{Call, Outcome};

/// Tells the proxy at which request to stop for the next `Hold` action, if there is one.
pub(super) fn arm(case: &mut ClientCase) {
    match case.traffic.next_trap.take() {
        Some(trap) => match trap.request {
            Some((_, request)) => case.proxy().set_trap(Some((request, trap.stop_at))),
            None => case.proxy().trap_next(trap.stop_at),
        },
        None => case.proxy().set_trap(None),
    }
}

/// The state of the operation under test. It is an error if no operation has been started.
pub(super) fn running(case: &ClientCase) -> Result<&Running, Stop> {
    let running = case.running.as_ref();
    running.ok_or_else(|| Stop::Missing("no operation has been started".into()))
}

/// Whether the proxy has stopped client A's traffic at its trap.
pub(super) fn is_trapped(case: &ClientCase) -> bool {
    case.proxy().capture().trapped.is_some()
}

/// The outcome of client A's call so far. Waiting counts as an outcome only while another
/// client holds the lock or a fault is active. Otherwise the call must return.
pub(super) fn end_of(case: &ClientCase, call: Call, window: Duration) -> Option<Outcome> {
    let mut holders = case.recorder.grants.holders(&case.name);
    let is_kept_out = holders.any(|grant| grant.actor != A);
    let may_wait = is_kept_out || case.has_active_fault();

    let outcome = calls::outcome_so_far(case, call, window);
    outcome.filter(|outcome| may_wait || matches!(outcome, Outcome::Returned(_)))
}
