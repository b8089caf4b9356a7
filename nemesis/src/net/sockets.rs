//! Lists the established TCP connections in the calling thread's network namespace (proc_net(5)),
//! so that a fault can find those that were open before it began.

use std::net::SocketAddr;

use procfs::FromReadSI;
use procfs::net::{TcpNetEntries, TcpState};

use crate::receipt::Reason;

/// A connection's local and remote addresses.
pub(crate) type Connection = (SocketAddr, SocketAddr);

/// Lists the established connections.
///
/// # Errors
/// If `/proc` cannot be read.
pub(crate) fn established() -> Result<Vec<Connection>, Reason> {
    let read = |name| {
        let path = format!("/proc/thread-self/net/{name}");
        TcpNetEntries::from_file(path, procfs::current_system_info()).map(|table| table.0)
    };
    let v4 = read("tcp").map_err(|e| Reason(format!("cannot list TCP connections: {e}")))?;
    // This table is missing without IPv6. It also holds a JVM's IPv4 connections.
    let v6 = read("tcp6").unwrap_or_default();
    let canonical = |addr: SocketAddr| SocketAddr::new(addr.ip().to_canonical(), addr.port());
    Ok(v4
        .into_iter()
        .chain(v6)
        .filter(|socket| socket.state == TcpState::Established)
        .map(|socket| {
            (
                canonical(socket.local_address),
                canonical(socket.remote_address),
            )
        })
        .collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn established_ones_are_read_and_mapped_addresses_are_ipv4() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let mapped = (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), server.port());
        let client = TcpStream::connect(mapped).or_else(|_| TcpStream::connect(server));
        let (_accepted, peer) = listener.accept().unwrap();
        // The kernel may skip a row while other tests open and close sockets.
        let mut seen = (0..5).flat_map(|_| established().unwrap());
        assert!(seen.any(|connection| connection == (peer, server)));
        assert!(established().unwrap().iter().all(|c| c.1.port() != 0));
        drop(client);
    }
}
