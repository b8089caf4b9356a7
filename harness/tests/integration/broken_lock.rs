//! Tests that no built-in scenario passes a client that grants every request.

use crate::common::*;

/// These have no lock to contend for, or show a double grant that depends on a race.
const EXEMPT: [&str; 2] = ["overhead", "etcd-pauses-lock-set"];

#[test]
#[ignore = "needs root, python3 and every system's servers"]
fn a_client_that_grants_everything_fails_every_scenario() {
    let mut passed = Vec::new();
    for entry in std::fs::read_dir(repo("scenarios")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let name = path.file_stem().unwrap().to_str().unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        if EXEMPT.contains(&name) || text.contains("double-holder.service = \"violated\"") {
            continue;
        }
        // The run stops before its first fault, so it needs neither Docker nor a second release.
        let mut scenario: toml::Table = text.parse().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut run = if scenario.remove("host").is_some() {
            scenario.retain(|key, _| !["faults", "placement", "params"].contains(&key));
            std::fs::write(dir.path().join("local.toml"), scenario.to_string()).unwrap();
            command(dir.path(), "run local.toml --out run --seed 1")
        } else {
            command(dir.path(), &format!("run {name} --out run --seed 1"))
        };
        // Only the built-in worker can use etcd as a store. Its tokens repeat, so it runs to the
        // end.
        if text.contains("kind = \"etcd\"") {
            let own = env!("CARGO_BIN_EXE_fencepost");
            run.args(["--worker", &format!("{own} worker --system noop")]);
        } else {
            let worker = repo("harness/tests/workers/grants_all.py");
            let worker = format!("python3 {}", worker.display());
            run.args(["--fail-fast", "--worker", &worker]);
        }
        run.env("PYTHONPATH", repo("workloads/kits/python"));
        let output = run.output().unwrap();
        let reason = || json(&dir.path().join("run/verdict.json"))["reason"].to_string();
        if code(&output) != 1 || !reason().contains("double-holder") {
            passed.push(format!("{name}: {}", told(&output)));
        }
    }
    assert!(passed.is_empty(), "{}", passed.join("\n"));
}
