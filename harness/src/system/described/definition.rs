//! The schema of a system file, and of a scenario's `[system]` table
//! (docs/guides/adding-a-system.md).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use fencepost_nemesis::env::Deed;
use fencepost_workloads::protocol::Promises;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::command::{Command, Place, Ready};
use crate::host::{Containers, Running};
use crate::system::Params;

/// Everything has a default but `program` and `promises.lease`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Definition {
    /// The file's name where none is given.
    pub name: String,
    pub about: String,
    /// A system of ours: its servers, client, promises and what it can do for faults, but for what
    /// is said here.
    pub like: String,
    /// The lock client of `fencepost worker` that speaks to it.
    pub client: String,
    /// Or the command line of a worker (docs/reference/worker-protocol.md).
    pub worker: String,
    /// What `--param` may set, each with its default: a placeholder of that name.
    pub params: Params,
    pub nodes: Nodes,
    /// Containers that run already, by name or id.
    pub containers: Vec<String>,
    /// Or a compose project, and those of its services that are the servers.
    pub compose: String,
    pub services: Vec<String>,
    /// The network in which workers meet them; the first that all are in.
    pub network: String,
    /// Or servers that cannot be touched: `host:port` of each.
    pub endpoints: Vec<String>,
    /// Where clients connect.
    pub port: u16,
    /// An image by name and tag, pulled where it is not there.
    pub image: String,
    /// Or the Debian packages of one that is built.
    pub packages: Vec<String>,
    /// The Debian release of these; trixie where none is named.
    pub debian: String,
    pub program: String,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// Path below the data directory to contents.
    pub files: BTreeMap<String, String>,
    pub user: User,
    pub first: Option<First>,
    /// A text for each node, joined by commas: a placeholder of that name.
    pub lists: BTreeMap<String, String>,
    pub ready: Ready,
    /// Prints the version at `node:0`: the first number with a dot counts.
    pub version: Option<Command>,
    pub promises: Promises,
    pub hooks: Hooks,
    /// The folder that `{here}` stands for. The default is the folder of this file.
    #[serde(skip_serializing)]
    pub here: PathBuf,
}

/// How many there are, or what is special about each.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Nodes {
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
                let count = usize::try_from(n);
                count
                    .map(Nodes::Count)
                    .map_err(|_| E::invalid_value(Unexpected::Unsigned(n), &self))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, all: A) -> Result<Nodes, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(all)).map(Nodes::Each)
            }
        }
        d.deserialize_any(Either)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Node {
    /// Part of its name, and what reports call it.
    pub role: String,
    /// Instead of the common ones.
    pub program: String,
    pub port: u16,
    /// After the common ones.
    pub args: Vec<String>,
    /// These three replace the system's keys of the same name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<Ready>,
    /// How to install the program on the local host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub install: Option<String>,
    /// The user as which clients log in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login: Option<String>,
    /// False if clients are not given its address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<bool>,
    /// Whether its port speaks TLS with the run's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// Parameters for the worker, with this node's placeholders filled in.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub worker_params: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum User {
    #[default]
    Root,
    Nobody,
}

/// A command before the first start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct First {
    pub run: Vec<String>,
    /// Below the data directory: where this exists it was run already.
    pub unless: String,
}

/// What faults need of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Hooks {
    /// Runs once beside the first node, when all nodes are ready for the first time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<Command>,
    /// Must then succeed beside every node, also after a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serves: Option<Command>,
    pub leader: Option<Command>,
    pub transfer: Option<Command>,
    pub promote: Option<Command>,
    pub clock: Option<Command>,
    /// Of servers that run elsewhere.
    pub pause: Option<Command>,
    pub resume: Option<Command>,
    pub kill: Option<Command>,
    pub start: Option<Command>,
}

impl Hooks {
    /// Each that is given, with what it is for.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Command)> {
        let all = [
            ("set up", &self.setup),
            ("does it serve", &self.serves),
            ("who leads", &self.leader),
            ("hand over the lead", &self.transfer),
            ("promote", &self.promote),
            ("read the clock", &self.clock),
            ("pause", &self.pause),
            ("resume", &self.resume),
            ("kill", &self.kill),
            ("start", &self.start),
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

impl Default for Nodes {
    fn default() -> Self {
        Self::Count(1)
    }
}

/// The file's name in the characters that containers and images allow: `My Shop.toml` is `my-shop`.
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
    /// Notes the file that it stands in.
    pub(crate) fn placed(&mut self, path: &str) {
        let path = Path::new(path);
        if self.name.is_empty() {
            self.name = default_name(path);
        }
        let folder = Path::new(".").join(path.parent().unwrap_or(Path::new("")));
        let here: PathBuf = folder.join(&self.here).components().collect();
        // Programs are started elsewhere.
        self.here = std::path::absolute(here).unwrap_or_default();
    }

    #[must_use]
    pub(crate) fn size(&self) -> usize {
        let run = self.containers.len() + self.services.len() + self.endpoints.len();
        match &self.nodes {
            _ if run > 0 => run,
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

    /// Whether only the command line can give it a worker.
    pub(crate) fn lacks_client(&self) -> bool {
        self.like.is_empty() && self.client.is_empty() && self.worker.is_empty()
    }

    /// What is special about a node.
    #[must_use]
    pub fn node(&self, index: usize) -> Node {
        self.node_tables().get(index).cloned().unwrap_or_default()
    }

    /// The tables of `nodes`, if it is a list.
    pub(super) fn node_tables(&self) -> &[Node] {
        match &self.nodes {
            Nodes::Count(_) => &[],
            Nodes::Each(each) => each,
        }
    }

    /// A node's own readiness check, or else the system's.
    pub(super) fn ready_check(&self, index: usize) -> &Ready {
        let own = self.node_tables().get(index).and_then(|n| n.ready.as_ref());
        own.unwrap_or(&self.ready)
    }

    /// The system's readiness check, and those of single nodes.
    pub(super) fn ready_checks(&self) -> impl Iterator<Item = &Ready> {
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

    /// `NAME-ROLE-1`, or `NAME-1` where all are the same.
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

    /// Whether a hook does this to a server.
    #[must_use]
    pub(crate) fn can(&self, deed: Deed) -> bool {
        self.hooks.of(deed).is_some()
    }

    /// Every command that may be run: for what, where, and its words as they are written.
    #[must_use]
    pub fn commands(&self) -> Vec<(&'static str, Place, &[String])> {
        let version = self.version.iter().map(|c| ("version", c));
        let named = version
            .chain(self.hooks.all())
            .map(|(what, c)| (what, c.on, &c.run[..]));
        let ready = self.ready_checks().filter(|ready| !ready.run.is_empty());
        let ready = ready.map(|ready| ("is it ready", ready.on, &ready.run[..]));
        ready.chain(named).collect()
    }

    /// Servers that nobody has to start.
    #[must_use]
    pub fn running(&self) -> Option<Running> {
        if !self.endpoints.is_empty() {
            return Some(Running::Endpoints(self.endpoints.clone()));
        }
        let said = |text: &String| Some(text.clone()).filter(|t| !t.is_empty());
        let names = [&self.containers[..], &self.services[..]].concat();
        (!names.is_empty()).then(|| {
            Running::Containers(Containers {
                names,
                compose: said(&self.compose),
                network: said(&self.network),
            })
        })
    }

    /// Without what has its default, for `run.json`.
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
