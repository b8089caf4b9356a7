//! Tests the code that starts, kills and removes servers in Docker containers, by calling it
//! directly with a real Redis. The tests need root and Docker, and `.ci/e2e` runs them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use fencepost_systems::host::{
    self, Containers, DataFate, Host, HostError, HostKind, HostOptions, NodeSpec, OwnImage,
    ProcessSpec, Running, UnitId, docker, proc,
};
use fencepost_systems::images::{self, Say};
use fencepost_systems::system;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const WITHIN: Duration = Duration::from_secs(20);

async fn ask(addr: SocketAddr, command: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(addr).await?;
    stream
        .write_all(format!("{command}\r\n").as_bytes())
        .await?;
    let mut answer = vec![0; 100];
    let n = stream.read(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer[..n])
        .trim()
        .replace("\r\n", " "))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and Docker"]
async fn redis_lives_dies_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let options = HostOptions {
        run_id: format!("test-{}", std::process::id()),
        run_dir: dir.path().into(),
        say: Say::new(|line| println!("{line}")),
        ..HostOptions::default()
    };
    let host = host::open(HostKind::Docker, options).await.unwrap();
    let params = serde_json::from_str(r#"{"aof":"always"}"#).unwrap();
    let redis = system::open("redis", params).unwrap();
    let spec = redis.nodes(host.site()).remove(0);
    let node = host.start_node(0, spec).await.unwrap();
    let service = redis.join(&host, WITHIN).await.unwrap();
    println!("redis {} from {:?}", service.version, host.images().await);
    let told = redis.client(host.site()).endpoints.remove(0);
    let addr: std::net::SocketAddr = told.addr.parse().unwrap();
    assert_eq!(addr.ip(), host.site().node_addr(0));

    ask(addr, "SET k v").await.unwrap();
    host.snapshot_node(0, "with-k").await.unwrap();
    let again = async |fate| {
        host.kill_node(0).await.unwrap();
        assert!(node.pids().is_empty());
        assert!(ask(addr, "PING").await.is_err());
        host.restart_node(0, fate).await.unwrap();
        redis.join(&host, WITHIN).await.unwrap();
        ask(addr, "GET k").await.unwrap()
    };
    let namespace = std::fs::read_link(node.netns().unwrap()).unwrap();
    assert_eq!(again(DataFate::Kept).await, "$1 v");
    assert_eq!(again(DataFate::Wiped).await, "$-1");
    assert_eq!(again(DataFate::Snapshot("with-k".into())).await, "$1 v");
    let mounts = || std::fs::read_link(format!("/proc/{}/ns/mnt", node.pid().unwrap())).unwrap();
    let first = mounts();
    to_another_image(&*host).await;
    assert_eq!(again(DataFate::Kept).await, "$1 v");
    assert_ne!(mounts(), first, "another container, with the same data");
    let pid = node.pid().unwrap();
    let now = std::fs::read_link(format!("/proc/{pid}/ns/net")).unwrap();
    assert_eq!(now, namespace, "a restart keeps the namespace");

    worker_reaches(&*host, addr).await;
    assert!(
        std::fs::read_to_string(dir.path().join("logs/node-0.log"))
            .unwrap()
            .contains("Ready")
    );
    assert_eq!(host.node_exit(0).await, None);
    host.kill_node(0).await.unwrap();
    let how = host.node_exit_within(0, Duration::from_secs(5)).await;
    assert_eq!(how.as_deref(), Some("signal: 9 (SIGKILL)"));
    let run = host.site().clone();
    host.stop().await.unwrap();
    assert!(!proc::alive(pid));
    nothing_left(&format!("test-{}", std::process::id())).await;
    println!("{run:?}");
}

/// Naming the image by its id makes it look different to the host, without building another.
async fn to_another_image(host: &dyn Host) {
    let id = host.images().await.remove(0).id;
    let other = |spec: &mut NodeSpec| spec.image = Some(OwnImage::Named(id.clone()));
    host.amend_node(0, &other).await.unwrap();
}

/// Runs a local program that has its own address on the run's network.
async fn worker_reaches(host: &dyn Host, redis: SocketAddr) {
    let script = r#"
import socket, sys
s = socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=5)
s.sendall(b"PING\r\n")
print(s.recv(100).decode().strip(), s.getsockname()[0], flush=True)
sys.stdin.read()
"#;
    let spec = ProcessSpec {
        id: UnitId::Worker(1),
        program: "python3".into(),
        args: vec![
            "-c".into(),
            script.into(),
            redis.ip().to_string(),
            redis.port().to_string(),
        ],
        env: BTreeMap::new(),
    };
    let mut worker = host.start_process(spec).await.unwrap();
    let mut line = String::new();
    BufReader::new(&mut worker.stdout)
        .read_line(&mut line)
        .await
        .unwrap();
    let own = host.site().addr(UnitId::Worker(1));
    assert_eq!(line.trim(), format!("+PONG {own}"));
}

/// Containers and a network that Fencepost did not create. They are removed when the test ends.
struct Foreign {
    network: String,
    names: Vec<String>,
}

impl Foreign {
    fn start(image: &str) -> Self {
        let network = format!("foreign-{}", std::process::id());
        docker_says(&["network", "create", &network]);
        let names: Vec<String> = (0..3).map(|n| format!("{network}-{n}")).collect();
        // Start them in reverse, so that the order of their addresses differs from that of their
        // names.
        for name in names.iter().rev() {
            let run = ["run", "-d", "--name", name, "--network", &network, image];
            docker_says(&[&run[..], &["redis-server"]].concat());
        }
        Self { network, names }
    }

    fn addresses(&self) -> Vec<String> {
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let of = |name: &String| docker_says(&["inspect", "-f", format, name]);
        self.names.iter().map(of).collect()
    }

    async fn attach(&self, run_dir: &Path) -> Result<Arc<dyn Host>, HostError> {
        let wanted = Containers {
            names: self.names.clone(),
            ..Containers::default()
        };
        let options = HostOptions {
            run_id: format!("attached-{}", std::process::id()),
            run_dir: run_dir.into(),
            running: Some(Running::Containers(wanted)),
            ..HostOptions::default()
        };
        host::open(HostKind::Docker, options).await
    }
}

impl Drop for Foreign {
    fn drop(&mut self) {
        let rm = ["rm", "-f", "-v"].map(String::from);
        let all = rm.iter().chain(&self.names);
        let _ = Command::new("docker").args(all).output();
        let network = ["network", "rm", &self.network];
        let _ = Command::new("docker").args(network).output();
    }
}

fn docker_says(words: &[&str]) -> String {
    let out = Command::new("docker").args(words).output().unwrap();
    assert!(out.status.success(), "docker {words:?}: {out:?}");
    String::from_utf8_lossy(&out.stdout).trim().into()
}

/// The engine gives a starting container the lowest free address, which may belong to a stopped
/// one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and Docker"]
async fn containers_of_others_come_back_to_their_own_addresses() {
    let tag = images::recipe_of("redis").unwrap().tag();
    let foreign = Foreign::start(&tag);
    let before = foreign.addresses();
    let dir = tempfile::tempdir().unwrap();
    // A paused container must be rejected, because it would not respond and give no reason.
    docker_says(&["pause", &foreign.names[1]]);
    let refused = foreign.attach(dir.path()).await.err().unwrap().to_string();
    let paused = format!("container {}: it is paused", foreign.names[1]);
    assert!(refused.contains(&paused), "{refused}");
    docker_says(&["unpause", &foreign.names[1]]);
    let host = foreign.attach(dir.path()).await.unwrap();
    for node in 0..3 {
        host.kill_node(node).await.unwrap();
    }
    for node in 0..2 {
        host.restart_node(node, DataFate::Kept).await.unwrap();
    }
    // The last container stays down until the run ends.
    host.stop().await.unwrap();
    assert_eq!(foreign.addresses(), before);
}

async fn nothing_left(run_id: &str) {
    let engine = docker::engine().await.unwrap();
    let name = format!("fencepost-{run_id}");
    assert!(
        engine
            .inspect_network(
                &name,
                None::<bollard::query_parameters::InspectNetworkOptions>
            )
            .await
            .is_err()
    );
    let node = format!("{name}-node-0");
    assert!(
        engine
            .inspect_container(
                &node,
                None::<bollard::query_parameters::InspectContainerOptions>
            )
            .await
            .is_err()
    );
    assert!(proc::with_env("FENCEPOST_RUN", run_id).is_empty());
}
