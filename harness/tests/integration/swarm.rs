//! Tests `fencepost run --on swarm` on a swarm of two Docker engines, which `.ci/two-engines` sets
//! up on one machine. `.ci/long swarm` runs these tests one at a time, with the swarm's data folder
//! in `TWO_ENGINES`.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::common::*;

fn two_engines(words: &[&str]) -> Command {
    let is_up = std::env::var_os("TWO_ENGINES").is_some();
    assert!(is_up, "run this test with `.ci/long swarm`");
    let mut command = Command::new(repo(".ci/two-engines"));
    command
        .args(words)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

fn said(words: &[&str]) -> String {
    let out = two_engines(words).output().unwrap();
    assert_eq!(code(&out), 0, "{words:?}: {}", told(&out));
    stdout(&out)
}

/// Starts a run in `dir/run`, and writes the controller's pid on its own machine to `dir/pid`.
fn begin(dir: &Path, line: &str) -> Child {
    let script = format!("echo $$ >pid; exec \"$0\" run {line} --on swarm --out run");
    two_engines(&["on", "0", "sh", "-c", &script, PROGRAM])
        .current_dir(dir)
        .spawn()
        .unwrap()
}

/// Polls until `is_so` holds, because a swarm applies changes asynchronously.
fn until(look: impl Fn() -> String, is_so: impl Fn(&str) -> bool) {
    let end = Instant::now() + Duration::from_secs(120);
    loop {
        let seen = look();
        if is_so(&seen) {
            return;
        }
        assert!(Instant::now() < end, "{seen}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn both_are_clean() {
    until(|| said(&["left"]), str::is_empty);
}

fn as_expected(line: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let out = begin(dir.path(), line).wait_with_output().unwrap();
    assert_eq!(code(&out), 0, "{line}: {}", told(&out));
    measure::agrees(&dir.path().join("run")).unwrap();
    dir
}

#[test]
#[ignore = "needs the swarm that `.ci/long swarm` starts"]
fn clusters_over_two_engines_hold_and_show_their_known_limits() {
    for seed in 1..=3 {
        for system in ["raftlock", "etcd", "redis-failover"] {
            let dir = as_expected(&format!("engine-faults --system {system} --seed {seed}"));
            let run = dir.path().join("run");
            let far = &json(&run.join("run.json"))["machines"][1];
            assert_eq!(
                (&far["name"], &far["parts"][0]),
                (&json!("engine-1"), &json!("node:1"))
            );
            let one_way = &receipts(&run, "partition", "installed")[1];
            let cut = |link| one_way["cut"].as_array().unwrap().contains(&json!(link));
            assert!(cut("node:0>node:1") && !cut("node:1>node:0"), "{one_way}");
            assert!(run.join("logs/node-1.log").exists());
        }
        as_expected(&format!("redis-failover --seed {seed}"));
    }
    both_are_clean();
}

#[test]
#[ignore = "needs the swarm that `.ci/long swarm` starts"]
fn a_run_that_loses_an_agent_says_what_is_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let (controller, run) = (
        begin(dir.path(), "healthy --duration 120s"),
        dir.path().join("run"),
    );
    wait_for_load(&run);
    said(&[
        "on",
        "1",
        "sh",
        "-c",
        "docker kill $(docker ps -qf name=-agent)",
    ]);
    let out = controller.wait_with_output().unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(
        unwrapped(&out).contains("the agent on engine-1 was lost"),
        "{}",
        told(&out)
    );
    assert_eq!(verdict(&run, "double-holder.service"), "unknown");
    both_are_clean();
}

#[test]
#[ignore = "needs the swarm that `.ci/long swarm` starts"]
fn another_controller_heals_a_run_once_its_own_is_dead() {
    let dir = tempfile::tempdir().unwrap();
    let mut controller = begin(dir.path(), "healthy --duration 120s");
    wait_for_load(&dir.path().join("run"));
    // With an empty register, `heal` can only use what the swarm knows.
    let register = format!("XDG_RUNTIME_DIR={}", dir.path().display());
    let heal = || said(&["on", "0", &register, PROGRAM, "heal"]);
    assert!(heal().contains("runs in progress were left alone (1)"));
    assert!(said(&["left"]).contains("1: container"));
    // An engine leaves such a volume behind if it dies while creating a container.
    let run = json(&dir.path().join("run/run.json"));
    let stray = format!("fencepost-{}.node-9", run["run_id"].as_str().unwrap());
    said(&["on", "1", "docker", "volume", "create", &stray]);
    let pid = std::fs::read_to_string(dir.path().join("pid")).unwrap();
    said(&["on", "0", "kill", "-9", pid.trim()]);
    controller.wait().unwrap();
    until(heal, |said| said.contains("cleaned 2 swarm engines"));
    both_are_clean();
    // The run's scratch directory must be cleaned up with its own machine's register.
    said(&["on", "0", PROGRAM, "heal"]);
}
