//! Tests `fencepost run` against servers that Fencepost did not start. The test starts a server
//! itself, and gives the run only its address.

use std::net::TcpStream;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use fencepost_testkit::servers::free_addr;

use crate::common::*;

struct Server {
    child: Child,
    addr: String,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts a server on loopback, with its data in `dir`.
fn server(dir: &Path) -> Server {
    let addr = free_addr(0).to_string();
    let line = format!(
        "node raftlock --listen={addr} --data={} --id=1 --min-ttl-ms=100 --trust-network",
        dir.join("data").display()
    );
    let server = Server {
        child: start(dir, &line),
        addr,
    };
    let end = Instant::now() + Duration::from_secs(20);
    while TcpStream::connect(&server.addr).is_err() {
        assert!(Instant::now() < end, "the server did not start");
        std::thread::sleep(Duration::from_millis(20));
    }
    server
}

fn describe(dir: &Path, addr: &str, more: &str) {
    let text = format!("like = \"raftlock\"\nendpoints = [\"{addr}\"]\n{more}");
    std::fs::write(dir.join("theirs.toml"), text).unwrap();
}

#[test]
#[ignore = "needs nft and namespaces"]
fn workers_are_hit_and_the_servers_serve_on() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = server(dir.path());
    describe(dir.path(), &server.addr, "");
    for scenario in ["healthy", "client-pause", "holder-cut-off"] {
        let line = format!("run {scenario} --system theirs.toml --seed 1 --out {scenario}");
        let out = fencepost(dir.path(), &line);
        assert_eq!(code(&out), 0, "{scenario}: {}", told(&out));
        let run = dir.path().join(scenario);
        assert_eq!(verdict(&run, "available"), "holds", "{scenario}");
        nothing_left(&run);
        assert!(server.child.try_wait().unwrap().is_none(), "{scenario}");
    }
}

#[test]
fn a_wrong_address_is_named_before_anything_starts() {
    let dir = tempfile::tempdir().unwrap();
    let addr = free_addr(0).to_string();
    describe(dir.path(), &addr, "");
    let out = fencepost(dir.path(), "run healthy --system theirs.toml --out run");
    assert_eq!(code(&out), 3, "{}", told(&out));
    let said = stderr(&out);
    assert!(said.contains(&addr), "{said}");
    assert!(said.contains("the port is correct"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(!dir.path().join("run").exists());
}

#[test]
#[ignore = "slow"]
fn their_servers_are_hit_by_hooks_only() {
    let dir = tempfile::tempdir().unwrap();
    let plan = |scenario: &str| {
        let line = format!("run {scenario} --system theirs.toml --seed 1");
        let (run, plan) = (line.clone() + " --out run", line + " --plan");
        (fencepost(dir.path(), &plan), fencepost(dir.path(), &run))
    };
    let server = server(dir.path());
    describe(dir.path(), &server.addr, "");
    for scenario in ["service-down", "disk-full"] {
        let (planned, run) = plan(scenario);
        assert_eq!(code(&planned), code(&run), "{scenario}: {}", told(&planned));
        assert_ne!(code(&run), 0, "{scenario}");
        for said in [stderr(&planned), stderr(&run)] {
            assert!(
                said.contains("Fencepost does not manage"),
                "{scenario}: {said}"
            );
        }
    }
    let pid = server.child.id();
    let hooks = format!(
        "[hooks]\npause = {{ run = [\"kill\", \"-STOP\", \"{pid}\"] }}\nresume = {{ run = [\"kill\", \"-CONT\", \"{pid}\"] }}\n"
    );
    describe(dir.path(), &server.addr, &hooks);
    let (planned, run) = plan("nodes-pause");
    assert_eq!(code(&planned), 0, "{}", told(&planned));
    let said = stdout(&planned);
    assert!(said.contains(&format!("kill -STOP {pid}")), "{said}");
    assert_eq!(code(&run), 0, "{}", told(&run));
}
