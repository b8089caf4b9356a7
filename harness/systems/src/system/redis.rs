//! One Redis server. Its clients lock with `SET key owner NX PX`, and the server knows nothing of
//! locks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_nemesis::ProcId;
use fencepost_nemesis::env::{ServerClock, ServerVersion};
use fencepost_workloads::RedisLink;
use redis::{Cmd, FromRedisValue, InfoDict};
use serde::{Deserialize, Serialize};

use super::api::{bounded, password, until_admitted};
use super::cluster::Cluster;
use super::operator::{Operator, Protocol};
use super::ports::Ports;
use super::{
    Endpoint, Facts, Params, Service, System, SystemConf, SystemEntry, SystemError, client_params,
};
use crate::host::{Host, NodeSpec, Site};

pub(super) const PORT: u16 = 6379;
/// What Redis responds to a missing, a wrong or a needless password.
pub(super) const WRONG_PASSWORD: [&str; 5] = [
    "NOAUTH",
    "WRONGPASS",
    "invalid password",
    "without any password",
    "no password is set",
];
const ASK: Duration = Duration::from_secs(2);

/// When Redis syncs its append-only file (`appendfsync`).
#[derive(Serialize, Deserialize, Default, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Aof {
    /// Redis keeps no append-only file and no snapshots, so all data is lost when it exits.
    #[default]
    Off,
    Always,
    Everysec,
    /// An append-only file that is never synced by Redis.
    No,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Redis {
    #[serde(default)]
    aof: Aof,
    #[serde(skip)]
    client: Params,
    #[serde(skip)]
    ports: Ports,
    #[serde(skip)]
    password: Password,
}

pub(super) type Password = Option<String>;

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "redis",
    about: "one Redis server, locked with SET NX PX; the fencing token comes from INCR",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let ports = Ports::take(&mut params);
    let mut client = client_params(&mut params, "redis");
    let mut made: Redis = super::params("redis", params)?;
    made.password = password(&mut client);
    Ok(Box::new(Redis {
        client,
        ports,
        ..made
    }))
}

#[async_trait]
impl System for Redis {
    fn facts(&self) -> Facts {
        Facts {
            fence: true,
            durable: self.aof == Aof::Always,
            ..Facts::leased("redis")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let login = self.password.iter().flat_map(|p| ["--requirepass", p]);
        vec![server(site, 0, self.aof).args(login)]
    }

    fn client(&self, site: &Site) -> SystemConf {
        SystemConf {
            name: "redis".into(),
            endpoints: endpoints(site, &self.ports.all(1, PORT)),
            params: self.client.clone(),
        }
    }

    fn parameters(&self) -> Vec<String> {
        super::api::field_names(self)
    }

    fn operator(&self) -> Operator {
        Operator::of(Protocol::Redis)
    }

    fn port(&self, node: usize) -> Option<u16> {
        Some(self.ports.of(node, PORT))
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let cluster = Cluster::new(host, &self.ports.all(1, PORT));
        let version = ready("redis", cluster.addrs[0], &self.password, within).await?;
        Ok(service(cluster, self.password.clone(), version))
    }
}

/// Describes the Redis server on node `index`, with the persistence that `aof` selects.
pub(super) fn server(site: &Site, index: usize, aof: Aof) -> NodeSpec {
    let fsync = match aof {
        Aof::Always => "always",
        Aof::Everysec | Aof::Off => "everysec",
        Aof::No => "no",
    };
    let append = if aof == Aof::Off { "no" } else { "yes" };
    NodeSpec::new(format!("redis-{index}"), "redis", "redis-server").args([
        "--bind",
        &site.node_addr(index).to_string(),
        "--port",
        &PORT.to_string(),
        "--protected-mode",
        "no",
        "--save",
        "",
        "--dir",
        &site.node_data_dir(index),
        "--appendonly",
        append,
        "--appendfsync",
        fsync,
    ])
}

pub(super) fn endpoints(site: &Site, ports: &[u16]) -> Vec<Endpoint> {
    super::servers("redis", site, ports)
}

/// Waits until a server responds to `PING`, and returns its version.
pub(super) async fn ready(
    system: &str,
    addr: SocketAddr,
    password: &Password,
    within: Duration,
) -> Result<String, SystemError> {
    let rejections = WRONG_PASSWORD.map(|text| (text, "password"));
    until_admitted(system, within, &rejections, || serving(addr, password)).await
}

/// Returns a server's version, or fails while the server is still loading its data.
async fn serving(addr: SocketAddr, password: &Password) -> Result<String, String> {
    ask::<()>(addr, password, &["PING"]).await?;
    let info: InfoDict = ask(addr, password, &["INFO", "server"]).await?;
    info.get("redis_version")
        .ok_or_else(|| "the response to INFO has no redis_version".into())
}

/// Sends one command to a server or sentinel on a new connection. The caller sets the timeout.
pub(super) async fn ask<T: FromRedisValue>(
    addr: SocketAddr,
    password: &Password,
    command: &[&str],
) -> Result<T, String> {
    let link = RedisLink::new(addr.to_string(), Duration::from_secs(60));
    link.with_password(password.clone())
        .call(Cmd::new().arg(command))
        .await
        .map_err(|e| e.to_string())
}

/// A service whose servers report their versions and clocks.
pub(super) fn service(cluster: Cluster, password: Password, version: String) -> Service {
    let servers = Arc::new(Servers(cluster, password));
    Service {
        version,
        server_version: Some(servers.clone()),
        server_clock: Some(servers),
        ..Service::default()
    }
}

pub(super) struct Servers(pub Cluster, pub Password);

#[async_trait]
impl ServerVersion for Servers {
    async fn version(&self, id: ProcId) -> Result<String, String> {
        let node = self.0.addr(id)?;
        bounded(node, ASK, serving(node, &self.1)).await
    }
}

#[async_trait]
impl ServerClock for Servers {
    async fn server_time(&self, id: ProcId) -> Result<Duration, String> {
        let node = self.0.addr(id)?;
        let (seconds, micros) = bounded(node, ASK, ask(node, &self.1, &["TIME"])).await?;
        Ok(Duration::from_secs(seconds) + Duration::from_micros(micros))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn append_only_is_a_parameter() {
        let p: Params = serde_json::from_str(r#"{"aof":"always"}"#).unwrap();
        assert!(make(p).is_ok());
        let p: Params = serde_json::from_str(r#"{"aof":"sometimes"}"#).unwrap();
        assert!(make(p).is_err());
    }
}
