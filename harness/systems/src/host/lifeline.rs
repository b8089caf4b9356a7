//! Kills the children of a worker when the controller exits, even if the controller is killed.
//!
//! Linux's parent-death signal reaches only the worker itself, but a pipe can signal a whole
//! process group. When one end of a pipe is closed, the kernel signals the group that is registered
//! for the other end (`F_SETOWN`). The worker registers its group for both ends, with SIGKILL as
//! the signal. Only the controller keeps the ends open, so its exit closes them and kills the
//! group.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::signal::killpg;
use nix::unistd::{Pid, getpid};
use parking_lot::Mutex;
use tokio::process::Command;

/// The `fcntl` command, from `fcntl.h`, that selects the signal to send instead of SIGIO.
const F_SETSIG: libc::c_int = 10;

static PIPES: Mutex<Vec<(Pid, [OwnedFd; 2])>> = Mutex::new(Vec::new());

pub(super) struct Lifeline([OwnedFd; 2]);

impl Lifeline {
    /// Creates a pipe whose closing kills the process group of `command`. The child sets this up
    /// before `exec`, so that no descendant can escape. It must be its group's leader by then.
    pub(super) fn attach(command: &mut Command) -> io::Result<Lifeline> {
        let (reader, writer) = io::pipe()?;
        let ends = [reader.as_raw_fd(), writer.as_raw_fd()];
        let tie = move || {
            let settings = [
                (libc::F_SETOWN, -getpid().as_raw()),
                (F_SETSIG, libc::SIGKILL),
                (libc::F_SETFL, libc::O_ASYNC),
            ];
            for (end, (setting, value)) in ends.iter().flat_map(|end| settings.map(|s| (*end, s))) {
                // SAFETY: the descriptor is open, and each of these settings is an integer.
                Errno::result(unsafe { libc::fcntl(end, setting, value) })?;
            }
            Ok(())
        };
        // SAFETY: `tie` makes only async-signal-safe calls.
        unsafe { command.pre_exec(tie) };
        Ok(Lifeline([reader.into(), writer.into()]))
    }

    /// Keeps the pipe open for as long as `group` has processes.
    pub(super) fn keep(self, group: Pid) {
        let mut pipes = PIPES.lock();
        pipes.retain(|(group, _)| killpg(*group, None).is_ok());
        pipes.push((group, self.0));
    }
}
