//! Tests every lock service on real servers. Each must start, report its version and leader,
//! transfer leadership, and recover after a node is killed.
//!
//! `FENCEPOST_SYSTEMS=redis,etcd` selects the systems.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use fencepost_nemesis::ProcId;
use fencepost_systems::host::docker::inspect_image;
use fencepost_systems::host::{
    self, DataFate, Host, HostError, HostKind, HostOptions, NodeSpec, OwnImage, docker,
};
use fencepost_systems::images;
use fencepost_systems::system::{self, Params, Service, System};

use crate::reexec::in_own_process;

const WITHIN: Duration = Duration::from_secs(60);

#[test]
#[ignore = "needs the servers of every system"]
fn every_system_restarts_on_the_local_host() {
    let names = system::all().into_iter().map(|(name, _)| name);
    in_own_process(
        Some(HostKind::Local),
        each(HostKind::Local, names.collect()),
    );
}

/// The systems that a file describes have no image until a run builds it.
#[test]
#[ignore = "needs root, Docker and the images of the built-in systems"]
fn built_in_systems_restart_on_docker() {
    let names = system::SYSTEMS.iter().map(|system| system.name.to_owned());
    in_own_process(
        Some(HostKind::Docker),
        each(HostKind::Docker, names.collect()),
    );
}

async fn each(kind: HostKind, default: Vec<String>) {
    let chosen = std::env::var("FENCEPOST_SYSTEMS");
    let names = chosen.map_or(default, |list| list.split(',').map(String::from).collect());
    // This binary is not `fencepost`, so it cannot act as a raftlock server.
    for name in names.iter().filter(|name| *name != "raftlock") {
        let begun = Instant::now();
        match whole_life(kind, name).await {
            Ok(what) => println!("{name} on {}: {what}, {:.1?}", kind.name(), begun.elapsed()),
            Err(why) => panic!("{name} on {}: {why}", kind.name()),
        }
    }
}

/// An error starts with `FAILED` unless it names something that this machine lacks.
async fn whole_life(kind: HostKind, name: &str) -> Result<String, String> {
    let dir = tempfile::tempdir().unwrap();
    let options = HostOptions {
        run_id: format!("{:08x}", rand::random::<u32>()),
        run_dir: dir.path().into(),
        ..HostOptions::default()
    };
    let system = system::open(name, Params::new()).unwrap();
    let host = host::open(kind, options).await.map_err(|e| e.to_string())?;
    let life = live(&host, system.as_ref(), kind).await;
    if life.as_ref().is_err_and(|e| e.starts_with("FAILED")) {
        keep_logs(dir);
    }
    host.stop().await.unwrap();
    life
}

/// Keeps the logs of a failure for investigation.
fn keep_logs(dir: tempfile::TempDir) {
    println!("logs: {}", dir.keep().display());
}

async fn live(host: &Arc<dyn Host>, system: &dyn System, kind: HostKind) -> Result<String, String> {
    let specs = system.nodes(host.site());
    if kind == HostKind::Docker {
        for spec in &specs {
            let tag = tag(spec);
            let engine = docker::engine().await.unwrap();
            if inspect_image(&engine, &tag).await.is_err() {
                return Err(format!("no image {tag}"));
            }
        }
    }
    let nodes = match host::start_nodes(host.as_ref(), specs).await {
        Ok(nodes) => nodes,
        Err(HostError::Unavailable { reason, .. }) => return Err(reason),
        Err(e) => return Err(format!("FAILED: {e}")),
    };
    let service = system
        .join(host, WITHIN)
        .await
        .map_err(|e| format!("FAILED: {e}"))?;
    assert!(
        service.version.starts_with(|c: char| c.is_ascii_digit()),
        "{:?}",
        service.version
    );
    let mut did = vec![service.version.clone()];
    clocks(&service, nodes.len(), &mut did).await;
    for task in system.maintenance() {
        for node in 0..nodes.len() {
            system.maintain(host, &task, node).await.unwrap();
        }
        did.push(task);
    }
    leadership(&service, &mut did).await;
    if !nodes.is_empty() {
        let begun = Instant::now();
        host.kill_node(0).await.unwrap();
        assert!(nodes[0].pids().is_empty());
        host.restart_node(0, DataFate::Kept).await.unwrap();
        answers(system, host).await;
        did.push(format!("node 0 back after {:.1?}", begun.elapsed()));
    }
    Ok(did.join(", "))
}

fn tag(spec: &NodeSpec) -> String {
    if let Some(OwnImage::Named(image)) = &spec.image {
        return image.clone();
    }
    let Some(OwnImage::Packages { debian, packages }) = &spec.image else {
        return images::recipe_of(&spec.recipe).unwrap().tag();
    };
    let packages: Vec<&str> = packages.iter().map(String::as_str).collect();
    let recipe = images::Recipe {
        release: "",
        name: &spec.recipe,
        base: debian,
        packages: &packages,
        programs: &[],
    };
    recipe.tag()
}

async fn clocks(service: &Service, nodes: usize, did: &mut Vec<String>) {
    let Some(clock) = &service.server_clock else {
        return;
    };
    for n in 0..nodes.min(3) {
        let read = clock.server_time(ProcId::Node(n as u32)).await.unwrap();
        let now = SystemTime::now()
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap();
        assert!(
            now.abs_diff(read) < Duration::from_secs(2),
            "node {n}: {read:?} at {now:?}"
        );
    }
    did.push("clock read".into());
}

async fn leadership(service: &Service, did: &mut Vec<String>) {
    let Some(hint) = &service.leader_hint else {
        return;
    };
    let first = hint.leader().await.expect("a leader");
    did.push(format!("{first} leads"));
    if let Some(transfer) = &service.transfer_leader {
        transfer.transfer(None).await.unwrap();
        let next = another(hint.as_ref(), first).await;
        did.push(format!("handed to {next}"));
    }
    if let Some(promote) = &service.promote {
        let now = hint.leader().await.expect("a leader");
        let to = (0..3).map(ProcId::Node).find(|n| *n != now).unwrap();
        promote.promote(Some(to)).await.unwrap();
        assert_eq!(another(hint.as_ref(), now).await, to);
        did.push(format!("{to} promoted"));
    }
}

async fn another(hint: &dyn fencepost_nemesis::env::LeaderHint, than: ProcId) -> ProcId {
    let end = Instant::now() + Duration::from_secs(20);
    while Instant::now() < end {
        match hint.leader().await {
            Some(id) if id != than => return id,
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    panic!("{than} leads still");
}

/// The node's port accepts connections again.
async fn answers(system: &dyn System, host: &Arc<dyn Host>) {
    let addr = (host.site().node_addr(0), system.port(0).unwrap());
    let end = Instant::now() + WITHIN;
    while Instant::now() < end {
        if tokio::net::TcpStream::connect(addr).await.is_ok() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{addr:?} does not answer after its restart");
}
