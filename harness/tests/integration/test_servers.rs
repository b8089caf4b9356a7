//! Tests `fencepost test --servers` from the command line, on raftlock and on the small Raft
//! service of the track record.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use fencepost_checker::exit::INTERRUPTED;
use fencepost_reports::suite::{Evidence, LineKind, TraceLine, read_trace};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::common::*;

const ISOLATE: &str = "isolate.leader+outlast+heal";

fn on_small_service(dir: &Path, options: &str) -> Command {
    require(&["python3", "nft"]);
    let mut test = command(dir, &format!("test --servers {options} --system"));
    test.arg(repo("workloads/track_record/raft_service/service.toml"));
    test.env("PYTHONPATH", repo("workloads/kits/python"));
    test
}

fn small_service(dir: &Path, options: &str) -> Output {
    on_small_service(dir, options).output().unwrap()
}

#[test]
fn a_wrong_command_line_is_refused_before_any_server_starts() {
    let dir = tempfile::tempdir().unwrap();
    for (options, expected) in [
        (
            "--servers --system raftlock --case kill.leader+wait",
            r#"action 2, "wait", is unknown"#,
        ),
        ("--system raftlock --case restart.all", "add --servers"),
        (
            "--servers --system none -- true",
            "needs a system with servers",
        ),
    ] {
        let out = fencepost(dir.path(), &format!("test {options}"));
        assert_eq!(code(&out), 2, "{}", told(&out));
        assert!(stderr(&out).contains(expected), "{}", told(&out));
    }
    assert!(!dir.path().join("runs").exists());
}

#[test]
#[ignore = "needs python3 and nft"]
fn a_deposed_leader_that_renews_is_found_explained_and_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let options = format!("--param bug=lone_renew --case {ISOLATE}");
    let out = small_service(dir.path(), &format!("{options} --out out"));
    assert_eq!(code(&out), 1, "{}", told(&out));
    let text = stdout(&out);
    for expected in [
        "Two clients held",
        "is isolated from",
        "logged:",
        "Trigger: a partition",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    let read = |name: &str| std::fs::read_to_string(dir.path().join("out").join(name)).unwrap();
    assert!(read("junit.xml").contains("<failure"));
    assert!((0..3).all(|n| read("report.html").contains(&format!("{n}</text>"))));
    nothing_left(&dir.path().join("out/cases").join(ISOLATE));

    let again = fencepost(dir.path(), "check out");
    assert_eq!((code(&again), stdout(&again)), (1, text));
    assert_eq!(code(&fencepost(dir.path(), "accept out")), 0);
    let known = std::fs::read_to_string(dir.path().join("known-findings.toml")).unwrap();
    assert!(known.contains("fault = \"partition\""), "{known}");
    let out = small_service(
        dir.path(),
        &format!("{options} --known known-findings.toml"),
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and nft"]
fn a_correct_service_passes_with_evidence_and_an_audit_under_the_faulted_server() {
    let dir = tempfile::tempdir().unwrap();
    let case = "isolate.follower+fill+heal+restart.same";
    let out = small_service(dir.path(), &format!("--case {case} --out out"));
    assert_eq!(code(&out), 0, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    let folder = dir
        .path()
        .join("out")
        .join(results["cases"][0]["folder"].as_str().unwrap());
    assert!(!receipts(&folder, "partition", "installed").is_empty());
    let logs =
        (0..3).map(|n| std::fs::read_to_string(folder.join(format!("logs/node-{n}.log"))).unwrap());
    let is_audited = |log: String| {
        log.split_once("installs snapshot")
            .is_some_and(|(_, rest)| rest.contains("leads"))
    };
    assert!(logs.into_iter().any(is_audited), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and nft, and takes half a minute"]
fn errors_on_other_locks_do_not_excuse_a_lock_that_came_back() {
    let dir = tempfile::tempdir().unwrap();
    let options = "--param bug=install_merges --case isolate.follower+fill+heal";
    let mut test = on_small_service(dir.path(), options);
    test.args(["--", "python3"]);
    test.arg(repo("harness/tests/workers/failing_load.py"));
    let out = test.arg(dir.path().join("filling")).output().unwrap();
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(stdout(&out).contains("stayed taken"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3, nft and FUSE"]
fn a_log_that_is_not_synced_is_found_by_a_power_cut() {
    let dir = tempfile::tempdir().unwrap();
    let out = small_service(dir.path(), "--param bug=no_fsync --case power-cut.all");
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(
        stdout(&out).contains("Trigger: a power cut") && unwrapped(&out).contains(" bytes of "),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3 and nft"]
fn a_bug_in_a_later_case_of_a_chain_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let options = format!("--param bug=lone_renew --case restart.follower+audit+{ISOLATE}");

    let out = small_service(dir.path(), &format!("{options} --out out"));

    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    let folder = results["cases"][0]["folder"].as_str().unwrap();
    let evidence = Evidence::read(&dir.path().join("out").join(folder)).unwrap();
    assert_eq!(evidence.links[0].case, "restart.follower");
    assert!(stdout(&out).contains("Two clients held"), "{}", told(&out));
}

/// Runs one case on a copy of the small service that also has the bugs of `storage_bugs.py`.
fn with_storage_bug(bug: &str, case: &str) -> Output {
    require(&["python3", "nft"]);
    let dir = tempfile::tempdir().unwrap();
    let service = repo("workloads/track_record/raft_service");
    let files = ["service.toml", "server.py", "lock_client.py"].map(|name| service.join(name));
    let bugs = repo("harness/tests/workers/storage_bugs.py");
    for file in files.iter().chain([&bugs]) {
        std::fs::copy(file, dir.path().join(file.file_name().unwrap())).unwrap();
    }

    let line = format!("test --servers --system service.toml --param bug={bug} --case {case}");
    let mut test = command(dir.path(), &line);
    test.env("PYTHONPATH", repo("workloads/kits/python"));
    test.output().unwrap()
}

#[test]
#[ignore = "needs python3, nft and FUSE"]
fn a_server_may_stop_after_a_fault_of_its_storage() {
    let out = with_storage_bug("none", "fail-write.follower@load damage.follower@snapshot");

    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(
        unwrapped(&out).contains("which is allowed"),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3, nft and FUSE"]
fn a_server_that_skips_a_failed_write_is_found() {
    let out = with_storage_bug("skips_failed_write", "fail-write.follower@load");

    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(stdout(&out).contains("skips a command"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3, nft and FUSE"]
fn a_server_that_ignores_a_damaged_snapshot_is_found() {
    let out = with_storage_bug("ignores_damaged_snapshot", "damage.follower@snapshot");

    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(
        unwrapped(&out).contains("Trigger: a damaged file"),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3 and nft"]
fn an_interrupt_during_a_fault_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = on_small_service(dir.path(), "--ttl 6s --case pause.all+outlast --out out");
    // The servers inherit this variable, which tells them from those of other tests.
    let mark = dir.path().display().to_string();
    let mut test = test
        .env("TEST_MARK", &mark)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let servers = || {
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let is_server = |p: &std::fs::DirEntry| {
            let read = |file| std::fs::read_to_string(p.path().join(file)).unwrap_or_default();
            read("cmdline").contains("server.py") && read("environ").contains(&mark)
        };
        processes
            .filter(is_server)
            .map(|p| p.path())
            .collect::<Vec<_>>()
    };
    let is_stopped = |p: &std::path::PathBuf| {
        std::fs::read_to_string(p.join("stat")).is_ok_and(|s| s.contains(") T "))
    };
    let case = dir.path().join("out/cases/pause.all+outlast");
    wait_until("a server of the case is paused", || {
        case.exists() && servers().iter().any(is_stopped)
    });
    kill(Pid::from_raw(test.id() as i32), Signal::SIGINT).unwrap();
    assert_eq!(test.wait().unwrap().code(), Some(INTERRUPTED.into()));
    assert_eq!(servers(), Vec::<std::path::PathBuf>::new());
}

#[test]
#[ignore = "slow"]
fn a_gate_tests_the_servers_of_raftlock_on_three_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['test-servers']\nsystems = ['raftlock']\ncases = ['restart.leader']\n";
    std::fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let out = fencepost(dir.path(), "ci gate.toml --out out");
    assert_eq!(code(&out), 0, "{}", told(&out));
    let runs = std::fs::read_dir(dir.path().join("out")).unwrap().flatten();
    let results = runs
        .map(|run| run.path().join("test.json"))
        .find(|path| path.exists());
    let results = json(&results.unwrap());
    assert_eq!(results["servers"]["nodes"], 3);
    assert_eq!(results["cases"][0]["status"], "passed");
}

#[test]
#[ignore = "needs redis-server, and waits for half a minute"]
fn a_server_that_never_serves_again_is_a_finding_with_its_log() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let script = "if [ -e {data}/started ]; then echo stuck in recovery; exec sleep 300; fi; touch {data}/started; exec redis-server --bind {ip} --protected-mode no";
    let system = format!(
        "client = 'redis'\nport = 6379\nprogram = 'sh'\nargs = ['-c', '{script}']\n[promises]\nlease = true\n"
    );
    std::fs::write(dir.path().join("stuck.toml"), system).unwrap();
    let out = fencepost(
        dir.path(),
        "test --servers --system stuck.toml --case restart.all",
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    for expected in ["never served again", "stuck in recovery"] {
        assert!(unwrapped(&out).contains(expected), "{}", told(&out));
    }
}

#[test]
#[ignore = "needs redis-server, and waits for half a minute"]
fn a_server_that_stalls_once_without_an_overload_is_a_finding() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let script = "if [ -e {data}/started ] && mkdir {here}/stalled; then exec sleep 300; fi; touch {data}/started; exec redis-server --bind {ip} --protected-mode no --dir {data} --appendonly yes --appendfsync always";
    let system = format!(
        "client = 'redis'\nport = 6379\nprogram = 'sh'\nargs = ['-c', '{script}']\n[promises]\nlease = true\n"
    );
    std::fs::write(dir.path().join("slow.toml"), system).unwrap();
    let out = fencepost(
        dir.path(),
        "test --servers --system slow.toml --jobs 2 --case restart.all --case pause.all+heal",
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(
        unwrapped(&out).contains("never served again"),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3 and nft"]
fn a_rival_that_gets_a_lock_after_an_interrupt_loses_no_update() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = on_small_service(dir.path(), "--ttl 3s --case no-fault --out out");
    test.args(["--", "python3"]);
    test.arg(repo("harness/tests/workers/slow_rival.py"));
    let waiting = dir.path().join("waiting");
    let test = test.arg(&waiting).stdout(Stdio::piped()).spawn().unwrap();
    wait_until("a rival is about to try a held lock", || waiting.exists());
    kill(Pid::from_raw(test.id() as i32), Signal::SIGINT).unwrap();
    let out = test.wait_with_output().unwrap();
    assert_eq!(code(&out), i32::from(INTERRUPTED), "{}", told(&out));
}

#[test]
#[ignore = "needs nft"]
fn a_fill_makes_raftlock_send_a_snapshot() {
    require(&["nft"]);
    let dir = tempfile::tempdir().unwrap();
    let case = "isolate.node0+fill+heal";
    let options = format!("test --servers --system raftlock --case {case} --out out");
    let out = fencepost(dir.path(), &options);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let log = dir.path().join(format!("out/cases/{case}/logs/node-0.log"));
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.contains("received a snapshot"), "{log}");
}

#[test]
#[ignore = "needs redis-server and FUSE"]
fn a_crash_point_finds_a_file_that_is_replaced_in_two_steps() {
    require(&["redis-server"]);
    let test = |save: &str, case: &str| {
        let dir = tempfile::tempdir().unwrap();
        let script = format!(
            "cd {{data}}; if [ -e term -a ! -s term ]; then echo term is empty; exit 1; fi; {save}; exec redis-server --bind {{ip}} --protected-mode no --appendonly yes --appendfsync always"
        );
        let system = format!(
            "client = 'redis'\nport = 6379\nprogram = 'sh'\nargs = ['-c', '{script}']\n[promises]\nlease = true\n"
        );
        std::fs::write(dir.path().join("own.toml"), system).unwrap();
        fencepost(
            dir.path(),
            &format!("test --servers --system own.toml --case {case}"),
        )
    };
    let torn = test("echo 1 >term", "kill.node0@start.2");
    assert_eq!(code(&torn), 1, "{}", told(&torn));
    for expected in ["A server crashed", "term is empty", "before `write term`"] {
        assert!(unwrapped(&torn).contains(expected), "{}", told(&torn));
    }
    let atomic = test("echo 1 >new; mv new term", "kill.node0@start");
    assert_eq!(code(&atomic), 0, "{}", told(&atomic));
    let absent = test("true", "kill.node0@start.999");
    assert_eq!(code(&absent), 2, "{}", told(&absent));
    assert!(stderr(&absent).contains("999"), "{}", told(&absent));
}

#[test]
#[ignore = "needs python3 and nft"]
fn a_broken_renewal_is_a_finding_and_a_broken_hook_a_usage_error_before_any_case() {
    let dir = tempfile::tempdir().unwrap();
    let service = repo("workloads/track_record/raft_service");
    let broken = |name: &str, from: &str, to: &str| {
        for file in ["service.toml", "server.py", "bugs.py", "lock_client.py"] {
            std::fs::copy(service.join(file), dir.path().join(file)).unwrap();
        }
        let text = std::fs::read_to_string(service.join(name)).unwrap();
        std::fs::write(dir.path().join(name), text.replace(from, to)).unwrap();
        let mut test = command(dir.path(), "test --servers --system service.toml");
        test.env("PYTHONPATH", repo("workloads/kits/python"));
        test.output().unwrap()
    };
    let renew = "def renew(self, held: Held) -> bool:";
    let out = broken(
        "lock_client.py",
        renew,
        &format!("{renew}\n        raise OSError('out of order')"),
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    for expected in ["failed without any fault", "out of order", "1 case in"] {
        assert!(unwrapped(&out).contains(expected), "{}", told(&out));
    }
    let out = broken("service.toml", "leading", "Leader");
    assert_eq!(code(&out), 2, "{}", told(&out));
    assert!(
        stderr(&out).contains("`leader`") && stderr(&out).contains("leading"),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "slow"]
fn a_gap_of_the_machine_fails_a_gate_until_it_is_accepted_and_stays_visible() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['test-servers']\nparams = { nodes = 1 }\ncases = ['no-fault', 'power-cut.a*']";
    std::fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let restricted = |line| {
        command(dir.path(), line)
            .env("FENCEPOST_NO_NAMESPACES", "1")
            .output()
            .unwrap()
    };
    let out = restricted("ci");
    assert_eq!(code(&out), 4, "{}", told(&out));
    assert_eq!(code(&fencepost(dir.path(), "accept runs/ci")), 0);
    let out = restricted("ci --known known-findings.toml --format github");
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("\nPASS (with gaps)") && stdout(&out).contains("::warning"));
    for file in ["summary.md", "junit.xml"] {
        let text = std::fs::read_to_string(dir.path().join("runs/ci").join(file)).unwrap();
        assert!(text.contains("needs namespaces"), "{text}");
    }
}

#[test]
#[ignore = "needs redis-server and FUSE"]
fn an_accepted_crash_hides_no_later_crash_point() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let script = "cd {data}; for f in term vote; do if [ -e $f -a ! -s $f ]; then echo fatal: $f is empty; exit 1; fi; echo 1 >$f; done; exec redis-server --bind {ip} --protected-mode no --appendonly yes --appendfsync always";
    let system = format!(
        "client = 'redis'\nport = 6379\nprogram = 'sh'\nargs = ['-c', '{script}']\npromises.lease = true"
    );
    std::fs::write(dir.path().join("own.toml"), system).unwrap();
    let known =
        "[[finding]]\nsymptom = 'crash'\nfault = 'crash'\nfingerprint = 'fatal: term is empty'";
    std::fs::write(dir.path().join("known.toml"), known).unwrap();
    let out = fencepost(
        dir.path(),
        "test --servers --system own.toml --known known.toml --case kill.node0@start",
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    for expected in ["KNOWN", "vote is empty"] {
        assert!(unwrapped(&out).contains(expected), "{}", told(&out));
    }
}

#[test]
#[ignore = "needs nft and FUSE"]
fn raftlock_passes_the_tries_of_a_phase_and_its_weakest_majority_serves_alone() {
    require(&["nft"]);
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        "test --servers --system raftlock --case tries@sn* --out out",
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    assert!(results["reached"]["crash_points"].as_u64() >= Some(5));
    // The first try kills each server, and the old leader last.
    let folder = dir
        .path()
        .join("out")
        .join(results["cases"][0]["folder"].as_str().unwrap());
    let trace = std::fs::read_to_string(folder.join("trace.jsonl")).unwrap();
    let parts = Vec::from_iter(trace.split("started again"));
    assert_eq!(
        parts[0]
            .split("\"server ")
            .filter(|rest| rest[1..].starts_with(" is killed"))
            .count(),
        3
    );
    assert!(parts[2].contains("is refused the lock"));
}

#[test]
#[ignore = "needs redis-server and FUSE"]
fn tries_that_meet_no_snapshot_leave_a_gap() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        "test --servers --system redis --param aof=always --case tries@snapshot",
    );
    assert_eq!(code(&out), 4, "{}", told(&out));
    assert!(
        unwrapped(&out).contains("took no snapshot"),
        "{}",
        told(&out)
    );
}

/// The trace of the only case, for the locks in this state.
fn trace_of(out: &Path, state: &str) -> Vec<TraceLine> {
    let results = json(&out.join("test.json"));
    let mut trace = read_trace(&out.join(results["cases"][0]["folder"].as_str().unwrap())).unwrap();
    trace.retain(|line| line.lock.as_ref().is_some_and(|lock| lock.ends_with(state)));
    trace
}

#[test]
#[ignore = "needs redis-server and FUSE"]
fn an_old_lock_is_tried_between_crash_points() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let line = "test --servers --system redis --param aof=always --case kill.node0@load.1";
    let out = fencepost(dir.path(), &format!("{line} --out out"));
    assert_eq!(code(&out), 0, "{}", told(&out));
    let folder = dir.path().join("out");
    let results = json(&folder.join("test.json"));
    let case = folder.join(results["cases"][0]["folder"].as_str().unwrap());
    let points = Evidence::read(&case).unwrap().crash_points;
    let mut refusals = trace_of(&folder, "-held");
    refusals.retain(|line| line.kind == LineKind::Refusal);
    assert!(points.len() > 1);
    for pair in points.windows(2) {
        let between = pair[0].time..pair[1].time;
        assert!(refusals.iter().any(|line| between.contains(&line.time)));
    }
}

#[test]
#[ignore = "needs python3 and nft"]
fn a_self_renewing_lock_is_tried_in_its_first_lease() {
    let dir = tempfile::tempdir().unwrap();
    let mut test = on_small_service(dir.path(), "--ttl 3s --case no-fault --out out");
    test.args(["--", "python3"]);
    let out = test
        .arg(repo("harness/tests/workers/background_renewal.py"))
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    let trace = trace_of(&dir.path().join("out"), "-brief");
    assert!(trace.iter().any(|line| line.kind == LineKind::Refusal));
}

#[test]
#[ignore = "needs nft"]
fn a_waiter_inherits_the_lock_of_a_dead_holder_and_keeps_it_for_the_audit() {
    require(&["nft"]);
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        "test --servers --system raftlock --case lag.follower+outlast --out out",
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
    let trace = trace_of(&dir.path().join("out"), "-inherited");
    let is_inherited =
        |line: &TraceLine| line.actor.starts_with('C') && line.text.starts_with("acquires");
    let mut later = trace.iter().skip_while(|line| !is_inherited(line));
    assert!(later.any(|line| line.kind == LineKind::Refusal));
}

#[test]
#[ignore = "needs redis-server and FUSE"]
fn only_a_crash_point_loses_what_the_first_start_did_not_sync() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let script = "cd {data}; for id in a b c d e f g h i j; do [ -e $id ] || echo 1 >$id; [ -s $id ] || exit 1; done; exec redis-server --bind {ip} --protected-mode no --appendonly yes --appendfsync always";
    let system = format!(
        "client = 'redis'\nport = 6379\nprogram = 'sh'\nargs = ['-c', '{script}']\n[promises]\nlease = true\n"
    );
    std::fs::write(dir.path().join("own.toml"), system).unwrap();
    for (line, expected) in [
        (
            "run --faults power-cut --seed 1 --duration 15s --rate 20 --best-effort",
            0,
        ),
        ("test --servers --case power-cut.all", 0),
        ("test --servers --case power-cut.node0@load", 1),
    ] {
        let out = fencepost(dir.path(), &format!("{line} --system own.toml"));
        assert_eq!(code(&out), expected, "{line}: {}", told(&out));
    }
}
