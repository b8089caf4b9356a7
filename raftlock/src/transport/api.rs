//! Defines the traits through which a replica opens and accepts connections to other replicas, so
//! that the same Raft code runs over TCP, TLS or a simulated network.

use std::io;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};

/// A byte stream.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Dials and accepts connections between replicas.
#[async_trait]
pub(crate) trait Transport: Send + Sync + 'static {
    /// Connects to `host:port`.
    async fn dial(&self, addr: &str) -> io::Result<Box<dyn Stream>>;
    /// Listens on `host:port`.
    async fn listen(&self, addr: &str) -> io::Result<Box<dyn Listener>>;
}

/// Accepts connections.
#[async_trait]
pub(crate) trait Listener: Send {
    /// The next connection.
    async fn accept(&mut self) -> io::Result<Box<dyn Stream>>;
}
