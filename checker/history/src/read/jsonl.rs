//! Reads Fencepost's own format, which has one JSON object per line.

use serde::de::IgnoredAny;
use serde_json::Deserializer;

use super::format::{Events, Format, Next};
use super::lines::Lines;
use super::source::{MARK, Stop, Syntax, syntax_of};
use crate::error::{ReadError, TORN, Unread, Warnings};
use crate::json::ValueParser;
use crate::raw::RawEvent;

pub(super) const FORMAT: Format = Format {
    // This parser supports only the standard field names.
    begins: |head, shape| shape.is_plain() && syntax_of(head) == Syntax::Jsonl,
    open: |source, reading, _| {
        Ok(Box::new(Jsonl {
            lines: Lines::new(source, reading.longest),
            parser: ValueParser::default(),
            first_wanted: 0,
        }))
    },
};

struct Jsonl {
    lines: Lines,
    parser: ValueParser,
    first_wanted: u64,
}

/// The index of a line that begins with it, as Fencepost's own lines do.
pub(super) fn leading_index(line: &[u8]) -> Option<u64> {
    let rest = line.strip_prefix(br#"{"index":"#)?;
    let digits = rest.split(|byte| *byte == b',').next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Whether a line begins with a complete JSON value, so that a cut cannot explain its error.
fn has_whole_value(line: &[u8]) -> bool {
    let mut values = Deserializer::from_slice(line).into_iter::<IgnoredAny>();
    matches!(values.next(), Some(Ok(_)))
}

impl Events for Jsonl {
    fn next(&mut self, warnings: &mut Warnings) -> Next {
        loop {
            let at = self.lines.number + 1;
            let Some(l) = self.lines.next().map_err(|e| Stop::of(e, at))? else {
                return Ok(None);
            };
            // Each of several concatenated files may begin with a byte order mark.
            let bytes = l.bytes.strip_prefix(MARK).unwrap_or(l.bytes);
            if bytes.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            if self.first_wanted > 0
                && leading_index(bytes).is_some_and(|index| index < self.first_wanted)
            {
                continue;
            }

            let mut raw = RawEvent::default();
            let parsed = self.parser.parse_fields(bytes, &mut raw);
            let is_torn = parsed.is_err() && !l.terminated && !has_whole_value(bytes);
            let line = self.lines.number;
            match parsed {
                Ok(()) => return Ok(Some((raw, line))),
                Err(_) if is_torn => {
                    warnings.add_unread(line, TORN, Some(Unread::AtTheEnd));
                    return Ok(None);
                }
                Err(what) => return Err(Stop::Read(ReadError::malformed(line, what))),
            }
        }
    }

    fn skip_to(&mut self, index: u64) {
        self.first_wanted = index;
    }

    fn damage(&mut self) -> Option<String> {
        self.lines.damage()
    }
}
