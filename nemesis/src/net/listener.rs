//! Verifies that a kill or a pause has reached the process that listens on a server's port.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use procfs::net::TcpState;
use procfs::process::{FDTarget, Process};

use super::ns::NetNs;
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

/// The timeout of a connection from a server's own namespace, which a firewall rule may drop.
const CONNECT: Duration = Duration::from_millis(50);
/// The kernel may close a socket shortly after its process has exited.
const CLOSING: Duration = Duration::from_secs(1);

fn service_address(p: &Proc) -> Option<SocketAddr> {
    let is_server = matches!(p.id, ProcId::Node(_));
    is_server.then_some(SocketAddr::new(p.addr?, p.port?))
}

fn escaped(p: &Proc, addr: SocketAddr) -> Reason {
    Reason(format!(
        "port {} of {} is served by a process that the fault did not reach; start the server in the foreground",
        addr.port(),
        p.id
    ))
}

/// Fails if the port of a killed server still accepts connections.
pub(crate) async fn is_gone(p: &Proc) -> Result<(), Reason> {
    // The namespace of a user's container ends with it.
    let (Some(addr), Ok(namespace)) = (service_address(p), NetNs::of(p)) else {
        return Ok(());
    };
    let deadline = Instant::now() + CLOSING;
    let accepts = move || Ok(TcpStream::connect_timeout(&addr, CONNECT).is_ok());
    while namespace.enter(accepts).await.unwrap_or(false) {
        if Instant::now() > deadline {
            return Err(escaped(p, addr));
        }
        tokio::time::sleep(CONNECT).await;
    }
    Ok(())
}

/// Fails if a server's port belongs to a process that is not one of its own. A connection would
/// show nothing, because the kernel accepts it for a paused process too.
pub(crate) fn is_owned(p: &Proc) -> Result<(), Reason> {
    let (Some(addr), Ok(root)) = (service_address(p), Process::new(p.root)) else {
        return Ok(());
    };
    let sockets = [root.tcp(), root.tcp6()].into_iter().flatten().flatten();
    let mut listeners = BTreeSet::new();
    for socket in sockets.filter(|socket| socket.state == TcpState::Listen) {
        let (ip, port) = (socket.local_address.ip(), socket.local_address.port());
        if port == addr.port() && (ip.is_unspecified() || ip.to_canonical() == addr.ip()) {
            listeners.insert(socket.inode);
        }
    }

    for pid in p.pids()? {
        // The descriptors of another user's process may be hidden.
        let Ok(descriptors) = Process::new(pid).and_then(|process| process.fd()) else {
            return Ok(());
        };
        for descriptor in descriptors {
            match descriptor.map(|descriptor| descriptor.target) {
                Ok(FDTarget::Socket(inode)) if listeners.contains(&inode) => return Ok(()),
                Ok(_) => {}
                Err(_) => return Ok(()),
            }
        }
    }
    if listeners.is_empty() {
        return Ok(());
    }
    Err(escaped(p, addr))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::TcpListener;

    use super::*;
    use crate::process::Members;
    use crate::testing::Started;

    #[test]
    fn a_port_of_another_process_is_noticed() {
        let other = Started::shell("sleep 600");
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let mut server = other.proc(ProcId::Node(0));
        (server.addr, server.port) = (Some(addr.ip()), Some(addr.port()));
        assert!(is_owned(&server).unwrap_err().0.contains("did not reach"));

        (server.root, server.members) = (std::process::id().cast_signed(), Members::Tree);
        is_owned(&server).unwrap();
    }
}
