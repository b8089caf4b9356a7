//! The built-in worker's I/O with the controller. It reads requests from standard input line by
//! line, and writes responses and events to standard output in batches.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::Notify;

use crate::protocol::{Reply, WorkerEvent};

/// The read buffer size, large enough for many requests per read.
const CHUNK: usize = 64 * 1024;

/// Incoming lines.
pub(crate) struct Input {
    from: Pin<Box<dyn AsyncRead + Send>>,
    buf: Vec<u8>,
    /// Start of the next line in `buf`.
    at: usize,
}

impl Input {
    /// Reads standard input. If it is a pipe, no extra thread is needed.
    pub(crate) fn stdin() -> io::Result<Input> {
        let fd = io::stdin().as_fd().try_clone_to_owned()?;
        let from: Pin<Box<dyn AsyncRead + Send>> = match pipe::Receiver::from_owned_fd(fd) {
            Ok(pipe) => Box::pin(pipe),
            Err(_) => Box::pin(tokio::io::stdin()),
        };
        Ok(Input::from(from))
    }

    fn from(from: Pin<Box<dyn AsyncRead + Send>>) -> Input {
        Input {
            from,
            buf: Vec::with_capacity(CHUNK),
            at: 0,
        }
    }

    /// Reads lines from any source.
    #[cfg(test)]
    pub(crate) fn over(from: impl AsyncRead + Send + 'static) -> Input {
        Input::from(Box::pin(from))
    }

    /// Waits for more bytes. Returns 0 at the end of input.
    pub(crate) async fn fill(&mut self) -> io::Result<usize> {
        self.buf.drain(..self.at);
        self.at = 0;
        self.buf.reserve(CHUNK);
        self.from.read_buf(&mut self.buf).await
    }

    /// Returns the next complete line, without its newline. Empty lines are skipped.
    pub(crate) fn next_line(&mut self) -> Option<&[u8]> {
        loop {
            let rest = &self.buf[self.at..];
            let len = memchr::memchr(b'\n', rest)?;
            let start = self.at;
            self.at += len + 1;
            if len > 0 {
                return Some(&self.buf[start..start + len]);
            }
        }
    }

    /// The length of the incomplete last line, in bytes.
    pub(crate) fn pending(&self) -> usize {
        self.buf.len() - self.at
    }
}

struct Shared {
    buf: Mutex<Vec<u8>>,
    filled: Notify,
    emptied: Notify,
}

/// Outgoing lines, in the order of the calls; a task writes them in batches.
#[derive(Clone)]
pub(crate) struct Out(Arc<Shared>);

impl Out {
    /// Writes to standard output. If it is a pipe, no extra thread is needed.
    pub(crate) fn stdout() -> Out {
        let pipe = io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .and_then(pipe::Sender::from_owned_fd);
        match pipe {
            Ok(pipe) => Out::to(pipe),
            Err(_) => Out::to(tokio::io::stdout()),
        }
    }

    /// Writes to `sink`. If a write fails, the reader is gone and the process exits.
    pub(crate) fn to(sink: impl AsyncWrite + Send + Unpin + 'static) -> Out {
        let shared = Arc::new(Shared {
            buf: Mutex::new(Vec::new()),
            filled: Notify::new(),
            emptied: Notify::new(),
        });
        tokio::spawn(pump(shared.clone(), sink));
        Out(shared)
    }

    pub(crate) fn reply(&self, reply: &Reply) {
        self.push(|buf| reply.write_line(buf));
    }

    pub(crate) fn event(&self, event: &WorkerEvent) {
        self.push(|buf| event.write_line(buf));
    }

    fn push(&self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.0.buf.lock());
        self.0.filled.notify_one();
    }

    /// Waits until all queued lines have been written.
    pub(crate) async fn flush(&self) {
        loop {
            let emptied = self.0.emptied.notified();
            if self.0.buf.lock().is_empty() {
                return;
            }
            emptied.await;
        }
    }
}

async fn pump(shared: Arc<Shared>, mut sink: impl AsyncWrite + Unpin) {
    let mut batch = Vec::new();
    loop {
        shared.filled.notified().await;
        loop {
            batch.clear();
            batch.extend_from_slice(&shared.buf.lock());
            if batch.is_empty() {
                break;
            }
            if sink.write_all(&batch).await.is_err() || sink.flush().await.is_err() {
                std::process::exit(0);
            }
            // Remove the bytes only after the write, so that an empty buffer means that everything
            // is written.
            shared.buf.lock().drain(..batch.len());
            shared.emptied.notify_waiters();
        }
    }
}
