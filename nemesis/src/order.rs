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

/// One fault to install, as the schedule drew it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// `f1`, `f2`, … unique in the run.
    pub id: String,
    /// Name in the registry.
    pub fault: String,
    pub targets: Targets,
    #[serde(default)]
    pub params: Map<String, Value>,
    /// Seed for everything that this fault draws: targets, groups, packets.
    pub draw: u64,
    /// The lock that the triggering event or the plan names: what `holder` speaks of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<Arc<str>>,
    /// The worker whose event triggered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<u32>,
    /// What must go on while it holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serves: Option<Serves>,
    /// How long before its effect it is ordered, for what it prepares
    /// ([`Fault::lead`](crate::Fault::lead)).
    #[serde(skip)]
    pub ahead: Duration,
    /// The effect waits for this moment: set by who carries the order out.
    #[serde(skip)]
    pub not_before: Option<Instant>,
    /// And for this, where an agent carries it out.
    #[serde(skip)]
    pub gate: Gate,
}

/// Somebody else says when an effect may begin; by default nobody.
#[derive(Clone, Debug, Default)]
pub struct Gate(Option<mpsc::UnboundedSender<oneshot::Sender<()>>>);

impl Gate {
    /// With those who come to wait at it.
    pub(crate) fn new() -> (Self, mpsc::UnboundedReceiver<oneshot::Sender<()>>) {
        let (gate, waiting) = mpsc::unbounded_channel();
        (Gate(Some(gate)), waiting)
    }
}

/// It is no part of what an order says.
impl PartialEq for Gate {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Order {
    /// Waits until the effect may begin.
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

    /// The generator of this order: the same for the same `draw`.
    pub fn rng(&self) -> ChaCha8Rng {
        ChaCha8Rng::seed_from_u64(self.draw)
    }
}
