//! Reads the role and the settings of a server of Redis and Sentinel.

use super::super::evidence::Evidence;
use super::server::{NO_TLS, Role, Server, Signs, number};

pub(super) const SIGNS: Signs = Signs {
    name: "Redis",
    images: &["redis", "valkey", "keydb"],
    programs: &[
        "redis-server",
        "redis-sentinel",
        "redis-stack-server",
        "valkey-server",
        "valkey-sentinel",
        "keydb-server",
    ],
    port: 6379,
    read,
};

/// How long a sentinel waits for a silent primary by default, in milliseconds.
const DOWN_AFTER_MS: u64 = 30_000;
const BITNAMI_DOWN_AFTER_MS: u64 = 60_000;
const BITNAMI_QUORUM: usize = 2;

fn is_bitnami(e: &Evidence) -> bool {
    e.image.contains("bitnami")
}

/// A variable that only Bitnami's images read. The official one ignores it.
fn bitnami(e: &Evidence, name: &str) -> Option<String> {
    let value = e.variable(&[&format!("REDIS_{name}"), &format!("VALKEY_{name}")]);
    value.filter(|_| is_bitnami(e))
}

fn read(server: &mut Server, e: &Evidence) {
    let is_sentinel = e.has_word("--sentinel")
        || e.runs(&["redis-sentinel", "valkey-sentinel"])
        || (e.image.ends_with("sentinel") && !e.runs(&["redis-server"]));
    let follows = ["replicaof", "slaveof"]
        .iter()
        .any(|key| e.has_word(&format!("--{key}")) || e.has_word(key));
    let mode = bitnami(e, "REPLICATION_MODE").unwrap_or_default();
    if is_sentinel {
        server.role = Role::Sentinel;
    } else if e.setting("cluster-enabled") == Some("yes".to_owned()) || e.image.ends_with("cluster")
    {
        server.role = Role::Shard;
    } else if follows || mode == "slave" || mode == "replica" {
        server.role = Role::Replica;
    }
    // One script often serves all roles.
    if server.is_doubtful && server.role != Role::Shard && !is_sentinel {
        server.role = server.role_by_name().unwrap_or(server.role);
    }

    if server.role == Role::Sentinel {
        return read_sentinel(server, e);
    }

    server.port = e.setting("port").or(number(bitnami(e, "PORT_NUMBER")));
    let password = e.setting::<String>("requirepass");
    server.set("password", password.or(bitnami(e, "PASSWORD")));
    let by_default = (is_bitnami(e) && e.programs.is_empty()).then(|| "yes".to_owned());
    if e.setting("appendonly")
        .or(bitnami(e, "AOF_ENABLED"))
        .or(by_default)
        .is_some_and(|on| on == "yes")
    {
        server.aof = e.setting("appendfsync").or(Some("everysec".into()));
    }
    if server.port == Some(0) || bitnami(e, "TLS_ENABLED").is_some_and(|on| on == "yes") {
        server.questions.push(NO_TLS);
    }
}

fn read_sentinel(server: &mut Server, e: &Evidence) {
    server.port = (e.setting("port")).or(number(bitnami(e, "SENTINEL_PORT_NUMBER")));
    let password = e.setting::<String>("requirepass");
    server.set(
        "sentinel_password",
        password.or(bitnami(e, "SENTINEL_PASSWORD")),
    );

    // The arguments are the primary's name, its host, its port and the quorum.
    let monitor = e.after(["sentinel", "monitor"]);
    let is_valkey = is_bitnami(e) && e.image.contains("valkey");
    let master = (monitor.first().filter(|name| !name.contains('$')).cloned())
        .or(bitnami(e, "MASTER_SET"))
        .or(bitnami(e, "PRIMARY_SET"))
        .or(is_valkey.then(|| "myprimary".into()));
    if master.is_none() && !is_bitnami(e) {
        server.questions.push(
            "watches a primary of an unknown name. If it is not `mymaster`, set `params.master`",
        );
    }
    server.set("master", master);
    server.quorum = number(monitor.get(3).cloned())
        .or(number(bitnami(e, "SENTINEL_QUORUM")))
        .or(is_bitnami(e).then_some(BITNAMI_QUORUM));

    let stated = e.after(["sentinel", "down-after-milliseconds"]).get(1);
    let by_default = if is_bitnami(e) {
        BITNAMI_DOWN_AFTER_MS
    } else {
        DOWN_AFTER_MS
    };
    let down_after_ms = number(stated.cloned())
        .or(number(bitnami(e, "SENTINEL_DOWN_AFTER_MILLISECONDS")))
        .unwrap_or(by_default);
    server.set("down_after_ms", Some(down_after_ms));
}
