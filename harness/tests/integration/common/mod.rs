//! Helpers that run the `fencepost` binary as a user would.

pub mod check;
pub mod junit;
pub mod measure;
pub mod patient;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

pub use fencepost_testkit::needs::require;
use parking_lot::Mutex;
use serde_json::Value;

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_fencepost");

/// A scenario in which one holder reads and writes twice. With `bug=early-release`, the second read
/// precedes the first write, so every run loses an update, however slow the machine is.
pub const TWO_UPDATES: &str = r#"
workers = 1
clients = 2
timeout = "20s"
start_timeout = "60s"
lease.ttl = "20s"
load = { rate = 0.0, duration = "100ms", calm = "100ms" }
allow.min_grants = 1

[[situations]]
name = "two-updates"
steps = [
    { do = "acquire", client = "0/0", lock = "job" },
    { do = "read", client = "0/0" },
    { do = "write", client = "0/0" },
    { do = "read", client = "0/0" },
    { do = "write", client = "0/0" },
    { do = "release", client = "0/0" },
]
"#;

pub fn command(dir: &Path, line: &str) -> Command {
    let mut c = Command::new(PROGRAM);
    c.args(line.split_whitespace())
        .current_dir(dir)
        .stdin(Stdio::null());
    c
}

/// Runs `fencepost LINE` in `dir`. Tests may call it concurrently, because each run has its own
/// folder and addresses. They share only the processor, so the number of test threads is the limit.
pub fn fencepost(dir: &Path, line: &str) -> Output {
    let output = command(dir, line).output().unwrap();
    if line.starts_with("run") || line.starts_with("matrix") {
        measure_all(dir);
    }
    output
}

/// Cross-checks each run folder below `dir` once, with the independent code in `measure`.
fn measure_all(dir: &Path) {
    static SEEN: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let whole = dir.join("verdict.json").exists() && dir.join("run.json").exists();
    if whole {
        let is_new = SEEN.lock().insert(dir.canonicalize().unwrap());
        if is_new {
            measure::agrees(dir).unwrap();
        }
        return;
    }
    for entry in std::fs::read_dir(dir).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            measure_all(&path);
        }
    }
}

pub fn start(dir: &Path, line: &str) -> Child {
    command(dir, line)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

pub fn code(output: &Output) -> i32 {
    output.status.code().unwrap_or(-1)
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The standard output on one line, so that a test does not depend on where prose is wrapped.
pub fn unwrapped(output: &Output) -> String {
    let text = stdout(output);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The exit code and all output of a command, for a failure message.
pub fn told(output: &Output) -> String {
    format!(
        "exit {}\n{}\n{}",
        code(output),
        stdout(output),
        stderr(output)
    )
}

pub fn json(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

pub fn history(dir: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(dir.join("history.jsonl")).unwrap();
    text.lines()
        .map(|l| serde_json::from_str(l).unwrap())
        .collect()
}

/// The receipts of a fault that have this status.
pub fn receipts(dir: &Path, fault: &str, status: &str) -> Vec<Value> {
    let told = history(dir).into_iter().map(|mut e| e["value"].take());
    told.filter(|v| v["fault"] == fault && v["status"] == status)
        .map(|mut v| v["receipt"].take())
        .collect()
}

/// The verdict of one check of a run.
pub fn verdict(dir: &Path, check: &str) -> String {
    json(&dir.join("verdict.json"))["checks"][check]["verdict"]
        .as_str()
        .unwrap_or("absent")
        .to_owned()
}

/// A file of the repository.
pub fn repo(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(path)
        .canonicalize()
        .unwrap()
}

/// Waits until the load of a started run has begun.
pub fn wait_for_load(run: &Path) {
    let size = || std::fs::metadata(run.join("history.jsonl")).map_or(0, |m| m.len());
    wait_until("the load begins", || size() >= 20_000);
}

/// Waits until a started run has entered a phase. Unlike [`wait_for_load`], it needs no cycles.
pub fn wait_for_phase(run: &Path, phase: &str) {
    let event = format!(r#""phase":"{phase}""#);
    wait_until(&format!("the phase {phase} begins"), || {
        std::fs::read_to_string(run.join("history.jsonl")).is_ok_and(|text| text.contains(&event))
    });
}

/// Presses Ctrl-C on a started command, and waits for its end.
pub fn stop_with_ctrl_c(child: Child) -> Output {
    let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
    child.wait_with_output().unwrap()
}

/// Polls `condition`, and panics if it stays false for three minutes.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(180);
    while !condition() {
        assert!(Instant::now() < end, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The processes that carry the id of the run in `dir`.
pub fn processes_of(dir: &Path) -> Vec<PathBuf> {
    let run = json(&dir.join("run.json"));
    let marked = format!("FENCEPOST_RUN={}", run["run_id"].as_str().unwrap());
    let is_marked = |process: &PathBuf| {
        let environ = std::fs::read(process.join("environ")).unwrap_or_default();
        environ.split(|b| *b == 0).any(|v| v == marked.as_bytes())
    };
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    all.map(|entry| entry.path()).filter(is_marked).collect()
}

/// Asserts that no process with this run's id is left.
pub fn nothing_left(dir: &Path) {
    let left = processes_of(dir);
    assert!(left.is_empty(), "{left:?} are left of {}", dir.display());
}
