//! Summarises the body of an HTTP or WebSocket message.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::redact::{HIDDEN, is_secret};
use super::text;

/// The fields of a JSON object, sorted by name.
pub(super) type Object = BTreeMap<String, Value>;

pub(super) fn describe(body: &[u8]) -> String {
    let body = body.trim_ascii();
    if let Ok(object) = serde_json::from_slice(body) {
        return describe_object(&object);
    }
    // Credentials cannot be recognised in XML, multipart or binary bodies.
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    if body.starts_with(b"<") || body.starts_with(b"--") || body.iter().any(is_binary) {
        return text::hidden(body);
    }
    text::redacted(body)
}

/// Lists the fields as `name=value`.
pub(super) fn describe_object(object: &Object) -> String {
    describe_fields(object.iter())
}

fn describe_fields<'a>(fields: impl Iterator<Item = (&'a String, &'a Value)>) -> String {
    let mut list = String::new();
    for (name, value) in fields {
        // The header of an etcd response would fill the line.
        if name == "header" && value.get("cluster_id").is_some() {
            continue;
        }
        let mut shown = describe_value(value);
        if is_secret(name.as_bytes(), shown.as_bytes()) {
            shown = HIDDEN.into();
        }
        text::append(
            &mut list,
            " ",
            &format!("{}={shown}", text::argument(name.as_bytes())),
        );
    }
    list
}

fn describe_value(value: &Value) -> String {
    match value {
        Value::Object(fields) => format!("{{{}}}", describe_fields(fields.iter())),
        Value::Array(items) => {
            let mut list = String::new();
            for item in items {
                text::append(&mut list, ", ", &describe_value(item));
            }
            format!("[{list}]")
        }
        // The JSON gateways of etcd and Consul encode keys in base64.
        Value::String(string) => match BASE64_STANDARD.decode(string) {
            Ok(decoded) if text::find_lock_name(&decoded).is_some() => text::argument(&decoded),
            _ => text::argument(string.as_bytes()),
        },
        _ => value.to_string(),
    }
}
