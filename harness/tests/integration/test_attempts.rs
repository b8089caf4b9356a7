//! Tests that a violation which `fencepost test` has seen only once reaches its result.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::common::*;
use crate::test_command::test_command;

/// A test of a lock that is granted twice only once, and only if its name contains `lock`.
fn rare_grant(dir: &Path, options: &str, lock: &str) -> Command {
    require(&["python3", "redis-server"]);
    let mut test = test_command(
        dir,
        &format!("--system redis --ttl 3s --out out {options}"),
        "correct",
    );
    test.env("GRANTS_ONCE", lock);
    test
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn no_repeat_selection_or_milder_known_finding_hides_a_rare_violation() {
    for (options, lock, expected) in [
        (
            "--case acquire --repeat 2",
            "-0001",
            "failed in 1 of 2 runs",
        ),
        ("--case acquire/1/drop-request", "-0001", "FAIL acquire Two"),
        ("--case acquire --known k.toml", "-0001", "FAIL acquire Two"),
        ("--case acquire", "-probe", "FAIL survey Two"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let known = "[[finding]]\nsymptom = 'two-holders'\ntriggers = ['expired-lease']";
        fs::write(dir.path().join("k.toml"), known).unwrap();
        let out = rare_grant(dir.path(), options, lock).output().unwrap();
        assert!(
            code(&out) == 1 && unwrapped(&out).contains(expected),
            "{options}: {}",
            told(&out)
        );
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_test_that_is_interrupted_or_killed_keeps_its_violation() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let dir = tempfile::tempdir().unwrap();
        let mut test = rare_grant(dir.path(), "--case acquire --repeat 100", "-0001");
        let mut test = test.stdout(Stdio::null()).spawn().unwrap();
        let second = dir.path().join("out/cases/acquire-attempt-2");
        wait_until("the second attempt runs", || {
            second.join("history.jsonl").exists()
        });
        kill(Pid::from_raw(test.id() as i32), signal).unwrap();
        test.wait().unwrap();
        let out = fencepost(dir.path(), "check out");
        assert!(
            code(&out) == 1 && stdout(&out).contains("Two clients held"),
            "{}",
            told(&out)
        );
        assert!(second.join("verdict.json").exists());
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_crash_while_the_timing_is_measured_fails_the_test() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = rare_grant(dir.path(), "--case acquire", "no lock");
    let out = test.env("CRASHES_ON", "-other5").output().unwrap();
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(stdout(&out).contains("process crashed"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_rival_that_exits_while_the_timing_is_measured_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = rare_grant(dir.path(), "--case acquire", "no lock");
    let out = test.env("CRASHES_ON", "-other4").output().unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
}
