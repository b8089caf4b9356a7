//! Builds the Docker image of a lock service by installing its packages on a minimal Debian. The
//! tag is a hash of the image's recipe (`host/images/recipe.rs`), so a changed recipe is built
//! again. This module also builds the image of the swarm's agents, and pulls images that the user
//! names.

use std::collections::HashMap;

use bollard::Docker;
use bollard::container::LogOutput;
use bollard::models::{ContainerConfig, ContainerCreateBody, HostConfig, ImageInspect};
use bollard::query_parameters::{
    CommitContainerOptionsBuilder, CreateContainerOptionsBuilder, ListContainersOptionsBuilder,
    LogsOptionsBuilder, RemoveContainerOptionsBuilder, StartContainerOptions, WaitContainerOptions,
};
use futures_util::StreamExt;

use self::pull::pull;
use super::engine::{NO_SELINUX_LABEL, docker_error};
use crate::host::HostError;
use crate::host::docker::inspect_image;
use crate::host::images::{AGENT, Image, OURSELVES, Recipe, SCRIPT, Say, fnv};

mod base;
mod login;
mod pull;

/// The name prefix of build containers, followed by the builder's pid. A label cannot be used,
/// because the image and all of its containers would inherit it.
const BUILD_NAME: &str = "fencepost-build-";
const PACKAGES_LABEL: &str = "fencepost.packages";
const BASE_LABEL: &str = "fencepost.base";
const MARK: &str = "fencepost-version: ";

/// Returns the recipe's image, building it if necessary.
///
/// # Errors
/// If no base image can be pulled or built (which needs root), no Debian mirror is reachable, or a
/// package fails to install.
pub async fn ensure(docker: &Docker, recipe: &Recipe<'_>, say: &Say) -> Result<Image, HostError> {
    let tag = recipe.tag();
    if let Ok(found) = inspect_image(docker, &tag).await {
        return Ok(describe(&tag, found));
    }
    say.line(&format!("building the image of {} (once)", recipe.name));
    let base = base::ensure(docker, recipe.base, say).await?;
    let mut cmd: Vec<String> = ["sh", "-ec", SCRIPT, "build"].map(Into::into).into();
    cmd.extend(recipe.packages.iter().map(ToString::to_string));
    let body = ContainerCreateBody {
        cmd: Some(cmd),
        env: Some(proxy_env()),
        ..ContainerCreateBody::default()
    };
    build(docker, recipe.name, body, &base, &tag, say).await?;
    let made = inspect_image(docker, &tag).await;
    made.map(|i| describe(&tag, i))
        .map_err(|e| docker_error(&tag, &e))
}

/// Returns the image for a swarm's agents, building it if necessary. It contains this binary, and
/// is tagged with the binary's hash.
///
/// # Errors
/// The same as for [`ensure`].
pub async fn agent(docker: &Docker, say: &Say) -> Result<Image, HostError> {
    let own =
        std::env::current_exe().map_err(HostError::io("finding the path of this executable"))?;
    let bytes = std::fs::read(&own).map_err(HostError::io(own.display()))?;
    let hash = fnv(ring::digest::digest(&ring::digest::SHA256, &bytes).as_ref());
    // A swarm tries to pull an image before starting it. This one runs with privileges, so its name
    // must not resolve to a public registry.
    let tag = format!("localhost/fencepost-agent:{hash:016x}");
    if inspect_image(docker, &tag).await.is_err() {
        let base = ensure(docker, &AGENT, say).await?.name;
        let body = ContainerCreateBody {
            cmd: Some(["cp", "/.fencepost", OURSELVES].map(Into::into).into()),
            host_config: Some(HostConfig {
                binds: Some(vec![format!("{}:/.fencepost:ro", own.display())]),
                security_opt: Some(vec![NO_SELINUX_LABEL.into()]),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        build(docker, AGENT.name, body, &base, &tag, say).await?;
    }
    named(docker, &tag, say).await
}

/// Returns a third-party image, pulling it if necessary.
///
/// # Errors
/// If the image is not present and cannot be pulled.
pub async fn named(docker: &Docker, name: &str, say: &Say) -> Result<Image, HostError> {
    if inspect_image(docker, name).await.is_err() {
        pull(docker, name, say)
            .await
            .map_err(|reason| HostError::Unavailable {
                what: format!("image {name}"),
                reason: format!("not found locally, and the pull failed: {reason}"),
                hint: "check its name, run `docker login` if it is private, or leave out --image to use one built from Debian packages".into(),
            })?;
    }
    let found = inspect_image(docker, name).await;
    found
        .map(|i| describe(name, i))
        .map_err(|e| docker_error(name, &e))
}

fn describe(name: &str, found: ImageInspect) -> Image {
    let labels = found.config.and_then(|c| c.labels).unwrap_or_default();
    let label = |key: &str| labels.get(key).cloned().unwrap_or_default();
    let packages = label(PACKAGES_LABEL);
    // Prefer the digest, with which the same image can be pulled again.
    let digests = found.repo_digests.unwrap_or_default();
    let pinned = name.split_once('@').map_or("", |(_, digest)| digest);
    let digest = digests.into_iter().find(|known| known.ends_with(pinned));
    Image {
        name: name.into(),
        id: digest.or(found.id).unwrap_or_default(),
        base: label(BASE_LABEL),
        packages: packages
            .split(", ")
            .filter(|p| !p.is_empty())
            .map(Into::into)
            .collect(),
    }
}

async fn build(
    docker: &Docker,
    name: &str,
    mut body: ContainerCreateBody,
    base: &str,
    tag: &str,
    say: &Say,
) -> Result<(), HostError> {
    body.image = Some(base.into());
    let own = format!("{BUILD_NAME}{}-{name}", std::process::id());
    let options = CreateContainerOptionsBuilder::default().name(&own).build();
    let made = docker.create_container(Some(options), body).await;
    let id = made
        .map_err(|e| docker_error("container for a build", &e))?
        .id;
    let result = run_and_commit(docker, &id, base, tag, say).await;
    remove(docker, &id).await;
    result
}

async fn run_and_commit(
    docker: &Docker,
    id: &str,
    base: &str,
    tag: &str,
    say: &Say,
) -> Result<(), HostError> {
    let fail = |e: bollard::errors::Error| docker_error(tag, &e);
    docker
        .start_container(id, None::<StartContainerOptions>)
        .await
        .map_err(fail)?;
    let mut packages = Vec::new();
    let mut last = String::new();
    let follow = LogsOptionsBuilder::default()
        .follow(true)
        .stdout(true)
        .stderr(true)
        .build();
    let mut logs = Box::pin(docker.logs(id, Some(follow)));
    while let Some(Ok(output)) = logs.next().await {
        for line in text(&output)
            .lines()
            .filter(|l| !l.trim().is_empty() && !l.starts_with("(Reading"))
        {
            match line.strip_prefix(MARK) {
                Some(package) => packages.push(package.to_string()),
                None => say.line(line),
            }
            last = line.into();
        }
    }
    let mut wait = Box::pin(docker.wait_container(id, None::<WaitContainerOptions>));
    if let Some(Err(e)) = wait.next().await {
        return Err(HostError::Docker {
            what: format!("building {tag}"),
            reason: format!("{e}: {last}"),
        });
    }
    let (repo, version) = tag.split_once(':').unwrap_or((tag, "latest"));
    let options = CommitContainerOptionsBuilder::default()
        .container(id)
        .repo(repo)
        .tag(version)
        .build();
    let config = ContainerConfig {
        labels: Some(HashMap::from([
            (PACKAGES_LABEL.to_string(), packages.join(", ")),
            (BASE_LABEL.to_string(), base.to_string()),
        ])),
        cmd: Some(vec!["sh".into()]),
        ..ContainerConfig::default()
    };
    docker
        .commit_container(options, config)
        .await
        .map(|_| ())
        .map_err(fail)
}

fn text(output: &LogOutput) -> String {
    String::from_utf8_lossy(output.as_ref()).into_owned()
}

/// Passes this machine's proxy settings to the build container, so that it can reach the mirror.
fn proxy_env() -> Vec<String> {
    ["http_proxy", "https_proxy", "no_proxy"]
        .iter()
        .filter_map(|k| Some(format!("{k}={}", std::env::var(k).ok()?)))
        .collect()
}

async fn remove(docker: &Docker, id: &str) {
    let options = RemoveContainerOptionsBuilder::default()
        .force(true)
        .v(true)
        .build();
    if let Err(e) = docker.remove_container(id, Some(options)).await {
        tracing::warn!("cannot remove build container {id}: {e}");
    }
}

/// Removes the containers of builds whose process is gone, and returns their number.
pub(crate) async fn remove_leftovers(docker: &Docker) -> usize {
    let filters = HashMap::from([("name", vec![BUILD_NAME])]);
    let options = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(&filters)
        .build();
    let mut removed = 0;
    for c in docker
        .list_containers(Some(options))
        .await
        .unwrap_or_default()
    {
        let owner = c.names.unwrap_or_default().iter().find_map(|n| maker(n));
        if let (Some(id), Some(pid)) = (c.id, owner)
            && !crate::host::proc::alive(pid)
        {
            remove(docker, &id).await;
            removed += 1;
        }
    }
    removed
}

/// Extracts the builder's pid from the name of a build container.
fn maker(name: &str) -> Option<i32> {
    let rest = name.trim_start_matches('/').strip_prefix(BUILD_NAME)?;
    rest.split('-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_is_known_by_its_name_alone() {
        assert_eq!(maker("/fencepost-build-4711-redis"), Some(4711));
        assert_eq!(maker("/fencepost-ab12-redis-0"), None);
        assert_eq!(maker("/my-fencepost-build-4711"), None);
        assert_eq!(maker("/fencepost-build-mine"), None);
    }
}
