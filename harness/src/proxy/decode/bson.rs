//! Summarises a BSON document.

use super::input::Fields;
use super::redact::{HIDDEN, is_secret};
use super::text;

const MAX_DEPTH: usize = 8;

/// Bookkeeping of drivers and servers, which would fill the line.
const OMITTED: &str = "$db lsid txnNumber $clusterTime $readPreference operationTime electionId opTime \
    ordered multi apiVersion maxTimeMS ns";

/// The name and the text of each field, as far as the document was kept and is understood.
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

fn fields_at(document: &[u8], depth: usize) -> Vec<(String, String)> {
    let (mut input, mut fields) = (Fields(document.get(4..).unwrap_or_default()), Vec::new());
    while let Some(&[kind @ 1..=255]) = input.take(1) {
        let name = input.c_string();
        let Some(shown) = value(kind, &mut input, depth) else {
            break;
        };
        let shown = if is_secret(name, shown.as_bytes()) {
            HIDDEN.into()
        } else {
            shown
        };
        if !OMITTED.split(' ').any(|omitted| omitted.as_bytes() == name) {
            fields.push((text::argument(name), shown));
        }
    }
    fields
}

/// Takes the document that comes next, with its length.
pub(super) fn document<'a>(input: &mut Fields<'a>) -> Option<&'a [u8]> {
    let length = Fields(input.0)
        .little_endian(4)
        .filter(|length| *length >= 5)?;
    Some(input.take_kept(length))
}

fn value(kind: u8, input: &mut Fields, depth: usize) -> Option<String> {
    let hex = |bytes: &[u8]| {
        bytes
            .iter()
            .take(16)
            .map(|byte| format!("{byte:02x}"))
            .collect()
    };
    Some(match kind {
        1 => f64::from_bits(input.little_endian(8)? as u64).to_string(),
        2 => {
            let length = input.little_endian(4)?;
            text::argument(Fields(input.take_kept(length)).c_string())
        }
        3 | 4 if depth < MAX_DEPTH => {
            let inner = fields_at(document(input)?, depth + 1);
            let items = inner.iter().take(8).map(|(_, value)| &**value);
            match kind {
                3 => format!("{{{}}}", join(&inner)),
                _ => format!("[{}]", items.collect::<Vec<_>>().join(", ")),
            }
        }
        // Binary data is shown only if it is a UUID.
        5 => match (input.little_endian(4)?, input.take(1)?) {
            (16, [3 | 4]) => hex(input.take(16)?),
            (length, _) => text::hidden(input.take_kept(length)),
        },
        7 => hex(input.take(12)?),
        8 => (input.take(1)? != [0]).to_string(),
        // A date, as its time of day.
        9 => {
            let ms = input.little_endian(8)? % 86_400_000;
            format!(
                "{:02}:{:02}:{:06.3}",
                ms / 3_600_000,
                ms / 60_000 % 60,
                (ms % 60_000) as f64 / 1e3
            )
        }
        10 => "null".into(),
        16 => (input.little_endian(4)? as i32).to_string(),
        17 | 18 => (input.little_endian(8)? as i64).to_string(),
        _ => return None,
    })
}
