//! Runs a client's WebSocket connection to `GET /v1/stream`. It reads and writes whole messages,
//! and applies backpressure. Each line of a message is one request, which `stream.rs` handles.
//!
//! A client cannot make memory grow. The next message is read only after all lines of the previous
//! one are processed. No line is processed while 4,096 requests are open or 64 KiB of responses are
//! unsent. A client that does not read its responses gets an error and is disconnected.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use futures_util::future::OptionFuture;
use futures_util::{StreamExt, poll};
use tokio::sync::watch;

use super::gate::{Gate, gated};
use super::stream::{Answers, Lines, Notices};
use super::{ApiError, App, Caller};
use crate::group::Answer;
use crate::host::{sleep, timeout};

const MESSAGE_LIMIT: usize = 256 << 10;
/// The WebSocket library zeroes this buffer before every read, and large buffers on many streams
/// would flush the CPU cache. There is an ordinary buffer underneath.
const READ_BUFFER: usize = 512;
/// Once the responses reach this many bytes, they are sent before more lines are processed.
const OUT_LIMIT: usize = 64 << 10;
/// A stream yields the thread after this many bytes in and out, so that heartbeats and keepalives
/// get through a flood.
const TURN: usize = 32 << 10;
/// A turn also ends after this many bytes of errors for invalid lines. An error costs far more per
/// byte than a response, so whole turns of them on a few streams would delay keepalives by seconds.
const ERROR_TURN: usize = 2 << 10;
/// The interval at which a silent client is checked. It is pinged twice, and then disconnected.
const QUIET: Duration = match cfg!(test) {
    false => Duration::from_secs(30),
    true => Duration::from_millis(300),
};
/// How long a `queued` notice may wait to be sent together with a response.
const ALONG: Duration = Duration::from_millis(5);
/// How long a disconnected client gets to read the reason.
const LINGER: Duration = Duration::from_secs(5);
/// The longest reason that fits in a close frame.
const REASON_LIMIT: usize = 120;

/// `GET /v1/stream`
pub(super) async fn upgrade(
    State(app): State<Arc<App>>,
    caller: Caller,
    headers: HeaderMap,
    ws: WebSocketUpgrade,
) -> Response {
    let shown = headers.get(header::AUTHORIZATION).cloned();
    let tasks = app.tasks.clone();
    ws.max_message_size(MESSAGE_LIMIT)
        .read_buffer_size(READ_BUFFER)
        .on_upgrade(move |socket| tasks.track_future(run(app, caller, shown, socket)))
}

/// Why a stream ends.
enum End {
    /// The client disconnected.
    Gone,
    /// The server closes the stream with this code and reason.
    Told(u16, String),
}

impl End {
    fn told(code: u16, error: &ApiError) -> Self {
        End::Told(code, format!("{}: {}", error.code, error.message))
    }
}

async fn run(app: Arc<App>, caller: Caller, shown: Option<HeaderValue>, socket: WebSocket) {
    let (lines, answers, notices) = Lines::new(Arc::clone(&app), caller);
    let mut talk = Talk {
        app,
        lines,
        answers,
        notices,
        shown,
        unread: Unread::default(),
        quiet: 0,
        socket,
    };
    let end = talk.run().await;
    let mut socket = talk.socket;
    drop((talk.lines, talk.answers, talk.notices));
    if let End::Told(code, reason) = end {
        let mut cut = reason.len().min(REASON_LIMIT);
        while !reason.is_char_boundary(cut) {
            cut -= 1;
        }
        let reason = Utf8Bytes::from(&reason[..cut]);
        let farewell = async {
            let frame = CloseFrame { code, reason };
            socket.send(Message::Close(Some(frame))).await?;
            // Drain the input. Otherwise the system would reset the connection before the client
            // has read the reason.
            while let Some(Ok(_)) = socket.recv().await {}
            Ok::<_, axum::Error>(())
        };
        let _ = timeout(LINGER, farewell).await;
    }
}

/// Waits for the next reload, and returns the receiver.
async fn changed(mut reloads: watch::Receiver<u64>) -> watch::Receiver<u64> {
    // This cannot fail, because the stream keeps the app and its sender alive.
    let _ = reloads.changed().await;
    reloads
}

/// A message whose lines have not all been processed yet.
#[derive(Default)]
struct Unread {
    text: Utf8Bytes,
    at: usize,
}

impl Unread {
    fn is_empty(&self) -> bool {
        self.at >= self.text.len()
    }

    fn next(&mut self) -> Option<&str> {
        let rest = self.text.get(self.at..).filter(|rest| !rest.is_empty())?;
        let line = rest.split('\n').next().unwrap_or(rest);
        self.at += line.len() + 1;
        Some(line.trim_end_matches('\r'))
    }
}

struct Talk {
    app: Arc<App>,
    lines: Lines,
    answers: Answers,
    notices: Notices,
    shown: Option<HeaderValue>,
    unread: Unread,
    /// The number of checks since the client last sent anything.
    quiet: u32,
    socket: WebSocket,
}

impl Talk {
    async fn run(&mut self) -> End {
        let app = Arc::clone(&self.app);
        let (mut batch, mut handled) = (Vec::new(), 0);
        let mut next_look = pin!(gated(sleep(QUIET)));
        let mut reload = pin!(gated(changed(app.reloaded())));
        let mut stopping = pin!(gated(app.stopping.cancelled()));
        let mut along = pin!(None);
        let (mut read_gate, mut notice_gate) = (Gate::new(), Gate::new());
        loop {
            let from = self.unread.at;
            self.take_lines().await;
            handled += self.unread.at - from;
            if !self.lines.can_wait() {
                along.set(None);
                handled += self.lines.out.len();
                if let Err(end) = self.flush().await {
                    return end;
                }
            } else if along.is_none() {
                along.set(Some(sleep(ALONG)));
            }
            if handled >= TURN {
                handled = 0;
                tokio::task::yield_now().await;
            }
            if !self.unread.is_empty() && self.lines.has_room() {
                continue;
            }
            let reads = self.unread.is_empty() && self.lines.has_room();
            tokio::select! {
                count = self.answers.recv_many(&mut batch, 256) => {
                    if count == 0 { return End::Gone; }
                    for (id, answer) in batch.drain(..) { self.lines.answer(id, answer); }
                }
                Some(notice) = poll_fn(|cx| notice_gate.poll(cx, |cx| self.notices.poll_recv(cx))) => {
                    self.lines.notice(&notice);
                }
                message = poll_fn(|cx| read_gate.poll(cx, |cx| self.socket.poll_next_unpin(cx))), if reads => {
                    if let Err(end) = self.heard(message) { return end; }
                }
                Some(()) = OptionFuture::from(along.as_mut().as_pin_mut()) => {
                    if let Err(end) = self.flush().await { return end; }
                }
                () = next_look.as_mut() => {
                    next_look.set(gated(sleep(QUIET)));
                    if let Err(end) = self.look(reads).await { return end; }
                }
                reloads = reload.as_mut() => {
                    reload.set(gated(changed(reloads)));
                    if let Err(error) = self.known_still() { return End::told(close_code::POLICY, &error); }
                }
                () = stopping.as_mut() => return self.last_words().await,
            }
        }
    }

    /// Sends the pending responses and notices before the node stops.
    async fn last_words(&mut self) -> End {
        while let Ok((id, answer)) = self.answers.try_recv() {
            self.lines.answer(id, answer);
        }
        while let Ok(notice) = self.notices.try_recv() {
            self.lines.notice(&notice);
        }
        match self.flush().await {
            Ok(()) => End::told(close_code::AWAY, &ApiError::of(&Answer::Stopped, &self.app)),
            Err(end) => end,
        }
    }

    async fn take_lines(&mut self) {
        let mut turn_start = self.lines.out.len();
        while self.lines.has_room() && self.lines.out.len() < OUT_LIMIT {
            match self.unread.next() {
                Some("") => {}
                Some(line) => self.lines.request(line),
                None => return,
            }
            if self.lines.out.len() >= turn_start + ERROR_TURN {
                turn_start = self.lines.out.len();
                tokio::task::yield_now().await;
            }
        }
    }

    fn heard(&mut self, message: Option<Result<Message, axum::Error>>) -> Result<(), End> {
        self.quiet = 0;
        match message {
            Some(Ok(Message::Text(text))) => self.unread = Unread { text, at: 0 },
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
            Some(Ok(Message::Binary(_))) => {
                let error = ApiError::bad_request("send text messages");
                self.lines.error(0, error);
            }
            Some(Ok(Message::Close(_))) | None => return Err(End::Gone),
            Some(Err(error)) => {
                let error = ApiError::bad_request(error.to_string());
                return Err(End::told(close_code::PROTOCOL, &error));
            }
        }
        Ok(())
    }

    /// Checks that the client is still there. Silence does not count while the server is not
    /// reading.
    async fn look(&mut self, reads: bool) -> Result<(), End> {
        self.quiet = if reads { self.quiet + 1 } else { 0 };
        match self.quiet {
            0 | 1 => Ok(()),
            2 | 3 => self.send(Message::Ping(Bytes::new())).await,
            _ => Err(End::Told(
                close_code::POLICY,
                "silent: the client sent no message and did not respond to pings".to_owned(),
            )),
        }
    }

    async fn flush(&mut self) -> Result<(), End> {
        if self.lines.out.is_empty() {
            return Ok(());
        }
        let text = self.lines.take();
        self.send(Message::Text(text.into())).await
    }

    async fn send(&mut self, message: Message) -> Result<(), End> {
        let mut sending = pin!(self.socket.send(message));
        // Nearly all sends complete at once, and need no timer.
        let sent = match poll!(sending.as_mut()) {
            Poll::Ready(sent) => Ok(sent),
            Poll::Pending => timeout(self.app.config.slow_reader, sending).await,
        };
        match sent {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(End::Gone),
            Err(_) => {
                self.app.slow_readers.inc();
                let ms = self.app.config.slow_reader.as_millis();
                let why = format!("slow_reader: the client did not read its responses for {ms} ms");
                tracing::warn!("dropped a stream: {why}");
                Err(End::Told(close_code::POLICY, why))
            }
        }
    }

    /// Authenticates the client again after the tokens were reloaded.
    fn known_still(&mut self) -> Result<(), ApiError> {
        let shown = self.shown.as_ref().and_then(|value| value.to_str().ok());
        self.lines.caller = self.app.policy().access.caller(shown)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use futures_util::{SinkExt, StreamExt};
    use tokio_tungstenite::connect_async;
    use tokio_tungstenite::tungstenite::Message as Seen;

    use super::*;
    use crate::{Config, serve};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn who_answers_no_ping_is_dropped_and_who_does_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config::single("127.0.0.1:0".parse().unwrap(), dir.path().to_owned());
        let handle = serve(config).await.unwrap();
        let url = format!("ws://{}/v1/stream", handle.addr());
        let (mut silent, _) = connect_async(&url).await.unwrap();
        let (mut idle, _) = connect_async(&url).await.unwrap();

        // The client sends a pong only while it reads the stream.
        let reads = async {
            while let Some(Ok(message)) = idle.next().await {
                assert!(message.is_ping(), "{message}");
            }
        };
        timeout(QUIET * 6, reads).await.unwrap_err();
        let mut told = Vec::new();
        let told_all = async {
            while let Some(Ok(message)) = silent.next().await {
                told.push(message);
            }
        };
        timeout(Duration::from_secs(10), told_all).await.unwrap();
        let [Seen::Ping(_), Seen::Ping(_), Seen::Close(Some(end))] = &told[..] else {
            panic!("{told:?}");
        };
        assert_eq!(
            end.reason.as_str(),
            "silent: the client sent no message and did not respond to pings"
        );

        idle.send(Seen::text("nonsense")).await.unwrap();
        let answered = timeout(Duration::from_secs(5), async {
            loop {
                match idle.next().await.unwrap().unwrap() {
                    Seen::Ping(_) => {}
                    message => return message,
                }
            }
        });
        assert!(answered.await.unwrap().is_text());
        handle.stop().await;
    }

    #[test]
    fn lines_are_taken_one_by_one() {
        let mut unread = Unread {
            text: Utf8Bytes::from_static("a\r\n\nbü\nc"),
            at: 0,
        };
        let mut lines = Vec::new();
        while let Some(line) = unread.next() {
            lines.push(line.to_owned());
        }
        assert_eq!(lines, ["a", "", "bü", "c"]);
        assert!(unread.is_empty());
    }
}
