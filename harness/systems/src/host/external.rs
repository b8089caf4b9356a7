//! Remembers the host names and IP addresses of the user's own servers, so that the proxy can
//! recognise them in responses.
//!
//! A run reaches such a server at another address, through the forwarder in `relay.rs`. The server
//! still uses its real name when it tells a client where to connect, and the proxy must replace
//! that name.

use std::net::{SocketAddr, ToSocketAddrs};

use parking_lot::Mutex;

struct Server {
    /// `host:port`, as the user wrote it.
    endpoint: String,
    hosts: Vec<String>,
    relayed_at: Option<SocketAddr>,
}

static SERVERS: Mutex<Vec<Server>> = Mutex::new(Vec::new());

/// Looks up the addresses of `endpoint`. Call it before the process leaves the machine's network.
pub fn resolve(endpoint: &str) {
    let mut hosts = Vec::from_iter(endpoint.rsplit_once(':').map(|(host, _)| host.to_owned()));
    for address in endpoint.to_socket_addrs().into_iter().flatten() {
        hosts.push(address.ip().to_string());
        if address.ip().is_loopback() {
            hosts.push("localhost".into());
        }
    }
    SERVERS.lock().push(Server {
        endpoint: endpoint.into(),
        hosts,
        relayed_at: None,
    });
}

pub(super) fn set_relay(endpoint: &str, address: SocketAddr) {
    for server in SERVERS.lock().iter_mut().filter(|s| s.endpoint == endpoint) {
        server.relayed_at = Some(address);
    }
}

/// Maps a relay address to the host names, IP addresses and port of the external server behind it.
pub fn behind(address: SocketAddr) -> Option<(Vec<String>, u16)> {
    let servers = SERVERS.lock();
    let server = servers.iter().find(|s| s.relayed_at == Some(address))?;
    let port = server.endpoint.rsplit(':').next()?.parse().ok()?;
    Some((server.hosts.clone(), port))
}
