//! Tests systems that are an image or a Compose file.

use std::fs;
use std::path::Path;

use crate::common::*;

/// A copy of `examples/compose`, after the first steps of its guide.
fn example() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in ["Dockerfile", ".dockerignore", "compose.yml", "prepare.sh"] {
        fs::copy(repo("examples/compose").join(name), dir.path().join(name)).unwrap();
    }
    expect(
        dir.path(),
        "init --compose-file compose.yml --system raftlock",
        0,
        "service.toml",
    );
    dir
}

fn prepare_image(dir: &Path) {
    let mut prepare = std::process::Command::new("sh");
    prepare
        .arg(dir.join("prepare.sh"))
        .arg(env!("CARGO_BIN_EXE_fencepost"));
    assert!(prepare.status().unwrap().success());
}

fn expect(dir: &Path, line: &str, exit: i32, text: &str) {
    let out = fencepost(dir, line);
    let printed = unwrapped(&out) + &stderr(&out);
    assert!(
        code(&out) == exit && printed.contains(text),
        "{line}: {}",
        told(&out)
    );
}

#[test]
fn a_system_that_names_only_an_image_runs_on_docker() {
    let dir = tempfile::tempdir().unwrap();
    for (rest, flags, exit, text) in [
        ("like = 'etcd'", "", 0, "host docker"),
        ("like = 'etcd'", "--on local", 0, "host local"),
        ("like = 'etcd'\nprogram = 'sh'", "", 0, "host local"),
        (
            "like = 'etcd'\nuser = 10001",
            "--on local",
            2,
            "--on docker",
        ),
        ("like = 'etcd'\nuser = '1:x'", "", 2, "UID:GID"),
        (
            "client = 'redis'\nport = 1\npromises.lease = true",
            "",
            0,
            "ENTRYPOINT",
        ),
    ] {
        fs::write(
            dir.path().join("s.toml"),
            format!("image = 'team/lockd'\n{rest}"),
        )
        .unwrap();
        expect(
            dir.path(),
            format!("run healthy --system s.toml --plan {flags}").trim(),
            exit,
            text,
        );
    }
    expect(
        dir.path(),
        "run healthy --system compose.yml",
        2,
        "compose_file",
    );
}

#[test]
fn a_node_that_starts_in_order_waits_for_the_one_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let system = r#"
        client = "noop"
        program = "sh"
        start_in_order = true
        promises.lease = true
        ready.log = "up"
        nodes = [
            { args = ["-c", "sleep 1; touch {here}/seed; echo up; sleep 60"] },
            { args = ["-c", "cp {here}/seed {here}/joined; echo up; sleep 60"] },
        ]"#;
    fs::write(dir.path().join("s.toml"), system).unwrap();
    let out = fencepost(
        dir.path(),
        "run healthy --system s.toml --duration 1s --fail-fast",
    );
    assert!(dir.path().join("joined").exists(), "{}", told(&out));
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn the_example_survives_a_power_cut_and_its_bind_mount_is_unchanged() {
    let project = example();
    let dir = project.path();
    prepare_image(dir);
    fs::create_dir(dir.join("mine")).unwrap();
    std::os::unix::fs::chown(dir.join("mine"), Some(7400), None).unwrap();
    let compose = fs::read_to_string(dir.join("compose.yml")).unwrap();
    fs::write(
        dir.join("compose.yml"),
        compose.replace("\"data1:", "\"./mine:"),
    )
    .unwrap();

    expect(dir, "ci --plan", 0, "--servers");
    let line = "test --servers --system service.toml --case power-cut.all";
    expect(dir, line, 0, "2 (lock3) from the image raftlock-example");
    let trace =
        fs::read_to_string(dir.join("runs/latest/cases/power-cut.all/trace.jsonl")).unwrap();
    assert!(trace.contains("servers 0 (lock1), 1 (lock2), 2 (lock3) are"));
    assert_eq!(fs::read_dir(dir.join("mine")).unwrap().count(), 0);
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn a_failed_build_and_a_bad_file_get_the_errors_of_compose() {
    let project = example();
    let (dir, line) = (project.path(), "run healthy --system service.toml");
    expect(dir, line, 3, "rootfs");
    fs::write(dir.join("compose.yml"), "services: {a: {imagee: x}}").unwrap();
    expect(dir, line, 2, "imagee");
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn the_name_of_each_server_resolves_to_the_proxy_of_a_worker() {
    let project = example();
    let dir = project.path();
    prepare_image(dir);
    fs::write(
        dir.join("worker.sh"),
        "getent hosts lock1 lock2 lock3 >resolved",
    )
    .unwrap();
    let out = fencepost(dir, "test --system service.toml -- sh worker.sh");
    let resolved = fs::read_to_string(dir.join("resolved")).unwrap_or_else(|_| told(&out));
    let on_loopback = resolved.lines().filter(|line| line.starts_with("127."));
    assert_eq!(on_loopback.count(), 3, "{resolved}");
}

#[test]
#[ignore = "needs redis-server"]
fn sentinel_takes_the_sizes_and_the_name_that_a_project_has() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run healthy --system sentinel --duration 2s --param nodes=3";
    expect(dir.path(), line, 2, "`sentinels`");
    expect(
        dir.path(),
        &format!("{line} --param sentinels=1 --param master=locks"),
        0,
        "PASS",
    );
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn a_server_listens_on_the_address_that_replaces_its_fixed_one() {
    let project = example();
    let dir = project.path();
    prepare_image(dir);
    let compose = r#"
services:
  lock:
    build: .
    image: raftlock-example
    entrypoint: /fencepost node raftlock --listen=192.0.2.7:7420 --data=/var/lib/raftlock --trust-network --min-ttl-ms=100
    networks: {default: {ipv4_address: 192.0.2.7}}"#;
    fs::write(dir.join("compose.yml"), compose).unwrap();
    expect(
        dir,
        "run healthy --system service.toml --duration 2s",
        0,
        "PASS",
    );
}

/// A project with one Redis service in Fencepost's image, and its system file.
fn redis_project(service: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    expect(dir.path(), "images build redis", 0, "redis");
    let image = fencepost_systems::images::recipe_of("redis").unwrap().tag();
    let compose = format!("services:\n  redis: {{image: '{image}', {service}}}");
    fs::write(dir.path().join("compose.yml"), compose).unwrap();
    expect(dir.path(), "init", 0, "redis: Redis, primary");
    dir
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn a_restart_reaches_a_daemon_and_empties_a_tmpfs() {
    for service in [
        "command: sh -c 'redis-server --protected-mode no --save \"\" --daemonize yes && exec sleep 600'",
        "tmpfs: [/state], command: redis-server --protected-mode no --dir /state --appendonly yes",
    ] {
        let project = redis_project(service);
        let line = "test --servers --system service.toml --case restart.all --param aof=always";
        expect(project.path(), line, 1, "Two clients held");
    }
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn a_power_cut_that_misses_the_data_is_a_gap() {
    let project = redis_project(
        "command: redis-server --protected-mode no --dir /opt --appendonly yes --appendfsync always",
    );
    let line = "test --servers --system service.toml --case power-cut.all";
    expect(project.path(), line, 4, "writes to /opt");
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn a_mounted_file_is_not_taken_for_misplaced_data() {
    let project = redis_project(
        "volumes: ['/state', './unused.conf:/etc/unused.conf'], command: redis-server --protected-mode no --save ''",
    );
    fs::write(project.path().join("unused.conf"), "port 6379").unwrap();
    let line = "run --system service.toml --faults power-cut --duration 2s --rate 20 --best-effort --seed 1";
    expect(project.path(), line, 1, "5 of 5 scripted situations");
}

#[test]
#[ignore = "needs root, Docker and Compose"]
fn an_override_sets_the_port_and_the_password() {
    let project = redis_project("command: redis-server");
    let dir = project.path();
    let service = "services: {redis: {command: redis-server --port 7000 --requirepass hunter2x}}";
    fs::write(dir.join("compose.override.yml"), service).unwrap();
    let line = "run healthy --system service.toml --duration 1s";
    expect(
        dir,
        &format!("{line} --plan"),
        0,
        "also reads compose.override.yml",
    );

    let system = "compose_file = ['compose.yml', 'compose.override.yml']\nlike = 'redis'";
    fs::write(dir.join("service.toml"), system).unwrap();
    expect(dir, line, 0, "PASS");
    expect(
        dir,
        &format!("{line} --param password=mistaken"),
        2,
        "`params.password`",
    );
}
