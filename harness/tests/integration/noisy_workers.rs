//! Tests that each language's worker kit tolerates an awkward lock client. The client prints to
//! standard output, which the worker protocol also uses, and lets a holder acquire its lock again.
//! The test for each language runs `fencepost init`, and replaces the generated worker with one
//! from `tests/workers/noisy/`. A second worker, from `tests/workers/shapes/`, tests the kit's
//! adapters, and how it makes clients and identifies their holds.
//!
//! Two further tests cover a lock without a server, and a system file that names no lock client.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::*;

fn project(language: &str, file: &str, build: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        &format!("init --lang {language} --system redis"),
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
    replace_worker(&dir, "noisy", file, build);
    dir
}

fn replace_worker(dir: &TempDir, kind: &str, file: &str, build: &str) {
    let folder = dir.path().join("lock-test");
    let source = repo("harness/tests/workers").join(kind).join(file);
    fs::copy(source, folder.join(file.trim_end_matches(".in"))).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-ec", build]).current_dir(folder);
    let out = shell.output().unwrap();
    assert!(out.status.success(), "{}", told(&out));
}

fn fits_every_shape(dir: &TempDir, file: &str, build: &str, worker: &str) {
    require(&["python3"]);
    replace_worker(dir, "shapes", file, build);
    let mut check = Command::new("python3");
    check.arg(repo("harness/tests/workers/shapes/check.py"));
    let out = check
        .args(worker.split(' '))
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", told(&out));
}

fn its_output_goes_to_the_log(dir: &Path, worker: &str) {
    let line =
        format!("test --system none --case acquire --start-timeout 60s --out out -- {worker}");
    let out = command(dir, &line).output().unwrap();
    // The lock excludes nobody.
    assert_eq!(code(&out), 1, "{}", told(&out));
    let log = fs::read_to_string(dir.join("out/cases/acquire/logs/worker-0.log")).unwrap();
    for printed in ["before-the-kit", "from-the-lock", "from-a-child"] {
        assert!(log.contains(printed), "{printed}: {log}");
    }
}

fn a_reentry_keeps_the_later_deadline(dir: &Path, worker: &str) {
    let words: Vec<&str> = worker.split(' ').collect();
    let mut process = Command::new("env");
    process.args(words).current_dir(dir);
    process.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = process.spawn().unwrap();
    let mut input = process.stdin.take().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    let mut id = 0;
    let mut call = |mut request: Value| {
        id += 1;
        request["id"] = id.into();
        writeln!(input, "{request}").unwrap();
        let parse = |line: String| serde_json::from_str(line.split_once(" \t \t")?.1).ok();
        let mut messages = lines.by_ref().filter_map(|line| parse(line.unwrap()));
        let mut response: Value = messages.find(|m: &Value| m["id"] == id).unwrap();
        assert_eq!(response["type"], "ok", "{response}");
        response["value"].take()
    };
    call(
        json!({"op": "init", "protocol": 1, "worker": 0, "clients": 1, "seed": 1, "ttl_ms": 1000,
        "timeout_ms": 1000, "system": {"name": "none", "endpoints": [], "params": {}},
        "store": {"kind": "none", "addr": "127.0.0.1:1"}}),
    );
    // A lease of 1 ms is shorter than the kit's margin, so its deadline has passed at once.
    let grants = [600_000, 1, 1].map(|ttl| {
        call(
            json!({"op": "acquire", "client": 0, "key": "a", "mode": "exclusive",
            "ttl_ms": ttl, "wait_ms": 0}),
        )
    });
    let owner = &grants[0]["owner"];
    assert_eq!(call(json!({"op": "ping"}))["claims"][0]["owner"], *owner);
    let released = call(json!({"op": "release", "client": 0, "key": "a", "owner": owner}));
    assert_eq!(released["held"], true);
    drop(input);
    assert!(process.wait().unwrap().success());
}

fn is_tolerated(dir: &TempDir, worker: &str) {
    its_output_goes_to_the_log(dir.path(), worker);
    a_reentry_keeps_the_later_deadline(dir.path(), worker);
}

#[test]
#[ignore = "needs python3"]
fn in_python() {
    require(&["python3"]);
    let dir = project("python", "worker.py", "");
    is_tolerated(&dir, "python3 lock-test/worker.py");
    fits_every_shape(&dir, "worker.py", "", "python3 lock-test/worker.py");
}

#[test]
#[ignore = "needs node"]
fn in_node() {
    require(&["node"]);
    let dir = project("node", "worker.mjs", "");
    is_tolerated(&dir, "node lock-test/worker.mjs");
    let line = "test --system none -- node lock-test/worker.mjs dies";
    let out = command(dir.path(), line).output().unwrap();
    assert!(
        stderr(&out).contains("TypeError: the-cause"),
        "{}",
        told(&out)
    );
    fits_every_shape(&dir, "worker.mjs", "", "node lock-test/worker.mjs");
}

#[test]
#[ignore = "needs go"]
fn in_go() {
    require(&["go"]);
    let (file, build) = ("worker.go.in", "GOWORK=off go build -o worker .");
    let dir = project("go", file, build);
    is_tolerated(&dir, "lock-test/worker");
    fits_every_shape(&dir, file, build, "lock-test/worker");
}

#[test]
#[ignore = "needs java and javac"]
fn in_java() {
    require(&["java", "javac"]);
    let (build, worker) = ("javac -d build *.java", "java -cp lock-test/build Worker");
    let dir = project("java", "Worker.java", build);
    is_tolerated(&dir, worker);
    fits_every_shape(&dir, "Worker.java", build, worker);
}

#[test]
#[ignore = "slow"]
fn in_rust() {
    let build = r#"sed -i 's|"kit" }|"kit", features = ["tokio"] }\ntokio = "1"|' Cargo.toml
        cargo build --quiet --target-dir build"#;
    let dir = project("rust", "worker.rs", build);
    is_tolerated(&dir, "lock-test/build/debug/worker");
    let build = "cargo build --quiet --target-dir build";
    fits_every_shape(&dir, "worker.rs", build, "lock-test/build/debug/worker");
}

#[test]
#[ignore = "needs python3"]
fn a_lock_without_a_server_can_be_checked() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    fencepost(dir.path(), "init --lang python --system none");
    let line = "worker-check --system none -- python3 lock-test/worker.py";
    let out = fencepost(dir.path(), line);
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("ok       acquire"), "{}", told(&out));
}

#[test]
fn a_system_file_needs_no_client_if_the_command_line_has_a_worker() {
    let dir = tempfile::tempdir().unwrap();
    let system = "program = 'sleep'\nargs = ['600']\npromises.lease = true";
    fs::write(dir.path().join("s.toml"), system).unwrap();
    for line in ["test --system s.toml", "run healthy --system s.toml"] {
        let out = command(dir.path(), line).output().unwrap();
        assert_eq!(code(&out), 2, "{}", told(&out));
        assert!(
            stderr(&out).contains("has no lock client"),
            "{}",
            told(&out)
        );
    }
    let line = "run healthy --system s.toml --worker cat --param own=1 --plan";
    let out = command(dir.path(), line).output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
}
