//! Starts a run's agent on every machine of a swarm, and waits until each one responds.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bollard::Docker;
use fencepost_nemesis::far::{Agent, Engine};
use futures_util::future::try_join_all;
use walkdir::WalkDir;

use super::call::{Brief, Call, agent_addr};
use super::peer::Peer;
use super::service::{self, ASK_AGAIN};
use super::tls::{self, Tls};
use crate::host::machine::Machine;
use crate::host::{FileSpec, HostError, docker};

/// The time limit for an agent to start. It is long because its engine may have to pull the image.
const START_WITHIN: Duration = Duration::from_secs(300);

/// Starts all agents, and returns them in order from `engine:0`.
pub(crate) async fn agents(
    engine: &Docker,
    brief: &Brief,
    machine: &Machine,
) -> Result<Vec<Arc<Peer>>, HostError> {
    let (base, dir) = (machine.site.base, &machine.options.run_dir);
    machine
        .options
        .say
        .line("starting an agent on every engine");
    docker::plug_controller(
        engine,
        machine,
        &brief.controller(),
        &brief.name(),
        &brief.image,
    )
    .await?;
    let pem = tls::secret()?;
    let tls = Arc::new(Tls::new(pem.as_bytes())?);
    let secret = service::secret(engine, brief, &pem).await?;
    service::create(
        engine,
        &brief.name(),
        brief,
        &["keep", &base.to_string()],
        &[secret],
    )
    .await?;
    let each = (0..brief.engines.len()).map(|index| {
        let there = Engine {
            index: index as u32,
            addr: agent_addr(base, index),
        };
        meet(engine, brief, Agent::new(there, tls.clone()), dir)
    });
    try_join_all(each).await
}

async fn meet(
    engine: &Docker,
    brief: &Brief,
    agent: Agent,
    run_dir: &Path,
) -> Result<Arc<Peer>, HostError> {
    let failed = |reason: String| HostError::Unavailable {
        what: format!("the agent of {agent:?}"),
        reason,
        hint: format!(
            "every engine needs the image {} and the swarm's ports (see `fencepost explain many-machines`)",
            brief.image
        ),
    };
    let id = &brief.engines[agent.engine.index as usize];
    let until = Instant::now() + START_WITHIN;
    let (version, stay) = loop {
        match agent.begin::<String>(&Call::Stay).await {
            Ok(met) => break met,
            Err(r) if Instant::now() > until => return Err(failed(r.0)),
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
        }
        let tasks = service::tasks(engine, &brief.name()).await?;
        if let Some(task) = tasks.iter().find(|t| t.engine == *id && t.has_ended()) {
            return Err(failed(format!("it has ended: {}", task.why(engine).await)));
        }
        if !service::members(engine)
            .await?
            .iter()
            .any(|m| m.ready && m.id == *id)
        {
            return Err(failed("its engine is down".into()));
        }
    };
    if version != super::call::build() {
        return Err(failed(format!(
            "it runs a different build of Fencepost, {version}"
        )));
    }
    let peer = Peer::new(agent, stay, run_dir.join("logs"));
    let dir = run_dir.join("worker");
    let files = worker_files(&dir).map_err(HostError::io(dir.display()))?;
    peer.call::<()>(Call::Files(files)).await?;
    Ok(peer)
}

/// Reads the worker files that a built-in system has written to `dir`, if any.
fn worker_files(dir: &Path) -> std::io::Result<Vec<FileSpec>> {
    let mut files = Vec::new();
    if !dir.is_dir() {
        return Ok(files);
    }
    for entry in WalkDir::new(dir).follow_links(true) {
        let path = std::path::absolute(entry?.path())?;
        if !path.is_dir() {
            let contents = fs::read_to_string(&path)?;
            files.push(FileSpec { path, contents });
        }
    }
    Ok(files)
}
