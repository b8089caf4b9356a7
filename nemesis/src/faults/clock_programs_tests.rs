#![allow(clippy::unwrap_used)]
//! Tests the `clock` fault on real programs, such as Redis, ZooKeeper and programs in Go and Java.
//! Each must keep running, and those that can report their time must report the skewed one.
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use fencepost_history::body::FaultStatus;
use fencepost_testkit::needs::require;

use super::tests::{N, install, require_clock_faults};
use super::*;
use crate::testing::{Started, TestEnv, block_on};
use crate::vdso::image::Image;

/// Returns how many seconds the program's reported time is ahead of ours.
type Ahead<'a> = &'a dyn Fn() -> i64;

/// Jumps the clock by an hour or two and back, several times, under load. The program must survive
/// and report the skewed time, and no other process may be affected.
fn rides_it_out(s: &Started, clock: &str, tells: Option<Ahead>) {
    let p = s.proc(N);
    let env = TestEnv::of([p.clone()]);
    let neighbour = Started::shell("sleep 600");
    let code = Image::of(p.root).unwrap();
    block_on(async {
        for jump in [3600, -3600, 7200] {
            let mut done = install(&env, &p, json!({"jump_s": jump, "clock": clock})).await;
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{:?}",
                done.receipt
            );
            std::thread::sleep(Duration::from_millis(100));
            if let Some(ahead) = tells {
                assert!((jump - 2..=jump + 2).contains(&ahead()), "{}", ahead());
            }
            true_before(neighbour.pid()).unwrap();
            let healed = done.handle.as_mut().unwrap().heal(&env).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");
            assert_eq!(Image::of(p.root).unwrap(), code, "byte for byte");
            if let Some(ahead) = tells {
                std::thread::sleep(Duration::from_millis(100));
                assert!((-2..=2).contains(&ahead()), "{}", ahead());
            }
        }
    });
    assert!(p.alive());
}

fn now_s() -> i64 {
    bend::wall_now() / 1_000_000_000
}

#[test]
#[ignore = "needs ptrace and redis-server"]
fn redis_rides_it_out_and_tells_the_bent_time() {
    require_clock_faults();
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("redis.sock");
    let unix = socket.to_str().unwrap();
    let args = ["--port", "0", "--save", "", "--unixsocket", unix];
    let mut command = Command::new("redis-server");
    let s = Started::new(command.args(args).current_dir(dir.path()));
    let deadline = Instant::now() + Duration::from_secs(30);
    while std::os::unix::net::UnixStream::connect(&socket).is_err() {
        assert!(Instant::now() < deadline, "redis does not listen");
        std::thread::sleep(Duration::from_millis(10));
    }
    rides_it_out(&s, "both", Some(&|| redis_time(&socket) - now_s()));
}

fn redis_time(socket: &Path) -> i64 {
    let mut conn = std::os::unix::net::UnixStream::connect(socket).unwrap();
    conn.write_all(b"TIME\r\n").unwrap();
    let mut buffer = [0; 128];
    let n = conn.read(&mut buffer).unwrap();
    let text = String::from_utf8_lossy(&buffer[..n]).into_owned();
    text.lines().nth(2).unwrap().trim().parse().unwrap()
}

#[test]
#[ignore = "needs ptrace and etcd"]
fn a_go_server_rides_it_out() {
    require_clock_faults();
    require(&["etcd"]);
    let dir = tempfile::tempdir().unwrap();
    let any = "http://127.0.0.1:0";
    let data = dir.path().to_str().unwrap();
    let mut command = Command::new("etcd");
    command.args(["--data-dir", data, "--listen-client-urls", any]);
    command.args(["--advertise-client-urls", any, "--listen-peer-urls", any]);
    let s = Started::new(&mut command);
    std::thread::sleep(Duration::from_millis(500));
    assert!(s.proc(N).alive(), "etcd does not start without fixed ports");
    rides_it_out(&s, "both", None);
}

/// Returns how far ahead a program is, given the file to which it keeps writing its time.
fn ahead_by(said: &Path) -> impl Fn() -> i64 {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !said.exists() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
    // The file is empty for a moment each time that it is written.
    move || loop {
        let text = std::fs::read_to_string(said).unwrap();
        if let Some(seconds) = text.strip_suffix('\n') {
            break seconds.parse::<i64>().unwrap() - now_s();
        }
    }
}

/// A static Go program calls the vDSO directly, without a C library.
#[test]
#[ignore = "needs ptrace and go"]
fn a_static_go_program_tells_the_bent_time() {
    require_clock_faults();
    require(&["go"]);
    let dir = tempfile::tempdir().unwrap();
    // The program does not time its sleep by its own clock, which the test may set back.
    let program = "package main\nimport (\"fmt\"; \"os\"; \"syscall\"; \"time\")\n\
        func main() { for { os.WriteFile(os.Args[1], []byte(fmt.Sprintln(time.Now().Unix())), 0o600)\n\
        syscall.Nanosleep(&syscall.Timespec{Nsec: 1e6}, nil) } }\n";
    std::fs::write(dir.path().join("tick.go"), program).unwrap();
    let mut build = Command::new("go");
    build.args(["build", "tick.go"]).env("CGO_ENABLED", "0");
    assert!(build.current_dir(dir.path()).status().unwrap().success());
    let said = dir.path().join("said");
    let s = Started::new(Command::new(dir.path().join("tick")).arg(&said));
    let tells = ahead_by(&said);
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", s.pid())).unwrap();
    assert!(!maps.contains(".so"), "{maps}");
    rides_it_out(&s, "both", Some(&tells));
}

#[test]
#[ignore = "needs ptrace, java and javac"]
fn a_java_program_tells_the_bent_time() {
    require_clock_faults();
    require(&["java", "javac"]);
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("Tick.java");
    // Skew only the wall clock. A JVM waits for absolute times on the monotonic clock, which would
    // then be an hour away.
    let program = "class Tick { public static void main(String[] a) throws Exception {\n\
        var file = java.nio.file.Path.of(a[0]);\n\
        while (true) { System.nanoTime(); long now = System.currentTimeMillis();\n\
        java.nio.file.Files.writeString(file, now / 1000 + \"\\n\"); Thread.sleep(1); } } }\n";
    std::fs::write(&source, program).unwrap();
    let built = Command::new("javac").arg(&source).status().unwrap();
    assert!(built.success());
    let said = dir.path().join("said");
    let mut command = Command::new("java");
    command.arg("-cp").arg(dir.path()).arg("Tick").arg(&said);
    let s = Started::new(&mut command);
    rides_it_out(&s, "wall", Some(&ahead_by(&said)));
}

#[test]
#[ignore = "needs ptrace, java and ZooKeeper"]
fn a_zookeeper_server_rides_it_out_and_answers() {
    let jar = Path::new("/usr/share/java/zookeeper.jar");
    require_clock_faults();
    require(&["java"]);
    assert!(jar.exists(), "this test needs {}", jar.display());
    let dir = tempfile::tempdir().unwrap();
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let conf = dir.path().join("zoo.cfg");
    let data = dir.path().display();
    let text = format!(
        "tickTime=200\ndataDir={data}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
    );
    std::fs::write(&conf, text).unwrap();
    let classpath = "/usr/share/java/zookeeper.jar:/usr/share/java/*:/etc/zookeeper/conf";
    let main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
    let mut command = Command::new("java");
    command
        .args(["-Xmx128m", "-cp", classpath, main])
        .arg(&conf);
    let s = Started::new(command.current_dir(dir.path()));
    let answers = || {
        let mut said = String::new();
        let asked = TcpStream::connect(("127.0.0.1", port)).and_then(|mut c| {
            c.set_read_timeout(Some(Duration::from_secs(5)))?;
            c.write_all(b"srvr")?;
            c.read_to_string(&mut said)
        });
        asked.is_ok() && said.contains("Zookeeper version")
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    while !answers() {
        assert!(Instant::now() < deadline, "zookeeper does not answer");
        std::thread::sleep(Duration::from_millis(100));
    }
    rides_it_out(&s, "wall", None);
    assert!(answers());
}
