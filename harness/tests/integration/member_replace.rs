//! Tests the `member-replace` fault, which replaces one server of a real cluster under load. For
//! raftlock, it also tests the faults that add servers, move locks between Raft groups, and upgrade
//! the data format.

use crate::common::*;

/// Leases and allowances are long, so that the result does not depend on the machine's speed.
const SCENARIO: &str = r#"
timeout = "10s"
lease = { ttl = "4s" }
load = { rate = 10.0, best_effort = true, duration = "2s", calm = "1s" }
allow = { min_grants = 1, recovery = "60s" }
faults = [{ fault = "member-replace", target = "node:0", at = "1s" }]
expect = { available = "any", freed-in-time = "any", fair = "any", double-holder.limit = "any" }
"#;

fn run(system: &str) -> (tempfile::TempDir, std::process::Output) {
    run_of(SCENARIO, system)
}

fn run_of(scenario: &str, system: &str) -> (tempfile::TempDir, std::process::Output) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("own.toml"), scenario).unwrap();
    let line = format!("run own.toml --system {system} --seed 1 --out run");
    let out = fencepost(dir.path(), &line);
    (dir, out)
}

fn is_replaced(system: &str) {
    let (dir, out) = run(system);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let run = dir.path().join("run");
    let member = &receipts(&run, "member-replace", "installed")[0]["node:0"];
    assert_ne!(member["was"], member["is"]);
    assert_eq!(
        receipts(&run, "member-replace", "healed")[0]["node:0"],
        member["is"]
    );
    nothing_left(&run);
}

#[test]
fn a_replica_of_raftlock() {
    is_replaced("raftlock --param nodes=3");
}

#[test]
fn raftlock_grows_moves_its_buckets_and_is_upgraded() {
    let faults = r#""member-add", target = ["node:1", "node:2"], at = "500ms" },
        { fault = "bucket-move", target = "all", at = "750ms" },
        { fault = "format-upgrade", target = "all""#;
    let scenario = SCENARIO.replace(r#""member-replace", target = "node:0""#, faults);
    let (dir, out) = run_of(
        &scenario,
        "raftlock --param nodes=3 --param founders=1 --param groups=2",
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
    let run = dir.path().join("run");
    assert_eq!(receipts(&run, "member-add", "installed")[0]["is"], 3);
    let kept = &receipts(&run, "bucket-move", "installed")[0]["is"];
    assert!(kept[0] == 4096 || kept[1] == 4096, "{kept}");
    let next = raftlock::format::FORMAT + 1;
    assert_eq!(
        receipts(&run, "format-upgrade", "healed")[0]["node:0"],
        format!("format {next}, knows {next}")
    );
    nothing_left(&run);
}

#[test]
#[ignore = "needs etcd"]
fn a_member_of_etcd() {
    require(&["etcd"]);
    is_replaced("etcd");
}

#[test]
#[ignore = "needs ZooKeeper"]
fn a_server_of_zookeeper() {
    let jar = std::path::Path::new("/usr/share/java/zookeeper.jar");
    assert!(jar.exists(), "this test needs {}", jar.display());
    is_replaced("zookeeper --param reconfig=true");
}

#[test]
fn the_only_server_is_refused_before_the_load() {
    let (_dir, out) = run("raftlock");
    assert_eq!(code(&out), 2, "{}", told(&out));
    assert!(
        stderr(&out).contains("three running servers are needed"),
        "{}",
        told(&out)
    );
}
