//! Helpers for this crate's tests. They build clients, and start real Redis, etcd, ZooKeeper and
//! PostgreSQL servers. A helper panics if its server is not installed, so the tests that need one
//! are marked `#[ignore]`.
#![allow(clippy::unwrap_used)]

pub(crate) mod mock;
pub(crate) mod proxy;
pub(crate) mod record;
mod system_workers;
pub(crate) mod trial;

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use fencepost_testkit::servers::free_addr;

use crate::locks::client::{BoxedLock, LockContext, Signals, Want};
use crate::protocol::{Endpoint, Hold, Mode, Params, StoreConf, SystemConf};
use crate::stores::store::StoreContext;

/// A server process that is killed when this value is dropped.
pub(crate) struct Server {
    child: Child,
    pub addr: String,
    _dir: tempfile::TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts a program and waits until it accepts connections on `port`.
pub(crate) fn start(program: &str, port: u16, args: impl FnOnce(&str) -> Vec<String>) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(program);
    command.args(args(dir.path().to_str().unwrap()));
    run(command, port, dir)
}

fn run(mut command: Command, port: u16, dir: tempfile::TempDir) -> Server {
    let program = command.get_program().to_string_lossy().into_owned();
    let child = command
        .current_dir(dir.path())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let child = child.unwrap_or_else(|e| panic!("{program} does not start: {e}"));
    let addr = format!("127.0.0.1:{port}");
    let mut server = Server {
        child,
        addr,
        _dir: dir,
    };
    let began = Instant::now();
    while std::net::TcpStream::connect(&server.addr).is_err() {
        if let Some(status) = server.child.try_wait().unwrap() {
            panic!("{program} ended at once: {status}");
        }
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "{program} does not answer"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    server
}

pub(crate) fn redis() -> Server {
    let port = free_addr(0).port();
    start("redis-server", port, |_| {
        [
            "--port",
            &port.to_string(),
            "--save",
            "",
            "--appendonly",
            "no",
        ]
        .map(String::from)
        .into()
    })
}

pub(crate) fn params(json: serde_json::Value) -> Params {
    json.as_object().unwrap().clone()
}

pub(crate) fn lock_context(
    name: &str,
    addrs: &[&str],
    json: serde_json::Value,
    client: u32,
) -> LockContext {
    let mut params = params(json);
    if name == "zookeeper" {
        // The server of `zookeeper()` has no followers.
        params.entry("leader_ping_ms").or_insert(0.into());
    }
    LockContext {
        system: SystemConf {
            name: name.into(),
            endpoints: addrs
                .iter()
                .enumerate()
                .map(|(i, a)| Endpoint {
                    name: format!("n{i}"),
                    addr: (*a).into(),
                })
                .collect(),
            params,
        },
        worker: 0,
        client,
        seed: 7,
        timeout: Duration::from_secs(2),
        signals: Signals::new(|_| {}),
        streams: Default::default(),
        mistake: None,
    }
}

/// Creates the named lock client without parameters.
pub(crate) fn lock(name: &str, addrs: &[&str], client: u32) -> BoxedLock {
    let cx = lock_context(name, addrs, serde_json::json!({}), client);
    crate::locks::open(name, cx).unwrap()
}

pub(crate) fn store_context(kind: &str, addr: &str, fenced: bool) -> StoreContext {
    StoreContext {
        conf: StoreConf {
            kind: kind.into(),
            addr: addr.into(),
            fenced,
            params: Params::new(),
        },
        worker: 0,
        client: 0,
        timeout: Duration::from_secs(2),
        pipeline: Default::default(),
    }
}

pub(crate) fn want(key: &str, ttl_ms: u64, wait_ms: u64) -> Want {
    Want {
        key: key.into(),
        mode: Mode::Exclusive,
        ttl: Some(Duration::from_millis(ttl_ms)),
        wait: Duration::from_millis(wait_ms),
        permits: None,
        request: 1,
    }
}

pub(crate) fn access(key: &str, fence: u64) -> Hold {
    Hold {
        client: 0,
        key: key.into(),
        owner: format!("o{fence}").into(),
        fence: Some(crate::protocol::Fence(fence)),
    }
}

pub(crate) fn etcd() -> Server {
    let (port, peer) = (free_addr(0).port(), free_addr(0).port());
    start("etcd", port, |dir| {
        let (client, peer) = (
            format!("http://127.0.0.1:{port}"),
            format!("http://127.0.0.1:{peer}"),
        );
        [
            ("--data-dir", format!("{dir}/data").as_str()),
            ("--listen-client-urls", &client),
            ("--advertise-client-urls", &client),
            ("--listen-peer-urls", &peer),
            ("--initial-advertise-peer-urls", &peer),
            ("--initial-cluster", &format!("default={peer}")),
        ]
        .iter()
        .flat_map(|(k, v)| [(*k).to_owned(), (*v).to_owned()])
        .collect()
    })
}

pub(crate) fn zookeeper() -> Server {
    let port = free_addr(0).port();
    let server = start("java", port, |dir| {
        let conf = format!("{dir}/zoo.cfg");
        let text = format!(
            "tickTime=200\ndataDir={dir}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\n"
        );
        std::fs::write(&conf, text).unwrap();
        let classpath = "/usr/share/java/zookeeper.jar:/usr/share/java/*:/etc/zookeeper/conf";
        [
            "-Xmx128m",
            "-cp",
            classpath,
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            &conf,
        ]
        .map(String::from)
        .into()
    });
    until_ready("zookeeper", || {
        use std::io::{Read, Write};
        let Ok(mut socket) = std::net::TcpStream::connect(&server.addr) else {
            return false;
        };
        let patience = Some(Duration::from_millis(500));
        let mut answer = [0; 4096];
        socket.set_read_timeout(patience).is_ok()
            && socket.write_all(b"srvr").is_ok()
            && socket
                .read(&mut answer)
                .is_ok_and(|n| String::from_utf8_lossy(&answer[..n]).contains("Zookeeper version"))
    });
    server
}

/// Starts PostgreSQL. If the tests run as root, it runs as another user, because it refuses to run
/// as root.
pub(crate) fn postgres() -> Server {
    use std::os::unix::process::CommandExt;
    let bin = std::fs::read_dir("/usr/lib/postgresql")
        .ok()
        .and_then(|dirs| dirs.flatten().map(|d| d.path().join("bin")).max());
    let bin = bin.expect("this test needs /usr/lib/postgresql");
    let number = |args: &[&str]| -> Option<u32> {
        let out = Command::new("id").args(args).output().ok()?;
        String::from_utf8(out.stdout).ok()?.trim().parse().ok()
    };
    let dir = tempfile::tempdir().unwrap();
    let mut commands = [
        Command::new(bin.join("initdb")),
        Command::new(bin.join("postgres")),
    ];
    if number(&["-u"]) == Some(0) {
        let ids = number(&["-u", "postgres"]).zip(number(&["-g", "postgres"]));
        let (uid, gid) = ids.expect("this test needs the user postgres");
        std::os::unix::fs::chown(dir.path(), Some(uid), Some(gid)).unwrap();
        for command in &mut commands {
            command.uid(uid).gid(gid);
        }
    }
    let data = dir.path().join("data");
    let [mut initdb, mut server] = commands;
    initdb
        .arg("-D")
        .arg(&data)
        .args(["-U", "postgres", "-A", "trust", "--no-sync"]);
    let out = initdb.current_dir(dir.path()).output().unwrap();
    assert!(out.status.success(), "initdb: {out:?}");
    let port = free_addr(0).port();
    server
        .arg("-D")
        .arg(&data)
        .args(["-F", "-h", "127.0.0.1", "-p", &port.to_string()]);
    // The server gets killed, and would otherwise leave files in /dev/shm.
    server.arg("--dynamic_shared_memory_type=mmap");
    server.arg("-k").arg(dir.path());
    let server = run(server, port, dir);
    until_ready("postgres", || {
        let mut ask = Command::new(bin.join("pg_isready"));
        let ask = ask.args(["-q", "-h", "127.0.0.1", "-p", &port.to_string()]);
        ask.status().is_ok_and(|s| s.success())
    });
    server
}

fn until_ready(what: &str, mut ready: impl FnMut() -> bool) {
    let began = Instant::now();
    while !ready() {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "{what} does not get ready"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}
