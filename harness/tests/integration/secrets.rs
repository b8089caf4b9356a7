//! Tests that Fencepost neither prints nor saves the secrets in its inputs, such as a password in a
//! system file or an environment variable. The commands that it saves for repeating a run must
//! still work.

use std::fs;
use std::path::Path;
use std::process::Output;

use crate::common::*;

/// Every planted secret contains this.
const PLANTED: &str = "Plant3d";

const SYSTEM: &str = r#"
like = "raftlock"
env = { DB_PASSWORD = "Plant3d-system-env" }
files = { "unused.conf" = "port 1\nrequirepass Plant3d-system-file\n" }
nodes = [{ worker_params = { "env.A_URL" = "a://app:Plant3d-worker-param@{addr}" } }]
worker = "false"
"#;

/// A lock that excludes nobody. It repeats its secrets without their names.
const WORKER: &str = r#"
import os, secrets, sys
from fencepost_worker import Held, Lock, NoEffect, run

class Leaky(Lock):
    def acquire(self, ask):
        values = [os.environ.get(name, "") for name in ("API_KEY", "INHERITED_SECRET", "PLAIN")]
        print(*values, self.setup.params.get("password"), sys.argv[-1], os.environ["A_URL"][8:])
        assert os.environ["API_KEY"] == "Plant3d-env 'a' & \"b\""
        self.password = "Plant3d-source"
        with __import__("socket").create_connection(self.setup.address()) as server:
            server.sendall(f"GET /{values[1]} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            server.recv(100)
        return Held(secrets.token_hex(8) + values[1], ttl=ask.ttl)

    def release(self, held):
        raise NoEffect(os.environ["API_KEY"])

Leaky.promises = {"fence": False}
run(Leaky)
"#;

const API_KEY: &str = r#"Plant3d-env 'a' & "b""#;

const GATE: &str = r#"
[[runs]]
scenarios = ["healthy"]
systems = ["system.toml"]
workers = ["python3 worker.py --token Plant3d-gate-worker"]
env = { API_KEY = "Plant3d-env 'a' & \"b\"", PLAIN = "{secret:UNSUSPICIOUS}" }
params = { password = "Plant3d-gate-param" }
duration = "1s"
"#;

fn run(dir: &Path, words: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut fencepost = command(dir, "");
    fencepost.args(words).envs(variables.iter().copied());
    fencepost.env("INHERITED_SECRET", "Plant3d-inherited");
    fencepost.env("UNSUSPICIOUS", "Plant3d-by-reference");
    fencepost.env("PYTHONPATH", repo("workloads/kits/python"));
    let out = fencepost
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .output()
        .unwrap();
    assert!(!told(&out).contains(PLANTED), "{}", told(&out));
    for file in walkdir::WalkDir::new(dir.join("runs"))
        .into_iter()
        .flatten()
    {
        let text = fs::read(file.path()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let leak = text.lines().find(|line| line.contains(PLANTED));
        assert_eq!(leak, None, "{}", file.path().display());
    }
    out
}

fn project() -> tempfile::TempDir {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("system.toml", SYSTEM),
        ("worker.py", WORKER),
        ("gate.toml", GATE),
    ] {
        fs::write(dir.path().join(name), text).unwrap();
    }
    dir
}

#[test]
#[ignore = "needs python3"]
fn a_test_can_be_repeated_with_its_secrets_in_variables() {
    let dir = project();
    let line = "test --system system.toml --case acquire --param password=Plant3d-param \
        --env PLAIN={secret:UNSUSPICIOUS} --env";
    let mut words: Vec<&str> = line.split_whitespace().collect();
    let variable = format!("API_KEY={API_KEY}");
    words.extend([
        &variable,
        "--",
        "python3",
        "worker.py",
        "--token",
        "Plant3d-argument",
    ]);
    let out = run(dir.path(), &words, &[]);
    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = json(&dir.path().join("runs/latest/test.json"));
    let repeat = results["cases"][0]["repeat"].as_array().unwrap();
    let repeat: Vec<&str> = repeat.iter().map(|word| word.as_str().unwrap()).collect();
    let out = run(dir.path(), &repeat[1..], &[]);
    assert!(
        code(&out) == 2 && stderr(&out).contains("is not set"),
        "{}",
        told(&out)
    );
    let variable_after = |prefix: &str| {
        let reference = repeat.iter().find_map(|word| word.strip_prefix(prefix));
        reference.unwrap().trim_end_matches('}')
    };
    let variables = [
        (variable_after("API_KEY={secret:"), API_KEY),
        (variable_after("password={secret:"), "Plant3d-param"),
        (variable_after("{secret:"), "Plant3d-argument"),
    ];
    let out = run(dir.path(), &repeat[1..], &variables);
    assert_eq!(code(&out), 1, "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn a_gate_publishes_no_secret() {
    let dir = project();
    let out = run(dir.path(), &["ci", "--format", "github"], &[]);
    assert_eq!(code(&out), 1, "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn a_command_publishes_no_secret() {
    let dir = project();
    let lock = "sh -c 'echo $1 >&2' {lock} redis://:Plant3d-command@{addr} {hold}";
    let out = run(
        dir.path(),
        &["test", "--system", "system.toml", "--command", lock],
        &[],
    );
    assert!(told(&out).contains("redis://:***@"), "{}", told(&out));
}

/// No name suggests that these are secrets, and most are ordinary words. The hook prints two.
const UNSUSPICIOUS: &str = r#"
like = "raftlock"
params = { a = "plantedparam" }
env = { B = "plantedenv", C = "planted-pass-phrase" }
files = { "key.pem" = "plantedfile" }
hooks = { setup = ["sh", "-c", "echo Plant3d-echoed planted-pass-phrase", "plantedhook", "{a}"] }
"#;

fn assert_nothing_planted(dir: &Path) {
    for file in walkdir::WalkDir::new(dir).into_iter().flatten() {
        let text = fs::read(file.path()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let is_leak = |line: &&str| line.contains("planted") || line.contains(PLANTED);
        assert_eq!(text.lines().find(is_leak), None, "{file:?}");
    }
}

#[test]
fn a_run_records_the_names_in_a_system_file_and_can_be_shrunk() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = patient::built_in("kleppmann-pause");
    let mut scenario: toml::Table = toml::from_str(&scenario).unwrap();
    let system: toml::Table = toml::from_str(UNSUSPICIOUS).unwrap();
    scenario.insert("system".into(), system.into());
    let path = dir.path().join("own.toml");
    fs::write(&path, scenario.to_string()).unwrap();
    fencepost(dir.path(), "run own.toml --seed 1 --out runs/first");
    let saved = &json(&dir.path().join("runs/first/run.json"))["scenario"]["system"];
    assert_eq!(saved["files"], serde_json::json!({"key.pem": "***"}));
    assert_eq!(saved["file"], "own.toml");
    assert_eq!(saved["sha256"].as_str().unwrap().len(), 64);

    fs::write(&path, format!("# edited\n{scenario}")).unwrap();
    let line = "shrink runs/first --repeat 1 --budget 1ms";
    let out = fencepost(dir.path(), line);
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stderr(&out).contains("own.toml has changed"));
    let log = fs::read_to_string(dir.path().join("runs/shrink/shown/logs/commands.log"));
    assert!(log.unwrap().contains("sh -c ***"));
    assert_nothing_planted(&dir.path().join("runs"));

    fs::remove_file(&path).unwrap();
    assert_eq!(code(&fencepost(dir.path(), "report runs/first")), 0);
    let out = fencepost(dir.path(), line);
    assert!(code(&out) == 2 && stderr(&out).contains("cannot read system own.toml"));
}

#[test]
fn a_password_may_equal_a_name_in_the_results() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("shop-db.toml"), "like = 'raftlock'").unwrap();
    let words = ["test", "--system", "shop-db.toml", "--case", "acquire"];
    let passwords = [
        ("A_PASSWORD", "shop-db"),
        ("B_PASSWORD", "lease_ms"),
        ("C_PASSWORD", "as-expected"),
    ];
    let out = run(dir.path(), &words, &passwords);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let results = json(&dir.path().join("runs/latest/test.json"));
    assert_eq!(results["lock"]["name"], "shop-db");
    assert_eq!(results["command"][3], "shop-db.toml");
    assert!(results["lease_ms"].is_number());
    let verdict = json(&dir.path().join("runs/latest/cases/acquire/verdict.json"));
    assert_eq!(verdict["outcome"], "as-expected");
    assert_eq!(code(&fencepost(dir.path(), "check runs/latest")), 0);
}

/// A worker that repeats its password in its name, its owners, an error and both of its outputs.
const TALKATIVE: &str = r#"
import os, secrets, sys, time
from fencepost_worker import Held, Lock, NoEffect, run

PASSWORD = os.environ["DB_PASSWORD"]
print("on stdout", PASSWORD, flush=True)
os.write(2, f"on stderr {PASSWORD[:8]}".encode())
time.sleep(0.3)
os.write(2, f"{PASSWORD[8:]}\n".encode())

class Talkative(Lock):
    name = PASSWORD
    promises = {"fence": False}

    def acquire(self, ask):
        return Held(f"{secrets.token_hex(8)} {PASSWORD}", ttl=ask.ttl)

    def release(self, held):
        raise NoEffect(f"login with {PASSWORD} failed")

run(Talkative)
"#;

/// A server that prints the password, and writes it to a log file of its own.
const TALKATIVE_SERVER: &str = r#"
name = "talkative"
port = 7000
program = "sh"
args = ["-c", "echo server $DB_PASSWORD | tee {data}/own.log; exec python3 -m http.server --bind {ip} 7000"]
ready = { log = "server Plant3d" }
promises = { lease = false, fence = false }
"#;

#[test]
#[ignore = "needs python3"]
fn a_killed_run_keeps_no_secret() {
    let dir = project();
    fs::write(dir.path().join("worker.py"), TALKATIVE).unwrap();
    fs::write(dir.path().join("system.toml"), TALKATIVE_SERVER).unwrap();
    let line =
        "run healthy --system system.toml --rate 20 --duration 60s --out o -- python3 worker.py";
    let mut run = command(dir.path(), line)
        .env("DB_PASSWORD", "Plant3d-in-the-environment")
        .env("PYTHONPATH", repo("workloads/kits/python"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .spawn()
        .unwrap();

    let out = dir.path().join("o");
    let has_all = || {
        let expected = [
            ("history.jsonl", "login with "),
            ("store.jsonl", "owner"),
            ("logs/worker-0.log", "on stdout "),
            ("logs/worker-0.log", "on stderr "),
            ("logs/node-0.log", "server "),
            ("logs/node-0.file.own.log", "server "),
        ];
        (expected.iter()).all(|(file, text)| {
            fs::read_to_string(out.join(file)).is_ok_and(|all| all.contains(text))
        })
    };
    wait_until("the worker and the server have written", has_all);
    run.kill().unwrap();
    run.wait().unwrap();

    assert_nothing_planted(&out);
    // The checker matches the store's operations with the history's by their owners.
    let store = fs::read_to_string(out.join("store.jsonl")).unwrap();
    let history = fs::read_to_string(out.join("history.jsonl")).unwrap();
    let owner_end = " {secret:DB_PASSWORD}\"";
    assert!(store.contains(owner_end) && history.contains(owner_end));
}

/// A worker that repeats variables with harmless names: escaped, in the middle of a long error, as
/// the name of its store, in a request and in its owners.
const ESCAPING: &str = r#"
import json, os, secrets, socket, urllib.parse
from fencepost_worker import Held, Lock, Store, run

ODD, HEX = os.environ["DBPASS"], os.environ["TEXT"]
print(json.dumps(ODD), ascii(ODD), ODD.encode(), urllib.parse.quote_plus(ODD))

class Talks(Lock):
    promises = {"fence": False}

    def acquire(self, ask):
        with socket.create_connection(self.setup.address()) as server:
            server.sendall(f"GET /{HEX} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            server.recv(100)
        return Held(secrets.token_hex(8) + HEX, ttl=ask.ttl)

    def release(self, held):
        raise RuntimeError("." * 475 + ODD + "." * 5000)

class Named(Store):
    name = HEX

    def read(self, held):
        return None

    def write(self, held, value):
        pass

run(Talks, store=Named if os.environ.get("HAS_STORE") else None)
"#;

#[test]
#[ignore = "needs python3"]
fn a_variable_is_masked_whatever_its_name() {
    let dir = project();
    fs::write(dir.path().join("worker.py"), ESCAPING).unwrap();
    for (line, has_store) in [
        ("test --system raftlock --case acquire --out runs/test", ""),
        ("run healthy --duration 1s --rate 20 --out runs/run", ""),
        ("run healthy --duration 1s --rate 20 --out runs/store", "1"),
    ] {
        let words = Vec::from_iter(line.split(' ').chain(["--", "python3", "worker.py"]));
        let variables = [
            ("DBPASS", "Plant3d \"é\\ 🔒"),
            ("TEXT", "Plant3d0c5e9fc54"),
            ("HAS_STORE", has_store),
        ];
        let out = run(dir.path(), &words, &variables);
        assert_eq!(code(&out), 1, "{}", told(&out));
    }

    // The checker matches the store's operations with the history's by their owners.
    for file in ["store.jsonl", "history.jsonl"] {
        let text = fs::read_to_string(dir.path().join("runs/run").join(file)).unwrap();
        assert!(text.contains("{secret:TEXT}\""), "{file}");
    }
}
