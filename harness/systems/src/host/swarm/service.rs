//! Wraps the Docker Swarm API: lists the swarm's machines, and creates the swarm service that
//! starts `fencepost agent` on each.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bollard::Docker;
use bollard::models::{
    Node, NodeSpecAvailabilityEnum, NodeState, SecretSpec, ServiceSpec, TaskState,
};
use bollard::query_parameters::{ListTasksOptionsBuilder, LogsOptionsBuilder};
use futures_util::StreamExt;
use serde_json::{Value, json};

use super::call::{Brief, SILENCE};
use crate::host::HostError;
use crate::host::docker::{LABEL, docker_error, gone};

/// The Docker socket's path on every machine.
pub(crate) const SOCKET: &str = "/var/run/docker.sock";
/// Where a task finds the run's certificate.
pub(crate) const SECRET: &str = "/run/secrets/fencepost";
pub(crate) const ASK_AGAIN: Duration = Duration::from_millis(200);

pub(crate) struct Member {
    pub id: String,
    pub name: String,
    pub cores: u64,
    /// Whether the engine currently accepts tasks.
    pub ready: bool,
}

/// Lists the swarm's engines: this machine's first, then the others sorted by name.
pub(crate) async fn members(docker: &Docker) -> Result<Vec<Member>, HostError> {
    let info = docker.info().await.map_err(|e| docker_error("info", &e))?;
    let manager = info.swarm.filter(|s| s.control_available == Some(true));
    let own = manager
        .and_then(|s| s.node_id)
        .ok_or_else(|| HostError::Unavailable {
            what: "host swarm".into(),
            reason: "this machine's engine is not a swarm manager".into(),
            hint: "see `fencepost explain many-machines`".into(),
        })?;
    let nodes = docker
        .list_nodes(None)
        .await
        .map_err(|e| docker_error("the swarm's nodes", &e))?;
    let mut all: Vec<Member> = nodes.into_iter().filter_map(member).collect();
    all.sort_by_key(|m| (m.id != own, m.name.clone(), m.id.clone()));
    Ok(all)
}

fn member(node: Node) -> Option<Member> {
    let about = node.description?;
    let nanos = about.resources.and_then(|r| r.nano_cpus).unwrap_or(0);
    Some(Member {
        id: node.id?,
        name: about.hostname?,
        cores: nanos.unsigned_abs() / 1_000_000_000,
        ready: node.status?.state == Some(NodeState::READY)
            && node.spec?.availability == Some(NodeSpecAvailabilityEnum::ACTIVE),
    })
}

/// Stores the run's certificate as a swarm secret, and returns the reference to it for a service.
pub(crate) async fn secret(docker: &Docker, brief: &Brief, pem: &str) -> Result<Value, HostError> {
    let spec = SecretSpec {
        name: Some(brief.name()),
        labels: Some(HashMap::from([(LABEL.into(), brief.run_id.clone())])),
        data: Some(BASE64_STANDARD.encode(pem)),
        ..SecretSpec::default()
    };
    let made = docker
        .create_secret(spec)
        .await
        .map_err(|e| docker_error("the run's secret", &e))?;
    let file = json!({ "Name": SECRET, "UID": "0", "GID": "0", "Mode": 0o400 });
    Ok(json!({ "SecretID": made.id, "SecretName": brief.name(), "File": file }))
}

/// Starts `fencepost agent BRIEF ARGS` once on every engine.
pub(crate) async fn create(
    docker: &Docker,
    name: &str,
    brief: &Brief,
    args: &[&str],
    secrets: &[Value],
) -> Result<(), HostError> {
    let container = json!({
        "Image": brief.image,
        "Command": ["fencepost", "agent", brief.text()],
        "Args": args,
        "Mounts": [{ "Type": "bind", "Source": SOCKET, "Target": SOCKET }],
        // SELinux would deny the socket, which must keep its label.
        "Privileges": { "SELinuxContext": { "Disable": true } },
        "Secrets": secrets,
        // Together with the host network, this lets the task remove a killed controller's
        // interface.
        "CapabilityAdd": ["CAP_NET_ADMIN"],
    });
    let spec: ServiceSpec = from_json(json!({
        "Name": name,
        "Labels": { LABEL: brief.run_id },
        "Mode": { "Global": {} },
        "TaskTemplate": {
            "ContainerSpec": container,
            "Networks": [{ "Target": "host" }],
            "RestartPolicy": { "Condition": "none" },
        },
    }))?;
    let made = docker.create_service(spec, None).await;
    made.map(drop).map_err(|e| docker_error(name, &e))
}

/// Builds a request from JSON, so that it can be written as in Docker's API documentation.
pub(crate) fn from_json<T: serde::de::DeserializeOwned>(request: Value) -> Result<T, HostError> {
    serde_json::from_value(request).map_err(|e| HostError::io("a request to the engine")(e.into()))
}

pub(crate) async fn remove(docker: &Docker, name: &str) -> Result<(), HostError> {
    let removed = docker.delete_service(name).await.or_else(gone);
    removed.map_err(|e| docker_error(name, &e))
}

pub(crate) struct Task {
    id: String,
    pub engine: String,
    pub state: TaskState,
    error: Option<String>,
}

impl Task {
    pub(crate) fn has_ended(&self) -> bool {
        // States are declared in the order in which they come.
        self.state > TaskState::RUNNING
    }

    /// Explains why the task ended, with its last line of stderr or else the swarm's error.
    pub(crate) async fn why(&self, docker: &Docker) -> String {
        let options = LogsOptionsBuilder::default().stderr(true).tail("1").build();
        let mut lines = Box::pin(docker.task_logs(&self.id, Some(options)));
        if self.state != TaskState::REJECTED
            && let Ok(Some(Ok(line))) = tokio::time::timeout(SILENCE, lines.next()).await
        {
            return line.to_string().trim().into();
        }
        self.error.clone().unwrap_or(self.state.to_string())
    }
}

/// Lists the tasks of a service. The list is empty if the service does not exist.
pub(crate) async fn tasks(docker: &Docker, name: &str) -> Result<Vec<Task>, HostError> {
    let filters = HashMap::from([("service", vec![name])]);
    let options = ListTasksOptionsBuilder::default().filters(&filters).build();
    let all = docker.list_tasks(Some(options)).await;
    let all = all.or_else(|e| gone(e).map(|()| Vec::new()));
    let task = |t: bollard::models::Task| {
        let status = t.status?;
        Some(Task {
            id: t.id?,
            engine: t.node_id?,
            state: status.state?,
            error: status.err,
        })
    };
    let all = all.map_err(|e| docker_error(name, &e))?;
    Ok(all.into_iter().filter_map(task).collect())
}
