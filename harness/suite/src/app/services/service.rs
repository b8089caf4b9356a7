//! One running service of a test: where a program finds it, and which kind of data it holds.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fencepost_proxy::{Server, replace_address};
use fencepost_systems::host::Unit;
use fencepost_systems::system::{Params, System, param_text};
use fencepost_testbed::Testbed;
use fencepost_testbed::worker::launch::ENV_PARAM;
use tempfile::TempDir;

use super::data::{Access, Data, Kind, Login};
use super::error::DataError;
use super::processes::Processes;
use super::restarted::Restarted;
use super::{etcd, mongodb, mysql, postgres, redis};
use crate::app::cases::outcome::Outcome;
use crate::workers;

const KINDS: [&Kind; 5] = [
    &postgres::KIND,
    &mysql::KIND,
    &mongodb::KIND,
    &redis::KIND,
    &etcd::KIND,
];

/// How long saving, restoring or reading the data may take.
const LIMIT: Duration = Duration::from_secs(300);

const KUBECONFIG_PARAM: &str = "kubeconfig";

pub(crate) struct Service {
    /// The name of the system. No two services of a test may have the same.
    pub name: String,
    /// The client's endpoints, and then the other servers to which a client may be sent.
    pub servers: Vec<Server>,
    /// How many of the servers are endpoints.
    pub endpoints: usize,
    kind: Option<&'static Kind>,
    access: Access,
    data: Box<dyn Data>,
    is_readable: bool,
    /// Whether the test also has a store, whose tables then keep their plain names.
    has_store: bool,
    params: Params,
    nodes: Vec<Arc<Unit>>,
    processes: Processes,
    _files: TempDir,
}

impl Service {
    /// The servers must be running, and so must those of the testbed's store.
    pub(crate) async fn open(
        system: &Arc<dyn System>,
        testbed: &Testbed,
    ) -> Result<Service, DataError> {
        let name = system.facts().name;
        if system.running().is_some() || !testbed.host.owns_nodes() {
            return Err(DataError::NotOwned { service: name });
        }

        let client = system.client(testbed.host.site());
        let servers = workers::servers(&client, &testbed.nodes, &**system);
        let servers = servers.map_err(|error| DataError::Testbed(Box::new(error)))?;
        let endpoints = &servers[..client.endpoints.len()];
        let kind = endpoints
            .first()
            .and_then(|first| recognize(first.address.port(), &client.name));
        let files = testbed.temporary_folder("service-")?;
        let access = access(
            &**system,
            testbed,
            endpoints,
            kind,
            &client.params,
            files.path(),
        );

        let readable = match kind.filter(|_| endpoints.iter().all(|server| !server.tls)) {
            Some(kind) => within_limit(&name, (kind.open)(&access)).await?,
            None => None,
        };
        let is_readable = readable.is_some();
        let data: Box<dyn Data> = match readable {
            Some(data) => data,
            None => Box::new(Restarted {
                system: system.clone(),
                host: testbed.host.clone(),
                nodes: testbed.nodes.len(),
            }),
        };

        Ok(Service {
            name,
            servers,
            endpoints: client.endpoints.len(),
            kind,
            access,
            data,
            is_readable,
            has_store: testbed.store_service.is_some(),
            params: client.params,
            nodes: testbed.nodes.clone(),
            processes: Processes::find(&testbed.nodes),
            _files: files,
        })
    }

    /// If it is not, it has no changes, and saving or restoring it restarts its servers.
    pub(crate) fn is_readable(&self) -> bool {
        self.is_readable
    }

    /// Whether moving the wall clock is enough to let its leases expire.
    pub(crate) fn uses_wall_clock(&self) -> bool {
        // Kubernetes leaves the expiry of a Lease to its clients.
        self.kind.is_some_and(|kind| kind.uses_wall_clock)
            || self.params.contains_key(KUBECONFIG_PARAM)
    }

    pub(crate) fn pids(&self) -> Vec<i32> {
        self.processes.list()
    }

    /// The variables that lead a program to the service, if it reaches the endpoints at these
    /// addresses. A later variable replaces an earlier one of the same name.
    pub(crate) fn variables(
        &self,
        endpoints: &[SocketAddr],
    ) -> Result<Vec<(String, String)>, DataError> {
        let mut variables = Vec::new();
        if let Some(kind) = self.kind.filter(|_| !endpoints.is_empty()) {
            let usual = (kind.variables)(&self.access, endpoints);
            variables.extend(
                usual
                    .into_iter()
                    .map(|(name, value)| (name.to_owned(), value)),
            );
        }

        for (name, value) in &self.params {
            let mut text = param_text(value);
            for (server, address) in self.servers.iter().zip(endpoints) {
                replace_address(&mut text, &server.address.to_string(), &address.to_string());
            }

            if let Some(variable) = name.strip_prefix(ENV_PARAM) {
                variables.push((variable.to_owned(), text));
            } else if name == KUBECONFIG_PARAM {
                let path = self.access.folder.join(KUBECONFIG_PARAM);
                std::fs::write(&path, text)?;
                variables.push(("KUBECONFIG".to_owned(), path.display().to_string()));
            }
        }
        Ok(variables)
    }

    /// Makes the present data the saved state.
    pub(crate) async fn save(&mut self) -> Result<(), DataError> {
        if !self.is_readable && self.kind.is_some_and(|kind| kind.port == redis::KIND.port) {
            let plain = self.servers.iter().filter(|server| !server.tls);
            let addresses = Vec::from_iter(plain.map(|server| server.address));
            within_limit(
                &self.name,
                redis::write_to_disk(&addresses, &self.access.login),
            )
            .await?;
        }

        within_limit(&self.name, self.data.save()).await?;
        self.processes = Processes::find(&self.nodes);
        Ok(())
    }

    /// Ends the sessions that are left, and returns to the saved state.
    pub(crate) async fn restore(&mut self) -> Result<(), DataError> {
        within_limit(&self.name, self.data.restore()).await?;
        if !self.is_readable {
            self.processes = Processes::find(&self.nodes);
        }
        Ok(())
    }

    /// Lets the data catch up with the servers' wall clock, which has been moved to `now`.
    pub(crate) async fn expire(&mut self, now: SystemTime) -> Result<(), DataError> {
        within_limit(&self.name, self.data.expire(now)).await
    }

    /// How the data differs from the saved state. This fails if a session has locked a table.
    pub(crate) async fn changes(&mut self) -> Result<Outcome, DataError> {
        let changes = within_limit(&self.name, self.data.changes()).await?;

        // At most one service of a test has tables without a prefix.
        if self.has_store || self.kind.is_some_and(|kind| kind.has_only_keys) {
            changes.into_outcome(&format!("{} ", self.name))
        } else {
            changes.into_outcome("")
        }
    }
}

/// Recognises a service by the port of its first endpoint, or else by the name of its client.
fn recognize(port: u16, client: &str) -> Option<&'static Kind> {
    let by_port = KINDS.into_iter().find(|kind| kind.port == port);
    by_port.or_else(|| KINDS.into_iter().find(|kind| kind.client == client))
}

/// The data is at the endpoints, unless they belong to a pooler in front of the real server.
fn access(
    system: &dyn System,
    testbed: &Testbed,
    endpoints: &[Server],
    kind: Option<&Kind>,
    params: &Params,
    folder: &Path,
) -> Access {
    let nodes = &testbed.nodes;
    let mut servers = Vec::from_iter(endpoints.iter().map(|server| server.address));
    if let Some(kind) = kind
        && servers.iter().all(|server| server.port() != kind.port)
        && let Some(node) = (0..nodes.len()).find(|node| system.port(*node) == Some(kind.port))
        && system.server_info(node).internal
    {
        servers = vec![SocketAddr::from((nodes[node].addr(), kind.port))];
    }

    let is_first = |node: &Arc<Unit>| {
        servers
            .first()
            .is_some_and(|first| first.ip() == node.addr())
    };
    let node = nodes.iter().position(is_first).unwrap_or_default();
    let user = (0..nodes.len()).find_map(|node| system.server_info(node).login);
    Access {
        host: testbed.host.clone(),
        servers,
        node,
        login: Login::new(params, user),
        folder: folder.into(),
    }
}

async fn within_limit<T>(
    service: &str,
    work: impl Future<Output = Result<T, DataError>>,
) -> Result<T, DataError> {
    tokio::time::timeout(LIMIT, work)
        .await
        .map_err(|_| DataError::Late {
            service: service.to_owned(),
            limit: LIMIT,
        })?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_decides_before_the_client() {
        let usual_port = |port, client| recognize(port, client).map(|kind| kind.port);

        assert_eq!(usual_port(6379, "own"), Some(6379));
        assert_eq!(usual_port(3306, postgres::KIND.client), Some(3306));
        assert_eq!(usual_port(6432, postgres::KIND.client), Some(5432));
        assert_eq!(usual_port(6443, "kubernetes"), None);
    }
}
