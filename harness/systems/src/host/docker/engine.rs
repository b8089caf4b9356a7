//! Connects to the Docker engine, and turns its errors into messages.

use std::io::ErrorKind;
use std::time::Duration;

use bollard::Docker as Engine;
use bollard::errors::Error;
use bollard::models::{ImageInspect, Mount, MountType};
use bollard::query_parameters::InspectImageOptions;
use tokio::net::UnixStream;

use super::config::{Endpoint, variable};
use crate::host::error::HostError;

/// The label on everything that a run creates. Its value is the run's id.
pub const LABEL: &str = "fencepost.run";
/// The timeout of a Docker request. Committing a large image takes minutes on a busy machine.
const ANSWER_WITHIN: Duration = Duration::from_secs(600);
const CONNECT_WITHIN: Duration = Duration::from_secs(60);
const USE_LOCAL_ENGINE: &str = "select a Docker Engine that runs as root on this machine (`docker context ls`), or use --on local if the servers are installed on it";
/// Where a node's data is inside its container.
pub(crate) const DATA: &str = "/data";
/// The SELinux option for a container that uses a file which Fencepost must not relabel, such as
/// its own binary or the engine's socket. It has no effect without SELinux.
pub(crate) const NO_SELINUX_LABEL: &str = "label=disable";
/// The environment variable that allows an engine which [`supported_engine`] would refuse.
const ANY_ENGINE: &str = "FENCEPOST_ANY_ENGINE";

/// Connects to the engine that the Docker CLI would use, and negotiates the API version.
///
/// # Errors
/// If the engine does not respond.
pub async fn engine() -> Result<Engine, HostError> {
    connect(&Endpoint::selected()?).await
}

/// Connects like [`engine`], but refuses an engine whose container processes and bridge this
/// process cannot reach, because faults need both.
pub async fn supported_engine() -> Result<Engine, HostError> {
    let endpoint = Endpoint::selected()?;
    let engine = connect(&endpoint).await?;
    if variable(ANY_ENGINE).is_some() {
        return Ok(engine);
    }
    match unsupported(&engine).await {
        None => Ok(engine),
        Some((product, why)) => Err(HostError::Unavailable {
            what: "docker".into(),
            reason: format!("{endpoint} is {product}, which is not supported: {why}"),
            hint: USE_LOCAL_ENGINE.into(),
        }),
    }
}

async fn connect(endpoint: &Endpoint) -> Result<Engine, HostError> {
    let handshake = async {
        let engine = Engine::connect_with_host(&endpoint.address)?;
        let engine = engine
            .with_timeout(CONNECT_WITHIN)
            .negotiate_version()
            .await?;
        engine.ping().await?;
        Ok::<_, Error>(engine.with_timeout(ANSWER_WITHIN))
    };
    match handshake.await {
        Ok(engine) => Ok(engine),
        Err(e) => Err(diagnose(endpoint, &e).await),
    }
}

async fn diagnose(endpoint: &Endpoint, error: &Error) -> HostError {
    // bollard hides the system's error, and reports a socket in a closed folder as missing.
    let socket_error = match endpoint.address.strip_prefix("unix://") {
        Some(path) => UnixStream::connect(path).await.err(),
        None => None,
    };
    let start = "install or start Docker Engine (systemctl start docker), or use --on local if the servers are installed on this machine";
    let (reason, hint) = match (socket_error, error) {
        (Some(e), _) if e.kind() == ErrorKind::PermissionDenied => (
            format!("permission denied on {endpoint}"),
            "add --sudo to run as root",
        ),
        (Some(e), _) => (format!("no engine is listening at {endpoint}: {e}"), start),
        (None, Error::UnsupportedURISchemeError { .. }) => (
            format!("{endpoint} is not a unix:// or tcp:// address"),
            USE_LOCAL_ENGINE,
        ),
        (None, e) => (
            format!("the engine at {endpoint} does not respond: {e}"),
            start,
        ),
    };
    HostError::Unavailable {
        what: "docker".into(),
        reason,
        hint: hint.into(),
    }
}

/// If a run cannot use this engine, returns its product name (such as Podman) and the reason.
async fn unsupported(engine: &Engine) -> Option<(&'static str, &'static str)> {
    let (version, info) = tokio::join!(engine.version(), engine.info());
    let (version, info) = (version.unwrap_or_default(), info.unwrap_or_default());
    let is_snap = (info.docker_root_dir.as_ref()).is_some_and(|dir| dir.starts_with("/var/snap/"));
    let components = version.components.into_iter().flatten().map(|c| c.name);
    let names = components.chain(version.platform.map(|p| p.name));
    let names: Vec<String> = names.chain(info.operating_system).collect();
    let named = |product: &str| names.iter().any(|name| name.contains(product));
    let mut security = info.security_options.iter().flatten();
    if named("Podman") {
        Some((
            "Podman",
            "faults rely on Docker Engine's bridges and process ids",
        ))
    } else if named("Docker Desktop") {
        Some((
            "Docker Desktop",
            "faults cannot reach containers in its virtual machine",
        ))
    } else if is_snap {
        Some((
            "Docker's snap",
            "it has a private /tmp, and so cannot mount the files of a run",
        ))
    } else if security.any(|option| option == "name=rootless") {
        Some((
            "rootless Docker",
            "workers cannot join a bridge in its private network namespace",
        ))
    } else {
        None
    }
}

/// Describes an image, or fails if the engine does not have it.
pub async fn inspect_image(engine: &Engine, name: &str) -> Result<ImageInspect, Error> {
    engine
        .inspect_image(name, None::<InspectImageOptions>)
        .await
}

pub(crate) fn docker_error(what: &str, e: &Error) -> HostError {
    let reason = match e {
        Error::DockerResponseServerError { message, .. } => message.clone(),
        other => other.to_string(),
    };
    HostError::Docker {
        what: what.into(),
        reason: reason.trim().replace('\n', " "),
    }
}

/// The name prefix of a run's volumes. They are found by name, because a volume has no container or
/// label if the engine dies while creating it.
pub(crate) fn volumes_of(run_id: &str) -> String {
    format!("fencepost-{run_id}.")
}

/// Describes a mount at `target` of a new volume, which is named after the run and `whose`.
pub fn volume(run_id: &str, whose: impl std::fmt::Display, target: &str) -> Mount {
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(format!("{}{whose}", volumes_of(run_id))),
        target: Some(target.into()),
        ..Mount::default()
    }
}
