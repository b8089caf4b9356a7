//! Five independent Redis masters. The client implements the algorithm:
//! <https://redis.io/docs/latest/develop/use/patterns/distributed-locks/>

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::api::password;
use super::cluster::Cluster;
use super::operator::{Operator, Protocol};
use super::ports::Ports;
use super::redis::{self, Aof, PORT, Password};
use super::{Facts, Params, Service, System, SystemConf, SystemEntry, SystemError, client_params};
use crate::host::{Host, NodeSpec, Site};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Redlock {
    nodes: usize,
    aof: Aof,
    #[serde(skip)]
    client: Params,
    #[serde(skip)]
    ports: Ports,
    #[serde(skip)]
    password: Password,
}

impl Default for Redlock {
    fn default() -> Self {
        Self {
            nodes: 5,
            aof: Aof::Off,
            client: Params::new(),
            ports: Ports::default(),
            password: None,
        }
    }
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "redlock",
    about: "the Redlock algorithm on five independent Redis masters, without a fencing token",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let ports = Ports::take(&mut params);
    let mut client = client_params(&mut params, "redlock");
    let mut made: Redlock = super::params("redlock", params)?;
    made.password = password(&mut client);
    super::odd("redlock", made.nodes)?;
    Ok(Box::new(Redlock {
        client,
        ports,
        ..made
    }))
}

#[async_trait]
impl System for Redlock {
    fn facts(&self) -> Facts {
        Facts {
            // The commonly used counter is not a reliable token. It is offered in order to
            // demonstrate that.
            fence: self.client.get("counter").is_some_and(|c| c == true),
            durable: self.aof == Aof::Always,
            ..Facts::leased("redlock")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let login = self.password.iter().flat_map(|p| ["--requirepass", p]);
        let server = |i| redis::server(site, i, self.aof).args(login.clone());
        (0..self.nodes).map(server).collect()
    }

    fn client(&self, site: &Site) -> SystemConf {
        SystemConf {
            name: "redlock".into(),
            endpoints: redis::endpoints(site, &self.ports.all(self.nodes, PORT)),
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

    fn leads(&self) -> bool {
        false
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let cluster = Cluster::new(host, &self.ports.all(self.nodes, PORT));
        let mut version = String::new();
        for server in &cluster.addrs {
            version = redis::ready("redlock", *server, &self.password, within).await?;
        }
        Ok(redis::service(cluster, self.password.clone(), version))
    }
}
