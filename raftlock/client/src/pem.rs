//! Reads TLS certificates and private keys from PEM files. An error names the file, but never
//! quotes its content, which may be secret.

use std::fmt::Display;
use std::io;
use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// An error that names the file.
pub fn bad(path: &Path, what: impl Display) -> io::Error {
    let name = path.to_string_lossy();
    // A private key that was pasted in place of its file must not reach the log.
    if name.contains("-----BEGIN") || name.contains('\n') {
        return io::Error::other("PEM text was given instead of a file name; save it in a file");
    }
    io::Error::other(format!("{name}: {what}"))
}

/// The parser's errors quote the file, so they are not passed on.
fn unreadable(path: &Path, error: pem::Error) -> io::Error {
    match error {
        pem::Error::Io(error) => bad(path, error),
        _ => bad(
            path,
            "is not valid PEM; check its line breaks and its BEGIN and END lines",
        ),
    }
}

/// Reads the certificates in a file, which must have at least one.
pub fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(path).map_err(|error| bad(path, error))?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match found {
        Ok(certs) if !certs.is_empty() => Ok(certs),
        Ok(_) => Err(bad(path, "holds no certificate")),
        Err(error) => Err(unreadable(path, error)),
    }
}

/// Reads the private key in a file.
pub fn key(path: &Path) -> io::Result<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_file(path).map_err(|error| match error {
        pem::Error::NoItemsFound => bad(path, "holds no private key in PEM"),
        other => unreadable(path, other),
    })
}

/// Builds a trust store with only the certificate authorities in a file.
pub fn authorities(path: &Path) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for cert in certificates(path)? {
        roots.add(cert).map_err(|error| bad(path, error))?;
    }
    Ok(roots)
}
