//! Tests that settings such as durations and sizes accept the usual notations, and that invalid
//! values are refused.

use std::fs;
use std::process::Output;
use std::time::Duration;

use fencepost_history::units;
use fencepost_nemesis::schedule::Span;
use fencepost_reports::limits::Limit;

use crate::common::*;

/// Runs a command in a folder that has one file.
fn with_file(name: &str, contents: impl AsRef<[u8]>, line: &str) -> Output {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(name), contents).unwrap();
    command(dir.path(), line).output().unwrap()
}

fn assert_prints(out: &Output, exit_code: i32, wanted: &str) {
    assert_eq!(code(out), exit_code, "{}", told(out));
    assert!(told(out).contains(wanted), "{wanted}: {}", told(out));
}

#[test]
fn a_plan_checks_the_parameters_of_the_built_in_worker() {
    let dir = tempfile::tempdir().unwrap();
    for (parameter, exit_code, wanted) in [
        ("deadline_check=maybe", 2, "expected a boolean"),
        ("grace_ms=-1", 2, "grace_ms"),
        ("deadline_check=false", 0, "only a plan"),
        ("margin_ms=-5", 0, "only a plan"),
        ("grace_ms=2s", 0, "only a plan"),
    ] {
        let line = format!("run healthy --plan --param {parameter}");
        assert_prints(&fencepost(dir.path(), &line), exit_code, wanted);
    }
}

#[test]
fn durations_mean_the_same_everywhere() {
    for (text, ms) in [
        ("1h", 3_600_000),
        ("1m", 60_000),
        ("1m30s", 90_000),
        ("1H 30M", 5_400_000),
        ("2min", 120_000),
        ("2S", 2000),
        (" 1.5 seconds ", 1500),
        ("250 Milliseconds", 250),
        ("3000us", 3),
        (".5s", 500),
        ("5.s", 5000),
        ("0.1000000000001s", 100),
    ] {
        let length = Duration::from_millis(ms);
        assert_eq!(units::duration(text), Ok(length), "{text}");
        assert_eq!(text.parse(), Ok(Span::Fixed(length)), "{text}");
        assert!(
            format!("recovery < {text}").parse::<Limit>().is_ok(),
            "{text}"
        );
    }
    for text in ["", "3", "s", "-1s", "1e9s", "1,5s", "1m30", "5 fortnights"] {
        assert!(units::duration(text).is_err(), "{text}");
    }
    assert!("2M".parse::<Span>().is_err(), "two months are too long");
    assert_eq!("0.5 TTL".parse(), Ok(Span::Ttl(0.5)));
    let system =
        "like = 'redis'\nversion = { run = ['x'], within = '2S' }\npromises.min_ttl = '.5s'";
    let out = with_file("s.toml", system, "run healthy --system s.toml --plan");
    assert_prints(&out, 0, "only a plan");
}

#[test]
fn a_size_with_one_letter_is_binary() {
    for (text, bytes) in [
        ("77", 77),
        ("4k", 4 << 10),
        ("500M", 500 << 20),
        ("4G", 4 << 30),
        ("1.5g", 3 << 29),
        ("4GiB", 4 << 30),
        ("4 gb", 4_000_000_000),
    ] {
        assert_eq!(units::size(text), Ok(bytes), "{text}");
    }
    for text in ["", "G", "-1G", "1.5", "4 apples", "99999999999G"] {
        assert!(units::size(text).is_err(), "{text}");
    }
    let history = "{\"process\":0,\"type\":\"invoke\",\"f\":\"acquire\"}\n\
                   {\"process\":0,\"type\":\"ok\",\"f\":\"acquire\"}\n";
    let line = "check h.jsonl --model mutex --memory 4GB --limit 1m30s";
    assert_prints(&with_file("h.jsonl", history, line), 0, "linearizable");
}

#[test]
fn nonsense_is_refused_with_its_key() {
    let fault = "[[faults]]\nfault = 'pause'\ntarget = 'all'\nat = '1s'\nfor = '2 ttl..1 ttl'";
    for (scenario, wanted) in [
        ("lease.ttl = '2 ttl'", "`lease.ttl`"),
        ("lease.ttl = '1s..2 ttl'", "`lease.ttl`"),
        ("lease.ttl = 5", "with a unit"),
        ("lease.ttl = “5s”", "curly quote"),
        ("load.work = '20ms..5ms'", "write \"5ms..20ms\""),
        ("load.mix = [{ wait = '1s..5ms' }]", "`load.mix[0].wait`"),
        (fault, "`faults[0].for`"),
    ] {
        assert_prints(
            &with_file("s.toml", scenario, "run s.toml --plan"),
            2,
            wanted,
        );
    }
    let gate = "budget = '2 ttl'\nruns = []";
    for line in ["ci", "hunt healthy --budget 2ttl", "risk --pause 2ttl"] {
        assert_prints(
            &with_file("gate.toml", gate, line),
            2,
            "relative to a lease",
        );
    }
}

#[test]
fn parameters_take_units() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = "[[faults]]\nfault = 'packets'\ntarget = 'worker:0'\nat = '0s'\n\
                    params.shape.delay_ms = '0.05s'\n[load]\nduration = '100ms'\ncalm = '0s'";
    fs::write(dir.path().join("s.toml"), scenario).unwrap();
    command(dir.path(), "run s.toml --out run")
        .output()
        .unwrap();
    let run = json(&dir.path().join("run/run.json"));
    assert_eq!(
        run["scenario"]["faults"][0]["params"]["shape"]["delay_ms"],
        50
    );
    let line = "run healthy --system etcd --param election_ms=1.2s --param disk_mb=1GiB --plan";
    assert_prints(&fencepost(dir.path(), line), 0, "1200");
    let line = "run healthy --param disk_mb=8 --param nodes=3 --param lock_delay_ms=abc --plan";
    assert_prints(
        &fencepost(dir.path(), line),
        2,
        "parameter `lock_delay_ms`: invalid type",
    );
}

#[test]
fn a_parameter_keeps_its_spelling() {
    let system = "like = 'redis'\nargs = ['--logfile', '<{tag}>']\nparams = { tag = 'x' }";
    for value in [
        "1.10",
        "1e5",
        "007",
        "-0",
        "12",
        "true",
        "123456789012345678901234567890",
    ] {
        let line = format!("run healthy --system s.toml --plan --param tag={value}");
        assert_prints(
            &with_file("s.toml", system, &line),
            0,
            &format!("<{value}>"),
        );
    }
    let line = "run healthy --system redis --param release=7.0 --plan";
    assert_prints(&with_file("unused", "", line), 0, "only a plan");
}

#[test]
fn a_plan_can_be_json_and_a_system_file_can_have_any_name() {
    for (file, name) in [
        ("Shop.TOML", "shop"),
        ("_My+Lock.toml", "my-lock"),
        ("锁.toml", "system"),
    ] {
        let line = format!("run healthy --system {file} --plan --json");
        let out = with_file(file, "like = 'redis'", &line);
        let plan: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
        assert_eq!(plan["system"], name);
        assert_eq!(plan["steps"][0]["action"], "start");
    }
}

#[test]
fn here_may_have_spaces_and_quotes() {
    let dir = tempfile::tempdir().unwrap();
    let here = dir.path().join("Ann's \"new\" $work");
    fs::create_dir(&here).unwrap();
    fs::write(here.join("w.sh"), "echo it-started >&2").unwrap();
    for script in ["{here}/w.sh", "\"{here}/w.sh\"", "'{here}'/w.sh"] {
        let system = format!("like = 'raftlock'\nworker = '''sh {script}'''");
        fs::write(here.join("s.toml"), system).unwrap();
        let out = command(&here, "run healthy --system s.toml")
            .output()
            .unwrap();
        assert_prints(&out, 3, "it-started");
    }
}

#[test]
fn toml_files_are_bounded_and_may_be_utf_16() {
    let huge = "#".repeat((4 << 20) + 1);
    for line in ["run f.toml", "run healthy --system f.toml", "ci f.toml"] {
        assert_prints(
            &with_file("f.toml", &huge, line),
            2,
            "the limit for a TOML file",
        );
    }
    let text = "\u{feff}name = 'café'\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16[..]] {
        assert_prints(
            &with_file("f.toml", bytes, "run f.toml --plan"),
            0,
            "café on",
        );
    }
    let latin1 = b"workers = 1\nname = 'caf\xe9'";
    assert_prints(
        &with_file("f.toml", latin1, "run f.toml"),
        2,
        "line 2 is not UTF-8",
    );
}

fn plan(system: &str, options: &str) -> Output {
    let line = format!("run healthy --system own.toml --plan {options}");
    with_file("own.toml", system, line.trim())
}

#[test]
fn a_setting_of_a_system_file_takes_effect_or_is_refused() {
    let alone = plan("like = 'etcd'\nnodes = 1", "");
    assert!(stdout(&alone).contains("node:0") && !stdout(&alone).contains("node:1"));
    for (system, options, exit_code, wanted) in [
        (
            "'etcd'\nnodes = 1",
            "--param nodes=3",
            2,
            "fixes the number",
        ),
        ("'consul'\nnodes = 1", "", 2, "cannot run with 1"),
        ("'etcd'\nport = 9", "", 2, "port 9"),
        ("'etcd'", "--image etcd:3", 2, "--on docker"),
        ("'etcd'\ndebian = 'sid'", "", 2, "without `packages`"),
        ("'etcd'\nhooks.kill = ['x']", "", 2, "without `endpoints`"),
        (
            "'etcd'\ncontainers = ['a']\nargs = ['x']",
            "",
            2,
            "`args` has no",
        ),
        (
            "'etcd'\ncontainers = ['a']",
            "--param heartbeat_ms=5",
            2,
            "no effect",
        ),
        ("'etcd'\nworker = 'w {ip}'", "", 2, "cannot use `{ip}`"),
        (
            "'etcd'\nworker = 'A={addr} w {x}'\nparams.x = 'a b'",
            "",
            0,
            "{addr}' w 'a b'",
        ),
        (
            "'etcd'\nprogram = 'e-{release}'\nparams.release = 'a'",
            "--param release=b",
            0,
            "e-b ",
        ),
        (
            "'zookeeper'",
            "--param jars=/zk:/a.jar",
            0,
            "/zk/lib/*:/zk/conf:/a.jar",
        ),
    ] {
        assert_prints(
            &plan(&format!("like = {system}"), options),
            exit_code,
            wanted,
        );
    }
}

#[test]
fn a_failed_hook_is_named_and_its_output_is_shortened() {
    let system = "like = 'raftlock'\nhooks.setup = { run = ['seq', '99999'], says = 'done' }";
    let out = with_file("own.toml", system, "run healthy --system own.toml");
    assert_prints(&out, 3, "`setup`");
    assert!(told(&out).len() < 3000);
}

#[test]
fn a_plan_hides_what_may_be_a_secret_but_not_the_arguments_of_a_jvm() {
    let shown = "-XX:+UseSerialGC -cp lib/lock-3.8.jar Lock3Member com.shop.StartServer";
    let args = Vec::from_iter(shown.split(' ').chain(["OpenSesame7"]));
    assert_prints(
        &plan(&format!("like = 'redis'\nargs = {args:?}"), ""),
        0,
        &format!("{shown} '***'"),
    );
}

#[test]
fn an_error_repeats_neither_a_password_nor_a_long_input() {
    let list = ["A.acquire+A.release"; 500].join("+");
    let systems = ["redis"; 500].join(",");
    for (line, wanted) in [
        (
            &*format!("test --system redis --case {list}"),
            "longer than 100",
        ),
        (&format!("run healthy --seed {list}"), "invalid value"),
        (&format!("review --systems {systems}"), "at most 50"),
        ("review --systems redis --rate 0", "--rate must"),
        ("review --systems redis://:sesame@db", ":***@db"),
        ("init --system redis://:sesame@db", ":***@db"),
    ] {
        let out = with_file("unused", "", line);
        assert_prints(&out, 2, wanted);
        assert!(stderr(&out).len() < 2000 && !stderr(&out).contains("sesame"));
    }
}

#[test]
fn independent_keys_are_suggested_and_not_reported_as_a_violation() {
    let check = |asked: &str, options: &str| {
        let operations = [
            ("write", "[1 1]", "[1 1]"),
            ("write", "[2 2]", "[2 2]"),
            ("read", asked, "[1 1]"),
        ];
        let lines = operations.map(|(f, sent, result)| {
            let event =
                |kind, value| format!("{{:type :{kind} :f :{f} :value {value} :process 0}}\n");
            event("invoke", sent) + &event("ok", result)
        });
        with_file("h.edn", lines.concat(), &format!("check h.edn{options}"))
    };
    assert_prints(&check("[1 nil]", ""), 2, "register --independent");
    assert_prints(
        &check("[1 nil]", " --model register"),
        2,
        "add --independent",
    );
    assert_eq!(
        code(&check("[1 nil]", " --model register --independent")),
        0
    );
    // This register holds pairs, and its read is stale.
    assert_prints(&check("nil", " --model register"), 1, "violated");
}

#[test]
fn only_its_system_file_states_the_timer_of_a_running_sentinel() {
    let system = "like = 'sentinel'\ncontainers = ['a', 'b', 'c']\n\
        params = { sentinels = 1, down_after_ms = 30000 }";

    let stated = plan(system, "");
    let changed = plan(system, "--param down_after_ms=500");

    assert_eq!(code(&stated), 0, "{}", told(&stated));
    assert_eq!(code(&changed), 2, "{}", told(&changed));
    assert!(stderr(&changed).contains("`down_after_ms` has no effect"));
}
