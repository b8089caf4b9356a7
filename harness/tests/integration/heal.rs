//! Tests `fencepost heal`, which cleans up after a crashed run. Each test kills a controller with
//! SIGKILL while a node and a worker are paused. `heal` must then remove everything that belongs to
//! the run, and nothing else.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fencepost_systems::host::spawn::{RUN_VAR, find_program};
use fencepost_systems::host::{
    self, HostKind, HostOptions, ProcessSpec, UnitId, docker, proc, register,
};
use fencepost_systems::{heal, images, system};
use fencepost_testkit::servers::eventually;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::common::require;
use crate::reexec::{in_own_process, this_test};

/// Set in the process that acts as the controller. Its value is the run's id.
const CONTROLLER: &str = "FENCEPOST_TEST_CONTROLLER";
/// Precedes the pids in the controller's output.
const PIDS: &str = "pids: ";

#[test]
#[ignore = "needs redis-server"]
fn a_killed_local_run_is_healed() {
    require(&["redis-server"]);
    is_healed(HostKind::Local);
}

#[test]
#[ignore = "needs root and Docker"]
fn a_killed_docker_run_is_healed() {
    is_healed(HostKind::Docker);
}

fn is_healed(kind: HostKind) {
    match std::env::var(CONTROLLER) {
        Ok(run_id) => controller(kind, &run_id),
        Err(_) => in_own_process(None, killed_in_the_middle(kind)),
    }
}

/// A run that does nothing until it is killed. Prints the pids of its node and worker.
fn controller(kind: HostKind, run_id: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let options = HostOptions {
            run_id: run_id.into(),
            run_dir: std::env::temp_dir().join(format!("heal-test-{run_id}")),
            ..HostOptions::default()
        };
        let host = host::open(kind, options).await.unwrap();
        // A layered disk adds a process and a mount to clean up.
        let disk = system::Params::from_iter([("disk".into(), "layered".into())]);
        let redis = system::open("redis", disk).unwrap();
        let node = redis.nodes(host.site()).remove(0);
        let node = host.start_node(0, node).await.unwrap();
        redis.join(&host, Duration::from_secs(20)).await.unwrap();
        let worker = ProcessSpec {
            id: UnitId::Worker(0),
            program: "/bin/sh".into(),
            // Its child has its own session, so only the mark in its environment identifies it.
            args: vec!["-c".into(), "setsid sleep 1000 & exec sleep 1000".into()],
            env: BTreeMap::new(),
        };
        let worker = host.start_process(worker).await.unwrap();
        let has_child = async || (worker.unit.pids().len() >= 2).then_some(());
        eventually("the worker has started its child", has_child).await;
        println!(
            "{PIDS}{} {}",
            node.pid().unwrap(),
            worker.unit.pid().unwrap()
        );
        std::io::stdout().flush().unwrap();
        std::future::pending::<()>().await;
    });
}

async fn killed_in_the_middle(host: HostKind) {
    let kind = host.name();
    let run_id = format!("heal{}{kind}", std::process::id());
    let mut run = start(host, &run_id);
    let line = BufReader::new(run.0.stdout.take().unwrap())
        .lines()
        .find_map(|line| Some(line.unwrap().split_once(PIDS)?.1.to_owned()))
        .expect("the controller prints its pids");
    let pids: Vec<i32> = line
        .split_whitespace()
        .map(|p| p.parse().unwrap())
        .collect();
    assert_eq!(pids.len(), 2, "the controller said {line:?}");
    // Redis overwrites its environment with its title, so only its pid identifies it.
    assert!(proc::with_env(RUN_VAR, &run_id).len() >= 2);
    for pid in &pids {
        kill(Pid::from_raw(*pid), Signal::SIGSTOP).unwrap();
    }
    let foreign = Foreign::make(kind, &run_id).await;

    // A run must not be cleaned up while its controller is alive.
    assert!(heal::heal().await.unwrap().alive.contains(&run_id));
    assert!(proc::alive(pids[0]) && proc::alive(pids[1]));

    drop(run);
    let late = late_container(kind, &run_id);
    let (healed, ()) = tokio::join!(heal::heal(), late);
    let healed = healed.unwrap();
    println!("{kind}: {healed:?}");
    assert!(healed.runs.contains(&run_id), "{healed:?}");
    for pid in pids {
        assert!(!proc::alive(pid));
    }
    assert!(proc::with_env(RUN_VAR, &run_id).is_empty());
    let dir = register::directory().unwrap();
    assert!(!dir.join(format!("{run_id}.jsonl")).exists());
    assert!(
        !std::env::temp_dir()
            .join(format!("fencepost-run-{run_id}"))
            .exists()
    );
    foreign.survives(&run_id).await;
    std::fs::remove_dir_all(std::env::temp_dir().join(format!("heal-test-{run_id}"))).unwrap();
}

/// Kills the controller if a test fails.
struct Controller(Child);

impl Drop for Controller {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(kind: HostKind, run_id: &str) -> Controller {
    let child = this_test(Some(kind))
        .env(CONTROLLER, run_id)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    Controller(child)
}

/// Resources that resemble a run's but must be left alone, and one table that belongs to the run.
struct Foreign {
    table: Option<String>,
    container: Option<String>,
}

impl Foreign {
    async fn make(kind: &str, run_id: &str) -> Self {
        let table = format!("foreign_{run_id}");
        let table = nft(&["add", "table", "ip", &table]).then_some(table);
        if table.is_some() {
            assert!(nft(&[
                "add",
                "table",
                "ip",
                &format!("fencepost_{run_id}_f1")
            ]));
        }
        let container = match kind {
            "docker" => Some(foreign_container(run_id).await),
            _ => None,
        };
        Self { table, container }
    }

    async fn survives(&self, run_id: &str) {
        if let Some(table) = &self.table {
            assert!(
                nft(&["list", "table", "ip", table]),
                "the foreign table is gone"
            );
            assert!(!nft(&[
                "list",
                "table",
                "ip",
                &format!("fencepost_{run_id}_f1")
            ]));
        }
        let Some(container) = &self.container else {
            return;
        };
        let engine = docker::engine().await.unwrap();
        let label = format!("{}={run_id}", docker::LABEL);
        let filters = std::collections::HashMap::from([("label", vec![label.as_str()])]);
        let options = bollard::query_parameters::ListContainersOptionsBuilder::default()
            .all(true)
            .filters(&filters)
            .build();
        assert!(
            engine
                .list_containers(Some(options))
                .await
                .unwrap()
                .is_empty()
        );
        let links = Path::new("/sys/class/net").read_dir().unwrap();
        let links = links.filter(|l| {
            l.as_ref()
                .unwrap()
                .file_name()
                .to_string_lossy()
                .starts_with("fp")
        });
        println!("interfaces called fp…: {}", links.count());
        let none = None::<bollard::query_parameters::InspectContainerOptions>;
        let found = engine.inspect_container(container, none).await.unwrap();
        assert_eq!(
            found.state.unwrap().running,
            Some(true),
            "the foreign container is gone"
        );
    }
}

impl Drop for Foreign {
    fn drop(&mut self) {
        if let Some(table) = &self.table {
            nft(&["delete", "table", "ip", table]);
        }
        if let Some(container) = &self.container {
            let _ = Command::new("docker")
                .args(["rm", "-f", container])
                .output();
        }
    }
}

/// A container with Fencepost's label, whose run is not in the register.
async fn foreign_container(run_id: &str) -> String {
    let engine = docker::engine().await.unwrap();
    let image = images::recipe_of("redis").unwrap().tag();
    let body = bollard::models::ContainerCreateBody {
        image: Some(image),
        cmd: Some(vec!["sleep".into(), "60".into()]),
        labels: Some([(docker::LABEL.to_string(), format!("other-{run_id}"))].into()),
        ..Default::default()
    };
    let id = engine.create_container(None, body).await.unwrap().id;
    let none = None::<bollard::query_parameters::StartContainerOptions>;
    engine.start_container(&id, none).await.unwrap();
    id
}

/// Imitates a container that the dead controller had requested, and that appears during the
/// clean-up.
async fn late_container(kind: &str, run_id: &str) {
    if kind != "docker" {
        return;
    }
    tokio::time::sleep(Duration::from_millis(700)).await;
    let engine = docker::engine().await.unwrap();
    let body = bollard::models::ContainerCreateBody {
        image: Some(images::recipe_of("redis").unwrap().tag()),
        labels: Some([(docker::LABEL.to_string(), run_id.to_string())].into()),
        ..Default::default()
    };
    engine.create_container(None, body).await.unwrap();
}

fn nft(args: &[&str]) -> bool {
    let Some(nft) = find_program("nft") else {
        return false;
    };
    let done = Command::new(nft).args(args).output();
    done.is_ok_and(|o| o.status.success())
}
