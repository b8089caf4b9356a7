//! Jepsen's text logs: `history.txt`, and the `jepsen.util` lines of `jepsen.log`:
//!
//! ```text
//! INFO  jepsen.util - 3<TAB>:invoke<TAB>:write<TAB>4
//! ```
//!
//! The columns are the process, type, function, value and an optional error. They are separated by
//! tabs, or by spaces if the log was pasted.

use std::borrow::Cow;
use std::sync::Arc;

use super::format::{Events, Format, Next};
use super::lines::Lines;
use super::source::{Stop, Syntax, syntax_of};
use crate::edn::{forms, parse_form};
use crate::error::{NO_EVENTS, NO_VALUE, ReadError, STRAY_RETURN, TORN, UNENDED, Unread, Warnings};
use crate::intern::Interner;
use crate::raw::{RawEvent, RawProcess, bare, text_of, type_of};
use crate::{EventType, Process, Value};

pub(super) const FORMAT: Format = Format {
    begins: |head, _| syntax_of(head) == Syntax::Text,
    open: |source, reading, _| {
        if !reading.shape.is_plain() {
            let what =
                "--fields needs named fields, but this is a text log with columns; remove --fields";
            return Err(Stop::Read(ReadError::malformed(1, what)));
        }
        Ok(Box::new(TextLog {
            lines: Lines::new(source, reading.longest),
            parser: TextParser::default(),
        }))
    },
};

struct TextLog {
    lines: Lines,
    parser: TextParser,
}

impl Events for TextLog {
    fn next(&mut self, warnings: &mut Warnings) -> Next {
        let first = self.lines.number == 0;
        let mut skipped = false;
        loop {
            let at = self.lines.number + 1;
            let (seen, terminated) = match self.lines.next().map_err(|e| Stop::of(e, at))? {
                Some(l) if l.bytes.iter().all(u8::is_ascii_whitespace) => continue,
                Some(l) if self.parser.has_event_after_return(l.bytes) => {
                    return Err(Stop::Read(ReadError::malformed(at, STRAY_RETURN)));
                }
                Some(l) => (self.parser.parse(l.bytes), l.terminated),
                None if first && skipped => {
                    let what = "no event here; expected JSON lines, EDN, a Jepsen log, logfmt or CSV; \
                                if a CSV header has unusual names, give them as in \
                                --fields time=NAME,process=NAME,f=NAME";
                    return Err(Stop::Read(ReadError::malformed(1, what)));
                }
                None => return Ok(None),
            };
            let line = self.lines.number;
            match seen {
                Seen::Event { raw, has_value } => {
                    if !terminated {
                        // The value may be truncated, for example from 42 to 4.
                        warnings.add(line, UNENDED);
                    } else if !has_value {
                        // Jepsen prints a value even if it is nil, but other writers may omit it.
                        warnings.add(line, NO_VALUE);
                    }
                    return Ok(Some((raw, line)));
                }
                // The last line may be bad only because it was truncated.
                Seen::Bad(_) if !terminated && !first => {
                    warnings.add_unread(line, TORN, Some(Unread::AtTheEnd));
                    return Ok(None);
                }
                Seen::Bad(what) => return Err(Stop::Read(ReadError::malformed(line, what))),
                Seen::Other => {
                    skipped = true;
                    warnings.add(line, NO_EVENTS);
                }
            }
        }
    }

    fn damage(&mut self) -> Option<String> {
        self.lines.damage()
    }
}

#[derive(Default)]
struct TextParser {
    interner: Interner,
}

/// A column, parsed as EDN if possible and otherwise kept as text.
enum Bare {
    Form(Value),
    Text(Arc<str>),
}

/// The classification of a log line.
enum Seen {
    Event {
        raw: RawEvent,
        has_value: bool,
    },
    /// The line begins like an event, but is malformed.
    Bad(&'static str),
    /// The line is not an event, like many lines of a log.
    Other,
}

impl TextParser {
    pub(crate) fn parse(&mut self, line: &[u8]) -> Seen {
        let line = decoded(line);
        let line = line.trim_start_matches('\u{feff}').trim_end();
        for (before, kind, rest) in types(line) {
            let word = before.split_whitespace().next_back().unwrap_or_default();
            let Some(process) = self.process(word) else {
                continue;
            };
            let (f, rest) = column(rest);
            if f.is_empty() {
                return Seen::Bad("an event ends before its function");
            }
            // Prose and printed maps can contain words such as `:ok` too.
            if !f.strip_prefix(':').is_some_and(is_name) {
                continue;
            }
            let (value, error) = self.values(rest);
            // A client's broken value must not be kept as text, because the check needs its
            // structure.
            let broken = |v: &str| v.starts_with(['{', '[', '(', '"']) || v.starts_with("#{");
            if matches!((&process, &value), (Process::Client(_), Bare::Text(t)) if broken(t)) {
                return Seen::Bad("a value is incomplete or is not EDN");
            }
            let value = match value {
                Bare::Form(v) => v,
                Bare::Text(t) => Value::Str(t),
            };
            let raw = RawEvent {
                process: RawProcess::Is(process),
                kind: Some(kind),
                f: Some(self.interner.get(bare(f))),
                value,
                error,
                ..RawEvent::default()
            };
            let has_value = !rest.trim().is_empty();
            return Seen::Event { raw, has_value };
        }
        match begun(line) {
            true => Seen::Bad(
                "this line starts like an event but cannot be parsed; check whether it is \
                 truncated",
            ),
            false => Seen::Other,
        }
    }

    fn has_event_after_return(&mut self, line: &[u8]) -> bool {
        let mut parts = line.trim_ascii().split(|byte| *byte == b'\r').skip(1);
        parts.any(|part| matches!(self.parse(part), Seen::Event { .. }))
    }

    fn process(&mut self, word: &str) -> Option<Process> {
        if let Ok(p) = word.parse() {
            return Some(Process::Client(p));
        }
        let name = word.strip_prefix(':').filter(|n| is_name(n))?;
        Some(Process::Named(self.interner.get(name)))
    }

    /// Parses the value and the error. They may be separated by tabs, follow each other as EDN
    /// forms, or be separated by several spaces.
    fn values(&mut self, rest: &str) -> (Bare, Option<Arc<str>>) {
        let rest = rest.trim();
        let mut columns: Vec<&str> = rest.split('\t').map(str::trim).collect();
        if columns.len() == 1 {
            if let Some(all) = forms(rest, &mut self.interner).filter(|all| all.len() <= 2) {
                let mut all = all.into_iter();
                let value = Bare::Form(all.next().unwrap_or_default());
                return (value, all.next().map(text_of));
            }
            columns = rest.split("  ").map(str::trim).collect();
        }
        columns.retain(|c| !c.is_empty());
        let mut all = columns.into_iter();
        let value = all.next().map(|t| self.value(t));
        let error = all.next().map(|t| match self.value(t) {
            Bare::Form(v) => text_of(v),
            Bare::Text(t) => t,
        });
        (value.unwrap_or(Bare::Form(Value::Null)), error)
    }

    fn value(&mut self, text: &str) -> Bare {
        match parse_form(text, &mut self.interner) {
            Some(v) => Bare::Form(v),
            None => Bare::Text(self.interner.get(text)),
        }
    }
}

/// Java on Windows writes a log in the local code page. Bytes that are not UTF-8 are read as
/// Latin-1, so that different values remain different.
fn decoded(line: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(line) {
        return text.into();
    }
    let mut text = String::new();
    for chunk in line.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text.into()
}

/// Whether a line begins like an event: the logger's name followed by a process or by nothing, or a
/// process followed by a keyword.
fn begun(line: &str) -> bool {
    let process =
        |word: &str| word.parse::<u64>().is_ok() || word.strip_prefix(':').is_some_and(is_name);
    let logger = line.split_once("jepsen.util").map(|(_, rest)| {
        let rest = rest.trim_start();
        rest.strip_prefix(['-', ':']).unwrap_or(rest).trim_start()
    });
    match logger {
        Some(rest) => rest.split_whitespace().next().is_none_or(process),
        None => {
            let mut words = line.split_whitespace();
            let keyword = |w: &str| w.starts_with(':');
            words.next().is_some_and(|w| match w.parse::<u64>() {
                // Jepsen prints its results with an indented number on each line.
                Ok(_) => words.next().map_or(line.starts_with(w), keyword),
                // The line may be an event whose process is missing.
                Err(_) => keyword(w) && type_of(w).is_some() && words.next().is_some_and(keyword),
            })
        }
    }
}

fn is_name(word: &str) -> bool {
    let plain = |c: char| c.is_alphanumeric() || "-_.*+!?/<>=$%&:'".contains(c);
    !word.is_empty() && word.chars().all(plain)
}

/// Splits off the first column.
fn column(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(char::is_whitespace).unwrap_or((text, ""))
}

/// Finds each event type keyword in a line, with the text before and after it.
fn types(line: &str) -> impl Iterator<Item = (&str, EventType, &str)> {
    let colons = memchr::memchr_iter(b':', line.as_bytes());
    colons.filter_map(move |at| {
        let (before, from) = line.split_at(at);
        let apart = before.ends_with(char::is_whitespace);
        let (word, rest) = column(from);
        let kind = word.strip_prefix(':').and_then(type_of)?;
        apart.then_some((before, kind, rest))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn event(line: &str) -> RawEvent {
        match TextParser::default().parse(line.as_bytes()) {
            Seen::Event { raw, .. } => raw,
            Seen::Bad(what) => panic!("{line}: {what}"),
            Seen::Other => panic!("{line}: no event"),
        }
    }

    #[test]
    fn lines_of_both_logs_with_tabs_and_with_blanks() {
        for line in [
            "INFO  jepsen.util - 2\t:invoke\t:cas\t[3 0]",
            "2\t:invoke\t:cas\t[3 0]\t:oops",
            "2023-01-01 00:00:00,000{GMT}\tINFO\t[jepsen worker 2] jepsen.util: 2\t:invoke\t:cas\t[3 0]",
            "INFO  jepsen.util - 2   :invoke :cas    [3 0]",
            "INFO jepsen.util - 2 :invoke :cas [3 0] :oops",
        ] {
            let e = event(line);
            assert_eq!(e.kind, Some(EventType::Invoke));
            assert_eq!(e.f.as_deref(), Some("cas"));
            assert_eq!(e.value, Value::List(vec![Value::Int(3), Value::Int(0)]));
            assert!(matches!(e.process, RawProcess::Is(Process::Client(2))));
            assert_eq!(e.error.is_some(), line.contains(":oops"), "{line}");
        }
        let e = event("INFO  jepsen.util - :nemesis\t:info\t:start\tnil");
        assert!(matches!(e.process, RawProcess::Is(Process::Named(_))));
        let e = event("3 :info :read nil  java.net.SocketTimeoutException: Read timed out");
        assert_eq!(e.value, Value::Null);
        assert!(e.error.unwrap().ends_with("Read timed out"));
    }

    #[test]
    fn other_lines_and_torn_ones() {
        let mut p = TextParser::default();
        for line in [
            "INFO jepsen.core - Everything looks good!",
            "{:process 3 :type :invoke, :f :read}",
            "the count is 5 :ok then",
        ] {
            assert!(matches!(p.parse(line.as_bytes()), Seen::Other), "{line}");
        }
        let torn = "INFO  jepsen.util - 3\t:invoke\t";
        assert!(matches!(p.parse(torn.as_bytes()), Seen::Bad(_)));
        // A client's value must parse, but a nemesis may print anything.
        assert!(matches!(p.parse(b":ok\t:write\t3"), Seen::Bad(_)));
        let broken = "3\t:invoke\t:release\t{:owner 0, :fence -\"1\"}";
        assert!(matches!(p.parse(broken.as_bytes()), Seen::Bad(_)));
        let printed = ":nemesis\t:info\t:start\t{:n1 #<Object>";
        assert!(matches!(p.parse(printed.as_bytes()), Seen::Event { .. }));
    }
}
