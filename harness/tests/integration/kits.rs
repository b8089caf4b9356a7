//! Tests each language's kit, the library that turns a lock client into a worker. Most tests use
//! the built-in raftlock or Redis, and none downloads anything.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::*;

/// A holder is stopped between its deadline check and its write: that takes points, claims,
/// renewals and the store. So few clients that a virtual machine that has just started carries
/// them.
const PAUSE: &str = r#"
about = "a holder is stopped before its write until another has written"
workers = 2
clients = 1
[lease]
ttl = "1s"
[load]
rate = 5.0
best_effort = true
locks = 1
duration = "6s"
calm = "1s"
[store]
fenced = false
[story]
lock = "story"
[[faults]]
fault = "pause"
target = "trigger"
on = { event = "point", point = "before-store-write", worker = 0, lock = "story", not_before = "1s" }
until = "another-write"
[expect]
double-holder.service = "holds"
double-holder.limit = "violated"
lost-update = "violated"
lease-overrun = "any"
stale-fence-accepted = "any"
linearizable = "any"
"#;

/// A Java worker starts slowly on a busy machine.
const START: &str = "--start-timeout 60s";

/// Runs one case of `fencepost test`, which must pass or violate the check that `finding` names.
#[track_caller]
fn run_case(system: &str, case: &str, worker: &str, finding: Option<&str>) {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("test --system {system} --case {case} {START} --out out -- {worker}");
    let out = command(dir.path(), &line).output().unwrap();
    assert_eq!(code(&out), i32::from(finding.is_some()), "{}", told(&out));
    let expected = finding.unwrap_or("1 passed");
    assert!(stdout(&out).contains(expected), "{}", told(&out));
}

/// Runs `worker-check`, which must accept the worker and must not skip `step`.
#[track_caller]
fn passes_step(system: &str, worker: &str, step: &str) {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("worker-check --system {system} {START} -- {worker}");
    let out = command(dir.path(), &line).output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    let passed = format!("ok       {step} ");
    assert!(stdout(&out).contains(&passed), "{}", told(&out));
}

/// The elector passes whether it reports its loss by callback or is polled, and its bug is found.
fn tests_an_elector(system: &str, worker: &str, bug: &str) {
    let outage = |flags: &str, finding| {
        let worker = format!("{worker} {flags}");
        run_case(system, "outage-after-renewal", &worker, finding);
    };
    outage("", None);
    outage("--poll", None);
    outage(&format!("--poll {bug}"), Some("double-holder.client"));
    run_case(
        system,
        "renew/1/outage",
        &format!("{worker} {bug}"),
        Some("sent from "),
    );
    passes_step(system, worker, "cancel");
}

fn renews_on_request(worker: &str) {
    passes_step("raftlock", worker, "renew");
    run_case("raftlock", "stale-renew", worker, None);
}

fn python_elector() -> String {
    let file = repo("workloads/kits/python/elector.py");
    format!("python3 -B {}", file.display())
}

fn shows_the_pause(dir: &Path, worker: &str) {
    std::fs::write(dir.join("pause.toml"), PAUSE).unwrap();
    let out = command(dir, "run pause.toml --seed 3 --out run --worker")
        .arg(worker)
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    measure::agrees(&dir.join("run")).unwrap();
}

fn built(command: &mut Command) {
    let out = command.output().unwrap();
    assert!(out.status.success(), "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn a_worker_in_python() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = repo("workloads/kits/python/raftlock_http.py");
    shows_the_pause(dir.path(), &format!("python3 -B {}", worker.display()));
}

#[test]
#[ignore = "needs java and javac"]
fn a_worker_in_java() {
    require(&["java", "javac"]);
    let dir = tempfile::tempdir().unwrap();
    let kit = repo("workloads/kits/java");
    built(
        Command::new("javac")
            .args(["-Xlint:all,-serial", "-Werror", "-d"])
            .arg(dir.path())
            .args(["Fencepost.java", "RaftlockHttp.java"].map(|f| kit.join(f)))
            .arg(kit.join("RaftlockElector.java")),
    );
    let worker = format!(
        "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp {} RaftlockHttp",
        dir.path().display()
    );
    shows_the_pause(dir.path(), &worker);
    renews_on_request(&worker);
    let elector = worker.replace("RaftlockHttp", "RaftlockElector");
    tests_an_elector("raftlock", &elector, "--keeps-leading");
}

#[test]
#[ignore = "needs go"]
fn a_worker_in_go() {
    require(&["go"]);
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("worker");
    built(
        Command::new("go")
            .args(["build", "-o"])
            .arg(&program)
            .arg("./raftlock")
            .current_dir(repo("workloads/kits/go"))
            .env("GOFLAGS", "-mod=mod")
            .env("GOCACHE", dir.path().join("cache")),
    );
    let worker = program.display().to_string();
    shows_the_pause(dir.path(), &worker);
    renews_on_request(&worker);
    let elector = format!("{worker} --self-renewing");
    tests_an_elector("raftlock", &elector, "--keeps-leading");
}

/// Starts an acquire that never returns. Returns the functions on the stack that waits in
/// `innermost`.
fn functions_of_stuck_acquire(worker: &mut Command, innermost: &str) -> Vec<String> {
    const INIT: &str = r#"{"id":1,"op":"init","protocol":1,"worker":0,"clients":1,"seed":0,"timeout_ms":1000,"system":{"name":"none","endpoints":[],"params":{}},"store":{"kind":"none","addr":"","params":{}}}"#;
    const ACQUIRE: &str = r#"{"id":2,"op":"acquire","client":0,"key":"a","mode":"exclusive","ttl_ms":1000,"wait_ms":0}"#;
    let worker = worker.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut worker = worker.spawn().unwrap();
    let mut requests = worker.stdin.take().unwrap();
    let mut responses = BufReader::new(worker.stdout.take().unwrap()).lines();
    writeln!(requests, "{INIT}").unwrap();
    responses.next().unwrap().unwrap();
    writeln!(requests, "{ACQUIRE}").unwrap();

    let mut functions = None;
    wait_until(&format!("a stack waits in {innermost}"), || {
        writeln!(requests, r#"{{"id":3,"op":"stack"}}"#).unwrap();
        let line = responses.next().unwrap().unwrap();
        let response: serde_json::Value = serde_json::from_str(&line).unwrap();
        let mut stacks = response["value"]["stacks"].as_array().unwrap().iter();
        let stuck = stacks.find(|stack| stack["frames"][0]["function"] == innermost);
        functions = stuck.map(|stack| {
            let frames = stack["frames"].as_array().unwrap().iter();
            Vec::from_iter(frames.map(|frame| frame["function"].as_str().unwrap().to_owned()))
        });
        functions.is_some()
    });

    worker.kill().unwrap();
    worker.wait().unwrap();
    functions.unwrap()
}

#[test]
#[ignore = "needs go"]
fn a_worker_in_go_names_closures_and_generic_functions() {
    require(&["go"]);
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("worker");
    built(
        Command::new("go")
            .args(["build", "-o"])
            .arg(&program)
            .current_dir(repo("harness/tests/workers/stacks"))
            .env("GOCACHE", dir.path().join("cache")),
    );

    let functions = functions_of_stuck_acquire(&mut Command::new(program), "wait");
    let expected = "wait Acquire init.func1 Acquire init.func1 Acquire";
    assert_eq!(functions.join(" "), expected);
}

#[test]
#[ignore = "needs java and javac"]
fn a_worker_in_java_reports_virtual_threads_and_names_lambdas() {
    require(&["java", "javac"]);
    let dir = tempfile::tempdir().unwrap();
    built(
        Command::new("javac")
            .arg("-d")
            .arg(dir.path())
            .arg(repo("workloads/kits/java/Fencepost.java"))
            .arg(repo("harness/tests/workers/stacks/Worker.java")),
    );

    let mut worker = Command::new("java");
    worker.arg("-cp").arg(dir.path()).arg("Worker");
    let functions = functions_of_stuck_acquire(&mut worker, "send");
    assert_eq!(functions, ["send", "acquire"]);
}

/// The example of a kit follows the protocol, and its bug is found.
fn tests_the_redis_example(worker: &str) {
    passes_step("redis", worker, "renew");
    run_case("redis", "stale-release", worker, None);
    run_case(
        "redis",
        "stale-release",
        &format!("{worker} --unchecked-delete"),
        Some("FAIL  stale-release"),
    );
}

#[test]
#[ignore = "needs node and redis-server"]
fn a_worker_in_node() {
    require(&["node", "redis-server"]);
    tests_the_redis_example(&format!(
        "node {}",
        repo("workloads/kits/node/redis.mjs").display()
    ));
}

#[test]
#[ignore = "needs redis-server"]
fn a_worker_in_rust() {
    require(&["redis-server"]);
    // `cargo test --workspace` builds the examples.
    let example = Path::new(PROGRAM).with_file_name("examples/redis");
    tests_the_redis_example(&example.display().to_string());
}

#[test]
#[ignore = "needs flock"]
fn a_command_is_tested_as_a_lock() {
    require(&["flock"]);
    run_case("none", "contention", "flock {dir}/{lock} {hold}", None);
    run_case(
        "none",
        "acquire",
        "flock --shared {dir}/{lock} {hold}",
        Some("Two clients"),
    );
}

#[test]
fn a_command_that_ignores_the_server_is_told_how_to_reach_it() {
    let dir = tempfile::tempdir().unwrap();
    // The time that the command has to start `{hold}` depends on the lease.
    let mut test = command(dir.path(), "test --system raftlock --ttl 20s --command");
    let out = test.arg("env L={lock} T={ttl} {hold}").output().unwrap();
    assert!(
        code(&out) == 3 && stderr(&out).contains("address with {addr}"),
        "{}",
        told(&out)
    );
}

#[test]
fn a_command_that_cannot_be_a_lock_gets_a_clear_error() {
    for (line, exit, wanted) in [
        ("true {lock} {hold}", 3, "did not run {hold}"),
        ("true {lok} {hold}", 2, "unknown placeholder {lok}"),
        ("no-such-program {lock} {hold}", 2, "not on PATH"),
        ("true {addr} {lock} {hold}", 2, "needs a server for {addr}"),
        (
            "sh -c 'echo the cause >&2; echo see help >&2' {lock} {hold}",
            3,
            "the cause see help",
        ),
        ("true {lock}", 2, "must run {hold}"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let out = command(dir.path(), "test --system none --command")
            .arg(line)
            .output()
            .unwrap();
        assert!(
            code(&out) == exit && stderr(&out).contains(wanted),
            "{}",
            told(&out)
        );
    }
}

#[test]
fn a_worker_finds_its_server_in_its_environment() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = command(
        dir.path(),
        "test --system raftlock --env URL=x://{addr} -- sh -c",
    );
    let out = test.arg("echo $URL >&2").output().unwrap();
    assert!(stderr(&out).contains("ends: x://127."), "{}", told(&out));
}

/// The server refuses a worker without the password, and the built-in client and store have it.
fn takes_a_password(system: &str) {
    let dir = tempfile::tempdir().unwrap();
    let options = format!("--system {system} --param password=4711");
    let scenario = format!(
        "about = 'short'\nworkers = 1\nclients = 1\nstore.kind = '{system}'\nallow.min_grants = 1\n\
         load = {{ rate = 5.0, duration = '1s', calm = '100ms' }}"
    );
    std::fs::write(dir.path().join("short.toml"), scenario).unwrap();
    let run = format!("run short.toml {options}");
    built(&mut command(dir.path(), &run));
    built(&mut command(dir.path(), &format!("init --system {system}")));
    let line = format!("test {options} --case acquire -- python3 -B lock-test/worker.py");
    let out = fencepost(dir.path(), &line);
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(told(&out).contains("uthenticat"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3, redis-server and PostgreSQL"]
fn redis_and_postgres_take_a_password() {
    require(&["python3", "redis-server"]);
    takes_a_password("redis");
    takes_a_password("postgres");
}

/// Redis has no readers and writers: the lock on it has, and says so. A short lease must not end a
/// long one.
#[test]
#[ignore = "needs python3 and redis-server"]
fn a_read_write_lock_on_redis_and_its_mistake() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let kit = repo("workloads/kits/python/redis_locks.py");
    let run = |out: &str, more: &str| {
        let line =
            format!("run readers-writers --system redis --seed 3 --out {out} {more} --worker");
        let worker = format!("python3 -B {} read-write", kit.display());
        let out = command(dir.path(), &line).arg(worker).output().unwrap();
        (code(&out), told(&out))
    };
    let (right, said) = run("right", "");
    assert_eq!(right, 0, "{said}");
    let facts = json(&dir.path().join("right/run.json"));
    assert_eq!(facts["system"]["shared"], true);
    let (wrong, said) = run("wrong", "--param bug=true --duration 20s");
    assert_eq!(wrong, 1, "{said}");
    let two = verdict(&dir.path().join("wrong"), "double-holder.service");
    assert_eq!(two, "violated", "{said}");
}

#[test]
#[ignore = "needs python3"]
fn worker_check_accepts_a_kit_worker_without_renew() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let kit = repo("workloads/kits/python");
    let source = std::fs::read_to_string(kit.join("raftlock_http.py")).unwrap();
    let without = source.replace("def renew(", "def unused(");
    assert_ne!(without, source);
    std::fs::write(dir.path().join("lock.py"), without).unwrap();
    let out = command(dir.path(), "worker-check -- python3 -B lock.py")
        .env("PYTHONPATH", kit)
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("skipped  renew"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn the_unit_tests_of_the_python_kit() {
    require(&["python3"]);
    built(
        Command::new("python3")
            .args(["-B", "-m", "unittest", "discover", "-s", "tests"])
            .current_dir(repo("workloads/kits/python")),
    );
}

#[test]
#[ignore = "needs node and redis-server"]
fn a_summary_names_the_worker_its_library_and_the_server() {
    require(&["node", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    fencepost(dir.path(), "init --lang node --system redis");
    let file = dir.path().join("lock-test/worker.mjs");
    let source = std::fs::read_to_string(&file).unwrap();
    let stated = "promises: { library: 'mylock 1' }, async acquire(";
    std::fs::write(file, source.replace("async acquire(", stated)).unwrap();
    let line = "test --system redis --case stale-release --out out -- node lock-test/worker.mjs";
    let out = fencepost(dir.path(), &format!("{line} --unchecked-delete"));
    assert_eq!(code(&out), 1, "{}", told(&out));
    let summary = std::fs::read_to_string(dir.path().join("out/summary.md")).unwrap();
    let versions = "Worker: worker.mjs. Library: mylock 1. Server: redis ";
    assert!(summary.replace('\\', "").contains(versions), "{summary}");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn an_elector_in_python() {
    require(&["python3", "redis-server"]);
    tests_an_elector("redis", &python_elector(), "--bug keeps-leading");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_cancelled_acquire_that_leaks_the_lock_is_found() {
    require(&["python3", "redis-server"]);
    let leaking = format!("{} --bug leaks-on-cancel", python_elector());
    run_case("redis", "acquire/1/cancel", &leaking, Some("freed-in-time"));
    run_case("redis", "acquire/1/cancel", &python_elector(), None);
    run_case("redis", "cancel-at-handoff", &python_elector(), None);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn worker_check_rejects_a_worker_that_ignores_cancellation() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let kit = repo("workloads/kits/python");
    let source = std::fs::read_to_string(kit.join("elector.py")).unwrap();
    let deaf = source.replace("ask.cancelled", "Event()");
    assert_ne!(deaf, source);
    std::fs::write(dir.path().join("lock.py"), deaf).unwrap();
    let line = "worker-check --system redis --timeout 3s -- python3 -B lock.py";
    let mut check = command(dir.path(), line);
    let out = check.env("PYTHONPATH", kit).output().unwrap();
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(stdout(&out).contains("WRONG    cancel "), "{}", told(&out));
}
