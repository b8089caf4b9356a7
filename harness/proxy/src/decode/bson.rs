//! Summarises BSON, the document format of MongoDB, for a line of a trace.
//!
//! The decoder keeps only the start of a long message, whereas the `bson` crate reads only complete
//! documents. This module therefore closes a truncated document first, and shows the start of the
//! value that was cut.

use bson::spec::{BinarySubtype, ElementType};
use bson::{RawBsonRef, RawDocumentBuf};
use fencepost_secrets::passwords::{HIDDEN, is_secret};

use super::input::Fields;
use super::text;

// The opcodes of the messages that carry documents.
pub(super) const OP_REPLY: usize = 1;
pub(super) const OP_QUERY: usize = 2004;
pub(super) const OP_MSG: usize = 2013;

const MAX_DEPTH: usize = 8;
const MAX_ARRAY_ITEMS: usize = 8;

/// Bookkeeping fields of drivers and servers. They are omitted because they would fill the trace
/// line.
const OMITTED: &str = "$db lsid txnNumber $clusterTime $readPreference operationTime electionId opTime \
    ordered multi apiVersion maxTimeMS ns";

/// Returns each field's name and text. It stops after a field that is truncated or malformed.
pub(super) fn fields(document: &[u8]) -> Vec<(String, String)> {
    fields_at(document, 0)
}

pub(super) fn join(fields: &[(String, String)]) -> String {
    let mut list = String::new();
    for (name, value) in fields {
        text::append(&mut list, " ", &format!("{name}={value}"));
    }
    list
}

/// Whether the document, which may be truncated, has a field with this name.
pub(super) fn has_field(document: &[u8], name: &str) -> bool {
    close(document)
        .iter_elements()
        .flatten()
        .any(|element| element.key() == name)
}

/// Prefixes the bytes with their length. As in a document or a message, the length counts its own
/// four bytes.
pub(super) fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32 + 4).to_le_bytes(), bytes].concat()
}

/// Consumes the next BSON document, including its length prefix.
pub(super) fn document<'a>(input: &mut Fields<'a>) -> Option<&'a [u8]> {
    let length = Fields(input.0)
        .little_endian(4)
        .filter(|length| *length >= 5)?;
    Some(input.take_kept(length))
}

/// Gives a document, which may be truncated, a correct length and a terminator.
fn close(document: &[u8]) -> RawDocumentBuf {
    let elements = document.get(4..).unwrap_or_default();
    RawDocumentBuf::from_bytes(sized(&[elements, &[0]].concat())).unwrap_or_default()
}

fn fields_at(document: &[u8], depth: usize) -> Vec<(String, String)> {
    let closed = close(document);
    // An element does not expose its bytes, so this cursor follows the iterator.
    let mut rest = Fields(document.get(4..).unwrap_or_default());
    let mut fields = Vec::new();

    for element in closed.iter_elements() {
        let Some(kind) = rest.take(1).and_then(|tag| ElementType::from(tag[0])) else {
            break;
        };
        let name = rest.c_string();

        let shown = match element {
            Ok(element) if element.size() <= rest.0.len() => {
                let bytes = rest.take_kept(element.size());
                match element.value() {
                    Ok(value) => show(value, bytes, depth),
                    Err(_) => show_bytes(kind, bytes, depth),
                }
            }
            _ => show_bytes(kind, std::mem::take(&mut rest.0), depth),
        };
        let Some(mut shown) = shown else {
            break;
        };

        if is_secret(name, shown.as_bytes()) {
            shown = HIDDEN.into();
        }
        if !OMITTED.split(' ').any(|omitted| omitted.as_bytes() == name) {
            fields.push((text::argument(name), shown));
        }
    }
    fields
}

/// The text of a complete value, whose encoding is `bytes`.
fn show(value: RawBsonRef<'_>, bytes: &[u8], depth: usize) -> Option<String> {
    Some(match value {
        RawBsonRef::Double(number) => number.to_string(),
        RawBsonRef::Int32(number) => number.to_string(),
        RawBsonRef::Int64(number) => number.to_string(),
        RawBsonRef::Decimal128(number) => decimal(u128::from_le_bytes(number.bytes())),
        RawBsonRef::Boolean(flag) => flag.to_string(),
        RawBsonRef::Null | RawBsonRef::Undefined => "null".into(),
        RawBsonRef::MaxKey => "MaxKey".into(),
        RawBsonRef::MinKey => "MinKey".into(),
        RawBsonRef::ObjectId(id) => id.to_hex(),
        RawBsonRef::DateTime(date) => time_of_day(date.timestamp_millis()),
        RawBsonRef::Timestamp(stamp) => {
            (i64::from(stamp.time) << 32 | i64::from(stamp.increment)).to_string()
        }
        RawBsonRef::RegularExpression(regex) => {
            let pattern = text::redacted(regex.pattern.as_str().as_bytes());
            let flags = text::redacted(regex.options.as_str().as_bytes());
            format!("/{pattern}/{flags}")
        }
        // Binary data is shown only if it is a UUID.
        RawBsonRef::Binary(binary) => match (binary.subtype, binary.bytes.len()) {
            (BinarySubtype::Uuid | BinarySubtype::UuidOld, 16) => hex(binary.bytes),
            _ => text::hidden(binary.bytes),
        },
        // A pointer has a collection's name and an id, which the crate keeps private.
        RawBsonRef::DbPointer(_) => {
            let (collection, id) = bytes.split_last_chunk::<12>()?;
            let collection = show_bytes(ElementType::String, collection, depth)?;
            format!("{collection} {}", hex(id))
        }
        _ => show_bytes(value.element_type(), bytes, depth)?,
    })
}

/// The text of a value of variable length. The value may be truncated, and need not be UTF-8.
fn show_bytes(kind: ElementType, bytes: &[u8], depth: usize) -> Option<String> {
    let contents = bytes.get(4..)?;
    Some(match kind {
        ElementType::String | ElementType::JavaScriptCode | ElementType::Symbol => {
            text::argument(Fields(contents).c_string())
        }
        ElementType::EmbeddedDocument if depth < MAX_DEPTH => {
            format!("{{{}}}", join(&fields_at(bytes, depth + 1)))
        }
        ElementType::Array if depth < MAX_DEPTH => {
            let items = fields_at(bytes, depth + 1)
                .into_iter()
                .map(|(_, item)| item);
            format!(
                "[{}]",
                Vec::from_iter(items.take(MAX_ARRAY_ITEMS)).join(", ")
            )
        }
        ElementType::EmbeddedDocument
        | ElementType::Array
        | ElementType::JavaScriptCodeWithScope => "…".into(),
        ElementType::Binary => text::hidden(contents),
        _ => return None,
    })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn time_of_day(unix_ms: i64) -> String {
    let ms = unix_ms.rem_euclid(86_400_000);
    let (hours, minutes, seconds) = (ms / 3_600_000, ms / 60_000 % 60, (ms % 60_000) as f64 / 1e3);
    format!("{hours:02}:{minutes:02}:{seconds:06.3}")
}

/// Formats a Decimal128: a sign, a biased exponent of 14 bits and a coefficient of 113 bits.
fn decimal(bits: u128) -> String {
    const BIAS: i32 = 6176;
    let sign = if bits >> 127 == 1 { "-" } else { "" };
    let coefficient = bits & ((1 << 113) - 1);
    let exponent = (bits >> 113 & 0x3fff) as i32 - BIAS;
    match (bits >> 122 & 0b11111, exponent) {
        (0b11111, _) => "NaN".into(),
        (0b11110, _) => format!("{sign}Infinity"),
        (_, 0) => format!("{sign}{coefficient}"),
        _ => format!("{sign}{coefficient}E{exponent}"),
    }
}
