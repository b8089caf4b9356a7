//! The worker that tests a command-line lock tool, which holds a lock while it runs another
//! program, as `flock FILE PROGRAM` does.
//!
//! The user writes the placeholder `{hold}` for that program, and the worker replaces it by the
//! path of `fencepost`. Once the tool has the lock, it therefore starts a new `fencepost` process.
//! The new process connects to the worker, and runs until the worker closes the connection. The
//! lock counts as held while that connection is open.

use std::io::{self, ErrorKind, Read};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use fencepost_reports::words::clip;
use fencepost_systems::system::fill;
use fencepost_worker::{Acquire, Held, Lock, NoEffect, Result, Setup, Value, json};
use nix::poll::{PollFd, PollFlags, ppoll};
use parking_lot::Mutex;

use super::launch;

/// The environment variable with the name of the worker's socket. If it is set and there are no
/// arguments, `fencepost` acts as `{hold}`.
const SOCKET: &str = "FENCEPOST_HOLD";
/// The parameter that declares whether the lock command renews its lease.
pub const RENEWS: &str = "command_renews";
/// The shortest interval between two checks of whether a waiting lock command has exited.
const SHORTEST_POLL: Duration = Duration::from_millis(4);
const LONGEST_POLL: Duration = Duration::from_millis(100);
/// How long to wait before the lock command is run again, if it did not get the lock.
const RETRY: Duration = Duration::from_millis(100);
/// The most characters of a command's output that fit into an error. The controller masks the
/// error, and then shortens it further.
const LONGEST_ERROR: usize = 4096;

/// Acts as the program `{hold}`, which a lock command runs while it holds the lock. It waits until
/// the worker closes its socket. Returns `None` if this process was not started as `{hold}`.
pub fn hold() -> Option<io::Result<()>> {
    let name = std::env::var(SOCKET)
        .ok()
        .filter(|_| std::env::args_os().len() == 1)?;
    let stream = SocketAddr::from_abstract_name(name).and_then(|to| UnixStream::connect_addr(&to));
    Some(stream.and_then(|mut stream| stream.read_to_end(&mut Vec::new()).map(drop)))
}

pub fn serve(dir: PathBuf, words: &[String]) -> ! {
    fencepost_worker::run(|setup| {
        std::fs::create_dir_all(&dir)?;
        if let Some(caller) = fencepost_systems::host::caller::Caller::current() {
            caller.give(&dir)?;
        }
        Ok(CommandLock {
            setup,
            dir: dir.canonicalize()?,
            words: words.to_vec(),
        })
    })
}

struct CommandLock {
    setup: Setup,
    dir: PathBuf,
    words: Vec<String>,
}

struct Running {
    command: Mutex<Child>,
    hold: UnixStream,
}

impl CommandLock {
    fn start(
        &self,
        key: &str,
        ttl: Duration,
        socket: &str,
        stderr: std::fs::File,
    ) -> io::Result<Child> {
        let own = std::env::current_exe()?;
        let value = |name: &str| match name {
            "lock" => Some(key.into()),
            "hold" => Some(own.display().to_string()),
            "dir" => Some(self.dir.display().to_string()),
            "ttl" => Some(ttl.as_secs().to_string()),
            "ttl_ms" => Some(ttl.as_millis().to_string()),
            _ => launch::server(name, &self.setup.endpoints),
        };
        let mut words = self.words.iter().map(|word| fill(word, &value));
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).env(SOCKET, socket);
        command.stdin(Stdio::null()).stderr(stderr).spawn()
    }

    /// Runs the command once. This blocks until the command gets the lock or exits, because a
    /// silent command may still be waiting.
    fn run_once(&self, ask: &Acquire) -> Result<Option<Held<Running>>> {
        let ttl = match launch::uses(&self.words, "ttl") {
            true => Duration::from_secs(ask.ttl.as_millis().div_ceil(1000) as u64),
            false if self.setup.endpoints.is_empty() && !launch::takes_lease(&self.words) => {
                Duration::ZERO
            }
            false => ask.ttl,
        };
        let socket = format!("fencepost-{:x}", rand::random::<u64>());
        let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&socket)?)?;
        listener.set_nonblocking(true)?;
        let mut errors = tempfile::tempfile()?;
        let started = self.start(&ask.key, ttl, &socket, errors.try_clone()?);
        let mut command =
            started.map_err(|e| NoEffect(format!("cannot start the command: {e}")))?;
        let since = Instant::now();
        let status = loop {
            if let Ok((hold, _)) = listener.accept() {
                hold.set_nonblocking(true)?;
                let mut held = ask.held(Running {
                    command: command.into(),
                    hold,
                });
                held.ttl = ttl;
                return Ok(Some(held));
            }
            match command.try_wait()? {
                Some(status) => break status,
                None => await_hold(&listener, since.elapsed()),
            }
        };
        let mut printed = Vec::new();
        io::Seek::rewind(&mut errors)?;
        errors.read_to_end(&mut printed)?;
        let printed = String::from_utf8_lossy(&printed);
        let _ = io::Write::write_all(&mut io::stderr(), printed.as_bytes());
        // A command that refuses without waiting, such as `flock -n`, prints nothing.
        let lines: Vec<&str> = printed.trim().lines().collect();
        if lines.is_empty() && status.code().is_some() {
            return Ok(None);
        }
        // The last line is often only a pointer to `--help`.
        let last = &lines[lines.len().saturating_sub(3)..];
        Err(format!("{status}: {}", clip(&last.join(" "), LONGEST_ERROR)).into())
    }
}

/// Returns as soon as `{hold}` connects, or else when it is time to check the command again. A test
/// has many commands that wait for a whole lease, so the checks become rarer as the wait goes on.
fn await_hold(listener: &UnixListener, waited: Duration) {
    let timeout = (waited / 8).clamp(SHORTEST_POLL, LONGEST_POLL);
    let mut fds = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
    // An interrupted wait only causes an early check.
    let _ = ppoll(&mut fds, Some(timeout.into()), None);
}

impl Lock for CommandLock {
    type Guard = Running;

    fn promises(&self) -> Value {
        let renews = self.setup.params.get(RENEWS) != Some(&Value::Bool(false));
        let mut promises = json!({"self_renewing": renews, "fence": false, "fifo": false});
        if launch::takes_lease(&self.words) {
            promises["lease"] = true.into();
        }
        promises
    }

    /// Acquires the lock. A command takes no wait time, so it is rerun until the wait is over.
    fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Running>>> {
        let end = Instant::now() + ask.wait;
        loop {
            let held = self.run_once(ask)?;
            let left = end.saturating_duration_since(Instant::now());
            if held.is_some() || left.is_zero() {
                return Ok(held);
            }
            std::thread::sleep(left.min(RETRY));
            ask.stamp();
        }
    }

    fn release(&self, held: &Held<Running>) -> Result<Option<bool>> {
        // After a loss, the socket is closed already.
        let _ = held.guard.hold.shutdown(Shutdown::Both);
        match held.guard.command.lock().wait()? {
            status if status.success() => Ok(None),
            status => Err(format!("the command failed ({status})").into()),
        }
    }

    fn is_held(&self, held: &Held<Running>) -> Result<bool> {
        let read = (&held.guard.hold).read(&mut [0]);
        Ok(read.is_err_and(|e| e.kind() == ErrorKind::WouldBlock))
    }
}
