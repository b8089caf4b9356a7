//! `Order`, the fault scheduler's instruction to inject one fault, such as "pause the leader". It
//! has the fault's name, targets and parameters, and the seed for its random choices.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::Serves;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::sync::{mpsc, oneshot};

use crate::target::Targets;

/// One fault to install, as chosen by the scheduler.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// `f1`, `f2`, … unique in the run.
    pub id: String,
    /// The fault's name in the registry.
    pub fault: String,
    pub targets: Targets,
    #[serde(default)]
    pub params: Map<String, Value>,
    /// The seed for all of the fault's random choices, such as targets, groups and packets.
    pub draw: u64,
    /// The lock that the target `holder` refers to. It comes from the triggering event or the
    /// plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<Arc<str>>,
    /// The worker whose event triggered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<u32>,
    /// How available the service must stay while the fault is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serves: Option<Serves>,
    /// How long before the fault is due the order was issued, so that it can prepare
    /// ([`Fault::lead`](crate::Fault::lead)).
    #[serde(skip)]
    pub ahead: Duration,
    /// The earliest time at which the fault may take effect. The code that runs the order sets it.
    #[serde(skip)]
    pub not_before: Option<Instant>,
    /// If an agent runs the order, the fault also waits at this gate.
    #[serde(skip)]
    pub gate: Gate,
}

/// Lets another task decide when a fault may take effect. The default gate is always open.
#[derive(Clone, Debug, Default)]
pub struct Gate(Option<mpsc::UnboundedSender<oneshot::Sender<()>>>);

impl Gate {
    /// Creates a gate, and a channel that receives a wake-up sender from each waiter.
    pub(crate) fn new() -> (Self, mpsc::UnboundedReceiver<oneshot::Sender<()>>) {
        let (gate, waiting) = mpsc::unbounded_channel();
        (Gate(Some(gate)), waiting)
    }
}

/// The gate is ignored when orders are compared.
impl PartialEq for Gate {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Order {
    /// Waits until the fault may take effect.
    pub(crate) async fn its_time(&self) {
        if let Some(gate) = &self.gate.0 {
            let (go, opened) = oneshot::channel();
            let _ = gate.send(go);
            let _ = opened.await;
        }
        if let Some(at) = self.not_before {
            tokio::time::sleep_until(at.into()).await;
        }
    }

    /// Returns a random number generator seeded with `draw`.
    pub fn rng(&self) -> ChaCha8Rng {
        ChaCha8Rng::seed_from_u64(self.draw)
    }
}
