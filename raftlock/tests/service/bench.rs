//! Tests the options `--http`, `--connections` and `--compare` of `raftlock bench`.

use std::process::Command;

use serde_json::Value;

#[test]
fn clients_use_http_or_streams() {
    for (option, over) in [("--http", "http"), ("--connections=each", "stream")] {
        let done = Command::new(env!("CARGO_BIN_EXE_raftlock"))
            .args(["bench", "--replicas=1", "--clients=2", "--operations=40"])
            .args(["--rounds=1", "--json", option])
            .output()
            .unwrap();
        assert!(done.status.success(), "{done:?}");
        let figures: Value = serde_json::from_slice(&done.stdout).unwrap();
        assert_eq!(figures["over"], over);
        assert_eq!(figures["connections"], 2);
        assert_eq!(figures["failures"], 0, "{figures}");
    }
}

#[test]
fn a_comparison_reports_what_fencepost_bench_measured() {
    // `fencepost` is replaced by `sh`, which then runs the script `bench`.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let raftlock = dir.path().join("raftlock");
    std::fs::hard_link(env!("CARGO_BIN_EXE_raftlock"), &raftlock).unwrap();
    let compare = || {
        let mut command = Command::new(&raftlock);
        command.args(["bench", "--compare=redis", "--rounds=2", "--json"]);
        command.current_dir(dir.path()).env("PATH", dir.path());
        command.output().unwrap()
    };
    let missing = String::from_utf8(compare().stderr).unwrap();
    assert!(missing.contains("--compare needs `fencepost`"), "{missing}");

    std::os::unix::fs::symlink("/bin/sh", dir.path().join("fencepost")).unwrap();
    let script = r#"printf '{"cases":[{"work":"free","clients":64,"services":
        [{"why":"%s"},{"version":"7.0","first_is":[2,3]}]}]}' "$*""#;
    std::fs::write(dir.path().join("bench"), script).unwrap();
    let figures: Value = serde_json::from_slice(&compare().stdout).unwrap();
    assert_eq!(figures["compare"], "redis 7.0");
    let case = &figures["cases"][0];
    assert_eq!(case["work"], "cycles");
    assert_eq!(case["ratios"], serde_json::json!([2, 3]));
    let arguments = case["raftlock"]["why"].as_str().unwrap();
    for expected in [
        "raftlock redis",
        "--repeat=2",
        "raftlock.nodes=3",
        "aof=always",
    ] {
        assert!(arguments.contains(expected), "{arguments}");
    }
}
