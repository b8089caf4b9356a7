//! Issues the TLS certificates of a run, for servers that use TLS and for the proxy in front of
//! them.
//!
//! The certificate authority is created on first use and ends with the process. Its certificates
//! are valid at any time, so a skewed clock does not fail a handshake.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;

use parking_lot::Mutex;
use raftlock_client::crypto_provider;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair,
    KeyUsagePurpose, SanType,
};
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The panic message for calls that depend on no input, and fail only without a random source.
const INFALLIBLE: &str = "a certificate with fixed parameters can be created";

pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// The private key of every server certificate.
    server_key: KeyPair,
    /// The certificate of each address, cached because signing again gives different bytes.
    issued: Mutex<BTreeMap<IpAddr, String>>,
}

pub fn authority() -> &'static Authority {
    static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::new().expect(INFALLIBLE));
    &AUTHORITY
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Authority {
    fn new() -> Result<Self, rcgen::Error> {
        let mut params = named("Fencepost test authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Self {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate()?)?,
            server_key: KeyPair::generate()?,
            issued: Mutex::default(),
        })
    }

    /// The certificate that clients must trust.
    pub(crate) fn ca_pem(&self) -> String {
        self.issuer.pem()
    }

    pub(crate) fn server_key_pem(&self) -> String {
        self.server_key.serialize_pem()
    }

    pub(crate) fn server_certificate_pem(&self, address: IpAddr) -> String {
        let mut issued = self.issued.lock();
        let pem = issued.entry(address);
        pem.or_insert_with(|| self.issue(address).pem()).clone()
    }

    fn issue(&self, address: IpAddr) -> Certificate {
        let mut params = named("Fencepost test server");
        params.subject_alt_names = vec![SanType::IpAddress(address)];
        // Python 3.13 and later refuse a certificate without this extension.
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(&self.server_key, &self.issuer);
        signed.expect(INFALLIBLE)
    }

    /// Builds the TLS configuration of a server, with a certificate for this address.
    pub fn server_config(&self, address: IpAddr) -> ServerConfig {
        let key = PrivatePkcs8KeyDer::from(self.server_key.serialize_der());
        ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .expect(INFALLIBLE)
            .with_no_client_auth()
            .with_single_cert(vec![self.issue(address).der().clone()], key.into())
            .expect(INFALLIBLE)
    }

    /// Builds the TLS configuration of a client that trusts only this authority.
    pub fn client_config(&self) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone()).expect(INFALLIBLE);
        ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .expect(INFALLIBLE)
            .with_root_certificates(roots)
            .with_no_client_auth()
    }
}
