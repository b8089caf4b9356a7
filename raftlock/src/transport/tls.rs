//! TLS with rustls and ring: server-side TLS for clients, and mutual TLS between replicas.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use raftlock_client::pem::{self, bad};
use rustls::pki_types::ServerName;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::api::{Listener, Stream, Transport};
use super::strangers::{Stranger, Strangers};
use super::tcp::DIAL;
use crate::config::{ClientTls, PeerTls};
use crate::host::{self, sleep, timeout};

/// The TLS handshake timeout.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// How long before the same failed handshake is logged again, and how many are logged in that time.
const TOLD_AGAIN: Duration = Duration::from_secs(60);
const MOST_TOLD: usize = 64;
/// The maximum number of concurrent handshakes.
const HANDSHAKES: usize = 256;

/// A value that can be replaced while in use. Existing connections keep the value that they started
/// with.
pub(crate) struct Live<T>(Arc<RwLock<T>>);

impl<T> Clone for Live<T> {
    fn clone(&self) -> Self {
        Live(Arc::clone(&self.0))
    }
}

impl<T: Clone> Live<T> {
    pub(crate) fn new(value: T) -> Self {
        Live(Arc::new(RwLock::new(value)))
    }

    /// Returns a clone of the current value.
    pub(crate) fn get(&self) -> T {
        self.0.read().clone()
    }

    /// Replaces the value.
    pub(crate) fn set(&self, value: T) {
        *self.0.write() = value;
    }
}

/// Builds the TLS acceptor for clients. They authenticate with access tokens, not certificates.
pub(crate) fn acceptor(files: &ClientTls) -> io::Result<TlsAcceptor> {
    let config = ServerConfig::builder_with_provider(raftlock_client::crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_single_cert(pem::certificates(&files.cert)?, pem::key(&files.key)?)
        .map_err(|error| bad(&files.cert, error))?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// TLS between replicas. Each side presents a certificate from the peers' CA. The accepting side's
/// certificate must also match the host that was dialled.
#[derive(Clone)]
pub(crate) struct MutualTls {
    ends: Live<(TlsAcceptor, TlsConnector)>,
}

impl MutualTls {
    /// Reads the certificates.
    pub(crate) fn open(files: &PeerTls) -> io::Result<Self> {
        let ends = Live::new(Self::ends(files)?);
        Ok(MutualTls { ends })
    }

    /// Reloads the certificates for later incoming and outgoing connections. If they cannot be
    /// read, nothing changes.
    pub(crate) fn reload(&self, files: &PeerTls) -> io::Result<()> {
        self.ends.set(Self::ends(files)?);
        Ok(())
    }

    fn ends(files: &PeerTls) -> io::Result<(TlsAcceptor, TlsConnector)> {
        let roots = Arc::new(pem::authorities(&files.ca)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(
            Arc::clone(&roots),
            raftlock_client::crypto_provider(),
        )
        .build()
        .map_err(|error| bad(&files.ca, error))?;
        let server = ServerConfig::builder_with_provider(raftlock_client::crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(pem::certificates(&files.cert)?, pem::key(&files.key)?)
            .map_err(|error| bad(&files.cert, error))?;
        let client = ClientConfig::builder_with_provider(raftlock_client::crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(roots)
            .with_client_auth_cert(pem::certificates(&files.cert)?, pem::key(&files.key)?)
            .map_err(|error| bad(&files.cert, error))?;
        Ok((
            TlsAcceptor::from(Arc::new(server)),
            TlsConnector::from(Arc::new(client)),
        ))
    }
}

#[async_trait]
impl Transport for MutualTls {
    async fn dial(&self, addr: &str) -> io::Result<Box<dyn Stream>> {
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let stream = timeout(DIAL, TcpStream::connect(addr)).await??;
        stream.set_nodelay(true)?;
        let stream = timeout(HANDSHAKE, self.ends.get().1.connect(name, stream)).await??;
        Ok(Box::new(stream))
    }

    async fn listen(&self, addr: &str) -> io::Result<Box<dyn Listener>> {
        let ends = self.ends.clone();
        let listener = TcpListener::bind(addr).await?;
        let failed = failed_peers();
        let listener = TlsListener::telling(listener, move || ends.get().0, failed)?;
        Ok(Box::new(listener))
    }
}

/// Yields connections that have completed their handshake. A slow handshake does not block the
/// others.
pub(crate) struct TlsListener {
    addr: SocketAddr,
    ready: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
}

impl TlsListener {
    /// Accepts on `listener` until this is dropped. It calls `acceptor` for each connection.
    pub(crate) fn new(
        listener: TcpListener,
        acceptor: impl Fn() -> TlsAcceptor + Send + 'static,
    ) -> io::Result<Self> {
        let failed = Arc::new(|from: SocketAddr, error: &io::Error| {
            tracing::debug!(%from, %error, "a TLS handshake failed");
        });
        Self::telling(listener, acceptor, failed)
    }

    fn telling(
        listener: TcpListener,
        acceptor: impl Fn() -> TlsAcceptor + Send + 'static,
        failed: Failed,
    ) -> io::Result<Self> {
        let addr = listener.local_addr()?;
        // A connection that is waiting to be received from this channel still counts as a
        // handshake.
        let (tx, ready) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut handshakes = Strangers::new(HANDSHAKES);
            loop {
                let accepted = tokio::select! {
                    accepted = listener.accept() => accepted,
                    () = tx.closed() => return,
                };
                let (stream, from) = match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        tracing::warn!(%error, %addr, "cannot accept");
                        sleep(Duration::from_millis(100)).await;
                        continue;
                    }
                };
                let (acceptor, tx, failed) = (acceptor(), tx.clone(), Arc::clone(&failed));
                let start = |stranger| {
                    let shaken = handshake((stream, from), acceptor, failed, tx, stranger);
                    tokio::spawn(shaken).abort_handle()
                };
                handshakes.enter(start).await;
            }
        });
        Ok(TlsListener { addr, ready })
    }
}

/// A callback that logs a failed handshake.
type Failed = Arc<dyn Fn(SocketAddr, &io::Error) + Send + Sync>;

/// Logs each address and reason once a minute, because peers retry sixteen times a second.
fn failed_peers() -> Failed {
    let told: Mutex<HashMap<(IpAddr, String), Instant>> = Mutex::default();
    Arc::new(move |from, error| {
        let (now, of) = (host::now(), (from.ip(), error.to_string()));
        let mut told = told.lock();
        told.retain(|_, at| now.saturating_duration_since(*at) < TOLD_AGAIN);
        if told.len() < MOST_TOLD && !told.contains_key(&of) {
            tracing::warn!(%from, %error, "refused a peer's TLS connection (logged once a minute); check that its [peer_tls] certificate is valid and signed by this cluster's authority");
            told.insert(of, now);
        }
    })
}

async fn handshake(
    (stream, from): (TcpStream, SocketAddr),
    acceptor: TlsAcceptor,
    failed: Failed,
    done: mpsc::Sender<(TlsStream<TcpStream>, SocketAddr)>,
    _until_done: Stranger,
) {
    let _ = stream.set_nodelay(true);
    match timeout(HANDSHAKE, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => drop(done.send((stream, from)).await),
        Ok(Err(error)) => failed(from, &error),
        Err(_) => tracing::debug!(%from, "a TLS handshake took too long"),
    }
}

#[async_trait]
impl Listener for TlsListener {
    async fn accept(&mut self) -> io::Result<Box<dyn Stream>> {
        let (stream, _) = self
            .ready
            .recv()
            .await
            .ok_or_else(|| io::Error::other("the listener ended"))?;
        Ok(Box::new(stream))
    }
}

impl axum::serve::Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.ready.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}
