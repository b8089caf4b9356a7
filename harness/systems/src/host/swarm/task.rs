//! Starts the agent on one machine of a swarm, and removes the run's resources from that machine
//! when the agent exits.
//!
//! This code runs as a task of a swarm service. Such a task cannot see the machine's process ids,
//! which faults need, so it starts the agent in a separate container that can.

use std::net::Ipv4Addr;

use bollard::Docker;
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{
    AttachContainerOptionsBuilder, CreateContainerOptionsBuilder, KillContainerOptions,
    StartContainerOptions,
};
use futures_util::StreamExt;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::signal::unix::{SignalKind, signal};

use super::call::{Brief, agent_addr};
use super::clear;
use super::service::{SECRET, SOCKET, from_json};
use crate::host::HostError;
use crate::host::docker::{self, LABEL, docker_error};

/// The mount point of the volume that holds everything the agent writes.
pub(super) const SCRATCH: &str = "/scratch";

/// Runs the agent for a run whose subnet starts at `base`, and cleans up after it.
///
/// # Errors
/// If the agent does not start, or the cleanup fails.
pub async fn keep(brief: &Brief, base: Ipv4Addr) -> Result<(), HostError> {
    let mut removed = signal(SignalKind::terminate()).map_err(HostError::io("SIGTERM"))?;
    let engine = docker::engine().await?;
    let ran = tokio::select! {
        ran = run(&engine, brief, base) => ran,
        _ = removed.recv() => Ok(()),
    };
    remove(&engine, brief).await.and(ran)
}

/// Removes everything that a run has on this engine, including its controller's interface.
///
/// # Errors
/// If a Docker request fails.
pub async fn sweep(brief: &Brief) -> Result<(), HostError> {
    let engine = docker::engine().await?;
    remove(&engine, brief).await?;
    clear::unplug(&engine, brief).await
}

async fn remove(engine: &Docker, brief: &Brief) -> Result<(), HostError> {
    // Kill the agent first. Otherwise it would report the removed servers as unexpected exits.
    let _ = engine
        .kill_container(&brief.agent(), None::<KillContainerOptions>)
        .await;
    docker::remove_settled(engine, &brief.run_id)
        .await
        .map(drop)
}

async fn run(engine: &Docker, brief: &Brief, base: Ipv4Addr) -> Result<(), HostError> {
    let name = brief.agent();
    let failed = |e: bollard::errors::Error| docker_error(&name, &e);
    let own = engine
        .info()
        .await
        .map_err(failed)?
        .swarm
        .and_then(|s| s.node_id);
    let Some(index) = brief.engines.iter().position(|id| Some(id) == own.as_ref()) else {
        // This engine joined the swarm after the run began.
        return Ok(());
    };
    let addr = json!({ "IPAMConfig": { "IPv4Address": agent_addr(base, index).ip() } });
    let body: ContainerCreateBody = from_json(json!({
        "Image": brief.image,
        "Entrypoint": ["fencepost", "agent", brief.text(), "serve", base, index.to_string()],
        "Env": [format!("TMPDIR={SCRATCH}")],
        "Labels": { LABEL: brief.run_id },
        "OpenStdin": true,
        "StdinOnce": true,
        "HostConfig": {
            // Grant only what faults need: namespaces, mounts, firewall rules, clocks and the
            // layered disk.
            "CapAdd": ["SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE"],
            "Devices": [{ "PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rw" }],
            "SecurityOpt": ["apparmor=unconfined", docker::NO_SELINUX_LABEL],
            "PidMode": "host",
            "Mounts": [
                { "Type": "bind", "Source": SOCKET, "Target": SOCKET },
                docker::volume(&brief.run_id, "agent", SCRATCH),
            ],
            "NetworkMode": brief.name(),
        },
        "NetworkingConfig": { "EndpointsConfig": { brief.name(): addr } },
    }))?;
    let options = CreateContainerOptionsBuilder::default().name(&name).build();
    engine
        .create_container(Some(options), body)
        .await
        .map_err(failed)?;
    let pipes = AttachContainerOptionsBuilder::default()
        .stream(true)
        .stdin(true)
        .stderr(true);
    let mut agent = engine
        .attach_container(&name, Some(pipes.build()))
        .await
        .map_err(failed)?;
    engine
        .start_container(&name, None::<StartContainerOptions>)
        .await
        .map_err(failed)?;
    // Passing the key on stdin keeps it off the disk and out of `docker inspect`. The agent exits
    // when its stdin closes.
    let mut pem = std::fs::read(SECRET).map_err(HostError::io(SECRET))?;
    pem.push(0);
    agent
        .input
        .write_all(&pem)
        .await
        .map_err(HostError::io(&name))?;
    while let Some(Ok(said)) = agent.output.next().await {
        eprint!("{said}");
    }
    Ok(())
}
