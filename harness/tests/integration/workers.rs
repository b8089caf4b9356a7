//! Tests faulty third-party workers. The error must name the problem, and the events recorded so
//! far must be kept.

use crate::common::*;

const SHORT: &str = "about = \"a worker that misbehaves\"\nsystem = \"noop\"\nworkers = 1\nclients = 1\n\
                     timeout = \"60s\"\n[load]\nrate = 20.0\nbest_effort = true\nwait = \"0s\"\nwork = \"0s\"\nduration = \"30s\"\n[store]\nkind = \"none\"\n";

/// The scenario for a worker that is meant to exceed a time limit.
fn impatient() -> String {
    SHORT.replace("60s", "300ms")
}

fn misbehaves(how: &str, wanted: &str) {
    misbehaves_in(SHORT, how, &[wanted]);
}

/// Returns the number of acquires that the run invoked.
fn misbehaves_in(scenario: &str, how: &str, wanted: &[&str]) -> usize {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("short.toml"), scenario).unwrap();
    let worker = format!(
        "sh {} {how}",
        repo("harness/tests/workers/odd.sh").display()
    );
    let out = command(dir.path(), "run short.toml --out run --worker")
        .arg(worker)
        .output()
        .unwrap();
    assert_eq!(code(&out), 3, "{how}: {}", told(&out));
    let run = dir.path().join("run");
    let meta = json(&run.join("run.json"));
    let failure = meta["failure"].as_str().unwrap_or_default();
    assert!(failure.starts_with(wanted[0]), "{how}: {failure}");
    assert!(
        wanted.iter().all(|w| failure.contains(w)),
        "{how}: {failure}"
    );
    let again = command(dir.path(), "check run").output().unwrap();
    assert_eq!(code(&again), 3, "{how}: judged again: {}", told(&again));
    let events = history(&run);
    let acquires = events
        .iter()
        .filter(|e| e["f"] == "acquire" && e["type"] == "invoke")
        .count();
    assert!(acquires >= 3, "{how}: the history up to there is kept");
    assert_eq!(
        events.last().unwrap()["value"]["phase"],
        "end",
        "{how}: the run ended in order"
    );
    assert!(run.join("verdict.json").is_file(), "{how}: and was judged");
    nothing_left(&run);
    acquires
}

#[test]
fn rubbish() {
    misbehaves("rubbish", "worker:0 printed line");
}

#[test]
fn an_answer_given_twice() {
    misbehaves("twice", "worker:0 sent a second response to request");
}

#[test]
fn an_answer_to_nothing() {
    misbehaves("unasked", "worker:0 refers to request 999999 at line");
}

#[test]
fn a_worker_that_dies() {
    misbehaves("dies", "worker:0 died: exit status: 7; it had printed ");
}

#[test]
fn blank_lines_and_byte_order_marks_are_skipped() {
    misbehaves("untidy", "worker:0 died: exit status: 7");
}

#[test]
fn a_flood_of_events_ends_the_run_without_a_pass() {
    misbehaves("floods", "worker:0 printed far more");
}

#[test]
fn a_huge_standard_error_is_shortened_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("short.toml"), SHORT).unwrap();
    let script = repo("harness/tests/workers/odd.sh");
    let mut run = command(dir.path(), "run short.toml --out run --worker");
    let out = run.arg(format!("sh {} noisy", script.display()));
    let out = out.output().unwrap();
    assert!(
        told(&out).contains("worker-0.log exceeded"),
        "{}",
        told(&out)
    );
    let log = std::fs::read_to_string(dir.path().join("run/logs/worker-0.log")).unwrap();
    assert!(log.len() <= 16 << 20, "{}", log.len());
    assert!(log.contains("[fencepost: worker-0.log exceeded"));
}

/// The twelve waits that the crash cuts short are not blamed on the service.
#[test]
fn a_worker_that_dies_while_clients_wait() {
    let many = SHORT.replace("clients = 1\n", "clients = 12\n");
    let wanted = [
        "worker:0 died: exit status: 7",
        "its standard error ends: no such luck",
    ];
    misbehaves_in(&many, "dies-late", &wanted);
    let wanted = [
        "worker:0 printed line",
        "its standard error ends: no such luck",
    ];
    misbehaves_in(&many, "rubbish-late", &wanted);
}

/// The run must end long before its load of 30 s would.
#[test]
fn a_worker_that_speaks_to_another_service() {
    let wanted = ["no acquire was granted before any fault", "400 Bad Request"];
    let acquires = misbehaves_in(&impatient(), "elsewhere", &wanted);
    assert!(acquires < 400, "{acquires} of the load's 600 acquires");
}

#[test]
fn a_worker_that_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let short = SHORT.replace("[load]", "start_timeout = \"15s\"\n[load]");
    std::fs::write(dir.path().join("short.toml"), short).unwrap();
    let worker = format!(
        "sh {} sleeps",
        repo("harness/tests/workers/odd.sh").display()
    );
    let out = command(dir.path(), "run short.toml --out run --worker")
        .arg(worker)
        .output()
        .unwrap();
    assert_eq!(code(&out), 3, "{}", told(&out));
    let failure = json(&dir.path().join("run/run.json"))["failure"].clone();
    assert_eq!(
        failure,
        "worker:0 did not answer `init` within 15000 ms (`start_timeout`); its standard error ends: not yet awake"
    );
}

#[test]
fn an_acquire_that_hangs_in_a_responsive_worker_is_a_violation() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(
        dir.path().join("short.toml"),
        impatient().replace("30s", "1s"),
    )
    .unwrap();
    let script = repo("harness/tests/workers/odd.sh");
    let out = command(dir.path(), "run short.toml --out run --worker")
        .arg(format!("sh {} hangs", script.display()))
        .output()
        .unwrap();
    assert_eq!(code(&out), 1, "{}", told(&out));
    let verdict = json(&dir.path().join("run/verdict.json"));
    assert_eq!(verdict["checks"]["returns-in-time"]["verdict"], "violated");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn the_python_client_is_driven_through_the_whole_harness() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = format!(
        "python3 {}",
        repo("examples/workers/redis_lock.py").display()
    );
    let line = "run kleppmann-pause --system redis --seed 5 --out run --worker";
    let out = command(dir.path(), line).arg(worker).output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert_eq!(
        verdict(&dir.path().join("run"), "stale-fence-accepted"),
        "violated"
    );
}

/// Requests have every field of the protocol's table, on a service without leases and fences too.
#[test]
#[ignore = "needs python3 and PostgreSQL"]
fn the_template_is_driven_on_every_service() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let worker = format!("python3 {}", repo("examples/workers/template.py").display());
    for system in ["noop", "postgres"] {
        for store in ["witness", "none"] {
            let text = format!(
                "about = \"the template\"\nsystem = \"{system}\"\nworkers = 2\nclients = 1\n[load]\nrate = 20.0\nbest_effort = true\n\
                 locks = 1\nduration = \"2s\"\ncalm = \"500ms\"\n[store]\nkind = \"{store}\"\nfenced = false\n\
                 [expect]\ndouble-holder = \"any\"\n"
            );
            let scenario = dir.path().join(format!("{system}-{store}.toml"));
            std::fs::write(&scenario, text).unwrap();
            let line = format!("run {system}-{store}.toml --out {system}-{store} --worker");
            let out = command(dir.path(), &line).arg(&worker).output().unwrap();
            assert_eq!(code(&out), 0, "{system} {store}: {}", told(&out));
        }
    }
}
