//! Tests that bad input gives a one-line error and the right exit code, and leaves nothing behind.

use std::fs;

use crate::common::*;

fn refused(line: &str, wanted_code: i32, wanted: &str) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(
        dir.path().join("typo.toml"),
        "about = \"x\"\n[load]\nrat = 5.0\n",
    )
    .unwrap();
    fs::create_dir(dir.path().join("taken")).unwrap();
    fs::write(dir.path().join("taken/history.jsonl"), "").unwrap();
    fs::write(
        dir.path().join("torn.jsonl"),
        "{\"index\":0,\"time\":1,\"process\":0,\"type\":\"invo",
    )
    .unwrap();
    fs::write(
        dir.path().join("bad.jsonl"),
        "{\"index\":0,\"time\":1,\"process\":0,\"type\":\"invoke\",\"f\":\"acquire\"}\nwhat\n{}\n",
    )
    .unwrap();
    fs::write(
        dir.path().join("lone.jsonl"),
        include_str!("../../../checker/corpus/b09-lone-ok.jsonl"),
    )
    .unwrap();
    let out = fencepost(dir.path(), line);
    let text = stderr(&out);
    assert_eq!(code(&out), wanted_code, "{line}: {}", told(&out));
    assert!(text.contains(wanted), "{line}: {text}");
    assert_eq!(
        text.lines().filter(|l| l.starts_with("error:")).count(),
        1,
        "{line}: {text}"
    );
    assert!(!dir.path().join("runs").exists(), "{line} left a folder");
}

#[test]
fn scenarios() {
    refused(
        "run typo.toml",
        2,
        "typo.toml:3:1: unknown key `rat`; did you mean `rate`?",
    );
    refused("run kleppman-pause", 2, "did you mean `kleppmann-pause`?");
    refused("run no/such.toml", 2, "cannot read scenario no/such.toml");
    refused("run healthy --rate -3", 2, "rate");
    refused("run healthy --system redsi", 2, "unknown system");
    refused("run healthy --system reddis", 2, "did you mean `redis`?");
    refused("run healthy --replay gone --plan", 2, "--replay needs");
    refused("bench raftlock --duration 2h --plan", 2, "at most 1h");
    refused(
        "review --candidates a --param b=1",
        2,
        "cannot be used with",
    );
    refused("test --system nome", 2, "none for a lock without a server");
    refused("run healthy --out taken", 2, "already holds a run");
    refused(
        "run healthy --param x=1 --system redis",
        2,
        "unknown field `x`",
    );
    refused(
        "run healthy --param node_timeout=500 --system redlock",
        2,
        "`node_timeout_ms`",
    );
    refused("run --system etcd", 2, "--faults");
}

#[test]
fn histories() {
    refused("check nowhere", 2, "nowhere");
    refused("check torn.jsonl", 2, "--model");
    refused(
        "check bad.jsonl --model owner-mutex",
        6,
        "bad.jsonl: line 2",
    );
    refused(
        "check lone.jsonl --model fenced-mutex",
        6,
        "lone.jsonl: line 5",
    );
    refused(
        "check bad.jsonl --model osmium",
        2,
        "no model named `osmium`",
    );
}

/// If every attempt failed, the verdict is unknown, both for a file and for a run folder.
#[test]
fn nothing_to_say_is_unknown_as_a_file_and_as_a_folder() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(
        dir.path().join("history.jsonl"),
        include_str!("../../../checker/corpus/b13-all-fail.jsonl"),
    )
    .unwrap();
    fs::write(
        dir.path().join("run.json"),
        r#"{"format":1,"system":{"fence":true},"status":"complete"}"#,
    )
    .unwrap();
    for line in [
        "check .",
        "check history.jsonl --model fenced-mutex",
        "check history.jsonl --model owner-mutex",
    ] {
        let out = fencepost(dir.path(), line);
        assert_eq!(code(&out), 5, "{line}: {}", told(&out));
    }
}

#[test]
fn a_program_that_is_not_there_is_named_with_the_way_to_get_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut run = command(dir.path(), "run healthy --system redis --out run");
    let out = run.env("PATH", dir.path()).output().unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(stderr(&out).contains("redis-server"), "{}", stderr(&out));
    assert_eq!(json(&dir.path().join("run/run.json"))["status"], "failed");
}

/// The commands that take a worker, with the options that they require.
const WITH_WORKER: [&str; 6] = [
    "run healthy",
    "test --system raftlock",
    "test --system raftlock --servers",
    "worker-check --system raftlock",
    "hunt healthy",
    "risk --system raftlock",
];

#[test]
fn a_command_and_its_plan_refuse_a_wrong_worker() {
    for command in WITH_WORKER {
        for (worker, wanted) in [
            ("--env URL={nowhere} -- sh", "unknown placeholder {nowhere}"),
            ("-- A=1", "add its command"),
            ("-- sh {hold}", "the placeholder {lock}"),
        ] {
            refused(&format!("{command} {worker}"), 2, wanted);
            refused(&format!("{command} --plan {worker}"), 2, wanted);
        }
    }
    refused(
        "test --system none --env U={addr} --plan -- sh",
        2,
        "needs a server",
    );
    refused(
        "matrix --systems raftlock --faults none --plan -- A=1",
        2,
        "add its command",
    );
    refused(
        "ci --system raftlock --worker A=1 --plan",
        2,
        "add its command",
    );
}

#[test]
fn init_refuses_servers_for_a_lock_without_any() {
    refused(
        "init --compose-file typo.toml --system none",
        2,
        "has no servers",
    );
}

#[test]
fn a_command_and_its_plan_refuse_the_same_folders_and_faults() {
    for (line, exit_code, wanted) in [
        ("run healthy --out taken", 2, "already holds a run"),
        ("run healthy --out typo.toml/out", 3, "cannot create"),
        ("test --system raftlock --out taken", 2, "is not empty"),
        ("ci --system raftlock --out typo.toml", 2, "cannot use"),
        ("hunt healthy --out typo.toml", 2, "cannot use"),
        (
            "matrix --systems raftlock --faults none --out typo.toml",
            2,
            "cannot use",
        ),
        ("risk --system raftlock --out typo.toml", 2, "cannot use"),
        (
            "run leader-kill --system redlock",
            2,
            "which server is the leader",
        ),
        ("run etcd-upgrade --on local", 2, "docker"),
    ] {
        refused(line, exit_code, wanted);
        refused(&format!("{line} --plan"), exit_code, wanted);
    }
}
