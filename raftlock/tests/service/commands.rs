//! Tests what the `raftlock` subcommands print, their exit codes and the permissions of their
//! files, and the messages that a node logs.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use raftlock_client::{Client, ClientOptions, Mode};

use crate::common::{
    Server, certificates, eventually, free_addr, patient, peers_argument, scratch,
};

/// Runs `raftlock` with these endpoints. Returns whether it succeeded, its stdout and its stderr.
fn raftlock(endpoints: &str, args: &[&str]) -> (bool, String, String) {
    let (code, printed, said) = raftlock_code(endpoints, args);
    (code == 0, printed, said)
}

/// Like `raftlock`, but returns the exit code.
fn raftlock_code(endpoints: &str, args: &[&str]) -> (i32, String, String) {
    let done = Command::new(env!("CARGO_BIN_EXE_raftlock"))
        .args(args)
        .env("RAFTLOCK_ENDPOINTS", endpoints)
        .env("RUST_LOG", "error")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        done.status.code().unwrap(),
        text(done.stdout),
        text(done.stderr),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_locks_are_listed_though_a_node_does_not_answer() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let server = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let client = Client::new(&[server.url()], patient()).unwrap();
    let mut guards = Vec::new();
    for name in ["jobs/a", "jobs/b", "other"] {
        let guard = client.lock(name, Mode::Exclusive, Duration::ZERO).await;
        guards.push(guard.unwrap());
    }
    let endpoints = format!("{},{}", free_addr(51), server.addr);
    let (code, listed, said) = raftlock_code(&endpoints, &["locks", "--prefix", "jobs/"]);
    assert!(code == 69 && listed.lines().count() == 2, "{listed}{said}");
    assert!(
        said.contains("127.0.51.1") && said.contains("refused"),
        "{said}"
    );
    let (_, listed, _) = raftlock(&endpoints, &["locks"]);
    assert_eq!(listed.lines().count(), 3, "{listed}");
    // A lookup by name also works if the first endpoints are dead.
    let dead = format!("{},{}", free_addr(51), free_addr(51));
    let (code, shown, said) =
        raftlock_code(&format!("{dead},{}", server.addr), &["locks", "other"]);
    assert!(
        code == 0 && shown.contains("\"held\":true"),
        "{shown}{said}"
    );
    let (code, shown, _) = raftlock_code(&endpoints, &["status"]);
    assert!(code == 69 && shown.contains("node 1"), "{shown}");
    let (code, _, _) = raftlock_code(&server.addr.to_string(), &["status"]);
    assert_eq!(code, 0);
    let nobody = free_addr(51).to_string();
    let (done, _, said) = raftlock(&nobody, &["locks"]);
    assert!(!done && said.contains("no node returned"), "{said}");
    client.close().await;
}

#[test]
fn a_backup_is_for_its_owner_only_and_so_is_the_data() {
    let dir = scratch();
    let (data, out) = (dir.path().join("data"), dir.path().join("backup"));
    let server = Server::start(&["--listen", "127.0.0.1:0", "--data", data.to_str().unwrap()]);
    std::fs::write(&out, "an older one, which everybody may read").unwrap();
    let endpoints = server.addr.to_string();
    let args = ["snapshot", &endpoints, "--out", out.to_str().unwrap()];
    let (done, said, why) = raftlock(&endpoints, &args);
    assert!(done && said.starts_with("1 groups"), "{said}{why}");
    for path in [&data, &out] {
        let mode = std::fs::metadata(path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{}: {mode:o}", path.display());
    }
}

#[test]
fn a_file_without_a_key_is_called_so() {
    let dir = scratch();
    let (_, cert, _) = certificates(dir.path(), "node", "127.0.0.1");
    let text = format!(
        "listen = \"127.0.0.1:0\"\ndata = {:?}\n[tls]\ncert = {cert:?}\nkey = {cert:?}\n",
        dir.path().join("data")
    );
    let file = dir.path().join("node.toml");
    std::fs::write(&file, text).unwrap();
    let (done, _, why) = raftlock("", &["serve", "--config", file.to_str().unwrap()]);
    let file = cert.display();
    assert!(
        !done && why.contains(&format!("{file}: holds no private key")),
        "{why}"
    );
}

fn replica(dir: &Path, id: u64, peers: &str) -> Server {
    let (data, id) = (dir.join(id.to_string()), id.to_string());
    Server::start_logging(&[
        "--listen",
        "127.0.52.1:0",
        "--data",
        data.to_str().unwrap(),
        "--id",
        &id,
        "--peers",
        peers,
    ])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_replica_does_not_fill_the_log() {
    let dir = scratch();
    let peers = peers_argument(52, 3);
    let mut nodes: Vec<Server> = (1..=2).map(|id| replica(dir.path(), id, &peers)).collect();
    let client = Client::new(&[nodes[0].url()], ClientOptions::default()).unwrap();
    eventually("a lock", async || {
        client.lock("a", Mode::Exclusive, Duration::ZERO).await.ok()
    })
    .await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    for node in &nodes {
        let said = node.said();
        assert!(said.contains("no connection; trying again"), "{said}");
        assert!(said.lines().count() < 40, "{said}");
    }
    for node in &mut nodes {
        node.signal("TERM");
        node.ended();
        let said = node.said();
        assert!(
            said.contains("stopping") && !said.contains("ERROR"),
            "{said}"
        );
    }
}

#[test]
fn why_there_is_no_lock_is_said_by_the_exit_code() {
    let dir = scratch();
    let text = "[namespaces.jobs]\ntokens = [\"a-token-for-the-jobs-1\"]\n";
    let server = Server::configured(dir.path(), text);
    let at = server.addr.to_string();
    let lock = |endpoints: &str, token: &str, name: &str| {
        let args = ["lock", name, "--wait-ms=0", "--token", token, "--", "true"];
        raftlock_code(endpoints, &args)
    };
    let token = "a-token-for-the-jobs-1";
    assert_eq!(lock(&at, token, "jobs/a").0, 0);
    for (name, shown) in [
        ("jobs/..", token),
        ("jobs/a", "another-token-0001"),
        ("other/a", token),
    ] {
        let (code, _, said) = lock(&at, shown, name);
        assert_eq!(code, 78, "{name}: {said}");
    }
    let (code, _, said) = lock(&free_addr(51).to_string(), token, "jobs/a");
    assert_eq!(code, 69, "{said}");
}

#[test]
fn a_lone_node_that_leads_on_says_so() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let server = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let at = server.addr.to_string();
    let (done, said, why) = raftlock("", &["transfer-leader", &at]);
    assert!(!done && said.contains("\"still_leading\":1"), "{said}{why}");
    assert!(why.contains("still leads 1 group"), "{why}");
}
