//! A Redis primary with replicas, watched by sentinels whose quorum is a majority. `node:0` is the
//! first primary. Its replicas follow, and the sentinels come last.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::redis::{Value, from_redis_value};
use async_trait::async_trait;
use fencepost_nemesis::ProcId;
use fencepost_nemesis::env::{LeaderClaims, LeaderHint, Promote, TransferLeader};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::api::{password, text_param, until_admitted};
use super::cluster::Cluster;
use super::operator::{Operator, Protocol};
use super::ports::Ports;
use super::redis::{self, Aof, PORT, Password, Servers, WRONG_PASSWORD};
use super::{
    Endpoint, Facts, LeaderAccess, Params, Service, System, SystemConf, SystemEntry, SystemError,
    client_params, until_ready,
};
use crate::host::{Host, NodeSpec, Site};

pub(super) const SENTINEL_PORT: u16 = 26379;
const MASTER: &str = "mymaster";
/// Shortens Sentinel's timers. By default it takes up to 20 s to demote a returning primary: it
/// polls each server's role every 10 s, and tolerates a wrong role for four hello periods of 2 s.
const PACE: [&str; 6] = [
    "SENTINEL",
    "DEBUG",
    "info-period",
    "1000",
    "publish-period",
    "500",
];
/// How long the sentinels may take to promote a replica, once they think that the primary is down.
const ELECTION: Duration = Duration::from_secs(5);
/// The timeout of one command to a server or sentinel.
const ASK: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Failover {
    /// The number of servers, including the sentinels.
    nodes: usize,
    sentinels: usize,
    aof: Aof,
    /// How long a primary must be silent until a sentinel thinks it is down.
    down_after_ms: u64,
    failover_timeout_ms: u64,
    #[serde(skip)]
    client: Params,
    #[serde(skip)]
    ports: Ports,
    #[serde(skip)]
    password: Password,
    #[serde(skip)]
    sentinel_password: Password,
}

impl Default for Failover {
    fn default() -> Self {
        Self {
            nodes: 6,
            sentinels: 3,
            aof: Aof::Off,
            down_after_ms: 1000,
            failover_timeout_ms: 6000,
            client: Params::new(),
            ports: Ports::default(),
            password: None,
            sentinel_password: None,
        }
    }
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "redis-failover",
    about: "a Redis primary with two replicas, and three sentinels with a quorum of two",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let ports = Ports::take(&mut params);
    let mut client = client_params(&mut params, "redis-failover");
    let mut made: Failover = super::params("redis-failover", params)?;
    made.password = password(&mut client);
    made.sentinel_password = text_param(&mut client, "sentinel_password");
    if made.sentinels == 0 || !(made.sentinels.saturating_add(2)..=15).contains(&made.nodes) {
        let reason = format!(
            "it has {} servers, but needs a primary, at least one replica and {} sentinels, and at most 15 in all; add a replica, or correct the parameter `sentinels`",
            made.nodes, made.sentinels
        );
        return Err(super::api::wrong_params("redis-failover", reason));
    }
    Ok(Box::new(Failover {
        client,
        ports,
        ..made
    }))
}

impl Failover {
    /// The number of Redis servers that store the locks.
    fn servers(&self) -> usize {
        self.nodes - self.sentinels
    }

    /// The name under which the sentinels know the primary.
    fn master(&self) -> &str {
        self.client
            .get("master")
            .and_then(|name| name.as_str())
            .unwrap_or(MASTER)
    }

    fn sentinel_addresses(&self, site: &Site) -> Vec<SocketAddr> {
        let addr = |node| super::addr(site, node, self.ports.of(node, SENTINEL_PORT));
        (self.servers()..self.nodes).map(addr).collect()
    }

    fn sentinel(&self, site: &Site, index: usize) -> NodeSpec {
        let dir = site.node_data_dir(index);
        let mut conf = format!(
            "bind {addr}\nport {SENTINEL_PORT}\nprotected-mode no\ndir {dir}\n\
             sentinel monitor {master} {primary} {PORT} {quorum}\n\
             sentinel down-after-milliseconds {master} {}\n\
             sentinel failover-timeout {master} {}\n\
             sentinel parallel-syncs {master} 2\n",
            self.down_after_ms,
            self.failover_timeout_ms,
            addr = site.node_addr(index),
            primary = site.node_addr(0),
            master = self.master(),
            quorum = self.sentinels / 2 + 1,
        );
        if let Some(password) = &self.password {
            conf += &format!("sentinel auth-pass {} {password:?}\n", self.master());
        }
        if let Some(password) = &self.sentinel_password {
            conf += &format!("requirepass {password:?}\n");
        }

        let mut spec = NodeSpec::new(
            format!("sentinel-{}", index - self.servers()),
            "redis",
            "redis-server",
        )
        .args([format!("{dir}/sentinel.conf"), "--sentinel".into()])
        .file("sentinel.conf", conf);
        spec.role = "sentinel".into();
        spec
    }
}

#[async_trait]
impl System for Failover {
    fn facts(&self) -> Facts {
        Facts {
            fence: true,
            durable: self.aof == Aof::Always,
            asynchronous: true,
            ..Facts::leased("redis-failover")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let server = |i: usize| {
            // By default a primary delays a replica's sync for five seconds, in case another
            // replica arrives.
            let spec = redis::server(site, i, self.aof).args(["--repl-diskless-sync-delay", "0"]);
            let login = self.password.iter();
            let spec = spec.args(login.flat_map(|p| ["--requirepass", p, "--masterauth", p]));
            match i {
                0 => spec,
                _ => spec.args([
                    "--replicaof".to_string(),
                    site.node_addr(0).to_string(),
                    PORT.to_string(),
                ]),
            }
        };
        let sentinel = |i| self.sentinel(site, self.servers() + i);
        (0..self.servers())
            .map(server)
            .chain((0..self.sentinels).map(sentinel))
            .collect()
    }

    fn client(&self, site: &Site) -> SystemConf {
        let sentinel = |(i, addr): (usize, SocketAddr)| Endpoint {
            name: format!("sentinel-{i}"),
            addr: addr.to_string(),
        };
        let mut endpoints = redis::endpoints(site, &self.ports.all(self.servers(), PORT));
        endpoints.extend(
            self.sentinel_addresses(site)
                .into_iter()
                .enumerate()
                .map(sentinel),
        );
        let mut params = self.client.clone();
        params.insert("master".into(), self.master().into());
        SystemConf {
            name: "redis-failover".into(),
            endpoints,
            params,
        }
    }

    fn parameters(&self) -> Vec<String> {
        super::api::field_names(self)
    }

    fn recovery(&self) -> Option<Duration> {
        let is_patient = self.down_after_ms > Failover::default().down_after_ms;
        is_patient.then(|| Duration::from_millis(self.down_after_ms).saturating_add(ELECTION))
    }

    fn leader_access(&self) -> LeaderAccess {
        LeaderAccess::FULL
    }

    fn operator(&self) -> Operator {
        Operator::of(Protocol::Redis)
    }

    fn port(&self, node: usize) -> Option<u16> {
        let usual = if node < self.servers() {
            PORT
        } else {
            SENTINEL_PORT
        };
        Some(self.ports.of(node, usual))
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let site = host.site();
        let cluster = Cluster::new(host, &self.ports.all(self.servers(), PORT));
        let mut version = String::new();
        for server in &cluster.addrs {
            version = redis::ready("redis-failover", *server, &self.password, within).await?;
        }

        // A wrong setting must not wait for the replicas, whose first sync can take many seconds.
        let mut rejections = WRONG_PASSWORD
            .map(|text| (text, "sentinel_password"))
            .to_vec();
        rejections.push(("No such master", "master"));
        for sentinel in self.sentinel_addresses(site) {
            until_admitted("redis-failover", within, &rejections, || {
                watched(sentinel, self)
            })
            .await?;
        }

        // After a failover, any of the servers can be the primary.
        let has_primary = || async {
            let each = cluster
                .addrs
                .iter()
                .map(|server| replicas_online(*server, self));
            let results = join_all(each).await;
            results.into_iter().reduce(Result::or).unwrap_or(Ok(()))
        };
        until_ready("redis-failover", within, has_primary).await?;
        // A copy of a Compose project keeps its own files, and so its own timers.
        let ours = host.owns_nodes() && host.node_data_dir(0) == site.node_data_dir(0);
        for sentinel in self.sentinel_addresses(site) {
            if ours {
                // A version that lacks this command keeps its default timers.
                let _ = ask(sentinel, &self.sentinel_password, &PACE).await;
            }
            until_ready("redis-failover", within, || knows_all(sentinel, self)).await?;
        }
        let control = Arc::new(Control {
            master: self.master().into(),
            host: host.clone(),
            password: self.password.clone(),
            sentinel_password: self.sentinel_password.clone(),
            servers: cluster.addrs.clone(),
            sentinels: self.sentinel_addresses(site),
            down_after_ms: self.down_after_ms.to_string(),
            failover_timeout_ms: self.failover_timeout_ms.to_string(),
        });
        Ok(Service {
            version,
            leader_hint: Some(control.clone()),
            transfer_leader: Some(control.clone()),
            // A promotion resets the sentinels' settings, so it is not offered for the user's own
            // servers.
            promote: ours.then_some(control as Arc<dyn Promote>),
            server_clock: Some(Arc::new(Servers(cluster, self.password.clone()))),
            ..Service::default()
        })
    }
}

async fn replicas_online(primary: SocketAddr, system: &Failover) -> Result<(), String> {
    let replicas = system.servers() - 1;
    let info: String = redis::ask(primary, &system.password, &["INFO", "replication"]).await?;
    let online = info.matches("state=online").count();
    if online == replicas {
        return Ok(());
    }
    Err(format!("{online} of {replicas} replicas are online"))
}

/// What a sentinel knows about the primary.
async fn watched(
    sentinel: SocketAddr,
    system: &Failover,
) -> Result<HashMap<String, String>, String> {
    let command = ["SENTINEL", "MASTER", system.master()];
    redis::ask(sentinel, &system.sentinel_password, &command).await
}

async fn knows_all(sentinel: SocketAddr, system: &Failover) -> Result<(), String> {
    let master = watched(sentinel, system).await?;
    let field = |name: &str| master.get(name).cloned();
    let seen = (field("num-slaves"), field("num-other-sentinels"));
    let wanted = (
        (system.servers() - 1).to_string(),
        (system.sentinels - 1).to_string(),
    );
    if seen == (Some(wanted.0), Some(wanted.1)) {
        return Ok(());
    }
    Err(format!(
        "sentinel {sentinel} has not found the whole cluster yet: its counts of replicas and other sentinels are {seen:?}"
    ))
}

/// Changes the primary, either through Sentinel or manually as an operator would.
struct Control {
    host: Arc<dyn Host>,
    password: Password,
    sentinel_password: Password,
    master: String,
    servers: Vec<SocketAddr>,
    sentinels: Vec<SocketAddr>,
    down_after_ms: String,
    failover_timeout_ms: String,
}

async fn ask(addr: SocketAddr, password: &Password, command: &[&str]) -> Result<Value, String> {
    super::api::bounded(addr, ASK, redis::ask(addr, password, command)).await
}

impl Control {
    async fn ask(&self, addr: SocketAddr, command: &[&str]) -> Result<Value, String> {
        if self.sentinels.contains(&addr) {
            ask(addr, &self.sentinel_password, command).await
        } else {
            ask(addr, &self.password, command).await
        }
    }

    async fn is_primary(&self, server: SocketAddr) -> bool {
        let role = self.ask(server, &["ROLE"]).await.ok();
        let first = role.as_ref().and_then(|role| role.as_sequence()?.first());
        first == Some(&Value::BulkString("master".into()))
    }

    /// Returns the primary according to the first sentinel that responds.
    async fn primary(&self) -> Option<usize> {
        for sentinel in &self.sentinels {
            let named = self
                .ask(
                    *sentinel,
                    &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", &self.master],
                )
                .await;
            let Ok(named) = named else { continue };
            let (name, _): (String, u16) = from_redis_value(named).ok()?;
            // With `announce-hostnames`, a sentinel reports a name instead of an address.
            let by_address = self.servers.iter().position(|s| s.ip().to_string() == name);
            let index = by_address.or_else(|| self.host.node_named(&name));
            return index.filter(|index| *index < self.servers.len());
        }
        None
    }

    /// Returns the server `to`, or by default any responding server that is not the primary.
    async fn replica(&self, to: Option<ProcId>) -> Result<SocketAddr, String> {
        if let Some(id) = to {
            let ProcId::Node(n) = id else {
                return Err(format!("{id} is not a server"));
            };
            let server = self.servers.get(n as usize).copied();
            return server.ok_or_else(|| format!("{id} is not a Redis server"));
        }
        let primary = self.primary().await;
        for (i, server) in self.servers.iter().enumerate() {
            if Some(i) != primary && self.ask(*server, &["PING"]).await.is_ok() {
                return Ok(*server);
            }
        }
        Err("no replica responds to PING".into())
    }

    async fn follow(&self, sentinel: SocketAddr, ip: &str) -> Result<(), String> {
        let (port, quorum) = (PORT.to_string(), (self.sentinels.len() / 2 + 1).to_string());
        let set = |name, value| ["SENTINEL", "SET", &self.master, name, value];
        self.ask(
            sentinel,
            &["SENTINEL", "MONITOR", &self.master, ip, &port, &quorum],
        )
        .await?;
        if let Some(password) = &self.password {
            self.ask(sentinel, &set("auth-pass", password)).await?;
        }
        self.ask(
            sentinel,
            &set("down-after-milliseconds", &self.down_after_ms),
        )
        .await?;
        self.ask(
            sentinel,
            &set("failover-timeout", &self.failover_timeout_ms),
        )
        .await?;
        Ok(())
    }
}

#[async_trait]
impl LeaderHint for Control {
    async fn leader(&self) -> Option<ProcId> {
        let index = self.primary().await?;
        let leads = self.is_primary(self.servers[index]).await;
        leads.then_some(ProcId::Node(u32::try_from(index).ok()?))
    }

    /// Lists every server that acts as a primary. After a failover, this includes the old primary
    /// until Sentinel has demoted it.
    async fn claims(&self) -> LeaderClaims {
        let brief =
            |server| tokio::time::timeout(Duration::from_millis(200), self.is_primary(server));
        let roles = join_all(self.servers.iter().copied().map(brief));
        let (leader, roles) = tokio::join!(self.leader(), roles);
        let primaries = (0..).zip(roles).filter(|(_, role)| *role == Ok(true));
        let mut claims = LeaderClaims::of(primaries.map(|(n, _)| ProcId::Node(n)).collect());
        claims.leader = leader;
        claims
    }
}

#[async_trait]
impl TransferLeader for Control {
    /// Asks Sentinel for a failover. `_to` is ignored, because Sentinel chooses the replica.
    async fn transfer(&self, _to: Option<ProcId>) -> Result<(), String> {
        let mut last = String::from("there is no sentinel");
        for sentinel in &self.sentinels {
            match self
                .ask(*sentinel, &["SENTINEL", "FAILOVER", &self.master])
                .await
            {
                Ok(_) => return Ok(()),
                Err(reason) => last = reason,
            }
        }
        Err(last)
    }
}

#[async_trait]
impl Promote for Control {
    /// Promotes a replica as an operator would: makes it the primary, points the other replica at
    /// it, and reconfigures the sentinels. The old primary is not contacted.
    async fn promote(&self, to: Option<ProcId>) -> Result<(), String> {
        let old = self.primary().await.map(|i| self.servers[i]);
        let new = self.replica(to).await?;
        let (ip, port) = (new.ip().to_string(), PORT.to_string());
        self.ask(new, &["REPLICAOF", "NO", "ONE"]).await?;
        for other in self
            .servers
            .iter()
            .filter(|s| **s != new && Some(**s) != old)
        {
            let _ = self.ask(*other, &["REPLICAOF", &ip, &port]).await;
        }
        // Remove the old primary from every sentinel first. A sentinel that still knew it would
        // tell the others, which would prefer its higher epoch. Errors are ignored, because an
        // interrupted attempt may have removed it already.
        let remove = ["SENTINEL", "REMOVE", &self.master];
        join_all(
            self.sentinels
                .iter()
                .map(|sentinel| self.ask(*sentinel, &remove)),
        )
        .await;
        let follow = self
            .sentinels
            .iter()
            .map(|sentinel| self.follow(*sentinel, &ip));
        let told = join_all(follow).await.iter().flatten().count();
        if told > self.sentinels.len() / 2 {
            return Ok(());
        }
        Err(format!(
            "only {told} of {} sentinels could be pointed at the new primary",
            self.sentinels.len()
        ))
    }
}
