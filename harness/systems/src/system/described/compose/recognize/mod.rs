//! Recognises the servers of the built-in lock services, and reads their roles and settings. It
//! knows their own flags, and the variables of the official, Bitnami and Confluent images.

mod consul;
mod etcd;
mod postgres;
mod redis;
mod server;
mod zookeeper;

use self::server::Signs;
pub(super) use self::server::{Product, Role, Server};
use super::config::Config;
use super::evidence::Evidence;
use crate::system::Params;
use crate::system::redis_failover::SENTINEL_PORT;

/// The other words that the name of a server's image may have. Any further word, as in
/// `redis-exporter`, stands for a tool.
const OF_SERVERS: &str = "server stack sentinel cluster master primary slave replica cp docker alpine \
    ha repmgr enterprise amd64 arm64";
/// The programs for which a server's image is borrowed.
const TOOLS: [&str; 11] = [
    "redis-cli",
    "valkey-cli",
    "redis-benchmark",
    "etcdctl",
    "zkCli.sh",
    "psql",
    "pg_dump",
    "pg_restore",
    "pgbench",
    "sleep",
    "tail",
];
/// The scripts with which images start their servers.
const STARTERS: [&str; 4] = ["docker-entrypoint.sh", "entrypoint.sh", "run.sh", "run"];

impl Product {
    const ALL: [Product; 5] = [
        Product::Etcd,
        Product::Zookeeper,
        Product::Consul,
        Product::Redis,
        Product::Postgres,
    ];

    fn signs(self) -> Signs {
        match self {
            Product::Etcd => etcd::SIGNS,
            Product::Zookeeper => zookeeper::SIGNS,
            Product::Consul => consul::SIGNS,
            Product::Redis => redis::SIGNS,
            Product::Postgres => postgres::SIGNS,
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.signs().name
    }

    fn of(evidence: &Evidence) -> Option<Product> {
        let name = evidence.image.rsplit('/').next().unwrap_or_default();
        let mut words = Vec::from_iter(name.split(['-', '_']));
        words.retain(|word| !OF_SERVERS.split_whitespace().any(|usual| usual == *word));
        let is_tool = evidence.runs(&TOOLS) && !evidence.runs(&STARTERS);
        let is_image =
            |names: &[&str]| !words.is_empty() && words.iter().all(|word| names.contains(word));

        let by_program = Product::ALL
            .into_iter()
            .find(|product| evidence.runs(product.signs().programs));
        let by_image = Product::ALL
            .into_iter()
            .find(|product| is_image(product.signs().images) && !is_tool);
        by_program.or(by_image)
    }
}

impl Server {
    pub(super) fn usual_port(&self) -> u16 {
        match self.role {
            Role::Sentinel => SENTINEL_PORT,
            _ => self.product.signs().port,
        }
    }

    /// Recognises a service of the project, unless it is no server of a built-in lock service.
    pub(super) fn of(config: &Config, name: &str) -> Option<Server> {
        let evidence = Evidence::of(config, config.services.get(name)?);
        let mut server = Server {
            name: name.into(),
            product: Product::of(&evidence)?,
            role: Role::Primary,
            is_doubtful: evidence.is_doubtful,
            port: None,
            params: Params::new(),
            min_ttl: None,
            aof: None,
            quorum: None,
            questions: Vec::new(),
        };
        (server.product.signs().read)(&mut server, &evidence);
        Some(server)
    }
}
