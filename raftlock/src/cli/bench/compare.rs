//! `raftlock bench --compare`: compares raftlock's speed with that of etcd, ZooKeeper or Redis. It
//! runs `fencepost bench` to take the measurements, and summarizes the result.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::process::Command;

/// The service to compare with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Peer {
    /// Three etcd servers
    Etcd,
    /// Three ZooKeeper servers
    Zookeeper,
    /// One Redis server that syncs before every response
    Redis,
}

/// The settings of a comparison.
pub struct Comparison<'a> {
    pub peer: Peer,
    pub replicas: u64,
    pub groups: u32,
    pub seconds: u64,
    pub rounds: u32,
    /// The directory for the servers' data.
    pub data: &'a Path,
}

impl Comparison<'_> {
    /// Measures 64 and 256 clients on separate locks, and 64 on one lock if the peer has a queue.
    pub async fn run(&self) -> anyhow::Result<Value> {
        let mut measured = self.measure("free", "64,256").await?;
        if self.peer != Peer::Redis {
            measured.extend(self.measure("contended", "64").await?);
        }
        let peer = measured.first().map(|case| &case["services"][1]);
        let peer = peer.context("`fencepost bench` measured nothing")?;
        let name = match (self.peer, peer["version"].as_str()) {
            (Peer::Etcd | Peer::Redis, Some(version)) => format!("{} {version}", self.system()),
            _ => self.system(),
        };
        let case = |case: &Value| {
            json!({
                "work": if case["work"] == "free" { "cycles" } else { "contended" },
                "clients": case["clients"],
                "ratios": case["services"][1]["first_is"],
                "raftlock": case["services"][0],
                name.as_str(): case["services"][1],
            })
        };
        let cases: Vec<Value> = measured.iter().map(case).collect();
        Ok(json!({ "compare": name, "connections": "each", "cases": cases }))
    }

    fn system(&self) -> String {
        format!("{:?}", self.peer).to_lowercase()
    }

    async fn measure(&self, work: &str, clients: &str) -> anyhow::Result<Vec<Value>> {
        let output = Command::new(fencepost())
            .args(["bench", "raftlock", self.system().as_str(), "--json"])
            .args(["--work", work, "--clients", clients])
            .arg(format!("--duration={}s", self.seconds))
            .arg(format!("--repeat={}", self.rounds))
            .arg(format!("--param=raftlock.nodes={}", self.replicas))
            .arg(format!("--param=raftlock.groups={}", self.groups))
            .args((self.peer == Peer::Redis).then_some("--param=redis.aof=always"))
            .env("TMPDIR", self.data)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("--compare needs `fencepost`; install it next to `raftlock` or on PATH")?
            .wait_with_output()
            .await?;
        let status = output.status;
        ensure!(status.success(), "`fencepost bench` failed ({status})");
        let mut figures: Value = serde_json::from_slice(&output.stdout)?;
        Ok(serde_json::from_value(figures["cases"].take())?)
    }
}

/// The `fencepost` next to this program, or else the one on `PATH`.
fn fencepost() -> PathBuf {
    let sibling = std::env::current_exe().map(|exe| exe.with_file_name("fencepost"));
    let installed = sibling.ok().filter(|path| path.is_file());
    installed.unwrap_or_else(|| "fencepost".into())
}

/// Prints the result of [`Comparison::run`] as text.
pub fn print(figures: &Value) {
    let name = figures["compare"].as_str().unwrap_or_default();
    for case in figures["cases"].as_array().into_iter().flatten() {
        println!(
            "{} at {} clients: raftlock is {} times as fast",
            case["work"].as_str().unwrap_or_default(),
            case["clients"],
            case["ratios"]
        );
        for service in ["raftlock", name] {
            let seen = &case[service];
            println!(
                "  {service:<16} cycles/s {}  acquire p50 {} ms, p99 {} ms  failures {}",
                seen["cycles_per_s"], seen["p50_ms"], seen["p99_ms"], seen["failures"]
            );
            if let Some(why) = seen["why"].as_str() {
                println!("  {service:<16} first failure: {why}");
            }
        }
    }
}
