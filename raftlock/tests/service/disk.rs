//! Tests that a replica with a full disk stops or refuses to start, and reports why. The disk is a
//! small tmpfs in a private mount namespace.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

fn require_namespaces() {
    let probe = Command::new("unshare")
        .args(["-rm", "mount", "-t", "tmpfs", "none", "/mnt"])
        .stderr(Stdio::null())
        .status();
    let able = probe.is_ok_and(|status| status.success());
    assert!(able, "this test needs user and mount namespaces");
}

/// Runs `script` with `$D`, a data directory on a tmpfs of that size; `$G`, a directory outside;
/// and `$R`, the program.
fn on_a_small_disk(size: &str, outside: &Path, script: &str) -> Child {
    let data = outside.join("data");
    std::fs::create_dir(&data).unwrap();
    Command::new("unshare")
        .args(["-rm", "sh", "-c"])
        // With `&&`, a script's background job would include the mount, and race with the replica.
        .arg(format!(
            "mount -t tmpfs -o size={size} none \"$D\" || exit; {script}"
        ))
        .env("D", &data)
        .env("G", outside)
        .env("R", env!("CARGO_BIN_EXE_raftlock"))
        .env("RUST_LOG", "error")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Waits for a process to fail, and returns its stderr.
fn failure_of(mut child: Child) -> String {
    let until = Instant::now() + Duration::from_secs(20);
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break status;
        }
        if Instant::now() > until {
            child.kill().unwrap();
            panic!("it goes on with a full disk");
        }
        std::thread::sleep(Duration::from_millis(20));
    };
    let mut said = String::new();
    child
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut said)
        .unwrap();
    assert!(
        !status.success(),
        "it ended as if nothing were wrong: {said}"
    );
    said
}

#[test]
#[ignore = "needs user and mount namespaces"]
fn no_room_for_the_log_and_it_does_not_start() {
    require_namespaces();
    let outside = tempfile::tempdir().unwrap();
    let child = on_a_small_disk(
        "4m",
        outside.path(),
        "exec \"$R\" serve --listen 127.0.0.1:0 --data \"$D\"",
    );
    let said = failure_of(child);
    assert!(said.contains("No space left"), "{said}");
}

#[test]
#[ignore = "needs user and mount namespaces"]
fn no_room_for_a_snapshot_and_it_stops() {
    require_namespaces();
    let outside = tempfile::tempdir().unwrap();
    // The filler is bounded and has none of the replica's pipes, so a failed start is seen at once.
    let script = "{ for i in $(seq 400); do test -e \"$G/go\" && ! test -e \"$D/spare\" && break; sleep 0.05; done; head -c 40m /dev/zero > \"$D/fill\"; touch \"$G/full\"; } >/dev/null 2>&1 & \
                  exec \"$R\" serve --listen 127.0.0.1:0 --data \"$D\"";
    let mut child = on_a_small_disk("24m", outside.path(), script);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let Some(Ok(line)) = lines.next() else {
        panic!("it did not start: {}", failure_of(child));
    };
    let addr = line.strip_prefix("listening on ").unwrap();
    std::fs::write(outside.path().join("go"), "").unwrap();
    let until = Instant::now() + Duration::from_secs(20);
    while !outside.path().join("full").exists() {
        assert!(Instant::now() < until, "the disk did not become full");
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut stream = TcpStream::connect(addr).unwrap();
    let request =
        format!("POST /v1/admin/snapshot HTTP/1.1\r\nhost: {addr}\r\ncontent-length: 0\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let said = failure_of(child);
    assert!(said.contains("No space left"), "{said}");
}
