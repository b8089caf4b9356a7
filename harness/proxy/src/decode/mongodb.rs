//! Decodes the MongoDB wire protocol.

use std::collections::HashMap;

use super::bson::{OP_MSG, OP_QUERY, OP_REPLY};
use super::error_reply::ErrorReply;
use super::input::{Fields, Input, Stop, little_endian, require};
use super::message::{Announces, Dialogue, Purpose, Redirect};
use super::protocol::{MAX_PENDING, Output, Protocol};
use super::{announce, bson, text};

const HAS_CHECKSUM: usize = 1;
/// The message flag with which a request declares that it expects no response.
const MORE_TO_COME: usize = 2;

const HANDSHAKES: &str =
    "hello ismaster buildinfo saslstart saslcontinue authenticate getnonce endsessions";
const SECRET: [&str; 2] = ["createuser", "updateuser"];

struct Message {
    start: u64,
    id: usize,
    response_to: usize,
    flags: usize,
    /// The name and text of each field. Legacy messages, which only carry the first `hello`, have
    /// none.
    fields: Vec<(String, String)>,
    body: Vec<u8>,
}

#[derive(Default)]
struct Parser {
    header: Option<(u64, Vec<u8>)>,
}

impl Parser {
    fn next(&mut self, input: &mut Input) -> Result<Message, Stop> {
        if self.header.is_none() {
            self.header = Some((input.position(), input.block(16)?));
        }
        let (start, header) = self.header.clone().unwrap_or_default();
        let [length, id, response_to, opcode] =
            [0, 4, 8, 12].map(|at| little_endian(&header[at..at + 4]));
        require(length >= 20 && [OP_REPLY, OP_QUERY, OP_MSG].contains(&opcode))?;
        let body = input.block(length - 16)?;
        self.header = None;
        let flags = if opcode == OP_MSG {
            little_endian(&body[..4])
        } else {
            0
        };
        let end = body.len().saturating_sub(4 * (flags & HAS_CHECKSUM));
        let sections = body
            .get(4..end)
            .filter(|_| opcode == OP_MSG)
            .unwrap_or_default();
        let (body, fields) = fields(Fields(sections));
        Ok(Message {
            start,
            id,
            response_to,
            flags,
            fields,
            body: body.into(),
        })
    }
}

/// Returns a message's body and its fields. Each sequence of documents is appended as one more
/// field.
fn fields(mut sections: Fields<'_>) -> (&[u8], Vec<(String, String)>) {
    let (mut body, mut sequences) = (&[][..], Vec::new());
    while let Some((kind, section)) = sections.take(1).zip(bson::document(&mut sections)) {
        if kind == [0] {
            body = section;
            continue;
        }
        let mut section = Fields(section.get(4..).unwrap_or_default());
        let name = text::argument(section.c_string());
        let documents = std::iter::from_fn(|| bson::document(&mut section)).take(8);
        let shown: Vec<String> = documents
            .map(|one| bson::join(&bson::fields(one)))
            .collect();
        sequences.push((name, format!("[{}]", shown.join(", "))));
    }
    (body, [bson::fields(body), sequences].concat())
}

/// The label that a real server would attach to this command's error. It depends on whether the
/// write has a transaction number, which drivers send only to replica sets and sharded clusters.
fn error_label(command: &str, body: &[u8]) -> Option<&'static str> {
    if !bson::has_field(body, "txnNumber") {
        return None;
    }
    let ends_transaction = matches!(command, "committransaction" | "aborttransaction");
    if bson::has_field(body, "autocommit") && !ends_transaction {
        return Some("TransientTransactionError");
    }
    Some("RetryableWriteError")
}

#[derive(Default)]
pub(super) struct MongoDb {
    requests: Parser,
    responses: Parser,
    /// Maps the MongoDB message id of each unanswered request to its [`super::Request::id`], and
    /// to whether its contents are hidden.
    pending: HashMap<usize, (u64, bool)>,
    is_monitor: bool,
}

impl Dialogue for MongoDb {
    fn announces_addresses(&self) -> bool {
        true
    }

    fn redirect(&self, response: &[u8], _: Announces, to: &Redirect) -> Option<Vec<u8>> {
        announce::mongodb(response, to)
    }

    fn is_monitor(&self) -> bool {
        self.is_monitor
    }
}

impl Protocol for MongoDb {
    fn dialogue(&self) -> Option<&dyn Dialogue> {
        Some(self)
    }

    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let message = self.requests.next(input)?;
        require(self.pending.len() < MAX_PENDING)?;
        let hello = ("hello".to_owned(), String::new());
        let ((name, collection), rest) = message.fields.split_first().unwrap_or((&hello, &[]));
        let lower = name.to_ascii_lowercase();
        let purpose = match &*lower {
            _ if HANDSHAKES.split(' ').any(|known| known == lower) => Purpose::Handshake,
            "ping" => Purpose::Keepalive,
            _ => Purpose::Operation,
        };
        let is_awaited = bson::has_field(&message.body, "maxAwaitTimeMS");
        self.is_monitor |= is_awaited && purpose == Purpose::Handshake;
        let is_hidden = purpose == Purpose::Handshake || SECRET.contains(&&*lower);
        let shown = match is_hidden {
            true => name.clone(),
            false => format!("{name} {collection} {}", bson::join(rest)),
        };
        let id = output.request(message.start, purpose, name, &shown);
        if message.flags & MORE_TO_COME == 0 {
            output.can_fail(ErrorReply::MongoDb {
                request: message.id as u32,
                label: error_label(&lower, &message.body),
            });
            self.pending.insert(message.id, (id, is_hidden));
        }
        Ok(())
    }

    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let mut message = self.responses.next(input)?;
        // The later responses to a streaming `hello` answer no request.
        if let Some((id, is_hidden)) = self.pending.remove(&message.response_to) {
            message.fields.retain(|(name, value)| {
                if name == "ok" {
                    value != "1"
                } else {
                    !is_hidden
                }
            });
            let shown = bson::join(&message.fields);
            output.response(Some(id), if shown.is_empty() { "OK" } else { &shown });
        }
        Ok(())
    }
}
