//! Decodes the client protocol of MySQL and MariaDB.

use std::collections::{HashMap, VecDeque};

use fencepost_secrets::passwords::HIDDEN;

use super::error_reply::ErrorReply;
use super::input::{Fields, Input, Stop, little_endian, require};
use super::message::{Dialogue, Purpose};
use super::protocol::{MAX_PENDING, Output, Protocol};
use super::sql::Statement;
use super::text;

// Capabilities. One is in use only if both the client and the server have it.
const COMPRESS_OR_TLS: usize = 1 << 5 | 1 << 11 | 1 << 26;
const DEPRECATE_EOF: usize = 1 << 24;
const QUERY_ATTRIBUTES: usize = 1 << 27;

// Commands.
const QUERY: u8 = 3;
const PING: u8 = 14;
const PREPARE: u8 = 22;
const EXECUTE: u8 = 23;
/// The commands that get no response: QUIT, STMT_SEND_LONG_DATA and STMT_CLOSE.
const UNANSWERED: [u8; 3] = [1, 24, 25];

/// The status flag with which the server reports that the session has an open transaction.
const IN_TRANSACTION: usize = 1;

const MAX_STATEMENTS: usize = 1024;
const MAX_VALUES: usize = 16;

#[derive(Default)]
struct Packets {
    start: u64,
    /// The length and the sequence number of the next payload.
    header: Option<(usize, u8)>,
}

impl Packets {
    fn next(&mut self, input: &mut Input) -> Result<(u8, Vec<u8>), Stop> {
        if self.header.is_none() {
            self.start = input.position();
            let header = input.block(4)?;
            self.header = Some((little_endian(&header[..3]), header[3]));
        }
        let (length, sequence) = self.header.unwrap_or_default();
        let payload = input.block(length)?;
        self.header = None;
        Ok((sequence, payload))
    }
}

struct Pending {
    id: u64,
    command: u8,
    statement: Statement,
}

/// A result set that is being read.
struct Rows {
    of: Pending,
    /// The number of packets that are still expected before the first row.
    missing: usize,
    types: Vec<u8>,
    shown: String,
}

#[derive(Default)]
pub(super) struct MySql {
    requests: Packets,
    responses: Packets,
    client_capabilities: Option<usize>,
    server_capabilities: Option<usize>,
    last_sequence: u8,
    in_transaction: bool,
    pending: VecDeque<Pending>,
    rows: Option<Rows>,
    prepared: HashMap<usize, (Statement, Parameters)>,
}

/// The parameters of a prepared statement, or the attributes of a query.
#[derive(Default)]
struct Parameters {
    count: usize,
    types: Vec<u8>,
    /// The encoded types that the client last sent. A client sends them again only if they change.
    encoded_types: Vec<u8>,
}

impl Parameters {
    /// Consumes the parameters, and returns their values.
    fn read(&mut self, fields: &mut Fields, has_names: bool) -> Option<String> {
        let nulls = fields.take(self.count.div_ceil(8))?;
        if fields.take(1)? == [1] {
            let encoded = fields.0;
            self.types.clear();
            for _ in 0..self.count {
                self.types.push(fields.take(2)?[0]);
                if has_names {
                    string(fields)?;
                }
            }
            self.encoded_types = encoded[..encoded.len() - fields.0.len()].into();
        }
        Some(binary_values(fields, &self.types, nulls, 0))
    }
}

/// Skips the attributes at the start of a query, and returns the SQL that follows them.
fn after_attributes(mut fields: Fields<'_>) -> Option<&[u8]> {
    let (count, _sets) = (number(&mut fields)?, number(&mut fields)?);
    let mut attributes = Parameters {
        count,
        ..Parameters::default()
    };
    if count > 0 {
        attributes.read(&mut fields, true)?;
    }
    Some(fields.0)
}

/// Reads the capabilities in a server's greeting, which has them in two halves.
fn server_capabilities(mut greeting: Fields) -> Option<usize> {
    let _protocol_and_version = greeting.c_string();
    let _connection_id_and_challenge = greeting.take(13)?;
    let low = greeting.little_endian(2)?;

    let _character_set_and_status = greeting.take_kept(3);
    let high = greeting.little_endian(2).unwrap_or(0);
    Some(high << 16 | low)
}

impl MySql {
    fn has(&self, capability: usize) -> bool {
        let both = self.client_capabilities.zip(self.server_capabilities);
        both.is_some_and(|(client, server)| client & server & capability != 0)
    }

    /// Reads the status in the OK or EOF packet that ends a response.
    fn note_status(&mut self, payload: &[u8]) -> Option<()> {
        let mut fields = Fields(payload.get(1..)?);
        match payload[0] {
            0xfe if !self.has(DEPRECATE_EOF) => drop(fields.take(2)?),
            // The number of changed rows and the last id precede the status.
            0 | 0xfe => drop((number(&mut fields)?, number(&mut fields)?)),
            _ => return None,
        }
        self.in_transaction = fields.little_endian(2)? & IN_TRANSACTION != 0;
        Some(())
    }

    /// Whether a statement commits the open transaction by turning autocommit on.
    fn commits_implicitly(&self, statement: &Statement) -> bool {
        let text = statement.text.to_uppercase().replace([' ', '\''], "");
        let turns_on = |value| text.contains(&format!("AUTOCOMMIT={value}"));
        self.in_transaction && text.starts_with("SET") && ["1", "ON", "TRUE"].iter().any(turns_on)
    }

    fn execute(&mut self, mut fields: Fields) -> Option<Statement> {
        let has_names = self.has(QUERY_ATTRIBUTES);
        let (statement, parameters) = self.prepared.get_mut(&fields.little_endian(4)?)?;
        let mut values = || {
            fields.take(5)?;
            if has_names {
                parameters.count = number(&mut fields)?;
            }
            parameters.read(&mut fields, has_names)
        };
        let shown = values()
            .filter(|_| !statement.secret)
            .map(|values| format!(" [{values}]"));
        Some(Statement {
            text: statement.text.clone() + &shown.unwrap_or_default(),
            ..statement.clone()
        })
    }

    /// Handles the first packet of a response. Returns its text, unless rows follow.
    fn begin(&mut self, of: Pending, payload: &[u8]) -> Option<String> {
        let mut fields = Fields(payload.get(1..).unwrap_or_default());
        match payload.first() {
            Some(0xff) => return Some(error(payload, of.statement.secret)),
            Some(0) if of.command == PREPARE && self.prepared.len() < MAX_STATEMENTS => {
                let [id, _columns, parameters] =
                    [4, 2, 2].map(|n| fields.little_endian(n).unwrap_or(0));
                let parameters = Parameters {
                    count: parameters,
                    ..Parameters::default()
                };
                self.prepared.insert(id, (of.statement, parameters));
            }
            Some(0) => return Some(format!("OK, {} changed", number(&mut fields).unwrap_or(0))),
            Some(&columns @ ..0xfb) if [QUERY, EXECUTE].contains(&of.command) => {
                // MariaDB omits the columns that a client has cached.
                let columns = if fields.0 == [0] {
                    0
                } else {
                    usize::from(columns)
                };
                let missing = columns + usize::from(!self.has(DEPRECATE_EOF));
                self.rows = Some(Rows {
                    of,
                    missing,
                    types: Vec::new(),
                    shown: String::new(),
                });
                return None;
            }
            _ => {}
        }
        Some("OK".into())
    }
}

impl Dialogue for MySql {
    /// Adds the parameter types to an `EXECUTE` request that omits them.
    fn self_contained(&self, request: &[u8]) -> Option<Vec<u8>> {
        let payload = request.get(4..)?;
        let mut fields = Fields(payload.strip_prefix(&[EXECUTE])?);
        let (_, parameters) = self.prepared.get(&fields.little_endian(4)?)?;
        fields.take(5)?;
        if self.has(QUERY_ATTRIBUTES) {
            number(&mut fields)?;
        }
        fields.take(parameters.count.div_ceil(8))?;
        let values = fields.0.strip_prefix(&[0])?;
        let head = &payload[..payload.len() - fields.0.len()];
        let payload = [head, &[1], &parameters.encoded_types, values].concat();
        Some([&(payload.len() as u32).to_le_bytes()[..], &payload].concat())
    }
}

impl Protocol for MySql {
    fn dialogue(&self) -> Option<&dyn Dialogue> {
        Some(self)
    }

    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let (sequence, payload) = self.requests.next(input)?;
        self.client_capabilities
            .get_or_insert(little_endian(payload.get(..4).unwrap_or_default()));
        require(!self.has(COMPRESS_OR_TLS) && self.pending.len() < MAX_PENDING)?;
        // Only a command begins a sequence. Other packets authenticate the client, or carry a file.
        let Some((&command, rest)) = payload.split_first().filter(|_| sequence == 0) else {
            return Ok(());
        };
        let has_attributes = self.has(QUERY_ATTRIBUTES);
        let statement = match command {
            QUERY if has_attributes => after_attributes(Fields(rest)).map(statement),
            QUERY | PREPARE => Some(statement(rest)),
            EXECUTE => self.execute(Fields(rest)),
            _ => None,
        };
        let statement = statement
            .unwrap_or_else(|| Statement::new(if command == PING { b"PING" } else { b"COMMAND" }));
        let begins = |words: &[&str]| {
            words
                .iter()
                .any(|word| statement.command.to_uppercase().starts_with(word))
        };
        let commits = self.commits_implicitly(&statement);
        let purpose = match command {
            QUERY | EXECUTE if commits => Purpose::Operation,
            PING => Purpose::Keepalive,
            QUERY if statement.text.eq_ignore_ascii_case("SELECT 1") => Purpose::Keepalive,
            QUERY | EXECUTE if !begins(&["SET NAMES", "SET AUTOCOMMIT", "SELECT @@"]) => {
                Purpose::Operation
            }
            _ => Purpose::Handshake,
        };
        let id = output.request(
            self.requests.start,
            purpose,
            &statement.command,
            &statement.text,
        );
        if purpose == Purpose::Operation && !commits && !begins(&["COMMIT", "ROLLBACK"]) {
            output.can_fail(ErrorReply::MySql { has_attributes });
        }
        if !UNANSWERED.contains(&command) {
            self.pending.push_back(Pending {
                id,
                command,
                statement,
            });
        }
        Ok(())
    }

    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let (sequence, payload) = self.responses.next(input)?;
        if self.server_capabilities.is_none() {
            let capabilities = server_capabilities(Fields(&payload));
            self.server_capabilities = Some(capabilities.ok_or(Stop::Undecodable)?);
        }

        // In a long response, the sequence number wraps around.
        let is_first = std::mem::replace(&mut self.last_sequence, sequence) != 0 && sequence == 1;
        if let Some(of) = self.pending.pop_front_if(|_| is_first) {
            let id = of.id;
            self.rows = None;
            if [QUERY, EXECUTE].contains(&of.command) {
                self.note_status(&payload);
            }
            self.begin(of, &payload)
                .inspect(|text| output.response(Some(id), text));
        } else if let Some(rows) = &mut self.rows
            && let Some(text) = rows.add(&payload)
        {
            output.response(Some(rows.of.id), &text);
            self.rows = None;
            self.note_status(&payload);
        }
        Ok(())
    }
}

impl Rows {
    /// Returns the text of the result set if this packet ends it.
    fn add(&mut self, payload: &[u8]) -> Option<String> {
        let (mut fields, is_secret) = (Fields(payload), self.of.statement.secret);
        let row = match payload.first()? {
            0xff => return Some(error(payload, is_secret)),
            first if self.missing > 0 => {
                self.missing -= 1;
                // A column's type is followed by its flags, its decimals and two zeros.
                self.types
                    .extend(payload.iter().rev().nth(5).filter(|_| *first != 0xfe));
                return None;
            }
            0xfe if self.shown.is_empty() => return Some("no rows".into()),
            0xfe => return Some(self.shown.clone()),
            _ if is_secret => HIDDEN.into(),
            _ if self.of.command == EXECUTE => {
                let nulls = &fields.take(1 + (self.types.len() + 9) / 8)?[1..];
                binary_values(&mut fields, &self.types, nulls, 2)
            }
            _ => {
                let values = std::iter::from_fn(|| string(&mut fields)).take(MAX_VALUES);
                values.collect::<Vec<_>>().join(", ")
            }
        };
        text::append(&mut self.shown, " ", &format!("({row})"));
        None
    }
}

/// Parses a statement. If it contains a secret, all of it is hidden, because MySQL quotes strings
/// in more ways than [`Statement`] knows.
fn statement(sql: &[u8]) -> Statement {
    let mut statement = Statement::new(sql);
    if statement.secret {
        statement.command = statement
            .command
            .chars()
            .take_while(char::is_ascii_alphabetic)
            .collect();
        statement.text = format!("{} {}", statement.command, text::hidden(sql));
    }
    statement
}

fn error(payload: &[u8], is_secret: bool) -> String {
    let (code, message) = (
        payload.get(1..3).unwrap_or_default(),
        payload.get(9..).filter(|_| !is_secret),
    );
    format!(
        "ERROR {} {}",
        little_endian(code),
        text::redacted(message.unwrap_or_default())
    )
}

/// Reads an integer in MySQL's length-encoded format.
fn number(fields: &mut Fields) -> Option<usize> {
    match fields.little_endian(1)? {
        marker @ 0xfc..=0xfe => fields.little_endian([2, 3, 8][marker - 0xfc]),
        small => Some(small),
    }
}

fn string(fields: &mut Fields) -> Option<String> {
    let is_null = fields.0.first() == Some(&0xfb);
    let length = number(fields)?;
    Some(if is_null {
        "NULL".into()
    } else {
        text::argument(fields.take_kept(length))
    })
}

/// Formats values of the binary protocol. The first value has bit `offset` in the bitmap `nulls`.
fn binary_values(fields: &mut Fields, types: &[u8], nulls: &[u8], offset: usize) -> String {
    let value = |(bit, kind): (usize, &u8)| match kind {
        _ if nulls.get(bit / 8)? >> (bit % 8) & 1 == 1 => Some("NULL".into()),
        1 => Some((fields.little_endian(1)? as i8).to_string()),
        2 | 13 => Some((fields.little_endian(2)? as i16).to_string()),
        3 | 9 => Some((fields.little_endian(4)? as i32).to_string()),
        4 => Some(f32::from_bits(fields.little_endian(4)? as u32).to_string()),
        5 => Some(f64::from_bits(fields.little_endian(8)? as u64).to_string()),
        8 => Some((fields.little_endian(8)? as i64).to_string()),
        6 => Some("NULL".into()),
        7 | 10..=12 => string(fields).map(|_| "(time)".into()),
        _ => string(fields),
    };
    let values = (offset..).zip(types).map_while(value);
    let mut values: Vec<String> = values.collect();
    values.truncate(MAX_VALUES);
    values.join(", ")
}
