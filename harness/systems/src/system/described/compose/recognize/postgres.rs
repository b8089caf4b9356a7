//! Reads the role and the settings of a server of PostgreSQL.

use super::super::evidence::Evidence;
use super::server::{Role, Server, Signs, number};

pub(super) const SIGNS: Signs = Signs {
    name: "PostgreSQL",
    images: &[
        "postgres",
        "postgresql",
        "postgis",
        "pgvector",
        "timescaledb",
    ],
    programs: &["postgres", "pg_ctl"],
    port: 5432,
    read,
};

fn read(server: &mut Server, e: &Evidence) {
    let mode = e.variable(&["POSTGRESQL_REPLICATION_MODE", "POSTGRES_REPLICATION_MODE"]);
    let first = e.variable(&["REPMGR_PRIMARY_HOST"]);
    let follows = first.is_some() && first != e.variable(&["REPMGR_NODE_NETWORK_NAME"]);
    if mode.is_some_and(|mode| mode == "slave") || follows || e.mentions("pg_basebackup") {
        server.role = Role::Replica;
    }
    if server.is_doubtful {
        server.role = server
            .role_by_name()
            .filter(|role| *role != Role::Sentinel)
            .unwrap_or(server.role);
    }

    let variable = number(e.variable(&["POSTGRESQL_PORT_NUMBER", "PGPORT"]));
    server.port = e.setting("port").or(e.setting("p")).or(variable);
    let user = e.variable(&["POSTGRESQL_USERNAME", "POSTGRESQL_USER", "POSTGRES_USER"]);
    let named_after_user = user.clone().filter(|_| !e.image.contains("bitnami"));
    server.set("user", user);
    server.set(
        "dbname",
        e.variable(&["POSTGRESQL_DATABASE", "POSTGRES_DB"])
            .or(named_after_user),
    );
    server.set(
        "password",
        e.variable(&["POSTGRESQL_PASSWORD", "POSTGRES_PASSWORD"]),
    );
}
