//! Pulls an image from a registry, with the user's saved login if there is one.

use std::time::Duration;

use bollard::Docker;
use bollard::auth::DockerCredentials;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::StreamExt;

use super::login;
use crate::host::images::Say;

/// How long a pull may report no progress, so that an unresponsive registry cannot block a build.
const PULL_WITHIN: Duration = Duration::from_secs(30);

/// Pulls `NAME`, `NAME:TAG`, `NAME@DIGEST` or `NAME:TAG@DIGEST`, with the saved login if there is
/// one.
pub(super) async fn pull(docker: &Docker, name: &str, say: &Say) -> Result<(), String> {
    match login::find(name).await {
        Ok(login) => download(docker, name, login, say).await,
        // A public image needs no login.
        Err(unusable) => {
            say.line(&format!("pulling without a login: {unusable}"));
            let pulled = download(docker, name, None, say).await;
            pulled.map_err(|e| format!("{e} (tried without {unusable})"))
        }
    }
}

async fn download(
    docker: &Docker,
    name: &str,
    login: Option<DockerCredentials>,
    say: &Say,
) -> Result<(), String> {
    let (repository, version) = split_reference(name);
    let options = CreateImageOptionsBuilder::default()
        .from_image(repository)
        .tag(version)
        .build();
    let mut stream = Box::pin(docker.create_image(Some(options), None, login));
    loop {
        let next = tokio::time::timeout(PULL_WITHIN, stream.next()).await;
        let progress = match next.map_err(|_| format!("silent for {PULL_WITHIN:?}"))? {
            None => return Ok(()),
            Some(progress) => progress.map_err(|e| e.to_string())?,
        };
        if let Some(status) = progress.status {
            say.line(&format!("{name}: {status}"));
        }
    }
}

/// Splits an image name into repository and digest or tag. A colon before a slash starts a port.
fn split_reference(name: &str) -> (&str, &str) {
    if let Some((tagged, digest)) = name.split_once('@') {
        return (split_reference(tagged).0, digest);
    }
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => (repository, tag),
        _ => (name, "latest"),
    }
}
