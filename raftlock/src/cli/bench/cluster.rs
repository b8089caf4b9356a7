//! Starts a cluster of replica processes for a benchmark.

use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use procfs::process::Process;
use raftlock_client::Security;
use serde_json::Value;

use crate::cli::family;

/// How a cluster is started.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The number of replicas.
    pub replicas: u64,
    /// The number of Raft groups.
    pub groups: u32,
    /// Extra arguments for each replica.
    pub args: Vec<String>,
}

/// A cluster on this machine. Dropping it kills its processes.
pub struct Cluster {
    children: Vec<Child>,
    commands: Vec<Vec<std::ffi::OsString>>,
    groups: u32,
    /// Base URLs of the nodes.
    pub urls: Vec<String>,
}

impl Cluster {
    /// Starts the replicas from this binary, with their data under `dir`.
    pub async fn start(setup: &Setup, dir: &Path) -> anyhow::Result<Self> {
        let ids = 1..=setup.replicas;
        let mut listen = free_addrs(2 * setup.replicas)?;
        let peers = ids.clone().zip(listen.split_off(listen.len() / 2));
        let peers: Vec<String> = peers.map(|(id, addr)| format!("{id}={addr}")).collect();
        let mut cluster = Cluster {
            children: Vec::new(),
            commands: Vec::new(),
            groups: setup.groups,
            urls: listen.iter().map(|addr| format!("http://{addr}")).collect(),
        };
        for (id, addr) in ids.zip(&listen) {
            let mut args: Vec<std::ffi::OsString> =
                ["serve", "--listen", addr].map(Into::into).into();
            args.extend(["--id".into(), id.to_string().into()]);
            args.extend(["--groups".into(), setup.groups.to_string().into()]);
            args.extend(["--peers".into(), peers.join(",").into()]);
            args.extend(["--data".into(), dir.join(format!("raftlock-{id}")).into()]);
            args.push("--min-ttl-ms=100".into());
            args.extend(setup.args.iter().map(Into::into));
            cluster.children.push(spawn(&args)?);
            cluster.commands.push(args);
        }
        cluster.leaders().await?;
        Ok(cluster)
    }

    /// Kills the replica at `index` with SIGKILL.
    pub fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.children[index].kill()?;
        self.children[index].wait()?;
        Ok(())
    }

    /// Kills all replicas.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        (0..self.children.len()).try_for_each(|index| self.kill(index))
    }

    /// Starts a killed replica again.
    pub fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        self.children[index] = spawn(&self.commands[index])?;
        Ok(())
    }

    /// Waits until every node is ready, and returns the base URL of each group's leader.
    pub async fn leaders(&self) -> anyhow::Result<Vec<String>> {
        let until = Instant::now() + Duration::from_secs(20);
        let http = Security::default().http(Some(Duration::from_secs(1)))?;
        while Instant::now() < until {
            let mut ready = true;
            for url in &self.urls {
                let answer = http.get(format!("{url}/readyz")).send().await;
                ready &= answer.is_ok_and(|answer| answer.status().is_success());
            }
            if !ready {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
            for url in &self.urls {
                let Ok(response) = http.get(format!("{url}/v1/status")).send().await else {
                    continue;
                };
                let Ok(status) = response.json::<Value>().await else {
                    continue;
                };
                let found: Vec<String> = status["groups"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(|group| group["leader_url"].as_str().map(str::to_owned))
                    .collect();
                if found.len() == self.groups as usize {
                    return Ok(found);
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        bail!("the replicas elected no leaders within 20 s")
    }

    /// The total CPU time of all replicas and their largest resident size, from /proc.
    pub fn usage(&self) -> (Duration, u64) {
        let each = self.usage_each();
        let cpu = each.iter().map(|(cpu, _)| *cpu).sum();
        (cpu, each.iter().map(|(_, rss)| *rss).max().unwrap_or(0))
    }

    /// The CPU time and resident size of each replica.
    pub fn usage_each(&self) -> Vec<(Duration, u64)> {
        let one = |child: &Child| {
            let stat = Process::new(child.id().cast_signed()).and_then(|process| process.stat());
            stat.map_or((Duration::ZERO, 0), |stat| {
                let millis = (stat.utime + stat.stime) * 1000 / procfs::ticks_per_second();
                (
                    Duration::from_millis(millis),
                    stat.rss * procfs::page_size(),
                )
            })
        };
        self.children.iter().map(one).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn spawn(args: &[std::ffi::OsString]) -> anyhow::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(args)
        .env("RUST_LOG", "error")
        .stdout(Stdio::null());
    let parent = std::process::id();
    // SAFETY: between fork and exec, this makes two system calls and touches no memory that another
    // thread could have locked.
    unsafe { command.pre_exec(move || family::die_with(parent)) };
    command.spawn().context("cannot start a replica")
}

/// Finds free loopback addresses. All are bound at once, so that the system cannot return one
/// twice.
///
/// The ports are free until the replicas bind them, and on 127.0.0.1 another program could take
/// one meanwhile. The IP address is therefore made from this process's id.
fn free_addrs(count: u64) -> std::io::Result<Vec<String>> {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, 128 | high, middle, low);
    let held = (0..count).map(|_| TcpListener::bind((ip, 0)));
    let held: Vec<TcpListener> = held.collect::<Result<_, _>>()?;
    let addr = |listener: &TcpListener| Ok(listener.local_addr()?.to_string());
    held.iter().map(addr).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn the_replicas_get_a_loopback_address_that_other_programs_do_not_use() {
        for addr in free_addrs(2).unwrap() {
            let ip = addr.parse::<SocketAddr>().unwrap().ip();
            assert!(ip.is_loopback() && ip != Ipv4Addr::LOCALHOST, "{addr}");
        }
    }
}
