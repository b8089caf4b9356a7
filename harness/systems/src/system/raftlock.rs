//! The built-in lock service. Each server is this program, run as `fencepost node raftlock`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_nemesis::ProcId;
use fencepost_nemesis::env::{Admin, Format, LeaderHint, Member, Membership, TransferLeader};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api::{bounded, odd};
use super::cluster::Cluster;
use super::operator::{Operator, Protocol};
use super::{
    Facts, LeaderAccess, Params, Service, System, SystemConf, SystemEntry, SystemError, addr, http,
    servers, until_ready, voting,
};
use crate::host::{Host, NodeSpec, Site};

const PORT: u16 = 7420;
const PEER_PORT: u16 = 7421;
const ASK: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Raftlock {
    nodes: usize,
    /// The number of initial members, which are the only servers that clients are told about. The
    /// rest wait to be added. The default is all nodes.
    founders: Option<usize>,
    /// The number of Raft groups among which the lock names are divided.
    groups: u32,
    lock_delay_ms: u64,
    /// The log size in kilobytes at which a group takes a snapshot.
    snapshot_kb: Option<u32>,
    #[serde(skip)]
    client: Params,
}

impl Default for Raftlock {
    fn default() -> Self {
        Self {
            nodes: 1,
            founders: None,
            groups: 1,
            lock_delay_ms: 0,
            snapshot_kb: None,
            client: Params::new(),
        }
    }
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "raftlock",
    about: "the built-in Raft-based lock service, which needs no installation",
    make,
};

fn make(params: Params) -> Result<Box<dyn System>, SystemError> {
    let (made, client) = voting("raftlock", params, &Default::default(), |s: &Raftlock| {
        s.nodes
    })?;
    if made.founders() > made.nodes {
        let reason = "`founders` is larger than `nodes`; raise `nodes`";
        return Err(super::api::wrong_params("raftlock", reason));
    }
    odd("raftlock", made.founders())?;
    Ok(Box::new(Raftlock { client, ..made }))
}

impl Raftlock {
    fn founders(&self) -> usize {
        self.founders.unwrap_or(self.nodes)
    }
}

#[async_trait]
impl System for Raftlock {
    fn facts(&self) -> Facts {
        Facts {
            fence: true,
            fifo: true,
            shared: true,
            semaphore: true,
            min_ttl_ms: 100,
            lock_delay_ms: self.lock_delay_ms,
            ..Facts::leased("raftlock")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let peer = |i: usize| format!("{}={}:{PEER_PORT}", i + 1, site.node_addr(i));
        let peers: Vec<String> = (0..self.founders()).map(peer).collect();
        let node = |i: usize| {
            let spec = NodeSpec::new(format!("raftlock-{i}"), "raftlock", "fencepost").args([
                "node".to_string(),
                "raftlock".into(),
                format!("--listen={}", addr(site, i, PORT)),
                format!("--data={}", site.node_data_dir(i)),
                format!("--id={}", i + 1),
                format!("--groups={}", self.groups),
                format!("--lock-delay-ms={}", self.lock_delay_ms),
                "--min-ttl-ms=100".into(),
                // The run's network is private.
                "--trust-network".into(),
            ]);
            let spec = match self.snapshot_kb {
                Some(kb) => spec.args([format!("--snapshot-kb={kb}")]),
                None => spec,
            };
            match self.nodes {
                1 => spec,
                _ if i >= self.founders() => {
                    spec.args(["--join".into(), format!("--peers={}", peer(i))])
                }
                _ => spec.args([format!("--peers={}", peers.join(","))]),
            }
        };
        (0..self.nodes).map(node).collect()
    }

    fn client(&self, site: &Site) -> SystemConf {
        SystemConf {
            name: "raftlock".into(),
            endpoints: servers("raftlock", site, &vec![PORT; self.founders()]),
            params: self.client.clone(),
        }
    }

    fn server_test_params(&self) -> Params {
        let settings = [("nodes", 3), ("snapshot_kb", 4)];
        Params::from_iter(settings.map(|(name, value)| (name.into(), value.into())))
    }

    fn server_info(&self, _node: usize) -> super::ServerInfo {
        super::ServerInfo {
            // A server keeps 200 entries (`keep_entries` in raftlock/src/serve.rs). One entry holds
            // all writes that arrive together, and a test makes about eight at once.
            retained_writes: 200 * 8,
            snapshot_message: Some("received a snapshot".into()),
            ..Default::default()
        }
    }

    fn parameters(&self) -> Vec<String> {
        super::api::field_names(self)
    }

    fn leader_access(&self) -> LeaderAccess {
        LeaderAccess::FULL
    }

    fn operator(&self) -> Operator {
        Operator::of(Protocol::Raftlock)
    }

    fn port(&self, node: usize) -> Option<u16> {
        (node < self.nodes).then_some(PORT)
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let control = Arc::new(Control {
            cluster: Cluster::new(host, &vec![PORT; self.nodes]),
            replicas: (1..=self.nodes as u64).map(AtomicU64::new).collect(),
        });
        let mut version = String::new();
        for node in &control.cluster.addrs[..self.founders()] {
            version = until_ready("raftlock", within, || led(*node)).await?;
        }
        Ok(Service {
            version,
            leader_hint: Some(control.clone()),
            membership: host.owns_nodes().then(|| control.clone() as _),
            admin: host.owns_nodes().then(|| control.clone() as _),
            transfer_leader: (self.nodes > 1).then(|| control as Arc<dyn TransferLeader>),
            ..Service::default()
        })
    }
}

/// Returns the node's version, or fails if one of its groups has no leader.
async fn led(node: SocketAddr) -> Result<String, String> {
    let status = match status(node).await {
        // Older releases have no status endpoint, and are ready once they respond.
        Err(e) if e.contains("404") => {
            bounded(node, ASK, http::json(node, "/healthz", None)).await?
        }
        other => other?,
    };
    if leaders(&status).contains(&None) {
        return Err("a Raft group has no leader yet".into());
    }
    if status["map"]["version"] == 0 {
        return Err("the node does not know yet which Raft group serves which locks".into());
    }
    let said = status["version"].as_str();
    Ok(said.unwrap_or(env!("CARGO_PKG_VERSION")).to_string())
}

async fn status(node: SocketAddr) -> Result<Value, String> {
    bounded(node, ASK, http::json(node, "/v1/status", None)).await
}

/// Extracts the replica id of each Raft group's leader from a node's status.
fn leaders(status: &Value) -> Vec<Option<u64>> {
    let groups = status["groups"].as_array().map(Vec::as_slice);
    let leader = |g: &Value| g["leader"].as_u64().filter(|id| *id > 0);
    groups.unwrap_or_default().iter().map(leader).collect()
}

/// Controls the cluster for faults. "The leader" is that of the first group, but a transfer moves
/// all groups that the node leads.
struct Control {
    cluster: Cluster,
    /// The current Raft replica id of each node, by node index.
    replicas: Vec<AtomicU64>,
}

impl Control {
    /// Finds the node that leads the first Raft group. Of the nodes that report a leader, the one
    /// with the highest term is believed. A partitioned node reports no leader.
    async fn leader_index(&self) -> Option<usize> {
        let asked =
            futures_util::future::join_all(self.cluster.addrs.iter().map(|n| status(*n))).await;
        let known = asked.iter().flatten().filter_map(|s| {
            let leader = leaders(s).first().copied().flatten()?;
            Some((s["groups"][0]["term"].as_u64(), leader))
        });
        let (_, id) = known.max()?;
        self.replicas.iter().position(|r| r.load(Relaxed) == id)
    }

    /// Checks that a node is ready, and then fetches `path` from it.
    async fn read(&self, via: ProcId, path: &str) -> Result<Value, String> {
        let node = self.cluster.addr(via)?;
        bounded(node, ASK, async {
            http::request("GET", &format!("http://{node}/readyz"), "", None).await?;
            http::json(node, path, None).await
        })
        .await
    }

    async fn post(&self, via: ProcId, path: &str, body: Value) -> Result<(), String> {
        let node = self.cluster.addr(via)?;
        bounded(node, ASK, http::json(node, path, Some(&body)))
            .await
            .map(drop)
    }

    fn peer(&self, node: ProcId) -> Result<String, String> {
        Ok(format!("{}:{PEER_PORT}", self.cluster.addr(node)?.ip()))
    }
}

#[async_trait]
impl LeaderHint for Control {
    async fn leader(&self) -> Option<ProcId> {
        let index = self.leader_index().await?;
        Some(ProcId::Node(u32::try_from(index).ok()?))
    }
}

#[async_trait]
impl TransferLeader for Control {
    /// Transfers the leadership. `_to` is ignored, because the current leader chooses its
    /// successor.
    async fn transfer(&self, _to: Option<ProcId>) -> Result<(), String> {
        let leader = self
            .leader_index()
            .await
            .ok_or("no node is currently the leader")?;
        let path = "/v1/admin/transfer-leader";
        self.post(ProcId::Node(leader as u32), path, json!({}))
            .await
    }
}

/// Replaces a member. The new replica starts with the next free id, and one membership change then
/// adds it and removes the old one (raftlock/docs/operation.md).
#[async_trait]
impl Membership for Control {
    async fn members(&self, via: ProcId) -> Result<Vec<Member>, String> {
        let listed = self.read(via, "/v1/members").await?;
        let member = |m: &Value| {
            Some(Member {
                id: m["node"].as_u64()?,
                node: self.cluster.node_at(m["peer"].as_str()?)?,
                votes: m["state"] == "voter" && listed["settled"] == true,
            })
        };
        let all = listed["members"].as_array().into_iter().flatten();
        Ok(all.filter_map(member).collect())
    }

    async fn make_room(&self, via: ProcId, old: Member) -> Result<(), String> {
        let next = self.read(via, "/v1/members").await?["next"].as_u64();
        let next = next.ok_or("the response from /v1/members has no `next` replica id")?;
        let peer = self.peer(old.node)?;
        self.replicas[self.cluster.index(old.node)?].store(next, Relaxed);
        let joins = |spec: &mut NodeSpec| {
            spec.set_flag("--join");
            spec.set_flag(&format!("--id={next}"));
            spec.set_flag(&format!("--peers={next}={peer}"));
        };
        self.cluster.amend(old.node, &joins).await
    }

    async fn admit(&self, via: ProcId, old: Member) -> Result<(), String> {
        let new = self.replicas[self.cluster.index(old.node)?].load(Relaxed);
        if self.members(via).await?.iter().any(|m| m.id == new) {
            return Ok(());
        }
        let body = json!({ "add": { new.to_string(): self.peer(old.node)? }, "remove": [old.id] });
        self.post(via, "/v1/admin/members", body).await
    }
}

#[async_trait]
impl Admin for Control {
    async fn add(&self, via: ProcId, nodes: &[ProcId]) -> Result<(), String> {
        if self
            .members(via)
            .await?
            .iter()
            .any(|m| nodes.contains(&m.node))
        {
            return Ok(());
        }
        let mut add = Params::new();
        for node in nodes {
            let id = self.replicas[self.cluster.index(*node)?].load(Relaxed);
            add.insert(id.to_string(), self.peer(*node)?.into());
        }
        self.post(via, "/v1/admin/members", json!({ "add": add }))
            .await
    }

    async fn buckets(&self, via: ProcId) -> Result<Vec<u64>, String> {
        let told = self.read(via, "/v1/buckets").await?;
        if told["moving"] != 0 {
            return Err(format!("{} buckets are still moving", told["moving"]));
        }
        Vec::deserialize(&told["kept"]).map_err(|e| e.to_string())
    }

    async fn spread(&self, via: ProcId, groups: &[usize]) -> Result<(), String> {
        self.post(via, "/v1/admin/buckets", json!({ "to": groups }))
            .await
    }

    async fn format(&self, node: ProcId) -> Result<Format, String> {
        let told = self.read(node, "/v1/status").await?;
        Format::deserialize(&told["format"]).map_err(|e| e.to_string())
    }

    async fn choose_format(&self, node: ProcId, newest: u32) -> Result<(), String> {
        let plays = |spec: &mut NodeSpec| {
            spec.env
                .insert("RAFTLOCK_TEST_FORMAT".into(), newest.to_string());
        };
        self.cluster.amend(node, &plays).await
    }

    async fn raise_format(&self, via: ProcId) -> Result<(), String> {
        self.post(via, "/v1/admin/upgrade", json!({})).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_without_a_leader_is_seen() {
        let status = json!({ "groups": [{ "leader": 2 }, { "leader": null }, { "leader": 0 }] });
        assert_eq!(leaders(&status), [Some(2), None, None]);
        assert!(leaders(&json!({})).is_empty());
    }
}
