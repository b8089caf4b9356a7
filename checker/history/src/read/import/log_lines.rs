//! Logs with one record per line: a JSON object, or `name=value` pairs as in logfmt.
//!
//! The pairs may follow a prefix of a timestamp, a host, a level and a message:
//!
//! ```text
//! 2026-03-01T07:00:00.1Z web-0 INFO lock acquired lock=orders token=7
//! ```

use super::names::{Role, has_word, meaning};
use super::row::{Row, Rows, decoded};
use super::time::Time;
use crate::error::{ReadError, TORN, UNENDED, Warnings};
use crate::intern::Interner;
use crate::json::ValueParser;
use crate::raw::Members;
use crate::read::lines::Lines;
use crate::read::source::Stop;
use crate::{Value, without_colours};

const LEVELS: &str = "TRACE DEBUG INFO NOTICE WARN WARNING ERROR FATAL CRITICAL";

/// Whether a text that begins with neither JSON nor EDN has records with recognised fields.
pub(super) fn detect(head: &[u8]) -> bool {
    let text = without_colours(String::from_utf8_lossy(head));
    let jepsen = ["jepsen", " :invoke", "\t:invoke"];
    let known = |(name, _): (&str, &str)| meaning(name).role.is_some();
    let mut words = text.split_whitespace();
    !jepsen.iter().any(|mark| text.contains(mark))
        && words.any(|word| word.starts_with("{\"") || word.split_once('=').is_some_and(known))
}

pub(super) struct LogLines {
    lines: Lines,
    parser: Parser,
}

#[derive(Default)]
struct Parser {
    json: ValueParser,
    interner: Interner,
}

impl LogLines {
    pub(super) fn new(lines: Lines) -> LogLines {
        let parser = Parser::default();
        LogLines { lines, parser }
    }
}

impl Rows for LogLines {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop> {
        loop {
            let number = self.lines.number + 1;
            let Some(line) = self.lines.next().map_err(|e| Stop::of(e, number))? else {
                return Ok(None);
            };
            let text = without_colours(decoded(line.bytes));
            if text.is_empty() {
                continue;
            }
            return match self.parser.row(&text, number) {
                Ok(row) => {
                    if row.untyped && !line.terminated {
                        warnings.add(number, UNENDED);
                    }
                    Ok(Some(row))
                }
                Err(_) if !line.terminated => {
                    warnings.add(number, TORN);
                    Ok(None)
                }
                Err(what) => Err(Stop::Read(ReadError::malformed(number, what))),
            };
        }
    }
}

impl Parser {
    fn row(&mut self, text: &str, line: u64) -> Result<Row, String> {
        if text.starts_with('{') {
            return Ok(Row::new(self.object(text)?, line, false));
        }
        let (mut fields, mut words, mut rest) = (Members::new(), Vec::new(), text);
        while !rest.is_empty() {
            if rest.starts_with("{\"") {
                fields.extend(self.object(rest)?);
                break;
            }
            let (word, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            rest = match word.split_once('=').filter(|(name, _)| is_name(name)) {
                Some((name, _)) => {
                    let (value, after) = self.value(&rest[name.len() + 1..])?;
                    fields.push((self.interner.get(name), value));
                    after
                }
                None if word.contains("\":") => {
                    return Err("this is a part of a JSON object".into());
                }
                None => {
                    words.push(word);
                    after
                }
            }
            .trim_start();
        }
        self.add_prefix(&words, &mut fields);
        Ok(Row::new(fields, line, true))
    }

    fn object(&mut self, text: &str) -> Result<Members, String> {
        match self.json.parse(text)? {
            Value::Map(fields) => Ok(fields),
            _ => Err("expected an object".into()),
        }
    }

    /// The value at the start of a text, and what follows it.
    fn value<'t>(&mut self, text: &'t str) -> Result<(Value, &'t str), String> {
        let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
            let (value, after) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
            let value = value.trim_end_matches([',', ';']);
            return Ok((Value::Str(self.interner.get(value)), after));
        };
        let (mut value, mut chars) = (String::new(), text[1..].chars());
        loop {
            match chars.next() {
                Some('\\') => value.extend(chars.next()),
                Some(c) if c == quote => break,
                Some(c) => value.push(c),
                None => return Err("a quoted value does not end".into()),
            }
        }
        Ok((Value::Str(self.interner.get(&value)), chars.as_str()))
    }

    /// Adds the words outside the pairs as the fields `time`, `host` and `msg`.
    fn add_prefix(&mut self, words: &[&str], fields: &mut Members) {
        let bare = |word: &str| word.trim_matches(['[', ']', ':']).to_owned();
        // A timestamp has up to three words: the date, the time and the zone.
        let time = (1..=words.len().min(3)).find_map(|n| {
            let text = |n: usize| Some(Value::Str(bare(&words.get(..n)?.join(" ")).into()));
            let instant = |n| Time::parse(&text(n)?, None).filter(|t| t.since_epoch().is_some());
            let longer = matches!(instant(n)?, Time::Local(_)) && instant(n + 1).is_some();
            let n = n + usize::from(longer);
            Some((n, text(n)?))
        });
        if time.is_none() && fields.is_empty() {
            return;
        }
        let mut rest = &words[time.as_ref().map_or(0, |(n, _)| *n)..];
        let mut host = None;
        let is_level = |word: &&str| has_word(LEVELS, &bare(word).to_uppercase());
        if let Some(level) = rest.iter().take(5).position(is_level) {
            host = rest[..level].first().filter(|word| **word != "-");
            rest = &rest[level + 1..];
        }
        // The name of a logger or thread may precede the message.
        let is_logger = |word: &&&str| word.contains(['.', '[']) || word.ends_with(':');
        let loggers = rest.iter().take_while(is_logger).count();
        let message = &rest[loggers.min(rest.len().saturating_sub(1))..];
        let text = |text: String| Value::Str(text.into());
        let message = (!message.is_empty()).then(|| text(message.join(" ")));
        for (name, role, value) in [
            ("time", Role::Time, time.map(|(_, time)| time)),
            ("host", Role::Source, host.map(|host| text(bare(host)))),
            ("msg", Role::Message, message),
        ] {
            let Some(value) = value else { continue };
            let named = |other: &str| {
                other == name || role == Role::Time && meaning(other).role == Some(role)
            };
            if !fields.iter().any(|(other, _)| named(other)) {
                fields.push((self.interner.get(name), value));
            }
        }
    }
}

/// Removes the escape sequences with which a logger colours its output.
fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_alphanumeric() || "_-.@".contains(c))
}
