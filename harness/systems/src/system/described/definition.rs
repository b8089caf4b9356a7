//! The schema of a system file, and of a scenario's `[system]` table
//! (docs/guides/adding-a-system.md).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fencepost_nemesis::env::Deed;
use fencepost_workloads::protocol::Promises;
use schemars::JsonSchema;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::command::{Command, Place, Ready};
use crate::host::project::Project;
use crate::host::{Containers, Running};
use crate::system::Params;

/// The definition of a lock service. Every key has a default, except `program` and
/// `promises.lease`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Definition {
    /// The system's name, which `fencepost list` and the reports show. Default: the file's name.
    pub name: String,
    /// A description of the system.
    pub about: String,
    /// A built-in system to inherit from, such as `"etcd"`. Your `args`, `env` and `files` are
    /// added to those of the built-in system.
    pub like: String,
    /// The built-in lock client to use.
    pub client: String,
    /// The command line of your own worker. You can omit both `worker` and `client` if you pass
    /// `--worker` to `fencepost`.
    pub worker: String,
    /// The parameters that `--param` may set, with their defaults. Each is also a placeholder.
    pub params: Params,
    /// The number of servers, or a list with one table for each server. Default: as in the `like`
    /// system, or else `1`.
    #[serde(skip_serializing_if = "Nodes::is_unset")]
    pub nodes: Nodes,
    /// Existing containers to use as the servers, by name or id.
    pub containers: Vec<String>,
    /// A Compose project, instead of `containers`. `services` names its servers.
    pub compose: String,
    /// The Compose services that are lock servers, with `compose` or `compose_file`.
    pub services: Vec<String>,
    /// The Compose files from which the run starts a copy of the servers.
    pub(crate) compose_file: Option<ComposeFiles>,
    /// The services that run beside the lock servers. By default, all of them do.
    pub(super) companions: Option<Vec<String>>,
    /// If `true`, Fencepost starts each node only when the previous node is ready. This applies
    /// only to the first start. Default: `false`.
    pub(super) start_in_order: bool,
    /// The Docker network that workers join. The default is the first that all containers share.
    pub network: String,
    /// The `host:port` of each remote server, instead of containers.
    pub endpoints: Vec<String>,
    /// The port to which clients connect.
    pub port: u16,
    /// The servers' Docker image. Fencepost pulls the image if it is missing.
    pub image: String,
    /// The Debian packages of an image to build, instead of `image`.
    pub packages: Vec<String>,
    /// The Debian release for `packages`. The default is trixie.
    pub debian: String,
    /// The server's program. It must stay in the foreground, and log to stdout or stderr. Default:
    /// the image's entrypoint.
    pub program: String,
    /// The arguments of the server's program.
    pub args: Vec<String>,
    /// The server's environment variables.
    pub env: BTreeMap<String, String>,
    /// Files to create in the node's data directory, as a table from path to contents. If a fault
    /// wipes the directory, Fencepost writes the files again.
    pub files: BTreeMap<String, String>,
    /// The user that runs the server. Use `"nobody"` for a server that refuses to run as root. On
    /// Docker, the value can also be a numeric user ID or `"UID:GID"`. Default: `"root"`.
    pub user: User,
    /// A command that initializes a node before it starts (`first.run`), such as PostgreSQL's
    /// `initdb`. Fencepost skips it if the path `first.unless` exists in the data directory.
    pub first: Option<First>,
    /// Your own placeholders that list all nodes, such as a cluster's peers.
    pub lists: BTreeMap<String, String>,
    /// The conditions under which a node is ready for clients. `ready.recovery` is how long the
    /// service may take to recover from a fault, up to 60 s.
    pub ready: Ready,
    /// A command that prints the server's version. The first dotted number in its output, such as
    /// `8.0.2`, counts as the version.
    pub version: Option<Command>,
    /// The service's guarantees, which the checks rely on.
    pub promises: Promises,
    /// Commands for the steps that differ between services, such as finding the leader.
    pub hooks: Hooks,
    /// The maintenance tasks by name.
    pub(super) maintenance: BTreeMap<String, Command>,
    /// The directory that the placeholder `{here}` stands for. Default: the file's directory.
    #[serde(skip_serializing)]
    pub here: PathBuf,
    /// The contents of `compose_file`, once it has been read.
    #[serde(skip)]
    pub(super) project: Option<Arc<Project>>,
    /// The user's file from which the definition was read.
    #[serde(skip)]
    pub origin: Option<Origin>,
}

/// The file that a definition was read from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The path as it was given.
    pub path: String,
    /// The file's hash, or `None` if it cannot be reread, like a pipe or a built-in scenario.
    pub sha256: Option<String>,
}

impl Origin {
    /// Returns the origin for the file at `path`, with the hash of its current contents.
    pub fn at(path: &str) -> Origin {
        let bytes = Path::new(path).is_file().then(|| std::fs::read(path));
        let sha256 = bytes.and_then(Result::ok).map(|bytes| {
            let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
            digest.as_ref().iter().map(|b| format!("{b:02x}")).collect()
        });
        let path = path.into();
        Origin { path, sha256 }
    }
}

/// The number of identical nodes, or a table for each node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Nodes {
    /// `nodes` is not set. There are as many nodes as in the `like` system, or else one.
    #[default]
    #[schemars(skip)]
    Unset,
    Count(usize),
    Each(Vec<Node>),
}

impl<'de> Deserialize<'de> for Nodes {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Nodes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a number of nodes, or a list with a table for each")
            }

            fn visit_i64<E: de::Error>(self, n: i64) -> Result<Nodes, E> {
                let count = usize::try_from(n);
                count
                    .map(Nodes::Count)
                    .map_err(|_| E::invalid_value(Unexpected::Signed(n), &self))
            }

            fn visit_u64<E: de::Error>(self, n: u64) -> Result<Nodes, E> {
                self.visit_i64(n.try_into().map_err(E::custom)?)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, all: A) -> Result<Nodes, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(all)).map(Nodes::Each)
            }
        }
        d.deserialize_any(Either)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Node {
    /// A label for the node, such as `"etcd"`. It becomes part of the node's name, and appears in
    /// reports.
    pub role: String,
    /// The node's program, which overrides the system's `program`.
    pub program: String,
    /// The node's port, which overrides the system's `port` unless it is 0.
    pub port: u16,
    /// Further arguments for this node, which follow the top-level `args`.
    pub args: Vec<String>,
    /// The node's image, which overrides the system's `image` and `packages`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image: String,
    /// The Debian packages of the node's own image, instead of the system's image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<String>,
    /// The node's readiness check, which overrides the system's `ready`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<Ready>,
    /// Instructions for installing the node's program, which Fencepost prints if the program is
    /// missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub install: Option<String>,
    /// A user name that the server accepts. If the server refuses your worker's login, the error
    /// message tells you to use this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login: Option<String>,
    /// Set this to `false` for a server that only other servers use. Workers then do not get its
    /// address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<bool>,
    /// Set this to `true` if the node's port uses TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// Parameters for your `worker`, such as a kubeconfig. Their values can use this node's
    /// placeholders. To set the worker's environment variable `NAME`, name the entry `"env.NAME"`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub worker_params: BTreeMap<String, String>,
}

/// The user that runs a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(
    rename_all = "lowercase",
    expecting = "`user` must be \"root\", \"nobody\", a numeric user ID or \"UID:GID\""
)]
pub enum User {
    #[default]
    Root,
    Nobody,
    #[serde(untagged)]
    Id(i64),
    /// `UID` or `UID:GID`.
    #[serde(untagged)]
    Ids(String),
}

/// A command that runs before a node's first start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct First {
    pub run: Vec<String>,
    /// A path in the data directory. If it exists, the command is skipped.
    pub unless: String,
}

/// The commands through which a run sets up, queries and disturbs a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Hooks {
    /// Runs once on the first node, when all nodes are ready. Use it to join the nodes into a
    /// cluster, as with `redis-cli --cluster create`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<Command>,
    /// Checks that a node serves requests. Fencepost waits for this hook to succeed on every node
    /// before it starts the workers, and again after a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serves: Option<Command>,
    /// Finds the cluster's leader. The hook runs on every node, and must print the leader's name,
    /// address or index (counted from 0). Alternatively, set `says` to a text that only the leader
    /// prints.
    pub leader: Option<Command>,
    /// Runs on the leader, and transfers leadership to another node. The placeholders `{to}` (the
    /// index), `{to_name}`, `{to_ip}` and `{to_addr}` identify the new leader.
    pub transfer: Option<Command>,
    /// Runs on a node, and promotes it to leader.
    pub promote: Option<Command>,
    /// Prints the server's Unix time. The output is either seconds with a fraction
    /// (`1700000000.25`), or seconds and then microseconds (`1700000000 250000`).
    pub clock: Option<Command>,
    /// The command that pauses a remote server.
    pub pause: Option<Command>,
    /// The command that resumes a paused remote server.
    pub resume: Option<Command>,
    /// The command that kills a remote server.
    pub kill: Option<Command>,
    /// The command that starts a killed remote server.
    pub start: Option<Command>,
    /// The command with which an operator deletes the key of `{lock}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) delete: Option<Command>,
    /// The command with which an operator ends the session that holds `{lock}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) revoke: Option<Command>,
    /// The built-in actions to use if `delete` or `revoke` is missing: `redis`, `etcd`,
    /// `zookeeper`, `consul` or `raftlock`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) operator: Option<crate::system::operator::Protocol>,
}

/// The value of `compose_file`. Compose merges several files in their order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "`compose_file` must be a path, or a list of paths"
)]
pub(crate) enum ComposeFiles {
    One(PathBuf),
    Several(Vec<PathBuf>),
}

impl ComposeFiles {
    pub(super) fn paths(&self) -> &[PathBuf] {
        match self {
            ComposeFiles::One(path) => std::slice::from_ref(path),
            ComposeFiles::Several(paths) => paths,
        }
    }
}

impl Hooks {
    /// The hooks that are set, each with its key.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Command)> {
        let all = [
            ("setup", &self.setup),
            ("serves", &self.serves),
            ("leader", &self.leader),
            ("transfer", &self.transfer),
            ("promote", &self.promote),
            ("clock", &self.clock),
            ("pause", &self.pause),
            ("resume", &self.resume),
            ("kill", &self.kill),
            ("start", &self.start),
            ("delete", &self.delete),
            ("revoke", &self.revoke),
        ];
        all.into_iter()
            .filter_map(|(what, c)| Some((what, c.as_ref()?)))
    }

    pub fn of(&self, deed: Deed) -> Option<&Command> {
        match deed {
            Deed::Pause => self.pause.as_ref(),
            Deed::Resume => self.resume.as_ref(),
            Deed::Kill => self.kill.as_ref(),
            Deed::Start => self.start.as_ref(),
        }
    }
}

impl Nodes {
    pub(super) fn is_unset(&self) -> bool {
        *self == Self::Unset
    }
}

/// Derives a valid container and image name from a file's name: `My Shop.toml` gives `my-shop`.
fn default_name(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let name = stem.to_ascii_lowercase().replace(|c| !is_allowed(c), "-");
    match name.trim_start_matches(['-', '_', '.']) {
        "" => "system".into(),
        name => name.into(),
    }
}

impl Definition {
    /// Derives the default name and `here` from the path of the definition's file.
    pub(crate) fn placed(&mut self, path: &str) {
        let path = Path::new(path);
        if self.name.is_empty() {
            self.name = default_name(path);
        }
        let folder = Path::new(".").join(path.parent().unwrap_or(Path::new("")));
        let here: PathBuf = folder.join(&self.here).components().collect();
        // The path must be absolute, because programs start in other directories.
        self.here = std::path::absolute(here).unwrap_or_default();
    }

    #[must_use]
    pub fn size(&self) -> usize {
        let run = self.containers.len() + self.services.len() + self.endpoints.len();
        match &self.nodes {
            _ if run > 0 => run,
            Nodes::Unset => 1,
            Nodes::Count(n) => *n,
            Nodes::Each(each) => each.len(),
        }
    }

    /// The same system with `size` servers, or `None` if its servers are not all alike.
    pub(super) fn resized(&self, size: usize) -> Option<Definition> {
        let nodes = match self.node_tables() {
            [] => Nodes::Count(size),
            [only] => Nodes::Each(vec![only.clone(); size]),
            _ => return None,
        };
        Some(Definition {
            nodes,
            ..self.clone()
        })
    }

    /// The same system with the number and the ports of the servers of `own`, or `None` if its
    /// servers are not all alike.
    pub(super) fn fitted_to(&self, own: &Definition) -> Option<Definition> {
        let plain = |index| Node {
            install: None,
            ..self.node(index)
        };
        if (0..self.size()).any(|index| plain(index) != plain(0)) {
            return None;
        }

        let node = |index| Node {
            port: own.port(index).unwrap_or(plain(0).port),
            ..plain(0)
        };
        Some(Definition {
            nodes: Nodes::Each((0..own.size()).map(node).collect()),
            ..self.clone()
        })
    }

    /// Whether the system has no client or worker, so that the command line must supply one.
    pub(crate) fn lacks_client(&self) -> bool {
        self.like.is_empty() && self.client.is_empty() && self.worker.is_empty()
    }

    #[must_use]
    pub fn node(&self, index: usize) -> Node {
        self.node_tables().get(index).cloned().unwrap_or_default()
    }

    /// The tables of `nodes`, if it is a list.
    pub(super) fn node_tables(&self) -> &[Node] {
        match &self.nodes {
            Nodes::Unset | Nodes::Count(_) => &[],
            Nodes::Each(each) => each,
        }
    }

    /// A node's own readiness check, or else the system's.
    pub(super) fn ready_check(&self, index: usize) -> &Ready {
        let own = self.node_tables().get(index).and_then(|n| n.ready.as_ref());
        own.unwrap_or(&self.ready)
    }

    /// The system's readiness check, and those of single nodes.
    pub(in crate::system) fn ready_checks(&self) -> impl Iterator<Item = &Ready> {
        let of_nodes = self.node_tables().iter().flat_map(|node| &node.ready);
        std::iter::once(&self.ready).chain(of_nodes)
    }

    #[must_use]
    pub fn port(&self, index: usize) -> Option<u16> {
        if let Some(endpoint) = self.endpoints.get(index) {
            return endpoint.rsplit(':').next()?.parse().ok();
        }
        let own = self.node(index).port;
        Some(if own == 0 { self.port } else { own }).filter(|p| *p > 0 && index < self.size())
    }

    /// Returns a node's name: `NAME-ROLE-INDEX`, or `NAME-INDEX` if the node has no role. An
    /// existing container keeps its own name.
    #[must_use]
    pub(crate) fn node_name(&self, index: usize) -> String {
        if let Some(name) = self.containers.get(index).or(self.services.get(index)) {
            return name.clone();
        }
        let role = self.node(index).role;
        let role = if role.is_empty() {
            role
        } else {
            format!("{role}-")
        };
        format!("{}-{role}{index}", self.name)
    }

    /// Whether there is a hook for this action.
    #[must_use]
    pub fn can(&self, deed: Deed) -> bool {
        self.hooks.of(deed).is_some()
    }

    /// The hooks and the maintenance tasks, each with its key.
    pub(super) fn hooks_and_tasks(&self) -> impl Iterator<Item = (&'static str, &Command)> {
        let tasks = self.maintenance.values().map(|task| ("maintenance", task));
        self.hooks.all().chain(tasks)
    }

    /// Every command that may run: its key, where it runs, and its words before placeholders
    /// are filled in.
    #[must_use]
    pub fn commands(&self) -> Vec<(&'static str, Place, &[String])> {
        let version = self.version.iter().map(|c| ("version", c));
        let named = version
            .chain(self.hooks_and_tasks())
            .map(|(what, c)| (what, c.on, &c.run[..]));
        let ready = self.ready_checks().filter(|ready| !ready.run.is_empty());
        let ready = ready.map(|ready| ("ready", ready.on, &ready.run[..]));
        ready.chain(named).collect()
    }

    /// Whether the servers' command lines are the user's, so that `like` adds nothing to them.
    pub(super) fn has_own_servers(&self) -> bool {
        self.compose_file.is_some() || self.running().is_some()
    }

    /// The external servers, if the run does not start its own.
    #[must_use]
    pub fn running(&self) -> Option<Running> {
        if !self.endpoints.is_empty() {
            return Some(Running::Endpoints(self.endpoints.clone()));
        }
        let said = |text: &String| Some(text.clone()).filter(|t| !t.is_empty());
        let names = [&self.containers[..], &self.services[..]].concat();
        (!names.is_empty() && self.compose_file.is_none()).then(|| {
            Running::Containers(Containers {
                names,
                compose: said(&self.compose),
                network: said(&self.network),
            })
        })
    }

    /// The definition as JSON, without the keys that have their default.
    #[must_use]
    pub fn said(&self) -> Value {
        let default = serde_json::to_value(Self::default()).unwrap_or_default();
        let mut own = serde_json::to_value(self).unwrap_or_default();
        if let Some(members) = own.as_object_mut() {
            members.retain(|key, value| default.get(key) != Some(value));
        }
        own
    }
}
