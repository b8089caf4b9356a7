//! A client's TCP connections, which are opened on first use. A connection is dropped if a response
//! does not arrive, so that a late response is never mistaken for the next one.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::locks::client::CallError;

/// A connection type that wraps a new socket.
pub(crate) trait FromSocket: Sized {
    fn from_socket(socket: TcpStream) -> Self;

    /// Returns true if the peer has not closed the connection or sent unexpected data.
    fn is_open(&self) -> bool;
}

/// See [`FromSocket::is_open`].
pub(crate) fn is_open(socket: &TcpStream) -> bool {
    let blocked = |e: std::io::Error| e.kind() == std::io::ErrorKind::WouldBlock;
    socket.try_read(&mut [0]).is_err_and(blocked)
}

/// How many idle connections to keep: one for the client's calls and one for its watchdog.
const KEPT: usize = 2;

/// Idle connections to one address.
pub(crate) struct Slot<C> {
    addr: String,
    timeout: Duration,
    idle: Mutex<Vec<C>>,
}

impl<C: FromSocket> Slot<C> {
    pub(crate) fn new(addr: String, timeout: Duration) -> Self {
        Slot {
            addr,
            timeout,
            idle: Mutex::new(Vec::new()),
        }
    }

    /// Returns an idle connection that is still open, or opens a new one, and whether it is new.
    ///
    /// # Errors
    /// Errors are definite, because nothing was sent.
    pub(crate) async fn take_or_open(&self) -> Result<(C, bool), CallError> {
        while let Some(conn) = self.idle.lock().pop() {
            if conn.is_open() {
                return Ok((conn, false));
            }
        }
        let socket = connect(&self.addr, self.timeout).await?;
        Ok((C::from_socket(socket), true))
    }

    /// Returns a connection to the pool. It must have no pending response.
    pub(crate) fn put(&self, conn: C) {
        let mut idle = self.idle.lock();
        if idle.len() < KEPT {
            idle.push(conn);
        }
    }
}

/// Opens a connection.
///
/// # Errors
/// Errors are definite, because nothing was sent.
pub(crate) async fn connect(addr: &str, within: Duration) -> Result<TcpStream, CallError> {
    let socket = match timeout(within, TcpStream::connect(addr)).await {
        Ok(Ok(socket)) => socket,
        Ok(Err(e)) => return Err(CallError::definite(format!("connect {addr}: {e}"))),
        Err(_) => return Err(CallError::definite(format!("connect {addr}: timeout"))),
    };
    socket
        .set_nodelay(true)
        .map_err(|e| CallError::definite(format!("connect {addr}: {e}")))?;
    Ok(socket)
}
