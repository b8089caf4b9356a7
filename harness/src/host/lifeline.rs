//! Ends the children of a worker when the controller ends, even if that is killed.
//!
//! The parent-death signal reaches only the worker itself. A pipe can signal a whole process group:
//! the kernel notifies the owner of one end when the other end is closed. The controller holds both
//! ends, and their owner is the worker's group.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::signal::killpg;
use nix::unistd::Pid;
use parking_lot::Mutex;

/// From `fcntl.h`. It selects the signal that replaces SIGIO.
const F_SETSIG: libc::c_int = 10;

static PIPES: Mutex<Vec<(Pid, [OwnedFd; 2])>> = Mutex::new(Vec::new());

/// Has the kernel kill this process group when the current process ends.
pub(super) fn attach(group: Pid) -> io::Result<()> {
    let (reader, writer) = io::pipe()?;
    let ends = [OwnedFd::from(reader), writer.into()];
    let settings = [
        (libc::F_SETOWN, -group.as_raw()),
        (F_SETSIG, libc::SIGKILL),
        (libc::F_SETFL, libc::O_ASYNC),
    ];
    for end in &ends {
        for (command, value) in settings {
            // SAFETY: the descriptor is open, and each of these commands takes an integer.
            Errno::result(unsafe { libc::fcntl(end.as_raw_fd(), command, value) })?;
        }
    }
    let mut pipes = PIPES.lock();
    pipes.retain(|(group, _)| killpg(*group, None).is_ok());
    pipes.push((group, ends));
    Ok(())
}
