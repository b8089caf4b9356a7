//! Tests the container image that `Dockerfile` builds. A node with its data on a volume must stop
//! cleanly, and must issue higher fencing tokens after a restart.
//!
//! Needs a Docker engine with a Debian image.

use std::path::Path;
use std::process::{Command, Stdio};

/// Runs `docker` with these arguments. Returns its stdout, or its stderr if it fails.
fn docker(words: &str) -> Result<String, String> {
    let mut docker = Command::new("docker");
    let done = docker.args(words.split_whitespace()).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match done.status.success() {
        true => Ok(text(&done.stdout)),
        false => Err(text(&done.stderr)),
    }
}

/// Removes the image, container and volume of this name when it is dropped.
struct Made(String);

impl Drop for Made {
    fn drop(&mut self) {
        let name = &self.0;
        for gone in ["rm -f", "volume rm", "rmi"] {
            let _ = docker(&format!("{gone} {name}"));
        }
    }
}

/// Builds the image as the Dockerfile describes.
fn build(name: &str) {
    let bases = ["fencepost/debian:trixie", "debian:trixie-slim"];
    let here = |base: &&str| docker(&format!("image inspect {base}")).is_ok();
    let base = bases.into_iter().find(here).unwrap_or(bases[1]);
    let binary = Path::new(env!("CARGO_BIN_EXE_raftlock"));
    let mut tar = Command::new("tar")
        .args(["-c", "-C"])
        .arg(binary.parent().unwrap())
        .args(["raftlock", "-C", env!("CARGO_MANIFEST_DIR"), "Dockerfile"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let built = Command::new("docker")
        .args(["build", "-t", name, "--build-arg"])
        .args([&format!("BASE={base}"), "-"])
        .stdin(tar.stdout.take().unwrap())
        .output()
        .unwrap();
    assert!(
        tar.wait().unwrap().success() && built.status.success(),
        "{built:?}"
    );
}

#[test]
#[ignore = "needs Docker"]
fn tokens_rise_over_a_restart_of_the_container() {
    let name = format!("raftlock-test-{}", std::process::id());
    let made = Made(name.clone());
    build(&name);
    let serve = "serve --listen 127.0.0.1:7400 --data /var/lib/raftlock";
    docker(&format!(
        "run -d --name {name} -v {name}:/var/lib/raftlock {name} {serve}"
    ))
    .unwrap();
    let fence = || {
        let lock = format!("exec {name} raftlock lock jobs/a -- printenv RAFTLOCK_FENCE");
        // The client does not retry if the server is not listening yet.
        let tries = (0..100).find_map(|_| {
            let had = docker(&lock).ok();
            if had.is_none() {
                std::thread::sleep(std::time::Duration::from_millis(100));
            }
            had
        });
        let logs = docker(&format!("logs {name}"));
        let fence = tries.unwrap_or_else(|| panic!("no lock: {logs:?}"));
        fence.parse::<u64>().unwrap()
    };
    let first = fence();
    docker(&format!("stop -t 30 {name}")).unwrap();
    let ended = docker(&format!("inspect -f {{{{.State.ExitCode}}}} {name}"));
    assert_eq!(ended.as_deref(), Ok("0"), "it ends in order on SIGTERM");
    docker(&format!("start {name}")).unwrap();
    assert!(fence() > first);
    drop(made);
}
