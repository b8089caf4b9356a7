//! Starts the lock servers and the reference store that all cases of a test share, and starts the
//! workers that connect to them.
//!
//! The *reference store*, also called the witness, holds the data that the locks protect. A
//! *worker* is a process that runs lock clients. Workers run in the controller's own network, and
//! each reaches the servers through its own proxy on loopback. No case needs a namespace or a
//! firewall rule.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fencepost_proxy::{Proxy, Server, replace_address};
use fencepost_systems::host::{Host, ProcessSpec, Unit, UnitId, spawn};
use fencepost_systems::system::{Facts, Params, System};
use fencepost_testbed::env::FaultEnv;
use fencepost_testbed::worker::command_lock::RENEWS;
use fencepost_testbed::{RunError, Testbed, programs};
use fencepost_workloads::protocol::{self, Hello, Init, StoreConf, SystemConf, Tokens};
use serde_json::Value;
use tokio::process::Child;
use tokio::sync::{Notify, Semaphore};

use super::overload::{ServerMeter, cores};
use super::{PING, Worker};
use crate::lock::{NO_SYSTEM, SLACK};
use crate::options::Options;

/// The settings of one worker, for [`Cluster::start_worker`].
#[derive(Clone, Default)]
pub(crate) struct WorkerSpec {
    /// The worker's number in the histories.
    pub number: usize,
    /// How many clients the worker runs.
    pub clients: u32,
    /// The lease that the worker is told in `init`.
    pub ttl: Option<Duration>,
    /// The timeout of one call to the service.
    pub timeout: Duration,
    /// How often the worker is asked which locks it holds, if not at the usual interval.
    pub ping_interval: Option<Duration>,
    pub log: PathBuf,
    /// The worker's proxy notifies this of its traffic.
    pub activity: Arc<Notify>,
    /// Parameters that override the system's parameters of the same names.
    pub params: Params,
    /// The nodes to which the worker's proxy refuses connections.
    pub closed_nodes: Vec<usize>,
    /// Present if the worker writes to its own store, and not to the reference store.
    pub own_store: Option<Tokens>,
}

/// The second service, in which the worker's own store keeps its data.
#[derive(Clone)]
struct StoreServers {
    client: SystemConf,
    servers: Vec<Server>,
    env: Arc<FaultEnv>,
}

/// The running servers and store, and all that is needed to start a worker for them.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub run_id: String,
    /// What the service promises, and its version.
    pub facts: Facts,
    /// Whether the worker is not one of the built-in clients.
    pub foreign_worker: bool,
    pub store_log: PathBuf,
    pub host: Arc<dyn Host>,
    /// How many servers the test has started itself.
    pub own_nodes: usize,
    /// The lock service, if the test was given one.
    pub service: Option<Arc<dyn System>>,
    /// The handle through which server faults reach the servers.
    pub env: Option<Arc<FaultEnv>>,
    pub(crate) server_meter: ServerMeter,
    /// How a client reaches the servers. Each worker gets a copy with the addresses of its proxy.
    system: SystemConf,
    /// The endpoints, followed by the other servers that a client may be sent to.
    servers: Vec<Server>,
    store: StoreConf,
    store_servers: Option<StoreServers>,
    /// The worker's command line.
    worker: Vec<String>,
    dir: PathBuf,
    start_timeout: Duration,
    /// Limits how many workers start at once, because each keeps a core busy and delays running
    /// cases.
    starting: Arc<Semaphore>,
    /// Whether the lock is a command that does not renew its lease.
    is_unrenewed: Arc<AtomicBool>,
    /// The reference store's process.
    _witness: Arc<Child>,
}

impl Cluster {
    /// Starts the servers and the store, and waits until they are ready. Without a `system`, it
    /// starts only the store.
    pub(crate) async fn start(
        options: &Options,
        system: Option<&Arc<dyn System>>,
        testbed: &mut Testbed,
        run_id: &str,
        dir: &Path,
    ) -> Result<Cluster, RunError> {
        let store_log = dir.join("logs/store.jsonl");
        let (witness, store) = testbed.start_store_on_loopback(&store_log, run_id).await?;

        let mut cluster = Cluster {
            run_id: run_id.into(),
            facts: Facts::leased(NO_SYSTEM),
            foreign_worker: true,
            store_log,
            host: testbed.host.clone(),
            own_nodes: 0,
            service: None,
            env: None,
            server_meter: ServerMeter::default(),
            system: SystemConf {
                name: NO_SYSTEM.into(),
                endpoints: Vec::new(),
                params: options.params.clone(),
            },
            servers: Vec::new(),
            store,
            store_servers: None,
            worker: options.worker.clone(),
            dir: dir.into(),
            start_timeout: options.start_timeout,
            starting: Arc::new(Semaphore::new(cores())),
            is_unrenewed: Arc::default(),
            _witness: Arc::new(witness),
        };

        let Some(system) = system else {
            return cluster.checked();
        };
        cluster.start_servers(system, testbed).await?;
        if let Some(which) = &options.store {
            testbed.start_store_service(which, options.host).await?;
        }
        if let Some(store) = &testbed.store_service {
            let client = store.client();
            cluster.store_servers = Some(StoreServers {
                servers: servers(&client, &store.testbed.nodes, &*store.system)?,
                env: Arc::new(store.testbed.env(&*store.system, run_id, SLACK)),
                client,
            });
        }

        // If the user has named no worker, use the system's own, or else the built-in one.
        if cluster.worker.is_empty() {
            let own_worker = system.worker(&dir.join("worker"));
            let own_worker = own_worker.map_err(RunError::io("the system's worker"))?;
            cluster.foreign_worker = own_worker.is_some();
            cluster.worker = programs::worker(own_worker.as_deref())?;
        }
        cluster.checked()
    }

    /// Starts the servers. Workers that start after this call connect to them.
    pub(crate) async fn start_servers(
        &mut self,
        system: &Arc<dyn System>,
        testbed: &mut Testbed,
    ) -> Result<(), RunError> {
        testbed.start_servers(&**system).await?;
        (self.host, self.service) = (testbed.host.clone(), Some(system.clone()));
        if system.running().is_none() {
            self.own_nodes = testbed.nodes.len();
        }
        self.facts = Facts {
            version: testbed.service.version.clone(),
            ..system.facts()
        };
        self.env = Some(Arc::new(testbed.env(&**system, &self.run_id, SLACK)));
        self.system = system.client(testbed.host.site());
        self.servers = servers(&self.system, &testbed.nodes, &**system)?;
        Ok(())
    }

    /// Begins to measure how long the servers wait for a processor or a disk. Client cases record
    /// those waits as disturbances by the machine.
    pub(crate) fn meter_servers(&mut self) {
        if let Some(env) = &self.env {
            self.server_meter = ServerMeter::start(&env.nodes);
        }
    }

    /// Validates the worker's command line, so that a wrong one is a usage error and not a harness
    /// failure.
    fn checked(self) -> Result<Cluster, RunError> {
        programs::launched(&self.worker, &mut self.system.clone(), &self.dir)?;
        Ok(self)
    }

    /// Makes workers that start later treat a command's lock as lost when its first lease ends.
    pub(crate) fn tell_commands_not_to_renew(&self) {
        self.is_unrenewed.store(true, Relaxed);
    }

    /// The user name for logging in to the servers that the test has started, if it is known.
    pub(crate) fn login(&self) -> Option<String> {
        let service = self.service.as_ref()?;
        (0..self.own_nodes).find_map(|node| service.server_info(node).login)
    }

    /// The handle through which faults reach the servers of the worker's own store, if the test has
    /// started them.
    pub(crate) fn store_env(&self) -> Option<&FaultEnv> {
        match &self.store_servers {
            Some(store) => Some(&store.env),
            None => self.env.as_deref().filter(|_| self.own_nodes > 0),
        }
    }

    /// How many servers a client is told about.
    pub(crate) fn endpoints(&self) -> usize {
        self.system.endpoints.len()
    }

    /// The index of the node behind the address with index `server` in a worker's proxy.
    pub(crate) fn node_of(&self, server: usize) -> Option<usize> {
        let address = self.servers.get(server)?.address.ip();
        let mut nodes = self.env.as_ref()?.nodes.iter();
        nodes.position(|node| node.addr() == address)
    }

    /// Starts a worker behind a new proxy.
    ///
    /// # Errors
    /// A sentence that says why it did not start.
    pub(crate) async fn start_worker(
        &self,
        spec: WorkerSpec,
    ) -> Result<(Arc<Worker>, Hello), String> {
        let _turn = self.starting.acquire().await;

        // Start a proxy that has one address for each server.
        let mut servers = self.servers.clone();
        for (index, server) in servers.iter_mut().enumerate() {
            server.is_closed = self
                .node_of(index)
                .is_some_and(|node| spec.closed_nodes.contains(&node));
        }
        let of_store = self
            .store_servers
            .as_ref()
            .filter(|_| spec.own_store.is_some());
        servers.extend(of_store.iter().flat_map(|store| &store.servers));
        let proxy = Proxy::start(&servers, spec.activity)
            .map_err(|e| format!("the proxy cannot listen on loopback: {e}"))?;

        // Give the worker the proxy's addresses instead of the real ones.
        let (of_lock, of_store) = proxy.addresses().split_at(self.servers.len());
        let mut system = behind_proxy(&self.system, of_lock);
        let mut store = self.store.clone();
        if let Some(service) = &self.store_servers {
            store.set_service(&behind_proxy(&service.client, of_store));
        }
        if let Some(tokens) = spec.own_store {
            store.use_own(tokens);
        }

        system.params.extend(spec.params);
        if self.is_unrenewed.load(Relaxed) {
            system.params.insert(RENEWS.into(), false.into());
        }

        let command = programs::launched(&self.worker, &mut system, &self.dir);
        let command = command.map_err(|e| e.to_string())?;
        let init = Init {
            protocol: protocol::VERSION,
            worker: spec.number as u32,
            clients: spec.clients,
            seed: rand::random::<u32>().into(),
            system,
            store,
            ttl_ms: spec.ttl.map(|ttl| ttl.as_millis() as u64),
            timeout_ms: spec.timeout.as_millis() as u64,
        };

        let id = UnitId::Worker(spec.number);
        let pairs = servers.iter().zip(proxy.addresses());
        let proxies =
            Vec::from_iter(pairs.map(|(server, proxy)| (server.address.ip(), proxy.ip())));
        let process = ProcessSpec::of(id, &command);
        let child = spawn::beside_controller(&process, &self.run_id, &spec.log, &proxies).await;
        let child = child.map_err(|e| e.to_string())?;

        let ping_interval = spec.ping_interval.unwrap_or(PING);
        Worker::start(
            child,
            proxy,
            init,
            spec.log,
            ping_interval,
            self.start_timeout,
        )
        .await
    }
}

/// A copy of `real` whose endpoints have the addresses of a proxy, as far as there are any.
fn behind_proxy(real: &SystemConf, addresses: &[SocketAddr]) -> SystemConf {
    let mut system = real.clone();
    for (endpoint, address) in system.endpoints.iter_mut().zip(addresses) {
        let real = std::mem::replace(&mut endpoint.addr, address.to_string());
        // A parameter such as a kubeconfig must lead to the proxy too.
        for value in system.params.values_mut() {
            if let Value::String(text) = value {
                replace_address(text, &real, &endpoint.addr);
            }
        }
    }
    system
}

/// The servers for which a worker's proxy listens. The client's endpoints come first, in their
/// order. They are followed by the other nodes that are not internal, because a server may send a
/// client to one of those.
pub(crate) fn servers(
    client: &SystemConf,
    nodes: &[Arc<Unit>],
    system: &dyn System,
) -> Result<Vec<Server>, RunError> {
    let mut servers = Vec::new();
    for endpoint in &client.endpoints {
        let what = format!("endpoint {}", endpoint.addr);
        let mut resolved = endpoint
            .addr
            .to_socket_addrs()
            .map_err(RunError::io(&what))?;
        let first = resolved.next();
        servers.push(first.ok_or_else(|| RunError::Setup(format!("cannot resolve {what}")))?);
    }

    let mut encrypted = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let info = system.server_info(index);
        let Some(port) = system.port(index) else {
            continue;
        };

        let address = SocketAddr::from((node.addr(), port));
        if info.tls {
            encrypted.push(address);
        }
        if !info.internal && !servers.contains(&address) {
            servers.push(address);
        }
    }

    let server = |address| Server {
        address,
        tls: encrypted.contains(&address),
        is_closed: false,
    };
    Ok(servers.into_iter().map(server).collect())
}
