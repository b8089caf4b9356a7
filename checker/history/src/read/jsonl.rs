//! Reads Fencepost's own format, which has one JSON object per line.

use super::format::{Events, Format, Next};
use super::lines::Lines;
use super::source::{MARK, Stop, Syntax, syntax_of};
use crate::error::{ReadError, TORN, Warnings};
use crate::json::EventParser;

pub(super) const FORMAT: Format = Format {
    // This parser supports only the standard field names.
    begins: |head, shape| shape.is_plain() && syntax_of(head) == Syntax::Jsonl,
    open: |source, reading, _| {
        Ok(Box::new(Jsonl {
            lines: Lines::new(source, reading.longest),
            parser: EventParser::default(),
        }))
    },
};

struct Jsonl {
    lines: Lines,
    parser: EventParser,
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
            let (raw, terminated) = (self.parser.parse(bytes), l.terminated);
            let line = self.lines.number;
            match raw {
                Ok(raw) => return Ok(Some((raw, line))),
                Err(_) if !terminated => {
                    warnings.add(line, TORN);
                    return Ok(None);
                }
                Err(what) => return Err(Stop::Read(ReadError::malformed(line, what))),
            }
        }
    }

    fn damage(&mut self) -> Option<String> {
        self.lines.damage()
    }
}
