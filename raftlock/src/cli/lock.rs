//! `raftlock lock NAME -- COMMAND`: runs a command while holding a lock.

use std::future::poll_fn;
use std::io::{ErrorKind, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};
use std::task::Poll;
use std::time::Duration;

use raftlock_client::{CallError, Client, ClientOptions, Guard, Mode};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{MissedTickBehavior, interval};

use super::{Endpoints, NODE_DOWN, family, nobody};

/// Run a command while holding a lock
///
/// If the lock is lost, the command and all of its child processes are killed.
#[derive(Debug, clap::Args)]
#[command(after_help = EXIT_CODES)]
pub struct LockArgs {
    /// The lock's name
    name: String,
    #[command(flatten)]
    at: Endpoints,
    /// The session's TTL, in ms
    #[arg(long, default_value_t = 15_000)]
    ttl_ms: u64,
    /// How long to wait for the lock, in ms (at most 300000); 0 tries once without waiting
    #[arg(long, default_value_t = 60_000)]
    wait_ms: u64,
    /// The command to run; it receives the fencing token in RAFTLOCK_FENCE and the lock's name in
    /// RAFTLOCK_NAME
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

const EXIT_CODES: &str = "\
SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 are forwarded to the command, and the lock is released when the command exits. \
If raftlock itself is paused (SIGSTOP), it cannot kill the command, and only the fencing token protects the resource.

The exit code is the command's, or 128 plus the signal that killed it, except:
  69   no node that could grant the lock was reachable
  75   another client held the lock for longer than --wait-ms
  76   the lock was lost, and the command was killed
  78   the name, token, namespace or certificate was rejected; do not retry
  126  the command could not be executed
  127  the command was not found";

/// The exit code if the lock was not acquired, but may be later.
const NOT_HELD: u8 = 75;
/// The exit code if the request itself was rejected.
const REFUSED: u8 = 78;
/// The exit code if the lock was lost and the command was killed.
const LOST: u8 = 76;
/// The shell's exit codes for a command that cannot be executed, and for one that is not found.
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

/// Runs the command under the lock. See [`EXIT_CODES`] for the result.
pub async fn run(args: LockArgs) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let options = ClientOptions {
        ttl: Duration::from_millis(args.ttl_ms),
        label: format!("raftlock lock, pid {}", std::process::id()),
        security: args.at.secure.security(),
        ..ClientOptions::default()
    };
    let client = Client::new(&args.at.endpoints, options)?;
    let wait = Duration::from_millis(args.wait_ms);
    let guard = tokio::select! {
        asked = client.lock(&args.name, Mode::Exclusive, wait) => asked,
        signal = signals.next() => {
            client.close().await;
            return Ok(ExitCode::from(128 + signal as u8));
        }
    };
    let guard = match guard {
        Ok(guard) => guard,
        Err(error) => {
            eprintln!("raftlock: cannot acquire lock {}: {error}", args.name);
            client.close().await;
            return Ok(ExitCode::from(code_of_refusal(&error)));
        }
    };
    family::adopt_orphans();
    let code = match start(&args, guard.fence()) {
        Ok(child) => match watch(child, &guard, &mut signals).await? {
            Some(status) => code_of(status),
            None => {
                let how = match guard.is_broken() {
                    true => "was broken by an administrator",
                    false => "was lost",
                };
                eprintln!(
                    "raftlock: the lock on {} {how}; killed the command",
                    args.name
                );
                return Ok(ExitCode::from(LOST));
            }
        },
        Err(error) => {
            eprintln!("raftlock: cannot run {}: {error}", args.command[0]);
            match error.kind() {
                ErrorKind::NotFound => NOT_FOUND,
                _ => CANNOT_RUN,
            }
        }
    };
    let _ = guard.release().await;
    client.close().await;
    Ok(ExitCode::from(code))
}

fn code_of_refusal(error: &CallError) -> u8 {
    match error.code.as_str() {
        "bad_request" | "unauthenticated" | "forbidden" | "no_namespace" | "not_found"
        | "too_large" | "tls" => REFUSED,
        _ if nobody(error) => NODE_DOWN,
        _ => NOT_HELD,
    }
}

fn start(args: &LockArgs, fence: u64) -> std::io::Result<Child> {
    let mut command = Command::new(&args.command[0]);
    command
        .args(&args.command[1..])
        .env("RAFTLOCK_FENCE", fence.to_string())
        .env("RAFTLOCK_NAME", &args.name)
        .kill_on_drop(true);
    let parent = std::process::id();
    // SAFETY: between fork and exec, this makes two system calls and touches no memory that another
    // thread could have locked.
    unsafe { command.pre_exec(move || family::die_with(parent)) };
    command.spawn()
}

/// Waits for the command to exit. If the lock is lost first, kills all its processes and returns
/// `None`.
async fn watch(
    mut child: Child,
    guard: &Guard,
    signals: &mut Signals,
) -> std::io::Result<Option<ExitStatus>> {
    let pid = child.id().unwrap_or_default();
    // A terminal sends its signals to the command as well.
    let at_terminal = std::io::stdin().is_terminal();
    let mut bury = interval(Duration::from_secs(1));
    bury.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            status = child.wait() => return status.map(Some),
            () = guard.lost() => {
                // At the local deadline another client may get the lock at once, so there is no
                // time for SIGTERM.
                family::kill_all();
                let _ = child.wait().await;
                return Ok(None);
            }
            signal = signals.next() => {
                if !(at_terminal && matches!(signal, libc::SIGINT | libc::SIGQUIT)) && pid != 0 {
                    family::signal(pid, signal);
                }
            }
            _ = bury.tick() => family::bury_orphans(pid),
        }
    }
}

fn code_of(status: ExitStatus) -> u8 {
    let signalled = || status.signal().map(|signal| 128 + signal);
    status.code().or_else(signalled).unwrap_or(1) as u8
}

/// The signals that would otherwise end this program and leave the lock held until its TTL expires.
struct Signals([(i32, Signal); 6]);

impl Signals {
    fn listen() -> std::io::Result<Self> {
        let one = |kind: SignalKind| Ok::<_, std::io::Error>((kind.as_raw_value(), signal(kind)?));
        Ok(Signals([
            one(SignalKind::terminate())?,
            one(SignalKind::interrupt())?,
            one(SignalKind::hangup())?,
            one(SignalKind::quit())?,
            one(SignalKind::user_defined1())?,
            one(SignalKind::user_defined2())?,
        ]))
    }

    async fn next(&mut self) -> i32 {
        poll_fn(|context| {
            for (number, signal) in &mut self.0 {
                if signal.poll_recv(context).is_ready() {
                    return Poll::Ready(*number);
                }
            }
            Poll::Pending
        })
        .await
    }
}
