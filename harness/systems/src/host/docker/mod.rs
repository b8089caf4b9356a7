//! The Docker host: each node is a container on a network that belongs to the run.
//!
//! A container's first process only waits, and the node's program is started with `exec`. The
//! program can therefore be killed and restarted while the container keeps its network namespace,
//! its address and any active partition. Workers are local processes that are connected to the
//! network's bridge.
//!
//! A node that restarts from another image gets a second container, which shares the network and
//! data of the first.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bollard::Docker as Engine;
use tokio::sync::Mutex;

use super::command::Where;
use super::disk::Disk;
use super::images::{self, Image, Recipe};
use super::log_files::LogFiles;
use super::machine::{KILL_WITHIN, Machine, blocking};
use super::namespace::{self, NetNs};
use super::project::{Condition, Project, Role};
use super::register::Registration;
use super::{
    Amend, DataFate, Host, HostError, HostKind, HostOptions, NetMode, NodeSpec, OwnImage, Process,
    ProcessSpec, Ran, Site, Unit, UnitId, data, proc, spawn,
};

pub(crate) mod build;
mod config;
mod container;
mod engine;
mod exec;
mod idle;
mod network;
mod plug;
mod seats;
mod shipped;
mod volumes;

pub(super) use self::engine::DATA;
pub use self::engine::{LABEL, engine, inspect_image, supported_engine, volume};
pub(crate) use self::engine::{NO_SELINUX_LABEL, docker_error};
pub(super) use self::exec::{Exec, in_words};
pub(super) use self::network::{bridge_name, create_overlay, gone};
pub(crate) use self::network::{remove_interfaces, remove_run, remove_settled};
pub(super) use self::plug::plug_controller;
pub(super) use self::seats::Seats;

pub struct Docker {
    engine: Engine,
    machine: Machine,
    network: String,
    nodes: Mutex<HashMap<usize, Node>>,
    images: Mutex<HashMap<String, Image>>,
    inside: Option<Inside>,
    project: OnceLock<Arc<Project>>,
}

/// The container in which this process runs, if it is a swarm agent.
pub(super) struct Inside {
    pub image: String,
    /// The container's temporary directory, as a path on the engine's host.
    pub temp_dir: PathBuf,
}

struct Node {
    spec: NodeSpec,
    unit: Arc<Unit>,
    /// The container that owns the node's network and data.
    home: String,
    /// The container in which the node's program is started.
    container: String,
    /// All of the node's containers, by image.
    containers: HashMap<String, String>,
    /// Docker's id for the exec that runs the node's program.
    exec: Mutex<Option<String>>,
    log_files: LogFiles,
    disk: Disk,
    volumes: volumes::DataVolumes,
    health_check: Vec<String>,
    /// The user and group to which the data directory must belong, unless they are root.
    owner: Option<(u32, u32)>,
}

impl Docker {
    /// Connects to the engine and creates the run's network.
    ///
    /// # Errors
    /// If there is no engine, or this process lacks the privileges to connect workers to its
    /// networks.
    pub async fn open(options: HostOptions) -> Result<Self, HostError> {
        let engine = supported_engine().await?;
        can_plug()?;
        let register = Registration::create(&options.run_id, HostKind::Docker)?;
        let bridge = network::bridge_name(&options.run_id);
        let made = network::create(&engine, &options.run_id, &bridge).await;
        let made = made.inspect_err(|_| drop(register.remove()))?;
        let site = Site {
            kind: HostKind::Docker,
            net: NetMode::Bridge {
                bridge: bridge.clone(),
                gateway: made.gateway,
                prefix: made.prefix,
            },
            base: made.base,
            data_dir: DATA.into(),
            nodes: Vec::new(),
        };
        Ok(Self {
            engine,
            machine: Machine::new(options, site, bridge, register),
            network: made.name,
            nodes: Mutex::default(),
            images: Mutex::default(),
            inside: None,
            project: OnceLock::new(),
        })
    }

    /// Creates the host for one engine of a swarm run, whose network already exists.
    pub(super) fn of_agent(
        engine: Engine,
        options: HostOptions,
        site: Site,
        network: String,
        inside: Inside,
    ) -> Result<Self, HostError> {
        let register = Registration::create(&options.run_id, site.kind)?;
        Ok(Self {
            engine,
            machine: Machine::new(options, site, String::new(), register),
            network,
            nodes: Mutex::default(),
            images: Mutex::default(),
            inside: Some(inside),
            project: OnceLock::new(),
        })
    }

    /// Starts a worker's idle container, unless it exists. On an overlay network, a worker runs in
    /// the network namespace of such a container.
    pub(super) async fn make_room(&self, id: UnitId) -> Result<(), HostError> {
        let (Some(inside), None) = (&self.inside, self.machine.unit(id)) else {
            return Ok(());
        };
        let spec = NodeSpec::new(id.file_name(), "", "");
        let (_, init) = self.container(id, &spec, &inside.image, None).await?;
        let netns = Arc::new(NetNs::open(format!("/proc/{init}/ns/net").into())?);
        let unit = Unit::new(id, spec.name, self.site().addr(id), Some(netns));
        self.machine.note(&Arc::new(unit))
    }

    /// Returns a node's image, building or pulling it on first use.
    async fn image(&self, spec: &NodeSpec) -> Result<Image, HostError> {
        let options = &self.machine.options;
        let own = spec.image.clone();
        let key = own
            .as_ref()
            .map_or(spec.recipe.clone(), |own| format!("{own:?}"));
        let mut known = self.images.lock().await;
        if let Some(image) = known.get(&key) {
            return Ok(image.clone());
        }
        let image = match (own, images::recipe_of(&spec.recipe)) {
            (Some(OwnImage::Named(name)), _) => {
                build::named(&self.engine, &name, &options.say).await?
            }
            (Some(OwnImage::Packages { debian, packages }), _) => {
                let packages: Vec<&str> = packages.iter().map(String::as_str).collect();
                let recipe = Recipe {
                    name: &spec.recipe,
                    release: "",
                    base: &debian,
                    packages: &packages,
                    programs: &[],
                };
                build::ensure(&self.engine, &recipe, &options.say).await?
            }
            (None, Some(recipe)) => build::ensure(&self.engine, recipe, &options.say).await?,
            (None, None) => build::named(&self.engine, &spec.recipe, &options.say).await?,
        };
        known.insert(key, image.clone());
        Ok(image)
    }

    async fn container(
        &self,
        id: UnitId,
        spec: &NodeSpec,
        image: &str,
        beside: Option<&str>,
    ) -> Result<(String, i32), HostError> {
        let scratch = self.machine.scratch();
        let mut idle = idle::write(&scratch).map_err(HostError::io(scratch.display()))?;
        if let (Some(inside), Ok(below)) = (&self.inside, idle.strip_prefix(std::env::temp_dir())) {
            idle = inside.temp_dir.join(below);
        }
        let wanted = container::Wanted {
            run_id: &self.machine.options.run_id,
            network: &self.network,
            image,
            addr: self.machine.site.addr(id),
            id,
            spec,
            idle: &idle,
            ourselves: spec.program == "fencepost" && self.inside.is_none(),
            beside,
            data_dir: self.data_dir(),
            customize: &|body| self.customize(id, body),
        };
        container::start(&self.engine, &wanted).await
    }

    async fn execute(&self, node: &Node, has_new_data: bool) -> Result<(), HostError> {
        let run = self.exec(node);
        if let Some(first) = &node.spec.prepare {
            let dir = node.unit.data_dir().map(|d| d.join(&first.unless));
            if !dir.is_some_and(|d| d.exists()) {
                run.to_end(node.unit.id(), &first.program, &first.args)
                    .await?;
            }
        }
        if has_new_data {
            node.disk.sync(&self.dirs(node).0)?;
        }
        if self.role(node.unit.id()) != Role::Server {
            *node.exec.lock().await = Some(run.spawn().await?.0);
            return Ok(());
        }
        let (pid, exec) = run.start(node.unit.id()).await?;
        *node.exec.lock().await = Some(exec);
        node.unit.set_pid(Some(pid));
        self.machine.note_pid(&node.unit)
    }

    fn exec<'a>(&'a self, node: &'a Node) -> exec::Exec<'a> {
        self.exec_in(node.unit.id(), &node.container, &node.spec)
    }

    fn exec_in<'a>(&'a self, id: UnitId, container: &'a str, spec: &'a NodeSpec) -> exec::Exec<'a> {
        exec::Exec {
            engine: &self.engine,
            container,
            run_id: &self.machine.options.run_id,
            spec,
            working_dir: None,
            log: self.machine.log_path(id),
        }
    }

    async fn kill(&self, node: &Node) -> Result<(), HostError> {
        let daemons = proc::tree(node.volumes.init).into_iter().skip(1);
        let mut left = Vec::new();
        for pid in node.unit.pid().into_iter().chain(daemons) {
            left.extend(spawn::kill_all(pid, KILL_WITHIN).await);
        }
        if left.is_empty() {
            return Ok(());
        }
        Err(HostError::Start {
            id: node.unit.id(),
            reason: format!("its processes {left:?} ignore SIGKILL"),
        })
    }
}

#[async_trait]
impl Host for Docker {
    fn site(&self) -> &Site {
        &self.machine.site
    }

    async fn start_node(&self, index: usize, mut spec: NodeSpec) -> Result<Arc<Unit>, HostError> {
        let id = UnitId::Node(index);
        if let Some(name) = &self.machine.options.image {
            spec.image = Some(OwnImage::Named(name.clone()));
        }
        let image = self.image(&spec).await?.name;
        let resolved = self.resolve(id, &image, &mut spec).await?;
        self.await_dependencies(id).await?;
        let (container, init) = self.container(id, &spec, &image, None).await?;
        let netns = NetNs::open(format!("/proc/{init}/ns/net").into())?;
        let data_dir = self.data_dir();
        let dir = PathBuf::from(format!("/proc/{init}/root{data_dir}"));
        let volumes = volumes::DataVolumes {
            init,
            data_dir,
            targets: resolved.data_volumes,
        };
        volumes.fill().await?;
        let folders = volumes.open(&[vec![data_dir], self.other_volumes(index)].concat());
        let log_files = LogFiles::follow(folders, self.machine.log_path(id));
        let disk = match spec.layered {
            true => Disk::in_container(&self.machine, id, init, data_dir).await?,
            false => Disk::default(),
        };
        data::write_files(&dir, &spec.files)?;
        let owner = self.owner(init, &spec);
        own(&dir, owner)?;
        volumes.mount().await?;
        let addr = self.machine.site.addr(id);
        let unit = Unit::new(id, spec.name.clone(), addr, Some(Arc::new(netns)));
        let node = Node {
            unit: Arc::new(
                unit.with_data_dir(dir)
                    .with_stop_signal(resolved.stop_signal),
            ),
            spec,
            home: container.clone(),
            containers: HashMap::from([(image, container.clone())]),
            container,
            exec: Mutex::default(),
            log_files,
            disk,
            volumes,
            health_check: resolved.health_check,
            owner,
        };
        self.execute(&node, true).await?;
        let unit = Arc::clone(&node.unit);
        self.nodes.lock().await.insert(index, node);
        self.machine.note(&unit)?;
        if self.role(id) == Role::OneShot {
            self.await_condition(index, Condition::Completed).await?;
        }
        Ok(unit)
    }

    async fn use_project(&self, project: Arc<Project>) -> Result<(), HostError> {
        self.prepare_project(project).await
    }

    fn node_data_dir(&self, _index: usize) -> String {
        self.data_dir().into()
    }

    async fn files_in_container(&self, index: usize) -> Vec<PathBuf> {
        self.written_to_layer(index).await.unwrap_or_default()
    }

    fn node_named(&self, name: &str) -> Option<usize> {
        let mut containers = self.project.get()?.containers.iter();
        containers.position(|own| own.aliases.iter().any(|alias| alias == name))
    }

    async fn check_health(&self, index: usize) -> Result<(), String> {
        self.health(index).await
    }

    async fn kill_node(&self, index: usize) -> Result<(), HostError> {
        let nodes = self.nodes.lock().await;
        self.kill(find(&nodes, index)?).await
    }

    async fn restart_node(&self, index: usize, fate: DataFate) -> Result<(), HostError> {
        let nodes = self.nodes.lock().await;
        let node = find(&nodes, index)?;
        self.kill(node).await?;
        node.log_files.catch_up();
        let (dir, aside) = self.dirs(node);
        node.disk.cut_power(&dir).await?;
        for folder in node.volumes.open(&self.tmpfs_mounts(index)) {
            volumes::empty_tmpfs(&folder).map_err(HostError::io("emptying a tmpfs"))?;
        }
        if fate == DataFate::Kept {
            return self.execute(node, false).await;
        }
        let (files, owner) = (node.spec.files.clone(), node.owner);
        let is_wiped = fate == DataFate::Wiped;
        node.volumes.unmount().await?;
        blocking(move || {
            data::apply(&dir, &aside, &fate, &files)?;
            own(&dir, owner)
        })
        .await?;
        if is_wiped {
            node.volumes.fill().await?;
        }
        node.volumes.mount().await?;
        self.execute(node, true).await
    }

    async fn amend_node(&self, index: usize, change: Amend<'_>) -> Result<(), HostError> {
        let id = UnitId::Node(index);
        let mut nodes = self.nodes.lock().await;
        let node = nodes.get_mut(&index).ok_or(HostError::NoSuchUnit { id })?;
        let mut spec = node.spec.clone();
        change(&mut spec);
        let image = self.image(&spec).await?.name;
        node.container = match node.containers.get(&image) {
            Some(known) => known.clone(),
            None => self.container(id, &spec, &image, Some(&node.home)).await?.0,
        };
        node.containers.insert(image, node.container.clone());
        node.spec = spec;
        Ok(())
    }

    async fn node_exit(&self, index: usize) -> Option<String> {
        let nodes = self.nodes.lock().await;
        let node = nodes.get(&index)?;
        let exec = node.exec.lock().await.clone()?;
        let status = self.exec(node).ended(&exec).await?;
        node.log_files.catch_up();
        Some(status)
    }

    async fn snapshot_node(&self, index: usize, label: &str) -> Result<(), HostError> {
        let nodes = self.nodes.lock().await;
        let (dir, aside) = self.dirs(find(&nodes, index)?);
        let label = label.to_string();
        blocking(move || data::snapshot(&dir, &aside, &label)).await
    }

    async fn start_process(&self, spec: ProcessSpec) -> Result<Process, HostError> {
        self.machine.start_process(spec).await
    }

    async fn run_beside(
        &self,
        index: usize,
        command: &[String],
        within: Duration,
    ) -> Result<Ran, HostError> {
        let nodes = self.nodes.lock().await;
        self.exec(find(&nodes, index)?).ran(command, within).await
    }

    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError> {
        self.machine.run(command, Where::default(), within).await
    }

    fn logs(&self) -> PathBuf {
        self.machine.options.run_dir.join("logs")
    }

    async fn fetch_image(&self, spec: &NodeSpec) -> Result<(), HostError> {
        self.image(spec).await.map(drop)
    }

    async fn images(&self) -> Vec<Image> {
        self.images.lock().await.values().cloned().collect()
    }

    async fn stop(&self) -> Result<(), HostError> {
        let mut nodes = self.nodes.lock().await;
        for node in nodes.values() {
            self.warn_of_failed_companion(node).await;
        }
        let mut each = nodes.values_mut();
        let lost = each.find_map(|n| n.disk.is_lost().then(|| n.unit.id()));
        self.machine.kill_everything().await?;
        nodes.clear();
        // An agent runs in one of these containers, so its swarm task removes them instead.
        if self.inside.is_none() {
            network::remove_run(&self.engine, &self.machine.options.run_id).await?;
        }
        self.machine.register.lock().remove()?;
        lost.map_or(Ok(()), |id| Err(Disk::lost(id, &self.logs())))
    }
}

impl Docker {
    fn dirs(&self, node: &Node) -> (PathBuf, PathBuf) {
        let dir = node.unit.data_dir().unwrap_or(Path::new(DATA));
        let aside = self.machine.scratch().join(node.unit.id().file_name());
        (dir.to_path_buf(), aside)
    }
}

fn find(nodes: &HashMap<usize, Node>, index: usize) -> Result<&Node, HostError> {
    let id = UnitId::Node(index);
    nodes.get(&index).ok_or(HostError::NoSuchUnit { id })
}

/// Changes the owner of a node's data directory to the user that its program runs as.
fn own(dir: &Path, owner: Option<(u32, u32)>) -> Result<(), HostError> {
    owner.map_or(Ok(()), |owner| data::own(dir, owner))
}

/// Checks that this process may connect workers to the engine's bridges.
pub(super) fn can_plug() -> Result<(), HostError> {
    let refused = |reason: String| HostError::Unavailable {
        what: "host docker".into(),
        reason,
        hint: "add --sudo to run as root (CAP_NET_ADMIN, CAP_SYS_ADMIN and CAP_SYS_PTRACE)".into(),
    };
    if namespace::mode().is_some_and(|m| !matches!(m, namespace::Isolation::Loopback { .. })) {
        return Err(refused(
            "this process has already entered a private namespace".into(),
        ));
    }
    NetNs::create().map(|_| ()).map_err(|e| {
        refused(format!(
            "workers need network namespaces on the run's bridge ({e})"
        ))
    })
}
