//! Tests `fencepost explain` and `fencepost list`. They run in a folder without a copy of the docs,
//! so everything that they print must be embedded in the binary.

use std::fs;

use crate::common::*;

fn output(line: &str) -> String {
    let out = fencepost(tempfile::tempdir().unwrap().path(), line);
    assert_eq!(code(&out), 0, "{line}: {}", told(&out));
    stdout(&out)
}

#[test]
fn checks_faults_systems_and_guides_are_explained() {
    for (name, wanted) in [
        ("lost-update", "acknowledged must not be lost"),
        ("double-holder.limit", "# Check double-holder\n"),
        ("kill", "stay_down"),
        ("node-downgrade", "Requires: Docker"),
        ("mariadb", "GET_LOCK"),
        ("outcomes", "not-seen"),
        ("scenario", "`load.mix.share`"),
        ("ci", "`runs.workers`"),
        ("adding-a-system", "`nodes.role`"),
        ("promises", "`lock_delay`"),
        ("load.rate", "Default: `50.0`"),
        ("known-findings", "`fencepost explain results` prints"),
        ("fenced-mutex", "higher fencing token"),
        ("semaphore:3", "permits without owners"),
        ("unchecked-delete", "does not check the owner"),
    ] {
        let text = output(&format!("explain {name}"));
        assert!(text.contains(wanted), "{name}: {text}");
    }
}

#[test]
fn a_printed_scenario_can_be_run() {
    let dir = tempfile::tempdir().unwrap();
    let file = output("explain packets --kind scenario");
    assert!(file.ends_with(&fs::read_to_string(repo("scenarios/packets.toml")).unwrap()));
    fs::write(dir.path().join("my.toml"), file).unwrap();
    let out = fencepost(dir.path(), "run my.toml --plan");
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
fn a_name_with_two_meanings_prints_both() {
    let out = fencepost(tempfile::tempdir().unwrap().path(), "explain packets");
    let text = stdout(&out);
    assert!(text.contains("# Fault packets") && text.contains("# Scenario packets"));
    assert!(stderr(&out).contains("is a fault and a scenario; --kind"));
}

#[test]
fn the_names_that_a_test_prints_are_explained() {
    for (name, wanted) in [
        ("release/2/delay-past-lease", "A releases its lock."),
        ("stale-renew", "renewals"),
        ("reenter", "A.acquire+A.acquire+A.release"),
        ("skipped_larger", "skipped"),
        ("kill-before", "A is killed"),
        ("store/write/1/after-read", "B gets only as far"),
        ("crash/4/kill", "A fault strikes A"),
        ("wrong-outcome", "Work was repeated or lost."),
        ("two-holders", "Two clients held the lock at once."),
        ("late-timeout", "longer than its timeout"),
        ("client-crash", "The client's process crashed."),
        ("none", "--system"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let out = fencepost(dir.path(), &format!("explain {name}"));
        assert!(stdout(&out).contains(wanted), "{name}: {}", told(&out));
    }
}

#[test]
fn every_symptom_of_a_known_finding_has_a_meaning() {
    for name in fencepost_findings::Kind::symptom_names() {
        let text = output(&format!("explain {name}"));
        assert!(text.starts_with(&format!("# Symptom {name}\n")), "{text}");
        assert!(text.contains(". Detected by `"), "{text}");
    }
}

#[test]
fn bad_names_and_options_are_usage_errors() {
    for (line, wanted) in [
        ("explain lost-updaet", "did you mean `lost-update`?"),
        ("explain Kleppmann", "or `kleppmann-pause"),
        (
            "explain zebra",
            "unknown name `zebra`; see `fencepost list`",
        ),
        ("explain healthy --kind fault", "`fencepost list faults`"),
        ("list scenarios --system redsi", "redis"),
        ("list faults --system redis", "only to `list scenarios`"),
    ] {
        let out = fencepost(tempfile::tempdir().unwrap().path(), line);
        assert_eq!(code(&out), 2, "{line}: {}", told(&out));
        assert!(stderr(&out).contains(wanted), "{line}: {}", told(&out));
    }
}

#[test]
fn scenarios_are_grouped_by_purpose() {
    let text = output("list scenarios");
    for (name, heading) in [
        ("kleppmann-pause", "Demonstrations"),
        ("healthy", "without faults"),
        ("dead-holder", "clients"),
        ("etcd-dead-waiter", "clients"),
        ("nodes-kill", "Server"),
        ("leader-cut", "Network"),
        ("wall-clock-jumps", "Clock"),
        ("disk-full", "Disk"),
        ("etcd-upgrade", "Upgrades"),
    ] {
        let row = format!(" {name}  ");
        let group = text.split("\n\n").find(|g| g.contains(&row)).unwrap();
        assert!(group.lines().next().unwrap().contains(heading), "{group}");
    }
}

#[test]
fn scenarios_are_filtered_by_system() {
    let json = output("list scenarios --system etcd --json");
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert!(json["scenarios"]["etcd-guarded"].is_string());
    assert!(json["scenarios"]["kleppmann-pause"].is_null());
    assert!(output("list scenarios --system nats").contains("No built-in scenario uses nats"));
}

#[test]
fn the_list_names_its_kinds_on_one_screen() {
    let text = output("list");
    assert!(text.lines().count() <= 24 && text.lines().all(|line| line.len() <= 80));
    let all: serde_json::Value = serde_json::from_str(&output("list --json")).unwrap();
    for kind in all.as_object().unwrap().keys() {
        assert!(text.contains(&format!(" {kind} ")), "{kind}: {text}");
    }
    assert!(all["bugs"]["separate-expire (A1)"].is_string());
    assert!(all["cases"]["stale-release"].is_string());
    assert!(!output("list bugs").contains("A1"));
}

#[test]
fn every_page_of_the_manual_is_explained_and_in_the_index() {
    let index = fs::read_to_string(repo("docs/README.md")).unwrap();
    for folder in ["guides", "reference"] {
        for page in fs::read_dir(repo("docs").join(folder)).unwrap() {
            let page = page.unwrap().path();
            let name = page.file_stem().unwrap().to_str().unwrap();
            output(&format!("explain {name} --kind guide"));
            assert!(index.contains(&format!("({folder}/{name}.md)")), "{name}");
        }
    }
}

/// Every page that a message or a help text cites must be in the binary.
#[test]
fn every_cited_name_is_explained() {
    let mut folders = crate::architecture::CRATES
        .map(|c| repo(c).join("src"))
        .to_vec();
    let mut names = std::collections::BTreeSet::new();
    while let Some(path) = folders.pop() {
        if path.is_dir() {
            folders.extend(fs::read_dir(path).unwrap().map(|e| e.unwrap().path()));
            continue;
        }
        let text = fs::read_to_string(path).unwrap_or_default();
        for rest in text.split("`fencepost explain ").skip(1) {
            let name = rest.split('`').next().unwrap();
            if name.chars().all(|c| c.is_ascii_lowercase() || c == '-') {
                names.insert(name.to_owned());
            }
        }
    }
    assert!(names.contains("worker-protocol"));
    for name in names {
        output(&format!("explain {name}"));
    }
}

#[test]
fn a_plan_shows_an_empty_argument() {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), "run healthy --system redis --plan");
    assert!(told(&out).contains("''"), "{}", told(&out));
}

#[test]
fn the_plan_of_a_test_says_what_it_tests() {
    let dir = tempfile::tempdir().unwrap();
    for (flags, wanted) in [
        ("--plan", "Tests: the client\n"),
        ("--plan --servers --thorough", "the servers, thoroughly\n"),
    ] {
        let out = fencepost(dir.path(), &format!("test --system raftlock {flags}"));
        assert!(stdout(&out).contains(wanted), "{}", told(&out));
    }
}
