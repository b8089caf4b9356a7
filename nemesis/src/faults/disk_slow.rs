//! Delays each read, write or fsync of a node.
//!
//! Verified by timing probe operations on the same disk before, during and after the fault.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use serde_json::{Map, json};

use super::layered::{Layered, Put, blocking};
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Preset};
use crate::fuse_disk::rule::{Effect, Latency, Op, Rule};
use crate::order::Order;
use crate::process::Proc;
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "delay a server's reads, writes or fsyncs";

/// Each probe is delayed by the median latency. Several are taken, because the disk itself varies.
const PROBES: usize = 9;

/// The number of measurements after healing, because the real disk may be slow for a moment.
const TRIES: usize = 5;

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DiskSlow {
    /// The operations to delay. The default is all of them.
    ops: Vec<Op>,
    /// A fixed delay for each operation, in milliseconds.
    ms: f64,
    /// The median of a random delay, as an alternative to `ms`.
    median_ms: f64,
    /// The 99th percentile of the random delay.
    p99_ms: f64,
}

impl Default for DiskSlow {
    fn default() -> Self {
        DiskSlow {
            ops: Op::ALL.into(),
            ms: 0.0,
            median_ms: 0.0,
            p99_ms: 0.0,
        }
    }
}

impl DiskSlow {
    fn latency(&self) -> Result<Latency, Reason> {
        let (median_ms, p99_ms) = match (self.ms, self.median_ms, self.p99_ms) {
            (ms, 0.0, 0.0) => (ms, ms),
            (0.0, median, p99) => (median, p99),
            _ => return Err(Reason::new("give ms, or median_ms with p99_ms, not both")),
        };
        if self.ops.is_empty() {
            return Err(Reason::new("ops must include read, write or fsync"));
        }
        if median_ms > 0.0 && p99_ms >= median_ms && p99_ms <= Latency::MOST_MS {
            return Ok(Latency { median_ms, p99_ms });
        }
        Err(Reason(format!(
            "the latency is missing or invalid: set ms, or median_ms with a higher p99_ms; values \
             must be above 0 and at most {}",
            Latency::MOST_MS
        )))
    }
}

/// Delays each `fsync` of the targets by `ms`.
pub fn delay_syncs(ms: f64) -> Preset {
    let slow = DiskSlow {
        ops: vec![Op::Fsync],
        ms,
        ..DiskSlow::default()
    };
    Preset::new(FaultName::DiskSlow, slow)
}

#[async_trait]
impl Fault for DiskSlow {
    fn kind(&self) -> FaultKind {
        FaultKind::Disk
    }

    fn takes(&self) -> &'static [&'static str] {
        &["fuse"]
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        self.latency()?;
        Layered::all(env, order, targets, 0).map(drop)
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        install(self, env, order, targets, Layered::put).await
    }
}

async fn install(
    fault: &DiskSlow,
    env: &dyn Env,
    order: &Order,
    targets: &[Proc],
    put: Put,
) -> Installed {
    let latency = match fault.latency() {
        Ok(latency) => latency,
        Err(r) => return Installed::nothing(Receipt::skipped(r)),
    };
    let disks = match Layered::all(env, order, targets, PROBES) {
        Ok(disks) => disks,
        Err(r) => return Installed::nothing(Receipt::skipped(r)),
    };
    let rule = Rule {
        on: fault.ops.clone(),
        effect: Effect::Slow(latency),
        seed: order.draw,
    };
    let slow = Slow {
        disks: disks.into_iter().map(|disk| (disk, Vec::new())).collect(),
        ops: fault.ops.clone(),
        least_ms: latency.median_ms / 4.0,
    };
    match blocking(move || Ok(slow.begin(&rule, put))).await {
        Ok((slow, receipt, since)) => Installed::new(receipt, slow).since(since),
        Err(r) => Installed::nothing(Receipt::indeterminate(r)),
    }
}

/// The slowed disks, each with the latency of its operations before the fault.
struct Slow {
    disks: Vec<(Layered, Vec<f64>)>,
    ops: Vec<Op>,
    /// The smallest increase in latency that counts as evidence of the fault.
    least_ms: f64,
}

impl Slow {
    fn begin(mut self, rule: &Rule, put: Put) -> (Self, Receipt, Instant) {
        let receipt = self.put(rule, put);
        let (receipt, since) = match receipt {
            Ok(since) => (self.shown(), since),
            Err(r) => (Err(r), Instant::now()),
        };
        (self, receipt.unwrap_or_else(Receipt::indeterminate), since)
    }

    fn put(&mut self, rule: &Rule, put: Put) -> Result<Instant, Reason> {
        for (disk, before) in &mut self.disks {
            let took = self.ops.iter().map(|op| typical_ms(disk, *op));
            *before = took.collect::<Result<_, _>>()?;
        }
        for (disk, _) in &self.disks {
            put(disk, rule.clone())?;
        }
        Ok(Instant::now())
    }

    fn shown(&self) -> Result<Receipt, Reason> {
        let mut evidence = Map::new();
        let mut unmoved = None;
        for (disk, before) in &self.disks {
            let mut seen = Map::new();
            for (op, before) in self.ops.iter().zip(before) {
                let during = typical_ms(disk, *op)?;
                if during < before + self.least_ms {
                    unmoved = Some(format!("{}: {} is as fast as before", disk.id, op.name()));
                }
                let ms = json!({ "before_ms": round(*before), "during_ms": round(during) });
                seen.insert(op.name().into(), ms);
            }
            evidence.insert(disk.id.to_string(), seen.into());
        }
        let receipt = match unmoved {
            None => Receipt::installed(),
            Some(what) => Receipt::indeterminate(Reason(what)),
        };
        Ok(receipt.evidence(evidence))
    }

    fn after(&self, disk: &Layered, op: Op, before: f64) -> Result<f64, Reason> {
        for _ in 0..TRIES {
            let after = typical_ms(disk, op)?;
            if after < before + self.least_ms {
                return Ok(after);
            }
        }
        Err(Reason(format!("{}: {} is still slow", disk.id, op.name())))
    }

    fn end(&self) -> Result<Receipt, Reason> {
        let mut evidence = Map::new();
        for (disk, before) in &self.disks {
            let slowed = disk.take()?;
            let mut seen = Map::from_iter([("slowed".into(), json!(slowed))]);
            for (op, before) in self.ops.iter().zip(before) {
                let after = self.after(disk, *op, *before)?;
                seen.insert(op.name().into(), json!({ "after_ms": round(after) }));
            }
            evidence.insert(disk.id.to_string(), seen.into());
        }
        Ok(Receipt::healed().evidence(evidence))
    }
}

#[async_trait]
impl Handle for Slow {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        let slow = Slow {
            disks: std::mem::take(&mut self.disks),
            ops: self.ops.clone(),
            ..*self
        };
        let ended = blocking(move || slow.end()).await;
        ended.unwrap_or_else(Receipt::indeterminate)
    }
}

/// Returns the median duration of the probe operations.
fn typical_ms(disk: &Layered, op: Op) -> Result<f64, Reason> {
    let took: std::io::Result<Vec<Duration>> = disk.probe(op).into_iter().collect();
    let mut took = took.map_err(|e| Reason(format!("{}: no {}: {e}", disk.id, op.name())))?;
    took.sort_unstable();
    let median = took.get(took.len() / 2).copied().unwrap_or_default();
    Ok(median.as_secs_f64() * 1e3)
}

fn round(ms: f64) -> f64 {
    (ms * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::File;
    use std::io::Write;

    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::testing::disk::{ID, Node};
    use crate::testing::{Started, TestEnv, block_on, order};

    fn slow(params: serde_json::Value) -> DiskSlow {
        serde_json::from_value(params).unwrap()
    }

    /// How long the node's own writes and fsyncs take.
    fn takes(node: &Node) -> (Duration, Duration) {
        let mut log = File::create(node.data.join("log")).unwrap();
        let begun = Instant::now();
        log.write_all(b"entry").unwrap();
        let written = begun.elapsed();
        log.sync_all().unwrap();
        (written, begun.elapsed() - written)
    }

    #[test]
    #[ignore = "needs root and FUSE"]
    fn what_was_asked_for_is_slow_until_it_heals() {
        let node = Node::layered();
        let o = order("disk-slow", "node:0", json!({}));
        let fault = slow(json!({ "ops": ["fsync"], "ms": 400 }));
        let targets = [node.proc.clone()];
        fault.available(&node, &o, &targets).unwrap();
        block_on(async {
            let mut done = fault.install(&node, &o, &targets).await;
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{:?}",
                done.receipt
            );
            let seen = &done.receipt.evidence["node:0"]["fsync"];
            assert!(seen["during_ms"].as_f64().unwrap() >= 400.0, "{seen}");
            let (written, synced) = takes(&node);
            assert!(synced >= Duration::from_millis(400) && written < synced);
            let healed = done.handle.as_mut().unwrap().heal(&node).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");
            assert_eq!(healed.evidence["node:0"]["slowed"]["fsync"], 1);
            drop(fault.install(&node, &o, &targets).await);
            assert!(
                takes(&node).1 < Duration::from_millis(400),
                "dropping heals"
            );
        });
    }

    #[test]
    #[ignore = "needs root and FUSE"]
    fn a_disk_that_stays_fast_is_not_called_slow() {
        let node = Node::layered();
        let o = order("disk-slow", "node:0", json!({}));
        let fault = slow(json!({ "median_ms": 1000, "p99_ms": 2000 }));
        let targets = [node.proc.clone()];
        let done = block_on(install(&fault, &node, &o, &targets, |_, _| Ok(())));
        assert_eq!(done.receipt.status, FaultStatus::Indeterminate);
        let why = done.receipt.reason.unwrap().0;
        assert!(why.contains("as fast as before"), "{why}");
    }

    #[test]
    fn a_latency_that_is_none_is_refused() {
        for params in [
            json!({}),
            json!({ "ms": -1 }),
            json!({ "ms": 1, "median_ms": 1, "p99_ms": 2 }),
            json!({ "median_ms": 5, "p99_ms": 1 }),
            json!({ "ms": 5001 }),
            json!({ "ms": 1, "ops": [] }),
        ] {
            assert!(slow(params.clone()).latency().is_err(), "{params}");
        }
        assert!(
            slow(json!({ "median_ms": 5, "p99_ms": 50 }))
                .latency()
                .is_ok()
        );
    }

    #[test]
    fn a_disk_of_another_kind_is_refused_with_what_to_do() {
        let s = Started::shell("sleep 600");
        let targets = [s.proc(ID)];
        let o = order("disk-slow", "node:0", json!({}));
        let fault = slow(json!({ "ms": 5 }));
        let env = TestEnv::of(targets.clone());
        let why = fault.available(&env, &o, &targets).unwrap_err().0;
        assert!(why.contains("no data directory"), "{why}");
    }
}
