//! Reads the role and the settings of a server of ZooKeeper.

use std::time::Duration;

use super::super::evidence::Evidence;
use super::server::{Role, Server, Signs, number};

pub(super) const SIGNS: Signs = Signs {
    name: "ZooKeeper",
    images: &["zookeeper"],
    programs: &[
        "zkServer.sh",
        "zookeeper-server-start.sh",
        "zookeeper-server-start",
    ],
    port: 2181,
    read,
};

fn read(server: &mut Server, e: &Evidence) {
    let members = e
        .variable(&["ZOO_SERVERS", "ZOOKEEPER_SERVERS"])
        .unwrap_or_default();
    // Each member has a quorum port and an election port.
    if members.matches(':').count() > 3 || e.mentions("server.2") {
        server.role = Role::Member;
    }

    let id = e.variable(&["ZOO_MY_ID"]).unwrap_or("1".into());
    let own = members
        .split_whitespace()
        .find(|member| member.starts_with(&format!("server.{id}=")));
    let in_members =
        own.and_then(|member| member.split_once(';')?.1.rsplit(':').next()?.parse().ok());
    let variable = e.variable(&["ZOO_PORT", "ZOO_PORT_NUMBER", "ZOOKEEPER_CLIENT_PORT"]);
    server.port = e.setting("clientPort").or(in_members).or(number(variable));

    // Confluent's image keeps ZooKeeper's own default.
    let usual: u64 = if e.image.contains("cp-zookeeper") {
        3000
    } else {
        2000
    };
    let tick = e.setting("tickTime").or(number(
        e.variable(&["ZOO_TICK_TIME", "ZOOKEEPER_TICK_TIME"]),
    ));
    if tick.is_none() && server.is_doubtful {
        server
            .questions
            .push("has an unknown `tickTime`. Set `params.tick_ms` if it is not the usual one");
    }
    server.set("tick_ms", tick.or(Some(usual)));
    let shortest = e
        .setting("minSessionTimeout")
        .or(number(e.variable(&["ZOOKEEPER_MIN_SESSION_TIMEOUT"])));
    server.min_ttl = shortest.map(Duration::from_millis);
}
