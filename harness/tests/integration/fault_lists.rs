//! Tests `--faults`, with which a command generates its scenario.

use std::process::Output;

use fencepost_testkit::needs::require;

use crate::common::{code, command, fencepost, json, receipts, stderr, told, unwrapped};

/// Asserts that a generated scenario found no violation. On a busy machine, it may miss its rate or
/// the timing of a situation, and such a gap gives exit code 5.
#[track_caller]
fn assert_passes_or_has_gap(out: &Output) {
    assert!([0, 5].contains(&code(out)), "{}", told(out));
}

#[test]
fn a_pause_always_tests_fencing_and_the_saved_scenario_runs() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run --faults pause --param nodes=1 --rate 10 --best-effort --duration 2s --seed 1";
    let fenced = fencepost(dir.path(), &format!("{line} --out fenced"));
    assert_passes_or_has_gap(&fenced);
    let page = std::fs::read_to_string(dir.path().join("fenced/report.html")).unwrap();
    for answer in [
        "Two holders",
        "No lower token was accepted. The store rejected",
        "On clients: pause",
        "(target 10",
    ] {
        assert!(
            unwrapped(&fenced).contains(answer) && page.contains(answer),
            "{answer}: {}",
            told(&fenced)
        );
    }
    let again = fencepost(
        dir.path(),
        "run fenced/scenario.toml --seed 1 --unfenced --fail-fast",
    );
    assert_eq!(code(&again), 1, "{}", told(&again));
    assert!(unwrapped(&again).contains("ACCEPTED a lower token"));

    // Other faults cannot make up for one that never took effect.
    let path = dir.path().join("fenced/run.json");
    let mut run = json(&path);
    run["rules"]["required_faults"] = serde_json::json!(["kill"]);
    std::fs::write(path, run.to_string()).unwrap();
    assert_eq!(code(&fencepost(dir.path(), "check fenced")), 4);
}

#[test]
fn an_impossible_fault_is_refused_or_listed_before_anything_starts() {
    let dir = tempfile::tempdir().unwrap();
    let restricted = |line| {
        command(dir.path(), line)
            .env("FENCEPOST_NO_NAMESPACES", "1")
            .output()
            .unwrap()
    };
    let gate = "[[runs]]\nfaults = ['pause', 'failover']\nsystems = ['own.toml']";
    std::fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let system = "worker = 'true'\nnodes = 3\nport = 7400\nprogram = 'true'\npromises.lease = true";
    std::fs::write(dir.path().join("own.toml"), system).unwrap();
    for (line, why) in [
        (
            "run --system own.toml --faults failover",
            "add a `leader` hook",
        ),
        ("hunt --faults partition", "this machine lacks namespaces"),
        ("ci", "add a `leader` hook"),
    ] {
        let refused = restricted(line);
        assert!(
            code(&refused) == 2 && stderr(&refused).contains(why),
            "{}",
            told(&refused)
        );
    }
    assert!(!dir.path().join("runs").exists());
    let plan = unwrapped(&restricted("run --faults all --plan"));
    assert!(
        plan.contains("skip `partition` cannot be injected")
            && plan.contains("break failover of leader"),
        "{plan}"
    );
}

#[test]
fn a_failover_without_a_leader_is_planned_as_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let system = "worker = 'true'\nnodes = 3\nport = 7400\nprogram = 'true'\n\
                  promises = { lease = true, leaderless = true }";
    std::fs::write(dir.path().join("own.toml"), system).unwrap();

    for (system, target, note) in [
        ("redis", "all", "`--system sentinel`"),
        ("postgres", "all", "restarts the only server"),
        ("raftlock --param nodes=1", "all", "`--param nodes=3`"),
        ("redlock", "minority", "restarts a minority"),
        ("own.toml", "minority", "restarts a minority"),
    ] {
        let line = format!("run --system {system} --faults failover --plan");
        let out = fencepost(dir.path(), &line);

        let plan = unwrapped(&out);
        assert_eq!(code(&out), 0, "{}", told(&out));
        assert!(plan.contains(&format!("break kill of {target}")), "{plan}");
        assert!(plan.contains(note), "{plan}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_result_says_that_a_failover_restarted_the_only_server() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let line = "run --system redis --faults failover --rate 10 --best-effort --duration 1s";

    let out = fencepost(dir.path(), line);

    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(unwrapped(&out).contains("`failover` restarts the only server"));
}

#[test]
#[ignore = "needs root and ZooKeeper"]
fn a_failover_restarts_the_leader_of_zookeeper() {
    let dir = tempfile::tempdir().unwrap();
    let line =
        "run --system zookeeper --faults failover --rate 10 --best-effort --duration 4s --seed 1";
    let plan = fencepost(dir.path(), &format!("{line} --plan"));
    assert!(unwrapped(&plan).contains(r#"failover of leader (how = "restart")"#));

    let out = fencepost(dir.path(), &format!("{line} --out run"));
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(unwrapped(&out).contains("failover by restarting the leader"));
    let receipt = &receipts(&dir.path().join("run"), "failover", "installed")[0];
    assert_eq!(receipt["how"], "restart");
    assert_ne!(receipt["was"], receipt["is"]);
}

#[test]
fn a_parameter_that_nearly_matches_one_of_the_systems_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let system = "worker = 'true'\nport = 7400\nprogram = 'true'\nargs = ['{nodes_each}']\n\
                  params = { nodes_each = 1 }\npromises.lease = true";
    std::fs::write(dir.path().join("own.toml"), system).unwrap();

    for command in ["run --faults none", "test"] {
        for (param, wanted) in [("ndoes_each", 2), ("nodes_each", 0), ("mode", 0)] {
            let line = format!("{command} --system own.toml --plan --param {param}=2");
            let out = fencepost(dir.path(), &line);
            assert_eq!(code(&out), wanted, "{}", told(&out));
            assert_eq!(
                stderr(&out).contains("did you mean `nodes_each`?"),
                wanted == 2
            );
        }
    }
}

#[test]
fn a_matrix_passes_its_rate_on_and_a_run_without_late_writes_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        "matrix --systems raftlock --faults none --rate 17 --duration 1s --out m",
    );
    assert_passes_or_has_gap(&out);
    assert_eq!(
        json(&dir.path().join("m/raftlock-none-1/run.json"))["target_rate"],
        17.0
    );
    assert!(
        unwrapped(&fencepost(dir.path(), "check m/raftlock-none-1"))
            .contains("Fencing was not tested")
    );
}

#[test]
fn a_matrix_reports_an_impossible_fault_as_not_applicable() {
    let dir = tempfile::tempdir().unwrap();
    let system = "worker = 'true'\nnodes = 3\nport = 7400\nprogram = 'true'\npromises.lease = true";
    std::fs::write(dir.path().join("own.toml"), system).unwrap();
    let line = "matrix --systems own.toml --faults failover --out m";

    let out = fencepost(dir.path(), line);

    let row = &json(&dir.path().join("m/matrix.json"))["rows"][0];
    assert_eq!(row["outcome"], "not-applicable", "{}", told(&out));
}

#[test]
#[ignore = "needs root"]
fn every_fault_takes_effect_on_raftlock() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run --faults all --rate 20 --best-effort --duration 30s --seed 1 --out all";
    let out = command(dir.path(), line).output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    for fault in [
        "partition",
        "pause",
        "clock",
        "failover",
        "kill",
        "packets",
        "disk-lost-fsync",
    ] {
        assert!(
            !receipts(&dir.path().join("all"), fault, "installed").is_empty(),
            "{fault}"
        );
    }
}
