//! Holds back the requests of the *visitor*, the worker of a server case whose clients go silent
//! until their leases end.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::{FaultKind, names};
use fencepost_nemesis::ProcId;
use tokio::time::sleep;

use super::shared::SharedCase;
use crate::lock::Actor;

/// Holds the visitor's requests back for this long, and records that as a fault.
pub(super) async fn delay_visitor(case: &Arc<SharedCase>, time: Duration) {
    let worker = case.roles.visitor();
    let visitor = Actor::numbered(worker, 0);
    let Some(process) = case.clients.recorder().process(visitor).cloned() else {
        return;
    };

    let fault = {
        let mut recorder = case.clients.recorder();
        let name = format!("{}delay", names::PROXY);
        let targets = vec![ProcId::Worker(worker as u32)];
        let fault = Some(recorder.begin_fault(name, FaultKind::Cut, targets));
        process.proxy().hold_requests();
        let _ = recorder.confirm_fault(fault, Ok(String::new()));
        fault
    };

    // The fault must end even if the load is stopped meanwhile.
    let shared = case.clone();
    case.spawn(async move {
        shared.settled.run_until_cancelled(sleep(time)).await;
        (shared.clients.recorder()).heal_fault(fault, || process.proxy().resume());
    });
    sleep(time).await;
}
