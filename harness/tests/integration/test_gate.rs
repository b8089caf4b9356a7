//! Tests `fencepost test` when `fencepost ci` or the GitHub action runs it. It also tests the cases
//! that `--thorough` adds to inject faults into the servers, such as killing the leader.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use crate::common::*;

#[test]
#[ignore = "needs redis-server"]
fn a_finding_reaches_every_output_of_the_gate() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['test']\nsystems = ['redis']\nparams = { bug = 'unchecked-delete' }\n";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let out = fencepost(dir.path(), "ci");
    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = dir.path().join("runs/ci");
    let read = |name: &str| fs::read_to_string(results.join(name)).unwrap();
    let repeat = " --case release/1/delay-past-lease";
    for text in [stdout(&out), read("summary.md"), read("junit.xml")] {
        assert!(
            text.contains("with token 2") && text.contains(repeat),
            "{text}"
        );
    }
    assert_eq!(junit::valid(&read("junit.xml")), 1);
    let before = (read("ci.json"), read("redis-test/test.json"));
    let row = &json(&results.join("ci.json"))["rows"][0];
    assert_eq!(row["outcome"], "violated");
    assert!(row.get("failed_before").is_none(), "{row}");

    let resumed = fencepost(dir.path(), "ci --resume --format github");
    assert_eq!(code(&resumed), 1, "{}", told(&resumed));
    assert_eq!((read("ci.json"), read("redis-test/test.json")), before);
    let text = stdout(&resumed);
    let mut annotations = text.lines().filter(|l| l.starts_with("::error"));
    assert!(annotations.next().unwrap().contains(repeat), "{text}");
}

/// The worker exits at once, so the test fails within seconds and is retried.
#[test]
fn the_action_needs_only_a_system_and_a_worker() {
    let dir = tempfile::tempdir().unwrap();
    let action = dir.path().join("fencepost");
    fs::create_dir_all(action.join("bin")).unwrap();
    symlink(repo(".ci"), action.join(".ci")).unwrap();
    symlink(PROGRAM, action.join("bin/fencepost")).unwrap();
    let yaml = fs::read_to_string(repo("action.yml")).unwrap();
    let step = yaml.rsplit("      run: |\n").next().unwrap().lines();
    let script: Vec<&str> = step.map_while(|l| l.strip_prefix("        ")).collect();
    let out = Command::new("bash")
        .args(["-eo", "pipefail", "-c", &script.join("\n")])
        .current_dir(dir.path())
        .env("GITHUB_ACTION_PATH", &action)
        .env("GITHUB_STEP_SUMMARY", dir.path().join("summary"))
        .envs([
            ("GATE", ""),
            ("SYSTEM", "raftlock"),
            ("WORKER", "sh -c 'echo \"$0\" >> started' 'two words'"),
            ("OUT", "results"),
            ("OPTIONS", "--thorough"),
        ])
        .output()
        .unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    let started = fs::read_to_string(dir.path().join("started")).unwrap();
    assert!(started.starts_with("two words\n"), "{started}");
    let row = &json(&dir.path().join("results/ci.json"))["rows"][0];
    assert_eq!(row["run"], "raftlock-test-thorough");
    assert_eq!(row["failed_before"].as_array().unwrap().len(), 1, "{row}");
    assert!(row["reason"].as_str().unwrap().contains("worker"), "{row}");
}

#[test]
fn keys_that_do_not_apply_are_refused_before_anything_runs() {
    let dir = tempfile::tempdir().unwrap();
    for (key, wanted) in [
        ("limits = ['granted > 1%']", "`limits` applies only to"),
        ("rate = 5.0", "`rate` applies only to"),
        ("duration = '5s'", "`duration` applies only to"),
        ("seeds = 2", "`seeds` applies only to"),
        ("seed = 2", "`seed` applies only to"),
        ("ttl = '2s'", "`ttl` applies only to `test`"),
        ("ttl = 'soon'", "`ttl` must be a duration"),
        ("on = 'swarm'", "cannot use a swarm"),
        ("systems = ['redsi']", "unknown system"),
        ("systems = ['none']", "no built-in client"),
        ("workers = ['']", "a worker is empty"),
        ("workers = ['a \"b']", "unclosed quote"),
    ] {
        let gate = format!("[[runs]]\nscenarios = ['test', 'healthy']\n{key}\n");
        fs::write(dir.path().join("gate.toml"), gate).unwrap();
        let out = fencepost(dir.path(), "ci");
        assert_eq!(code(&out), 2, "{key}: {}", told(&out));
        assert!(stderr(&out).contains(wanted), "{key}: {}", told(&out));
        assert!(!dir.path().join("runs").exists());
    }
    for line in ["ci gate.toml --system redis", "ci --thorough"] {
        let out = fencepost(dir.path(), line);
        assert_eq!(code(&out), 2, "{line}: {}", told(&out));
        assert!(stderr(&out).contains("--system"), "{}", told(&out));
    }
}

/// A whole thorough test takes minutes, so this assembles its folder from one case and a short
/// batch.
#[test]
fn server_cases_are_checked_from_their_runs() {
    let dir = tempfile::tempdir().unwrap();
    let broken = format!("about = 'broken'\nparams.bug = 'early-release'\n{TWO_UPDATES}");
    fs::write(dir.path().join("broken.toml"), broken).unwrap();
    let gate = "[[runs]]\nscenarios = ['broken.toml', 'leader-kill']\nsystems = ['raftlock']\n";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let case = "test --system raftlock --case release/1/delay-past-lease --out t";
    for (line, wanted) in [(case, 0), ("ci --out t/server", 1)] {
        let out = fencepost(dir.path(), line);
        assert_eq!(code(&out), wanted, "{line}: {}", told(&out));
    }
    let first = fencepost(dir.path(), "check t");
    assert_eq!(code(&first), 1, "{}", told(&first));
    let results = json(&dir.path().join("t/test.json"));
    let statuses = [0, 1, 2].map(|n| results["cases"][n]["status"].as_str().unwrap());
    assert_eq!(statuses, ["passed", "failed", "not-applicable"]);
    let verdict = json(&dir.path().join("t/server/raftlock-broken-1/verdict.json"));
    let check = results["cases"][1]["failure"]["check"].as_str().unwrap();
    let step = verdict["checks"][check]["story"][0]["text"].as_str();
    let text = stdout(&first);
    for part in [step.unwrap(), "fencepost run broken.toml --system raftlock"] {
        assert!(unwrapped(&first).contains(part), "{part}: {text}");
    }
    assert_eq!(stdout(&fencepost(dir.path(), "check t")), text);
    assert_eq!(json(&dir.path().join("t/test.json")), results);
}

#[test]
fn an_endless_schedule_or_baseline_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['healthy']\n";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();

    for line in ["run healthy --replay /dev/zero", "ci --baseline /dev/zero"] {
        let out = fencepost(dir.path(), line);
        assert_eq!(code(&out), 2, "{line}: {}", told(&out));
        assert!(stderr(&out).contains("larger than 128"), "{}", told(&out));
    }
}
