//! Decodes the ZooKeeper client protocol.

use std::collections::VecDeque;

use fencepost_secrets::passwords::mask_bytes;

use super::input::{Fields, Input, Stop, big_endian, require};
use super::message::Purpose;
use super::protocol::{MAX_PENDING, Output, Protocol};
use super::text;

const WATCH_EVENT_XID: i32 = -1;
/// The largest frame that is decoded. It is far above the server's default limit of 1 MB.
const MAX_FRAME: usize = 1 << 28;

#[derive(Default)]
struct Parser {
    start: u64,
    length: Option<usize>,
    frames: u64,
}

impl Parser {
    fn next(&mut self, input: &mut Input) -> Result<Vec<u8>, Stop> {
        let length = match self.length {
            Some(length) => length,
            None => {
                self.start = input.position();
                *self.length.insert(big_endian(&input.block(4)?))
            }
        };
        require(length <= MAX_FRAME)?;
        let frame = input.block(length)?;
        self.length = None;
        self.frames += 1;
        Ok(frame)
    }
}

struct Pending {
    xid: i32,
    operation: &'static str,
    id: u64,
}

#[derive(Default)]
pub(super) struct ZooKeeper {
    requests: Parser,
    responses: Parser,
    connect: Option<u64>,
    pending: VecDeque<Pending>,
}

impl Protocol for ZooKeeper {
    fn client(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let frame = self.requests.next(input)?;
        let start = self.requests.start;
        if self.requests.frames == 1 {
            self.connect = Some(output.request(start, Purpose::Handshake, "connect", "connect"));
            return Ok(());
        }
        require(self.pending.len() < MAX_PENDING)?;
        let mut fields = Fields(&frame);
        let xid = fields.i32().ok_or(Stop::Undecodable)?;
        let operation = fields
            .i32()
            .and_then(operation_name)
            .ok_or(Stop::Undecodable)?;
        let mut text = String::new();
        describe_request(operation, &mut fields, &mut text);
        let purpose = match operation {
            "auth" | "sasl" | "setWatches" => Purpose::Handshake,
            "ping" => Purpose::Keepalive,
            // Clients sync the root to prove that the leader still knows their session.
            "sync" if text == "sync /" => Purpose::Keepalive,
            _ => Purpose::Operation,
        };
        let id = output.request(start, purpose, operation, &text);
        self.pending.push_back(Pending { xid, operation, id });
        Ok(())
    }

    fn server(&mut self, input: &mut Input, output: &mut Output) -> Result<(), Stop> {
        let frame = self.responses.next(input)?;
        let mut fields = Fields(&frame);
        if let Some(id) = self.connect.take() {
            let (_version, timeout) = (fields.i32(), fields.i32());
            output.response(
                Some(id),
                if timeout > Some(0) {
                    "OK"
                } else {
                    "SessionExpired"
                },
            );
            return Ok(());
        }
        let (Some(xid), Some(_zxid), Some(error)) = (fields.i32(), fields.take(8), fields.i32())
        else {
            return Err(Stop::Undecodable);
        };
        if xid == WATCH_EVENT_XID {
            output.response(None, &describe_event(fields).ok_or(Stop::Undecodable)?);
            return Ok(());
        }
        let position = self.pending.iter().position(|pending| pending.xid == xid);
        let pending = position
            .and_then(|at| self.pending.remove(at))
            .ok_or(Stop::Undecodable)?;
        let text = if error == 0 {
            describe_result(pending.operation, fields)
        } else {
            Some(error_name(error))
        };
        output.response(Some(pending.id), text.as_deref().unwrap_or("OK"));
        Ok(())
    }
}

/// The name of an operation code. Operations that differ only in what they return share a name.
fn operation_name(code: i32) -> Option<&'static str> {
    Some(match code {
        1 | 15 => "create",
        2 => "delete",
        3 => "exists",
        4 => "getData",
        5 => "setData",
        6 => "getACL",
        7 => "setACL",
        8 | 12 => "getChildren",
        9 => "sync",
        11 => "ping",
        13 => "check",
        14 => "multi",
        16 => "reconfig",
        17 => "checkWatches",
        18 => "removeWatches",
        19 => "createContainer",
        21 => "createTTL",
        22 => "multiRead",
        100 => "auth",
        101 | 105 => "setWatches",
        102 => "sasl",
        103 => "getEphemerals",
        104 => "getAllChildrenNumber",
        106 => "addWatch",
        107 => "whoAmI",
        -11 => "closeSession",
        _ => return None,
    })
}

fn error_name(code: i32) -> String {
    let name = match code {
        -4 => "ConnectionLoss",
        -6 => "Unimplemented",
        -7 => "OperationTimeout",
        -8 => "BadArguments",
        -101 => "NoNode",
        -102 => "NoAuth",
        -103 => "BadVersion",
        -108 => "NoChildrenForEphemerals",
        -110 => "NodeExists",
        -111 => "NotEmpty",
        -112 => "SessionExpired",
        -114 => "InvalidACL",
        -115 => "AuthFailed",
        -118 => "SessionMoved",
        -119 => "NotReadOnly",
        -121 => "NoWatcher",
        _ => return format!("error {code}"),
    };
    name.into()
}

/// Describes a request in `line`, up to the point at which it was truncated. ACLs are never shown,
/// because they contain password digests.
fn describe_request(operation: &str, fields: &mut Fields, line: &mut String) -> Option<()> {
    let mut add = |word: &str| text::append(line, " ", word);
    add(operation);
    match operation {
        "auth" | "sasl" | "setWatches" | "ping" | "reconfig" | "whoAmI" | "closeSession" => {
            return Some(());
        }
        "multi" | "multiRead" => loop {
            let (code, _error) = multi_header(fields)?;
            let operation = operation_name(code).filter(|name| !name.starts_with("multi"))?;
            describe_request(operation, fields, line)?;
        },
        _ => add(&describe_path(fields.string()?)),
    }
    if operation == "setData" || operation.starts_with("create") {
        let data = fields.string()?;
        if !data.is_empty() {
            add(&format!("\"{}\"", text::argument(data)));
        }
    }
    match operation {
        "create" | "createContainer" | "createTTL" => {
            for _ in 0..fields.i32()? {
                let _acl = (fields.i32()?, fields.string()?, fields.string()?);
            }
            match fields.i32()? {
                1 => add("ephemeral"),
                2 | 6 => add("sequential"),
                3 => add("ephemeral sequential"),
                _ => {}
            }
            if operation == "createTTL" {
                add(&format!("ttl={}", big_endian(fields.take(8)?)));
            }
        }
        "delete" | "setData" | "check" => match fields.i32()? {
            -1 => {}
            version => add(&format!("version={version}")),
        },
        "exists" | "getData" | "getChildren" if fields.take(1)? == [1] => add("watch"),
        _ => {}
    }
    Some(())
}

/// The operation and the error of the next part of a multi, or `None` after the last part.
fn multi_header(fields: &mut Fields) -> Option<(i32, i32)> {
    let (code, done, error) = (fields.i32()?, fields.take(1)?, fields.i32()?);
    (done == [0]).then_some((code, error))
}

/// Describes the result of an operation, or returns `None` if it has no data to show.
fn describe_result(operation: &str, mut fields: Fields) -> Option<String> {
    match operation {
        "create" | "createContainer" | "createTTL" => fields
            .string()?
            .rsplit(|byte| *byte == b'/')
            .next()
            .map(describe_path),
        "getData" => Some(format!("\"{}\"", text::redacted(fields.string()?))),
        "getChildren" | "getEphemerals" => {
            let mut list = String::new();
            let count = usize::try_from(fields.i32()?).ok()?;
            for child in std::iter::from_fn(|| fields.string()).take(count) {
                text::append(&mut list, ", ", &describe_path(child));
            }
            Some(format!("[{list}]"))
        }
        // If a multi fails, every part is an error, and those before the cause have code 0.
        "multi" => loop {
            multi_header(&mut fields).filter(|(code, _)| *code == -1)?;
            match fields.i32()? {
                0 => {}
                error => return Some(error_name(error)),
            }
        },
        _ => None,
    }
}

fn describe_event(mut fields: Fields) -> Option<String> {
    let (kind, _state, path) = (fields.i32()?, fields.i32()?, fields.string()?);
    let name = match kind {
        1 => "NodeCreated",
        2 => "NodeDeleted",
        3 => "NodeDataChanged",
        4 => "NodeChildrenChanged",
        _ => "WatchEvent",
    };
    Some(format!("{name} {}", describe_path(path)))
}

/// Formats a path. Long node names are cut at the start, because they end with the sequence number.
fn describe_path(path: &[u8]) -> String {
    const LONGEST: usize = 24;
    const TAIL: usize = 16;
    let path = mask_bytes(path);
    let names = path.split(|byte| *byte == b'/').map(|name| {
        if name.len() > LONGEST && text::find_lock_name(name).is_none() {
            format!("…{}", text::escape(&name[name.len() - TAIL..]))
        } else {
            text::escape(name)
        }
    });
    names.collect::<Vec<_>>().join("/")
}
