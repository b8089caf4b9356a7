//! Defines `Row`, one record of an application log, such as a CSV row or a JSON line. A row has
//! field names and values, whose meaning the later stages of the import decide.

use crate::Value;
use crate::error::Warnings;
use crate::raw::Members;
use crate::read::source::Stop;

pub(crate) struct Row {
    /// Empty for a line that is no record, such as a line of a stack trace.
    pub fields: Members,
    pub line: u64,
    /// The format has no types, so `7` and `true` arrive as text.
    pub untyped: bool,
    /// The reader has already applied `--fields`.
    pub renamed: bool,
}

impl Row {
    pub(crate) fn new(fields: Members, line: u64, untyped: bool) -> Row {
        Row {
            fields,
            line,
            untyped,
            renamed: false,
        }
    }

    /// Turns a value `[key, value]` into the fields `key` and `value`.
    pub(crate) fn split_key(&mut self) {
        let value = self.fields.iter_mut().find(|(name, _)| &**name == "value");
        if let Some((_, value)) = value
            && let Some([key, inner]) = value.items()
        {
            let key = key.clone();
            *value = inner.clone();
            self.fields.push(("key".into(), key));
        }
    }
}

/// The records of one file, in its order.
pub(crate) trait Rows {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop>;

    /// The fields that were dropped before the rows were made, with their counts.
    fn unread(&self) -> Vec<(String, u64)> {
        Vec::new()
    }
}

/// Whether a value is null, or a text that programs print for null.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Str(text) => matches!(
            &**text,
            "" | "-" | "null" | "NULL" | "None" | "nil" | "<nil>" | "\\N" | "NaN" | "N/A"
        ),
        other => *other == Value::Null,
    }
}

/// Text that is UTF-8, or else Latin-1, which older spreadsheets write.
pub(crate) fn decoded(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.trim_start_matches(['\u{feff}', '\0']).trim().into(),
        Err(_) => bytes.trim_ascii().iter().map(|b| char::from(*b)).collect(),
    }
}
