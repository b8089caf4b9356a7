//! Tests that every command gives the same verdict on the same lock.

use std::path::Path;

use crate::common::*;

/// The scenario partitions a leader for longer than its lease. A leader keeps its lock, so the
/// result does not depend on how soon the partition takes effect.
const SCENARIO: &str = "elector-partitioned";

/// Gives the built-in client, with or without a bug, to every command that can run a scenario,
/// and asserts that each exits with `wanted`.
fn assert_all_exit_with(dir: &Path, bug: Option<&str>, wanted: i32) {
    let copy = stdout(&fencepost(dir, &format!("explain {SCENARIO}")));
    std::fs::write(dir.join("copy.toml"), copy).unwrap();
    let params = bug.map_or(String::new(), |bug| format!("params.bug = '{bug}'"));
    let gate = format!("[[runs]]\nscenarios = ['{SCENARIO}']\n{params}");
    std::fs::write(dir.join("gate.toml"), gate).unwrap();

    let lock = bug.map_or(String::new(), |bug| format!("--param bug={bug}"));
    let commands = [
        format!("run {SCENARIO} {lock} --out by-name"),
        format!("run copy.toml {lock} --out copy"),
        "ci gate.toml --out gate".to_owned(),
        format!("matrix --scenarios {SCENARIO} --systems raftlock {lock} --out matrix"),
        format!("hunt {SCENARIO} {lock} --budget 1s --out hunt"),
    ];
    let running = commands.each_ref().map(|line| start(dir, line));
    let outputs = running.map(|command| command.wait_with_output().unwrap());
    for (line, output) in commands.iter().zip(outputs) {
        assert_eq!(code(&output), wanted, "{line}\n{}", told(&output));
    }

    for folder in ["by-name", "copy"] {
        let checked = fencepost(dir, &format!("check {folder}"));
        assert_eq!(code(&checked), wanted, "{}", told(&checked));
    }
    let rules = |folder: &str| json(&dir.join(folder).join("run.json"))["rules"].take();
    assert_eq!(rules("by-name"), rules("copy"));
}

#[test]
#[ignore = "needs root"]
fn a_client_without_a_deadline_fails_every_command() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();

    assert_all_exit_with(dir, Some("told-losses"), 1);
    assert_eq!(
        verdict(&dir.join("copy"), "double-holder.client"),
        "violated"
    );

    let shrunk = fencepost(dir, "shrink by-name --repeat 1 --budget 1s --out shrunk");
    assert_eq!(code(&shrunk), 0, "{}", told(&shrunk));
    let regression = fencepost(dir, "run shrunk/shrunk.toml --out regression");
    assert_eq!(code(&regression), 1, "{}", told(&regression));
}

#[test]
#[ignore = "needs root"]
fn a_correct_client_passes_every_command() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();

    assert_all_exit_with(dir, None, 0);

    let shrunk = fencepost(dir, "shrink by-name --out shrunk");
    assert_eq!(code(&shrunk), 2, "{}", told(&shrunk));
}

/// Runs `fencepost test` on raftlock in the folder `out`, and asserts that it exits with `wanted`.
/// The folder of each case must then agree with that case's result.
fn assert_cases_agree(dir: &Path, options: &str, wanted: i32) {
    let tested = fencepost(dir, &format!("test --system raftlock --out out {options}"));
    assert_eq!(code(&tested), wanted, "{}", told(&tested));

    let results = json(&dir.join("out/test.json"));
    for case in results["cases"].as_array().unwrap() {
        let expected = match case["status"].as_str() {
            Some("passed") => 0,
            Some("failed") => 1,
            _ => continue,
        };
        let folder = format!("out/{}", case["folder"].as_str().unwrap());

        let verdict = json(&dir.join(&folder).join("verdict.json"));
        assert_eq!(verdict["exit_code"], expected, "{folder}");
        let checked = fencepost(dir, &format!("check {folder}"));
        assert_eq!(code(&checked), expected, "{folder}\n{}", told(&checked));

        // Only named rules may set a case apart from a run.
        let run = json(&dir.join(&folder).join("run.json"));
        assert_eq!(run["expect"], serde_json::json!({}), "{folder}");
    }

    let checked = fencepost(dir, "check out");
    assert_eq!(code(&checked), wanted, "{}", told(&checked));
}

#[test]
fn a_client_without_a_deadline_fails_a_test_and_its_case() {
    let folder = tempfile::tempdir().unwrap();

    let options = "--param bug=told-losses --case outage-after-renewal";
    assert_cases_agree(folder.path(), options, 1);

    let case = folder.path().join("out/cases/outage-after-renewal");
    assert_eq!(verdict(&case, "double-holder.client"), "violated");
}

#[test]
fn a_correct_client_passes_a_test_and_each_of_its_cases() {
    let folder = tempfile::tempdir().unwrap();

    let options = "--case outage-after-renewal kleppmann-pause";
    assert_cases_agree(folder.path(), options, 0);
}

#[test]
fn a_crash_in_the_evidence_fails_a_test_and_its_case() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    assert_cases_agree(dir, "--case release", 0);

    // On a busy machine, the result can come from a second attempt.
    let results = json(&dir.join("out/test.json"));
    let case = format!("out/{}", results["cases"][0]["folder"].as_str().unwrap());
    let file = dir.join(&case).join("evidence.json");
    let mut evidence = json(&file);
    evidence["crash"] = serde_json::json!({"kind": "fault", "time": 1, "text": "A panicked"});
    std::fs::write(file, evidence.to_string()).unwrap();

    for saved in ["out", &case] {
        let checked = fencepost(dir, &format!("check {saved}"));
        assert_eq!(code(&checked), 1, "{}", told(&checked));
        assert!(told(&checked).contains("A panicked"), "{}", told(&checked));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_result_of_a_batch_says_that_a_lock_has_no_fencing() {
    require(&["redis-server"]);
    let folder = tempfile::tempdir().unwrap();

    let line = "matrix --systems redlock,redis --scenarios kleppmann-pause";
    let said = stdout(&fencepost(folder.path(), line));

    let (_, result) = said.rsplit_once("\nPASS").expect(&said);
    assert!(result.contains("In 1 run, the lock had no"), "{said}");
}
