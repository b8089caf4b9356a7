//! What is known about one recognised server.

use std::time::Duration;

use super::super::evidence::Evidence;
use crate::system::Params;

/// How the servers of one product are recognised and read.
pub(super) struct Signs {
    pub name: &'static str,
    /// The words in the names of its images.
    pub images: &'static [&'static str],
    pub programs: &'static [&'static str],
    pub port: u16,
    pub read: fn(&mut Server, &Evidence),
}

/// In the order in which `init` prefers them. Few projects have one of the first three for anything
/// but coordination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) enum Product {
    Etcd,
    Zookeeper,
    Consul,
    Redis,
    Postgres,
}

/// In the order in which a system file lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) enum Role {
    Primary,
    /// A voting member of a cluster with others.
    Member,
    Replica,
    Sentinel,
    /// A node of Redis Cluster, for which there is no built-in client.
    Shard,
    /// A Consul client or a proxy of etcd, which keeps no locks.
    Agent,
}

#[derive(Clone, Debug)]
pub(in super::super) struct Server {
    pub name: String,
    pub product: Product,
    pub role: Role,
    /// Whether a script or an unread file may have given it another role or other settings.
    pub is_doubtful: bool,
    /// The port, if it is stated.
    pub port: Option<u16>,
    /// The parameters that a client or a check needs.
    pub params: Params,
    pub min_ttl: Option<Duration>,
    /// The parameter `aof` of Redis.
    pub aof: Option<String>,
    /// How many sentinels must agree before a failover.
    pub quorum: Option<usize>,
    /// What the user must check or change, each as the rest of a sentence about the server.
    pub questions: Vec<&'static str>,
}

impl Role {
    pub(in super::super) fn name(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Member => "cluster member",
            Role::Replica => "replica",
            Role::Sentinel => "sentinel",
            Role::Shard => "node of Redis Cluster",
            Role::Agent => "agent without data",
        }
    }
}

impl Server {
    pub(super) fn set(&mut self, name: &str, value: Option<impl Into<serde_json::Value>>) {
        self.params
            .extend(value.map(|value| (name.to_owned(), value.into())));
    }

    /// The role that the service's name suggests.
    pub(super) fn role_by_name(&self) -> Option<Role> {
        let hints = [
            ("sentinel", Role::Sentinel),
            ("master", Role::Primary),
            ("primary", Role::Primary),
            ("slave", Role::Replica),
            ("replica", Role::Replica),
            ("standby", Role::Replica),
        ];
        let name = self.name.to_lowercase();
        let hint = hints.into_iter().find(|(word, _)| name.contains(word));
        hint.map(|(_, role)| role)
    }
}

pub(super) const NO_TLS: &str =
    "uses TLS, which the built-in client lacks. Turn it off in an override file, or write a worker";
pub(super) const NO_LOGIN: &str = "needs a login, which the built-in client lacks. Turn it off in an override file, or write a worker";
pub(super) const ONLY_LOOPBACK: &str =
    "seems to accept clients only on its loopback address. Make it listen on 0.0.0.0";

pub(super) fn number<T: std::str::FromStr>(text: Option<String>) -> Option<T> {
    text?.trim().parse().ok()
}
