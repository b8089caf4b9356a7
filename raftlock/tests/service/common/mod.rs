//! Helpers that several tests share.

pub mod load;
pub mod replicas;
mod scratch;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

pub use fencepost_testkit::servers::{PATIENCE, eventually, free_addr};
use raftlock_client::{AcquireOptions, ClientOptions, Grant, Stream};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
pub use scratch::scratch;

/// Acquire options that only wait.
pub fn wait(ms: u64) -> AcquireOptions {
    AcquireOptions {
        wait_ms: ms,
        ..AcquireOptions::default()
    }
}

/// Client options with which no request times out and no lease ends on a busy machine.
pub fn patient() -> ClientOptions {
    ClientOptions {
        ttl: std::time::Duration::from_secs(60),
        timeout: PATIENCE,
        ..ClientOptions::default()
    }
}

/// Opens a session for a lock.
pub async fn open(stream: &Stream, lock: &str, ttl_ms: u64) -> String {
    let opened = stream.create_session(ttl_ms, "test", lock).await;
    opened.result().unwrap().session
}

/// Opens a session and acquires the lock with it.
pub async fn hold(stream: &Stream, lock: &str, ttl_ms: u64) -> (String, Grant) {
    let session = open(stream, lock, ttl_ms).await;
    let grant = stream.acquire(lock, &session, &wait(0)).await;
    (session, grant.result().unwrap())
}

/// Peer addresses of replicas, by number.
pub fn peers(net: u8, count: u64) -> BTreeMap<u64, String> {
    let one = |id| (id, free_addr(net).to_string());
    (1..=count).map(one).collect()
}

/// Peer addresses in the format of `--peers`.
pub fn peers_argument(net: u8, count: u64) -> String {
    let peers = peers(net, count).into_iter();
    let one: Vec<String> = peers.map(|(id, addr)| format!("{id}={addr}")).collect();
    one.join(",")
}

/// Creates a CA named `stem` in `dir`, and a certificate for `host`. Returns (ca, cert, key).
pub fn certificates(dir: &Path, stem: &str, host: &str) -> (PathBuf, PathBuf, PathBuf) {
    let authority = Authority::new(dir, stem);
    let (cert, key) = authority.sign("cert", host, false);
    (authority.file("ca"), cert, key)
}

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    dir: PathBuf,
    stem: String,
}

impl Authority {
    /// Creates an authority, and writes its certificate to `dir` with the prefix `stem`.
    pub fn new(dir: &Path, stem: &str) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut ca = CertificateParams::new(Vec::new()).unwrap();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let cert = ca.self_signed(&key).unwrap();
        let authority = Authority {
            issuer: Issuer::new(ca, key),
            dir: dir.to_owned(),
            stem: stem.to_owned(),
        };
        std::fs::write(authority.file("ca"), cert.pem()).unwrap();
        authority
    }

    /// The path of one of its files.
    pub fn file(&self, kind: &str) -> PathBuf {
        self.dir.join(format!("{}-{kind}.pem", self.stem))
    }

    /// A certificate for a host, and its key.
    pub fn sign(&self, kind: &str, host: &str, expired: bool) -> (PathBuf, PathBuf) {
        let (cert_file, key_file) = match kind {
            "cert" => (self.file("cert"), self.file("key")),
            kind => (self.file(kind), self.file(&format!("{kind}-key"))),
        };
        let key = KeyPair::generate().unwrap();
        let mut leaf = CertificateParams::new(vec![host.to_owned()]).unwrap();
        if expired {
            leaf.not_before = rcgen::date_time_ymd(2020, 1, 1);
            leaf.not_after = rcgen::date_time_ymd(2021, 1, 1);
        }
        let cert = leaf.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(&cert_file, cert.pem()).unwrap();
        std::fs::write(&key_file, key.serialize_pem()).unwrap();
        (cert_file, key_file)
    }
}

/// A server in a child process, whose stderr is captured.
pub struct Server {
    child: Child,
    pub addr: SocketAddr,
    said: Arc<Mutex<String>>,
}

impl Server {
    /// Starts `raftlock serve` with these arguments and waits until it serves.
    pub fn start(args: &[&str]) -> Self {
        let program = env!("CARGO_BIN_EXE_raftlock");
        let mut command = Command::new(program);
        let short = "--min-ttl-ms=100";
        Self::run(
            command
                .args(["serve", short])
                .args(args)
                .env("RUST_LOG", "warn"),
        )
    }

    /// Like `start`, but with the default log level.
    pub fn start_logging(args: &[&str]) -> Self {
        let program = env!("CARGO_BIN_EXE_raftlock");
        let mut command = Command::new(program);
        Self::run(command.arg("serve").args(args).env_remove("RUST_LOG"))
    }

    /// Like `start`, but with a limit on open files.
    pub fn start_limited(files: u32, args: &[&str]) -> Self {
        let script = format!("ulimit -n {files}; exec \"$0\" serve --min-ttl-ms=100 \"$@\"");
        let program = env!("CARGO_BIN_EXE_raftlock");
        let mut command = Command::new("sh");
        command.args(["-c", &script, program]).args(args);
        Self::run(command.env("RUST_LOG", "warn"))
    }

    /// Starts a single node in `dir`, from a configuration file with this text.
    pub fn configured(dir: &Path, text: &str) -> Self {
        let file = dir.join("node.toml");
        let data = dir.join("data").display().to_string();
        std::fs::write(
            &file,
            format!("listen = \"127.0.0.1:0\"\ndata = {data:?}\n{text}"),
        )
        .unwrap();
        Self::start(&["--config", file.to_str().unwrap()])
    }

    /// Starts a server with this command, and waits until it serves.
    pub fn run(command: &mut Command) -> Self {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let said = Arc::new(Mutex::new(String::new()));
        let (mut stderr, keep) = (child.stderr.take().unwrap(), Arc::clone(&said));
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = stderr.read(&mut buffer) {
                let text = String::from_utf8_lossy(&buffer[..count]).into_owned();
                keep.lock().unwrap().push_str(&text);
            }
        });
        let mut line = String::new();
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        stdout.read_line(&mut line).unwrap();
        let addr = line.trim().strip_prefix("listening on ");
        let addr = addr.unwrap_or_else(|| panic!("{line}{}", said.lock().unwrap()));
        Server {
            addr: addr.parse().unwrap(),
            child,
            said,
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.addr)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits for the process to exit.
    pub fn ended(&mut self) {
        self.child.wait().unwrap();
    }

    pub fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        let done = Command::new("kill").args(["-s", name, &pid]).status();
        assert!(done.unwrap().success());
    }

    /// Its resident memory in KiB.
    pub fn resident(&self) -> u64 {
        let status = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(status).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.unwrap().trim().trim_end_matches(" kB");
        kib.parse().unwrap()
    }

    /// Its stderr so far.
    pub fn said(&self) -> String {
        self.said.lock().unwrap().clone()
    }

    /// Asserts that it is still running, and has not panicked.
    pub fn assert_sound(&mut self) {
        let ended = self.child.try_wait().unwrap();
        let said = self.said();
        assert!(ended.is_none(), "{ended:?}: {said}");
        assert!(!said.contains("panicked"), "{said}");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
