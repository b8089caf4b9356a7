//! Tests how `fencepost test` reports findings, accepts known ones and repeats cases, and how it
//! handles a frozen or crashed worker and a killed controller.

use std::fs;
use std::path::Path;

use crate::common::*;
use crate::test_command::test_command;

const CASES: &str = "--system redis --case release/*/delay-past-lease acquire/*/interleave";

fn read(dir: &Path, file: &str) -> String {
    fs::read_to_string(dir.join(file)).unwrap()
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_known_finding_survives_another_request_and_hides_no_other_bug() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let run = |options: &str, change: &str| {
        let mut test = test_command(dir, &format!("{CASES} {options}"), "get-then-delete");
        test.env(change, "1").output().unwrap()
    };
    let first = run("--out first", "UNCHANGED");
    assert_eq!(code(&first), 1, "{}", told(&first));
    assert!(
        unwrapped(&first).contains("in release > return self.call(\"GET\""),
        "{}",
        told(&first)
    );
    assert!(read(dir, "first/report.html").contains("<mark>"));

    assert_eq!(code(&fencepost(dir, "accept first")), 0);
    let file =
        read(dir, "known-findings.toml").replace("reason = \"\"", "reason = \"<upstream>\" # mine");
    fs::write(dir.join("known-findings.toml"), &file).unwrap();
    let again = fencepost(dir, "accept first");
    assert_eq!(code(&again), 0);
    assert!(unwrapped(&again).contains("no new finding or gap in first"));

    let shifted = run("--out shifted --known known-findings.toml", "EXTRA_REQUEST");
    assert_eq!(code(&shifted), 0, "{}", told(&shifted));
    assert!(
        stdout(&shifted).contains("KNOWN release/3/")
            && stdout(&shifted).contains("PASS (partial)")
    );
    for report in ["test.json", "junit.xml", "summary.md", "report.html"] {
        let text = read(dir, &format!("shifted/{report}"));
        assert!(
            text.contains("upstream") && !text.contains("<failure"),
            "{report}: {text}"
        );
    }
    assert!(!read(dir, "shifted/report.html").contains("<upstream>"));
    assert!(read(dir, "shifted/summary.md").contains("test --known known-findings.toml"));
    assert_eq!(code(&fencepost(dir, "check shifted")), 0);

    let worse = run("--out worse --known known-findings.toml", "RACY_ACQUIRE");
    assert_eq!(code(&worse), 1, "{}", told(&worse));
    assert!(
        stdout(&worse).contains("FAIL  acquire/2/interleave"),
        "{}",
        told(&worse)
    );
    let fix = "Likely fix: The acquire relied on something that was no longer true";
    assert!(unwrapped(&worse).contains(fix), "{}", told(&worse));
    assert!(read(dir, "worse/summary.md").contains(fix));
    assert!(!unwrapped(&worse).contains("may be the same bug"));
    assert_eq!(read(dir, "known-findings.toml"), file);

    // Another bug in the same method, with the same symptom.
    let other = read(dir, "first/test.json").replace("delay-past-lease", "drop-response");
    let other = other.replace("expired-lease", "fault");
    fs::create_dir(dir.join("other")).unwrap();
    fs::write(dir.join("other/test.json"), other).unwrap();

    for (folders, exit, tally) in [
        ("other first", 1, "1 new"),
        ("first shifted", 0, "0 new, 0 fixed, 1 unchanged"),
        ("first worse", 1, "1 new, 0 fixed, 1 unchanged"),
        ("worse first", 0, "0 new, 1 fixed, 1 unchanged"),
    ] {
        let out = fencepost(dir, &format!("compare {folders}"));
        assert!(
            code(&out) == exit && stdout(&out).contains(tally),
            "{}",
            told(&out)
        );
    }
}

#[test]
fn the_commands_that_repeat_a_test_of_a_gate_keep_its_known_findings() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("k.toml"), "").unwrap();
    let gate = "ci --system none --worker false --known k.toml --strict-known --format github";
    let out = fencepost(dir.path(), &format!("{gate} --out out"));
    let command = "fencepost test --known k.toml --strict-known --system none";
    // One is in the text, and one in the annotation.
    let repeats = stdout(&out).matches(&format!("Repeat: {command}")).count();
    assert_eq!(repeats, 2, "{}", told(&out));
    let summary = read(dir.path(), "out/summary.md");
    assert!(summary.contains(command), "{summary}");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_gate_prints_a_finding_once() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = repo("harness/tests/workers/locks.py");
    let mut gate = command(dir.path(), "ci --system redis --worker");
    gate.arg(format!("python3 -B '{}' get-then-delete", worker.display()));
    gate.env("PYTHONPATH", repo("workloads/kits/python"));
    let out = gate.output().unwrap();
    assert_eq!(code(&out), 1, "{}", told(&out));
    let all = stdout(&out) + &stderr(&out);
    for once in ["double-holder", "Repeat:", "Likely fix:"] {
        assert_eq!(all.matches(once).count(), 1, "{once}: {all}");
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn cases_can_be_listed_and_repeated() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let run = |options| {
        test_command(dir.path(), options, "get-then-set")
            .output()
            .unwrap()
    };
    let listed = run("--system redis --list-cases");
    assert!(
        stdout(&listed).contains("\nacquire/2/interleave\n"),
        "{}",
        told(&listed)
    );
    assert!(!dir.path().join("runs").exists());
    let repeated = run("--system redis --case acquire/2/interleave --repeat 2");
    assert!(
        stdout(&repeated).contains("failed in 2 of 2 runs"),
        "{}",
        told(&repeated)
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_frozen_worker_ends_the_test() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test_command(dir.path(), "--system redis --ttl 300ms", "freezes")
        .output()
        .unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(stderr(&out).contains("during release()"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_crash_does_not_make_the_calls_of_other_workers_hang() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let mut test = test_command(
        dir.path(),
        "--system redis --case acquire",
        "holder-crashes",
    );
    let out = test.output().unwrap();
    let text = unwrapped(&out);
    assert!(code(&out) == 1 && text.contains("exited"), "{}", told(&out));
    assert!(!text.contains("never returned"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn no_password_reaches_the_results() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    fs::write(
        dir.path().join("own.toml"),
        "like = 'redis'\nargs = ['--masterauth', 'hunter2pw']",
    )
    .unwrap();
    let options = "--system own.toml --ttl 300ms --case release --out out";
    let out = test_command(dir.path(), options, "tells-its-password")
        .output()
        .unwrap();
    assert!(!told(&out).contains("hunter2pw"), "{}", told(&out));
    // The error has two lines, and the trace joins them.
    let trace = read(dir.path(), "out/cases/release/trace.jsonl");
    assert!(trace.contains("reach redis://app:***@db"), "{trace}");
    for file in walkdir::WalkDir::new(dir.path().join("out"))
        .into_iter()
        .flatten()
    {
        let text = fs::read_to_string(file.path()).unwrap_or_default();
        assert!(!text.contains("hunter2pw"), "{}", file.path().display());
    }
}

#[test]
fn the_children_of_a_worker_end_with_a_killed_controller() {
    let dir = tempfile::tempdir().unwrap();
    let script = "sleep 600 & echo $! >pid.new; mv pid.new pid; wait";
    let mut test = command(dir.path(), "test --system none -- sh -c");
    // No other command may clean up after this one.
    let mut controller = test
        .arg(script)
        .env("XDG_RUNTIME_DIR", dir.path())
        .env("TMPDIR", dir.path())
        .spawn()
        .unwrap();
    wait_until("the worker has a child", || dir.path().join("pid").exists());
    let stat = format!("/proc/{}/stat", read(dir.path(), "pid").trim());
    controller.kill().unwrap();
    controller.wait().unwrap();
    wait_until("the child has ended", || {
        fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "))
    });
}
