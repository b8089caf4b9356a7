//! Tests the GitHub action and the GitLab job that users add to their CI, by running their shell
//! steps locally.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Output;

use tempfile::TempDir;

use super::runner::{scripts, step, tarball, tool};
use crate::common::patient::SHORT;
use crate::common::*;

/// A workspace with a gate, and with the action in `fencepost/`.
fn workspace() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("short.toml"), SHORT).unwrap();
    let gate = "[[runs]]\nscenarios = ['short.toml']\n";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();
    fs::create_dir_all(dir.path().join("fencepost/bin")).unwrap();
    symlink(repo(".ci"), dir.path().join("fencepost/.ci")).unwrap();
    // A test that reaches one of these by mistake must not build or install anything.
    for name in ["cargo", "rustup", "apt-get", "sudo"] {
        tool(dir.path(), name, "exit 99");
    }
    dir
}

/// Runs the action's shell steps. An input reaches them as the step's `env` maps it.
fn action(dir: &Path, inputs: &[(&str, &str)]) -> Output {
    let yaml = read(&repo("."), "action.yml");
    let value = |name: &str| {
        let declared = yaml.split(&format!("\n  {name}:\n")).nth(1).unwrap();
        let default = declared
            .lines()
            .find_map(|l| l.strip_prefix("    default: "));
        let given = inputs.iter().find(|(input, _)| *input == name);
        given.map_or(default.unwrap().trim_matches('"'), |(_, value)| value)
    };
    let variables = yaml.lines().filter_map(|line| {
        let (variable, input) = line.trim().split_once(": ${{ inputs.")?;
        Some((variable, value(input.strip_suffix(" }}")?)))
    });
    let mut scripts = scripts(&yaml);
    if !value("binary").is_empty() {
        // A runner then skips the steps that build Fencepost.
        scripts.retain(|script| script.contains("--format github"));
    }
    let mut step = step(dir, &format!("({})", scripts.join("\n)\n(")));
    step.env("GITHUB_ACTION_PATH", dir.join("./fencepost"));
    step.envs(variables).output().unwrap()
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap()
}

#[track_caller]
fn assert_passed(dir: &Path, out: &Output) {
    assert_eq!(code(out), 0, "{}", told(out));
    assert!(read(dir, "summary").starts_with("# ✅ gate: 1 of 1 runs"));
}

#[test]
fn the_action_uses_its_cached_build_under_a_path_without_dots() {
    let dir = workspace();
    let cached = dir
        .path()
        .canonicalize()
        .unwrap()
        .join("fencepost/bin/fencepost");
    symlink(PROGRAM, &cached).unwrap();
    let inputs = [("gate", "gate.toml"), ("options", "--shard 1/1 --jobs 1")];
    assert_passed(dir.path(), &action(dir.path(), &inputs));
    let output = read(dir.path(), "output");
    assert!(output.starts_with("sum="), "{output}");
    assert!(
        output.ends_with(&format!("\npath={}\n", cached.display())),
        "{output}"
    );
}

#[test]
fn the_action_caches_its_build_by_glibc_version_before_the_gate() {
    let dir = workspace();
    let dir = dir.path();
    fs::write(dir.join("fencepost/Cargo.toml"), "rust-version = \"1.0\"\n").unwrap();
    let cargo = "[ \"$1\" != --version ] || exec echo cargo 1.0\n\
                 mkdir -p built/release && echo program > built/release/fencepost";
    tool(dir, "cargo", cargo);
    tool(dir, "getconf", "echo glibc 2.39");
    let yaml = read(&repo("."), "action.yml");
    let (before_saving, _) = yaml.split_once("actions/cache/save").unwrap();
    let script = format!("({})", scripts(before_saving).join("\n)\n("));
    let out = step(dir, &script)
        .env("GITHUB_ACTION_PATH", dir.join("fencepost"))
        .env("CARGO_TARGET_DIR", "built")
        .output()
        .unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert_eq!(read(dir, "fencepost/bin/fencepost"), "program\n");
    assert!(!before_saving.contains("name: Run the gate"));
    assert!(read(dir, "output").contains("\nlibc=glibc-2.39\n"));
    assert!(before_saving.contains("-${{ steps.source.outputs.libc }}-"));
}

#[test]
fn the_action_takes_an_executable() {
    let dir = workspace();
    assert_passed(dir.path(), &action(dir.path(), &[("binary", PROGRAM)]));
}

#[test]
#[ignore = "needs curl"]
fn the_action_downloads_a_tarball() {
    require(&["curl"]);
    let dir = workspace();
    tarball(dir.path(), PROGRAM);
    let body = fs::read(dir.path().join("fencepost.tar.gz")).unwrap();
    let sum = ring::digest::digest(&ring::digest::SHA256, &body);
    let sum: Vec<String> = sum.as_ref().iter().map(|b| format!("{b:02x}")).collect();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/latest?arch=x", server.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut client, _) = server.accept().unwrap();
        BufReader::new(&client)
            .lines()
            .find(|line| line.as_ref().unwrap().is_empty());
        write!(
            client,
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n",
            body.len()
        )
        .unwrap();
        client.write_all(&body).unwrap();
    });
    let out = action(dir.path(), &[("binary", &url), ("sha256", &sum.concat())]);
    assert_passed(dir.path(), &out);
}

#[test]
fn the_action_rejects_bad_inputs() {
    let dir = workspace();
    tarball(dir.path(), PROGRAM);
    let good = ("binary", "fencepost.tar.gz");
    for (inputs, wanted) in [
        (&[("binary", "absent")][..], "there is no file absent"),
        (&[("binary", "gate.toml")], "neither a Linux executable nor"),
        (&[good, ("sha256", "00")], "has the checksum"),
        (&[good, ("sudo", "yes")], "must be true or false"),
        (&[good, ("gate", "absent.toml")], "cannot read absent.toml"),
    ] {
        let out = action(dir.path(), inputs);
        assert_eq!(code(&out), 2, "{}", told(&out));
        assert!(stderr(&out).contains(wanted), "{}", told(&out));
    }
}

/// The mock `sudo` logs its command and, like sudo-rs, resets the environment.
#[test]
fn the_action_installs_the_service_and_runs_the_gate_through_sudo() {
    let dir = workspace();
    let dir = dir.path();
    tarball(dir, PROGRAM);
    tool(dir, "id", "echo 1001");
    tool(dir, "chown", "true");
    let sudo = "echo \"$*\" >> sudo.log; shift 2; exec env -i PATH=/usr/bin:/bin \"$@\"";
    tool(dir, "sudo", sudo);
    tool(dir, "apt-get", "echo \"$*\" >> apt.log");
    tool(dir, "my-worker", &format!("exec '{PROGRAM}' worker"));
    let system = "client = 'redis'\nprogram = 'absent-server'\npackages = ['absent-package']\n\
                  port = 1\n[ready]\nlog = 'up'\n[promises]\nlease = true\n";
    fs::write(dir.join("absent.toml"), system).unwrap();
    let binary = ("binary", "fencepost.tar.gz");

    action(
        dir,
        &[
            binary,
            ("system", "absent.toml"),
            ("install", "false"),
            ("out", "a"),
        ],
    );
    assert!(!dir.join("apt.log").exists());
    action(dir, &[binary, ("system", "absent.toml"), ("out", "b")]);
    assert!(read(dir, "apt.log").ends_with(" -- absent-package\n"));
    assert!(!read(dir, "sudo.log").contains("fencepost ci"));

    fs::remove_file(dir.join("summary")).unwrap();
    let out = action(dir, &[binary, ("sudo", "true"), ("worker", "my-worker")]);
    assert_passed(dir, &out);
    let log = read(dir, "sudo.log");
    assert!(log.contains("fencepost ci --worker=my-worker"), "{log}");
    assert!(log.ends_with(" chown -R -- 1001:1001 runs/ci\n"), "{log}");
}

#[test]
fn only_local_servers_that_are_absent_need_packages() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['test', 'healthy']\nsystems = ['raftlock', 'valkey']\n\
                [[runs]]\nscenarios = ['test']\nsystems = ['none']\nworkers = ['true']\n\
                [[runs]]\nscenarios = ['healthy']\nsystems = ['nats']\non = 'docker'\n";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let mut ci = command(dir.path(), "ci --missing-packages");
    let out = ci.env("PATH", dir.path().join("bin")).output().unwrap();
    assert_eq!(stdout(&out), "valkey-server\n", "{}", told(&out));
    tool(dir.path(), "valkey-server", "true");
    let out = ci.output().unwrap();
    assert_eq!((code(&out), stdout(&out)), (0, String::new()));
    assert!(!dir.path().join("runs").exists());
}

#[test]
fn the_gitlab_job_runs_a_gate() {
    let dir = workspace();
    symlink(PROGRAM, dir.path().join("bin/fencepost")).unwrap();
    let job = read(&repo(".ci"), "gitlab.yml");
    let script = job.lines().find_map(|l| l.strip_prefix("    - '")).unwrap();
    let mut step = step(dir.path(), script.trim_end_matches('\''));
    step.envs([("FENCEPOST_DIR", "fencepost"), ("GATE", "gate.toml")]);
    let out = step.env("FENCEPOST_INSTALL", "true").output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
}
