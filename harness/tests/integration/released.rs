//! Tests that data from released builds keeps working. Each archive in `released/` is named after a
//! release. The two oldest hold three run folders and the release's example worker. 9512d076
//! holds a result of each kind, and 801cb023 a store's test, a run with rules and a gate. Both have
//! the file of known findings that accepts their failures.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::common::{code, fencepost, json, repo, require, told};

const RELEASES: [&str; 2] = ["309e49a", "558c3d4"];

fn unpack(release: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = repo(&format!("harness/tests/released/{release}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.arg("xzf").arg(archive).current_dir(dir.path());
    assert!(tar.status().unwrap().success());
    dir
}

/// The number of events that were checked, and the names of the violated checks.
fn findings(run: &Path) -> (u64, Vec<String>) {
    let verdict = json(&run.join("verdict.json"));
    let checks = verdict["checks"].as_object().unwrap().iter();
    let violated = checks.filter(|(_, check)| check["verdict"] == "violated");
    let names = violated.map(|(name, _)| name.clone()).collect();
    (verdict["events"].as_u64().unwrap(), names)
}

#[test]
fn released_run_folders_are_reported_and_get_the_same_verdict() {
    for release in RELEASES {
        let dir = unpack(release);
        for name in ["kleppmann-pause", "kleppmann-pause-fenced", "dead-holder"] {
            let run = dir.path().join(name);
            let recorded = findings(&run);
            // The first report reads the release's own `verdict.json`.
            for command in ["report", "check", "report"] {
                let output = fencepost(dir.path(), &format!("{command} {name}"));
                assert_eq!(code(&output), 0, "{release} {name}: {}", told(&output));
            }
            assert!(run.join("report.html").is_file());
            let verdict = fencepost_checker::judge::judge(&run).unwrap();
            std::fs::write(run.join("verdict.json"), verdict.to_json()).unwrap();
            assert_eq!(findings(&run), recorded, "{release} {name}");
        }
    }
}

#[test]
fn a_check_that_changes_the_verdict_replaces_the_reports() {
    let dir = unpack(RELEASES[0]);
    let run = dir.path().join("dead-holder");
    let is_unchecked = |name: &str| {
        let report = std::fs::read_to_string(run.join(name)).unwrap();
        report.contains("Not checked yet")
    };

    std::fs::remove_file(run.join("verdict.json")).unwrap();
    expect_code(dir.path(), "report dead-holder", 0);
    assert!(is_unchecked("report.html") && is_unchecked("summary.md"));

    expect_code(&run, "check .", 0);
    assert!(!is_unchecked("report.html") && !is_unchecked("summary.md"));
}

/// Runs a command in `dir`, and returns what it printed.
fn expect_code(dir: &Path, line: &str, expected: i32) -> String {
    let output = fencepost(dir, line);
    assert_eq!(code(&output), expected, "{line}: {}", told(&output));
    told(&output)
}

#[test]
fn released_results_of_every_kind_keep_their_outcome() {
    let dir = unpack("9512d076");
    for (folder, outcome) in [
        ("test", 1),
        ("server-test", 1),
        ("faults", 1),
        ("gate/raftlock-kleppmann-pause-fenced-1", 0),
        ("gate/redis-faults-kill-1", 0),
        ("review/1-redis-healthy", 0),
        ("review/1-redis-test-servers", 1),
    ] {
        expect_code(dir.path(), &format!("report {folder}"), 0);
        expect_code(dir.path(), &format!("check {folder}"), outcome);
    }

    let review = expect_code(dir.path(), "report review", 0);
    assert!(review.contains("Unsafe"), "{review}");
    expect_code(dir.path(), "compare gate gate", 0);
}

#[test]
fn a_released_store_test_and_gate_keep_their_outcome() {
    let dir = unpack("801cb023");
    for (folder, outcome, wanted) in [
        ("store-test", 1, "accepted a write with a lower token"),
        ("faults", 1, "Two clients held one lock"),
        ("gate/redis-test-w2", 0, "known"),
        ("gate/raftlock-kleppmann-pause-fenced-w1-1", 0, "PASS"),
    ] {
        expect_code(dir.path(), &format!("report {folder}"), 0);
        let checked = expect_code(dir.path(), &format!("check {folder}"), outcome);
        assert!(checked.contains(wanted), "{folder}: {checked}");
    }

    let compared = expect_code(dir.path(), "compare gate gate", 0);
    assert!(
        compared.contains("0 new, 0 fixed, 1 unchanged"),
        "{compared}"
    );
    let accepted = expect_code(dir.path(), "accept store-test faults gate", 0);
    assert!(accepted.contains("was not changed"), "{accepted}");
}

#[test]
fn a_released_matrix_opens_with_its_old_column_names() {
    let dir = unpack("9512d076");

    expect_code(dir.path(), "report matrix/raftlock-cut-1", 0);
    expect_code(dir.path(), "check matrix/raftlock-cut-1", 0);
    expect_code(dir.path(), "compare matrix matrix", 0);

    fencepost_reports::render_matrix(&dir.path().join("matrix")).unwrap();
    let page = std::fs::read_to_string(dir.path().join("matrix/matrix.html")).unwrap();
    assert!(page.contains(">cut<") && page.contains("holder-cut-off"));
}

#[test]
fn released_known_findings_still_cover_their_failures() {
    let dir = unpack("9512d076");
    for folder in ["test", "server-test", "faults"] {
        expect_code(dir.path(), &format!("check {folder}"), 1);
    }

    let accepted = expect_code(dir.path(), "accept test server-test faults gate", 0);

    assert!(accepted.contains("was not changed"), "{accepted}");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn released_workers_still_follow_the_protocol() {
    require(&["python3", "redis-server"]);
    for release in RELEASES {
        let dir = unpack(release);
        let line = "worker-check --system redis -- python3 redis_lock.py";
        let output = fencepost(dir.path(), line);
        assert_eq!(code(&output), 0, "{release}: {}", told(&output));
    }
}
