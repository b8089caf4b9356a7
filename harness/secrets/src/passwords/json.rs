//! Masks secrets in JSON without changing its structure or its identifiers. A saved result must
//! still be readable if a password equals a field name, a status or the name of a check.

use std::ops::Range;

use super::patterns::{closing_quote, nested_length};

/// The JSON fields whose values come from other programs. Secrets in them are masked even if the
/// value looks like an identifier.
const FOREIGN: [&str; 6] = ["error", "failure", "reason", "response", "text", "version"];

/// Whether a value is spelled like the names of cases, checks, faults and statuses.
pub(super) fn is_identifier(field: &str, text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_./:+".contains(c);
    !FOREIGN.contains(&field) && text.chars().all(is_allowed)
}

/// The values of the fields `owner` and `owners`, in a JSON document or in JSON lines.
pub(super) fn owners(json: &[u8]) -> impl Iterator<Item = Range<usize>> {
    const NAME: &str = "\"owner";
    memchr::memmem::find_iter(json, NAME).filter_map(|at| {
        let rest = &json[at + NAME.len()..];
        let rest = rest.strip_prefix(b"s").unwrap_or(rest);
        let value = rest.strip_prefix(b"\":")?.trim_ascii_start();
        let length = match value {
            [b'"', text @ ..] => closing_quote(text, b'"')? + 2,
            [b'[', ..] => nested_length(value)?,
            _ => return None,
        };
        let start = json.len() - value.len();
        Some(start..start + length)
    })
}

/// Returns a replacement for each string value that contains one of the `secrets`, in a JSON
/// document or in JSON lines. `mask` gets the name of a field and its text.
pub(super) fn changes(
    json: &[u8],
    secrets: &[Range<usize>],
    mask: fn(&str, &str) -> String,
) -> Vec<(Range<usize>, String)> {
    let mut secrets: Vec<usize> = secrets.iter().map(|range| range.start).collect();
    secrets.sort_unstable();
    let (mut changes, mut field, mut end) = (Vec::new(), "", 0);
    while secrets.last().is_some_and(|last| *last >= end)
        && let Some(start) = memchr::memchr(b'"', &json[end..]).map(|at| end + at)
        && let Some(length) = closing_quote(&json[start + 1..], b'"')
    {
        end = start + length + 2;
        let secrets_before = |position| secrets.partition_point(|secret| *secret < position);
        if json[end..].trim_ascii_start().starts_with(b":") {
            field = str::from_utf8(&json[start + 1..end - 1]).unwrap_or_default();
        } else if secrets_before(start) < secrets_before(end)
            && let Ok(text) = serde_json::from_slice::<String>(&json[start..end])
        {
            let masked = serde_json::Value::from(mask(field, &text));
            changes.push((start..end, masked.to_string()));
        }
    }
    changes
}
