//! Polls the pipes of all workers from one thread, so that handling a response needs no thread
//! switch.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fencepost_testbed::worker::Session;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;

/// A handle with which another thread wakes the event loop.
#[derive(Clone, Debug)]
pub(crate) struct Waker {
    raised: Arc<AtomicBool>,
    pipe: Arc<UnixStream>,
}

impl Waker {
    pub(crate) fn wake(&self) {
        if !self.raised.swap(true, Ordering::AcqRel) {
            // If the pipe is full, the core wakes anyway.
            let _ = (&*self.pipe).write(&[1]);
        }
    }
}

/// The receiving end of a [`Waker`], on which the event loop waits.
pub(crate) struct Wakes {
    raised: Arc<AtomicBool>,
    pipe: UnixStream,
}

/// Creates both ends of a waker.
///
/// # Errors
/// If the socket pair cannot be created.
pub(crate) fn waker() -> io::Result<(Waker, Wakes)> {
    let (theirs, ours) = UnixStream::pair()?;
    theirs.set_nonblocking(true)?;
    ours.set_nonblocking(true)?;
    let raised = Arc::new(AtomicBool::new(false));
    Ok((
        Waker {
            raised: raised.clone(),
            pipe: Arc::new(theirs),
        },
        Wakes { raised, pipe: ours },
    ))
}

impl Wakes {
    fn take(&mut self) {
        while matches!(self.pipe.read(&mut [0; 16]), Ok(1..)) {}
        self.raised.store(false, Ordering::Release);
    }

    /// Waits for at most `limit` until a worker has output, a blocked input has room, or the waker
    /// is used. Returns the indexes of the sessions that have something to read.
    pub(crate) fn wait(&mut self, sessions: &[Option<Session>], limit: Duration) -> Vec<usize> {
        let mut places = Vec::with_capacity(sessions.len());
        let mut fds = vec![PollFd::new(self.pipe.as_fd(), PollFlags::POLLIN)];
        for (at, session) in sessions.iter().enumerate() {
            let Some(s) = session.as_ref().filter(|s| !s.is_closed()) else {
                continue;
            };
            fds.push(PollFd::new(s.link().output(), PollFlags::POLLIN));
            places.push(Some(at));
            if let Some(fd) = s.link().blocked_input() {
                fds.push(PollFd::new(fd, PollFlags::POLLOUT));
                places.push(None);
            }
        }
        let limit = TimeSpec::from_duration(limit);
        match ppoll(&mut fds, Some(limit), None) {
            Ok(0) => return Vec::new(),
            Ok(_) => {}
            // An interrupted wait does not show that any pipe is empty.
            Err(_) => return places.into_iter().flatten().collect(),
        }
        let happened = |fd: &PollFd| fd.any().unwrap_or(true);
        let woken = happened(&fds[0]);
        let ready = fds[1..]
            .iter()
            .zip(&places)
            .filter(|(fd, _)| happened(fd))
            .filter_map(|(_, at)| *at)
            .collect();
        if woken {
            self.take();
        }
        ready
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_wake_ends_the_wait_once() {
        let (waker, mut wakes) = waker().unwrap();
        waker.wake();
        waker.wake();
        wakes.wait(&[], Duration::from_secs(5));
        // A wait that times out leaves the flag raised.
        assert!(!wakes.raised.load(Ordering::Acquire));

        let began = Instant::now();
        wakes.wait(&[], Duration::from_millis(20));
        assert!(began.elapsed() >= Duration::from_millis(20));
    }
}
