//! Stateless helpers for decoding Fressian, the binary encoding of Jepsen's store file. They look
//! up type tags, and convert numbers and text to the values that the same history has when it is
//! printed as EDN. For example, an infinite float becomes the string `Inf`.

use std::sync::Arc;

use super::bytes::{Bad, Parsed};
use crate::Value;
use crate::intern::Interner;
use crate::raw::text_of;

/// The name of a tag that has its own one-byte code.
pub(super) fn of_code(code: u8) -> Option<&'static str> {
    Some(match code {
        0xB0 => "long[]",
        0xB1 => "double[]",
        0xB2 => "boolean[]",
        0xB3 => "int[]",
        0xB4 => "float[]",
        0xB5 => "Object[]",
        0xC0 => "map",
        0xC1 => "set",
        0xC3 => "uuid",
        0xC4 => "regex",
        0xC5 => "uri",
        0xC6 => "bigint",
        0xC7 => "bigdec",
        0xC8 => "inst",
        0xC9 => "sym",
        0xCA => "key",
        _ => return None,
    })
}

/// The number of fields of a known tag that has no one-byte code.
pub(super) fn fields_of(tag: &str) -> Option<u64> {
    Some(match tag {
        "jepsen.history.Op" => 7,
        "record" | "map-entry" | "ratio" => 2,
        "vec"
        | "atom"
        | "throwable"
        | "date-time"
        | "instant"
        | "multiset"
        | "char"
        | "byte"
        | "persistent-hash-set"
        | "persistent-sorted-set" => 1,
        _ => return None,
    })
}

/// The field names of an operation, in the order in which Jepsen writes them.
pub(super) struct Names(pub [Arc<str>; 6]);

impl Names {
    pub(crate) fn new(interner: &mut Interner) -> Names {
        Names(["index", "time", "type", "process", "f", "value"].map(|n| interner.get(n)))
    }
}

/// Converts a list of alternating keys and values into pairs.
pub(super) fn pairs(items: Vec<Value>, at: u64) -> Parsed<Vec<(Arc<str>, Value)>> {
    let mut members = Vec::with_capacity(items.len() / 2);
    let mut items = items.into_iter();
    while let Some(name) = items.next() {
        let Some(v) = items.next() else {
            return Err(Bad::at(at, "a map has a key with no value"));
        };
        members.push((text_of(name), v));
    }
    Ok(members)
}

pub(super) fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    let mut out = String::with_capacity(2 + 2 * bytes.len());
    out.push_str("0x");
    for b in bytes {
        // Writing to a string cannot fail.
        let _ = write!(out, "{b:02x}");
    }
    out
}

/// Decodes a big-endian two's complement integer. Returns `None` if it exceeds 128 bits.
pub(super) fn whole(bytes: &[u8]) -> Option<i128> {
    let negative = bytes.first()? & 0x80 != 0;
    let fill = if negative { 0xFF } else { 0 };
    let mut all = [fill; 16];
    let extra = bytes.len().saturating_sub(16);
    let (high, low) = bytes.split_at(extra);
    all[16 - low.len()..].copy_from_slice(low);
    let i = i128::from_be_bytes(all);
    (high.iter().all(|b| *b == fill) && (i < 0) == negative).then_some(i)
}

/// Converts a float as EDN prints it: NaN and the infinities become names.
pub(super) fn float(x: f64) -> Value {
    match x {
        _ if x.is_finite() => Value::Float(x),
        _ if x.is_nan() => Value::Str("NaN".into()),
        _ if x > 0.0 => Value::Str("Inf".into()),
        _ => Value::Str("-Inf".into()),
    }
}

/// Converts an `f32` through its shortest decimal form, which is what EDN prints.
pub(super) fn single(x: f32) -> Value {
    float(x.to_string().parse().unwrap_or(x.into()))
}

/// Truncates an untrusted name for an error message.
pub(super) fn clipped(name: &str) -> String {
    match name.char_indices().nth(40) {
        Some((n, _)) => format!("{}…", &name[..n]),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_of_any_length() {
        for (bytes, want) in [
            (&[][..], None),
            (&[0][..], Some(0)),
            (&[0xFF], Some(-1)),
            (&[0x80], Some(-128)),
            (&[0, 0x80], Some(128)),
            (&[0xFF; 20], Some(-1)),
            (&[0x7F; 17], None),
        ] {
            assert_eq!(whole(bytes), want, "{bytes:?}");
        }
        let mut most = vec![0];
        most.extend(i128::MAX.to_be_bytes());
        assert_eq!(whole(&most), Some(i128::MAX));
        most[1] = 0xFF;
        assert_eq!(whole(&most), None);
    }
}
