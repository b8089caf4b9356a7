//! Tests restoring a backup into a new cluster. Holders in the backup must keep their locks. Grants
//! made after the backup are lost, but new fencing tokens must still be higher than theirs.
//!
//! Other tests run the restore drill of raftlock/docs/operation.md, restore a backup without its
//! sessions, and check that a damaged backup is rejected.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use raftlock::backup::{Backup, begin_with};
use raftlock::machine::Machine;
use raftlock::wal::RealDir;
use raftlock::{Config, Handle, serve};
use raftlock_client::{AcquireOptions, Api, Outcome, Security, Stream};

use crate::common::{PATIENCE, Server, eventually, free_addr, hold, peers, scratch};

const NET: u8 = 41;

async fn cluster(dir: &Path) -> (Vec<Handle>, Api) {
    let peers = peers(NET, 3);
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let config = Config {
            id,
            peers: peers.clone(),
            groups: 2,
            ..Config::single(free_addr(NET), dir.join(id.to_string()))
        };
        nodes.push(serve(config).await.unwrap());
    }
    for node in &nodes {
        assert!(node.wait_ready(PATIENCE).await, "no leader");
    }
    let endpoints: Vec<String> = nodes.iter().map(|node| node.addr().to_string()).collect();
    let api = Api::new(&endpoints, PATIENCE).unwrap();
    (nodes, api)
}

async fn until_ok<T, F: Future<Output = Outcome<T>>>(mut call: impl FnMut() -> F) -> T {
    eventually("a success", async || call().await.ok()).await
}

async fn take(api: &Api, lock: &str) -> (String, u64) {
    let opened = until_ok(|| api.create_session(60_000, "", Some(lock)))
        .await
        .session;
    let options = AcquireOptions::default();
    let grant = until_ok(|| api.acquire(lock, &opened, &options)).await;
    (opened, grant.token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_rise_above_the_lost_history_and_holders_keep_their_locks() {
    let dir = scratch();
    let (nodes, api) = cluster(&dir.path().join("old")).await;
    // This session is earlier in the log of the lock's group, so a backup with the lock has it too.
    let idle = until_ok(|| api.create_session(3_000, "", Some("held")))
        .await
        .session;
    let (holder, token) = take(&api, "held").await;
    let mut bytes = Vec::new();
    // Followers apply entries slightly later than the leader, so find a backup that has the lock.
    for node in nodes.iter().cycle().take(60) {
        let url = format!("http://{}/v1/admin/backup", node.addr());
        let response = Security::default()
            .http(None)
            .unwrap()
            .get(url)
            .send()
            .await
            .unwrap();
        bytes = response.bytes().await.unwrap().to_vec();
        let (backup, _) = Backup::from_bytes(&bytes).unwrap();
        if (0..2).any(|group| backup.machine(group).unwrap().lock("held").is_some()) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // This grant is lost with the old cluster.
    let (_, lost) = take(&api, "held-later").await;
    for node in nodes {
        node.stop().await;
    }

    let (backup, _) = Backup::from_bytes(&bytes).unwrap();
    assert!(
        backup.restored(0, true).is_err(),
        "an epoch that was used before"
    );
    let restored = backup.restored(7, true).unwrap();
    for id in 1..=3 {
        let data = RealDir::open(&dir.path().join("new").join(id.to_string())).unwrap();
        begin_with(&data, &restored).unwrap();
        assert!(
            begin_with(&data, &restored).is_err(),
            "into a directory in use"
        );
    }
    let (nodes, api) = cluster(&dir.path().join("new")).await;
    let options = AcquireOptions::default();
    until_ok(|| api.keepalive(&holder)).await;
    assert!(
        until_ok(|| api.check("held", token)).await,
        "held as the backup has it"
    );
    let (_, next) = take(&api, "held-later").await;
    assert!(next > lost && next >> 48 == 7, "{next} after {lost}");
    until_ok(|| api.release("held", &holder, token, Some(1))).await;
    let grant = until_ok(|| api.acquire("held", &holder, &options)).await;
    assert!(grant.token > token && grant.token >> 48 == 7);
    // A session without keepalives also expires in the restored epoch.
    eventually("it expires", async || {
        tokio::time::sleep(Duration::from_millis(4_500)).await;
        let error = api.keepalive(&idle).await.result().err()?;
        (error.code == "session_unknown").then_some(())
    })
    .await;
    for node in nodes {
        node.stop().await;
    }
}

fn run(words: &[&str]) -> String {
    let done = Command::new(env!("CARGO_BIN_EXE_raftlock"))
        .args(words)
        .output()
        .unwrap();
    assert!(done.status.success(), "{words:?}: {done:?}");
    String::from_utf8(done.stdout).unwrap()
}

/// The drill of raftlock/docs/operation.md, unchanged except for ports and paths.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_shows_what_a_backup_has_and_leaves_the_cluster_alone() {
    let dir = scratch();
    let at = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let start =
        |data: &str| Server::start(&["--listen", "127.0.0.1:0", "--data", data, "--groups", "2"]);
    let node = start(&at("node"));
    let (stream, _events) = Stream::connect(&node.url()).await.unwrap();
    let (session, grant) = hold(&stream, "jobs/nightly", 30_000).await;
    let (addr, backup, drill) = (node.addr.to_string(), at("backup.bin"), at("drill"));
    run(&["snapshot", &addr, "--out", &backup]);
    let made = run(&[
        "restore",
        &backup,
        "--data",
        &drill,
        "--restore-epoch",
        "65535",
    ]);
    assert!(made.contains("--groups 2"), "{made}");
    let restored = start(&drill);
    let shown = run(&["locks", "--endpoints", &restored.addr.to_string()]);
    assert!(shown.contains("jobs/nightly"), "{shown}");
    let released = stream
        .release("jobs/nightly", &session, grant.token, None)
        .await;
    assert!(released.ok().is_some());
}

#[test]
fn a_backup_without_sessions_and_a_damaged_one() {
    // One group of locks, and the bucket map's.
    let backup = Backup::of(&[Machine::new(), Machine::new()]).unwrap();
    let mut bytes = backup.to_bytes().unwrap();
    let (same, _) = Backup::from_bytes(&bytes).unwrap();
    assert_eq!(same.groups(), 1);
    let restored = same.restored(3, false).unwrap();
    assert_eq!(restored.machine(0).unwrap().restore_epoch(), 3);
    assert!(restored.machine(2).is_err(), "no such group");
    assert!(restored.restored(3, false).is_err(), "the same epoch twice");
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    assert!(Backup::from_bytes(&bytes).is_err());
}
