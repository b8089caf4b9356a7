//! Tests how a run treats servers that exit by themselves, or that leave their process tree.

use std::fs;
use std::time::{Duration, Instant};

use crate::common::*;

#[test]
fn a_run_ends_with_its_last_server_and_quotes_the_panic_in_its_log_file() {
    let dir = tempfile::tempdir().unwrap();
    let server = r#"
        until grep -qs '"phase":"load"' "$2/o/history.jsonl"; do sleep 0.2; done
        exec >> $1/server.log
        printf 'panic: log not found\n\ngoroutine 1:\n'
        for frame in 1 2 3 4 5 6 7 8 9; do printf 'main.f()\n\tmain.go:%s\n' $frame; done
        exit 2"#;
    let system = r#"
        client = "noop"
        program = "sh"
        args = ["{here}/server.sh", "{data}", "{here}"]
        promises.lease = true"#;
    fs::write(dir.path().join("server.sh"), server).unwrap();
    fs::write(dir.path().join("s.toml"), system).unwrap();

    let began = Instant::now();
    let line = "run healthy --system s.toml --duration 120s --rate 10 --out o";
    let out = fencepost(dir.path(), line);
    assert!(began.elapsed() < Duration::from_secs(120), "{}", told(&out));

    let run = dir.path().join("o");
    assert_eq!(verdict(&run, "servers-run-on"), "violated");
    let history = fs::read_to_string(run.join("history.jsonl")).unwrap();
    assert!(history.contains("panic: log not found"), "{}", told(&out));
    assert!(run.join("logs/node-0.file.server.log").exists());
}

#[test]
fn a_pause_reaches_a_server_that_has_daemonized() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = r#"
        load.duration = "1s"
        faults = [{ fault = "pause", target = "node:0", on.event = "grant", count = 1, for = "100ms" }]
        [system]
        client = "noop"
        program = "sh"
        args = ["-c", "(setsid sleep 600 & echo $! >{here}/daemon); echo up; exec sleep 600"]
        ready.log = "up"
        promises.lease = true"#;
    fs::write(dir.path().join("s.toml"), scenario).unwrap();
    let out = fencepost(dir.path(), "run s.toml --rate 10 --out o");

    let daemon = fs::read_to_string(dir.path().join("daemon")).unwrap_or_else(|_| told(&out));
    let pauses = receipts(&dir.path().join("o"), "pause", "installed");
    let stopped = format!("\"{}\":\"T\"", daemon.trim());
    assert!(pauses[0].to_string().contains(&stopped), "{pauses:?}");
}
