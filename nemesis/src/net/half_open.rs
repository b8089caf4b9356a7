//! Ends the TCP connections that only one endpoint still has.
//!
//! An idle endpoint does not learn that its peer has been reset. If it gets a SYN on that
//! connection, it must send an acknowledgement (RFC 5961, section 4). A peer that no longer has the
//! connection answers that with a reset, and any other peer ignores it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::sys::socket::{MsgFlags, SockaddrStorage, sendto};

use super::packet::{SYN, Segment};
use super::queue::raw_socket;
use super::sockets;
use crate::receipt::Reason;

/// Ends the half-open connections to `peers` in the calling thread's network namespace.
///
/// # Errors
/// If the connections cannot be listed, or a packet cannot be sent.
pub(crate) fn end(peers: &[IpAddr]) -> Result<(), Reason> {
    let mut connections = sockets::established()?;
    connections.retain(|(_, remote)| peers.contains(&remote.ip()));

    for (local, remote) in connections {
        let packet = Segment::bare(remote, local, SYN, 0).packet();
        let to = SockaddrStorage::from(SocketAddr::new(local.ip(), 0));
        let socket = raw_socket(local.ip())?;
        sendto(socket.as_raw_fd(), &packet, &to, MsgFlags::empty()).map_err(io::Error::from)?;
    }
    Ok(())
}
