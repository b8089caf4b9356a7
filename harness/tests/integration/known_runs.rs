//! Tests that the findings of a run are accepted, compared and gated like those of a test.

use std::path::Path;

use crate::common::*;

/// A short scenario without faults.
const SHORT: &str = "about = \"short\"\nworkers = 1\nclients = 2\n\
                      [load]\nrate = 50.0\nlocks = 1\nduration = \"1s\"\ncalm = \"100ms\"\n\
                      [allow]\nmin_grants = 1\n";

#[track_caller]
fn output(dir: &Path, command: &str, wanted: i32) -> String {
    let out = fencepost(dir, command);
    assert_eq!(code(&out), wanted, "{command}\n{}", told(&out));
    told(&out)
}

#[test]
fn an_accepted_run_passes_until_its_bug_is_fixed_in_strict_mode() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
    write("lock.toml", SHORT);
    let buggy = "run lock.toml --param bug=early-release";

    let failed = output(dir, &format!("{buggy} --out buggy"), 1);
    assert!(
        failed.contains("Accept: fencepost accept buggy"),
        "{failed}"
    );

    // Earlier releases saved no findings.
    std::fs::remove_file(dir.join("buggy/findings.json")).unwrap();
    output(dir, "accept buggy --known known.toml", 0);
    let text = std::fs::read_to_string(dir.join("known.toml")).unwrap();
    assert!(text.contains("fault = \"none\""), "{text}");

    // Whether a late write loses an update depends on timing, so the gate accepts both outcomes.
    let entry = |symptom| format!("[[finding]]\nsymptom = '{symptom}'\ncases = ['run']\n");
    let symptoms = [
        "two-holders",
        "token-order",
        "unheld-write",
        "lease-overrun",
    ];
    write("wide.toml", &symptoms.map(entry).concat());
    let passed = output(dir, &format!("{buggy} --known wide.toml --out known"), 0);
    assert!(passed.contains("Known finding: "), "{passed}");
    output(dir, "check known", 0);
    let xml = std::fs::read_to_string(dir.join("known/junit.xml")).unwrap();
    assert!(!xml.contains("<failure"), "{xml}");

    let runs = "[[runs]]\nscenarios = ['lock.toml']\nparams = { bug = 'early-release' }\n";
    write("buggy.toml", runs);
    write("none.toml", "");
    let red = output(dir, "ci buggy.toml --known none.toml --out red", 1);
    assert!(
        red.contains("Accept: fencepost accept red --known none.toml"),
        "{red}"
    );

    output(dir, "ci buggy.toml --known wide.toml --out green", 0);
    let summary = std::fs::read_to_string(dir.join("green/summary.md")).unwrap();
    let (_, known) = summary.split_once("## Known findings").unwrap();
    assert!(known.contains("(1 run)"), "{summary}");

    let gate = "known = 'known.toml'\nstrict_known = true\n[[runs]]\nscenarios = ['lock.toml']\n";
    write("gate.toml", gate);
    let strict = output(dir, "ci --out gate", 7);
    assert!(strict.contains("no longer occurs"), "{strict}");

    let fixed = "gate/raftlock-lock-1";
    assert!(output(dir, &format!("compare buggy {fixed}"), 0).contains("0 new"));
    assert!(output(dir, &format!("compare {fixed} buggy"), 1).contains("NEW"));
}
