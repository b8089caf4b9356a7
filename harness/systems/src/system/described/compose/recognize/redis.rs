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

fn read(server: &mut Server, e: &Evidence) {
    // Only Bitnami's images read these variables. The official one ignores them.
    let is_bitnami = e.image.contains("bitnami");
    let bitnami = |name: &str| {
        e.variable(&[&format!("REDIS_{name}"), &format!("VALKEY_{name}")])
            .filter(|_| is_bitnami)
    };
    let is_sentinel = e.has_word("--sentinel")
        || e.runs(&["redis-sentinel", "valkey-sentinel"])
        || (e.image.ends_with("sentinel") && !e.runs(&["redis-server"]));
    let follows = ["replicaof", "slaveof"]
        .iter()
        .any(|key| e.has_word(&format!("--{key}")) || e.has_word(key));
    let mode = bitnami("REPLICATION_MODE").unwrap_or_default();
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

    let password = e.setting::<String>("requirepass");
    if server.role == Role::Sentinel {
        server.port = e
            .setting("port")
            .or(number(bitnami("SENTINEL_PORT_NUMBER")));
        server.set(
            "sentinel_password",
            password.or(bitnami("SENTINEL_PASSWORD")),
        );
        let watched = e
            .after(["sentinel", "monitor"])
            .filter(|name| !name.contains('$'));
        let master = watched
            .map(String::from)
            .or(bitnami("MASTER_SET"))
            .or(bitnami("PRIMARY_SET"));
        if master.is_none() && !is_bitnami {
            server.questions.push("watches a primary of an unknown name. If it is not `mymaster`, set `params.master`");
        }
        return server.set("master", master);
    }

    server.port = e.setting("port").or(number(bitnami("PORT_NUMBER")));
    server.set("password", password.or(bitnami("PASSWORD")));
    let by_default = (is_bitnami && e.programs.is_empty()).then(|| "yes".to_owned());
    if e.setting("appendonly")
        .or(bitnami("AOF_ENABLED"))
        .or(by_default)
        .is_some_and(|on| on == "yes")
    {
        server.aof = e.setting("appendfsync").or(Some("everysec".into()));
    }
    if server.port == Some(0) || bitnami("TLS_ENABLED").is_some_and(|on| on == "yes") {
        server.questions.push(NO_TLS);
    }
}
