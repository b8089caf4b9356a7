//! Runs the self-test cases that need no installed server. `fencepost selftest` runs all of them.

use crate::common::*;

fn rows(out: &std::process::Output) -> Vec<serde_json::Value> {
    let file: serde_json::Value = serde_json::from_str(&stdout(out)).unwrap();
    file["rows"].as_array().unwrap().clone()
}

#[test]
#[ignore = "needs python3"]
fn a_mistake_is_flagged_and_its_twin_is_not() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let line = "selftest --quick --only get-then-set,random-fence --format json --out proof";
    let out = fencepost(dir.path(), line);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let rows = rows(&out);
    assert_eq!(rows.len(), 2);
    let summary = std::fs::read_to_string(dir.path().join("proof/selftest.md")).unwrap();
    assert!(summary.contains("checks: found 2 of 2 bugs"), "{summary}");
    for row in &rows {
        assert_eq!(row["state"], "proven", "{row}");
        assert_eq!((&row["caught"], &row["clean"]), (&1.into(), &1.into()));
        assert!(row["found"]["operations"].as_u64().unwrap() > 0, "{row}");
    }
    for file in [
        "selftest.json",
        "selftest.md",
        "selftest.html",
        "controls/mistakes.py",
    ] {
        assert!(dir.path().join("proof").join(file).is_file(), "{file}");
    }
    // An existing output folder is rejected.
    let again = fencepost(dir.path(), line);
    assert_eq!(code(&again), 2, "{}", told(&again));
}

/// This mistake replaces a class of the Python kit, so a change in the kit can disable it.
#[test]
#[ignore = "needs python3"]
fn a_write_without_the_lock_is_flagged() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), "selftest --only unguarded-work --format json");
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert_eq!(rows(&out)[0]["state"], "proven");
}

/// A client's own renewal can abort the transaction of its release.
#[test]
#[ignore = "needs python3"]
fn the_correct_client_repeats_an_aborted_release() {
    require(&["python3"]);
    let script = r#"
from types import SimpleNamespace
from client import Right
owned, aborted, deleted = ["OK", "me"], ["OK", "QUEUED", None], ["OK", "QUEUED", [1]]
responses = iter([owned, aborted, owned, deleted])
lock = SimpleNamespace(ask=lambda *commands: next(responses))
assert Right.checked(lock, SimpleNamespace(key="L", owner="me"), "DEL")
"#;
    let out = std::process::Command::new("python3")
        .args(["-B", "-c", script])
        .env("PYTHONPATH", repo("workloads/kits/python"))
        .current_dir(repo("scenarios/controls"))
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn a_plan_says_what_cannot_run() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();

    let out = fencepost(
        dir.path(),
        "selftest --part all --only redis/cashews-* --plan",
    );

    assert_eq!(code(&out), 0, "{}", told(&out));
    let listed = stdout(&out);
    assert!(listed.contains("stale-script (cannot run: "), "{listed}");
    assert!(listed.contains("Cases: 2. Runs: 0."), "{listed}");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn an_unknown_control_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), "selftest --only A999");
    assert_eq!(code(&out), 2, "{}", told(&out));
    assert!(stderr(&out).contains("there is no self-test case `A999`"));
}

#[test]
fn a_selection_without_a_run_is_refused() {
    let dir = tempfile::tempdir().unwrap();

    let line = "selftest --part clients --only redis/correct --bugs-only";
    let out = fencepost(dir.path(), line);

    assert_eq!(code(&out), 2, "{}", told(&out));
    assert!(told(&out).contains("have no run"), "{}", told(&out));
}
