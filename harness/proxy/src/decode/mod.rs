//! Finds the requests and responses in the two byte streams of a connection.
//!
//! A decoder only observes. The proxy forwards every byte whether or not it was understood.

mod announce;
mod body;
mod bson;
mod bursts;
mod error_reply;
mod etcd;
mod grpc;
mod http;
mod http2;
mod input;
mod kubernetes;
mod lua;
mod message;
mod mongodb;
mod mysql;
mod nats;
mod postgres;
mod postgres_types;
mod protobuf;
mod protocol;
mod reads;
mod redis_error;
mod resp;
mod sniff;
mod sql;
#[cfg(test)]
mod tests;
mod text;
mod websocket;
mod zookeeper;

use announce::Rewriter;
use bursts::Bursts;
pub(crate) use error_reply::Substitute;
use input::{Input, Partial, Stop};
use message::Response;
pub(crate) use message::{Decoder, Dialogue, Redirect};
pub use message::{Purpose, Request, UNDECODED};
use protocol::{Output, Protocol};
pub(crate) use reads::ends_transaction;
pub use reads::{is_framing, is_read, looks_like_write};
use sniff::Sniffed;
pub(crate) use sql::is_failed_unlock;

pub(crate) fn new() -> Box<dyn Decoder> {
    Box::new(Detecting {
        state: State::Sniffing(Vec::new()),
        client: Partial::default(),
        server: Partial::default(),
        output: Output::default(),
        rewriter: Rewriter::default(),
    })
}

enum State {
    /// The protocol is not known yet. This holds the bytes that the client has sent so far.
    Sniffing(Vec<u8>),
    Known(Box<dyn Protocol>),
    Unknown(Bursts),
}

impl State {
    fn dialogue(&self) -> Option<&dyn Dialogue> {
        match self {
            State::Known(protocol) => protocol.dialogue(),
            _ => None,
        }
    }
}

struct Detecting {
    state: State,
    client: Partial,
    server: Partial,
    output: Output,
    rewriter: Rewriter,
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
            let known = self.output.requests.len();
            if let Err(stop) = protocol.client(&mut input, &mut self.output) {
                break (start, stop);
            }
            for request in &mut self.output.requests[known..] {
                request.end = request
                    .end
                    .and(Some((input.position() - self.output.read_start) as usize));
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

    fn completed(&mut self) -> Option<String> {
        self.output.completed.take()
    }

    fn dialogue(&self) -> Option<&dyn Dialogue> {
        self.state.dialogue()
    }

    fn for_client(&mut self, bytes: &[u8], to: &Redirect) -> Vec<u8> {
        let protocol = self.state.dialogue().filter(|p| p.announces_addresses());
        self.rewriter.forward(bytes, protocol, to)
    }

    fn rest_for_client(&mut self) -> Vec<u8> {
        self.rewriter.flush()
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
                    if protocol.dialogue().is_some_and(|p| p.announces_addresses()) {
                        let announces = std::mem::take(&mut self.output.announces);
                        self.rewriter.ends.push((input.position(), announces));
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
