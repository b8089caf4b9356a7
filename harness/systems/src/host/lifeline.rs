//! Kills the children of a worker when the controller exits, even if the controller is killed.
//!
//! Linux's parent-death signal reaches only the worker itself, but a pipe can signal a whole
//! process group. When one end of a pipe is closed, the kernel signals the group that is registered
//! for the other end (`F_SETOWN`). The worker registers its group for both ends, with SIGKILL as
//! the signal. Only the controller keeps the ends open, so its exit closes them and kills the
//! group.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use nix::errno::Errno;
use nix::sys::signal::killpg;
use nix::unistd::{Pid, getpid};
use parking_lot::Mutex;
use tokio::process::Command;

/// The `fcntl` command, from `fcntl.h`, that selects the signal to send instead of SIGIO.
const F_SETSIG: libc::c_int = 10;

static PIPES: Mutex<Vec<(Pid, Lifeline)>> = Mutex::new(Vec::new());

pub(super) struct Lifeline {
    _ends: Arc<[OwnedFd; 2]>,
}

impl Lifeline {
    /// Creates a pipe whose closing kills the process group of `command`. The child sets this up
    /// before `exec`, so that no descendant can escape. It must be its group's leader by then.
    pub(super) fn attach(command: &mut Command) -> io::Result<Lifeline> {
        let (reader, writer) = io::pipe()?;
        let pipe = Arc::new([reader.into(), writer.into()]);

        // The command shares the pipe, because it may still be spawned after its caller has been
        // cancelled. The numbers of closed ends could belong to any socket by then.
        let ends: Arc<[OwnedFd; 2]> = pipe.clone();
        let tie = move || {
            let settings = [
                (libc::F_SETOWN, -getpid().as_raw()),
                (F_SETSIG, libc::SIGKILL),
                (libc::F_SETFL, libc::O_ASYNC),
            ];
            for (end, (setting, value)) in ends.iter().flat_map(|end| settings.map(|s| (end, s))) {
                // SAFETY: the descriptor is open, and each of these settings is an integer.
                Errno::result(unsafe { libc::fcntl(end.as_raw_fd(), setting, value) })?;
            }
            Ok(())
        };
        // SAFETY: `tie` makes only async-signal-safe calls.
        unsafe { command.pre_exec(tie) };
        Ok(Lifeline { _ends: pipe })
    }

    /// Keeps the pipe open for as long as `group` has processes.
    pub(super) fn keep(self, group: Pid) {
        let mut pipes = PIPES.lock();
        pipes.retain(|(group, _)| killpg(*group, None).is_ok());
        pipes.push((group, self));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::net::UnixStream;

    use nix::fcntl::{FcntlArg, OFlag, fcntl};

    use super::*;

    #[tokio::test]
    async fn cancelled_start_leaves_other_descriptors_alone() {
        let mut command = Command::new("true");
        command.process_group(0);
        drop(Lifeline::attach(&mut command).unwrap());
        let sockets = <[UnixStream; 2]>::from(UnixStream::pair().unwrap());

        command.spawn().unwrap().wait().await.unwrap();

        for socket in &sockets {
            let flags = OFlag::from_bits_retain(fcntl(socket, FcntlArg::F_GETFL).unwrap());
            assert!(!flags.contains(OFlag::O_ASYNC));
        }
    }
}
