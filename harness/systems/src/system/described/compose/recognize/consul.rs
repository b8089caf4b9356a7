//! Reads the role and the settings of a server of Consul.

use std::time::Duration;

use humantime_serde::re::humantime::parse_duration;

use super::super::evidence::Evidence;
use super::server::{NO_LOGIN, ONLY_LOOPBACK, Role, Server, Signs, number};

pub(super) const SIGNS: Signs = Signs {
    name: "Consul",
    images: &["consul"],
    programs: &["consul"],
    port: 8500,
    read,
};

fn read(server: &mut Server, e: &Evidence) {
    let is_bitnami = e.image.contains("bitnami");
    let mode = e.variable(&["CONSUL_AGENT_MODE", "CONSUL_SERVER_MODE"]);
    // Without a command, the official image starts a server for development.
    let is_default = !is_bitnami && e.programs.is_empty() && !e.has_word("agent");
    let is_server = e.has_word("-server")
        || e.setting("server") == Some(true)
        || e.field("server") == Some(true)
        || (is_bitnami && mode.is_none_or(|mode| mode == "server"));
    let is_alone = is_default || e.has_word("-dev");
    if !is_alone {
        let seems_server = server.is_doubtful && server.name.contains("server");
        server.role = if is_server || seems_server {
            Role::Member
        } else {
            Role::Agent
        };
    }

    let variable = number(e.variable(&["CONSUL_HTTP_PORT_NUMBER"]));
    server.port = e.setting("http-port").or(e.field("http")).or(variable);
    let shortest = e.field::<String>("session_ttl_min");
    let shortest = shortest.and_then(|text| parse_duration(&text).ok());
    server.min_ttl = shortest.or(Some(Duration::from_secs(10)));

    let has_address = ["-client", "client_addr", "addresses"]
        .iter()
        .any(|key| e.mentions(key))
        || e.variable(&["CONSUL_CLIENT_INTERFACE"]).is_some();
    if !has_address && !is_default && !is_bitnami && !server.is_doubtful {
        server.questions.push(ONLY_LOOPBACK);
    }
    if e.field("default_policy") == Some("deny".to_owned()) {
        server.questions.push(NO_LOGIN);
    }
}
