//! The `Protocol` trait, which the parser of each wire protocol implements (Redis, HTTP and so on),
//! and the `Output` to which a parser reports the requests and responses that it finds.

use super::error_reply::ErrorReply;
use super::input::{Input, Stop};
use super::message::{Announces, Dialogue, Purpose, Request, Response};
use super::text;

/// The most unanswered requests that a decoder tracks before it stops decoding the connection.
pub(super) const MAX_PENDING: usize = 1 << 16;

/// The state machine of a known protocol. Each call consumes one piece of a stream, such as a
/// header or a body. If the piece is incomplete, the next call must ask for the same piece.
pub(super) trait Protocol: Send {
    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop>;
    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop>;

    fn dialogue(&self) -> Option<&dyn Dialogue> {
        None
    }
}

/// Collects what a protocol finds in one read, and limits the length of its texts.
#[derive(Default)]
pub(super) struct Output {
    pub last_id: u64,
    /// The position in the client's stream at which the current read starts.
    pub read_start: u64,
    pub requests: Vec<Request>,
    pub completed: Option<String>,
    pub responses: Vec<Response>,
    /// The kind of addresses that the last response announces.
    pub announces: Announces,
}

impl Output {
    /// Reports a request that starts at position `start` of the client's stream. Returns its id.
    pub(super) fn request(
        &mut self,
        start: u64,
        purpose: Purpose,
        command: &str,
        text: &str,
    ) -> u64 {
        self.last_id += 1;
        self.requests.push(Request {
            id: self.last_id,
            offset: start.saturating_sub(self.read_start) as usize,
            end: (start >= self.read_start).then_some(0),
            error_reply: None,
            command: text::line(command, text::COMMAND_WIDTH),
            signature: command.into(),
            text: text::line(text, text::request_width(text)),
            purpose,
            is_partial: false,
        });
        self.last_id
    }

    /// Appends the description of a script to the signature of the last request.
    pub(super) fn runs_script(&mut self, script: &str) {
        if let Some(request) = self.requests.last_mut() {
            request.signature += script;
        }
    }

    /// Records the error reply with which the proxy can refuse the last request.
    pub(super) fn can_fail(&mut self, reply: impl Into<Option<ErrorReply>>) {
        if let Some(request) = self
            .requests
            .last_mut()
            .filter(|r| r.purpose != Purpose::Handshake)
        {
            request.error_reply = reply.into();
        }
    }

    /// Makes the last request impossible to replace, until [`Output::end_at`].
    pub(super) fn await_end(&mut self) {
        if let Some(request) = self.requests.last_mut() {
            request.end = None;
        }
    }

    /// Supplies the end of the last request, as a position in the client's stream. That has an
    /// effect only if the request's `start` is in the current read too.
    pub(super) fn end_at(&mut self, start: u64, end: u64) {
        if let Some(request) = self.requests.last_mut()
            && start >= self.read_start
        {
            request.end = Some((end - self.read_start) as usize);
        }
    }

    /// Marks the last request as partial, until [`Output::complete`].
    pub(super) fn await_body(&mut self) {
        if let Some(request) = self.requests.last_mut() {
            request.is_partial = true;
        }
    }

    /// Supplies the full text of the last request, once its body has arrived.
    pub(super) fn complete(&mut self, text: &str) {
        let text = text::line(text, text::REQUEST_WIDTH);
        match self.requests.last_mut() {
            Some(request) => (request.text, request.is_partial) = (text, false),
            None => self.completed = Some(text),
        }
    }

    pub(super) fn response(&mut self, request: Option<u64>, text: &str) {
        let text = text::line(text, text::RESPONSE_WIDTH);
        self.responses.push(Response { request, text });
    }
}
