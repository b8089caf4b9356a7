//! Removes everything that a run created on a swarm, when the run ends or after its controller was
//! killed.
//!
//! The run's Docker network records what is left to clean up. It is created first, its labels list
//! the run's machines, and it is removed only when all of them are clean. Any swarm manager can
//! therefore finish the cleanup later.

use std::collections::HashMap;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bollard::Docker;
use bollard::models::TaskState;
use bollard::query_parameters::ListNetworksOptions;
use tokio::time::sleep;

use super::call::Brief;
use super::service::{self, ASK_AGAIN, Task};
use crate::host::HostError;
use crate::host::docker::{self, docker_error, gone};

const BRIEF: &str = "fencepost.swarm";
/// The label with the run's start time, in seconds since the Unix epoch.
const SINCE: &str = "fencepost.since";
/// The timeout for swarm operations, which normally take seconds.
const PATIENCE: Duration = Duration::from_secs(60);

/// The labels of the run's network, which record the run for a later cleanup.
pub(crate) fn record(brief: &Brief) -> HashMap<String, String> {
    HashMap::from([
        (BRIEF.into(), brief.text()),
        (SINCE.into(), now().to_string()),
    ])
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |d| d.as_secs())
}

/// Lists the runs that are recorded in network labels, each with its age in seconds.
async fn records(docker: &Docker) -> Result<Vec<(Brief, u64)>, HostError> {
    let all = docker.list_networks(None::<ListNetworksOptions>).await;
    let read = |labels: HashMap<String, String>| {
        let age = now().saturating_sub(labels.get(SINCE)?.parse().ok()?);
        Some((serde_json::from_str(labels.get(BRIEF)?).ok()?, age))
    };
    let all = all.map_err(|e| docker_error("networks", &e))?;
    Ok(all.into_iter().filter_map(|n| read(n.labels?)).collect())
}

/// Lists the ids of the runs on this swarm, and whether each is still in progress. That is judged
/// by its agents, which exit when their controller is gone.
///
/// # Errors
/// If there is a run and this engine is not a swarm manager.
pub async fn runs(docker: &Docker) -> Result<Vec<(String, bool)>, HostError> {
    let mut all = Vec::new();
    for (brief, age) in records(docker).await? {
        let members = service::members(docker).await?;
        let tasks = service::tasks(docker, &brief.name()).await?;
        let runs = |t: &Task| !t.has_ended() && members.iter().any(|m| m.ready && m.id == t.engine);
        let begins = tasks.is_empty() && age < PATIENCE.as_secs();
        all.push((brief.run_id, begins || tasks.iter().any(runs)));
    }
    Ok(all)
}

/// Cleans up a run whose controller is gone, and returns the number of engines cleaned.
///
/// # Errors
/// If an engine is down or fails. The other engines are still cleaned, and the run stays on record.
pub async fn heal(docker: &Docker, run_id: &str) -> Result<usize, HostError> {
    let mut all = records(docker).await?.into_iter();
    let Some((brief, _)) = all.find(|(brief, _)| brief.run_id == run_id) else {
        return Ok(0);
    };
    // An engine that lacks the image has created nothing, and cannot run the cleanup task.
    let mut rejected = service::tasks(docker, &brief.name()).await?;
    rejected.retain(|t| t.state == TaskState::REJECTED);
    let mut unsure = brief.engines.clone();
    unsure.retain(|id| rejected.iter().all(|t| t.engine != *id));
    let swept = unsure.len();
    clear(docker, &brief, unsure).await.map(|()| swept)
}

/// Cleans up at the normal end of a run. `dismissed` lists the engines whose agents were told to
/// exit. The swarm task on each of them cleans that engine itself.
pub(crate) async fn after_run(
    docker: &Docker,
    brief: &Brief,
    dismissed: &[String],
) -> Result<(), HostError> {
    let tasks = ended(docker, &brief.name(), dismissed).await?;
    unplug(docker, brief).await?;
    // A rejected task has created nothing.
    let done = |t: &&Task| matches!(t.state, TaskState::COMPLETE | TaskState::REJECTED);
    let mut unsure = brief.engines.clone();
    unsure.retain(|id| !tasks.iter().filter(done).any(|t| t.engine == *id));
    clear(docker, brief, unsure).await
}

/// Removes the controller's interface and container from the run's network, on this machine.
pub(crate) async fn unplug(docker: &Docker, brief: &Brief) -> Result<(), HostError> {
    docker::remove_interfaces(&brief.run_id).await?;
    docker::remove_run(docker, &brief.controller())
        .await
        .map(drop)
}

async fn clear(docker: &Docker, brief: &Brief, unsure: Vec<String>) -> Result<(), HostError> {
    let name = brief.name();
    service::remove(docker, &name).await?;
    let removed = docker.delete_secret(&name).await.or_else(gone);
    removed.map_err(|e| docker_error("the run's secret", &e))?;
    if !unsure.is_empty() {
        sweep(docker, brief, &unsure).await?;
    }
    // Retry, because the manager takes a moment to learn that containers have left the network.
    let until = Instant::now() + PATIENCE;
    loop {
        match docker.remove_network(&name).await.or_else(gone) {
            Err(_) if Instant::now() < until => sleep(ASK_AGAIN).await,
            done => return done.map_err(|e| docker_error(&name, &e)),
        }
    }
}

async fn sweep(docker: &Docker, brief: &Brief, engines: &[String]) -> Result<(), HostError> {
    // Docker matches service names by prefix, so this must not start with the agents' service name.
    let name = format!("fencepost-sweep-{}", brief.run_id);
    service::remove(docker, &name).await?;
    service::create(docker, &name, brief, &["sweep"], &[]).await?;
    let tasks = ended(docker, &name, engines).await?;
    let mut failed = Vec::new();
    // Only current members are checked. An engine that has left the swarm cannot be cleaned.
    for member in service::members(docker).await? {
        let why = match tasks.iter().find(|t| t.engine == member.id) {
            _ if !engines.contains(&member.id) => continue,
            Some(task) if task.state == TaskState::COMPLETE => continue,
            Some(task) if task.has_ended() => task.why(docker).await,
            _ => "it is down".into(),
        };
        failed.push(format!("{} ({why})", member.name));
    }
    service::remove(docker, &name).await?;
    if failed.is_empty() {
        return Ok(());
    }
    Err(HostError::Unavailable {
        what: "cleaning the swarm".into(),
        reason: format!("cannot confirm the cleanup on {}", failed.join(", ")),
        hint: "run `fencepost heal` on any manager when those engines are reachable again".into(),
    })
}

/// Waits until the service's tasks have ended on all of these engines that are up, or until the
/// timeout. Returns the tasks.
async fn ended(docker: &Docker, name: &str, engines: &[String]) -> Result<Vec<Task>, HostError> {
    let until = Instant::now() + PATIENCE;
    loop {
        let mut awaited = service::members(docker).await?;
        let tasks = service::tasks(docker, name).await?;
        awaited.retain(|m| m.ready && engines.contains(&m.id));
        awaited.retain(|m| !tasks.iter().any(|t| t.engine == m.id && t.has_ended()));
        if awaited.is_empty() || Instant::now() > until {
            return Ok(tasks);
        }
        sleep(ASK_AGAIN).await;
    }
}
