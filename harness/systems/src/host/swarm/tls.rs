//! Secures the connections between the controller and the agents of a swarm with mutual TLS. One
//! certificate is generated for each run. Both ends present it, and trust no other.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use fencepost_nemesis::far::{Dial, Stream, Wire};
use raftlock_client::crypto_provider;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::call::SILENCE;
use crate::host::HostError;

const NAME: &str = "agent.fencepost.invalid";

/// Generates a certificate and its key, in PEM format. It is valid whatever a machine's clock says.
pub(crate) fn secret() -> Result<String, HostError> {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).map_err(unusable)?;
    Ok(format!(
        "{}{}",
        made.cert.pem(),
        made.signing_key.serialize_pem()
    ))
}

fn unusable(e: impl Into<Box<dyn Error + Send + Sync>>) -> HostError {
    HostError::io("the run's certificate")(io::Error::other(e))
}

pub(crate) struct Tls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    /// Builds the TLS settings from the output of [`secret`].
    pub(crate) fn new(pem: &[u8]) -> Result<Self, HostError> {
        Self::showing(pem, pem).map_err(unusable)
    }

    fn showing(own: &[u8], trusted: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let chain = vec![CertificateDer::from_pem_slice(own)?];
        let key = PrivateKeyDer::from_pem_slice(own)?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(trusted)?)?;
        let (roots, provider) = (Arc::new(roots), crypto_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(clients.build()?)
            .with_single_cert(chain.clone(), key.clone_key())?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        Ok(Self {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        })
    }

    pub(crate) async fn accept(&self, tcp: TcpStream) -> io::Result<Wire> {
        tcp.set_nodelay(true)?;
        let stream = timeout(SILENCE, self.acceptor.accept(tcp)).await??;
        Ok(Wire::new(Box::new(stream)))
    }
}

#[async_trait]
impl Dial for Tls {
    async fn dial(&self, to: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(NAME).map_err(io::Error::other)?;
        let tcp = timeout(SILENCE, TcpStream::connect(to)).await??;
        tcp.set_nodelay(true)?;
        Ok(Box::new(
            timeout(SILENCE, self.connector.connect(name, tcp)).await??,
        ))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    async fn meet(client: &Tls, server: &Tls) -> bool {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let accept = async { server.accept(listener.accept().await?.0).await };
        let (dialed, accepted) = tokio::join!(client.dial(listener.local_addr().unwrap()), accept);
        dialed.is_ok() && accepted.is_ok()
    }

    #[tokio::test]
    async fn another_runs_certificate_is_refused_by_either_end() {
        let (ours, theirs) = (secret().unwrap(), secret().unwrap());
        let run = Tls::new(ours.as_bytes()).unwrap();
        let stranger = Tls::showing(theirs.as_bytes(), ours.as_bytes()).unwrap();
        assert!(meet(&run, &run).await);
        assert!(!meet(&stranger, &run).await);
        assert!(!meet(&run, &stranger).await);
    }
}
