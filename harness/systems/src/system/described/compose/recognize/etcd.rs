//! Reads the role and the settings of a server of etcd.

use super::super::evidence::Evidence;
use super::server::{NO_LOGIN, NO_TLS, ONLY_LOOPBACK, Role, Server, Signs, number};

pub(super) const SIGNS: Signs = Signs {
    name: "etcd",
    images: &["etcd"],
    programs: &["etcd"],
    port: 2379,
    read,
};

fn read(server: &mut Server, e: &Evidence) {
    let option = |flag: &str| {
        let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
        e.setting::<String>(flag).or(e.variable(&[&variable]))
    };
    let has_peers = option("initial-cluster").is_some_and(|members| members.contains(','));
    if e.has_word("grpc-proxy") || e.has_word("gateway") {
        server.role = Role::Agent;
    } else if has_peers || option("discovery").or(option("discovery-srv")).is_some() {
        server.role = Role::Member;
    }

    let urls = option("listen-client-urls").unwrap_or_default();
    let is_reachable = |url: &&str| {
        !["localhost", "127.0.0.1"]
            .iter()
            .any(|host| url.contains(host))
    };
    match urls
        .split(',')
        .filter(|url| !url.is_empty())
        .find(is_reachable)
    {
        Some(url) if url.starts_with("https") => server.questions.push(NO_TLS),
        Some(url) => server.port = url.rsplit(':').next().and_then(|port| port.parse().ok()),
        None if e.image.contains("bitnami") || server.is_doubtful => {}
        None => server.questions.push(ONLY_LOOPBACK),
    }
    server.set("election_ms", number::<u64>(option("election-timeout")));
    if e.variable(&["ETCD_ROOT_PASSWORD"]).is_some() {
        server.questions.push(NO_LOGIN);
    }
}
