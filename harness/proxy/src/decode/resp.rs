//! Decodes the Redis protocol, RESP2 and RESP3.

use std::collections::VecDeque;

use fencepost_secrets::passwords::HIDDEN;

use super::error_reply::ErrorReply;
use super::input::{Input, Stop, require};
use super::message::{Announces, Dialogue, Purpose, Redirect};
use super::protocol::{MAX_PENDING, Output, Protocol};
use super::redis_error::{self, Commands, UNKNOWN_COMMAND};
use super::{announce, lua, text};

/// The most scalar values that are kept of one message.
const MAX_SCALARS: usize = 32;
const MAX_DEPTH: usize = 32;
/// A transaction with more commands than this has no error reply.
const MAX_REFUSED: usize = 64;

/// The kind of an inline command, which has no type byte.
const INLINE: u8 = 0;

/// A command or reply, with its aggregates flattened.
#[derive(Default)]
struct Message {
    start: u64,
    /// The type byte of the outermost value.
    kind: u8,
    /// The type byte and the contents of each scalar.
    scalars: Vec<(u8, Vec<u8>)>,
}

impl Message {
    fn scalar(&self, index: usize) -> &[u8] {
        self.scalars.get(index).map_or(&[], |(_, bytes)| bytes)
    }

    fn word(&self, index: usize) -> String {
        text::argument(self.scalar(index)).to_uppercase()
    }

    fn push(&mut self, kind: u8, bytes: Vec<u8>) {
        let count = self.scalars.len();
        if count < MAX_SCALARS || (count == MAX_SCALARS && text::find_lock_name(&bytes).is_some()) {
            self.scalars.push((kind, bytes));
        }
    }
}

#[derive(Default)]
struct Parser {
    message: Message,
    /// The type byte and the number of missing elements of each open aggregate.
    open: Vec<(u8, usize)>,
    /// The type byte and the length of the string that comes next.
    bulk: Option<(u8, usize)>,
}

impl Parser {
    fn next(&mut self, input: &mut Input, from_client: bool) -> Result<Message, Stop> {
        loop {
            let (kind, bytes) = if let Some((kind, length)) = self.bulk {
                let mut bytes = input.block(length + 2)?;
                require(bytes.get(length).is_none_or(|byte| *byte == b'\r'))?;
                bytes.truncate(length);
                self.bulk = None;
                (kind, bytes)
            } else {
                let start = input.position();
                let line = input.line()?;
                if self.open.is_empty() {
                    self.message.start = start;
                    self.message.kind = line.first().copied().unwrap_or(INLINE);
                    if from_client && self.message.kind != b'*' {
                        return inline(start, &line);
                    }
                }
                match self.header(&line)? {
                    Some(scalar) => scalar,
                    None => continue,
                }
            };
            if !matches!(kind, b'*' | b'|') && self.open.iter().all(|(kind, _)| *kind != b'|') {
                self.message.push(kind, bytes);
            }
            if kind != b'|' && self.close_element() {
                return Ok(std::mem::take(&mut self.message));
            }
        }
    }

    /// Parses the first line of a value. Returns the value if that line contains all of it.
    fn header(&mut self, line: &[u8]) -> Result<Option<(u8, Vec<u8>)>, Stop> {
        let (&kind, rest) = line.split_first().ok_or(Stop::Undecodable)?;
        if b"+-:,(#_".contains(&kind) {
            return Ok(Some((kind, rest.to_vec())));
        }
        if rest == b"-1" {
            if self.open.is_empty() {
                self.message.kind = b'_';
            }
            return Ok(Some((b'_', Vec::new())));
        }
        let length = str::from_utf8(rest)
            .ok()
            .and_then(|n| n.parse::<u32>().ok());
        let length = length.ok_or(Stop::Undecodable)? as usize;
        match kind {
            b'$' | b'=' | b'!' => self.bulk = Some((kind, length)),
            b'|' if length == 0 => return Ok(Some((kind, Vec::new()))),
            b'*' | b'~' | b'>' | b'%' if length == 0 => return Ok(Some((b'*', Vec::new()))),
            b'*' | b'~' | b'>' => self.open.push((kind, length)),
            b'%' | b'|' => self.open.push((kind, 2 * length)),
            _ => return Err(Stop::Undecodable),
        }
        require(self.open.len() <= MAX_DEPTH).map(|()| None)
    }

    /// Counts a complete value toward its enclosing aggregates. Returns whether the message ends.
    fn close_element(&mut self) -> bool {
        while let Some((_, missing)) = self.open.last_mut() {
            *missing -= 1;
            // An attribute precedes a value, and is not an element itself.
            if *missing > 0 || matches!(self.open.pop(), Some((b'|', _))) {
                return false;
            }
        }
        true
    }
}

fn inline(start: u64, line: &[u8]) -> Result<Message, Stop> {
    let mut message = Message {
        start,
        ..Message::default()
    };
    for word in shlex::bytes::split(line).ok_or(Stop::Undecodable)? {
        message.push(b'$', word);
    }
    let is_name = |byte: &u8| byte.is_ascii_alphabetic() || b"._".contains(byte);
    require(message.scalar(0).iter().all(is_name)).map(|()| message)
}

/// A command that awaits its reply.
struct Pending {
    /// The request's id, or `None` for the commands of a transaction before `EXEC`.
    id: Option<u64>,
    /// Whether the reply can contain credentials.
    secret: bool,
    /// The name and the first channel of a command that subscribes or unsubscribes.
    subscription: Option<(String, String)>,
    announces: Announces,
}

struct Transaction {
    start: u64,
    command: String,
    text: String,
    secret: bool,
    /// What each queued request runs, or `None` if it cannot fail.
    queued: Vec<Option<Commands>>,
}

impl Transaction {
    fn error_reply(self) -> Option<ErrorReply> {
        let can_fail = self.queued.iter().any(Option::is_some) && self.queued.len() <= MAX_REFUSED;
        can_fail.then_some(ErrorReply::RedisTransaction(self.queued))
    }
}

#[derive(Default)]
pub(super) struct Resp {
    commands: Parser,
    replies: Parser,
    pending: VecDeque<Pending>,
    transaction: Option<Transaction>,
    /// Whether the client has subscribed. In RESP2, published messages look like ordinary arrays.
    subscribed: bool,
}

impl Resp {
    /// The error reply to a command outside a transaction. A subscriber's `PING` has none, because
    /// the error is raised by a script, and a RESP2 subscriber cannot run scripts.
    fn error_reply(&self, name: &str, message: &Message) -> Option<ErrorReply> {
        let subscribes = self
            .pending
            .back()
            .is_some_and(|p| p.subscription.is_some());
        let reply = refusable_commands(name, message).map(ErrorReply::Redis);
        reply.filter(|_| name != "PING" || !(self.subscribed || subscribes))
    }
}

impl Dialogue for Resp {
    fn announces_addresses(&self) -> bool {
        true
    }

    fn redirect(&self, response: &[u8], announces: Announces, to: &Redirect) -> Option<Vec<u8>> {
        (!to.hosts.is_empty()).then(|| announce::redis(response, announces, to.hosts))
    }
}

impl Protocol for Resp {
    fn dialogue(&self) -> Option<&dyn Dialogue> {
        Some(self)
    }

    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let message = self.commands.next(input, true)?;
        if message.scalars.is_empty() {
            return Ok(());
        }
        let name = message.word(0);
        let (command, text, mut secret) = describe_command(&name, &message);
        // Without a reply to every command, replies cannot be matched.
        require(command != "CLIENT REPLY" && self.pending.len() < MAX_PENDING)?;
        let announces = match &*name {
            "CLUSTER" | "SENTINEL" => Announces::Topology,
            _ => Announces::Nothing,
        };
        let mut id = None;
        if let Some(transaction) = &mut self.transaction {
            if !transaction.command.split(' ').any(|seen| seen == name) {
                text::append(&mut transaction.command, " ", &name);
            }
            text::append(&mut transaction.text, "; ", &text);
            transaction.secret |= secret;
            let ends = matches!(&*name, "EXEC" | "DISCARD" | "RESET");
            if let Some(whole) = self.transaction.take_if(|_| ends) {
                secret = whole.secret;
                id = Some(output.request(
                    whole.start,
                    Purpose::Operation,
                    &whole.command,
                    &whole.text,
                ));
                if name == "EXEC" {
                    output.can_fail(whole.error_reply());
                }
            } else if let Some(open) = &mut self.transaction {
                open.queued.push(refusable_commands(&name, &message));
            }
        } else if name == "MULTI" {
            self.transaction = Some(Transaction {
                start: message.start,
                command,
                text,
                secret,
                queued: Vec::new(),
            });
        } else {
            let purpose = match &*name {
                "HELLO" | "AUTH" | "CLIENT" | "SELECT" | "COMMAND" | "READONLY" => {
                    Purpose::Handshake
                }
                "PING" => Purpose::Keepalive,
                _ => Purpose::Operation,
            };
            id = Some(output.request(message.start, purpose, &command, &text));
            output.can_fail(self.error_reply(&name, &message));
            // The source of a script may contain values, so its calls stand for it.
            match name.trim_end_matches("_RO") {
                "EVAL" => output.runs_script(script_calls(&text)),
                "EVALSHA" | "FCALL" => output.runs_script(&message.word(1)),
                _ => {}
            }
        }
        let subscription = name.ends_with("SUBSCRIBE").then(|| (name, message.word(1)));
        self.pending.push_back(Pending {
            id,
            secret,
            subscription,
            announces,
        });
        Ok(())
    }

    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let message = self.replies.next(input, false)?;
        let (is_push, is_array) = (message.kind == b'>', message.kind == b'*');
        let name = message.word(0);
        let awaited = self.pending.front().and_then(|p| p.subscription.as_ref());
        if name.ends_with("SUBSCRIBE")
            && (is_push || is_array && (self.subscribed || awaited.is_some()))
        {
            self.subscribed = is_array && message.scalar(2) != b"0";
            // Each channel is confirmed separately. The first confirmation is the response.
            let is_first = awaited.is_some_and(|(command, channel)| {
                *command == name && (*channel == message.word(1) || *channel == text::argument(b""))
            });
            if !is_first {
                return Ok(());
            }
        } else if is_push || (is_array && self.subscribed && name.ends_with("MESSAGE")) {
            let channel = message.scalar(if name == "PMESSAGE" { 2 } else { 1 });
            if channel == b"+switch-master" {
                output.announces = Announces::NewPrimary;
            }
            output.response(None, &describe_reply(&message));
            return Ok(());
        } else if message.kind == b'+' && name == "RESET" {
            self.subscribed = false;
        }
        let pending = self.pending.pop_front();
        output.announces = pending.as_ref().map(|p| p.announces).unwrap_or_default();
        match pending {
            Some(Pending { id: None, .. }) => {}
            Some(Pending {
                id, secret: true, ..
            }) => output.response(id, &describe_secret_reply(&message)),
            pending => output.response(pending.and_then(|p| p.id), &describe_reply(&message)),
        }
        Ok(())
    }
}

/// The commands that a request runs, or `None` if it has no error reply.
fn refusable_commands(name: &str, message: &Message) -> Option<Commands> {
    redis_error::can_fail(name).then(|| match name {
        "EVAL" => lua::commands(message.scalar(1)),
        "EVALSHA" => lua::commands_of_digest(message.scalar(1)),
        "FCALL" => vec![UNKNOWN_COMMAND.into()],
        // Only the server knows whether the first argument is a subcommand.
        _ => vec![format!("{name}|{}", message.word(1))],
    })
}

/// Extracts a script's calls from a request's text: `get,del` from `EVAL {get,del} key`.
fn script_calls(text: &str) -> &str {
    let calls = text.strip_prefix("EVAL {");
    calls
        .and_then(|calls| calls.split('}').next())
        .unwrap_or("")
}

/// Returns the command's name, its line for the trace, and whether it can have secret arguments.
fn describe_command(name: &str, message: &Message) -> (String, String, bool) {
    const CONTAINERS: &str =
        "ACL CLIENT CLUSTER CONFIG FUNCTION OBJECT PUBSUB SCRIPT SENTINEL XGROUP XINFO";
    let has_subcommand = message.scalars.len() > 1 && CONTAINERS.split(' ').any(|c| c == name);
    let (command, first) = if has_subcommand {
        (format!("{name} {}", message.word(1)), 2)
    } else {
        (name.to_owned(), 1)
    };
    // The index of the first argument that is hidden.
    let hidden = match (name, &*command) {
        ("AUTH" | "ACL", _) | (_, "SENTINEL SET" | "SENTINEL CONFIG") => first,
        ("HELLO", _) => 2,
        ("CONFIG", _) => 3,
        ("MIGRATE", _) => 4,
        _ => usize::MAX,
    };
    let mut line = command.clone();
    for (index, (_, bytes)) in message.scalars.iter().enumerate().skip(first) {
        let argument = match (&*command, index) {
            _ if index >= hidden => {
                text::append(&mut line, " ", HIDDEN);
                break;
            }
            ("EVAL" | "EVAL_RO", 1) | ("SCRIPT LOAD", 2) => lua::describe(bytes),
            ("EVALSHA" | "EVALSHA_RO", 1) => lua::describe_digest(bytes),
            // The number of keys.
            ("EVAL" | "EVAL_RO" | "EVALSHA" | "EVALSHA_RO" | "FCALL" | "FCALL_RO", 2) => continue,
            _ => text::argument(bytes),
        };
        text::append(&mut line, " ", &argument);
    }
    (command, line, hidden != usize::MAX)
}

fn describe_reply(message: &Message) -> String {
    let mut list = String::new();
    for (kind, bytes) in &message.scalars {
        let scalar = match kind {
            b'_' => "nil".into(),
            b'#' => (bytes == b"t").to_string(),
            b'$' | b'=' if !bytes.is_empty() => format!("\"{}\"", text::argument(bytes)),
            b'$' => text::argument(bytes),
            _ => text::redacted(bytes),
        };
        text::append(&mut list, ", ", &scalar);
    }
    if b"*~>%".contains(&message.kind) {
        list = format!("[{list}]");
    }
    list
}

/// Describes the reply to a secret command. An error shows only its code, as it may quote secrets.
fn describe_secret_reply(message: &Message) -> String {
    match (message.kind, message.scalar(0)) {
        (b'+', b"OK") => "OK".into(),
        (b'-', error) => text::escape(error.split(|b| *b == b' ').next().unwrap_or_default()),
        _ => HIDDEN.into(),
    }
}
