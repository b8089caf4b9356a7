//! Tests whether one server of a system file is ready for clients. If the server has a port, it
//! must accept a TCP connection. The file can also require an HTTP response, a successful command,
//! and a text in the server's log. Every test that applies must pass.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::command::{Command, Place};
use super::fill::Known;
use crate::host::{Host, Running, log_pipe};

/// The timeout of one readiness probe.
pub(super) const ASK: Duration = Duration::from_secs(2);

const AT_ONCE: Duration = Duration::from_millis(200);

/// Whether the connection closes immediately. The relay to a remote server accepts every
/// connection, and closes it if the server is not listening.
async fn ends_at_once(mut stream: TcpStream) -> bool {
    match timeout(AT_ONCE, stream.read(&mut [0])).await {
        Ok(read) => read.map_or(true, |bytes| bytes == 0),
        Err(_) => false,
    }
}

/// Checks that a node accepts a connection, if it has a port.
pub(super) async fn listens(
    system: &Known,
    host: &Arc<dyn Host>,
    node: usize,
) -> Result<(), String> {
    let addr = system
        .port(node)
        .map(|port| SocketAddr::from((host.site().node_addr(node), port)));
    if let Some(addr) = addr {
        let connected = timeout(ASK, TcpStream::connect(addr)).await;
        let connected = connected.map_err(|_| format!("{addr} does not respond"))?;
        let stream = connected.map_err(|e| format!("{addr}: {e}"))?;
        if matches!(system.definition.running(), Some(Running::Endpoints(_)))
            && ends_at_once(stream).await
        {
            return Err(format!("{addr}: nothing is listening"));
        }
    }
    Ok(())
}

/// Runs all readiness tests of a node.
pub(super) async fn serves(
    system: &Known,
    host: &Arc<dyn Host>,
    node: usize,
) -> Result<(), String> {
    let d = &system.definition;
    let ready = d.ready_check(node);
    let filler = system.filler(host.site(), node);
    listens(system, host, node).await?;
    let command = |on, run, says| Command {
        run,
        on,
        says,
        within: ASK,
    };
    if let Some(target) = ready.http.clone() {
        let token = ready.token.clone().unwrap_or_default();
        let says = ready.says.clone().filter(|_| ready.run.is_empty());
        let words = vec!["GET".into(), target, String::new(), token];
        let request = command(Place::Http, words, says);
        filler.run(host, "ready.http", &request).await?;
    }
    if !ready.run.is_empty() {
        let command = command(ready.on, ready.run.clone(), ready.says.clone());
        filler.run(host, "ready.run", &command).await?;
    }
    if let Some(text) = &ready.log {
        let path = host.logs().join(format!("node-{node}.log"));
        if !log_pipe::contains(&path, text).map_err(|e| format!("{}: {e}", path.display()))? {
            return Err(format!("its log does not contain {text:?} yet"));
        }
    }
    host.check_health(node).await
}
