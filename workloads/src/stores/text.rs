//! JSON helpers that the Redis, PostgreSQL and etcd stores share for their values and operation
//! logs. In Redis and PostgreSQL, the client writes the start of each log line, and the server
//! completes it with the outcome, such as whether the write was accepted.

use serde_json::{Value as Json, json};

use crate::locks::client::CallError;
use crate::protocol::Hold;

pub(crate) fn text<T: serde::Serialize>(v: &T) -> String {
    serde_json::to_string(v).expect("invariant: items encode")
}

/// Parses a stored value, if there is one.
///
/// # Errors
/// Fails if the contents are not JSON of this type. The error is unknown, because the read was
/// applied and may have raised the highest fencing token.
pub(crate) fn parse<T: serde::de::DeserializeOwned>(
    contents: Option<impl AsRef<[u8]>>,
) -> Result<Option<T>, CallError> {
    contents
        .map(|c| serde_json::from_slice(c.as_ref()))
        .transpose()
        .map_err(|e| CallError::unknown(format!("the store holds an invalid value: {e}")))
}

/// Builds the start of an operation's log line. The server appends the outcome and closes the
/// object.
pub(crate) fn head(op: &str, at: &Hold, more: Json) -> String {
    let mut head = json!({"op": op, "key": at.key, "fence": at.fence, "owner": at.owner});
    if let (Some(head), Json::Object(more)) = (head.as_object_mut(), more) {
        head.extend(more);
    }
    let mut head = text(&head);
    head.pop();
    head
}

/// Adds the field `seq` to log line `n`. `n` counts from 0, and `seq` from 1.
pub(crate) fn numbered(n: usize, line: &str) -> String {
    let rest = line.strip_prefix('{').unwrap_or(line);
    format!("{{\"seq\":{},{rest}", n + 1)
}
