//! Makes a disk acknowledge fsync without persisting anything. If the node is killed, it loses what
//! it has written since the fault began.
//!
//! To verify the fault, Fencepost writes and syncs a probe file on the same disk, and simulates a
//! power cut for that file alone. The synced data must then be gone, unless the `honest` option
//! asks for a disk that keeps it.

use std::time::Instant;

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use serde_json::{Map, json};

use super::layered::{Layered, Put, blocking};
use super::misplaced_data::check_place_of_data;
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Preset};
use crate::fuse_disk::rule::{Effect, Lost, Op, Rule};
use crate::order::Order;
use crate::process::Proc;
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "ignore a server's fsyncs, so that the next kill loses its writes";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DiskLostFsync {
    /// Whether synced data is kept, as on a correct disk in a power cut.
    honest: bool,
}

/// Makes the targets' disks lose the writes that were not synced, when their server is killed.
pub fn lose_unsynced_writes() -> Preset {
    Preset::new(FaultName::DiskLostFsync, DiskLostFsync { honest: true })
}

#[async_trait]
impl Fault for DiskLostFsync {
    fn kind(&self) -> FaultKind {
        FaultKind::Disk
    }

    fn takes(&self) -> &'static [&'static str] {
        &["fuse"]
    }

    /// A server may refuse to run after it has lost data that it had acknowledged.
    fn may_end(&self) -> bool {
        !self.honest
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        Layered::all(env, order, targets, 0).map(drop)
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        install(self, env, order, targets, Layered::put).await
    }
}

async fn install(
    fault: &DiskLostFsync,
    env: &dyn Env,
    order: &Order,
    targets: &[Proc],
    put: Put,
) -> Installed {
    let disks = match Layered::all(env, order, targets, 1) {
        Ok(disks) => disks,
        Err(r) => return Installed::nothing(Receipt::skipped(r)),
    };
    let has_writes = disks.iter().any(Layered::has_writes);
    if let Err(r) = check_place_of_data(env, targets, has_writes).await {
        return Installed::nothing(Receipt::skipped(r));
    }

    let honest = fault.honest;
    let rule = Rule {
        on: vec![Op::Write, Op::Fsync],
        effect: Effect::Forget { honest },
        seed: order.draw,
    };
    let begin = move || {
        let mut lying = Lying { disks: Vec::new() };
        for disk in disks {
            let before = disk.lost()?;
            put(&disk, rule.clone())?;
            lying.disks.push((disk, before));
        }
        let since = Instant::now();
        let receipt = lying.shown(honest).unwrap_or_else(Receipt::indeterminate);
        Ok((receipt, lying, since))
    };
    match blocking(begin).await {
        Ok((receipt, lying, since)) => Installed::new(receipt, lying).since(since),
        Err(r) => Installed::nothing(Receipt::indeterminate(r)),
    }
}

/// The disks on which the fault is active, each with its loss counters from before the fault.
struct Lying {
    disks: Vec<(Layered, Lost)>,
}

impl Lying {
    fn shown(&self, honest: bool) -> Result<Receipt, Reason> {
        let mut evidence = Map::new();
        for (disk, _) in &self.disks {
            let kept = disk.outlives_the_power()?;
            let seen = json!({ "synced": word(kept.synced), "not_synced": word(kept.not_synced) });
            if kept.not_synced || kept.synced != honest {
                let why = match kept.synced {
                    true => "synced writes would survive a power loss",
                    false => "synced writes would be lost in a power loss",
                };
                return Err(Reason(format!("{}: {why}", disk.id)));
            }
            evidence.insert(disk.id.to_string(), seen);
        }
        Ok(Receipt::installed().evidence(evidence))
    }

    fn end(&self, running: &[bool]) -> Result<Receipt, Reason> {
        let mut evidence = Map::new();
        for ((disk, before), runs) in self.disks.iter().zip(running) {
            // The node was killed and is still down. Cut the power now, so that it restarts without
            // the lost writes.
            if !runs {
                disk.cut_power()?;
            }
            let met = disk.take()?;
            let lost = disk.lost()?;
            let lost = Lost {
                files: lost.files - before.files,
                bytes: lost.bytes - before.bytes,
            };
            let seen = json!({ "lost": lost, "fsyncs": met.fsync });
            evidence.insert(disk.id.to_string(), seen);
        }
        Ok(Receipt::healed().evidence(evidence))
    }
}

fn word(kept: bool) -> &'static str {
    match kept {
        true => "kept",
        false => "lost",
    }
}

#[async_trait]
impl Handle for Lying {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        let running = env.procs();
        let lying = Lying {
            disks: std::mem::take(&mut self.disks),
        };
        let runs = lying.disks.iter();
        let runs: Vec<bool> = runs
            .map(|(disk, _)| running.iter().any(|p| p.id == disk.id))
            .collect();
        let ended = blocking(move || lying.end(&runs)).await;
        ended.unwrap_or_else(Receipt::indeterminate)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::{self, File};
    use std::io::Write;

    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::fuse_disk::control::Control;
    use crate::fuse_disk::rule::Command;
    use crate::testing::disk::Node;
    use crate::testing::{block_on, order};

    fn lying(honest: bool) -> DiskLostFsync {
        DiskLostFsync { honest }
    }

    /// Simulates the power cut that precedes every restart of a node.
    fn cut(node: &Node) {
        let control = Control::open(&node.data).unwrap();
        control.ask(&Command::Cut { file: None }).unwrap();
    }

    /// Appends one synced and one unsynced entry to a log that already has an entry.
    fn write(node: &Node) -> File {
        let mut log = File::options();
        let mut log = log.append(true).open(node.data.join("log")).unwrap();
        log.write_all(b" synced").unwrap();
        log.sync_data().unwrap();
        log.write_all(b" written").unwrap();
        log
    }

    #[test]
    #[ignore = "needs root and FUSE"]
    fn what_was_written_since_is_gone_after_a_kill() {
        for (honest, left, bytes) in [(false, "before", 15), (true, "before synced", 8)] {
            let node = Node::layered();
            let o = order("disk-lost-fsync", "node:0", json!({}));
            let targets = [node.proc.clone()];
            let text = || fs::read_to_string(node.data.join("log")).unwrap();
            fs::write(node.data.join("log"), "before").unwrap();
            block_on(async {
                let mut done = lying(honest).install(&node, &o, &targets).await;
                assert_eq!(
                    done.receipt.status,
                    FaultStatus::Installed,
                    "{:?}",
                    done.receipt
                );
                drop(write(&node));
                assert_eq!(text(), "before synced written");
                cut(&node);
                assert_eq!(text(), left);
                let healed = done.handle.as_mut().unwrap().heal(&node).await;
                assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");
                let lost = &healed.evidence["node:0"]["lost"];
                assert_eq!(lost, &json!({ "files": 1, "bytes": bytes }));
            });
        }
    }

    #[test]
    #[ignore = "needs root and FUSE"]
    fn what_survives_the_fault_is_safe() {
        let node = Node::layered();
        let o = order("disk-lost-fsync", "node:0", json!({}));
        fs::write(node.data.join("log"), "before").unwrap();
        block_on(async {
            let targets = [node.proc.clone()];
            let mut done = lying(false).install(&node, &o, &targets).await;
            drop(write(&node));
            let healed = done.handle.as_mut().unwrap().heal(&node).await;
            assert_eq!(healed.evidence["node:0"]["lost"]["bytes"], 0);
        });
        cut(&node);
        let log = fs::read_to_string(node.data.join("log")).unwrap();
        assert_eq!(log, "before synced written");
    }

    /// The node is killed during the fault, and restarted after it.
    #[test]
    #[ignore = "needs root and FUSE"]
    fn a_node_that_is_down_when_it_heals_has_lost_it_too() {
        let node = Node::layered();
        let o = order("disk-lost-fsync", "node:0", json!({}));
        fs::write(node.data.join("log"), "before").unwrap();
        let down = crate::testing::TestEnv::default();
        block_on(async {
            let targets = [node.proc.clone()];
            let mut done = lying(false).install(&node, &o, &targets).await;
            drop(write(&node));
            let healed = done.handle.as_mut().unwrap().heal(&down).await;
            assert_eq!(healed.evidence["node:0"]["lost"]["bytes"], 15);
        });
        let log = fs::read_to_string(node.data.join("log")).unwrap();
        assert_eq!(log, "before");
    }

    #[test]
    #[ignore = "needs root and FUSE"]
    fn an_honest_disk_is_not_called_a_liar() {
        let node = Node::layered();
        let o = order("disk-lost-fsync", "node:0", json!({}));
        let targets = [node.proc.clone()];
        let done = block_on(install(&lying(false), &node, &o, &targets, |_, _| Ok(())));
        assert_eq!(done.receipt.status, FaultStatus::Indeterminate);
        assert!(done.receipt.reason.unwrap().0.contains("would survive"));
    }
}
