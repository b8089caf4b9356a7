//! Decodes the client protocol of NATS, over which JetStream and its key-value buckets run.
//!
//! A client publishes each request with a subject to reply to, and the response is the first
//! message that it gets on that subject.

use std::collections::{HashMap, VecDeque};

use fencepost_secrets::passwords::{HIDDEN, is_secret};

use super::error_reply::ErrorReply;
use super::input::{Input, Stop, require};
use super::message::Purpose;
use super::protocol::{MAX_PENDING, Output, Protocol};
use super::{body, text};

/// The first byte of a TLS handshake, with which a client may follow the server's greeting.
const TLS_HANDSHAKE: u8 = 0x16;

/// The first line of a message: `PUB` or `HPUB` from a client, and `MSG` or `HMSG` from a server.
struct Envelope {
    /// The position of the line in its stream.
    start: u64,
    subject: String,
    reply_to: Option<String>,
    header_length: usize,
    /// The length of the headers and the payload together.
    length: usize,
}

impl Envelope {
    /// Parses the words of the line. A server's message has a subscription after its subject.
    fn parse(start: u64, verb: &str, mut words: &[&str]) -> Option<Envelope> {
        let subject = words.split_off_first()?;
        if verb.ends_with("MSG") {
            words.split_off_first()?;
        }

        let length = words.split_off_last()?.parse::<u32>().ok()?;
        let mut header_length = 0;
        if verb.starts_with('H') {
            header_length = words.split_off_last()?.parse::<u32>().ok()?;
        }
        Some(Envelope {
            start,
            subject: (*subject).into(),
            reply_to: words.first().map(|subject| (*subject).into()),
            header_length: header_length as usize,
            length: length as usize,
        })
    }
}

struct Message {
    envelope: Envelope,
    /// The status after the version in the first line of the headers, such as `404 Not Found`.
    status: String,
    headers: Vec<(String, String)>,
    payload: String,
}

impl Message {
    fn new(envelope: Envelope, bytes: &[u8]) -> Message {
        let bytes = &bytes[..envelope.length.min(bytes.len())];
        let (head, payload) = bytes.split_at(envelope.header_length.min(bytes.len()));

        let head = String::from_utf8_lossy(head);
        let mut lines = head.lines();
        let version = lines.next().and_then(|line| line.split_once(' '));
        let headers = lines.filter_map(|line| line.split_once(':'));
        Message {
            envelope,
            status: version.map_or("", |(_, status)| status).into(),
            headers: Vec::from_iter(
                headers.map(|(name, value)| (name.into(), value.trim().into())),
            ),
            payload: body::describe(payload),
        }
    }

    /// The status, the payload and the headers, as in `held (Expected-Last-Subject-Sequence=3)`.
    fn contents(&self) -> String {
        let mut headers = String::new();
        for (name, value) in &self.headers {
            // A stored message repeats where it came from, which its request already shows.
            if ["Nats-Stream", "Nats-Subject", "Nats-Time-Stamp"].contains(&name.as_str()) {
                continue;
            }
            let mut value = text::argument(value.as_bytes());
            if is_secret(name.as_bytes(), value.as_bytes()) {
                value = HIDDEN.into();
            }
            let name = name.trim_start_matches("Nats-");
            text::append(&mut headers, " ", &format!("{name}={value}"));
        }
        if !headers.is_empty() {
            headers = format!("({headers})");
        }

        let parts = [&*self.status, &self.payload, &headers];
        Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(" ")
    }

    /// A name for a published message that does not depend on its key or its stream.
    fn command(&self) -> String {
        let subject = &self.envelope.subject;
        if subject.starts_with("$KV.") {
            let operation = self.headers.iter().find(|(name, _)| name == "KV-Operation");
            return format!("$KV {}", operation.map_or("PUT", |(_, value)| value));
        }
        if !subject.starts_with("$JS.API.") {
            return "PUB".into();
        }

        let is_keyword = |token: &&str| token.bytes().all(|b| b == b'$' || b.is_ascii_uppercase());
        Vec::from_iter(subject.split('.').take_while(is_keyword)).join(".")
    }
}

/// One unit of either side's stream.
enum Frame {
    Message(Message),
    /// A line without a payload, such as `PING`.
    Control {
        start: u64,
        verb: String,
        line: Vec<u8>,
    },
}

#[derive(Default)]
struct Parser {
    /// The envelope of a message whose contents come next.
    envelope: Option<Envelope>,
}

impl Parser {
    fn next(&mut self, input: &mut Input) -> Result<Frame, Stop> {
        loop {
            if let Some(length) = self.envelope.as_ref().map(|envelope| envelope.length) {
                let bytes = input.block(length + 2)?;
                let envelope = self.envelope.take().ok_or(Stop::Undecodable)?;
                return Ok(Frame::Message(Message::new(envelope, &bytes)));
            }

            let start = input.position();
            let line = input.line()?;
            let text = String::from_utf8_lossy(&line);
            let words = Vec::from_iter(text.split_ascii_whitespace());
            let (verb, arguments) = words.split_first().ok_or(Stop::Undecodable)?;
            let verb = verb.to_ascii_uppercase();
            if !["PUB", "HPUB", "MSG", "HMSG"].contains(&verb.as_str()) {
                return Ok(Frame::Control { start, verb, line });
            }
            self.envelope = Envelope::parse(start, &verb, arguments);
            require(self.envelope.is_some())?;
        }
    }
}

#[derive(Default)]
pub(super) struct Nats {
    from_client: Parser,
    from_server: Parser,
    /// The id of each unanswered request, by the subject of its response.
    pending: HashMap<String, u64>,
    /// The ids of the pings that await their `PONG`.
    pings: VecDeque<u64>,
    /// The id of `CONNECT`. It has no response of its own, so a client follows it with a ping.
    connect: Option<u64>,
    has_connected: bool,
}

impl Nats {
    fn publish(&mut self, message: &Message, output: &mut Output) {
        let Envelope { start, subject, .. } = &message.envelope;
        let text = format!("PUB {subject} {}", message.contents());
        let id = output.request(*start, Purpose::Operation, &message.command(), &text);

        // A conditional write differs from a plain one only in its headers.
        for (name, _) in &message.headers {
            output.runs_script(name);
        }
        if let Some(reply_to) = message.envelope.reply_to.clone() {
            self.pending.insert(reply_to.clone(), id);
            output.can_fail(ErrorReply::Nats { reply_to });
        }
    }
}

impl Protocol for Nats {
    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        // A TLS handshake may have no line break, and would otherwise never be recognised.
        if !self.has_connected {
            require(input.peek() != Some(TLS_HANDSHAKE))?;
        }

        let frame = self.from_client.next(input)?;
        self.has_connected = true;
        match frame {
            Frame::Message(message) => self.publish(&message, output),
            Frame::Control { start, verb, .. } => match verb.as_str() {
                // Its options include the credentials.
                "CONNECT" => {
                    self.connect = Some(output.request(start, Purpose::Handshake, &verb, &verb));
                }
                "PING" => {
                    let ping = || output.request(start, Purpose::Keepalive, &verb, &verb);
                    self.pings
                        .push_back(self.connect.take().unwrap_or_else(ping));
                }
                "PONG" | "SUB" | "UNSUB" => {}
                _ => return Err(Stop::Undecodable),
            },
        }
        require(self.pending.len() + self.pings.len() < MAX_PENDING)
    }

    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        match self.from_server.next(input)? {
            Frame::Message(message) => {
                let subject = &message.envelope.subject;
                match self.pending.remove(subject) {
                    Some(id) => output.response(Some(id), &message.contents()),
                    None => output.response(None, &format!("{subject} {}", message.contents())),
                }
            }
            Frame::Control { verb, line, .. } => match verb.as_str() {
                "PONG" => output.response(self.pings.pop_front(), &verb),
                "-ERR" => output.response(None, &text::redacted(&line)),
                "INFO" | "PING" | "+OK" => {}
                _ => return Err(Stop::Undecodable),
            },
        }
        Ok(())
    }
}
