//! Connects replicas to each other over plain TCP, without encryption.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use tokio::net::{TcpListener, TcpStream};

use super::api::{Listener, Stream, Transport};
use crate::host;

/// Plain TCP.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tcp;

/// The connect timeout. It is short, because retrying is better than waiting for an unanswered SYN.
pub(super) const DIAL: Duration = Duration::from_millis(500);

#[async_trait]
impl Transport for Tcp {
    async fn dial(&self, addr: &str) -> io::Result<Box<dyn Stream>> {
        let stream = host::timeout(DIAL, TcpStream::connect(addr)).await??;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    async fn listen(&self, addr: &str) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(TcpListener::bind(addr).await?))
    }
}

#[async_trait]
impl Listener for TcpListener {
    async fn accept(&mut self) -> io::Result<Box<dyn Stream>> {
        let (stream, _) = TcpListener::accept(self).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}
