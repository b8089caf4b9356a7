//! The reference store's protocol: pipelined JSON lines over TCP, with responses in request order
//! (docs/reference/worker-protocol.md).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::protocol::{Fence, Item};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verb {
    Read,
    ReadSet,
    Write,
    Add,
    /// Returns all of a key's contents. It is not logged and checks no token.
    Final,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Ask {
    pub id: u64,
    pub op: Verb,
    pub key: Arc<str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<Fence>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Item>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prev: Option<Item>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub element: Option<Item>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<Vec<Item>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Told {
    pub id: u64,
    pub ok: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Item>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set: Option<Vec<Item>>,
    /// The highest token accepted for the key, after this operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub highest: Option<Fence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
