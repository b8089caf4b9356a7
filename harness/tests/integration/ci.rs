//! Tests `fencepost ci`, which turns a file of runs and thresholds (a gate) into one result. It
//! also runs the commands in the README and docs/guides/ci.md exactly as written.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::common::*;

/// Runs a script that stops at its first error, as GitHub's runners and `.ci` do.
fn shell(dir: &Path, script: &str) -> Output {
    let bin = dir.join("bin");
    if !bin.exists() {
        std::fs::create_dir(&bin).unwrap();
        symlink(PROGRAM, bin.join("fencepost")).unwrap();
    }
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
    let mut bash = Command::new("bash");
    bash.args(["-e", "-c", script]);
    bash.env("PATH", path).current_dir(dir).output().unwrap()
}

/// The fenced code blocks of a page that are in this language.
fn blocks(page: &str, language: &str) -> Vec<String> {
    let text = std::fs::read_to_string(repo("docs").join(page)).unwrap();
    let fence = format!("```{language}\n");
    let after = text.split(&fence).skip(1);
    after
        .map(|rest| rest.split("```").next().unwrap().to_owned())
        .collect()
}

#[test]
#[ignore = "needs redis-server and python3"]
fn every_command_of_the_page_does_what_it_says() {
    require(&["redis-server", "python3"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = repo("examples/workers/redis_lock.py");
    std::fs::copy(worker, dir.path().join("my_lock_client.py")).unwrap();
    let gate = blocks("guides/ci.md", "toml");
    assert!(gate.len() == 1 && gate[0].starts_with("# gate.toml\n"));
    write(dir.path(), "gate.toml", &gate[0]);
    let scripts = blocks("guides/ci.md", "sh");
    assert!(scripts.len() >= 5, "{scripts:?}");
    for script in scripts {
        let out = shell(dir.path(), &script);
        assert_eq!(code(&out), 0, "{script}\n{}", told(&out));
    }
    let summary = std::fs::read_to_string(dir.path().join("runs/ci/summary.md")).unwrap();
    assert!(summary.starts_with("# ✅ gate: 3 of 3 runs"), "{summary}");
}

/// On a busy machine, a cycle can take seconds. One grant is therefore enough, and no request,
/// wait or lease ends soon.
const SHORT: &str = r#"
about = "short"
workers = 1
clients = 2
timeout = "20s"
start_timeout = "60s"
lease.ttl = "20s"
load = { duration = "1s", calm = "100ms", wait = "20s" }
allow.min_grants = 1
"#;

/// A scenario whose client writes after its release.
fn broken() -> String {
    format!("fail_fast = true\nparams.bug = 'early-release'{TWO_UPDATES}")
}

fn write(dir: &Path, name: &str, text: &str) {
    std::fs::write(dir.join(name), text).unwrap();
}

/// Writes the user's files that the README's commands refer to, such as a scenario and a gate.
fn somebodys_own(dir: &Path) {
    let worker = repo("examples/workers/redis_lock.py");
    std::fs::copy(worker, dir.join("my_lock.py")).unwrap();
    write(dir, "my.toml", SHORT);
    write(dir, "shop.toml", "like = \"raftlock\"\nnodes = 3\n");
    write(dir, "gate.toml", "[[runs]]\nscenarios = [\"my.toml\"]\n");
    let history = "{:process 0, :type :invoke, :f :acquire, :value nil}\n\
                   {:process 0, :type :ok, :f :acquire, :value {:owner \"a\", :fence 7}}\n";
    write(dir, "history.edn", history);
}

/// Runs those commands of the README whose prerequisites `select` accepts, and returns their
/// number.
fn run_readme_commands(select: impl Fn(&[&str]) -> bool) -> usize {
    let dir = tempfile::tempdir().unwrap();
    somebodys_own(dir.path());
    let pages = ["README.md", "docs/README.md"];
    let text = pages
        .map(|page| std::fs::read_to_string(repo(page)).unwrap())
        .concat();
    let commands = text
        .lines()
        .filter_map(|l| l.strip_prefix("    fencepost "));
    let mut made = 0;
    for line in commands {
        // These take minutes, or run until they are stopped.
        let long = ["run --system", "review", "risk", "serve", "selftest"];
        let needs: &[&str] = match line {
            _ if long.iter().any(|name| line.starts_with(name)) => continue,
            // `own_store.rs` runs this one, with the worker of its tutorial.
            _ if line.ends_with("ledger.py") => continue,
            _ if line.contains("--on docker") => &["docker"],
            _ if line.starts_with("bench") => &["etcd"],
            _ if line.contains("python3") => &["python3", "redis-server"],
            _ => &[],
        };
        if !select(needs) {
            continue;
        }
        require(needs);
        let hunt = line.starts_with("hunt");
        if hunt {
            write(dir.path(), "my.toml", &broken());
        }
        let out = shell(dir.path(), &format!("fencepost {line}"));
        assert_eq!(code(&out), i32::from(hunt), "{line}\n{}", told(&out));
        made += 1;
    }
    made
}

#[test]
#[ignore = "needs python3, redis-server and etcd"]
fn every_command_of_the_readme_does_what_it_says() {
    let made = run_readme_commands(|needs| needs != ["docker"]);
    assert!(made >= 6, "{made} commands");
}

#[test]
#[ignore = "needs root and Docker"]
fn the_docker_commands_of_the_readme_do_what_they_say() {
    assert!(run_readme_commands(|needs| needs == ["docker"]) > 0);
}

#[test]
fn ci_runs_the_cargo_commands_of_the_readme() {
    let text = std::fs::read_to_string(repo("README.md")).unwrap();
    let script = |name| {
        std::fs::read_to_string(repo(name))
            .unwrap()
            .replace(" --locked", "")
    };
    assert!(script(".ci/run").contains("cargo test --workspace"));
    let ci = script(".ci/run") + &script(".ci/long");
    let cargo = text.lines().filter_map(|l| l.strip_prefix("    cargo "));
    for line in cargo.map(|l| l.split(" #").next().unwrap().trim()) {
        assert!(ci.contains(&format!("cargo {line}")), "{line}");
    }
}

/// Writes a gate in which runs pass, violate a check, and exceed a threshold.
fn mixed(dir: &Path) {
    write(dir, "short.toml", SHORT);
    write(dir, "broken.toml", &broken());
    let bug = "[[runs]]\nscenarios = [\"broken.toml\"]\n";
    let limit =
        "[[runs]]\nscenarios = [\"short.toml\"]\nseed = 9\nlimits = [\"p50.acquire < 0ms\"]\n";
    let gate = format!("[[runs]]\nscenarios = [\"short.toml\"]\nseeds = 2\n{bug}{limit}");
    write(dir, "gate.toml", &gate);
}

fn outcomes(file: &Value) -> Vec<String> {
    let rows = file["rows"].as_array().unwrap().iter();
    rows.map(|r| {
        format!(
            "{} {}",
            r["run"].as_str().unwrap(),
            r["outcome"].as_str().unwrap()
        )
    })
    .collect()
}

#[test]
fn a_gate_tells_every_finding_and_hides_none() {
    let dir = tempfile::tempdir().unwrap();
    mixed(dir.path());
    let out = fencepost(dir.path(), "ci");
    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = dir.path().join("runs/ci");
    let file = json(&results.join("ci.json"));
    let wanted = [
        "raftlock-short-1 as-expected",
        "raftlock-short-2 as-expected",
        "raftlock-broken-1 violated",
        "raftlock-short-9 as-expected",
    ];
    assert_eq!(outcomes(&file), wanted);
    assert_eq!(file["rows"][3]["measured"][0]["within"], false);
    let xml = std::fs::read_to_string(results.join("junit.xml")).unwrap();
    assert_eq!(junit::valid(&xml), 4);
    assert!(xml.contains("p50.acquire &lt; 0ms"), "{xml}");
    let summary = std::fs::read_to_string(results.join("summary.md")).unwrap();
    assert!(
        summary.contains("## raftlock-broken-1: violated") && summary.contains("# Finding 1"),
        "{summary}"
    );
    assert_eq!(xml.matches("name=\"p50.acquire &lt; 0ms\"").count(), 1);
    assert_folder_misses_its_threshold(&results.join("raftlock-short-9"));
    // Resuming repeats no run, and gives the same result.
    let again = fencepost(dir.path(), "ci --resume --format github");
    assert_eq!(code(&again), 1, "{}", told(&again));
    let text = stdout(&again);
    assert!(
        text.contains("::error title=raftlock-broken-1::") && text.contains("raftlock-short-9"),
        "{text}"
    );
    assert_eq!(json(&results.join("ci.json")), file);
    let taken = fencepost(dir.path(), "ci --out runs/ci");
    assert_eq!(code(&taken), 2);
    assert!(
        stderr(&taken).contains("already holds ci.json"),
        "{}",
        stderr(&taken)
    );
}

fn assert_folder_misses_its_threshold(run: &Path) {
    for (report, wanted) in [
        ("report.html", "Missed a threshold"),
        ("summary.md", "Missed a threshold"),
        ("junit.xml", "over-limit"),
    ] {
        let text = std::fs::read_to_string(run.join(report)).unwrap();
        assert!(text.contains(wanted), "{report}");
    }

    let check = fencepost(run, "check .");
    assert_eq!(code(&check), 9, "{}", told(&check));
    let text = unwrapped(&check);
    assert!(text.contains("FAIL The run missed a threshold"), "{text}");
    assert!(!text.contains("PASS"), "{text}");
}

fn assert_unfinished_is_not_green(gate: &Path) {
    // The gate may have been killed before it wrote anything.
    let Ok(summary) = std::fs::read_to_string(gate.join("summary.md")) else {
        return;
    };
    assert!(summary.contains(" of 6 runs passed"), "{summary}");
    let is_green = summary.starts_with("# ✅");
    assert_eq!(is_green, summary.contains("6 of 6 runs"), "{summary}");
}

/// After a SIGKILL at any time, finished runs are kept, active ones are repeated, and none keeps
/// running.
#[test]
fn a_gate_that_was_killed_goes_on_where_it_was() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "short.toml", SHORT);
    write(
        dir.path(),
        "gate.toml",
        "jobs = 2\n[[runs]]\nscenarios = [\"short.toml\"]\nseeds = 6\n",
    );
    for after in [300, 1900, 2700] {
        let mut gate = start(dir.path(), "ci --resume");
        std::thread::sleep(std::time::Duration::from_millis(after));
        gate.kill().unwrap();
        gate.wait().unwrap();
        assert_unfinished_is_not_green(&dir.path().join("runs/ci"));
    }
    let out = fencepost(dir.path(), "ci --resume");
    assert_eq!(code(&out), 0, "{}", told(&out));
    let wanted: Vec<String> = (1..=6)
        .map(|seed| format!("raftlock-short-{seed} as-expected"))
        .collect();
    assert_eq!(outcomes(&json(&dir.path().join("runs/ci/ci.json"))), wanted);
}

/// The exit codes of gates that reach no verdict. Other tests cover the codes 1, 2 and 9.
#[test]
fn what_kept_a_gate_from_its_answer_has_a_code_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "short.toml", SHORT);
    let expects = format!("{SHORT}[expect]\nlost-update = \"violated\"\n");
    write(dir.path(), "expects.toml", &expects);
    let gone = r#"
        [[faults]]
        fault = "kill"
        target = "worker:0"
        params.stay_down = true
        on.event = "grant"
        count = 1

        [[faults]]
        fault = "pause"
        target = "worker:0"
        on.event = "exit"
        for = "100ms""#;
    write(dir.path(), "gone.toml", &format!("{SHORT}{gone}"));
    for (runs, wanted) in [
        ("scenarios = [\"short.toml\"]\nworkers = [\"false\"]", 3),
        ("scenarios = [\"gone.toml\"]", 4),
        (
            "scenarios = [\"kleppmann-pause\"]\nsystems = [\"postgres\"]",
            5,
        ),
        ("scenarios = [\"expects.toml\"]", 7),
    ] {
        let gate = format!("retries = 0\n[[runs]]\n{runs}\n");
        write(dir.path(), "gate.toml", &gate);
        let out = fencepost(dir.path(), "ci");
        assert_eq!(code(&out), wanted, "{runs}: {}", told(&out));
        let xml = std::fs::read_to_string(dir.path().join("runs/ci/junit.xml")).unwrap();
        assert_eq!(junit::valid(&xml), 1, "{xml}");
    }
    // Earlier results in the default folder are moved aside.
    assert!(dir.path().join("runs/ci.3/ci.json").exists());
}

#[test]
fn a_gate_that_is_stopped_says_so_and_goes_on_later() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "short.toml", SHORT);
    let runs = "scenarios = [\"short.toml\"]\nseeds = 3\n";
    write(dir.path(), "gate.toml", &format!("[[runs]]\n{runs}"));
    let gate = start(dir.path(), "ci");
    wait_for_phase(&dir.path().join("runs/ci/raftlock-short-1"), "load");
    let out = stop_with_ctrl_c(gate);
    assert_eq!(code(&out), 130, "{}", told(&out));

    // A run that is killed while it writes its first file leaves only a temporary one.
    let killed = dir.path().join("runs/ci/raftlock-short-3");
    if !killed.exists() {
        std::fs::create_dir(&killed).unwrap();
        write(&killed, ".tmpAbC123", "{");
    }
    let out = fencepost(dir.path(), "ci --resume");
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
fn what_was_not_run_is_no_pass() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "short.toml", SHORT);
    write(
        dir.path(),
        "gate.toml",
        "[[runs]]\nscenarios = [\"short.toml\"]\nseeds = 3\n",
    );
    let out = fencepost(dir.path(), "ci --budget 500ms");
    assert_eq!(code(&out), 5, "{}", told(&out));
    let file = json(&dir.path().join("runs/ci/ci.json"));
    assert_eq!(
        outcomes(&file)[1..],
        ["raftlock-short-2 not-run", "raftlock-short-3 not-run"]
    );
    // Each of three shards has one run, and a fourth shard has none.
    let part = fencepost(dir.path(), "ci --shard 3/3 --out part");
    assert_eq!(code(&part), 0, "{}", told(&part));
    assert_eq!(
        outcomes(&json(&dir.path().join("part/ci.json"))),
        ["raftlock-short-3 as-expected"]
    );
    let part = fencepost(dir.path(), "ci --shard 4/4 --out none");
    assert_eq!(code(&part), 0, "{}", told(&part));
    assert!(stdout(&part).contains("nothing to do"));
}

#[test]
fn a_gate_that_makes_no_sense_is_refused_before_anything_runs() {
    let dir = tempfile::tempdir().unwrap();
    for (gate, wanted) in [
        (
            "[[runs]]\nscenarios = [\"healthy\"]\nparams = { colour = 1 }\n",
            "unknown field `colour`",
        ),
        (
            "[[runs]]\nscenarios = [\"healthy\"]\nsystems = [\"redsi\"]\n",
            "unknown system",
        ),
        (
            "[[runs]]\nscenarios = [\"healthy\"]\nlimits = [\"recovery < 1s\"]\n",
            "injects no fault",
        ),
        ("[[run]]\nscenarios = []\n", "did you mean `runs`?"),
        ("jobs = 0\nruns = []\n", "nonzero"),
        (
            "[[runs]]\nscenarios = [\"healthy\"]\nworkers = [\"\"]\n",
            "--worker is empty",
        ),
    ] {
        write(dir.path(), "gate.toml", gate);
        let out = fencepost(dir.path(), "ci");
        assert_eq!(code(&out), 2, "{gate}: {}", told(&out));
        assert!(stderr(&out).contains(wanted), "{gate}: {}", stderr(&out));
        assert!(!dir.path().join("runs").exists());
    }
}

/// A hunt finds the bug, `shrink` reduces the scenario, and the reduced file is run again.
#[test]
fn a_hunt_finds_a_mistake_and_a_smaller_scenario_shows_it() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "broken.toml", &broken());
    let hunt = fencepost(dir.path(), "hunt broken.toml --budget 5m");
    assert_eq!(code(&hunt), 1, "{}", told(&hunt));
    let text = stdout(&hunt);
    let shrink = text
        .lines()
        .find_map(|l| l.strip_prefix("Shrink: fencepost "));
    let shrink = fencepost(dir.path(), &format!("{} --budget 10s", shrink.unwrap()));
    assert_eq!(code(&shrink), 0, "{}", told(&shrink));
    let text = stdout(&shrink);
    let again = text.lines().find_map(|l| l.strip_prefix("Repeat: "));
    let again = shell(dir.path(), again.unwrap());
    assert_eq!(code(&again), 1, "{}", told(&again));
    assert!(dir.path().join("runs/shrink/shown/report.html").exists());
}

#[test]
fn runs_are_compared_side_by_side() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "short.toml", SHORT);
    for run in ["a", "b"] {
        let out = fencepost(dir.path(), &format!("run short.toml --out {run}"));
        assert_eq!(code(&out), 0, "{}", told(&out));
    }
    let out = fencepost(dir.path(), "compare a b");
    assert_eq!(code(&out), 0, "{}", told(&out));
    let text = stdout(&out);
    assert!(text.contains("p99.acquire: too few runs"), "{text}");
}

/// Each round tries situations that earlier rounds have not, and the summary lists what was tried.
#[test]
fn a_matrix_explores_and_tells_what_was_tried_and_what_never() {
    let dir = tempfile::tempdir().unwrap();
    let faults = "faults = [{ fault = 'pause', target = 'trigger', on.event = 'grant', count = 1, for = '100ms' }]";
    write(dir.path(), "short.toml", &format!("{SHORT}{faults}"));
    let line = "matrix --scenarios short.toml --explore";

    // The first round always runs, and no other begins after the budget has ended.
    let out = fencepost(dir.path(), &format!("{line} --budget 1ms --out first"));
    let matrix = json(&dir.path().join("first/matrix.json"));
    let rows = matrix["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 1, "{}", told(&out));

    // No short budget is sure to allow a second round, so the test ends the matrix itself.
    let started = start(dir.path(), &format!("{line} --budget 5m --out m"));
    wait_for_phase(&dir.path().join("m/raftlock-short-2"), "load");
    let out = stop_with_ctrl_c(started);
    let text = stdout(&out);
    // The table may wrap the cell "a releasing client".
    for said in ["how often each fault", "releasing", "never"] {
        assert!(text.contains(said), "{said}: {}", told(&out));
    }
    let matrix = json(&dir.path().join("m/matrix.json"));
    let rows = matrix["rows"].as_array().unwrap();
    assert!(rows.len() > 1, "{matrix:#}");
    assert_eq!(rows[0]["tried"][0]["times"], 1, "{matrix:#}");
    // In later rounds, a delay after an event makes the fault meet the intended situation.
    let second = std::fs::read_to_string(rows[1]["found_by"].as_str().unwrap()).unwrap();
    assert!(
        second.contains("event = ") && second.contains("after = "),
        "{second}"
    );
}

#[test]
fn refused_cycles_count_as_served_but_not_as_granted() {
    let dir = tempfile::tempdir().unwrap();
    // Every cycle has a client of its own, and is due while the first holder still works.
    let contended = r#"
        workers = 1
        clients = 32
        timeout = "20s"
        start_timeout = "60s"
        lease.ttl = "20s"
        load = { rate = 8.0, locks = 1, work = "2s", wait = "0s", duration = "1s", calm = "100ms" }
        allow.min_grants = 1"#;
    std::fs::write(dir.path().join("contended.toml"), contended).unwrap();
    let limits = "limits = ['served > 50%', 'granted > 50%', 'granted > 0%']";
    let gate = format!("[[runs]]\nscenarios = ['contended.toml']\n{limits}\n");
    std::fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let out = fencepost(dir.path(), "ci gate.toml");
    assert_eq!(code(&out), 9, "{}", told(&out));
    let measured = &json(&dir.path().join("runs/ci/ci.json"))["rows"][0]["measured"];
    let within = [0, 1, 2].map(|n| measured[n]["within"].as_bool().unwrap());
    assert_eq!(within, [true, false, true]);
}
