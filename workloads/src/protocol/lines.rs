//! Parses a line of the worker protocol into the right kind of message. `ToWorker` is a line from
//! the controller: a request, or `go`, which resumes a stopped operation. `FromWorker` is a
//! response or an event from a worker. The `cancel` line has no type here, because the built-in
//! worker does not support it.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::error::{ProtocolError, object, put};
use super::event::WorkerEvent;
use super::reply::Reply;
use super::request::{InOrder, OpName, Request};

/// One line to a worker.
#[derive(Clone, Debug, PartialEq)]
pub enum ToWorker {
    Request(Request),
    /// Resumes the operation with this id, which is stopped at a point.
    Go(u64),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Go {
    go: u64,
}

impl ToWorker {
    /// Parses one line, with or without its newline.
    ///
    /// # Errors
    /// Fails if the line is not a valid request or `go`.
    pub fn parse(line: &[u8]) -> Result<ToWorker, ProtocolError> {
        if let Ok(InOrder(request)) = object(line) {
            return Ok(ToWorker::Request(request));
        }
        object(line).map(ToWorker::Request).or_else(|e| {
            let go = object::<Go>(line);
            go.map(|line| ToWorker::Go(line.go)).map_err(|_| e)
        })
    }

    /// Appends the line and its newline.
    pub fn write_line(&self, out: &mut Vec<u8>) {
        match self {
            ToWorker::Request(request) => put(request, out),
            ToWorker::Go(id) => put(&Go { go: *id }, out),
        }
    }
}

/// One line from a worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromWorker {
    Reply(Reply),
    Event(WorkerEvent),
    /// A response whose id matches no pending request.
    Unasked(u64),
}

impl FromWorker {
    /// Parses one line, with or without its newline. A response's fields depend on its request, so
    /// `op_of` must return the op of the pending request with the given id.
    ///
    /// # Errors
    /// Fails if the line is not a valid response or event.
    pub fn parse(
        line: &[u8],
        op_of: impl Fn(u64) -> Option<OpName>,
    ) -> Result<FromWorker, ProtocolError> {
        #[derive(Deserialize)]
        struct Head {
            id: Option<u64>,
            event: Option<IgnoredAny>,
        }
        // Fast path: most lines are responses that start with their id, and need only one parse.
        let answer = |id| Reply::parse(line, op_of(id)?).ok();
        if let Some(reply) = leading_id(line).and_then(answer) {
            return Ok(FromWorker::Reply(reply));
        }
        let head: Head = object(line)?;
        if head.event.is_some() {
            return object(line).map(FromWorker::Event);
        }
        let missing = || ProtocolError("missing field `id` (or `event`)".into());
        let id = head.id.ok_or_else(missing)?;
        match op_of(id) {
            Some(op) => Reply::parse(line, op).map(FromWorker::Reply),
            None => Ok(FromWorker::Unasked(id)),
        }
    }
}

fn leading_id(line: &[u8]) -> Option<u64> {
    let id = line
        .strip_prefix(br#"{"id":"#)?
        .split(|&b| b == b',')
        .next()?;
    str::from_utf8(id).ok()?.parse().ok()
}
