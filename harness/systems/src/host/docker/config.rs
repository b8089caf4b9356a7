//! Reads the Docker CLI's configuration (`~/.docker`), so that Fencepost uses the same engine and
//! the same registry logins as the `docker` command.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::host::error::HostError;

const DEFAULT_ADDRESS: &str = "unix:///var/run/docker.sock";

/// The parts of `config.json` that Fencepost uses.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    current_context: String,
    pub auths: BTreeMap<String, SavedLogin>,
    /// The credential helper for registries that `cred_helpers` does not list.
    pub creds_store: String,
    pub cred_helpers: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct SavedLogin {
    /// `user:password` in base64.
    pub auth: String,
    pub identitytoken: String,
}

impl Config {
    /// The Docker CLI's configuration folder: `DOCKER_CONFIG`, or else `~/.docker`.
    pub(crate) fn dir() -> Option<PathBuf> {
        let in_home = || Some(std::env::home_dir()?.join(".docker"));
        variable("DOCKER_CONFIG")
            .map(PathBuf::from)
            .or_else(in_home)
    }

    /// Reads `config.json`. Like the Docker CLI, it treats a missing or forbidden file as empty.
    pub(crate) fn read(dir: &Path) -> Result<Self, HostError> {
        Ok(read_json(&dir.join("config.json"))?.unwrap_or_default())
    }
}

/// An engine's address, and the setting that chose it.
pub(super) struct Endpoint {
    pub address: String,
    chosen_by: Option<String>,
}

impl Endpoint {
    /// Selects the engine in the Docker CLI's order: `DOCKER_HOST`, `DOCKER_CONTEXT`, the current
    /// context, and then the default socket.
    pub(super) fn selected() -> Result<Self, HostError> {
        if let Some(address) = variable("DOCKER_HOST") {
            let chosen_by = Some("DOCKER_HOST".into());
            return Ok(Self { address, chosen_by });
        }
        let dir = Config::dir();
        let context = match (variable("DOCKER_CONTEXT"), &dir) {
            (Some(name), _) => name,
            (None, Some(dir)) => Config::read(dir)?.current_context,
            (None, None) => String::new(),
        };
        if context.is_empty() || context == "default" {
            return Ok(Self {
                address: DEFAULT_ADDRESS.into(),
                chosen_by: None,
            });
        }
        Ok(Self {
            address: context_address(&dir.unwrap_or_default(), &context)?,
            chosen_by: Some(format!("context {context:?}")),
        })
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.chosen_by {
            Some(setting) => write!(f, "{} (from {setting})", self.address),
            None => f.write_str(&self.address),
        }
    }
}

/// Reads a Docker context's engine address from the folder named by the SHA-256 of `name`.
fn context_address(dir: &Path, name: &str) -> Result<String, HostError> {
    let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    let folder: String = digest.as_ref().iter().map(|b| format!("{b:02x}")).collect();
    let path = dir.join("contexts/meta").join(folder).join("meta.json");
    let meta: serde_json::Value = read_json(&path)?.unwrap_or_default();
    let address = meta["Endpoints"]["docker"]["Host"].as_str();
    address
        .map(Into::into)
        .ok_or_else(|| HostError::Unavailable {
            what: "docker".into(),
            reason: format!("context {name:?} is not defined in {}", dir.display()),
            hint: "choose one from `docker context ls`, or set DOCKER_CONTEXT=default".into(),
        })
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, HostError> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    let text = match std::fs::read(path) {
        Err(e) if matches!(e.kind(), NotFound | NotADirectory | PermissionDenied) => {
            return Ok(None);
        }
        other => other.map_err(HostError::io(path.display()))?,
    };
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    // serde's own message may quote a value, and values here are secrets.
    serde_json::from_slice(&text).map_err(|e| HostError::Unavailable {
        what: "docker".into(),
        reason: format!(
            "{} is invalid at line {}, column {}",
            path.display(),
            e.line(),
            e.column()
        ),
        hint: "fix the file, or set DOCKER_CONFIG to another folder".into(),
    })
}

/// Reads an environment variable. An empty value counts as unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
