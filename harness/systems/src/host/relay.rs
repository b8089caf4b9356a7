//! Lets a run reach the user's external servers from inside its private network namespace.
//!
//! The relay is a helper process that stays in the machine's own network. It forwards connections
//! to those servers, and runs the commands that must reach them. It exits with the controller.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::net::TcpListener;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::sys::socket::{
    AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, recvmsg,
    sendmsg, socketpair,
};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::ran::{OUTPUT, Ran, late};

/// A request to the relay. Each is sent with a file descriptor.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Task {
    /// Accepts connections on the listening socket sent with this task, and forwards them to `to`.
    Carry { to: String },
    /// Runs a command, and writes the resulting [`Ran`] to the descriptor.
    Run {
        command: Vec<String>,
        within: Duration,
    },
}

struct Relay {
    process: Child,
    tasks: OwnedFd,
}

static RELAY: OnceLock<Relay> = OnceLock::new();

/// Starts the relay. Call this from `main`, before this process enters its own namespace.
///
/// # Errors
/// If the `fencepost` binary cannot be started.
pub fn start() -> io::Result<()> {
    let (ours, its) = socketpair(
        AddressFamily::Unix,
        SockType::SeqPacket,
        None,
        SockFlag::SOCK_CLOEXEC,
    )?;
    let process = Command::new(std::env::current_exe()?)
        .arg("relay")
        .stdin(Stdio::from(its))
        .process_group(0)
        .spawn()?;
    // After a second call the first relay stays in use, which works just as well.
    let _ = RELAY.set(Relay {
        process,
        tasks: ours,
    });
    Ok(())
}

fn relay() -> io::Result<&'static Relay> {
    RELAY
        .get()
        .ok_or_else(|| io::Error::other("no relay was started"))
}

pub(super) fn pid() -> Option<i32> {
    RELAY.get().and_then(|r| i32::try_from(r.process.id()).ok())
}

fn ask(task: &Task, with: RawFd) -> io::Result<()> {
    let text = serde_json::to_vec(task)?;
    let rights = [with];
    let rights = [ControlMessage::ScmRights(&rights)];
    let data = [IoSlice::new(&text)];
    sendmsg::<()>(
        relay()?.tasks.as_raw_fd(),
        &data,
        &rights,
        MsgFlags::empty(),
        None,
    )?;
    Ok(())
}

/// Forwards the connections of `listener` to the server `to`, given as `host:port`.
///
/// # Errors
/// If no relay has been started.
pub fn carry(listener: TcpListener, to: &str) -> io::Result<()> {
    ask(&Task::Carry { to: to.into() }, listener.as_raw_fd())
}

/// Whether this process must go through the relay to reach the machine's network.
fn is_there() -> bool {
    RELAY.get().is_some()
}

/// Runs a command that needs to reach external servers, through the relay if there is one.
pub(crate) async fn reach(command: Vec<String>, within: Duration) -> io::Result<Ran> {
    if !is_there() {
        return Ok(ran(&command, within).await);
    }
    let asked = tokio::task::spawn_blocking(move || run(&command, within));
    asked.await.map_err(io::Error::other)?
}

/// Runs a command in the machine's network, through the relay.
pub(super) fn run(command: &[String], within: Duration) -> io::Result<Ran> {
    let (mut ours, its) = UnixStream::pair()?;
    let command = command.to_vec();
    ask(&Task::Run { command, within }, its.as_raw_fd())?;
    drop(its);
    let mut answer = Vec::new();
    ours.read_to_end(&mut answer)?;
    Ok(serde_json::from_slice(&answer)?)
}

/// The main function of `fencepost relay`. It serves requests until the controller exits.
///
/// # Errors
/// If it was not started by a run.
pub fn serve() -> io::Result<()> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    while let Some((task, fd)) = next(0)? {
        match task {
            Task::Carry { to } => {
                let listener = TcpListener::from(fd);
                listener.set_nonblocking(true)?;
                runtime.spawn(carry_all(listener, to));
            }
            Task::Run { command, within } => {
                runtime.spawn(async move {
                    let ran = ran(&command, within).await;
                    let text = serde_json::to_vec(&ran).unwrap_or_default();
                    // This fails only if the controller is no longer listening.
                    let _ = UnixStream::from(fd).write_all(&text);
                });
            }
        }
    }
    Ok(())
}

/// Receives the next task and its descriptor. Returns `None` once the controller has exited.
fn next(from: RawFd) -> io::Result<Option<(Task, OwnedFd)>> {
    let mut text = vec![0; 1 << 17];
    let mut space = nix::cmsg_space!([RawFd; 1]);
    let mut data = [IoSliceMut::new(&mut text)];
    let got = recvmsg::<()>(
        from,
        &mut data,
        Some(&mut space),
        MsgFlags::MSG_CMSG_CLOEXEC,
    )?;
    let size = got.bytes;
    let fd = got.cmsgs()?.find_map(|message| match message {
        ControlMessageOwned::ScmRights(fds) => fds.first().copied(),
        _ => None,
    });
    let Some(fd) = fd.filter(|_| size > 0) else {
        return Ok(None);
    };
    // SAFETY: the kernel has just made this descriptor for us.
    let fd = unsafe { OwnedFd::from_raw_fd(fd) };
    Ok(Some((serde_json::from_slice(&text[..size])?, fd)))
}

async fn carry_all(listener: TcpListener, to: String) {
    let Ok(listener) = tokio::net::TcpListener::from_std(listener) else {
        return;
    };
    while let Ok((near, _)) = listener.accept().await {
        let to = to.clone();
        tokio::spawn(async move {
            let far = match TcpStream::connect(&to).await {
                Ok(far) => far,
                // A reset tells the client that the server is unreachable.
                Err(_) => return drop(near.set_zero_linger()),
            };
            let _ = (near.set_nodelay(true), far.set_nodelay(true));
            let (mut near, mut far) = (near, far);
            if tokio::io::copy_bidirectional(&mut near, &mut far)
                .await
                .is_err()
            {
                let _ = (near.set_zero_linger(), far.set_zero_linger());
            }
        });
    }
}

async fn ran(command: &[String], within: Duration) -> Ran {
    let failed = |how: String| Ran {
        ok: false,
        how,
        output: String::new(),
    };
    let mut words = command.iter();
    let Some(program) = words.next() else {
        return failed("there is no command".into());
    };
    // Send stdout and stderr to one pipe, so that they are interleaved.
    let piped = || -> io::Result<_> {
        let (read, write) = io::pipe()?;
        let child = tokio::process::Command::new(program)
            .args(words)
            .stdin(Stdio::null())
            .stdout(write.try_clone()?)
            .stderr(write)
            .kill_on_drop(true)
            .spawn()?;
        Ok((
            tokio::net::unix::pipe::Receiver::from_owned_fd(read.into())?,
            child,
        ))
    };
    let (read, mut child) = match piped() {
        Ok(both) => both,
        Err(e) => return failed(format!("{program}: {e}")),
    };
    let mut output = Vec::new();
    let all = async {
        // Keep any output that was read before an error.
        let _ = read.take(OUTPUT).read_to_end(&mut output).await;
        child.wait().await
    };
    let ended = tokio::time::timeout(within, all).await;
    Ran {
        ok: matches!(&ended, Ok(Ok(status)) if status.success()),
        how: match ended {
            Ok(Ok(status)) => status.to_string(),
            Ok(Err(e)) => e.to_string(),
            Err(_) => late(within),
        },
        output: String::from_utf8_lossy(&output).into_owned(),
    }
}
