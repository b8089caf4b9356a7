//! Tests `fencepost test --app`: its command line, its gate, and the example of its guide.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

use crate::common::*;

/// The bug of the example, and the line that fixes it.
const BUGGY_LOOP: &str = "            for payout in due:\n";
const FIXED_LOOP: &str = "            for payout in due_payouts(db):\n";
const RENEWAL: &str = "    Thread(target=renew, args=(lock, done), daemon=True).start()\n";

/// Runs `fencepost LINE`, where `line` may have quotes.
fn quoted(dir: &Path, line: &str) -> Output {
    let words = shlex::split(line).unwrap();
    command(dir, "").args(words).output().unwrap()
}

#[track_caller]
fn assert_refused(out: &Output, wanted: &str) {
    assert_eq!(code(out), 2, "{wanted}: {}", told(out));
    assert!(stderr(out).contains(wanted), "{wanted}: {}", told(out));
}

#[test]
fn wrong_options_are_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let running = "like = 'redis'\nendpoints = ['127.0.0.1:1']\n";
    fs::write(dir.path().join("running.toml"), running).unwrap();

    for (options, wanted) in [
        ("--setup true", "--setup applies only"),
        ("--check true", "--check applies only"),
        ("--mock 127.0.0.1:1", "--mock applies only"),
        ("--daemon", "--daemon applies only"),
        ("--fenced", "--fenced applies only"),
        ("--app --servers -- true", "--servers does not apply"),
        ("--app --command 'a {hold}'", "--command does not apply"),
        ("--app --ttl 2s -- true", "--ttl does not apply"),
        ("--app --thorough -- true", "--thorough does not apply"),
        ("--app --jobs 2 -- true", "--jobs does not apply"),
        ("--app --seed 2 -- true", "--seed does not apply"),
        ("--app --cases-only -- true", "--cases-only does not apply"),
        ("--app --system none -- true", "--system none has none"),
        ("--app --system running.toml -- true", "already running"),
        ("--app --mock http://localhost -- true", "HOST:PORT"),
        ("--app --check '' -- true", "it is empty"),
        ("--app --param env.A=1 -- true", "`env.A`"),
        ("--app --param colour=red -- true", "unknown field `colour`"),
        ("--app --env A={adr} -- true", "unknown placeholder {adr}"),
        ("--app --case [ -- true", "invalid glob"),
        ("--app --env A=1", "your program's command line"),
        ("--app -- ./absent", "does not exist"),
    ] {
        let system = if options.contains("--system") {
            ""
        } else {
            "--system redis"
        };
        for plan in ["", "--plan"] {
            let line = format!("test {plan} {system} {options}");
            assert_refused(&quoted(dir.path(), &line), wanted);
        }
    }
    assert!(!dir.path().join("runs").exists());
}

#[test]
fn a_plan_shows_every_setting() {
    let dir = tempfile::tempdir().unwrap();
    let line = "test --plan --app --system redis --store postgres --setup 'psql -f a.sql' \
                --check ./audit --mock 127.0.0.1:1 --daemon --fenced --env B={calls_addr} -- true";

    let out = quoted(dir.path(), line);

    for wanted in [
        "Store's service: postgres\n",
        "Program: 'B={calls_addr}' true\n",
        "Setup: psql -f a.sql\n",
        "Check: ./audit\n",
        "Mock: 127.0.0.1:1\n",
        "Tests: the application, as a daemon, with fencing\n",
    ] {
        assert!(stdout(&out).contains(wanted), "{wanted}: {}", told(&out));
    }
}

#[test]
fn nothing_runs_without_namespaces() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = command(dir.path(), "test --app --system redis -- touch started");

    let out = test.env("FENCEPOST_NO_NAMESPACES", "1").output().unwrap();

    assert_eq!(code(&out), 3, "{}", told(&out));
    assert!(stderr(&out).contains("unset FENCEPOST_NO_NAMESPACES"));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn init_writes_a_gate_with_every_option() {
    let dir = tempfile::tempdir().unwrap();
    let options = "--system redis --store postgres --app --setup 'psql -c \"SELECT 1\"' \
                   --check ./audit --mock 127.0.0.1:1 --daemon --fenced";
    let init = format!("init {options} --env B={{calls_addr}} -- true 'a b'");
    let out = quoted(dir.path(), &init);
    assert_eq!(code(&out), 0, "{}", told(&out));

    let out = fencepost(dir.path(), "ci --plan");

    let wanted = format!("fencepost test {options} -- 'B={{calls_addr}}' true 'a b'\n");
    assert_eq!(stdout(&out), format!("redis-test-app: {wanted}"));
    let workflow = fs::read_to_string(dir.path().join(".github/workflows/fencepost.yml")).unwrap();
    assert!(workflow.contains("unprivileged_userns=0") && !workflow.contains("lock-test"));
    assert!(!dir.path().join("lock-test").exists());
}

#[test]
fn init_refuses_what_its_gate_would() {
    let dir = tempfile::tempdir().unwrap();
    for (options, wanted) in [
        ("--app --system redis", "your program's command line"),
        ("--app -- true", "--app needs --system"),
        ("--app --system none -- true", "--system none has none"),
        ("--app --system redsi -- true", "redis"),
        ("--app --system redis --env A={b} -- true", "placeholder"),
        ("--app --compose-file c.yml -- true", "--compose-file"),
        ("--system redis --daemon", "add --app"),
        ("--system redis -- true", "add --app"),
    ] {
        assert_refused(&quoted(dir.path(), &format!("init {options}")), wanted);
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn init_says_what_an_older_gate_lacks() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(code(&fencepost(dir.path(), "init --system redis")), 0);
    let before = fs::read(dir.path().join("gate.toml")).unwrap();

    let out = fencepost(dir.path(), "init --app --system redis -- true");

    let text = stdout(&out);
    assert!(text.contains("[[runs]]\napp = \"true\"\n"), "{text}");
    assert!(text.contains("unprivileged_userns=0"), "{text}");
    assert_eq!(fs::read(dir.path().join("gate.toml")).unwrap(), before);
}

/// A copy of the example, in whose job each of these lines is replaced.
fn example(edits: &[(&str, &str)]) -> TempDir {
    require(&["redis-server", "psql", "python3"]);
    let mut import = Command::new("python3");
    let out = import
        .args(["-c", "import psycopg, redis"])
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));

    let mut job = fs::read_to_string(repo("examples/payouts/job.py")).unwrap();
    for &(old, new) in edits {
        assert!(job.contains(old), "the example lacks {old:?}");
        job = job.replace(old, new);
    }

    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("job.py"), job).unwrap();
    let schema = repo("examples/payouts/schema.sql");
    fs::copy(schema, dir.path().join("schema.sql")).unwrap();
    dir
}

/// Runs the first command of the guide, with further options.
fn test_example(dir: &Path, options: &str) -> Output {
    let guide = fs::read_to_string(repo("docs/guides/testing-an-application.md")).unwrap();
    let (_, rest) = guide.split_once("\nfencepost test ").unwrap();
    let (arguments, _) = rest.split_once("\n```").unwrap();
    let arguments = arguments.replace("\\\n", "");
    quoted(dir, &format!("test --out out {options} {arguments}"))
}

#[test]
#[ignore = "needs redis-server, psql, and python3 with redis and psycopg"]
fn an_early_read_is_found_and_can_be_accepted() {
    let dir = example(&[]);
    let dir = dir.path();

    let out = test_example(dir, "--case race/*");
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(stdout(&out).contains("POST /transfers"), "{}", told(&out));
    let results = json(&dir.join("out/test.json"));
    let mut cases = results["cases"].as_array().unwrap().iter();
    let first = cases.find(|case| case["status"] == "failed").unwrap();
    assert_eq!(first["fix"], "lock-first");

    let case = format!("out/{}", first["folder"].as_str().unwrap());
    for (line, wanted) in [
        ("check out".to_owned(), 1),
        (format!("check {case}"), 1),
        ("check out/cases/serial-now".to_owned(), 0),
        ("report out".to_owned(), 0),
        (format!("report {case}"), 2),
        ("compare out out".to_owned(), 0),
        ("accept out".to_owned(), 0),
    ] {
        let out = fencepost(dir, &line);
        assert_eq!(code(&out), wanted, "{line}: {}", told(&out));
    }

    fs::rename(dir.join("out"), dir.join("before")).unwrap();
    let out = test_example(dir, "--case race/* --known known-findings.toml");
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs redis-server, psql, and python3 with redis and psycopg"]
fn the_fixed_job_passes() {
    let dir = example(&[(BUGGY_LOOP, FIXED_LOOP)]);

    let out = test_example(dir.path(), "");

    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs redis-server, psql, and python3 with redis and psycopg"]
fn a_job_that_never_renews_fails() {
    let dir = example(&[(BUGGY_LOOP, FIXED_LOOP), (RENEWAL, "")]);

    let out = test_example(dir.path(), "--case slow/* --fail-fast");

    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    let mut cases = results["cases"].as_array().unwrap().iter();
    assert!(cases.any(|case| case["failure"]["app"]["cause"] == "slow-work"));
}

#[test]
#[ignore = "needs redis-server"]
fn an_accepted_race_does_not_hide_a_second_bug() {
    require(&["redis-server", "redis-cli"]);
    let dir = tempfile::tempdir().unwrap();
    // The script reads before it locks, and releases a lock that may no longer be its own.
    let script = "n=$(redis-cli get count); [ $(redis-cli set lock a nx ex 60) ] || exit 0; \
                  redis-cli set count $((n + 1)); redis-cli del lock";
    let test = |options: &str| {
        let line = format!("test --app --system redis --case race/*,pause/* {options} -- sh -c");
        command(dir.path(), &line).arg(script).output().unwrap()
    };

    let first = test("--out first");
    assert_eq!(code(&first), 1, "{}", told(&first));
    assert_eq!(code(&fencepost(dir.path(), "accept first")), 0);
    let second = test("--out second --known known-findings.toml");

    assert_eq!(code(&second), 1, "{}", told(&second));
    assert!(stdout(&second).contains("Two copies were inside"));
}

#[test]
#[ignore = "needs redis-server"]
fn a_script_that_ignores_its_lock_does_not_pass() {
    require(&["redis-server", "redis-cli"]);
    let dir = tempfile::tempdir().unwrap();
    let script = "redis-cli set lock a nx ex 60; redis-cli set report sent; redis-cli del lock";

    let line = "test --app --system redis --out out -- sh -c";
    let out = command(dir.path(), line).arg(script).output().unwrap();

    assert_eq!(code(&out), 4, "{}", told(&out));
    assert!(stdout(&out).contains("no lock ever"), "{}", told(&out));
}

/// Tests a shell script on Redis.
fn test_script(dir: &Path, script: &str) -> Output {
    require(&["redis-server", "redis-cli"]);
    let line = "test --app --system redis --out out --case serial/now -- sh -c";
    command(dir, line).arg(script).output().unwrap()
}

#[test]
#[ignore = "needs redis-server"]
fn a_program_that_cannot_be_tested_is_refused() {
    for (script, wanted) in [
        ("true", "sent no request"),
        ("redis-cli -u $REDIS_URL get a", "changed no data"),
        (
            "redis-cli -u $REDIS_URL incr a; echo no such table >&2; exit 3",
            "no such table",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        assert_refused(&test_script(dir.path(), script), wanted);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_listener_outside_is_not_reached() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let script = format!("redis-cli -u redis://{address} ping; redis-cli -u $REDIS_URL incr runs");

    let out = test_script(dir.path(), &script);

    assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    assert_eq!(results["app"]["refused"], serde_json::json!([address]));
    assert!(stdout(&out).contains(&address), "{}", told(&out));
}

/// MariaDB greets its client, so a copy waits for it before any request. If the clocks moved
/// during that wait, the copy would seem never to end.
#[test]
#[ignore = "needs mariadbd and mariadb"]
fn a_server_that_speaks_first_is_awaited() {
    require(&["mariadbd", "mariadb"]);
    let dir = tempfile::tempdir().unwrap();
    let client = "mariadb --skip-ssl -u$MYSQL_USER $MYSQL_DATABASE -e";
    let line = format!(
        "test --app --system mariadb --case serial/now --out out \
         --setup '{client} \"create table runs (n int)\"' \
         -- sh -c '{client} \"insert into runs values (1)\"'"
    );

    let out = quoted(dir.path(), &line);

    assert_eq!(code(&out), 0, "{}", told(&out));
    let trace = fs::read_to_string(dir.path().join("out/cases/serial-now/trace.jsonl")).unwrap();
    assert!(!trace.contains("have passed"), "{trace}");
}

/// B waits for the lock while A stands, so its grant must come after A's release.
#[test]
#[ignore = "needs psql"]
fn a_blocked_request_stands_where_it_was_answered() {
    require(&["psql"]);
    let dir = tempfile::tempdir().unwrap();
    let line = "test --app --system postgres --case race/2 --out out \
                --setup 'psql -c \"create table runs (n int)\"' \
                -- psql -c 'select pg_advisory_lock(1)' -c 'insert into runs values (1)' \
                -c 'select pg_advisory_unlock(1)'";

    let out = quoted(dir.path(), line);

    assert_eq!(code(&out), 0, "{}", told(&out));
    let trace = fs::read_to_string(dir.path().join("out/cases/race-2/trace.jsonl")).unwrap();
    assert!(trace.contains("waits for the response"), "{trace}");
    let (release, last_grant) = (trace.find("advisory_unlock"), trace.rfind("advisory_lock"));
    assert!(release < last_grant, "{trace}");
}

/// MongoDB removes the lock of a killed copy only in its next sweep, up to a minute later.
#[test]
#[ignore = "needs mongod, and python3 with pymongo"]
fn a_ttl_index_frees_a_dead_holders_lock() {
    require(&["mongod", "python3"]);
    let dir = tempfile::tempdir().unwrap();
    let job = "import datetime, os, pymongo
db = pymongo.MongoClient(os.environ['MONGODB_URI']).app
db.locks.create_index('taken', expireAfterSeconds=600)
db.locks.insert_one({'_id': 'job', 'taken': datetime.datetime.now(datetime.UTC)})
db.reports.replace_one({'_id': 'daily'}, {}, upsert=True)
db.locks.delete_one({'_id': 'job'})";

    let line = "test --app --system mongodb --out out --case crash/4/kill -- python3 -c";
    let out = command(dir.path(), line).arg(job).output().unwrap();

    assert_eq!(code(&out), 0, "{}", told(&out));
    let trace = fs::read_to_string(dir.path().join("out/cases/crash-4-kill/trace.jsonl")).unwrap();
    assert!(trace.contains("24 h have passed"), "{trace}");
}

/// The script waits for one second, and its rival computes for longer than that.
#[test]
#[ignore = "needs redis-server"]
fn a_race_that_timed_out_does_not_pass() {
    require(&["redis-server", "redis-cli"]);
    let dir = tempfile::tempdir().unwrap();
    let script = "timeout 1 redis-cli -u $REDIS_URL incr runs; \
                  end=$(($(date +%s) + 3)); while [ $(date +%s) -lt $end ]; do :; done";

    let line = "test --app --system redis --out out --case race/1 -- sh -c";
    let out = command(dir.path(), line).arg(script).output().unwrap();

    assert_ne!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("Not reached"), "{}", told(&out));
}
