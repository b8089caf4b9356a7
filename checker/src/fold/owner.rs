//! Encodes the owner of a grant for the archive.

use fencepost_history::{Value, json};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

#[derive(Serialize, Deserialize)]
enum Encoded<'a> {
    Null,
    Int(i128),
    Text(&'a str),
    Json(&'a str),
}

pub(super) fn serialize<S: Serializer>(owner: &Value, to: S) -> Result<S::Ok, S::Error> {
    match owner {
        Value::Null => Encoded::Null.serialize(to),
        Value::Int(number) => Encoded::Int(*number).serialize(to),
        Value::Str(text) => Encoded::Text(text).serialize(to),
        other => {
            let mut text = Vec::new();
            json::write_value(&mut text, other);
            Encoded::Json(&String::from_utf8_lossy(&text)).serialize(to)
        }
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
    match Encoded::deserialize(from)? {
        Encoded::Null => Ok(Value::Null),
        Encoded::Int(number) => Ok(Value::Int(number)),
        Encoded::Text(text) => Ok(Value::Str(text.into())),
        Encoded::Json(text) => json::parse_value(text).map_err(de::Error::custom),
    }
}
