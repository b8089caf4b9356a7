//! Tests that a server crash is reported, even if the other servers keep serving.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::common::*;

const CHECK: &str = "servers-run-on";

/// Asserts that the run violated the check, and returns the reason.
fn found(dir: &Path, output: &std::process::Output) -> String {
    assert_eq!(code(output), 1, "{}", told(output));
    let run = dir.join("run");
    let checks = json(&run.join("verdict.json"))["checks"].clone();
    assert_eq!(checks[CHECK]["verdict"], "violated", "{}", told(output));
    nothing_left(&run);
    checks[CHECK]["reason"].as_str().unwrap().to_owned()
}

#[test]
fn one_of_three_that_dies_is_found_though_a_majority_serves_on() {
    let dir = tempfile::tempdir().unwrap();
    // Both clients wait for one lock, so it changes hands however few cycles there are.
    let scenario = "workers = 1\nclients = 2\ntimeout = '20s'\nlease.ttl = '10s'\n\
        load = { locks = 1, wait = '30s', duration = '10s' }";
    std::fs::write(dir.path().join("own.toml"), scenario).unwrap();
    let line = "run own.toml --param nodes=3 --seed 1 --out run";
    let child = start(dir.path(), line);
    let run = dir.path().join("run");
    let victim = server(&run, "--id=2");
    wait_for_phase(&run, "load");
    let pid = nix::unistd::Pid::from_raw(victim);
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
    let reason = found(dir.path(), &child.wait_with_output().unwrap());
    let how = "node:1 (raftlock-1) exited unexpectedly at ";
    assert!(reason.starts_with(how), "{reason}");
    assert!(reason.contains("signal: 9 (SIGKILL); its log "), "{reason}");
    assert_eq!(verdict(&run, "double-holder.service"), "holds");
}

#[test]
#[ignore = "needs redis-server"]
fn one_that_exits_is_told_with_its_status_and_its_last_words() {
    let redis = find("redis-server").expect("this test needs redis-server");
    let dir = tempfile::tempdir().unwrap();
    let bin = dir.path().join("bin");
    std::fs::create_dir(&bin).unwrap();
    let script =
        format!("#!/bin/sh\ntimeout 6 {redis} \"$@\"\necho it was tired\necho and left\nexit 7\n");
    let program = bin.join("redis-server");
    std::fs::write(&program, script).unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(&program, mode).unwrap();
    let path = std::env::var("PATH").unwrap();
    let output = command(dir.path(), "run healthy --system redis --seed 1 --out run")
        .env("PATH", format!("{}:{path}", bin.display()))
        .output()
        .unwrap();
    let reason = found(dir.path(), &output);
    assert!(
        reason.starts_with("node:0 (redis-0) exited unexpectedly"),
        "{reason}"
    );
    assert!(
        reason.contains("exit status: 7; its log ends: "),
        "{reason}"
    );
    assert!(reason.ends_with("it was tired | and left"), "{reason}");
}

#[test]
fn one_that_exits_at_startup_is_reported_with_its_log() {
    let dir = tempfile::tempdir().unwrap();
    // Node 0 runs but never serves, so only the exit of node 1 can end the wait.
    let system = r#"
        client = "redis"
        port = 6379
        program = "sh"
        args = ["-c"]
        nodes = [{ args = ["sleep 600"] }, { args = ["echo unknown flag; seq 20; exit 2"] }]
        promises = { lease = true }
    "#;
    std::fs::write(dir.path().join("typo.toml"), system).unwrap();
    let out = fencepost(dir.path(), "run healthy --system typo.toml --out run");
    assert_eq!(code(&out), 3, "{}", told(&out));
    let expected = "typo did not start: node:1 (typo-1) exited at startup (exit status: 2); \
                    its log begins: unknown flag; and ends: 18 | 19 | 20";
    assert!(stderr(&out).contains(expected), "{}", told(&out));
}

#[test]
#[ignore = "needs namespaces and redis-server"]
fn loopback_listener_is_named() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let system = r#"
        client = "redis"
        port = 6379
        program = "redis-server"
        args = ["--bind", "127.0.0.1"]
        promises = { lease = true }
    "#;
    std::fs::write(dir.path().join("shy.toml"), system).unwrap();

    let out = fencepost(dir.path(), "run healthy --system shy.toml --out run");

    assert_eq!(code(&out), 3, "{}", told(&out));
    let expected = "listens only on 127.0.0.1:6379";
    assert!(stderr(&out).contains(expected), "{}", told(&out));
}

#[test]
#[ignore = "slow"]
fn one_that_a_fault_ends_or_may_end_is_none() {
    for line in ["service-down --seed 1", "node-rolled-back --seed 1"] {
        let dir = tempfile::tempdir().unwrap();
        let out = fencepost(dir.path(), &format!("run {line} --out run"));
        assert_eq!(code(&out), 0, "{line}: {}", told(&out));
        assert_eq!(verdict(&dir.path().join("run"), CHECK), "holds", "{line}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn a_full_disk_ends_the_server_over_it_and_the_others_serve_on() {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), "run disk-full --seed 1 --out run");
    assert_eq!(code(&out), 0, "{}", told(&out));
    let run = dir.path().join("run");
    let checks = json(&run.join("verdict.json"))["checks"].clone();
    assert_eq!(checks[CHECK]["verdict"], "holds", "{}", told(&out));
    let reason = checks[CHECK]["reason"].as_str().unwrap();
    // The server exited by itself, and not by a signal.
    let ended = "exited, which fault disk can cause: exit status: ";
    assert!(reason.contains(ended), "{reason}");
    assert_eq!(verdict(&run, "available"), "holds");
}

/// The server stops at its first failed write, and does not restart with lost or corrupted data.
#[test]
#[ignore = "needs FUSE and namespaces"]
fn a_bad_disk_ends_the_server_over_it_and_the_others_serve_on() {
    assert!(Path::new("/dev/fuse").exists(), "this test needs FUSE");
    for fault in ["disk-error", "disk-lost-fsync", "disk-corrupt"] {
        let dir = tempfile::tempdir().unwrap();
        let out = fencepost(dir.path(), &format!("run {fault} --seed 1 --out run"));
        assert_eq!(code(&out), 0, "{}", told(&out));
        let run = dir.path().join("run");
        let checks = json(&run.join("verdict.json"))["checks"].clone();
        let reason = checks[CHECK]["reason"].as_str().unwrap();
        let ended = format!("exited, which fault {fault} can cause: exit status: ");
        assert!(reason.contains(&ended), "{reason}");
        nothing_left(&run);
    }
}

fn find(program: &str) -> Option<String> {
    let path = std::env::var_os("PATH")?;
    let mut all = std::env::split_paths(&path).map(|d| d.join(program));
    Some(all.find(|p| p.is_file())?.display().to_string())
}

/// The pid of the run's process that has this argument.
fn server(run: &Path, argument: &str) -> i32 {
    let marked = || {
        let text = std::fs::read_to_string(run.join("run.json")).ok()?;
        let json: serde_json::Value = serde_json::from_str(&text).ok()?;
        let mark = format!("FENCEPOST_RUN={}", json["run_id"].as_str()?);
        let has = |file: &Path, wanted: &str| {
            let bytes = std::fs::read(file).unwrap_or_default();
            bytes
                .split(|b| *b == 0)
                .any(|word| word == wanted.as_bytes())
        };
        let ours = |dir: &std::path::PathBuf| {
            has(&dir.join("environ"), &mark) && has(&dir.join("cmdline"), argument)
        };
        let mut all = std::fs::read_dir("/proc")
            .unwrap()
            .flatten()
            .map(|e| e.path());
        all.find(ours)?.file_name()?.to_str()?.parse().ok()
    };
    let end = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(pid) = marked() {
            return pid;
        }
        assert!(Instant::now() < end, "no process with {argument}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
