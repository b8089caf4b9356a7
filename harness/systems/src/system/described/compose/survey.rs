//! Groups the recognised servers of a project into lock services, and checks the servers that a
//! system file names against their roles.

use std::time::Duration;

use super::config::Config;
use super::recognize::{Product, Role, Server};
use crate::system::{Params, etcd, postgres, redis, redis_failover, redlock, zookeeper};

/// The built-in systems, by the names that `like` usually has.
const ETCD: &str = etcd::ENTRY.name;
const ZOOKEEPER: &str = zookeeper::ENTRY.name;
const CONSUL: &str = "consul";
const REDIS: &str = redis::ENTRY.name;
const REDLOCK: &str = redlock::ENTRY.name;
pub(super) const SENTINEL: &str = "sentinel";
const POSTGRES: &str = postgres::ENTRY.name;

/// What a Compose file says about the lock servers.
#[derive(Debug, Default)]
pub(in crate::system) struct Settings {
    /// The port of each server, if it is stated.
    pub ports: Vec<Option<u16>>,
    pub params: Params,
    pub min_ttl: Option<Duration>,
}

/// The servers of one lock service, in the order of a system file.
pub(super) struct LockService {
    /// The built-in system that fits them.
    pub like: &'static str,
    pub servers: Vec<Server>,
}

impl LockService {
    pub(super) fn names(&self) -> Vec<String> {
        self.servers
            .iter()
            .map(|server| server.name.clone())
            .collect()
    }
}

impl Settings {
    pub(super) fn of(servers: &[Server]) -> Settings {
        let mut params = Params::new();
        for server in servers.iter().rev() {
            params.extend(server.params.clone());
        }
        let sentinels = servers
            .iter()
            .filter(|server| server.role == Role::Sentinel)
            .count();
        if sentinels > 0 {
            params.insert("sentinels".into(), sentinels.into());
        }
        Settings {
            ports: servers
                .iter()
                .map(|server| server.port.filter(|port| *port > 0))
                .collect(),
            params,
            min_ttl: servers.iter().filter_map(|server| server.min_ttl).max(),
        }
    }
}

/// The short name for a built-in system that has two.
pub(super) fn usual_name(like: &str) -> &str {
    if like == redis_failover::ENTRY.name {
        SENTINEL
    } else {
        like
    }
}

/// The product of a built-in system, and the roles that its servers may have.
fn expected(like: &str) -> Option<(Product, &'static [Role])> {
    const VOTERS: &[Role] = &[Role::Primary, Role::Member];
    Some(match usual_name(like) {
        ETCD => (Product::Etcd, VOTERS),
        ZOOKEEPER => (Product::Zookeeper, VOTERS),
        CONSUL => (Product::Consul, VOTERS),
        REDIS | REDLOCK => (Product::Redis, &[Role::Primary]),
        SENTINEL => (
            Product::Redis,
            &[Role::Primary, Role::Replica, Role::Sentinel],
        ),
        POSTGRES => (Product::Postgres, &[Role::Primary]),
        _ => return None,
    })
}

/// All servers that are recognised, sorted by product and role.
pub(super) fn servers(config: &Config) -> Vec<Server> {
    let mut all = Vec::from_iter(
        config
            .services
            .keys()
            .filter_map(|name| Server::of(config, name)),
    );
    all.retain(|server| !config.is_awaited(&server.name));
    all.sort_by_key(|server| (server.product, server.role));
    all
}

/// Every lock service that these servers can form, the likeliest first.
pub(super) fn lock_services(all: &[Server]) -> Vec<LockService> {
    let mut found = Vec::new();
    for group in all.chunk_by(|a, b| a.product == b.product) {
        let with = |roles: &[Role]| {
            Vec::from_iter(group.iter().filter(|s| roles.contains(&s.role)).cloned())
        };
        let (primaries, voters) = (with(&[Role::Primary]), with(&[Role::Primary, Role::Member]));
        let like = match group[0].product {
            Product::Etcd => ETCD,
            Product::Zookeeper => ZOOKEEPER,
            Product::Consul => CONSUL,
            Product::Redis => REDIS,
            Product::Postgres => POSTGRES,
        };

        // A cluster's first member often names no peers, and an unread file may name them all.
        let is_cluster = voters
            .iter()
            .any(|s| s.role == Role::Member || s.is_doubtful);
        if group[0].product <= Product::Consul && is_cluster {
            let mut servers = voters;
            servers.sort_by(|a, b| a.name.cmp(&b.name));
            found.push(LockService { like, servers });
            continue;
        }
        if !with(&[Role::Sentinel]).is_empty() && !primaries.is_empty() {
            let mut servers = with(&[Role::Primary, Role::Replica, Role::Sentinel]);
            // A project may also have a Redis for something else, such as a cache.
            let is_watched =
                |server: &Server| server.name.contains("master") || server.name.contains("primary");
            if primaries.iter().filter(|server| is_watched(server)).count() == 1 {
                servers.retain(|server| server.role != Role::Primary || is_watched(server));
            }
            found.push(LockService {
                like: SENTINEL,
                servers,
            });
        }
        if like == REDIS && matches!(primaries.len(), 3 | 5 | 7) && are_numbered(&primaries) {
            found.push(LockService {
                like: REDLOCK,
                servers: primaries.clone(),
            });
        }
        found.extend(primaries.into_iter().map(|server| LockService {
            like,
            servers: vec![server],
        }));
    }
    found
}

/// Whether the servers' names differ only in their digits.
fn are_numbered(servers: &[Server]) -> bool {
    let stem = |server: &Server| server.name.replace(char::is_numeric, "");
    servers
        .iter()
        .all(|server| stem(server) == stem(&servers[0]))
}

/// The servers of the lock service that is `like` a built-in one, if there is exactly one.
pub(super) fn only_service(config: &Config, like: &str) -> Option<Vec<String>> {
    let mut found = lock_services(&servers(config));
    found.retain(|service| service.like == usual_name(like));
    match found.as_slice() {
        [only] => Some(only.names()),
        _ => None,
    }
}

/// Orders the services of one image by their roles, and drops those that certainly keep no locks.
pub(super) fn arranged(config: &Config, mut names: Vec<String>, like: &str) -> Vec<String> {
    let Some((_, roles)) = expected(like) else {
        return names;
    };
    let fits = |name: &String| {
        Server::of(config, name).is_none_or(|s| s.is_doubtful || roles.contains(&s.role))
    };
    if names.iter().any(fits) {
        names.retain(fits);
    }
    if roles.contains(&Role::Sentinel) {
        names.sort_by_cached_key(|name| Server::of(config, name).map(|server| server.role));
    }
    names
}

/// Returns the settings of the servers that a system file names.
///
/// # Errors
/// If a server certainly has another role than the system that it is `like` gives it.
pub(super) fn check(
    config: &Config,
    names: &[String],
    like: &str,
    sentinels: Option<u64>,
) -> Result<Settings, String> {
    let Some((product, roles)) = expected(like) else {
        return Ok(Settings::default());
    };
    let known = Vec::from_iter(names.iter().filter_map(|name| Server::of(config, name)));
    for server in known.iter().filter(|server| !server.is_doubtful) {
        if server.product != product || !roles.contains(&server.role) {
            return Err(format!(
                "service `{}` is no server for `like = {like:?}`, because its role in {} is {}; correct `services` or `like`",
                server.name,
                server.product.name(),
                server.role.name()
            ));
        }
    }

    let is_known = known.len() == names.len()
        && known
            .iter()
            .all(|s| s.product == product && roles.contains(&s.role));
    let settings = if is_known {
        Settings::of(&known)
    } else {
        Settings::default()
    };
    if roles.contains(&Role::Sentinel) {
        let found = settings
            .params
            .get("sentinels")
            .and_then(|count| count.as_u64());
        check_order(names, &known, sentinels.or(found).unwrap_or(3) as usize)?;
    }
    Ok(settings)
}

/// Checks that the primary comes first, and that exactly the last servers are `sentinels`.
fn check_order(names: &[String], known: &[Server], sentinels: usize) -> Result<(), String> {
    let has_primary = known.iter().any(|server| server.role == Role::Primary);
    for (index, name) in names.iter().enumerate() {
        let Some(server) = known.iter().find(|s| s.name == *name && !s.is_doubtful) else {
            continue;
        };
        // A script or a one-shot service may turn a plain server into a replica.
        let place = match server.role {
            role if (role == Role::Sentinel) != (index + sentinels >= names.len()) => match role {
                Role::Sentinel => "a data server",
                _ => "a sentinel",
            },
            Role::Replica if index == 0 && has_primary => "the primary",
            _ => continue,
        };
        return Err(format!(
            "service `{name}` is a {}, but its place in `services` is that of {place}; list the primary, its replicas and then the sentinels, and set `params.sentinels` to their number",
            server.role.name()
        ));
    }
    Ok(())
}
