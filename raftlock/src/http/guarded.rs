//! Wraps a connection to fix two shortcomings of the HTTP library. The library rejects an overlong
//! URI, overlong headers or non-HTTP data with a bare status line, and it waits forever for an
//! incomplete request. The wrapper adds an error body and a timeout.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::StatusCode;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ApiError;
use super::places::Place;
use super::tally::{Known, Tally};
use crate::host::{Sleep, sleep};

/// Limits on draining a rejected request. Without draining, a client that is still sending would be
/// reset before it could read the error.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: usize = 4 << 20;

const HEAD: u8 = 0;
const BODY: u8 = 1;
const WHOLE: u8 = 2;
const STREAM: u8 = 3;

/// Tracks how much of the current request has been received.
#[derive(Debug)]
pub(super) struct Phase {
    now: AtomicU8,
    /// The number of completely received requests.
    whole: AtomicU64,
    late: AtomicBool,
    refusals: Arc<Tally>,
}

impl Phase {
    /// Creates the initial state. Requests that are rejected before reaching a handler are counted
    /// in `refusals`.
    pub(super) fn new(refusals: Arc<Tally>) -> Self {
        Phase {
            now: AtomicU8::new(HEAD),
            whole: AtomicU64::new(0),
            late: AtomicBool::new(false),
            refusals,
        }
    }

    /// Records that the request's head has been read.
    pub(super) fn head(&self) {
        self.now.store(BODY, Ordering::Relaxed);
    }

    /// Records that the whole request has been read.
    pub(super) fn whole(&self) {
        self.now.store(WHOLE, Ordering::Relaxed);
        self.whole.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the response is sent, so the next request may come.
    pub(super) fn answered(&self) {
        let _ = self
            .now
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |now| {
                (now != STREAM).then_some(HEAD)
            });
    }

    /// Records that the connection was upgraded and no longer carries HTTP.
    pub(super) fn stream(&self) {
        self.now.store(STREAM, Ordering::Relaxed);
    }

    /// Whether the request timed out before it was complete.
    pub(super) fn is_late(&self) -> bool {
        self.late.load(Ordering::Relaxed)
    }
}

/// A final response that replaces the one that the library would write.
struct Farewell {
    bytes: Vec<u8>,
    at: usize,
    /// The number of the library's bytes that it replaces.
    stands_for: usize,
}

impl Farewell {
    fn of(error: &ApiError, stands_for: usize) -> Self {
        let body = error.json().to_string();
        let (status, length) = (error.status(), body.len());
        let bytes = format!(
            "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
        );
        Farewell {
            bytes: bytes.into_bytes(),
            at: 0,
            stands_for,
        }
    }

    fn poll<T: AsyncWrite + Unpin>(
        &mut self,
        io: &mut T,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.at < self.bytes.len() {
            match ready!(Pin::new(&mut *io).poll_write(cx, &self.bytes[self.at..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.at += count,
            }
        }
        Pin::new(io).poll_flush(cx)
    }
}

/// A connection, with its place in the connection limit. An upgraded stream keeps that place.
pub(super) struct Guarded<T> {
    io: T,
    _place: Place,
    phase: Arc<Phase>,
    /// The longest time from a request's first byte to its last.
    limit: Duration,
    /// If a request has begun, the number of complete requests before it.
    begun: Option<u64>,
    until: Option<Pin<Box<Sleep>>>,
    farewell: Option<Farewell>,
    /// Whether further input is ignored.
    over: bool,
    lingering: Option<(Pin<Box<Sleep>>, usize)>,
}

impl<T> Guarded<T> {
    pub(super) fn new(io: T, place: Place, phase: Arc<Phase>, limit: Duration) -> Self {
        Guarded {
            io,
            _place: place,
            phase,
            limit,
            begun: None,
            until: None,
            farewell: None,
            over: false,
            lingering: None,
        }
    }

    /// Resolves with the current phase if the request that has begun is not complete in time.
    fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<u8> {
        let now = self.phase.now.load(Ordering::Relaxed);
        if self.begun != Some(self.phase.whole.load(Ordering::Relaxed)) {
            (self.begun, self.until) = (None, None);
        }
        if self.begun.is_none() || !matches!(now, HEAD | BODY) {
            return Poll::Pending;
        }
        let limit = self.limit;
        let until = self.until.get_or_insert_with(|| Box::pin(sleep(limit)));
        until.as_mut().poll(cx).map(|()| now)
    }

    /// Sends this error instead of `stands_for` bytes from the library.
    fn refuse(&mut self, error: &ApiError, stands_for: usize) {
        self.phase.refusals.count(None, Known::No, error.code);
        self.farewell = Some(Farewell::of(error, stands_for));
    }

    /// Recognises the library's own error responses, which have no body, and returns a replacement.
    fn bare(&self, bytes: &[u8]) -> Option<ApiError> {
        let line = bytes.strip_prefix(b"HTTP/1.")?;
        let now = self.phase.now.load(Ordering::Relaxed);
        let no_body = |line: &[u8]| line.eq_ignore_ascii_case(b"content-length: 0");
        if now != HEAD
            || line.get(2) != Some(&b'4')
            || !bytes.ends_with(b"\r\n\r\n")
            || !bytes
                .split(|byte| *byte == b'\n')
                .any(|line| no_body(line.trim_ascii_end()))
        {
            return None;
        }
        match line.get(2..5)? {
            b"400" => Some(ApiError::bad_request(
                "this is not a valid HTTP/1.1 request",
            )),
            b"414" => Some(ApiError::new(
                StatusCode::URI_TOO_LONG,
                "uri_too_long",
                "the request URI is longer than 65,534 bytes",
            )),
            b"431" => Some(ApiError::new(
                StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
                "headers_too_large",
                "the request has more than 100 headers, or more than 400 kB of them",
            )),
            _ => None,
        }
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> Guarded<T> {
    /// Reads and discards the rest of a rejected request.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let (until, left) = self
            .lingering
            .get_or_insert_with(|| (Box::pin(sleep(LINGER)), LINGER_BYTES));
        let mut scratch = [0; 8 << 10];
        while *left > 0 {
            let mut buf = ReadBuf::new(&mut scratch);
            match Pin::new(&mut self.io).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => {
                    *left = left.saturating_sub(buf.filled().len());
                }
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => return until.as_mut().poll(cx),
            }
        }
        Poll::Ready(())
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for Guarded<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if !this.over
            && this.farewell.is_none()
            && let Poll::Ready(phase) = this.poll_late(cx)
        {
            this.phase.late.store(true, Ordering::Relaxed);
            match phase {
                // The handler sees the body end early, and its response is replaced.
                BODY => this.over = true,
                _ => this.refuse(&ApiError::late(), 0),
            }
        }
        if let Some(farewell) = &mut this.farewell
            && farewell.stands_for == 0
        {
            let said = ready!(farewell.poll(&mut this.io, cx));
            (this.farewell, this.over) = (None, true);
            said?;
        }
        if this.over {
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut this.io).poll_read(cx, buf))?;
        if buf.filled().len() > before && this.begun.is_none() {
            this.begun = Some(this.phase.whole.load(Ordering::Relaxed));
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Guarded<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if this.farewell.is_none()
            && let Some(error) = this.bare(bytes)
        {
            this.refuse(&error, bytes.len());
        }
        let Some(farewell) = &mut this.farewell else {
            return Pin::new(&mut this.io).poll_write(cx, bytes);
        };
        let said = ready!(farewell.poll(&mut this.io, cx));
        let stands_for = farewell.stands_for.min(bytes.len());
        (this.farewell, this.over) = (None, true);
        Poll::Ready(said.map(|()| stands_for))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = parts.iter().find(|part| !part.is_empty());
        if let Some(first) = first
            && (self.farewell.is_some() || self.bare(first).is_some())
        {
            return self.poll_write(cx, first);
        }
        Pin::new(&mut self.io).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        ready!(Pin::new(&mut this.io).poll_shutdown(cx))?;
        if this.over {
            ready!(this.poll_linger(cx));
        }
        Poll::Ready(Ok(()))
    }
}
