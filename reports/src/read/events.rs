//! Reads JSON lines files leniently. A truncated or partly unreadable file must still give a
//! report, which then describes the damage.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use fencepost_history::{Event, ReadError, Reader, Value, json};

/// Calls `each` with every event. Returns one sentence for each problem
/// with the file.
pub(crate) fn events(path: &Path, mut each: impl FnMut(Event)) -> Vec<String> {
    let mut odd = Vec::new();
    let mut reader = match Reader::open(path) {
        Ok(reader) => reader,
        Err(ReadError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
            return vec![missing(path)];
        }
        Err(e) => return vec![format!("The history cannot be read: {e}.")],
    };
    for record in reader.by_ref() {
        match record {
            Ok(record) => each(record.event),
            Err(e) => odd.push(format!(
                "The history could only be read up to this error: {e}."
            )),
        }
    }
    odd.extend(
        reader
            .warnings()
            .iter()
            .map(|w| format!("About the history: {w}.")),
    );
    odd
}

/// The events with these indexes, as far as the history can be read.
pub(crate) fn select(path: &Path, indexes: BTreeSet<u64>) -> BTreeMap<u64, Event> {
    let events = fencepost_history::select(path, indexes);
    events.map(|event| (event.index, event)).collect()
}

fn missing(path: &Path) -> String {
    format!("There is no {} in this folder.", file_name(path))
}

fn file_name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// Formats a value as JSON, except that a string gets no quotes.
pub(crate) fn plain(value: &Value) -> String {
    if let Value::Str(s) = value {
        return s.to_string();
    }
    let mut out = Vec::new();
    json::write_value(&mut out, value);
    String::from_utf8_lossy(&out).into_owned()
}

/// An event as a line of `history.jsonl`.
pub(crate) fn line_of(event: &Event) -> String {
    let mut out = Vec::new();
    json::write_event(&mut out, event);
    String::from_utf8_lossy(&out).trim_end().to_string()
}
