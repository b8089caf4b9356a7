//! Decodes the PostgreSQL protocol, version 3.
//!
//! In the extended protocol, the server acts on each message as it arrives. A Flush or Sync only
//! makes it send its responses, and may follow much later. Each statement is therefore a request of
//! its own, and is reported at its Bind, where the server may already take its snapshot.

use std::collections::{HashMap, VecDeque};

use super::error_reply::{ErrorReply, serialization_failure};
use super::input::{Fields, Input, Stop, big_endian, require};
use super::message::{Announces, Dialogue, Purpose, Redirect};
use super::protocol::{MAX_PENDING, Output, Protocol};
use super::sql::Statement;
use super::{postgres_types, text};

const CANCEL_REQUEST: i32 = 80_877_102;
const SSL_REQUEST: i32 = 80_877_103;
const GSS_REQUEST: i32 = 80_877_104;

/// The most prepared statements that are remembered. Further ones are shown as `EXECUTE`.
const MAX_STATEMENTS: usize = 4096;

/// The most parameter types that are remembered per statement. A trace has no room for more.
const MAX_TYPES: usize = 32;

/// The type of the messages before startup, which have no type byte.
const UNTYPED: u8 = 0;

/// The length of a message's type byte and length field.
const HEADER: usize = 5;

#[derive(Default)]
struct Parser {
    start: u64,
    /// The type and the length of the body that comes next.
    header: Option<(u8, usize)>,
}

impl Parser {
    /// Returns the type and the body of a message. `types` lists the valid types, and is empty for
    /// a message without a type byte.
    fn next(&mut self, input: &mut Input, types: &[u8]) -> Result<(u8, Vec<u8>), Stop> {
        let (kind, length) = match self.header {
            Some(header) => header,
            None => {
                self.start = input.position();
                let width = usize::from(!types.is_empty());
                let header = input.block(width + 4)?;
                let kind = if types.is_empty() { UNTYPED } else { header[0] };
                require(types.is_empty() || types.contains(&kind))?;
                let length = big_endian(&header[width..]).checked_sub(4);
                *self.header.insert((kind, length.ok_or(Stop::Undecodable)?))
            }
        };
        let body = input.block(length)?;
        self.header = None;
        Ok((kind, body))
    }
}

/// The response that a trace shows for a statement which the server has not run.
const SKIPPED: &str = "skipped after an error";

/// How far the last statement since a Flush or Sync has got.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    NoStatement,
    Bound,
    Executed,
}

/// The messages that are not part of a request yet.
#[derive(Default)]
struct Batch {
    start: u64,
    messages: usize,
    command: String,
    text: String,
    secret: bool,
    described: VecDeque<String>,
}

impl Batch {
    fn add(&mut self, statement: &Statement, parameters: &str) {
        text::append(&mut self.command, "; ", &statement.command);
        text::append(
            &mut self.text,
            "; ",
            &format!("{}{parameters}", statement.text),
        );
        self.secret |= statement.secret;
    }
}

#[derive(Default)]
struct Pending {
    /// The request's id, or `None` once its response has been reported.
    id: Option<u64>,
    /// The number of the request's messages that are still unanswered. It is `None` if the request
    /// ends with Sync or is a simple query, so that ReadyForQuery ends the response.
    unanswered: Option<usize>,
    secret: bool,
    first_row: Option<String>,
    tag: Option<String>,
    /// The statements whose parameter types the server is yet to describe.
    described: VecDeque<String>,
}

#[derive(Default)]
pub(super) struct Postgres {
    requests: Parser,
    responses: Parser,
    started: bool,
    /// The id of a pending request for encryption, which the server answers with a single byte.
    negotiation: Option<u64>,
    /// The prepared statements, each with the parameter types that the client or the server
    /// declared.
    statements: HashMap<String, (Statement, Vec<i32>)>,
    /// Whether a statement with a secret has been bound. An Execute can follow its Bind in a later
    /// batch, and may then run that statement.
    has_bound_secret: bool,
    batch: Batch,
    stage: Stage,
    /// Whether a statement has been sent since the last Sync.
    is_unsynced: bool,
    /// The start of the last request, if it is a `COMMIT` whose error reply must replace its Sync.
    commit_start: Option<u64>,
    /// Whether the server has reported an error since its last ReadyForQuery.
    has_failed: bool,
    pending: VecDeque<Pending>,
}

impl Dialogue for Postgres {
    /// PostgreSQL announces no address, but the error of a refused request must be rewritten.
    fn announces_addresses(&self) -> bool {
        true
    }

    fn redirect(&self, response: &[u8], _: Announces, _: &Redirect) -> Option<Vec<u8>> {
        serialization_failure(response.strip_prefix(b"E")?)
    }
}

impl Protocol for Postgres {
    fn dialogue(&self) -> Option<&dyn Dialogue> {
        Some(self)
    }

    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let types: &[u8] = if self.started { b"BCDEFHPQSXcdfp" } else { b"" };
        let (kind, body) = self.requests.next(input, types)?;
        require(self.pending.len() < MAX_PENDING)?;
        let (start, mut fields) = (self.requests.start, Fields(&body));
        if self.batch.messages == 0 {
            self.batch.start = start;
        }
        match kind {
            UNTYPED => self.startup(fields.i32().ok_or(Stop::Undecodable)?, output),
            b'Q' => self.query(fields.c_string(), output),
            b'F' => self.query(b"FUNCTION CALL", output),
            b'P' | b'D' | b'C' => self.extend_batch(kind, fields),
            b'B' => {
                self.extend_batch(kind, fields);
                self.begin_statement(output);
                self.stage = Stage::Bound;
            }
            b'E' => self.execute(output),
            b'H' => self.flush(output),
            b'S' => self.sync(input.position(), output),
            b'X' => _ = output.request(start, Purpose::Operation, "TERMINATE", "TERMINATE"),
            b'p' => _ = output.request(start, Purpose::Handshake, "PASSWORD", "PASSWORD"),
            _ => {}
        }
        Ok(())
    }

    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        if self.negotiation.is_some() {
            let answer = input.block(1)?;
            output.response(self.negotiation.take(), &text::escape(&answer));
            return require(answer == b"N");
        }
        let (kind, body) = self.responses.next(input, b"123ACDEGHIKNRSTVWZcdnstv")?;
        let mut fields = Fields(&body);
        match (kind, self.pending.front_mut()) {
            (b'A', _) => {
                fields.i32();
                let (channel, payload) = (fields.c_string(), fields.c_string());
                output.response(
                    None,
                    &format!(
                        "NOTIFY {} {}",
                        text::argument(channel),
                        text::argument(payload)
                    ),
                );
            }
            (b'E', None) => output.response(None, &describe_error(fields, false)),
            // A fatal error is not followed by ReadyForQuery, so every error is reported at once.
            (b'E', Some(pending)) => {
                self.has_failed = true;
                let rewritten = serialization_failure(&body);
                let fields = rewritten
                    .as_ref()
                    .map_or(fields, |error| Fields(&error[HEADER..]));
                output.response(pending.id.take(), &describe_error(fields, pending.secret))
            }
            (b'D', Some(pending)) if pending.first_row.is_none() => {
                pending.first_row = Some(format!(
                    "({})",
                    describe_values(fields, pending.secret, |_| None)
                ));
            }
            (b't', Some(pending)) => {
                let name = pending.described.pop_front();
                if let Some((_, types)) = name.and_then(|name| self.statements.get_mut(&name)) {
                    *types = parameter_types(fields);
                }
            }
            (b'Z', _) => {
                // After an error, the server skips everything up to the next Sync.
                while self.pending.front().is_some_and(|p| p.unanswered.is_some()) {
                    self.finish(output);
                }
                self.finish(output);
                self.has_failed = false;
            }
            (b'1' | b'2' | b'3' | b'T' | b'n' | b'C' | b'I' | b's', Some(pending)) => {
                if kind == b'C' {
                    pending.tag = Some(text::argument(fields.c_string()));
                }
                pending.unanswered = pending.unanswered.map(|count| count.saturating_sub(1));
                if pending.unanswered == Some(0) {
                    self.finish(output);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Postgres {
    fn startup(&mut self, code: i32, output: &mut Output) {
        let mut report =
            |purpose, name| Some(output.request(self.requests.start, purpose, name, name));
        match code {
            SSL_REQUEST | GSS_REQUEST => self.negotiation = report(Purpose::Handshake, "ENCRYPT"),
            CANCEL_REQUEST => _ = report(Purpose::Operation, "CANCEL"),
            _ => {
                self.started = true;
                let id = report(Purpose::Handshake, "STARTUP");
                self.pending.push_back(Pending {
                    id,
                    ..Pending::default()
                });
            }
        }
    }

    fn query(&mut self, sql: &[u8], output: &mut Output) {
        self.batch.add(&Statement::new(sql), "");
        let reply = error_reply(&self.batch.command, ErrorReply::Postgres);
        self.report(None, reply, output);
        (self.stage, self.is_unsynced) = (Stage::NoStatement, false);
    }

    /// Reports the statement in the batch, whose Flush or Sync is yet to come.
    fn begin_statement(&mut self, output: &mut Output) {
        // A COMMIT and its Sync are replaced by a simple query. The server would ignore that query
        // after an error in an earlier statement of the pipeline.
        let reply = error_reply(&self.batch.command, ErrorReply::PostgresExtended);
        let reply = reply.filter(|reply| *reply != ErrorReply::PostgresCommit || !self.is_unsynced);
        let (start, is_commit) = (self.batch.start, reply == Some(ErrorReply::PostgresCommit));

        self.report(Some(self.batch.messages), reply, output);
        self.is_unsynced = true;
        if is_commit {
            self.commit_start = Some(start);
            output.await_end();
        }
    }

    fn execute(&mut self, output: &mut Output) {
        self.batch.messages += 1;
        if self.stage == Stage::Bound {
            self.continue_request(Some(self.batch.messages));
        } else {
            // The portal was bound earlier, as that of a cursor is.
            self.batch.add(&Statement::new(b"EXECUTE"), "");
            self.batch.secret |= self.has_bound_secret;
            self.begin_statement(output);
        }
        self.stage = Stage::Executed;
    }

    fn flush(&mut self, output: &mut Output) {
        let stage = std::mem::take(&mut self.stage);
        match (self.batch.messages, stage) {
            (0, _) => {}
            (messages, Stage::NoStatement) => self.report(Some(messages), None, output),
            (messages, _) => self.continue_request(Some(messages)),
        }
    }

    /// Handles a Sync, which ends at position `end` of the client's stream.
    fn sync(&mut self, end: u64, output: &mut Output) {
        let is_unsynced = std::mem::take(&mut self.is_unsynced);
        if std::mem::take(&mut self.stage) != Stage::NoStatement {
            if let Some(start) = self.commit_start.take() {
                output.end_at(start, end);
            }
            return self.continue_request(None);
        }

        // A Sync on its own commits what was executed before a Flush.
        if is_unsynced || self.batch.messages == 0 {
            self.batch.add(&Statement::new(b"SYNC"), "");
        }
        self.report(None, None, output);
    }

    fn extend_batch(&mut self, kind: u8, mut fields: Fields) {
        self.batch.messages += 1;
        // The server, too, ignores all but the first 63 bytes of a name.
        let name = |bytes: &[u8]| text::escape(&bytes[..bytes.len().min(63)]);
        match kind {
            b'P' => {
                let name = name(fields.c_string());
                self.statements.remove(&name);

                // The server's error can quote a statement that is only prepared.
                let statement = Statement::new(fields.c_string());
                self.batch.secret |= statement.secret;
                if self.statements.len() < MAX_STATEMENTS {
                    self.statements
                        .insert(name, (statement, parameter_types(fields)));
                }
            }
            b'D' if fields.take(1) == Some(b"S") && self.batch.described.len() < MAX_TYPES => {
                self.batch.described.push_back(name(fields.c_string()))
            }
            b'C' if fields.take(1) == Some(b"S") => {
                drop(self.statements.remove(&name(fields.c_string())))
            }
            b'B' => {
                let _portal = fields.c_string();
                let known = self.statements.get(&name(fields.c_string())).cloned();
                let (statement, types) = known.unwrap_or_else(|| {
                    let unknown = Statement {
                        secret: true,
                        ..Statement::new(b"EXECUTE")
                    };
                    (unknown, Vec::new())
                });
                let formats = fields.u16().and_then(|count| fields.take(2 * count));
                let formats: Vec<&[u8]> = formats.unwrap_or_default().chunks(2).collect();
                // A single format applies to every parameter.
                let binary_type = |nth: usize| {
                    let format = formats.get(if formats.len() == 1 { 0 } else { nth })?;
                    types.get(nth).copied().filter(|_| *format == [0, 1])
                };
                let mut parameters = describe_values(fields, statement.secret, binary_type);
                if !parameters.is_empty() {
                    parameters = format!(" [{parameters}]");
                }
                self.batch.add(&statement, &parameters);
                self.has_bound_secret |= statement.secret;
            }
            _ => {}
        }
    }

    /// Reports the batch as a request. `unanswered` is the value for [`Pending::unanswered`].
    fn report(
        &mut self,
        unanswered: Option<usize>,
        reply: Option<ErrorReply>,
        output: &mut Output,
    ) {
        self.commit_start = None;
        let batch = std::mem::take(&mut self.batch);
        let (purpose, command, text) = match &*batch.text {
            // Drivers cache prepared statements, so whether they prepare one varies between runs.
            "" if batch.messages > 0 => (Purpose::Handshake, "PREPARE", "PREPARE"),
            "" => (Purpose::Keepalive, "EMPTY QUERY", "EMPTY QUERY"),
            "SELECT 1" | "select 1" => (Purpose::Keepalive, "SELECT 1", "SELECT 1"),
            text => (Purpose::Operation, &*batch.command, text),
        };
        let id = Some(output.request(batch.start, purpose, command, text));
        if purpose == Purpose::Operation {
            output.can_fail(reply);
        }
        self.pending.push_back(Pending {
            id,
            unanswered,
            secret: batch.secret,
            described: batch.described,
            ..Pending::default()
        });
    }

    /// Adds the batch to the last request, or awaits its responses alone if that has been answered.
    fn continue_request(&mut self, unanswered: Option<usize>) {
        let batch = std::mem::take(&mut self.batch);
        let mut last = self.pending.pop_back().unwrap_or_else(|| Pending {
            unanswered: Some(0),
            ..Pending::default()
        });

        last.unanswered = last.unanswered.zip(unanswered).map(|(old, new)| old + new);
        last.secret |= batch.secret;
        last.described.extend(batch.described);
        self.pending.push_back(last);
    }

    fn finish(&mut self, output: &mut Output) {
        if let Some(pending) = self.pending.pop_front().filter(|p| p.id.is_some()) {
            let otherwise = if self.has_failed { SKIPPED } else { "OK" };
            let result = pending.first_row.or(pending.tag);
            output.response(pending.id, result.as_deref().unwrap_or(otherwise));
        }
    }
}

/// The error reply for this command, which is `usual` unless it controls a transaction. Among such
/// commands, only a plain commit has one.
fn error_reply(command: &str, usual: ErrorReply) -> Option<ErrorReply> {
    let command = command.to_ascii_uppercase();
    match command.split([' ', ';']).collect::<Vec<_>>()[..] {
        ["COMMIT" | "END"] | ["COMMIT" | "END", "WORK" | "TRANSACTION"] => {
            Some(ErrorReply::PostgresCommit)
        }
        [
            "BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT",
            ..,
        ] => None,
        _ => Some(usual),
    }
}

fn parameter_types(mut fields: Fields) -> Vec<i32> {
    let count = fields.u16().unwrap_or_default().min(MAX_TYPES);
    std::iter::from_fn(|| fields.i32()).take(count).collect()
}

/// Formats the parameters of a Bind message, or the columns of a row. `binary_type` gives the type
/// of each value that is known to be binary.
fn describe_values(
    mut fields: Fields,
    secret: bool,
    binary_type: impl Fn(usize) -> Option<i32>,
) -> String {
    let mut list = String::new();
    let count = fields.u16().unwrap_or_default();
    for (nth, value) in std::iter::from_fn(|| fields.nullable())
        .take(count)
        .enumerate()
    {
        // A binary value of an unknown type is recognised by its length.
        let shown = match value {
            None => "NULL".into(),
            Some(bytes) if secret => text::hidden(bytes),
            Some(bytes)
                if let Some(typed) =
                    binary_type(nth).and_then(|oid| postgres_types::describe(bytes, oid)) =>
            {
                typed
            }
            Some(bytes) if text::is_printable(bytes) => text::argument(bytes),
            Some([0]) => "f".into(),
            Some([1]) => "t".into(),
            Some(bytes @ [_, _]) => (big_endian(bytes) as i16).to_string(),
            Some(bytes @ [_, _, _, _]) => (big_endian(bytes) as i32).to_string(),
            Some(bytes) if bytes.len() == 8 => (big_endian(bytes) as i64).to_string(),
            Some(bytes) => text::argument(bytes),
        };
        text::append(&mut list, ", ", &shown);
    }
    list
}

/// Describes an error. Its message is omitted if the statement is secret, since it may quote it.
fn describe_error(mut fields: Fields, secret: bool) -> String {
    let (mut code, mut message) = (String::new(), String::new());
    while let [kind, value @ ..] = fields.c_string() {
        match kind {
            b'C' => code = text::argument(value),
            b'M' if !secret => message = text::redacted(value),
            _ => {}
        }
    }
    format!("ERROR {code} {message}")
}
