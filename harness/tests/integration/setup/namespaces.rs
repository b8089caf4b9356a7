//! Tests `run` and `doctor` as a user other than root, on a machine that refuses namespaces.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::common::patient::SHORT;
use crate::common::*;

const NOBODY: u32 = 65534;

fn is_root() -> bool {
    nix::unistd::geteuid().is_root()
}

/// A folder with the program and the library that refuses id maps. It belongs to an ordinary user.
fn home() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    // A child process copies it, so that no thread here holds it open for writing during a fork.
    let script = "cp \"$0\" program && cc -shared -fPIC -o deny.so \"$1\" && chmod a+rx *";
    let mut build = Command::new("sh");
    build.args(["-c", script, PROGRAM]).current_dir(&dir);
    let out = build
        .arg(repo("harness/tests/integration/setup/deny_id_maps.c"))
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", told(&out));
    if is_root() {
        chown(&dir, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    dir
}

fn with_id_maps_refused(home: &Path, line: &str) -> Command {
    let mut command = Command::new(home.join("program"));
    command.args(line.split(' ')).current_dir(home);
    command.env("XDG_RUNTIME_DIR", home).env("TMPDIR", home);
    command.env("LD_PRELOAD", home.join("deny.so"));
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

fn namespaces_finding(doctor: &mut Command) -> Value {
    let out = doctor.output().unwrap();
    let mut findings: Vec<Value> = serde_json::from_slice(&out.stdout).unwrap();
    findings.retain(|finding| finding["name"] == "namespaces");
    findings.remove(0)
}

#[test]
fn a_run_uses_loopback_and_doctor_reports_it_if_id_maps_are_refused() {
    let home = home();
    let finding = namespaces_finding(&mut with_id_maps_refused(home.path(), "doctor --json"));
    assert_eq!(finding["ok"], false, "{finding}");
    fs::write(home.path().join("short.toml"), SHORT).unwrap();
    let mut run = with_id_maps_refused(home.path(), "run short.toml");
    let out = run.output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
fn doctor_reports_that_namespaces_are_turned_off() {
    let mut doctor = command(Path::new("/"), "doctor --json");
    let finding = namespaces_finding(doctor.env("FENCEPOST_NO_NAMESPACES", "1"));
    assert_eq!(finding["ok"], false, "{finding}");
    assert_eq!(finding["fix"], "unset FENCEPOST_NO_NAMESPACES");
}
