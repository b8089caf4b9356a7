//! The [`System`] trait, which every lock service implements, and helpers for the built-in ones.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub use fencepost_history::run::Facts;
use fencepost_nemesis::Target;
use fencepost_nemesis::env::{
    Admin, Elsewhere, LeaderHint, Membership, Promote, ServerClock, ServerVersion, TransferLeader,
};
use fencepost_workloads::locks;
pub use fencepost_workloads::protocol::{Endpoint, Params, SystemConf};
use serde_json::Value;

pub(super) use super::http::cause;
use super::operator::{Intervention, Operator};
use super::ports::Ports;
use crate::host::images::Say;
use crate::host::{Host, HostError, NodeSpec, Running, Site, Unit};

#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error("unknown system {name:?}; {} one of {known}, or a path that ends in .toml", suggest(.name, .known))]
    Unknown { name: String, known: String },
    #[error("system {system}: {reason}")]
    Params { system: String, reason: String },
    /// The service did not become ready. `within` is zero if a server's exit ended the wait.
    #[error("{system} {}: {reason}; see the logs of its nodes", not_ready(.within))]
    NotReady {
        system: String,
        within: Duration,
        reason: String,
    },
}

fn suggest(name: &str, known: &str) -> String {
    match crate::refusal::nearest(name, known.split(", ")) {
        Some(near) => format!("did you mean `{near}`? Use"),
        None => "use".into(),
    }
}

fn not_ready(within: &Duration) -> String {
    if within.is_zero() {
        "did not start".into()
    } else {
        format!("was not ready within {within:?}")
    }
}

/// A configured lock service.
#[async_trait]
pub trait System: Send + Sync {
    fn facts(&self) -> Facts;

    /// Describes the servers, in order from `node:0`. This is called before anything runs, and must
    /// have no side effects.
    fn nodes(&self, site: &Site) -> Vec<NodeSpec>;

    /// The location of the servers, if they are already running.
    fn running(&self) -> Option<Running> {
        None
    }

    /// The `system` field of a worker's `init` request. Its name selects a lock client, which
    /// several systems may share. This must have no side effects.
    fn client(&self, site: &Site) -> SystemConf;

    /// A TCP port on the node that probes can connect to.
    fn port(&self, node: usize) -> Option<u16>;

    /// Details of a node that its [`NodeSpec`] does not hold. This must have no side effects.
    fn server_info(&self, _node: usize) -> ServerInfo {
        ServerInfo::default()
    }

    /// Whether the service has a leader when it has several servers. This must have no side
    /// effects.
    fn leads(&self) -> bool {
        true
    }

    /// Whom a fault that is meant for the leader strikes: the leader or, if the service has none,
    /// its only server or a minority. This must have no side effects.
    fn leader_role(&self, site: &Site) -> Target {
        let nodes = 0..self.nodes(site).len();
        match nodes.filter(|&n| !self.server_info(n).internal).count() {
            0 | 1 => Target::All,
            _ if self.leads() => Target::Leader,
            _ => Target::Minority,
        }
    }

    /// What the [`Service`] from [`System::join`] will offer, so that faults can be chosen before
    /// anything starts. This must have no side effects.
    fn leader_access(&self) -> LeaderAccess {
        LeaderAccess::default()
    }

    /// How long the service may take to recover from a fault, if the system declares that.
    fn recovery(&self) -> Option<Duration> {
        None
    }

    /// The names of the system's own parameters. This excludes the parameters of a built-in client,
    /// and those that every system accepts.
    fn parameters(&self) -> Vec<String> {
        Vec::new()
    }

    /// The parameters that `fencepost test --servers` sets unless the user does, such as a lower
    /// snapshot threshold.
    fn server_test_params(&self) -> Params {
        Params::new()
    }

    /// The command line of the system's own worker, if no built-in client can use the system. The
    /// worker's files may be written into `dir`.
    ///
    /// # Errors
    /// If the files cannot be written.
    fn worker(&self, _dir: &Path) -> std::io::Result<Option<String>> {
        Ok(None)
    }

    /// The names of the service's own maintenance tasks, such as a compaction.
    fn maintenance(&self) -> Vec<String> {
        Vec::new()
    }

    /// Runs one task of [`System::maintenance`] on a node, and waits until it ends.
    ///
    /// # Errors
    /// If the task is unknown, fails or times out.
    async fn maintain(
        &self,
        _host: &Arc<dyn Host>,
        name: &str,
        _node: usize,
    ) -> Result<(), String> {
        Err(unknown_maintenance(name))
    }

    /// How an operator can end a client's hold. This must have no side effects.
    fn operator(&self) -> Operator {
        Operator::default()
    }

    /// Ends the hold of `lock` from outside, and describes what was removed.
    ///
    /// # Errors
    /// If [`System::operator`] does not offer that, the lock is not found, or a request fails.
    async fn intervene(
        &self,
        host: &Arc<dyn Host>,
        intervention: Intervention,
        lock: &str,
    ) -> Result<String, String> {
        let service = self.client(host.site());
        self.operator()
            .intervene(&service, intervention, lock)
            .await
    }

    /// Called once the nodes are running. Forms the cluster if that needs a command, waits until it
    /// serves requests, and reads its version.
    ///
    /// # Errors
    /// [`SystemError::NotReady`] if the service is not ready after `within`.
    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError>;

    /// Starts the servers that [`System::nodes`] described.
    async fn start_servers(
        &self,
        host: &Arc<dyn Host>,
        nodes: Vec<NodeSpec>,
    ) -> Result<Vec<Arc<Unit>>, HostError> {
        crate::host::start_nodes(&**host, nodes).await
    }

    /// Whether the servers run on Docker unless the user chooses a host.
    fn prefers_docker(&self) -> bool {
        false
    }
}

pub(super) fn unknown_maintenance(name: &str) -> String {
    format!("the system has no maintenance hook `{name}`")
}

/// What a run can find out about a service's leader, and do to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderAccess {
    /// The service reports which server leads.
    pub is_reported: bool,
    /// The service changes its leader on request.
    pub is_changeable: bool,
}

impl LeaderAccess {
    pub(super) const FULL: LeaderAccess = LeaderAccess {
        is_reported: true,
        is_changeable: true,
    };
}

/// How a server is reached and installed.
#[derive(Clone, Debug, Default)]
pub struct ServerInfo {
    /// Whether the server's port uses TLS, with a certificate from the run's authority.
    pub tls: bool,
    /// Whether only other servers connect to this one, so that clients are not given its address.
    pub internal: bool,
    /// Instructions for installing the server's program.
    pub install: Option<String>,
    /// The user as which clients log in, if the server has one.
    pub login: Option<String>,
    /// How many writes from before its last snapshot the server keeps for a slow follower.
    pub retained_writes: usize,
    /// The text that the server logs when it receives a snapshot.
    pub snapshot_message: Option<String>,
    /// Whether the built-in client's tokens come from one counter for all locks.
    pub has_one_counter: bool,
}

/// A running service, and the operations that it offers to faults.
#[derive(Clone, Default)]
pub struct Service {
    pub version: String,
    pub leader_hint: Option<Arc<dyn LeaderHint>>,
    pub transfer_leader: Option<Arc<dyn TransferLeader>>,
    pub promote: Option<Arc<dyn Promote>>,
    pub server_clock: Option<Arc<dyn ServerClock>>,
    pub server_version: Option<Arc<dyn ServerVersion>>,
    pub membership: Option<Arc<dyn Membership>>,
    pub admin: Option<Arc<dyn Admin>>,
    /// The hooks that pause, resume, kill and start the servers, if these are remote.
    pub elsewhere: Option<Arc<dyn Elsewhere>>,
}

/// Removes and returns the parameters for the named lock client: the keys that it knows, and the
/// contents of the `client` table.
pub(crate) fn client_params(params: &mut Params, client: &str) -> Params {
    let mut own = match params.remove("client") {
        Some(Value::Object(table)) => table,
        Some(other) => Params::from_iter([("client".to_string(), other)]),
        None => Params::new(),
    };
    for key in locks::params_of(client) {
        own.extend(params.remove_entry(key));
    }
    own
}

/// Returns a client's `password` parameter.
pub(super) fn password(client: &mut Params) -> Option<String> {
    text_param(client, "password")
}

/// The text of a parameter. `--param` parses digits as a number, so this converts it back.
#[must_use]
pub fn param_text(value: &serde_json::Value) -> String {
    value.as_str().map_or(value.to_string(), Into::into)
}

/// Turns a parameter into text, and returns it.
pub(super) fn text_param(client: &mut Params, name: &str) -> Option<String> {
    let value = client.get_mut(name).filter(|v| !v.is_null())?;
    let text = param_text(value);
    *value = text.clone().into();
    Some(text).filter(|text| !text.is_empty())
}

/// Parses a system's parameters into its own struct, which must have `deny_unknown_fields`.
pub(crate) fn params<T: serde::de::DeserializeOwned>(
    system: &str,
    params: Params,
) -> Result<T, SystemError> {
    let read = |params: Params| {
        serde_json::from_value::<T>(Value::Object(params)).map_err(|e| e.to_string())
    };
    read(params.clone()).map_err(|mut reason| {
        // serde does not name the key of a wrong value, so each parameter is tried alone.
        let is_culprit = |parameter: &(String, Value)| {
            read(Params::from_iter([parameter.clone()])).is_err_and(|alone| alone == reason)
        };
        if reason.starts_with("unknown field") {
            let of_client = locks::find(system).map_or(&[][..], |client| client.params);
            if !of_client.is_empty() {
                reason += &format!("; its client also has `{}`", of_client.join("`, `"));
            }
        } else if let Some((name, _)) = params.into_iter().find(is_culprit) {
            reason = format!("parameter `{name}`: {reason}");
        }
        wrong_params(system, reason)
    })
}

/// The names of the parameters that [`params`] has read into this struct.
pub(super) fn field_names(settings: &impl serde::Serialize) -> Vec<String> {
    let fields = serde_json::to_value(settings).unwrap_or_default();
    let names = fields.as_object().into_iter().flat_map(Params::keys);
    names.cloned().collect()
}

pub(super) fn wrong_params(system: &str, reason: impl Into<String>) -> SystemError {
    let (system, reason) = (system.into(), reason.into());
    SystemError::Params { system, reason }
}

/// Parses a quorum-based cluster's parameters. Returns its settings and its clients' parameters.
/// A user's own cluster, which comes with its `ports`, may have any size.
pub(super) fn voting<T: serde::de::DeserializeOwned>(
    system: &str,
    mut given: Params,
    ports: &Ports,
    nodes: impl Fn(&T) -> usize,
) -> Result<(T, Params), SystemError> {
    let client = client_params(&mut given, system);
    let made: T = params(system, given)?;
    if ports.0.is_empty() {
        odd(system, nodes(&made))?;
    }
    Ok((made, client))
}

/// The socket address of node `index` at `port`.
pub(crate) fn addr(site: &Site, index: usize, port: u16) -> SocketAddr {
    (site.node_addr(index), port).into()
}

/// The endpoints of the servers `NAME-0`, `NAME-1` and so on, which listen on these ports.
pub(crate) fn servers(name: &str, site: &Site, ports: &[u16]) -> Vec<Endpoint> {
    let one = |(i, port): (usize, &u16)| Endpoint {
        name: format!("{name}-{i}"),
        addr: addr(site, i, *port).to_string(),
    };
    ports.iter().enumerate().map(one).collect()
}

/// Checks that a quorum-based cluster has 1, 3, 5 or 7 nodes.
pub(crate) fn odd(system: &str, nodes: usize) -> Result<(), SystemError> {
    if matches!(nodes, 1 | 3 | 5 | 7) {
        return Ok(());
    }
    let reason = format!("nodes = {nodes}: it must be 1, 3, 5 or 7");
    Err(wrong_params(system, reason))
}

tokio::task_local! {
    /// Is told what a service that is slow to start is waiting for.
    pub static START_PROGRESS: Say;
}

/// Calls `probe` every 50 ms until it succeeds or `within` has passed.
pub(crate) async fn until_ready<T, F>(
    system: &str,
    within: Duration,
    probe: impl FnMut() -> F,
) -> Result<T, SystemError>
where
    F: Future<Output = Result<T, String>>,
{
    until_admitted(system, within, &[], probe).await
}

/// An error response that waiting does not cure: a part of the server's text, and the parameter
/// that is wrong.
pub(super) type Rejection = (&'static str, &'static str);
/// How long a rejection must last, because a server's own scripts may still be setting it up.
const REJECTED_FOR: Duration = Duration::from_secs(3);

/// Like [`until_ready`], but gives up early if the server keeps sending one of `rejections`.
pub(super) async fn until_admitted<T, F>(
    system: &str,
    within: Duration,
    rejections: &[Rejection],
    mut probe: impl FnMut() -> F,
) -> Result<T, SystemError>
where
    F: Future<Output = Result<T, String>>,
{
    let mut rejected_since = None;
    let began = tokio::time::Instant::now();
    let end = began + within;
    let mut reason = "no response".to_owned();
    loop {
        match tokio::time::timeout_at(end, probe()).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(why)) => {
                reason = fencepost_secrets::passwords::mask(&why);
                let rejection = rejections.iter().find(|(text, _)| why.contains(text));
                rejected_since = rejection.and(rejected_since.or(Some(began.elapsed())));
                if let Some(((_, key), since)) = rejection.zip(rejected_since)
                    && began.elapsed() > since + REJECTED_FOR
                {
                    let advice = format!("correct `params.{key}` in the system file");
                    return Err(wrong_params(system, format!("{reason}; {advice}")));
                }
            }
            // The deadline cuts the last probe short, which says nothing about the server.
            Err(_) => {}
        }
        if began.elapsed() > Duration::from_secs(2) {
            let _ =
                START_PROGRESS.try_with(|say| say.line(&format!("waiting for {system}: {reason}")));
        }
        if tokio::time::Instant::now() >= end {
            return Err(SystemError::NotReady {
                system: system.into(),
                within,
                reason,
            });
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Awaits a request to the server `node`, and fails if it takes longer than `within`.
pub(super) async fn bounded<T>(
    node: SocketAddr,
    within: Duration,
    ask: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let answer = tokio::time::timeout(within, ask).await;
    answer.unwrap_or_else(|_| Err(format!("{node} does not respond")))
}

/// A lock service that is implemented in Rust: its name, description and constructor.
pub struct SystemEntry {
    pub name: &'static str,
    pub about: &'static str,
    pub make: fn(Params) -> Result<Box<dyn System>, SystemError>,
}

/// The parameter with which a system states after how many writes it takes a snapshot.
pub const SNAPSHOT_WRITES: &str = "snapshot_writes";
/// The number of writes between snapshots that is assumed if a system declares none.
pub const USUAL_SNAPSHOT_WRITES: u64 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lasting_rejection_names_its_parameter() {
        let (within, rejections) = (Duration::from_secs(60), [("NOAUTH", "password")]);
        let probe = || std::future::ready(Err::<(), _>("NOAUTH".to_owned()));
        let failed = until_admitted("redis", within, &rejections, probe).await;
        assert!(failed.is_err_and(|e| e.to_string().contains("`params.password`")));
    }

    #[tokio::test]
    async fn the_last_real_reason_outlives_a_probe_that_the_deadline_cuts_short() {
        let mut reasons = vec!["NOAUTH"];
        let probe = || {
            let reason = reasons.pop();
            async move {
                match reason {
                    Some(reason) => Err::<(), _>(reason.to_owned()),
                    None => std::future::pending().await,
                }
            }
        };
        let failed = until_ready("redis", Duration::from_millis(200), probe).await;
        assert!(failed.is_err_and(|e| e.to_string().contains("NOAUTH")));
    }
}
