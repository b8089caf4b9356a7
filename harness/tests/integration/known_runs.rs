//! Tests that the findings of a run are accepted, compared and gated like those of a test.

use std::path::Path;

use crate::common::*;

/// Runs a command that must exit with `wanted`, and returns its output on one line.
#[track_caller]
fn output(dir: &Path, command: &str, wanted: i32) -> String {
    let out = fencepost(dir, command);
    assert_eq!(code(&out), wanted, "{command}\n{}", told(&out));
    Vec::from_iter(told(&out).split_whitespace()).join(" ")
}

#[test]
fn a_missed_rate_is_a_gap_that_can_be_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    // No cycle ends before the load does, so no machine holds the rate even for a moment.
    let slow = r#"
        workers = 1
        clients = 2
        timeout = "20s"
        start_timeout = "60s"
        lease.ttl = "20s"
        load = { rate = 1000.0, locks = 50, work = "1s", duration = "200ms", calm = "100ms" }
        allow.min_grants = 1"#;
    std::fs::write(dir.join("lock.toml"), slow).unwrap();

    let missed = output(dir, "run lock.toml --out missed", 5);
    assert!(missed.contains("was the limit"), "{missed}");
    output(dir, "run lock.toml --best-effort --out best", 0);

    let accepted = output(dir, "accept missed --known known.toml", 0);
    assert!(accepted.contains("the gap in run/rate"), "{accepted}");
    output(dir, "run lock.toml --known known.toml --out known", 0);
}

#[test]
fn a_run_that_did_not_finish_cannot_be_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    std::fs::write(dir.join("lock.toml"), TWO_UPDATES).unwrap();
    let run = start(
        dir,
        "run lock.toml --param bug=early-release --duration 5m --out stopped",
    );
    wait_for_phase(&dir.join("stopped"), "load");
    stop_with_ctrl_c(run);

    let refused = output(dir, "accept stopped --known known.toml", 2);

    assert!(refused.contains("did not finish"), "{refused}");
    assert!(!dir.join("known.toml").exists());
}

#[test]
fn an_accepted_run_passes_until_its_bug_is_fixed_in_strict_mode() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
    write("lock.toml", TWO_UPDATES);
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

    write(
        "wide.toml",
        "[[finding]]\nsymptom = 'two-holders'\ncases = ['run']\n",
    );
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

    let green = output(dir, "ci buggy.toml --known wide.toml --out green", 0);
    assert!(
        green.contains("Known findings occurred in 1 run"),
        "{green}"
    );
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

    // Gates are paired by their scenarios, whatever their runs' folders are called.
    write("seeded.toml", &format!("{runs}seed = 7\n"));
    output(dir, "ci seeded.toml --out seeded", 1);
    assert!(output(dir, "compare gate seeded", 1).contains("NEW"));
    assert!(output(dir, "compare seeded gate", 0).contains("0 new"));
    assert!(output(dir, "compare gate gate seeded", 1).contains("NEW"));
}

#[test]
fn the_summary_of_a_gate_has_each_finding_and_each_stale_entry() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
    for name in ["first.toml", "second.toml", "correct.toml"] {
        write(name, TWO_UPDATES);
    }
    write(
        "known.toml",
        "[[finding]]\nsymptom = 'unfair'\ncases = ['run']\n",
    );
    write(
        "gate.toml",
        "known = 'known.toml'\n[[runs]]\nscenarios = ['correct.toml']\n\
         [[runs]]\nscenarios = ['first.toml', 'second.toml']\nparams = { bug = 'early-release' }\n",
    );

    output(dir, "ci --out gate", 1);

    let read = |name: &str| std::fs::read_to_string(dir.join("gate").join(name)).unwrap();
    assert_eq!(read("summary.md").matches("# Finding 1").count(), 2);
    for text in ["summary.md", "junit.xml", "ci.json"].map(read) {
        assert!(text.contains("no longer occurs: unfair"), "{text}");
    }
}
