//! Lines from the controller to a worker.

use std::fmt;
use std::sync::Arc;

pub use fencepost_history::Mode;
use fencepost_history::words;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::scalar::{Fence, Item};

/// Free-form parameters of a system or store.
pub type Params = serde_json::Map<String, serde_json::Value>;

words! {
    /// A request's `op`.
    OpName {
        Init = "init",
        Acquire = "acquire",
        Renew = "renew",
        Release = "release",
        Begin = "begin",
        Read = "read",
        Write = "write",
        Add = "add",
        Ping = "ping",
        Close = "close",
    }
}

/// A server of the system under test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    pub name: String,
    /// `host:port`.
    pub addr: String,
}

/// The lock system that a worker is to use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SystemConf {
    pub name: String,
    #[serde(default)]
    pub endpoints: Vec<Endpoint>,
    #[serde(default)]
    pub params: Params,
}

/// The store that the lock guards.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreConf {
    pub kind: String,
    /// The address as `host:port`. It is empty if this kind of store needs none.
    #[serde(default)]
    pub addr: String,
    #[serde(default = "yes")]
    pub fenced: bool,
    #[serde(default)]
    pub params: Params,
}

fn yes() -> bool {
    true
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Init {
    pub protocol: u32,
    pub worker: u32,
    pub clients: u32,
    #[serde(default)]
    pub seed: u64,
    pub system: SystemConf,
    pub store: StoreConf,
    /// The default lease to request, in milliseconds. It is `None` for locks without a lease.
    pub ttl_ms: Option<u64>,
    /// The timeout for one call to the service or store, in milliseconds.
    pub timeout_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acquire {
    pub client: u32,
    pub key: Arc<str>,
    #[serde(default)]
    pub mode: Mode,
    pub ttl_ms: Option<u64>,
    /// How long to wait for a busy lock, in ms; 0 tries once.
    #[serde(default)]
    pub wait_ms: u64,
    /// Capacity of a semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permits: Option<u32>,
    /// The worker neither renews nor claims the grant, so the controller decides when it is
    /// renewed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unattended: bool,
}

/// Identifies a grant in a request. These are all the fields of `release`, `begin` and `read`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hold {
    pub client: u32,
    pub key: Arc<str>,
    pub owner: Arc<str>,
    pub fence: Option<Fence>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Renew {
    #[serde(flatten)]
    pub hold: Hold,
    pub ttl_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write {
    #[serde(flatten)]
    pub hold: Hold,
    pub value: Item,
    pub prev: Option<Item>,
    /// One of the `other_writes` of the worker's own store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_at: Option<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Add {
    #[serde(flatten)]
    pub hold: Hold,
    pub element: Item,
    /// Pause between reading the set and writing it back, in ms.
    #[serde(default)]
    pub work_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_at: Option<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
pub enum Op {
    Init(Box<Init>),
    Acquire(Acquire),
    Renew(Renew),
    Release(Hold),
    /// Only a worker whose own store has declared `begins` gets this.
    Begin(Hold),
    Read(Hold),
    Write(Write),
    Add(Add),
    #[serde(deserialize_with = "nothing")]
    Ping,
    #[serde(deserialize_with = "nothing")]
    Close,
}

/// Rejects extra fields, which serde would otherwise ignore.
fn nothing<'de, D: Deserializer<'de>>(d: D) -> Result<(), D::Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Nothing {}
    Nothing::deserialize(d).map(|Nothing {}| ())
}

impl Op {
    pub fn name(&self) -> OpName {
        match self {
            Op::Init(_) => OpName::Init,
            Op::Acquire(_) => OpName::Acquire,
            Op::Renew(_) => OpName::Renew,
            Op::Release(_) => OpName::Release,
            Op::Begin(_) => OpName::Begin,
            Op::Read(_) => OpName::Read,
            Op::Write(_) => OpName::Write,
            Op::Add(_) => OpName::Add,
            Op::Ping => OpName::Ping,
            Op::Close => OpName::Close,
        }
    }
}

/// A request. Its nullable fields (`fence`, `ttl_ms`, `prev`) are written as null rather than
/// omitted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Request {
    pub id: u64,
    #[serde(flatten)]
    pub op: Op,
}

/// A fast parser for the frequent requests, if they start with `id` and `op` as the controller
/// writes them. [`Request`] accepts any field order, but copies all fields twice to do so.
pub(super) struct InOrder(pub Request);

impl<'de> Deserialize<'de> for InOrder {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct V;
        impl<'de> Visitor<'de> for V {
            type Value = InOrder;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("`id`, `op`, and the rest")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<InOrder, A::Error> {
                let other = || Err(A::Error::custom("another request"));
                let (Some(("id", id)), Some(("op", op))) = (map.next_entry()?, map.next_entry()?)
                else {
                    return other();
                };
                let rest = MapAccessDeserializer::new(map);
                let op = match op {
                    OpName::Acquire => Op::Acquire(Acquire::deserialize(rest)?),
                    OpName::Release => Op::Release(Hold::deserialize(rest)?),
                    OpName::Read => Op::Read(Hold::deserialize(rest)?),
                    OpName::Write => Op::Write(Write::deserialize(rest)?),
                    _ => return other(),
                };
                Ok(InOrder(Request { id, op }))
            }
        }
        d.deserialize_map(V)
    }
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
