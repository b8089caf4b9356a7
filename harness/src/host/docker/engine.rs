//! The Docker engine, and words for what it answers.

use std::time::Duration;

use bollard::Docker as Engine;
use bollard::models::{Mount, MountType};

use crate::host::error::HostError;

/// The label of everything that a run creates: its id.
pub const LABEL: &str = "fencepost.run";
/// Committing an image of some hundred megabytes takes minutes on a busy machine.
const ANSWER_WITHIN: Duration = Duration::from_secs(600);
/// Where a node's data is inside its container.
pub(crate) const DATA: &str = "/data";

/// Connects to the engine that `DOCKER_HOST` or the usual socket names, and settles the API
/// version.
///
/// # Errors
/// When it does not answer.
pub async fn engine() -> Result<Engine, HostError> {
    let unavailable = |e: &bollard::errors::Error| HostError::Unavailable {
        what: "docker".into(),
        reason: format!("the engine does not answer: {e}"),
        hint: "start it (systemctl start docker), or use --on local".into(),
    };
    let engine = Engine::connect_with_defaults().map_err(|e| unavailable(&e))?;
    let engine = engine.with_timeout(ANSWER_WITHIN);
    let engine = engine
        .negotiate_version()
        .await
        .map_err(|e| unavailable(&e))?;
    engine.ping().await.map_err(|e| unavailable(&e))?;
    Ok(engine)
}

/// Words for what the engine answered.
pub(crate) fn docker_error(what: &str, e: &bollard::errors::Error) -> HostError {
    let reason = match e {
        bollard::errors::Error::DockerResponseServerError { message, .. } => message.clone(),
        other => other.to_string(),
    };
    HostError::Docker {
        what: what.into(),
        reason: reason.trim().replace('\n', " "),
    }
}

/// How the names of a run's volumes begin. An engine that dies while it makes one keeps it without
/// container or label.
pub(crate) fn volumes_of(run_id: &str) -> String {
    format!("fencepost-{run_id}.")
}

/// A new volume of a run, mounted at `target`.
pub fn volume(run_id: &str, whose: impl std::fmt::Display, target: &str) -> Mount {
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(format!("{}{whose}", volumes_of(run_id))),
        target: Some(target.into()),
        ..Mount::default()
    }
}
