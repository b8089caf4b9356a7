//! The local host: each node is a process in its own network namespace, and one bridge connects
//! them.
//!
//! The bridge and the veth pairs are inside the run's namespace
//! ([`enter_run_namespace`](super::namespace::enter_run_namespace)), so they disappear with its
//! last process.

use std::collections::HashMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{Mutex, watch};

use super::command::Where;
use super::disk::Disk;
use super::log_files::LogFiles;
use super::machine::{KILL_WITHIN, Machine, blocking};
use super::namespace::{self, Isolation};
use super::register::Registration;
use super::spawn::{self, Launch, open_log};
use super::{
    Amend, DataFate, Host, HostError, HostKind, HostOptions, NetMode, NodeSpec, OwnImage, Process,
    ProcessSpec, Ran, RunAs, Site, Unit, UnitId, data, net, unprivileged,
};

const PREFIX: u8 = 22;

pub(crate) struct Local {
    pub(super) machine: Machine,
    nodes: Mutex<HashMap<usize, Node>>,
}

struct Node {
    spec: NodeSpec,
    unit: Arc<Unit>,
    program: PathBuf,
    exit: watch::Receiver<Option<ExitStatus>>,
    log_files: LogFiles,
    disk: Disk,
}

impl Local {
    /// Registers the run and creates its network.
    ///
    /// # Errors
    /// If the register entry or the bridge cannot be created.
    pub(crate) async fn open(options: HostOptions) -> Result<Self, HostError> {
        static RUNS: AtomicU32 = AtomicU32::new(0);
        let n = RUNS.fetch_add(1, Ordering::Relaxed);
        let register = Registration::create(&options.run_id, HostKind::Local)?;
        let (net, base) = match loopback_reason() {
            None => bridge(n).await.inspect_err(|_| drop(register.remove()))?,
            Some(reason) => (NetMode::Loopback { reason }, loopback_base(&options.run_id)),
        };
        let scratch = register.scratch.display().to_string();
        let site = Site {
            kind: HostKind::Local,
            net,
            base,
            data_dir: format!("{scratch}/node-{{}}/data"),
            nodes: Vec::new(),
        };
        Ok(Self {
            machine: Machine::new(options, site, format!("v{n}"), register),
            nodes: Mutex::default(),
        })
    }

    async fn execute(&self, node: &mut Node, has_new_data: bool) -> Result<(), HostError> {
        let index = node.unit.id();
        let dir = self.dir(index);
        let log = self.machine.log_path(index);
        if let Some(first) = &node.spec.prepare
            && !dir.join(&first.unless).exists()
        {
            let program = program(&first.program)?;
            let mut child = spawn::launch(
                index,
                self.launch(node, &program, &first.args, open_log(&log)?),
            )
            .await?;
            let status = child.wait().await.map_err(HostError::io(&first.program))?;
            if !status.success() {
                return Err(HostError::Start {
                    id: index,
                    reason: format!(
                        "{} ended with {status}; {}; see {}",
                        first.program,
                        super::log::excerpt(&log),
                        log.display()
                    ),
                });
            }
        }
        if has_new_data {
            node.disk.sync(&dir)?;
        }
        let child = spawn::launch(
            index,
            self.launch(node, &node.program, &node.spec.args, open_log(&log)?),
        )
        .await?;
        node.exit = spawn::watch_exit(&node.unit, child);
        self.machine.note_pid(&node.unit)
    }

    fn launch<'a>(
        &'a self,
        node: &'a Node,
        program: &'a Path,
        args: &'a [String],
        log: File,
    ) -> Launch<'a> {
        Launch {
            hosts: None,
            run_id: &self.machine.options.run_id,
            program,
            args,
            env: &node.spec.env,
            cwd: None,
            netns: node.unit.namespace().map(AsRef::as_ref),
            run_as: node.spec.run_as,
            piped: false,
            log,
        }
    }

    fn dir(&self, id: UnitId) -> PathBuf {
        self.machine.scratch().join(id.file_name()).join("data")
    }

    async fn make_dir(&self, id: UnitId, spec: &NodeSpec) -> Result<(PathBuf, Disk), HostError> {
        let dir = self.dir(id);
        std::fs::create_dir_all(&dir).map_err(HostError::io(dir.display()))?;
        let disk = Disk::under(&self.machine, id, spec, &dir).await?;
        data::write_files(&dir, &spec.files)?;
        self.own(&dir, spec)?;
        Ok((dir, disk))
    }

    fn own(&self, dir: &Path, spec: &NodeSpec) -> Result<(), HostError> {
        match unprivileged::owner().filter(|_| spec.run_as == RunAs::Unprivileged) {
            Some(owner) => data::own(dir, owner),
            None => Ok(()),
        }
    }
}

#[async_trait]
impl Host for Local {
    fn site(&self) -> &Site {
        &self.machine.site
    }

    async fn start_node(&self, index: usize, spec: NodeSpec) -> Result<Arc<Unit>, HostError> {
        let id = UnitId::Node(index);
        let program = program(&spec.program).map_err(|e| match &spec.image {
            Some(image) => elsewhere(&spec.program, image),
            None => e,
        })?;
        if let Some(missing) = spec.needs.iter().find(|p| !Path::new(p).exists()) {
            return Err(not_here(missing, &spec.recipe));
        }
        let (dir, disk) = self.make_dir(id, &spec).await?;
        let log_files = LogFiles::follow(vec![disk.open_below(&dir)?], self.machine.log_path(id));
        let netns = self.machine.namespace(id).await?;
        let addr = self.machine.site.addr(id);
        let unit = Unit::new(id, spec.name.clone(), addr, netns).with_data_dir(dir);
        let unit = Arc::new(unit);
        let mut node = Node {
            spec,
            unit: Arc::clone(&unit),
            program,
            exit: watch::channel(None).1,
            log_files,
            disk,
        };
        self.execute(&mut node, true).await?;
        self.machine.note(&unit)?;
        self.nodes.lock().await.insert(index, node);
        Ok(unit)
    }

    async fn kill_node(&self, index: usize) -> Result<(), HostError> {
        let mut nodes = self.nodes.lock().await;
        kill(find(&mut nodes, index)?).await
    }

    async fn restart_node(&self, index: usize, fate: DataFate) -> Result<(), HostError> {
        let mut nodes = self.nodes.lock().await;
        let node = find(&mut nodes, index)?;
        kill(node).await?;
        node.log_files.catch_up();
        let dir = self.dir(node.unit.id());
        node.disk.cut_power(&dir).await?;
        let aside = dir.with_file_name("snapshots");
        let has_new_data = fate != DataFate::Kept;
        let (spec, d) = (node.spec.clone(), dir.clone());
        blocking(move || data::apply(&d, &aside, &fate, &spec.files)).await?;
        self.own(&dir, &node.spec)?;
        self.execute(node, has_new_data).await
    }

    async fn amend_node(&self, index: usize, change: Amend<'_>) -> Result<(), HostError> {
        let mut nodes = self.nodes.lock().await;
        change(&mut find(&mut nodes, index)?.spec);
        Ok(())
    }

    async fn node_exit(&self, index: usize) -> Option<String> {
        let nodes = self.nodes.lock().await;
        let node = nodes.get(&index)?;
        let status = (*node.exit.borrow())?;
        node.log_files.catch_up();
        Some(status.to_string())
    }

    async fn snapshot_node(&self, index: usize, label: &str) -> Result<(), HostError> {
        let mut nodes = self.nodes.lock().await;
        let dir = self.dir(find(&mut nodes, index)?.unit.id());
        let (aside, label) = (dir.with_file_name("snapshots"), label.to_string());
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
        let (unit, env, run_as) = {
            let mut nodes = self.nodes.lock().await;
            let node = find(&mut nodes, index)?;
            (
                Arc::clone(&node.unit),
                node.spec.env.clone(),
                node.spec.run_as,
            )
        };
        let place = Where {
            netns: unit.namespace().map(AsRef::as_ref),
            env,
            unprivileged: run_as == RunAs::Unprivileged,
        };
        self.machine.run(command, place, within).await
    }

    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError> {
        self.machine.run(command, Where::default(), within).await
    }

    fn logs(&self) -> PathBuf {
        self.machine.options.run_dir.join("logs")
    }

    async fn stop(&self) -> Result<(), HostError> {
        let mut nodes = self.nodes.lock().await;
        let mut each = nodes.values_mut();
        let lost = each.find_map(|n| n.disk.is_lost().then(|| n.unit.id()));
        self.machine.kill_everything().await?;
        nodes.clear();
        if let NetMode::Bridge { bridge, .. } = self.machine.site.net.clone() {
            blocking(move || net::remove_link(&bridge)).await?;
        }
        self.machine.register.lock().remove()?;
        lost.map_or(Ok(()), |id| Err(Disk::lost(id, &self.logs())))
    }
}

fn find(nodes: &mut HashMap<usize, Node>, index: usize) -> Result<&mut Node, HostError> {
    let id = UnitId::Node(index);
    nodes.get_mut(&index).ok_or(HostError::NoSuchUnit { id })
}

async fn kill(node: &mut Node) -> Result<(), HostError> {
    if let Some(pid) = node.unit.pid() {
        let left = spawn::kill_all(pid, KILL_WITHIN).await;
        if !left.is_empty() {
            return Err(HostError::Start {
                id: node.unit.id(),
                reason: format!("its processes {left:?} ignore SIGKILL"),
            });
        }
        // Wait until it is reaped, so that the next process is not mistaken for this one.
        let _ = tokio::time::timeout(KILL_WITHIN, node.exit.wait_for(Option::is_some)).await;
    }
    Ok(())
}

fn program(name: &str) -> Result<PathBuf, HostError> {
    spawn::find_program(name).ok_or_else(|| HostError::Unavailable {
        what: "host local".into(),
        reason: format!("{name} is not on PATH"),
        hint: hint(super::images::package_of(name)),
    })
}

/// The error for a program that is missing on this machine, but available in an image.
fn elsewhere(program: &str, image: &OwnImage) -> HostError {
    let package = match image {
        OwnImage::Named(_) => None,
        OwnImage::Packages { packages, .. } => packages.first().map(String::as_str),
    };
    HostError::Unavailable {
        what: "host local".into(),
        reason: format!("{program} is not on PATH"),
        hint: hint(package),
    }
}

fn not_here(path: &str, recipe: &str) -> HostError {
    let recipe = super::images::recipe_of(recipe);
    HostError::Unavailable {
        what: "host local".into(),
        reason: format!("there is no {path}"),
        hint: hint(recipe.and_then(|r| r.packages.first().copied())),
    }
}

fn hint(package: Option<&str>) -> String {
    match package {
        Some(package) => format!("apt-get install {package}, or use --on docker"),
        None => "install it, or use --on docker".into(),
    }
}

fn loopback_reason() -> Option<String> {
    match namespace::mode() {
        Some(Isolation::Root | Isolation::User) => None,
        Some(Isolation::Loopback { reason }) => Some(reason.clone()),
        None => Some("this process has not entered a private namespace".into()),
    }
}

/// Creates the bridge and subnet for this process's nth run. They are in a private namespace, so
/// they cannot collide with anything.
async fn bridge(n: u32) -> Result<(NetMode, Ipv4Addr), HostError> {
    let base = Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 213, 0, 0)) + (n % 64) * 1024);
    let gateway = Ipv4Addr::from(u32::from(base) + 1);
    let name = format!("fp{n}");
    let bridge = name.clone();
    blocking(move || net::make_bridge(&name, gateway, PREFIX)).await?;
    let net = NetMode::Bridge {
        bridge,
        gateway,
        prefix: PREFIX,
    };
    Ok((net, base))
}

/// Picks a part of 127/8 for the run, since all runs on a machine share its loopback interface.
fn loopback_base(run_id: &str) -> Ipv4Addr {
    let hash = super::images::fnv(run_id.as_bytes());
    // FNV mixes the last byte into the bits from 40 up, and hardly into the lower ones.
    let slot = (hash >> 40) as u32 % (128 * 64);
    Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 64, 0, 0)) + slot * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_parts_stay_in_127() {
        for i in 0..1000 {
            let base = loopback_base(&format!("run-{i}"));
            assert_eq!(base.octets()[0], 127);
            assert!(base.octets()[1] >= 64 && base.octets()[1] < 192);
            assert_eq!(u32::from(base) % 1024, 0);
        }
        assert_ne!(loopback_base("a"), loopback_base("b"));
    }
}
