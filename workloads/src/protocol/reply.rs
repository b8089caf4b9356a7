//! A worker's responses to requests.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::{ProtocolError, object, put};
use super::event::none_given;
use super::own_store::DeclaredStore;
use super::promises::Promises;
use super::request::OpName;
use super::scalar::{Fence, Item};

/// The response to `init`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hello {
    pub protocol: u32,
    pub name: Arc<str>,
    /// How many clients the worker can run.
    pub clients: u32,
    /// The named points at which it can stop an operation.
    #[serde(default)]
    pub points: Vec<Arc<str>>,
    /// Whether it checks its own deadline before it writes.
    #[serde(default)]
    pub deadline: bool,
    /// The guarantees in which its lock differs from the service's.
    #[serde(default, skip_serializing_if = "Promises::is_empty")]
    pub promises: Promises,
    /// Present if it has a store of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<Box<DeclaredStore>>,
}

/// A lock was acquired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Granted {
    pub owner: Arc<str>,
    pub fence: Option<Fence>,
    /// The token that the worker reported, if it was refused because it is below zero.
    #[serde(skip)]
    pub negative_fence: Option<i64>,
    /// Lease as granted, in ms; `None` without a lease.
    pub ttl_ms: Option<u64>,
    /// The id of the last request that the worker had read before it sent the successful attempt,
    /// if it reports one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
}

/// A grant that a worker believes it holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    pub key: Arc<str>,
    pub owner: Arc<str>,
    pub fence: Option<Fence>,
}

/// The outcome of a request. For `ok`, it is written as the `value` field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Answer {
    Value(Option<Item>),
    Claims(Vec<Claim>),
    /// The request provably had no effect, and never will.
    Fail(Arc<str>),
    /// The outcome is unknown. The request may have taken effect, or may do so later.
    Info(Arc<str>),
    #[serde(untagged)]
    Hello(Hello),
    #[serde(untagged)]
    Granted(Granted),
    #[serde(untagged)]
    Renewed {
        ttl_ms: Option<u64>,
    },
    /// The lock was released. `held` is whether it was still held, if the service reports that.
    #[serde(untagged)]
    Released {
        held: Option<bool>,
    },
    /// A write, an add or a close was done.
    #[serde(untagged)]
    Done,
}

/// A worker's response to request `id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub id: u64,
    pub answer: Answer,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Ok,
    Fail,
    Info,
}

/// A complete response line. `T` is the value of an `ok`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<T> {
    id: u64,
    #[serde(rename = "type")]
    kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Arc<str>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Renewed {
    ttl_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Released {
    held: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    value: Option<Item>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claims {
    claims: Vec<Claim>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

impl Reply {
    /// Parses the response to a request of this op.
    ///
    /// # Errors
    /// Fails if the line is not such a response. The message names the op.
    pub fn parse(line: &[u8], op: OpName) -> Result<Reply, ProtocolError> {
        let read = match op {
            OpName::Init => read(line, |v| v.map(Answer::Hello)),
            OpName::Acquire => read(line, |v| v.map(Answer::Granted)),
            OpName::Renew => read(line, |v: Option<Renewed>| {
                let ttl_ms = v.unwrap_or_default().ttl_ms;
                Some(Answer::Renewed { ttl_ms })
            }),
            OpName::Release => read(line, |v: Option<Released>| {
                v.map(|v| Answer::Released { held: v.held })
            }),
            OpName::Read => read(line, |v: Option<Stored>| v.map(|v| Answer::Value(v.value))),
            OpName::Ping => read(line, |v: Option<Claims>| {
                v.map(|v| Answer::Claims(v.claims))
            }),
            OpName::Begin | OpName::Write | OpName::Add | OpName::Close => {
                read(line, |_: Option<Nothing>| Some(Answer::Done))
            }
        };
        read.map_err(|e| ProtocolError(format!("in the response to {op}: {e}")))
    }

    /// Appends the line and its newline.
    pub fn write_line(&self, out: &mut Vec<u8>) {
        let (kind, error) = match &self.answer {
            Answer::Fail(why) => (Kind::Fail, Some(why.clone())),
            Answer::Info(why) => (Kind::Info, Some(why.clone())),
            _ => (Kind::Ok, None),
        };
        let carries = kind == Kind::Ok && self.answer != Answer::Done;
        let line = Line {
            id: self.id,
            kind,
            value: carries.then_some(&self.answer),
            error,
        };
        put(&line, out);
    }
}

fn read<T: DeserializeOwned>(
    line: &[u8],
    ok: impl FnOnce(Option<T>) -> Option<Answer>,
) -> Result<Reply, ProtocolError> {
    let line: Line<T> = object(line)?;
    let wrong = |text: &str| Err(ProtocolError(text.into()));
    let answer = match (line.kind, line.error) {
        (Kind::Ok, Some(_)) => {
            return wrong(
                "an ok response must not have an `error`: respond with fail or info instead",
            );
        }
        (Kind::Ok, None) => match ok(line.value) {
            Some(answer) => answer,
            None => return wrong("missing field `value`"),
        },
        (Kind::Fail, error) => Answer::Fail(error.unwrap_or_else(none_given)),
        (Kind::Info, error) => Answer::Info(error.unwrap_or_else(none_given)),
    };
    Ok(Reply {
        id: line.id,
        answer,
    })
}

#[cfg(test)]
#[path = "reply_tests.rs"]
mod tests;
