//! A worker's input and output pipes. They never block, because a paused worker must not stop the
//! controller. This module also separates the protocol's lines from the worker's other output.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use fencepost_systems::host::log_pipe;
use fencepost_workloads::protocol::MAX_LINE;
use memchr::memmem;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use tokio::process::{ChildStdin, ChildStdout};

/// How many bytes are read from a pipe at once. This is the default capacity of a Linux pipe.
const CHUNK: usize = 64 << 10;

/// The prefix with which the worker kits mark a protocol line. A JSON string cannot contain a raw
/// tab, and a parser that does not know the mark skips it as white space.
const MARK: &[u8] = b" \t \t{";

/// Whether all of a worker's lines are protocol, or only marked ones. Its first response decides.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    Undecided,
    All,
    Marked,
}

impl Framing {
    /// The offset at which a protocol message begins in `line`, or `None` if the line has none.
    fn start(&mut self, line: &[u8]) -> Option<usize> {
        if *self == Self::All {
            return Some(0);
        }
        if let Some(at) = memmem::find(line, MARK) {
            *self = Self::Marked;
            return Some(at + MARK.len() - 1);
        }
        let has = |name: &[u8]| line.split(|b| b"\"'".contains(b)).any(|word| word == name);
        if *self == Self::Undecided && has(b"id") && has(b"type") {
            *self = Self::All;
            return Some(0);
        }
        None
    }
}

/// The buffered pipes to and from a worker.
pub struct Link {
    stdin: Option<File>,
    stdout: File,
    /// A reusable read buffer. Zeroing space in `inbox` each time would cost more than the read.
    chunk: Box<[u8]>,
    inbox: Vec<u8>,
    /// The offset in `inbox` of the first line that has not been returned yet.
    from: usize,
    /// The start and end offsets in `inbox` of the most recently returned line.
    last: (usize, usize),
    outbox: Vec<u8>,
    relayed: bool,
    framing: Framing,
    log: Option<File>,
}

/// The state of the pipe after a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// The pipe is empty for now.
    Drained,
    /// The worker closed its output: it is exiting or dead.
    Closed,
}

impl Link {
    /// Takes ownership of both pipes and makes them non-blocking.
    ///
    /// # Errors
    /// If `fcntl` fails.
    pub fn new(stdin: OwnedFd, stdout: OwnedFd) -> io::Result<Self> {
        for fd in [stdin.as_fd(), stdout.as_fd()] {
            let flags = OFlag::from_bits_retain(fcntl(fd, FcntlArg::F_GETFL)?);
            fcntl(fd, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        }
        Ok(Link {
            stdin: Some(stdin.into()),
            stdout: stdout.into(),
            chunk: vec![0; CHUNK].into(),
            inbox: Vec::new(),
            from: 0,
            last: (0, 0),
            outbox: Vec::new(),
            relayed: false,
            framing: Framing::All,
            log: None,
        })
    }

    /// Declares whether another program forwards the worker's output. If one does, an empty pipe
    /// does not prove that the worker has written nothing.
    pub fn relayed(self, relayed: bool) -> Self {
        Link { relayed, ..self }
    }

    /// Appends the worker's non-protocol output to `log`. That is anything before its first
    /// response, and anything outside its marked lines.
    ///
    /// # Errors
    /// If the log cannot be opened.
    pub fn logging_to(self, log: &Path) -> io::Result<Self> {
        Ok(Link {
            framing: Framing::Undecided,
            log: Some(log_pipe::open(log)?),
            ..self
        })
    }

    /// Whether an empty pipe proves that all of the worker's output has been returned.
    pub(crate) fn is_caught_up(&self) -> bool {
        !self.relayed && self.unfinished().is_empty()
    }

    pub fn of_pipes(stdin: ChildStdin, stdout: ChildStdout) -> io::Result<Link> {
        Link::new(stdin.into_owned_fd()?, stdout.into_owned_fd()?)
    }

    pub fn output(&self) -> BorrowedFd<'_> {
        self.stdout.as_fd()
    }

    /// The worker's input pipe, if there are bytes waiting for space in it.
    pub fn blocked_input(&self) -> Option<BorrowedFd<'_>> {
        if self.outbox.is_empty() {
            None
        } else {
            self.stdin.as_ref().map(AsFd::as_fd)
        }
    }

    /// The buffer to which requests are appended until the next [`send`](Self::send).
    pub(crate) fn outbox(&mut self) -> &mut Vec<u8> {
        &mut self.outbox
    }

    /// Writes as much as the pipe accepts, and keeps the rest for later. If the worker has closed
    /// its input, that is detected when its output closes.
    pub fn send(&mut self) {
        let Some(stdin) = &mut self.stdin else {
            self.outbox.clear();
            return;
        };
        let mut sent = 0;
        while sent < self.outbox.len() {
            match stdin.write(&self.outbox[sent..]) {
                Ok(n) => sent += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => {
                    self.outbox.clear();
                    self.stdin = None;
                    return;
                }
            }
        }
        self.outbox.drain(..sent);
    }

    /// Closes the worker's input: a worker exits at end of input.
    pub fn hang_up(&mut self) {
        self.stdin = None;
    }

    /// Reads everything that is currently in the pipe.
    ///
    /// # Errors
    /// If `read` fails.
    pub fn fill(&mut self) -> io::Result<Reading> {
        self.inbox.drain(..self.from);
        self.from = 0;
        self.last = (0, 0);
        loop {
            if self.inbox.len() > MAX_LINE + CHUNK {
                return Ok(Reading::Drained);
            }
            let result = self.stdout.read(&mut self.chunk);
            let count = *result.as_ref().unwrap_or(&0);
            self.inbox.extend_from_slice(&self.chunk[..count]);
            match result {
                Ok(0) => return Ok(Reading::Closed),
                // A short read means that the pipe is empty, which saves a second call.
                Ok(n) if n < CHUNK => return Ok(Reading::Drained),
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(Reading::Drained),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }

    /// The next whole line of the protocol, without its newline.
    pub fn next_line(&mut self) -> Option<&[u8]> {
        loop {
            let from = self.from;
            let end = from + memchr::memchr(b'\n', &self.inbox[from..])?;
            self.from = end + 1;
            let line = &self.inbox[from..end];
            let start = self.framing.start(line);
            let printed = line[..start.unwrap_or(line.len())].trim_ascii_end();
            if let Some(log) = &mut self.log
                && !printed.is_empty()
            {
                // No verdict depends on a log.
                let _ = log.write_all(&[printed, b"\n"].concat());
            }
            if let Some(start) = start {
                self.last = (from + start, end);
                return Some(self.last_line());
            }
        }
    }

    /// The most recently returned line. It is valid until the next [`fill`](Self::fill).
    pub(crate) fn last_line(&self) -> &[u8] {
        &self.inbox[self.last.0..self.last.1]
    }

    /// The bytes of an incomplete last line.
    pub fn unfinished(&self) -> &[u8] {
        &self.inbox[self.from..]
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn pipes() -> (Link, io::PipeReader, io::PipeWriter) {
        let (their_in, our_out) = io::pipe().unwrap();
        let (our_in, their_out) = io::pipe().unwrap();
        (
            Link::new(our_out.into(), our_in.into()).unwrap(),
            their_in,
            their_out,
        )
    }

    #[test]
    fn lines_come_whole_across_reads() {
        let (mut link, _in, mut out) = pipes();
        out.write_all(b"one\ntw").unwrap();
        assert_eq!(link.fill().unwrap(), Reading::Drained);
        assert_eq!(link.next_line(), Some(&b"one"[..]));
        assert_eq!(link.next_line(), None);
        assert_eq!(link.unfinished(), b"tw");
        out.write_all(b"o\n").unwrap();
        drop(out);
        link.fill().unwrap();
        assert_eq!(link.next_line(), Some(&b"two"[..]));
        assert_eq!(link.fill().unwrap(), Reading::Closed);
    }

    #[test]
    fn only_a_worker_that_marks_its_lines_may_print_between_them() {
        let greeting = r#"{"id":1,"type":"ok"}"#;
        for (output, protocol, logged) in [
            (
                format!("a\nb \t \t{greeting}\n{greeting}\n \t \t{{}}\n"),
                "{}",
                format!("a\nb\n{greeting}\n"),
            ),
            (format!("a\n{greeting}\nb\n"), "b", "a\n".into()),
        ] {
            let (link, _in, mut out) = pipes();
            let log = tempfile::NamedTempFile::new().unwrap();
            let mut link = link.logging_to(log.path()).unwrap();
            out.write_all(output.as_bytes()).unwrap();
            link.fill().unwrap();
            assert_eq!(link.next_line(), Some(greeting.as_bytes()));
            assert_eq!(link.next_line(), Some(protocol.as_bytes()));
            assert_eq!(link.next_line(), None);
            log_pipe::catch_up(log.path());
            assert_eq!(std::fs::read_to_string(log.path()).unwrap(), logged);
        }
    }

    #[test]
    fn a_worker_that_reads_nothing_does_not_block() {
        let (mut link, mut their_in, _out) = pipes();
        link.outbox().extend(std::iter::repeat_n(b'x', 300_000));
        link.send();
        assert!(link.blocked_input().is_some());
        let mut got = 0;
        while link.blocked_input().is_some() {
            got += their_in.read(&mut [0; 65536]).unwrap();
            link.send();
        }
        link.hang_up();
        while let Ok(n @ 1..) = their_in.read(&mut [0; 65536]) {
            got += n;
        }
        assert_eq!(got, 300_000);
    }
}
