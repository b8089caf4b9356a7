//! Detects a server that no client can reach, because it listens only on its loopback address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_systems::host::Unit;
use fencepost_systems::system::System;
use procfs::net::TcpState;
use procfs::process::Process;

const POLL: Duration = Duration::from_millis(500);
/// The entrypoints of some images first run a private server for a few seconds, to set it up.
const PATIENCE: Duration = Duration::from_secs(10);

/// Waits until a server has listened only on loopback for a while, and says what to do about it.
pub(crate) async fn first_unreachable(system: &dyn System, nodes: &[Arc<Unit>]) -> String {
    let mut first_seen: Vec<Option<Instant>> = vec![None; nodes.len()];
    loop {
        tokio::time::sleep(POLL).await;
        for (index, node) in nodes.iter().enumerate() {
            let port = system.port(index).filter(|_| !node.addr().is_loopback());
            let Some(address) = port.and_then(|port| only_loopback(node.pid()?, port)) else {
                first_seen[index] = None;
                continue;
            };

            if first_seen[index].get_or_insert_with(Instant::now).elapsed() > PATIENCE {
                return format!(
                    "{} ({}) listens only on {address}, which its clients cannot reach; make it listen on 0.0.0.0",
                    node.id(),
                    node.name()
                );
            }
        }
    }
}

/// An address at which the network of this process listens on `port`, if all of them are loopback.
fn only_loopback(pid: i32, port: u16) -> Option<SocketAddr> {
    let process = Process::new(pid).ok()?;
    let sockets = [process.tcp(), process.tcp6()].into_iter().flatten();
    let listening = (sockets.flatten())
        .filter(|socket| socket.state == TcpState::Listen && socket.local_address.port() == port);
    let addresses = Vec::from_iter(listening.map(|socket| socket.local_address));

    let is_loopback = |address: &SocketAddr| address.ip().to_canonical().is_loopback();
    (addresses.first().copied()).filter(|_| addresses.iter().all(is_loopback))
}
