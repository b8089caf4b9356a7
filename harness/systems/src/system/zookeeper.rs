//! The ZooKeeper system. The harness queries the servers with four-letter commands:
//! <https://zookeeper.apache.org/doc/current/zookeeperAdmin.html#sc_zkCommands>

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_nemesis::ProcId;
use fencepost_nemesis::env::{LeaderClaims, LeaderHint, Member, Membership, ServerVersion};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Client, EnsembleUpdate};

use super::api::{bounded, cause, wrong_params};
use super::cluster::Cluster;
use super::operator::{Operator, Protocol};
use super::ports::Ports;
use super::{
    Facts, LeaderAccess, Params, SNAPSHOT_WRITES, Service, System, SystemConf, SystemEntry,
    SystemError, USUAL_SNAPSHOT_WRITES, servers, until_ready, voting,
};
use crate::host::spec::IMAGE_WORKDIR;
use crate::host::{FileSpec, Host, NodeSpec, Site};

const PORT: u16 = 2181;
const QUORUM_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;
const JAR: &str = "/usr/share/java/zookeeper.jar";
/// A logger for the class path. The ZooKeeper jar includes none, and would otherwise log nothing.
const LOGGER: &str = "/usr/share/java/slf4j-simple.jar";
const ASK: Duration = Duration::from_secs(1);
/// The timeout for opening a session and making one request.
const SESSION: Duration = Duration::from_secs(4);
/// The `maxSessionTimeout` setting. ZooKeeper silently caps a session at 20 ticks by default. With
/// our short tick, a client would then lose its lock long before its lease ends.
const LONGEST_SESSION_MS: u64 = 120_000;

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ZooKeeper {
    nodes: usize,
    /// ZooKeeper's `tickTime`. A session lasts at least two ticks.
    tick_ms: u64,
    /// Whether the cluster's members can be changed while it runs.
    reconfig: bool,
    /// The number of writes between two snapshots, instead of the server's default.
    snapshot_writes: Option<u64>,
    /// The jars of another release, or folders with them, separated by colons.
    jars: Option<String>,
    #[serde(skip)]
    client: Params,
    #[serde(skip)]
    ports: Ports,
}

impl Default for ZooKeeper {
    fn default() -> Self {
        Self {
            nodes: 3,
            tick_ms: 200,
            reconfig: false,
            snapshot_writes: None,
            jars: None,
            client: Params::new(),
            ports: Ports::default(),
        }
    }
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "zookeeper",
    about: "three ZooKeeper nodes (tickTime 200 ms) with the standard lock recipe; the fencing token is the czxid",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let ports = Ports::take(&mut params);
    let (made, mut client) = voting("zookeeper", params, &ports, |s: &ZooKeeper| s.nodes)?;
    if !(1..=60_000).contains(&made.tick_ms) {
        return Err(wrong_params("zookeeper", "`tick_ms` must be 1 to 60000"));
    }
    client
        .entry("leader_ping_ms")
        .or_insert(made.leader_ping_ms().into());
    Ok(Box::new(ZooKeeper {
        client,
        ports,
        ..made
    }))
}

impl ZooKeeper {
    /// The interval of the leader's pings: half a tick (`Leader.lead`), or 0 for a single server.
    fn leader_ping_ms(&self) -> u64 {
        if self.nodes > 1 {
            self.tick_ms.div_ceil(2)
        } else {
            0
        }
    }

    /// The server's class path, and the files and folders in it that must exist.
    fn class_path(&self) -> (String, Vec<String>) {
        let Some(jars) = &self.jars else {
            // Debian's layout, then the official image's: its release is unpacked in its
            // WORKDIR, and /conf has the logger's settings. Java skips missing entries.
            let usual = format!("{JAR}:{LOGGER}:{IMAGE_WORKDIR}/lib/*:/conf");
            return (usual, vec![JAR.into()]);
        };
        let (mut entries, mut needs) = (Vec::new(), Vec::new());
        for path in jars.split(':').map(|path| path.trim_end_matches("/*")) {
            let path = std::path::absolute(path).map_or(path.into(), |p| p.display().to_string());
            entries.push(if path.ends_with(".jar") {
                path.clone()
            } else {
                format!("{path}/*:{path}/lib/*:{path}/conf")
            });
            needs.push(path);
        }
        (entries.join(":"), needs)
    }

    /// The `server.ID=…` line of `zoo.cfg` for the member `id`, which runs on node `index`.
    fn server(&self, site: &Site, index: usize, id: u64) -> String {
        let ip = site.node_addr(index);
        let line = format!("server.{id}={ip}:{QUORUM_PORT}:{ELECTION_PORT}");
        match self.reconfig {
            true => format!("{line};{ip}:{PORT}"),
            false => line,
        }
    }

    /// The configuration files of one node. `ids` holds the member id of each node.
    fn files(&self, site: &Site, index: usize, ids: &[u64]) -> Vec<FileSpec> {
        let file = |path: &str, contents| FileSpec {
            path: path.into(),
            contents,
        };
        vec![
            file("zoo.cfg", self.conf(site, index, ids)),
            file("myid", format!("{}\n", ids[index])),
        ]
    }

    /// Builds a node's `zoo.cfg`. For any tick, a follower may lag by 2 s and has 10 s to join.
    fn conf(&self, site: &Site, index: usize, ids: &[u64]) -> String {
        let tick = self.tick_ms;
        let dir = site.node_data_dir(index);
        let server = |(i, id): (usize, &u64)| self.server(site, i, *id) + "\n";
        let servers: String = ids.iter().enumerate().map(server).collect();
        // Changing the members requires a superuser, unless ACL checks are skipped.
        let reconfig = match self.reconfig {
            true => "reconfigEnabled=true\nskipACL=yes\n",
            false => "",
        };
        let snapshots = self
            .snapshot_writes
            .map(|writes| format!("snapCount={writes}\n"));
        let snapshots = snapshots.unwrap_or_default();

        // A worker's clients share one address, so connections are not limited. The four-letter
        // commands tell us whether a server is ready, and which one leads.
        format!(
            "tickTime={tick}\ninitLimit={}\nsyncLimit={}\ndataDir={dir}\n\
             clientPort={PORT}\nclientPortAddress={}\nmaxClientCnxns=0\nmaxSessionTimeout={}\n\
             4lw.commands.whitelist=srvr,ruok,mntr\nadmin.enableServer=false\n{reconfig}{snapshots}{servers}",
            (10_000 / tick).max(1),
            (2_000 / tick).max(1),
            site.node_addr(index),
            LONGEST_SESSION_MS.max(20 * tick),
        )
    }
}

#[async_trait]
impl System for ZooKeeper {
    /// What ZooKeeper promises. A session ends at the first tick after its timeout. It can also end
    /// early, because a follower reports a client's requests only when the leader pings it.
    fn facts(&self) -> Facts {
        Facts {
            granularity_ms: self.leader_ping_ms().max(1),
            fence: true,
            fifo: true,
            shared: true,
            min_ttl_ms: 2 * self.tick_ms,
            ..Facts::leased("zookeeper")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let ids: Vec<u64> = (1..=self.nodes as u64).collect();
        let (class_path, needs) = self.class_path();
        let node = |i: usize| {
            let mut spec = NodeSpec::new(format!("zookeeper-{i}"), "zookeeper", "java").args([
                // Keep the JVM light, because three start at once on few cores.
                "-Xmx256m".to_string(),
                "-XX:+UseSerialGC".into(),
                "-XX:TieredStopAtLevel=1".into(),
                "-Dzookeeper.jmx.log4j.disable=true".into(),
                // Otherwise a vote that is missed on a busy machine is resent after up to a
                // minute.
                "-Dzookeeper.fastleader.maxNotificationInterval=1000".into(),
                "-cp".into(),
                class_path.clone(),
                "org.apache.zookeeper.server.quorum.QuorumPeerMain".into(),
                format!("{}/zoo.cfg", site.node_data_dir(i)),
            ]);
            spec.files = self.files(site, i, &ids);
            spec.needs = needs.clone();
            spec
        };
        (0..self.nodes).map(node).collect()
    }

    fn client(&self, site: &Site) -> SystemConf {
        SystemConf {
            name: "zookeeper".into(),
            endpoints: servers("zookeeper", site, &self.ports.all(self.nodes, PORT)),
            params: self.client.clone(),
        }
    }

    fn server_test_params(&self) -> Params {
        Params::from_iter([(SNAPSHOT_WRITES.into(), USUAL_SNAPSHOT_WRITES.into())])
    }

    fn server_info(&self, _node: usize) -> super::ServerInfo {
        super::ServerInfo {
            has_one_counter: true,
            retained_writes: 500,
            snapshot_message: Some("Getting a snapshot from leader".into()),
            ..Default::default()
        }
    }

    fn parameters(&self) -> Vec<String> {
        super::api::field_names(self)
    }

    fn leader_access(&self) -> LeaderAccess {
        LeaderAccess {
            is_reported: true,
            is_changeable: false,
        }
    }

    fn operator(&self) -> Operator {
        Operator::of(Protocol::Zookeeper)
    }

    fn port(&self, node: usize) -> Option<u16> {
        Some(self.ports.of(node, PORT))
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let control = Arc::new(Control {
            cluster: Cluster::new(host, &self.ports.all(self.nodes, PORT)),
            system: self.clone(),
        });
        let mut version = String::new();
        for node in &control.cluster.addrs {
            version = until_ready("zookeeper", within, || serving(*node)).await?;
        }
        Ok(Service {
            version,
            server_version: Some(control.clone()),
            membership: (self.reconfig && host.owns_nodes()).then(|| control.clone() as _),
            leader_hint: Some(control),
            ..Service::default()
        })
    }
}

/// Returns a server's version, or fails if the server is not serving, as without a quorum.
async fn serving(node: SocketAddr) -> Result<String, String> {
    let text = srvr(node).await?;
    mode(&text).ok_or_else(|| text.trim().to_string())?;
    Ok(version_in(&text).unwrap_or_default())
}

async fn srvr(node: SocketAddr) -> Result<String, String> {
    let ask = async {
        let mut stream = TcpStream::connect(node).await?;
        stream.write_all(b"srvr").await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        Ok::<_, std::io::Error>(text)
    };
    bounded(node, ASK, async { ask.await.map_err(cause) }).await
}

/// The server's mode (`leader`, `follower` or `standalone`), or `None` while there is no quorum.
fn mode(text: &str) -> Option<&str> {
    text.lines().find_map(|l| l.strip_prefix("Mode: "))
}

/// Extracts the version from a line such as `Zookeeper version: 3.8.0-5a02a05e…, built on …`.
fn version_in(text: &str) -> Option<String> {
    let rest = text.split_once("version: ")?.1;
    let end = rest.find(['-', ',', '\n']).unwrap_or(rest.len());
    Some(rest[..end].trim().to_string())
}

struct Control {
    cluster: Cluster,
    system: ZooKeeper,
}

impl Control {
    /// Makes a request in a new session, which a server opens only if it has a quorum.
    async fn ask<T, F>(&self, via: ProcId, ask: impl FnOnce(Client) -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, zookeeper_client::Error>>,
    {
        let node = self.cluster.addr(via)?.to_string();
        let connect = Client::connector().with_fail_eagerly().connect(&node);
        match tokio::time::timeout(SESSION, async { ask(connect.await?).await }).await {
            Ok(answer) => answer.map_err(|e| format!("{node}: {e}")),
            Err(_) => Err(format!("{node} does not respond")),
        }
    }

    async fn reconfig(
        &self,
        via: ProcId,
        add: Option<&str>,
        remove: Option<&str>,
    ) -> Result<(), String> {
        let update = EnsembleUpdate::Incremental {
            joinings: add.into_iter(),
            leavings: remove.into_iter(),
        };
        let ask = |client: Client| async move { client.update_ensemble(update, None).await };
        self.ask(via, ask).await.map(drop)
    }

    /// The id for the replacement of `old`, chosen so that no two nodes ever share an id.
    fn successor(&self, old: Member) -> u64 {
        old.id + self.system.nodes as u64
    }
}

#[async_trait]
impl ServerVersion for Control {
    async fn version(&self, id: ProcId) -> Result<String, String> {
        serving(self.cluster.addr(id)?).await
    }
}

/// Replaces a member by removing it, starting the new server and adding it:
/// <https://zookeeper.apache.org/doc/current/zookeeperReconfig.html>
#[async_trait]
impl Membership for Control {
    async fn members(&self, via: ProcId) -> Result<Vec<Member>, String> {
        let ask = |client: Client| async move { client.get_config().await };
        let (config, _) = self.ask(via, ask).await?;
        let member = |line: &str| {
            let (id, at) = line.strip_prefix("server.")?.split_once('=')?;
            Some(Member {
                id: id.parse().ok()?,
                node: self.cluster.node_at(at)?,
                votes: at.contains(":participant"),
            })
        };
        let config = String::from_utf8_lossy(&config);
        Ok(config.lines().filter_map(member).collect())
    }

    async fn make_room(&self, via: ProcId, old: Member) -> Result<(), String> {
        let members = self.members(via).await?;
        if members.contains(&old) {
            self.reconfig(via, None, Some(&old.id.to_string())).await?;
        }
        let mut ids = vec![self.successor(old); self.system.nodes];
        for member in members.iter().filter(|m| **m != old) {
            ids[self.cluster.index(member.node)?] = member.id;
        }
        let index = self.cluster.index(old.node)?;
        let files = self.system.files(self.cluster.host.site(), index, &ids);
        let joins = |spec: &mut NodeSpec| spec.files.clone_from(&files);
        self.cluster.amend(old.node, &joins).await
    }

    async fn admit(&self, via: ProcId, old: Member) -> Result<(), String> {
        // Wait until it follows without a vote, so that it has the log before it becomes a voter.
        self.members(old.node).await?;
        let new = self.successor(old);
        if self.members(via).await?.iter().any(|m| m.id == new) {
            return Ok(());
        }
        let index = self.cluster.index(old.node)?;
        let line = self.system.server(self.cluster.host.site(), index, new);
        self.reconfig(via, Some(&line), None).await
    }
}

#[async_trait]
impl LeaderHint for Control {
    async fn leader(&self) -> Option<ProcId> {
        self.claims().await.claimants.first().copied()
    }

    async fn claims(&self) -> LeaderClaims {
        let asked =
            futures_util::future::join_all(self.cluster.addrs.iter().map(|n| srvr(*n))).await;
        let leads = |text: &String| matches!(mode(text), Some("leader" | "standalone"));
        let claimants = (0..)
            .zip(&asked)
            .filter(|(_, a)| a.as_ref().is_ok_and(leads));
        LeaderClaims::of(claimants.map(|(n, _)| ProcId::Node(n)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_on_a_follower_may_end_half_a_tick_early() {
        let granularity = |nodes: u64| {
            let params = [
                ("nodes".into(), nodes.into()),
                ("tick_ms".into(), 500.into()),
            ];
            make(Params::from_iter(params))
                .ok()
                .map(|s| s.facts().granularity_ms)
        };
        assert_eq!((granularity(3), granularity(1)), (Some(250), Some(1)));
    }

    #[test]
    fn srvr_is_read() {
        let text = "Zookeeper version: 3.9.3-c26634f, built on 2024-10-17\nLatency min/avg/max: 0\n\
                    Mode: leader\nNode count: 5\n";
        assert_eq!(mode(text), Some("leader"));
        assert_eq!(version_in(text).as_deref(), Some("3.9.3"));
        let none = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(mode(none), None);
    }
}
