//! Tests locks that use real database drivers, such as PyMongo. The drivers must cope with the
//! proxy's error replies, and stay on the proxy when a server announces its address.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use tempfile::TempDir;

use crate::common::*;

/// A folder with the locks of `tests/workers/drivers/`, and a Python environment with this driver.
fn project(driver: &str) -> TempDir {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let script = r#"cp "$0"/* . && python3 -m venv venv && venv/bin/pip install --quiet "$1""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(&dir);
    shell.arg(repo("harness/tests/workers/drivers")).arg(driver);
    let out = shell.output().unwrap();
    assert!(out.status.success(), "{}", told(&out));
    dir
}

fn test(dir: &Path, line: &str) -> Command {
    let path = format!(
        "{}/venv/bin:{}",
        dir.display(),
        std::env::var("PATH").unwrap()
    );
    let mut test = command(dir, &format!("test {line}"));
    test.env("PATH", path)
        .env("PYTHONPATH", repo("workloads/kits/python"));
    test.env("PYTHONDONTWRITEBYTECODE", "1");
    test
}

#[track_caller]
fn assert_exit(out: &Output, wanted: i32) {
    assert_eq!(code(out), wanted, "{}", told(out));
}

/// The lock passes the whole test, and fails `case` if it is given the argument `bug`.
fn only_the_bug_fails(dir: &TempDir, system: &str, lock: &str, (case, bug): (&str, &str)) {
    let run = |line: String| test(dir.path(), &line).output().unwrap();
    assert_exit(&run(format!("--system {system} -- python3 {lock}")), 0);
    let buggy = format!("--system {system} --case {case} -- python3 {lock} {bug}");
    assert_exit(&run(buggy), 1);
}

const UNCHECKED_RELEASE: (&str, &str) = ("release/1/delay-past-lease", "unchecked-release");

#[test]
#[ignore = "needs python3, PyPI and mongod"]
fn pymongo() {
    require(&["mongod"]);
    let dir = project("pymongo");
    for system in ["mongodb", "replica-set.toml"] {
        only_the_bug_fails(&dir, system, "pymongo_lock.py", UNCHECKED_RELEASE);
    }
}

#[test]
#[ignore = "needs python3, PyPI, mariadbd and mysqld"]
fn pymysql() {
    require(&["mariadbd", "mysqld"]);
    let dir = project("pymysql");
    for system in ["mariadb", "mysql"] {
        let bug = ("release/1/error-reply", "keeps-session");
        only_the_bug_fails(&dir, system, "pymysql_lock.py", bug);
    }
}

#[test]
#[ignore = "needs python3, PyPI and psql"]
fn asyncpg() {
    require(&["psql"]);
    only_the_bug_fails(
        &project("asyncpg"),
        "postgres",
        "asyncpg_lock.py",
        UNCHECKED_RELEASE,
    );
}

struct OwnServer(Child);

impl Drop for OwnServer {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

#[test]
#[ignore = "needs python3, PyPI and mongod"]
fn a_client_that_follows_the_users_own_replica_set_stays_on_the_proxy() {
    require(&["mongod"]);
    let dir = project("pymongo");
    let dir = dir.path();
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let options = format!(
        "--replSet rs --nounixsocket --dbpath . --port {}",
        address.port()
    );
    let mut mongod = Command::new("mongod");
    mongod.args(options.split(' ')).current_dir(dir);
    let _server = OwnServer(mongod.stdout(Stdio::null()).spawn().unwrap());
    wait_until("mongod listens", || TcpStream::connect(address).is_ok());
    let mut initiate = Command::new(dir.join("venv/bin/python3"));
    initiate
        .arg(dir.join("initiate.py"))
        .arg(address.to_string());
    let member = format!("localhost:{}", address.port());
    assert_exit(&initiate.arg(member).output().unwrap(), 0);
    let system = format!("like = 'mongodb'\nendpoints = ['{address}']");
    fs::write(dir.join("own.toml"), system).unwrap();
    let (case, bug) = UNCHECKED_RELEASE;
    let line = format!("--system own.toml --case {case} -- python3 pymongo_lock.py {bug}");
    assert_exit(&test(dir, &line).output().unwrap(), 1);
    let mut without_namespaces = test(dir, &line);
    without_namespaces.env("FENCEPOST_NO_NAMESPACES", "1");
    assert_exit(&without_namespaces.output().unwrap(), 1);
}
