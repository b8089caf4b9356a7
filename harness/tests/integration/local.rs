//! Tests complete local runs that need no installed server.

use crate::common::*;

/// Runs a built-in pause with a lease of 5 s, which leaves room for slow requests and still ends
/// within the load.
fn run_pause(dir: &std::path::Path, name: &str, seed: u64) -> std::process::Output {
    let scenario = patient::built_in(name).replace("ttl = \"2s\"", "ttl = \"5s\"");
    std::fs::write(dir.join(format!("{name}.toml")), scenario).unwrap();
    fencepost(dir, &format!("run {name}.toml --seed {seed} --out run"))
}

#[test]
fn the_kleppmann_pause_is_reproduced_on_the_embedded_default() {
    let dir = tempfile::tempdir().unwrap();
    let out = run_pause(dir.path(), "kleppmann-pause", 1);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let run = dir.path().join("run");
    for check in [
        "stale-fence-accepted",
        "lost-update",
        "lease-overrun",
        "double-holder.limit",
    ] {
        assert_eq!(verdict(&run, check), "violated", "{check}");
    }
    assert_eq!(verdict(&run, "double-holder.service"), "holds");
    let text = stdout(&out);
    ends_with_its_result(&text);
    let verbose = stdout(&fencepost(dir.path(), "check run --verbose"));
    assert!(verbose.contains("acquires lock \"story\""), "{verbose}");
    assert!(verbose.contains("fence-monotonic") && !text.contains("fence-monotonic"));
    for file in [
        "run.json",
        "history.jsonl",
        "schedule.jsonl",
        "store.jsonl",
        "verdict.json",
        "report.html",
        "latency.json",
    ] {
        assert!(run.join(file).is_file(), "{file}");
    }
    let meta = json(&run.join("run.json"));
    assert_eq!(
        (meta["status"].as_str(), meta["seed"].as_u64()),
        (Some("complete"), Some(1))
    );
    pause_happened_as_told(&run);
    judged_again_is_the_same(dir.path());
    nothing_left(&run);
}

/// The output fits 80x24, and its last lines are the data, the verdict and the report.
fn ends_with_its_result(text: &str) {
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines.len() <= 22, "{text}");
    assert!(lines.iter().all(|l| l.chars().count() <= 80), "{text}");
    let [.., data, verdict, _, report] = lines[..] else {
        panic!("{text}");
    };
    assert!(
        data.starts_with("Data: ") && data.contains("LOST"),
        "{text}"
    );
    assert!(verdict.starts_with("REPRODUCED  "), "{text}");
    assert_eq!(report, "Report: run/report.html");
}

/// Asserts the order: pause point, process state T, go, a rival's write, heal, late write.
fn pause_happened_as_told(run: &std::path::Path) {
    let events = history(run);
    let at = |what: &str, found: &dyn Fn(&serde_json::Value) -> bool| {
        events
            .iter()
            .position(found)
            .unwrap_or_else(|| panic!("no {what}"))
    };
    let fault = |action: &'static str, status: &'static str| {
        at(status, &|e| {
            e["f"] == "fault" && e["value"]["action"] == action && e["value"]["status"] == status
        })
    };
    let reached = at("point", &|e| {
        e["f"] == "point" && e["value"]["state"] == "reached"
    });
    let go = at("go", &|e| e["f"] == "point" && e["value"]["state"] == "go");
    let (stopped, woken) = (fault("install", "installed"), fault("heal", "started"));
    let receipt = events[stopped]["value"]["receipt"].to_string();
    // The receipt has one state letter for each thread.
    assert!(receipt.contains(":\"T"), "{receipt}");
    let process = &events[reached]["value"]["process"];
    let late = go
        + at_from(&events[go..], &|e| {
            e["process"] == *process && e["f"] == "write" && e["type"] == "ok"
        });
    assert!(reached < stopped && stopped < go && go < woken && woken < late);
    let other = |e: &serde_json::Value| {
        e["f"] == "write" && e["type"] == "ok" && e["key"] == "story" && e["process"] != *process
    };
    assert!(
        events[go..woken].iter().any(other),
        "the rival's write was acknowledged before the first woke"
    );
}

fn at_from(events: &[serde_json::Value], found: &dyn Fn(&serde_json::Value) -> bool) -> usize {
    events
        .iter()
        .position(found)
        .expect("the late write was answered")
}

fn judged_again_is_the_same(dir: &std::path::Path) {
    let first = std::fs::read(dir.join("run/verdict.json")).unwrap();
    let again = fencepost(dir, "check run");
    assert_eq!(code(&again), 0, "{}", told(&again));
    assert_eq!(std::fs::read(dir.join("run/verdict.json")).unwrap(), first);
    let copy = dir.join("elsewhere");
    std::fs::create_dir(&copy).unwrap();
    for file in ["run.json", "history.jsonl", "store.jsonl"] {
        std::fs::copy(dir.join("run").join(file), copy.join(file)).unwrap();
    }
    fencepost(dir, "check elsewhere");
    assert_eq!(std::fs::read(copy.join("verdict.json")).unwrap(), first);
}

#[test]
fn a_store_that_checks_fences_refuses_the_late_write() {
    let dir = tempfile::tempdir().unwrap();
    let out = run_pause(dir.path(), "kleppmann-pause-fenced", 2);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let refused = |e: &serde_json::Value| {
        e["f"] == "write" && e["type"] == "fail" && e["error"] == "stale-fence"
    };
    assert!(history(&dir.path().join("run")).iter().any(refused));

    // The scenario without the check shows the damage, and not a fix.
    let summary = std::fs::read_to_string(dir.path().join("run/summary.md")).unwrap();
    assert!(summary.contains("To see that happen, run:"), "{summary}");
}

#[test]
fn fail_fast_ends_at_the_first_violation_that_is_not_allowed() {
    let limits = "[expect]\ndouble-holder.limit = \"any\"\nlease-overrun = \"any\"\n";
    let but = |check: &str| format!("{limits}{check} = \"any\"\n");
    ends_early(&but("stale-fence-accepted"), "lost-update");
    // Only the store's log shows this violation.
    ends_early(&but("lost-update"), "stale-fence-accepted");
}

/// The pause of the main scenario, in a run of two minutes that does not expect all of its damage.
fn ends_early(expect: &str, check: &str) {
    let dir = tempfile::tempdir().unwrap();
    let text = patient::built_in("kleppmann-pause");
    let (body, _) = text.split_once("[expect]").unwrap();
    let body = body.replace("duration = \"8s\"", "duration = \"120s\"");
    std::fs::write(dir.path().join("own.toml"), format!("{body}{expect}")).unwrap();
    let out = fencepost(dir.path(), "run own.toml --seed 5 --out run --fail-fast");
    assert_eq!(code(&out), 1, "{}", told(&out));
    let said = format!("stopped early, because {check} is violated");
    assert!(unwrapped(&out).contains(&said), "{}", told(&out));
    let run = dir.path().join("run");
    assert_eq!(verdict(&run, check), "violated");
    assert_eq!(json(&run.join("run.json"))["status"], "complete");
    let events = history(&run);
    let at = |phase: &str| {
        let found = |e: &serde_json::Value| e["f"] == "phase" && e["value"]["phase"] == phase;
        events
            .iter()
            .position(found)
            .unwrap_or_else(|| panic!("no {phase}"))
    };
    assert_eq!(events[at("fail-fast")]["value"]["check"], check);
    assert!(at("fail-fast") < at("faults-end") && at("healed") < at("end"));
    let healed = |e: &&serde_json::Value| e["f"] == "fault" && e["value"]["status"] == "healed";
    assert_eq!(events.iter().filter(healed).count(), 1);
    let load = events[at("drain")]["time"].as_i64().unwrap();
    assert!(load < 60_000_000_000, "of 120 s of load");
    nothing_left(&run);
}

/// The client's write arrives only after its release, so its second read misses its first write.
#[test]
fn work_that_goes_on_after_the_release_loses_updates() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("own.toml"), TWO_UPDATES).unwrap();
    let buggy = "run own.toml --out buggy --param bug=early-release";
    let out = fencepost(dir.path(), buggy);
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert_eq!(
        verdict(&dir.path().join("buggy"), "lost-update"),
        "violated"
    );
    let out = fencepost(dir.path(), "run own.toml --out correct");
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert_eq!(verdict(&dir.path().join("correct"), "lost-update"), "holds");
}

/// The client gives up a valid lease, which violates `lost-early` but no safety check.
#[test]
fn a_lease_that_is_given_up_for_a_lost_answer_is_found() {
    let dir = tempfile::tempdir().unwrap();
    // Every holder renews after 4 s, which is seconds before its work or its lease ends.
    let scenario = "timeout = '20s'\nlease.ttl = '12s'\nallow.min_grants = 1\n\
        [load]\nrate = 3.0\nbest_effort = true\nduration = '1s'\ncalm = '100ms'\nlocks = 8\nwork = '7s'\n";
    std::fs::write(dir.path().join("long.toml"), scenario).unwrap();
    let out = fencepost(
        dir.path(),
        "run long.toml --seed 7 --out seeded --param bug=gives-up",
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    let seeded = dir.path().join("seeded");
    assert_eq!(verdict(&seeded, "lost-early"), "violated");
    assert_ne!(verdict(&seeded, "double-holder"), "violated");
    let out = fencepost(dir.path(), "run long.toml --seed 7 --out twin");
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert_eq!(verdict(&dir.path().join("twin"), "lost-early"), "holds");
}

#[test]
fn ctrl_c_ends_in_order_keeps_and_judges() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("own.toml"), patient::SHORT).unwrap();
    let mut child = start(dir.path(), "run own.toml --duration 10min --out run --json");
    wait_for_load(&dir.path().join("run"));
    nix::sys::signal::kill(
        nix::unistd::Pid::from_raw(child.id() as i32),
        nix::sys::signal::Signal::SIGINT,
    )
    .unwrap();
    let status = child.wait().unwrap();
    assert_eq!(status.code(), Some(130));
    let run = dir.path().join("run");
    assert_eq!(json(&run.join("run.json"))["status"], "interrupted");
    assert!(
        history(&run)
            .iter()
            .any(|e| e["f"] == "phase" && e["value"]["phase"] == "interrupted")
    );
    assert!(run.join("verdict.json").is_file());
    nothing_left(&run);
}

#[test]
fn a_controller_that_was_killed_leaves_a_folder_that_can_be_judged_and_no_process() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("own.toml"), patient::SHORT).unwrap();
    // With a register of its own, the runs of other tests cannot clean up after this one.
    let mut child = command(dir.path(), "run own.toml --duration 10min --out run")
        .env("XDG_RUNTIME_DIR", dir.path())
        .env("TMPDIR", dir.path())
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    let run = dir.path().join("run");
    wait_for_load(&run);
    child.kill().unwrap();
    child.wait().unwrap();
    let out = fencepost(dir.path(), "check run");
    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(!verdict(&run, "double-holder.service").is_empty());
    wait_until("the run's processes end", || processes_of(&run).is_empty());
}
