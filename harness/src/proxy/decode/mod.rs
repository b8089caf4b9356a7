//! Finds the requests and responses in the two byte streams of a connection.
//!
//! A decoder only observes. The proxy forwards every byte whether or not it was understood.

mod body;
mod bursts;
mod grpc;
mod http;
mod http2;
mod input;
mod postgres;
mod protobuf;
mod redact;
mod resp;
mod sniff;
mod sql;
#[cfg(test)]
mod tests;
mod text;
mod websocket;
mod zookeeper;

use bursts::Bursts;
use input::{Input, Partial, Stop};
use sniff::Sniffed;

/// The command of every request of an unknown protocol.
pub(crate) const UNDECODED: &str = "bytes";

/// What a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It can be part of a lock operation.
    Operation,
    /// It keeps a session alive, and is sent on a timer.
    Keepalive,
    /// It sets up the connection. It is never disturbed or shown.
    Handshake,
}

/// A request from the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// Unique on its connection.
    pub id: u64,
    /// Where it starts in the bytes that were passed to the decoder, or 0 if it started earlier.
    pub offset: usize,
    /// What identifies it across runs, such as `SET`. It contains no lock name, owner or time.
    pub command: String,
    /// One line for the trace, without credentials.
    pub text: String,
    pub purpose: Purpose,
}

/// A message from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    /// The [`Request::id`] that it answers, or `None` for a notification.
    pub request: Option<u64>,
    /// One line for the trace, without credentials.
    pub text: String,
}

/// The state of one connection. Each method is called with the bytes of one read.
pub(crate) trait Decoder: Send {
    /// The requests that these bytes identify. A request is reported no later than with its last
    /// byte, so that the proxy can hold it before the server acts on it.
    fn requests(&mut self, bytes: &[u8]) -> Vec<Request>;

    /// The responses that these bytes complete.
    fn responses(&mut self, bytes: &[u8]) -> Vec<Response>;
}

/// A decoder for a new connection. It picks the protocol from the client's first bytes.
pub(crate) fn new() -> Box<dyn Decoder> {
    Box::new(Detecting {
        state: State::Sniffing(Vec::new()),
        client: Partial::default(),
        server: Partial::default(),
        output: Output::default(),
    })
}

/// Unanswered requests that a protocol tracks before it gives up on the connection.
const MAX_PENDING: usize = 1 << 16;

/// The state machine of a known protocol. Each call consumes one piece of a stream, such as a
/// header or a body. If the piece is incomplete, the next call must ask for the same piece.
trait Protocol: Send {
    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop>;
    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop>;
}

/// Collects what a protocol finds in one read, and limits the length of its texts.
#[derive(Default)]
struct Output {
    last_id: u64,
    /// The position of the read in the client's stream.
    read_start: u64,
    requests: Vec<Request>,
    responses: Vec<Response>,
}

impl Output {
    /// Reports a request that starts at position `start` of the client's stream. Returns its id.
    fn request(&mut self, start: u64, purpose: Purpose, command: &str, text: &str) -> u64 {
        self.last_id += 1;
        self.requests.push(Request {
            id: self.last_id,
            offset: start.saturating_sub(self.read_start) as usize,
            command: text::line(command, text::COMMAND_WIDTH),
            text: text::line(text, text::REQUEST_WIDTH),
            purpose,
        });
        self.last_id
    }

    fn response(&mut self, request: Option<u64>, text: &str) {
        let text = text::line(text, text::RESPONSE_WIDTH);
        self.responses.push(Response { request, text });
    }
}

enum State {
    /// The client's bytes so far are the start of more than one protocol.
    Sniffing(Vec<u8>),
    Known(Box<dyn Protocol>),
    Unknown(Bursts),
}

struct Detecting {
    state: State,
    client: Partial,
    server: Partial,
    output: Output,
}

impl Detecting {
    fn fall_back(&mut self) {
        self.state = State::Unknown(Bursts::after(self.output.last_id));
    }
}

impl Decoder for Detecting {
    fn requests(&mut self, bytes: &[u8]) -> Vec<Request> {
        let mut first_bytes = None;
        if let State::Sniffing(seen) = &mut self.state {
            self.output.read_start = seen.len() as u64;
            seen.extend_from_slice(bytes);
            match sniff::sniff(seen) {
                Sniffed::Undecided => {}
                Sniffed::Unknown => self.fall_back(),
                Sniffed::Known(protocol) => {
                    first_bytes = Some(std::mem::take(seen));
                    self.state = State::Known(protocol);
                }
            }
        }
        let protocol = match &mut self.state {
            State::Sniffing(_) => return Vec::new(),
            State::Unknown(bursts) => return bursts.requests(bytes),
            State::Known(protocol) => protocol,
        };
        let mut input = Input::new(first_bytes.as_deref().unwrap_or(bytes), &mut self.client);
        let (start, stop) = loop {
            let start = input.position();
            if let Err(stop) = protocol.client(&mut input, &mut self.output) {
                break (start, stop);
            }
        };
        let mut requests = std::mem::take(&mut self.output.requests);
        if stop == Stop::Undecodable {
            self.fall_back();
            let offset = start.saturating_sub(self.output.read_start) as usize;
            let rest = self.requests(bytes.get(offset..).unwrap_or_default());
            requests.extend(rest.into_iter().map(|burst| Request { offset, ..burst }));
        }
        self.output.read_start += bytes.len() as u64;
        requests
    }

    fn responses(&mut self, bytes: &[u8]) -> Vec<Response> {
        if let State::Sniffing(seen) = &mut self.state
            && let Some(protocol) = sniff::sniff_server(bytes)
        {
            let seen = std::mem::take(seen);
            self.state = State::Known(protocol);
            self.output.read_start = 0;
            self.requests(&seen);
        }
        let stop = match &mut self.state {
            State::Unknown(bursts) => return bursts.responses(bytes),
            State::Sniffing(_) => Stop::Undecodable,
            State::Known(protocol) => {
                let mut input = Input::new(bytes, &mut self.server);
                loop {
                    if let Err(stop) = protocol.server(&mut input, &mut self.output) {
                        break stop;
                    }
                }
            }
        };
        if stop == Stop::Undecodable {
            self.fall_back();
        }
        std::mem::take(&mut self.output.responses)
    }
}
