//! Tests the files in `deploy/`. The metrics that its rules and dashboards use must exist, and the
//! systemd unit's command must start a node. `promtool` and `systemd-analyze` validate the files
//! too.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use raftlock_client::Stream;

use crate::common::replicas::get;
use crate::common::{Server, hold, scratch};

/// Runs a validator on a text, and asserts that it reports nothing.
fn content(program: &str, args: &[&str], input: &str) {
    let started = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = started.unwrap_or_else(|e| panic!("this test needs {program}: {e}"));
    // A validator that reads a file may close its stdin.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let done = child.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&done.stderr);
    assert!(
        done.status.success() && said.is_empty(),
        "{program}: {said}"
    );
}

/// Names of metrics in a text.
fn metrics(text: &str) -> BTreeSet<String> {
    let word = |char: char| char.is_ascii_alphanumeric() || char == '_';
    let words = text.split(|char| !word(char));
    let ours = words.filter(|word| word.starts_with("raftlock_"));
    ours.map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs promtool"]
async fn rules_and_panels_ask_for_metrics_that_there_are() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let server = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let (stream, _events) = Stream::connect(&server.url()).await.unwrap();
    hold(&stream, "a", 30_000).await;
    // The metric of a refusal appears only after the first one.
    assert!(stream.keepalive("0000000000000000").await.ok().is_none());
    let scraped = get(format!("{}/metrics", server.url()))
        .send()
        .await
        .unwrap();
    let scraped = scraped.text().await.unwrap();
    let there = metrics(&scraped);
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy");
    for file in ["alerts.yml", "dashboard.json"] {
        let asked = metrics(&std::fs::read_to_string(deploy.join(file)).unwrap());
        let missing: Vec<_> = asked.difference(&there).collect();
        assert!(asked.len() > 5 && missing.is_empty(), "{file}: {missing:?}");
    }
    content("promtool", &["check", "metrics"], &scraped);
    let rules = deploy.join("alerts.yml");
    content("promtool", &["check", "rules", rules.to_str().unwrap()], "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs systemd-analyze"]
async fn the_unit_starts_a_node() {
    let program = env!("CARGO_BIN_EXE_raftlock");
    let unit = include_str!("../../deploy/raftlock.service");
    let dir = scratch();
    let file = dir.path().join("raftlock.service");
    let here = unit.replace("/usr/local/bin/raftlock", program);
    std::fs::write(&file, here).unwrap();
    content("systemd-analyze", &["verify", file.to_str().unwrap()], "");

    let line = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart="))
        .unwrap();
    let words: Vec<&str> = line.split(' ').skip(1).collect();
    let [before @ .., "serve", "--config", "/etc/raftlock/node.toml"] = &words[..] else {
        panic!("{line}");
    };
    let wrong = dir.path().join("wrong.toml");
    std::fs::write(&wrong, "lisen = \"127.0.0.1:0\"\n").unwrap();
    let mut command = Command::new(program);
    let ended = command
        .args(before)
        .args(["serve", "--config"])
        .arg(&wrong)
        .output()
        .unwrap();
    let code = format!("RestartPreventExitStatus={}", ended.status.code().unwrap());
    assert!(unit.lines().any(|line| line == code), "{ended:?}");
    Server::configured(dir.path(), "").assert_sound();
}
