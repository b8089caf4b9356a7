//! A node's TOML configuration file. Command-line flags override it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::Namespace;

/// The certificate files for client connections.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientTls {
    /// Certificate chain, PEM.
    pub cert: PathBuf,
    /// Its private key, PEM.
    pub key: PathBuf,
}

/// The certificate files with which replicas authenticate each other.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerTls {
    /// This replica's certificate chain in PEM format. It must name the host of its peer address.
    pub cert: PathBuf,
    /// Its private key, PEM.
    pub key: PathBuf,
    /// The authority that signed all replicas' certificates and nothing else, PEM.
    pub ca: PathBuf,
}

/// The contents of the configuration file. Each key means the same as the flag with that name.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConfigFile {
    #[serde(deserialize_with = "resolved")]
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) data: Option<PathBuf>,
    pub(crate) id: Option<u64>,
    pub(crate) peers: BTreeMap<String, String>,
    pub(crate) join: bool,
    pub(crate) cluster: Option<String>,
    pub(crate) client_url: Option<String>,
    pub(crate) heartbeat_ms: Option<u64>,
    pub(crate) snapshot_kb: Option<u32>,
    pub(crate) groups: Option<u32>,
    pub(crate) min_ttl_ms: Option<u64>,
    pub(crate) max_ttl_ms: Option<u64>,
    pub(crate) default_ttl_ms: Option<u64>,
    pub(crate) lock_delay_ms: Option<u64>,
    pub(crate) max_waiters: Option<u32>,
    pub(crate) max_sessions: Option<u32>,
    pub(crate) slow_reader_ms: Option<u64>,
    pub(crate) max_connections: Option<u32>,
    pub(crate) request_timeout_ms: Option<u64>,
    pub(crate) trust_network: bool,
    pub(crate) admin_tokens: Vec<String>,
    pub(crate) admin_token_files: Vec<PathBuf>,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) peer_tls: Option<PeerTls>,
    pub(crate) namespaces: BTreeMap<String, Namespace>,
}

/// Resolves an address to listen on, which may use a host name or an IP address.
pub fn resolve(text: &str) -> Result<SocketAddr, String> {
    if let Ok(addr) = text.parse() {
        return Ok(addr);
    }
    let port = text.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if !matches!(port, Some(Ok(_))) {
        return Err("the address has no port; write HOST:PORT".to_owned());
    }
    let all = text.to_socket_addrs();
    let all: Vec<SocketAddr> = all
        .map_err(|error| format!("the host is not known: {error}"))?
        .collect();
    let four = all.iter().find(|addr| addr.is_ipv4());
    four.or(all.first())
        .copied()
        .ok_or_else(|| "the host has no address".to_owned())
}

fn resolved<'de, D: Deserializer<'de>>(from: D) -> Result<Option<SocketAddr>, D::Error> {
    let text = String::deserialize(from)?;
    let addr = resolve(&text);
    addr.map(Some)
        .map_err(|why| D::Error::custom(format!("listen {text:?}: {why}")))
}

impl ConfigFile {
    /// Reads the configuration file and the token files that it names.
    pub fn read(path: &Path) -> Result<Self, String> {
        let place = path.display();
        let text = read_text(path).map_err(|error| format!("{place}: {error}"))?;
        let mut file: ConfigFile = toml::from_str(&text)
            .map_err(|error| format!("{place}{}", in_one_line(&text, &error)))?;
        let tokens = tokens_in(&file.admin_token_files, "admin_token_files")?;
        file.admin_tokens.extend(tokens);
        for (name, namespace) in &mut file.namespaces {
            let key = format!("namespaces.{name}.token_files");
            let tokens = tokens_in(&namespace.token_files, &key)?;
            namespace.tokens.extend(tokens);
        }
        Ok(file)
    }
}

/// Reads a configuration or token file of at most 4 MiB.
fn read_text(path: &Path) -> io::Result<String> {
    const LIMIT: usize = 4 << 20;
    let mut bytes = Vec::new();
    File::open(path)?
        .take(LIMIT as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > LIMIT {
        return Err(io::Error::other(
            "it is larger than the limit of 4 MiB; is it the right file?",
        ));
    }
    String::from_utf8(bytes).map_err(|_| io::Error::other("it is not UTF-8 text"))
}

/// Formats a TOML error as its line, column and message.
fn in_one_line(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start));
    let at = before.map_or_else(String::new, |before| {
        let (line, start) = (before.matches('\n').count() + 1, before.rfind('\n'));
        let column = before[start.map_or(0, |at| at + 1)..].chars().count() + 1;
        format!(":{line}:{column}")
    });
    format!("{at}: {}", without_values(error.message()))
}

/// A serde message without the text that it quotes from the file, which may be a misplaced secret.
/// An unknown key is kept if it looks like a misspelt one.
fn without_values(message: &str) -> String {
    let quoting = [
        "invalid type",
        "invalid value",
        "unknown variant",
        "unknown field",
    ];
    if !quoting.iter().any(|start| message.starts_with(start)) {
        return message.to_owned();
    }
    let (found, expected) = message.split_at(message.rfind(", expected ").unwrap_or(message.len()));
    let (kind, quoted) = found.split_once(['"', '`']).unwrap_or((found, ""));
    let is_key = quoted
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'_' | b'`'));
    if kind.starts_with("unknown field") && is_key {
        return message.to_owned();
    }
    format!("{}{expected}", kind.trim_end())
}

/// Reads the token files that `key` lists.
fn tokens_in(files: &[PathBuf], key: &str) -> Result<Vec<String>, String> {
    let one = |(number, path): (usize, &PathBuf)| match read_text(path) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) if is_surely_a_path(path) => {
            Err(format!("token file {}: {error}", path.display()))
        }
        // The entry may be a token that was written in place of its file.
        Err(error) => Err(format!("token file number {number} of {key}: {error}")),
    };
    (1..).zip(files).map(one).collect()
}

/// Whether it exists, or lies in an existing directory other than the root.
fn is_surely_a_path(path: &Path) -> bool {
    let is_inner_dir = |dir: &Path| dir.parent().is_some() && dir.is_dir();
    path.exists() || path.parent().is_some_and(is_inner_dir)
}
