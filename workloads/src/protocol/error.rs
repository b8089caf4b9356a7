//! Protocol errors, and helpers that read and write one JSON object on each line.

use serde::{Deserialize, Serialize};

/// The maximum length of a line in bytes, excluding the newline.
pub const MAX_LINE: usize = 1 << 20;

/// Why a line violates the protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProtocolError(pub String);

impl From<serde_json::Error> for ProtocolError {
    fn from(e: serde_json::Error) -> Self {
        ProtocolError(e.to_string().replace(" at line 1 column", ", at column"))
    }
}

/// Decodes one JSON object. It rejects arrays, which serde would also accept as a struct.
pub(super) fn object<'a, T: Deserialize<'a>>(line: &'a [u8]) -> Result<T, ProtocolError> {
    if line.trim_ascii_end().len() > MAX_LINE {
        return Err(ProtocolError(format!("longer than {MAX_LINE} bytes")));
    }
    if line.trim_ascii_start().first() != Some(&b'{') {
        return Err(ProtocolError("expected a JSON object".into()));
    }
    match str::from_utf8(line) {
        // Validating UTF-8 once for the whole line is faster than doing so for each string.
        Ok(text) => Ok(serde_json::from_str(text)?),
        Err(_) => Ok(serde_json::from_slice(line)?),
    }
}

/// Appends a value and its newline.
pub(crate) fn put(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(&mut *out, value).expect("invariant: maps have string keys");
    out.push(b'\n');
}
