//! Tests that no command replaces or deletes a file that Fencepost did not write. It also tests
//! these safeguards:
//! - A command refuses an output folder that is in use, so only one of several competing runs gets
//!   it.
//! - A scenario's name cannot lead out of `runs/`, or inject a CI command such as `::error::` into
//!   the output.
//! - SIGHUP ends a run with a verdict, unless the signal is ignored, as under `nohup`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::common::patient::{self, SHORT};
use crate::common::*;

/// Files of other tools that resemble our reports.
const LOOKALIKES: [(&str, &str); 4] = [
    ("summary.md", "# ✅ Release: done\n\n| a | b |\n"),
    ("summary.md", "## Fencepost notes\n\n**Mine** · today\n"),
    (
        "junit.xml",
        "<?xml version=\"1.0\"?>\n<testsuites name=\"pytest\"><testsuite name=\"a\"/></testsuites>",
    ),
    (
        "report.html",
        "<!doctype html>\n<title>About · Fencepost</title>",
    ),
];

fn folder() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    put(dir.path(), "short.toml", SHORT);
    put(
        dir.path(),
        "gate.toml",
        "[[runs]]\nscenarios = [\"short.toml\"]\n",
    );
    dir
}

fn put(dir: &Path, name: &str, text: &str) {
    let path = dir.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// The command must refuse, name the file or its folder, and leave the file as it was.
fn keeps(dir: &Path, line: &str, name: &str, text: &str) {
    put(dir, name, text);
    let out = command(dir, line).output().unwrap();
    assert_eq!(code(&out), 2, "{line} with {name}: {}", told(&out));
    let top = name.split('/').nth(1).unwrap_or(name);
    assert!(stderr(&out).contains(top), "{line}: {}", told(&out));
    assert_eq!(fs::read_to_string(dir.join(name)).unwrap(), text, "{line}");
}

#[test]
fn every_command_refuses_before_it_writes() {
    let run = "report.html summary.md junit.xml verdict.json latency.json store.jsonl schedule.jsonl logs/worker-0.log";
    for (line, names) in [
        ("run short.toml --out out", run),
        ("report out", "report.html summary.md junit.xml"),
        (
            "ci --out out",
            "summary.md junit.xml raftlock-short-1/notes",
        ),
        ("ci --out out --resume", "summary.md"),
        (
            "matrix --scenarios healthy --out out",
            "summary.md junit.xml matrix.html",
        ),
        ("hunt short.toml --out out", "summary.md junit.xml"),
        ("risk --out out", "summary.md risk.html risk.json"),
        ("selftest --quick --out out", "summary.md selftest.md"),
        ("man --out out", "fencepost.1"),
    ] {
        for name in names.split(' ') {
            let dir = folder();
            keeps(dir.path(), line, &format!("out/{name}"), "mine\n");
            let entries = fs::read_dir(dir.path().join("out")).unwrap();
            assert_eq!(entries.count(), 1, "{line} wrote beside {name}");
        }
    }
}

#[test]
fn reports_of_other_tools_are_not_taken_for_ours() {
    for (name, text) in LOOKALIKES {
        let name = format!("out/{name}");
        keeps(folder().path(), "run short.toml --out out", &name, text);
    }
}

#[test]
fn our_own_reports_are_replaced() {
    let dir = folder();
    let run = "out/raftlock-short-1";
    let gate = code(&fencepost(dir.path(), "ci --out out"));
    assert_eq!(code(&fencepost(dir.path(), "ci --out out --resume")), gate);
    for line in [&format!("report {run}"), "man --out man", "man --out man"] {
        let out = fencepost(dir.path(), line);
        assert_eq!(code(&out), 0, "{line}: {}", told(&out));
    }
    // The first release had another heading.
    let old = "## ✓ short: as expected\n\nraftlock\n\n### Verdicts\n\n\
               | Check | Answer | Expected | Reason | Evidence (event indexes) |\n";
    put(dir.path(), &format!("{run}/summary.md"), old);
    assert_eq!(code(&fencepost(dir.path(), &format!("report {run}"))), 0);

    let summary = fs::read_to_string(dir.path().join("out/summary.md")).unwrap();
    assert_eq!(code(&fencepost(dir.path(), "report out")), 2);
    assert_eq!(
        fs::read_to_string(dir.path().join("out/summary.md")).unwrap(),
        summary
    );
    keeps(dir.path(), "ci --out out --resume", "out/junit.xml", "mine");
}

#[test]
fn shrink_deletes_no_folder_of_the_users() {
    let dir = tempfile::tempdir().unwrap();
    put(
        dir.path(),
        "own.toml",
        &patient::built_in("kleppmann-pause"),
    );
    let out = fencepost(dir.path(), "run own.toml --seed 1 --out run");
    assert!(
        dir.path().join("run/verdict.json").exists(),
        "{}",
        told(&out)
    );
    for name in ["tries", "shown"] {
        let line = format!("shrink run --out {name}-out");
        keeps(
            dir.path(),
            &line,
            &format!("{name}-out/{name}/notes"),
            "mine",
        );
    }
}

#[test]
fn a_folder_that_is_in_use_is_refused() {
    let dir = folder();
    fs::create_dir(dir.path().join("out")).unwrap();
    let held = fs::File::open(dir.path().join("out")).unwrap();
    held.lock().unwrap();
    for line in [
        "run short.toml --out",
        "test --system raftlock --out",
        "ci --out",
        "check",
        "report",
    ] {
        let out = fencepost(dir.path(), &format!("{line} out"));
        assert_eq!(code(&out), 2, "{line}: {}", told(&out));
        assert!(stderr(&out).contains("in use"), "{}", told(&out));
    }
}

#[test]
fn one_of_several_runs_gets_the_folder() {
    let dir = folder();
    let runs = [(); 4].map(|()| start(dir.path(), "run short.toml --out out"));
    let codes = runs.map(|run| code(&run.wait_with_output().unwrap()));
    assert_eq!(codes.iter().filter(|c| **c == 2).count(), 3, "{codes:?}");
    let events = history(&dir.path().join("out"));
    assert!(events.iter().enumerate().all(|(n, e)| e["index"] == n));
}

#[test]
fn a_run_masks_only_its_own_logs() {
    let dir = folder();
    let text = "order 17 shipped, token=ab12cd34\n";
    put(dir.path(), "logs/app.log", text);

    let out = fencepost(dir.path(), "run short.toml --out .");

    assert_eq!(code(&out), 0, "{}", told(&out));
    let kept = fs::read_to_string(dir.path().join("logs/app.log"));
    assert_eq!(kept.unwrap(), text);
}

#[test]
fn a_result_that_is_lost_is_no_success() {
    let dir = folder();
    // A file cannot replace a folder, so the report cannot be saved. The hook creates that folder
    // after the run has claimed `out`.
    let report = dir.path().join("out/report.html");
    let system = format!("like = 'raftlock'\nhooks.setup = ['mkdir', {report:?}]");
    put(dir.path(), "system.toml", &system);
    let mut run = command(dir.path(), "run short.toml --system system.toml --out out");
    let out = run.output().unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(
        unwrapped(&out).contains("the report could not be saved"),
        "{}",
        told(&out)
    );

    let full_disk = fs::File::create("/dev/full").unwrap();
    let mut check = command(dir.path(), "check out --json");
    let out = check.stdout(full_disk).output().unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(stderr(&out).contains("standard output"), "{}", told(&out));
}

#[test]
fn a_name_is_neither_a_path_nor_a_command() {
    let dir = folder();
    let named = |name: &str| {
        put(
            dir.path(),
            "short.toml",
            &format!("name = {name:?}\n{SHORT}"),
        )
    };
    named("../escaped");
    put(dir.path(), "runs/latest", "mine");
    fencepost(dir.path(), "run short.toml");
    let count = |path: &Path| fs::read_dir(path).unwrap().count();
    assert_eq!((count(dir.path()), count(&dir.path().join("runs"))), (3, 2));
    assert_eq!(
        fs::read_to_string(dir.path().join("runs/latest")).unwrap(),
        "mine"
    );

    for name in [
        "a\n::error::injected",
        "::error::injected",
        "a ##[error]injected",
    ] {
        named(name);
        let text = told(&fencepost(dir.path(), "run short.toml --plan"));
        let is_command = |line: &str| line.trim_start().starts_with("::") || line.contains("##[");
        assert!(
            text.contains("injected") && !text.lines().any(is_command),
            "{text}"
        );
    }
}

/// Sends SIGHUP to a run that `wrapper` starts, and returns the status in its `run.json`.
fn status_after_hangup(wrapper: &[&str], duration: &str) -> serde_json::Value {
    let dir = folder();
    let mut child = Command::new(wrapper[0])
        .args(&wrapper[1..])
        .args([
            PROGRAM,
            "run",
            "short.toml",
            "--out",
            "out",
            "--duration",
            duration,
        ])
        .current_dir(dir.path())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let run = dir.path().join("out");
    wait_for_phase(&run, "load");
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGHUP).unwrap();
    child.wait().unwrap();
    assert!(run.join("verdict.json").is_file());
    json(&run.join("run.json"))["status"].take()
}

#[test]
fn a_hangup_ends_a_run_with_a_verdict_unless_it_is_ignored() {
    let status = status_after_hangup(&["env", "--default-signal=HUP"], "2min");
    assert_eq!(status, "interrupted");
    assert_eq!(status_after_hangup(&["nohup"], "3s"), "complete");
}

#[test]
fn a_page_that_was_cut_off_is_replaced() {
    let dir = folder();
    fencepost(dir.path(), "run short.toml --out out");
    let path = dir.path().join("out/report.html");
    let whole = fs::read(&path).unwrap();
    for length in [50, 4096, 16_384, whole.len() - 20] {
        fs::write(&path, &whole[..length]).unwrap();
        let out = fencepost(dir.path(), "report out");
        assert_eq!(code(&out), 0, "{length}: {}", told(&out));
        assert!(fs::read_to_string(&path).unwrap().contains("</html>"));
    }
}
