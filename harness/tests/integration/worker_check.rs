//! Tests `fencepost worker-check` with a blocking acquire, a worker for the wrong service, and a
//! worker that prints a password.

use crate::common::*;

#[test]
#[ignore = "needs python3"]
fn an_acquire_that_blocks_until_the_lock_is_free_is_not_wrong() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = "
import dataclasses, runpy, sys
import fencepost_worker as kit
run = kit.run
def blocking(lock):
    class Blocking(lock):
        promises = {'shared': False, 'semaphore': False}
        def acquire(self, ask):
            while not (held := super().acquire(dataclasses.replace(ask, wait=1.0))):
                ask.stamp()
            return held
    run(Blocking)
kit.run = blocking
runpy.run_path(sys.argv[1], run_name='__main__')
";
    std::fs::write(dir.path().join("lock.py"), worker).unwrap();
    let kit = repo("workloads/kits/python");
    let out = command(
        dir.path(),
        "worker-check --timeout 3s -- python3 -B lock.py",
    )
    .arg(kit.join("raftlock_http.py"))
    .env("PYTHONPATH", kit)
    .output()
    .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("skipped  busy"), "{}", told(&out));
}

#[test]
fn a_worker_for_another_service_is_stopped_at_its_first_acquire() {
    let dir = tempfile::tempdir().unwrap();
    let out = command(dir.path(), "worker-check -- sh")
        .arg(repo("harness/tests/workers/odd.sh"))
        .arg("elsewhere")
        .output()
        .unwrap();
    assert_eq!(code(&out), 1, "{}", told(&out));
    let text = stdout(&out);
    assert!(text.starts_with("Started raftlock "), "{text}");
    assert_eq!(text.matches("WRONG").count(), 1, "{text}");
    assert!(text.contains("`--system NAME`"), "{text}");
}

#[test]
fn a_timeout_of_zero_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    for option in ["--start-timeout", "--timeout"] {
        let out = fencepost(dir.path(), &format!("worker-check {option} 0s -- true"));
        assert_eq!(code(&out), 2, "{}", told(&out));
        assert!(stderr(&out).contains("longer than zero"), "{}", told(&out));
    }
}

#[test]
fn a_password_in_the_standard_error_is_masked() {
    let dir = tempfile::tempdir().unwrap();
    let mut check = command(dir.path(), "worker-check -- sh -c");
    let out = check
        .arg("echo redis://app:hunter2pw@db >&2")
        .output()
        .unwrap();
    assert!(stdout(&out).contains("app:***@db"), "{}", told(&out));
    assert!(!told(&out).contains("hunter2pw"), "{}", told(&out));
}

/// The worker needs its variable and the lease to make a client. Its grants have one owner, its
/// second release raises an error, and it does not promise the shared locks of its service.
#[test]
#[ignore = "needs python3 and PostgreSQL"]
fn it_accepts_the_workers_that_the_test_accepts() {
    require(&["python3", "psql"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = "
import os, time
from fencepost_worker import Held, Lock, run
class Directory(Lock):
    promises = {'lease': True, 'ends_with_connection': True, 'library': 'mkdir 1.2'}
    def __init__(self, setup):
        assert setup.ttl > 0 and os.environ['URL'] == setup.endpoints[0]
    def acquire(self, ask):
        try:
            os.mkdir(ask.key)
        except FileExistsError:
            return None
        return Held('host', ttl=ask.ttl)
    def release(self, held):
        os.rmdir(held.key)
run(Directory)
";
    std::fs::write(dir.path().join("lock.py"), worker).unwrap();
    let run = |name: &str| {
        let line = format!("{name} --system postgres --env URL={{addr}} -- python3 -B lock.py");
        let mut command = command(dir.path(), &line);
        let kit = repo("workloads/kits/python");
        command.env("PYTHONPATH", kit).output().unwrap()
    };
    let out = run("worker-check");
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("skipped  shared"), "{}", told(&out));
    // The test gets past `init`, and then notices that this lock does not use the server.
    let out = run("test");
    assert!(!told(&out).contains("TypeError"), "{}", told(&out));
    assert!(told(&out).contains("sent nothing"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn without_a_command_the_worker_of_the_system_file_is_checked() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let out = command(dir.path(), "worker-check --system")
        .arg(repo("workloads/track_record/raft_service/service.toml"))
        .env("PYTHONPATH", repo("workloads/kits/python"))
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    for system in ["raftlock", "none"] {
        let out = fencepost(dir.path(), &format!("worker-check --system {system}"));
        assert!(
            stderr(&out).contains("no worker to check"),
            "{}",
            told(&out)
        );
    }
}
