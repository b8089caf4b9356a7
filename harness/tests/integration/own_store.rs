//! Tests a worker's own store with real servers. The workers are in `tests/stores/`.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::common::*;
use crate::tutorial;

fn python(file: &str, arguments: &str) -> String {
    let file = repo("harness/tests/stores/python").join(file);
    format!("python3 -B {} {arguments}", file.display())
}

fn on_redis(arguments: &str) -> String {
    python("redis_stores.py", arguments)
}

#[track_caller]
fn exits(dir: &Path, line: &str, wanted: i32) -> Output {
    let out = fencepost(dir, line);
    assert_eq!(code(&out), wanted, "{line}\n{}", told(&out));
    out
}

/// Tests a worker, which must pass, or have one finding with this fix. Returns its cases.
#[track_caller]
fn test(options: &str, worker: &str, fix: Option<&str>) -> Vec<Value> {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("test {options} --start-timeout 60s --out out -- {worker}");
    let out = exits(dir.path(), &line, i32::from(fix.is_some()));
    let findings = stdout(&out).matches("\nRepeat: ").count();
    assert_eq!(findings, usize::from(fix.is_some()), "{}", told(&out));

    let results = json(&dir.path().join("out/test.json"));
    let cases = results["cases"].as_array().unwrap().clone();
    let found = cases.iter().find_map(|case| case["fix"].as_str());
    assert_eq!(found, fix, "{}", told(&out));
    cases
}

#[test]
#[ignore = "needs PostgreSQL and python3 with psycopg"]
fn store_of_the_guide_fails_until_it_is_fixed() {
    assert_eq!(tutorial::follow("testing-a-store", "ledger.py"), [1, 0]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn each_bug_is_one_finding_with_its_fix() {
    require(&["python3", "redis-server"]);
    for (store, fix) in [
        ("Ok", None),
        ("OkBlind", None),
        ("OkErrorForOldToken", None),
        ("UnfencedRead", Some("fence-the-read")),
        ("CheckThenWrite", Some("atomic-check")),
        ("WriteThenCheck", Some("undo-rejected-write")),
        ("OneFenceForAll", Some("fence-per-lock")),
        ("FloatToken", Some("integer-tokens")),
        ("WrappingToken", Some("integer-tokens")),
        ("FenceLastsADay", Some("keep-the-fence")),
        ("FailsOpen", Some("fence-after-error")),
        ("FirstReadLowersFence", Some("fence-late-read")),
        ("RepeatSkipsFence", Some("fence-every-write")),
        ("UnchangedSkipsFence", Some("fence-every-write")),
    ] {
        test("--system redis", &on_redis(store), fix);
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn diagram_marks_the_late_write() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = on_redis("CheckThenWrite");

    let line = format!("test --system redis --fail-fast --out out -- {worker}");
    exits(dir.path(), &line, 1);

    let page = std::fs::read_to_string(dir.path().join("out/report.html")).unwrap();
    assert!(page.contains("late write is accepted") && page.contains(">Store<"));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn result_of_a_write_must_be_true() {
    require(&["python3", "redis-server"]);
    for (store, fix) in [
        ("DoubleToken", "integer-tokens"),
        ("LostResponseIsNoEffect", "unknown-after-error"),
        ("SwallowsError", "pass-errors-on"),
        ("UnchangedIsRejected", "count-matched-rows"),
    ] {
        test("--system redis", &on_redis(store), Some(fix));
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn store_can_begin_and_end_a_hold_and_have_other_writes() {
    require(&["python3", "redis-server"]);
    test("--system redis", &on_redis("OkOwnEpoch"), None);
    test("--system redis", &on_redis("OkFinalWrite"), None);
    finds_racy_other_write(&on_redis("RacyOtherWrite"));
}

#[track_caller]
fn finds_racy_other_write(worker: &str) {
    let cases = test("--system redis", worker, Some("atomic-check"));
    for failed in cases.iter().filter(|case| case["status"] == "failed") {
        let id = failed["id"].as_str().unwrap();
        assert!(id.starts_with("store/by-racy/"), "{id}");
    }
}

/// The new holder waits for the old one's row lock, and reaches the place where it stops only
/// later. Each call also closes its connection, which is no request to stop at.
#[test]
#[ignore = "needs PostgreSQL and python3 with psycopg"]
fn row_lock_in_a_read_passes() {
    let worker = python("row_lock.py", "");
    test("--system postgres --case store/read/*", &worker, None);
}

/// Runs some cases of a worker of `lease_table.py`, and returns the output.
#[track_caller]
fn test_lease_table(cases: &str, arguments: &str, exit_code: i32) -> String {
    let dir = tempfile::tempdir().unwrap();
    let worker = python("lease_table.py", arguments);
    let line = format!("test --system postgres --case {cases} --start-timeout 60s -- {worker}");
    unwrapped(&exits(dir.path(), &line, exit_code))
}

#[test]
#[ignore = "needs PostgreSQL and python3 with psycopg"]
fn request_that_the_lock_also_sends_gets_its_cases() {
    for (worker, check) in [
        ("LateCommit", "lost-update"),
        ("LateCommit pipeline", "lost-update"),
        ("LateCommit watchdog", "lost-update"),
        ("RenewThenWrite", "stale-fence-accepted"),
    ] {
        let report = test_lease_table("store/write/*/overtaken", worker, 1);
        assert!(report.contains(check), "{worker}: {report}");
    }
    for worker in ["Ok", "Ok pipeline", "Ok watchdog"] {
        test_lease_table("store/write/*/overtaken", worker, 0);
    }
}

#[test]
#[ignore = "needs PostgreSQL and python3 with psycopg"]
fn slow_read_does_not_count_as_blocked() {
    for store in ["LateCommitAndSlowRead", "LateCommitAndDistantRead"] {
        let report = test_lease_table("store/write/*/overtaken", store, 1);
        assert!(report.contains("lost-update"), "{report}");
    }
}

/// If the server had run A's release, B would wait for its row lock until the delay is over.
#[test]
#[ignore = "needs PostgreSQL and python3 with psycopg"]
fn held_statement_of_a_pipeline_has_not_run() {
    let report = test_lease_table(
        "release/1/delay-past-lease",
        "Ok pipeline unchecked-release",
        1,
    );
    let position = |text: &str| report.find(text).expect(&report);
    assert!(
        position("B acquires the lock") < position("A releases the lock"),
        "{report}"
    );
}

/// The next case would otherwise blame the store for what the lock has left behind.
#[test]
#[ignore = "needs PostgreSQL and python3 with psycopg"]
fn process_that_a_failed_release_has_broken_is_replaced() {
    for store in ["Ok fragile", "Ok unlucky"] {
        test_lease_table("store/write/*/overtaken --jobs 1", store, 0);
    }
}

/// A process that cannot write any more would pass every case in which its write must fail.
#[test]
#[ignore = "needs python3 and redis-server"]
fn broken_process_serves_no_further_case() {
    require(&["python3", "redis-server"]);
    for case in test(
        "--system redis --jobs 1",
        &on_redis("OkWithoutReconnect"),
        None,
    ) {
        assert_eq!(case["status"], "passed", "{case}");
        assert!(case["notes"].is_null(), "{case}");
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn finding_can_be_accepted() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let (racy, other) = (on_redis("CheckThenWrite"), on_redis("UnfencedRead"));
    exits(
        dir.path(),
        &format!("test --system redis --out out -- {racy}"),
        1,
    );
    exits(dir.path(), "check out", 1);
    exits(dir.path(), "accept out --known known.toml", 0);

    let known = "test --system redis --known known.toml";
    exits(dir.path(), &format!("{known} -- {racy}"), 0);
    exits(dir.path(), &format!("{known} -- {other}"), 1);
}

/// The first pause strikes before a write, and the second between its requests.
const PAUSED_TWICE: &str = r#"
about = "A holder is paused twice."
workers = 2
clients = 1
lease.ttl = "1s"
story.lock = "story"
load = { rate = 5.0, best_effort = true, locks = 1, duration = "7s", calm = "1s" }

[[faults]]
fault = "pause"
target = "trigger"
on = { event = "point", point = "before-store-write", worker = 0, lock = "story", not_before = "1s" }
until = "another-write"
count = 2
"#;

#[test]
#[ignore = "needs python3 and redis-server"]
fn pauses_of_a_run_strike_inside_an_update() {
    require(&["python3", "redis-server"]);
    let under_faults = "--faults pause --rate 10 --best-effort --duration 3s";
    for (what, store, violated) in [
        ("twice.toml", "Ok", None),
        ("twice.toml", "CheckThenWrite", Some("stale-fence-accepted")),
        (under_faults, "Ok", None),
        (under_faults, "CheckThenWrite", Some("stale-fence-accepted")),
        (under_faults, "UnfencedRead", Some("lost-update")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("twice.toml"), PAUSED_TWICE).unwrap();
        let worker = on_redis(&format!("{store} --with-lock"));
        let line =
            format!("run {what} --system redis --store redis --seed 1 --out out -- {worker}");
        let out = exits(dir.path(), &line, i32::from(violated.is_some()));

        let whose = format!("The store was your {store} on redis.");
        assert!(unwrapped(&out).contains(&whose), "{}", told(&out));
        if let Some(check) = violated {
            assert_eq!(verdict(&dir.path().join("out"), check), "violated");
        }
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn gate_names_the_store() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let gate = format!(
        "[[runs]]\nscenarios = ['test']\nsystems = ['redis']\nstore = 'redis'\ncases = ['store*']\nworkers = ['{}']\n",
        on_redis("Ok --with-lock")
    );
    fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let out = exits(dir.path(), "ci gate.toml --out out", 0);

    let summary = fs::read_to_string(dir.path().join("out/summary.md")).unwrap();
    for text in [unwrapped(&out), summary] {
        assert!(text.contains("The store was your Ok on redis"), "{text}");
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn store_that_never_works_is_no_finding() {
    require(&["python3", "redis-server"]);
    let worker = on_redis("Ok --with-lock");
    for (line, words) in [
        (
            "run healthy --duration 2s --rate 10 --best-effort",
            "store ever succeeded",
        ),
        ("test", "The store's service is raftlock"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let line = format!("{line} --system redis --store raftlock -- {worker}");
        let out = exits(dir.path(), &line, 3);
        let all = unwrapped(&out) + &stderr(&out);
        assert!(all.contains(words), "{all}");
    }
}

#[test]
fn gate_needs_the_packages_of_its_store() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['test']\nstore = 'redis'\nworkers = ['/bin/true']\n";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();

    let mut listing = command(dir.path(), "ci gate.toml --missing-packages");
    let out = listing.env("PATH", "").output().unwrap();
    assert!(stdout(&out).contains("redis-server"), "{}", told(&out));
}

#[test]
fn impossible_combination_is_refused_by_plan() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = "about = 'x'\nsystem = 'redis'\nstore.kind = 'postgres'\n";
    fs::write(dir.path().join("wrong.toml"), scenario).unwrap();

    for (line, words) in [
        ("run wrong.toml --plan", "system of the same kind"),
        (
            "run healthy --store redis --unfenced --plan -- true",
            "remove --store",
        ),
        (
            "run grace-period --system redis --plan -- true",
            "has one server",
        ),
        ("test --store nowhere --plan -- true", "--store"),
        ("test --servers --store redis --plan", "--store"),
    ] {
        let out = fencepost(dir.path(), line);
        assert_ne!(code(&out), 0, "{line}");
        assert!(stderr(&out).contains(words), "{line}\n{}", told(&out));
    }
}

/// The worker of a kit takes the name of a store, and optionally `--with-lock`.
fn tests_a_kit(worker: &str) {
    require(&["redis-server"]);
    let with_lock = format!("{worker} correct --with-lock");
    test("--system redis --case store*", &with_lock, None);
    let racy = format!("{worker} check-then-write");
    test("--system redis --fail-fast", &racy, Some("atomic-check"));
    // This store also fails every read that `begin` has not come before.
    finds_racy_other_write(&format!("{worker} other-write"));
}

fn build(command: &mut Command) {
    let out = command.output().unwrap();
    assert!(out.status.success(), "{}", told(&out));
}

#[test]
#[ignore = "needs node and redis-server"]
fn store_in_node() {
    let worker = repo("harness/tests/stores/node/worker.mjs");
    tests_a_kit(&format!("node {}", worker.display()));
}

#[test]
#[ignore = "needs redis-server"]
fn store_in_rust() {
    let example = Path::new(PROGRAM).with_file_name("examples/redis_store");
    tests_a_kit(&example.display().to_string());
}

#[test]
#[ignore = "needs go and redis-server"]
fn store_in_go() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("worker");
    build(
        Command::new("go")
            .args(["build", "-o"])
            .arg(&program)
            .current_dir(repo("harness/tests/stores/go"))
            .env("GOCACHE", dir.path().join("cache")),
    );
    tests_a_kit(&program.display().to_string());
}

#[test]
#[ignore = "needs java, javac and redis-server"]
fn store_in_java() {
    let dir = tempfile::tempdir().unwrap();
    build(
        Command::new("javac")
            .arg("-d")
            .arg(dir.path())
            .arg(repo("workloads/kits/java/Fencepost.java"))
            .arg(repo("harness/tests/stores/java/Worker.java")),
    );
    let classes = dir.path().display();
    tests_a_kit(&format!(
        "java -XX:TieredStopAtLevel=1 -cp {classes} Worker"
    ));
}

#[test]
#[ignore = "needs python3, MySQL, MongoDB, etcd and MinIO"]
fn stores_on_other_services() {
    for (system, correct, buggy, fix) in [
        ("mysql", "MysqlOk", "MysqlCheckThenWrite", "atomic-check"),
        (
            "mongodb",
            "MongodbOk",
            "MongodbMatchCountIgnored",
            "report-rejection",
        ),
        ("etcd", "EtcdOk", "EtcdUnfencedRead", "fence-the-read"),
        ("s3", "S3Ok", "S3UnconditionalCreate", "atomic-check"),
    ] {
        let options = format!("--system {system}");
        test(&options, &python("stores.py", correct), None);
        test(&options, &python("stores.py", buggy), Some(fix));
    }
}

#[test]
#[ignore = "needs Docker and python3"]
fn second_service_on_docker() {
    let options = "--system redis --store redis --on docker --case store* --fail-fast";
    let worker = on_redis("CheckThenWrite --with-lock");
    test(options, &worker, Some("atomic-check"));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn review_grades_the_store() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = on_redis("CheckThenWrite --with-lock");
    exits(
        dir.path(),
        &format!("review --systems redis --out out -- {worker}"),
        0,
    );

    let page = fs::read_to_string(dir.path().join("out/review.md")).unwrap();
    let row = page
        .lines()
        .find(|row| row.starts_with("| A holder pauses"));
    let row = row.unwrap_or_default();
    assert!(
        row.contains("Unsafe") && row.contains("Your store has a bug"),
        "{page}"
    );
}
