//! The etcd system. The harness queries the servers through their JSON gateway:
//! <https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/>

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use fencepost_nemesis::ProcId;
use fencepost_nemesis::env::{LeaderHint, Member, Membership, ServerVersion, TransferLeader};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api::{bounded, unknown_maintenance};
use super::cluster::Cluster;
use super::operator::{Operator, Protocol};
use super::ports::Ports;
use super::{
    Facts, LeaderAccess, Params, SNAPSHOT_WRITES, Service, System, SystemConf, SystemEntry,
    SystemError, USUAL_SNAPSHOT_WRITES, addr, http, servers, until_ready, voting,
};
use crate::host::{Host, NodeSpec, Site};

const PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const STATUS: &str = "/v3/maintenance/status";
const ASK: Duration = Duration::from_secs(1);
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Etcd {
    nodes: usize,
    heartbeat_ms: u64,
    election_ms: u64,
    /// The number of writes between two snapshots, instead of the server's default.
    snapshot_writes: Option<u64>,
    #[serde(skip)]
    client: Params,
    #[serde(skip)]
    ports: Ports,
}

impl Default for Etcd {
    fn default() -> Self {
        Self {
            nodes: 3,
            heartbeat_ms: 100,
            election_ms: 1000,
            snapshot_writes: None,
            client: Params::new(),
            ports: Ports::default(),
        }
    }
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "etcd",
    about: "an etcd cluster of three or five nodes and its lock service; the fencing token is the key's create revision",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let ports = Ports::take(&mut params);
    let (made, client) = voting("etcd", params, &ports, |s: &Etcd| s.nodes)?;
    Ok(Box::new(Etcd {
        client,
        ports,
        ..made
    }))
}

#[async_trait]
impl System for Etcd {
    /// What etcd promises. The shortest lease is 1.5 election timeouts, rounded up to seconds. A
    /// lease is revoked up to 0.5 s after its end, and never earlier (server/lease/lessor.go).
    fn facts(&self) -> Facts {
        Facts {
            fence: true,
            fifo: true,
            min_ttl_ms: (self.election_ms * 3).div_ceil(2000) * 1000,
            ..Facts::leased("etcd")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let peer = |i: usize| format!("http://{}:{PEER_PORT}", site.node_addr(i));
        let member = |i: usize| format!("etcd-{i}={}", peer(i));
        let cluster: Vec<String> = (0..self.nodes).map(member).collect();
        let node = |i: usize| {
            let client = format!("http://{}", addr(site, i, PORT));
            NodeSpec::new(format!("etcd-{i}"), "etcd", "etcd")
                .args([
                    format!("--name=etcd-{i}"),
                    format!("--data-dir={}/etcd", site.node_data_dir(i)),
                    format!("--listen-peer-urls={}", peer(i)),
                    format!("--initial-advertise-peer-urls={}", peer(i)),
                    format!("--listen-client-urls={client}"),
                    format!("--advertise-client-urls={client}"),
                    format!("--initial-cluster={}", cluster.join(",")),
                    format!("--heartbeat-interval={}", self.heartbeat_ms),
                    format!("--election-timeout={}", self.election_ms),
                    // Releases before 3.5 would otherwise log in another format.
                    "--logger=zap".into(),
                ])
                .args(
                    self.snapshot_writes
                        .map(|writes| format!("--snapshot-count={writes}")),
                )
        };
        (0..self.nodes).map(node).collect()
    }

    fn client(&self, site: &Site) -> SystemConf {
        SystemConf {
            name: "etcd".into(),
            endpoints: servers("etcd", site, &self.ports.all(self.nodes, PORT)),
            params: self.client.clone(),
        }
    }

    fn server_test_params(&self) -> Params {
        Params::from_iter([(SNAPSHOT_WRITES.into(), USUAL_SNAPSHOT_WRITES.into())])
    }

    fn server_info(&self, _node: usize) -> super::ServerInfo {
        super::ServerInfo {
            has_one_counter: true,
            retained_writes: 5000,
            snapshot_message: Some("applied snapshot".into()),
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
        Operator::of(Protocol::Etcd)
    }

    fn port(&self, node: usize) -> Option<u16> {
        Some(self.ports.of(node, PORT))
    }

    fn maintenance(&self) -> Vec<String> {
        vec!["compact".into(), "defragment".into()]
    }

    async fn maintain(&self, host: &Arc<dyn Host>, name: &str, node: usize) -> Result<(), String> {
        let node = addr(host.site(), node, self.ports.of(node, PORT));
        let (path, body) = match name {
            "compact" => {
                // etcd refuses to compact a revision twice, so this write makes a new one.
                let key = BASE64_STANDARD.encode("fencepost-compaction");
                let written = post(node, "/v3/kv/put", json!({ "key": key })).await?;
                let revision = &written["header"]["revision"];
                let body = json!({ "revision": revision, "physical": true });
                ("/v3/kv/compaction", body)
            }
            "defragment" => ("/v3/maintenance/defragment", json!({})),
            _ => return Err(unknown_maintenance(name)),
        };
        let request = http::json(node, path, Some(&body));
        bounded(node, MAINTENANCE_TIMEOUT, request).await.map(drop)
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let control = Arc::new(Control(Cluster::new(
            host,
            &self.ports.all(self.nodes, PORT),
        )));
        let mut version = String::new();
        for node in &control.0.addrs {
            version = until_ready("etcd", within, || async {
                let status = status(*node).await?;
                if number(&status["leader"]) == 0 {
                    return Err("no leader yet".into());
                }
                Ok(status["version"].as_str().unwrap_or_default().to_string())
            })
            .await?;
        }
        Ok(Service {
            version,
            leader_hint: Some(control.clone()),
            server_version: Some(control.clone()),
            membership: host.owns_nodes().then(|| control.clone() as _),
            transfer_leader: Some(control),
            ..Service::default()
        })
    }
}

async fn status(node: SocketAddr) -> Result<Value, String> {
    post(node, STATUS, json!({})).await
}

async fn post(node: SocketAddr, path: &str, body: Value) -> Result<Value, String> {
    bounded(node, ASK, http::json(node, path, Some(&body))).await
}

/// Parses a 64-bit number, which etcd's JSON gateway writes as text.
fn number(value: &Value) -> u64 {
    value.as_str().and_then(|s| s.parse().ok()).unwrap_or(0)
}

struct Control(Cluster);

impl Control {
    /// Returns each node's member id, and the leader's id according to the node with the highest
    /// term.
    async fn ids(&self) -> (Vec<Option<u64>>, u64) {
        let asked = futures_util::future::join_all(self.0.addrs.iter().map(|n| status(*n))).await;
        let best = asked
            .iter()
            .flatten()
            .max_by_key(|s| number(&s["raftTerm"]));
        let leader = best.map_or(0, |s| number(&s["leader"]));
        let ids = asked.iter();
        let ids = ids.map(|s| Some(number(&s.as_ref().ok()?["header"]["member_id"])));
        (ids.collect(), leader)
    }

    /// Finds the cluster member that runs on `node`, by asking the server `via`.
    async fn member_at(&self, via: ProcId, node: ProcId) -> Result<Option<Member>, String> {
        let members = self.members(via).await?;
        Ok(members.into_iter().find(|m| m.node == node))
    }

    async fn change(&self, via: ProcId, verb: &str, body: Value) -> Result<(), String> {
        let path = format!("/v3/cluster/member/{verb}");
        post(self.0.addr(via)?, &path, body).await.map(drop)
    }
}

#[async_trait]
impl TransferLeader for Control {
    async fn transfer(&self, to: Option<ProcId>) -> Result<(), String> {
        let (ids, leader) = self.ids().await;
        let from = ids.iter().position(|id| *id == Some(leader));
        let from = from.ok_or("no node is currently the leader")?;
        let target = match to {
            Some(ProcId::Node(n)) => ids.get(n as usize).copied().flatten(),
            Some(other) => return Err(format!("{other} is not an etcd node")),
            None => ids.iter().copied().flatten().find(|id| *id != leader),
        };
        let target = target.ok_or("no node that could become the leader responds")?;
        let body = json!({ "targetID": target.to_string() });
        post(
            self.0.addrs[from],
            "/v3/maintenance/transfer-leadership",
            body,
        )
        .await?;
        Ok(())
    }
}

#[async_trait]
impl LeaderHint for Control {
    async fn leader(&self) -> Option<ProcId> {
        let (ids, leader) = self.ids().await;
        let index = ids.iter().position(|id| *id == Some(leader))?;
        Some(ProcId::Node(u32::try_from(index).ok()?))
    }
}

#[async_trait]
impl ServerVersion for Control {
    async fn version(&self, id: ProcId) -> Result<String, String> {
        let node = self.0.addr(id)?;
        caught_up(node).await?;
        let status = status(node).await?;
        Ok(status["version"].as_str().unwrap_or_default().into())
    }
}

/// Replaces a member by removing it, adding a learner, starting it and promoting it:
/// <https://etcd.io/docs/v3.5/op-guide/runtime-configuration/>
#[async_trait]
impl Membership for Control {
    async fn members(&self, via: ProcId) -> Result<Vec<Member>, String> {
        let via = self.0.addr(via)?;
        caught_up(via).await?;
        let listed = post(via, "/v3/cluster/member/list", json!({})).await?;
        let member = |m: &Value| {
            let peer = m["peerURLs"][0].as_str()?.strip_prefix("http://")?;
            Some(Member {
                id: number(&m["ID"]),
                node: self.0.node_at(peer)?,
                votes: m["isLearner"] != true,
            })
        };
        let all = listed["members"].as_array().into_iter().flatten();
        Ok(all.filter_map(member).collect())
    }

    async fn make_room(&self, via: ProcId, old: Member) -> Result<(), String> {
        if self.member_at(via, old.node).await? == Some(old) {
            self.change(via, "remove", json!({ "ID": old.id.to_string() }))
                .await?;
        }
        if self.member_at(via, old.node).await?.is_none() {
            let peer = format!("http://{}:{PEER_PORT}", self.0.addr(old.node)?.ip());
            self.change(via, "add", json!({ "peerURLs": [peer], "isLearner": true }))
                .await?;
        }
        // Wait until all running servers know of the change. The new server asks any one of them
        // for the member list, and exits if it is not on it.
        futures_util::future::join_all(self.0.addrs.iter().map(|n| caught_up(*n))).await;
        let joins = |spec: &mut NodeSpec| spec.set_flag("--initial-cluster-state=existing");
        self.0.amend(old.node, &joins).await
    }

    async fn admit(&self, via: ProcId, old: Member) -> Result<(), String> {
        let new = self.member_at(via, old.node).await?;
        let new = new.ok_or("the new server is not in etcd's member list")?;
        if new.votes {
            return Ok(());
        }
        self.change(via, "promote", json!({ "ID": new.id.to_string() }))
            .await
    }
}

/// Performs a linearizable read. It succeeds only if there is a quorum and the node has applied all
/// committed entries.
async fn caught_up(node: SocketAddr) -> Result<(), String> {
    post(node, "/v3/kv/range", json!({ "key": "AA==" }))
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_shortest_lease_follows_the_election_timeout() {
        let min = |json: &str| {
            let params = serde_json::from_str(json).unwrap();
            make(params).unwrap().facts().min_ttl_ms
        };
        assert_eq!(min("{}"), 2000);
        assert_eq!(min(r#"{"election_ms":500}"#), 1000);
        let even: Params = serde_json::from_str(r#"{"nodes":4}"#).unwrap();
        assert!(make(even).is_err());
    }
}
