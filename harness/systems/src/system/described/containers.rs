//! Decides which containers a system file describes, and starts them in their order.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::compose::{Selection, Settings};
use super::definition::{Definition, Node, Nodes, User};
use super::fill::Known;
use super::{compose, ready};
use crate::host::project::{Container, Project, Role};
use crate::host::spawn::find_program;
use crate::host::{Host, HostError, NodeSpec, OwnImage, Unit, UnitId, start_nodes};
use crate::system::until_ready;

/// How long a node may take to become ready, if the next one waits for it.
const READY: Duration = Duration::from_secs(60);

impl Definition {
    /// Reads the files that `compose_file` names, and lists their lock servers in `services`.
    pub(crate) fn read_compose_file(&mut self) -> Result<(), String> {
        let Some(named) = self.compose_file.clone() else {
            return Ok(());
        };
        let first = named.paths().first();
        let first = first.ok_or("`compose_file` is an empty list; name a Compose file")?;
        let files = Vec::from_iter(named.paths().iter().map(|file| self.here.join(file)));
        let selection = Selection {
            servers: &self.services,
            companions: self.companions.as_deref(),
            like: &self.like,
            sentinels: self.params.get("sentinels").and_then(Value::as_u64),
        };
        let (project, settings) = compose::read(&files, &selection)
            .map_err(|why| format!("{}: {why}", first.display()))?;

        let servers = project.containers.iter().filter(|c| c.role == Role::Server);
        self.services = servers.map(|server| server.name.clone()).collect();
        self.project = Some(Arc::new(project));
        if self.client.is_empty() {
            self.default_to(settings);
        }
        Ok(())
    }

    /// Takes from the Compose file what the system file does not state.
    fn default_to(&mut self, settings: Settings) {
        for (name, value) in settings.params {
            self.params.entry(name).or_insert(value);
        }
        self.promises.min_ttl = self.promises.min_ttl.or(settings.min_ttl);
        if self.port == 0 && self.nodes.is_unset() && settings.ports.iter().any(Option::is_some) {
            let node = |port: &Option<u16>| Node {
                port: port.unwrap_or(0),
                ..Node::default()
            };
            self.nodes = Nodes::Each(settings.ports.iter().map(node).collect());
        }
    }

    /// The project of `compose_file`.
    pub fn project(&self) -> Option<&Project> {
        self.project.as_deref()
    }

    /// The `user`, if it is `UID` or `UID:GID`.
    pub(super) fn numeric_user(&self) -> Option<String> {
        match &self.user {
            User::Root | User::Nobody => None,
            User::Id(id) => Some(id.to_string()),
            User::Ids(ids) => Some(ids.clone()),
        }
    }

    fn has_image(&self, node: usize) -> bool {
        !self.image.is_empty() || !self.node(node).image.is_empty()
    }

    /// The program that the file itself names for a node, or an empty string.
    fn program_of(&self, node: usize) -> String {
        let own = self.node(node).program;
        if own.is_empty() {
            self.program.clone()
        } else {
            own
        }
    }

    /// Whether a node runs the entrypoint of its image.
    pub(super) fn keeps_entrypoint(&self, node: usize) -> bool {
        self.like.is_empty() && self.has_image(node) && self.program_of(node).is_empty()
    }

    /// Whether only the Docker host can run the servers.
    pub(crate) fn requires_docker(&self) -> bool {
        self.compose_file.is_some()
            || self.numeric_user().is_some()
            || (0..self.size()).any(|node| self.keeps_entrypoint(node))
    }

    /// Whether the file names an image for a server, and no program that this machine has.
    pub(crate) fn names_only_an_image(&self) -> bool {
        (0..self.size()).any(|node| {
            let program = self.program_of(node);
            let may_be_local = program.contains('{')
                || std::path::Path::new(&program).is_file()
                || find_program(&program).is_some();
            self.has_image(node) && !may_be_local
        })
    }
}

/// The node that runs a service of a Compose file. Its empty program stands for the entrypoint.
pub(super) fn spec(container: &Container) -> NodeSpec {
    NodeSpec {
        image: Some(OwnImage::Named(container.image.clone())),
        env: container.env.clone(),
        args: container.command.clone().unwrap_or_default(),
        ..NodeSpec::new(&container.name, &container.image, "")
    }
}

/// The containers of a plain system file that sets a numeric user or keeps an entrypoint.
fn plain_project(d: &Definition, specs: &[NodeSpec]) -> Project {
    let container = |spec: &NodeSpec| {
        let has_program = !spec.program.is_empty();
        Container {
            name: spec.name.clone(),
            aliases: vec![spec.name.clone()],
            user: d.numeric_user().or(has_program.then(|| "0".into())),
            working_dir: has_program.then(|| "/".into()),
            ..Container::default()
        }
    };
    Project {
        containers: specs.iter().map(container).collect(),
        ..Project::default()
    }
}

/// Starts the servers and any other containers of their project, and returns the servers.
pub(super) async fn start(
    system: &Known,
    host: &Arc<dyn Host>,
    mut specs: Vec<NodeSpec>,
) -> Result<Vec<Arc<Unit>>, HostError> {
    let (d, servers) = (&system.definition, specs.len());
    if let Some(project) = &d.project {
        compose::build(project).await?;
        host.use_project(Arc::clone(project)).await?;
        specs.extend(project.containers.iter().skip(servers).map(spec));
    } else if d.requires_docker() {
        host.use_project(Arc::new(plain_project(d, &specs))).await?;
    }
    if !d.start_in_order {
        let mut nodes = start_nodes(&**host, specs).await?;
        nodes.truncate(servers);
        return Ok(nodes);
    }
    let mut nodes = Vec::new();
    for (index, spec) in specs.into_iter().enumerate() {
        nodes.push(host.start_node(index, spec).await?);
        let ready = until_ready(&d.name, READY, || ready::serves(system, host, index)).await;
        ready.map_err(|e| HostError::Start {
            id: UnitId::Node(index),
            reason: format!(
                "{e}; with `start_in_order`, a node must become ready without the later ones"
            ),
        })?;
    }
    Ok(nodes)
}
