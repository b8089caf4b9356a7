//! What a run measured, as far as many runs are told of it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Milliseconds by quantile: `p50`, `p90`, `p99`, `p999`, `max`, `mean`.
pub(crate) type Quantiles = BTreeMap<String, f64>;

/// What a run cannot say is null or absent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    pub version: Option<String>,
    pub acquire_p50_ms: Option<f64>,
    pub acquire_p99_ms: Option<f64>,
    /// Lock cycles a second, and how many there should have been.
    pub throughput: Option<f64>,
    pub target_rate: Option<f64>,
    pub outage_ms: Option<f64>,
    pub recovery_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updates: Option<Updates>,
    /// Latencies by operation.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub latency_ms: BTreeMap<String, Quantiles>,
}

/// Of a workload that counts them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updates {
    pub acknowledged: u64,
    pub lost: u64,
}
