//! Splits a line of text into fields: a prefix, a message, `name=value` pairs and JSON objects.
//!
//! The prefix has a time, a host, a level, a process ID, a thread and a logger, in any order:
//!
//! ```text
//! 2026-03-01T07:00:00.1Z  INFO 1 --- [main] c.e.Orders : lock acquired lock=orders
//! Mar  1 07:00:00 web-0 shop[412]: lock acquired {"lock":"orders"}
//! ```

use std::borrow::Cow;

use crate::Value;
use crate::intern::Interner;
use crate::json::ValueParser;
use crate::raw::Members;
use crate::read::import::date::{self, ANY_ORDER};
use crate::read::import::phrase::{self, has_digit, is_known, unquoted};
use crate::read::import::settings::Settings;
use crate::read::import::time::instant;

const LEVELS: &[&str] = &[
    "INFO",
    "DEBUG",
    "WARN",
    "WARNING",
    "ERROR",
    "TRACE",
    "NOTICE",
    "FATAL",
    "CRITICAL",
    "SEVERE",
    "FINE",
    "VERBOSE",
    "INFORMATION",
    "INF",
    "DBG",
    "WRN",
    "ERR",
    "TRC",
    "LOG",
];
/// The maximum number of words before the time or the level.
const PREFIX_WORDS: usize = 8;

#[derive(Clone, Copy, PartialEq)]
enum Token<'t> {
    Time(&'t str),
    Level,
    Word(&'t str),
}

fn is_level(word: &str) -> bool {
    LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))
}

pub(super) struct Layout {
    json: ValueParser,
    interner: Interner,
    format: Option<String>,
    locks: bool,
}

impl Layout {
    pub(super) fn new(settings: &Settings) -> Layout {
        Layout {
            json: ValueParser::default(),
            interner: Interner::default(),
            format: settings.date_format().map(String::from),
            locks: settings.locks,
        }
    }

    pub(super) fn object(&mut self, text: &str) -> Result<Members, String> {
        match self.json.parse(text)? {
            Value::Map(fields) => Ok(fields),
            _ => Err("expected an object".into()),
        }
    }

    /// The fields of a line. A line that is no record, such as one of a stack trace, has none.
    pub(super) fn fields(&mut self, line: &str) -> Result<Members, String> {
        let mut fields = Members::with_capacity(8);
        let (source, rest) = source(line);
        let tokens = match self.tokens(rest, &mut fields) {
            Ok(tokens) => tokens,
            // Applications log unbalanced quotes and truncated JSON about other things.
            Err(_) if self.locks && !line.contains("lock") && !phrase::has_verb(line) => {
                return Ok(Vec::new());
            }
            Err(what) => return Err(what),
        };
        let has_message = fields
            .iter()
            .any(|(name, _)| matches!(&**name, "msg" | "message"));
        let end = if has_message {
            tokens.len()
        } else {
            prefix_length(&tokens, line.starts_with('<'))
        };
        let message: Vec<&str> = tokens[end..].iter().filter_map(Token::word).collect();
        let message = message.join(" ");
        let is_record = !fields.is_empty() || tokens.iter().any(|token| token.word().is_none());
        if !is_record && !phrase::parse(&message).has_tense() && !names_a_lock(&message) {
            return Ok(Vec::new());
        }
        let added = prefix_fields(&tokens[..end])
            .into_iter()
            .chain([("msg", message)]);
        for (name, text) in added.chain(source).filter(|(_, text)| !text.is_empty()) {
            fields.push((
                self.interner.get(name),
                Value::Str(self.interner.get(&text)),
            ));
        }
        Ok(fields)
    }

    /// Adds the pairs and objects of a text to `fields`, and returns the rest.
    fn tokens<'t>(
        &mut self,
        mut rest: &'t str,
        fields: &mut Members,
    ) -> Result<Vec<Token<'t>>, String> {
        let (mut tokens, mut in_prefix) = (Vec::new(), true);
        loop {
            rest = rest
                .trim_start_matches(|c: char| c.is_whitespace() || c == '|' && tokens.is_empty());
            if rest.starts_with("{\"") {
                let end = rest
                    .find("} {\"")
                    .or(rest.rfind('}'))
                    .map_or(rest.len(), |n| n + 1);
                fields.extend(self.object(&rest[..end])?);
                rest = &rest[end..];
                continue;
            }
            in_prefix &= tokens.len() <= PREFIX_WORDS;
            if in_prefix && let Some((token, after)) = self.prefix_token(rest, &tokens) {
                tokens.push(token);
                rest = after;
                continue;
            }
            let word = match rest.find(|c: char| c.is_whitespace() || c == '|') {
                None if rest.is_empty() => return Ok(tokens),
                end => &rest[..end.map_or(rest.len(), |end| end.max(1))],
            };
            if let Some((name, start)) = pair_name(word) {
                let value;
                (value, rest) = self.value(&rest[start..])?;
                fields.push((self.interner.get(name), value));
                continue;
            }
            if word.contains("\":") && tokens.iter().all(|token| token.word().is_some()) {
                return Err("this is a part of a JSON object".into());
            }
            in_prefix = in_prefix && !(is_known(unquoted(word)) && phrase::has_verb(word));
            // A name in quotes may contain a date, a level or a pair.
            let before = tokens.last().and_then(Token::word);
            let before = before.filter(|w| word.starts_with(['\'', '"']) && is_known(w));
            let name_end = before.and_then(|before| phrase::enclosed_name_end(rest, 0, before));
            let end = |at: usize| {
                rest[at..]
                    .find(char::is_whitespace)
                    .map_or(rest.len(), |n| at + n)
            };
            let word = name_end.map_or(word, |at| &rest[..end(at)]);
            tokens.push(Token::Word(word));
            rest = &rest[word.len()..];
        }
    }

    /// The time, level or group in brackets at the start of a text, and what follows it.
    fn prefix_token<'t>(
        &self,
        text: &'t str,
        before: &[Token<'t>],
    ) -> Option<(Token<'t>, &'t str)> {
        let inner = text.trim_start_matches(['[', ' ']);
        let closed = |rest: &'t str| rest.trim_start_matches([']', ':', ' ', ',']);
        // klog puts the level's letter before the date.
        let dated = inner
            .strip_prefix(['I', 'W', 'E'])
            .filter(|rest| rest.starts_with(['0', '1']));
        let dated = dated.unwrap_or(inner);
        if let Some((_, rest)) = date::leading(dated, self.format.as_deref(), ANY_ORDER) {
            return Some((
                Token::Time(&dated[..dated.len() - rest.len()]),
                closed(rest),
            ));
        }
        let is_first = before.iter().all(|token| *token == Token::Level);
        if let Some(time) = is_first.then(|| other_time(inner)).flatten() {
            return Some((Token::Time(time), closed(&inner[time.len()..])));
        }
        // Monolog writes `channel.INFO:`.
        let (word, after) = inner.split_once(' ').unwrap_or_default();
        let parts = word.strip_suffix(':').and_then(|word| word.split_once('.'));
        if parts.is_some_and(|(channel, level)| is_name(channel) && LEVELS.contains(&level)) {
            return Some((Token::Level, after));
        }
        let (level, rest) = date::split_while(inner, char::is_alphabetic);
        let is_prose = || {
            level.contains(char::is_lowercase)
                && before.iter().filter_map(Token::word).any(is_known)
        };
        if is_level(level)
            && (rest.is_empty() || rest.starts_with([' ', '\t', ']', ':', '[', '/', '|']))
            && !before.contains(&Token::Level)
            && !is_prose()
        {
            // Python writes `INFO:root:message`.
            let logger = rest.strip_prefix(':').and_then(|rest| rest.split_once(':'));
            let logger = logger.filter(|(name, _)| !name.contains(' '));
            return Some((Token::Level, closed(logger.map_or(rest, |(_, rest)| rest))));
        }
        if let Some((thread, after)) = python_thread(text) {
            return Some((Token::Word(thread), after));
        }
        let end = group_end(text)?;
        let group = &text[..=end];
        let name = without_target(group);
        let is_text = !group.contains('=') && !phrase::parse(&name).has_tense();
        is_text.then(|| (Token::Word(group), text[end + 1..].trim_start_matches(':')))
    }

    /// The value at the start of a text, and what follows it.
    fn value<'t>(&mut self, text: &'t str) -> Result<(Value, &'t str), String> {
        let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
            let group = group_end(text)
                .filter(|end| !text[..*end].contains('='))
                .unwrap_or(0);
            let end = text[group..].find(char::is_whitespace);
            let word = &text[..end.map_or(text.len(), |end| group + end)];
            let starts_pair = |at: &usize| {
                word[at + 1..]
                    .split_once('=')
                    .is_some_and(|(name, _)| is_name(name))
            };
            let next = word
                .match_indices([',', ';', '|'])
                .map(|(at, _)| at)
                .find(starts_pair);
            let (word, after) = text.split_at(next.unwrap_or(word.len()));
            let mut value = word.trim_end_matches([',', ';', '.']);
            if !value.contains(['(', '[', '{']) {
                value = value
                    .trim_end_matches("}:")
                    .trim_end_matches([')', ']', '}']);
            }
            return Ok((Value::Str(self.interner.get(value)), after));
        };
        let (mut value, mut chars) = (String::new(), text[1..].chars());
        loop {
            match chars.next() {
                Some('\\') => value.extend(chars.next()),
                Some(c) if c == quote => break,
                Some(c) => value.push(c),
                None => return Err("a quoted value has no closing quote".into()),
            }
        }
        let after = chars.as_str().trim_start_matches([')', ']', '}', ':']);
        Ok((Value::Str(self.interner.get(&value)), after))
    }
}

impl<'t> Token<'t> {
    fn word(&self) -> Option<&'t str> {
        match self {
            Token::Word(word) => Some(word),
            _ => None,
        }
    }
}

/// Where the group in brackets at the start of a text ends. It may contain other groups.
fn group_end(text: &str) -> Option<usize> {
    let mut depth = 0;
    let is_end = |c: char| {
        depth += i32::from(matches!(c, '[' | '(')) - i32::from(matches!(c, ']' | ')'));
        depth == 0
    };
    let end = text.starts_with(['[', '(']).then(|| text.find(is_end))?;
    end.or_else(|| text.find([']', ')']))
}

/// Python names a thread after its number and its function, as in `Thread-1 (work)`. This returns
/// the first part of such a name at the start of a text, and what follows the second.
fn python_thread(text: &str) -> Option<(&str, &str)> {
    let (_, rest) = date::split_while(text.strip_prefix("Thread-")?, |c| c.is_ascii_digit());
    let (_, after) = rest.strip_prefix(" (")?.split_once(')')?;
    Some((&text[..text.len() - rest.len()], after))
}

/// A part of a prefix without the function in the name of a Python thread.
fn without_target(word: &str) -> Cow<'_, str> {
    let named = |at| Some((at, python_thread(&word[at..])?));
    match word.find("Thread-").and_then(named) {
        Some((at, (thread, after))) => [&word[..at], thread, after].concat().into(),
        None => word.into(),
    }
}

/// Whether a word without brackets is the name of a thread, such as `MainThread` or `Thread-1`.
fn names_thread(word: &str) -> bool {
    let word = word.trim_end_matches([':', ',']);
    let is_numbered = has_digit(word) && word.to_lowercase().contains("thread");
    !word.contains('.') && (is_numbered || word.ends_with("MainThread"))
}

/// Finds a Unix timestamp, or one or two words that look like a time, at the start of a text. These
/// must not be dropped, even if they cannot be parsed.
fn other_time(text: &str) -> Option<&str> {
    let word = |text| date::split_while(text, |c| !" \t]|".contains(c)).0;
    let is_numeric = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_digit())
            && word.parse::<std::net::Ipv4Addr>().is_err()
    };
    let first = Some(word(text)).filter(|first| is_numeric(first))?;
    let next = word(text[first.len()..].strip_prefix(' ').unwrap_or_default());
    let is_date = first.len() >= 6 && instant(&Value::Str(first.into()), None).is_none();
    let has_clock = is_date && is_numeric(next) && next.parse::<u32>().is_err();
    let time = &text[..first.len() + if has_clock { next.len() + 1 } else { 0 }];
    (first.contains(':') || time.bytes().filter(u8::is_ascii_digit).count() >= 6).then_some(time)
}

/// Whether a message is an operation such as "acquired lock orders".
fn names_a_lock(message: &str) -> bool {
    let values = phrase::values(message);
    let rest = values.iter().fold(message.to_owned(), |rest, (_, value)| {
        rest.replacen(value, "", 1)
    });
    !values.is_empty() && phrase::parse(&rest).has_tense()
}

/// The source that kubectl or Docker Compose puts before a line, and the rest of the line.
fn source(line: &str) -> (Option<(&'static str, String)>, &str) {
    let enclosed = |open: &str, close: &str| line.strip_prefix(open)?.split_once(close);
    if let Some((pod, rest)) = enclosed("[pod/", "] ") {
        return (Some(("pod", pod.to_owned())), rest);
    }
    // Syslog's priority.
    let line = enclosed("<", ">").map_or(line, |(_, rest)| rest);
    let (name, rest) = line.split_once(' ').unwrap_or_default();
    let is_name = name.starts_with(char::is_alphabetic) && is_name(name) && !is_level(name);
    match rest.trim_start().strip_prefix("| ").filter(|_| is_name) {
        Some(rest) => (Some(("container", name.to_owned())), rest),
        None => (None, line),
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_alphanumeric() || "_-.@".contains(c))
}

/// The name of a pair such as `lock=a` or `span{lock=a`, and where its value starts.
fn pair_name(word: &str) -> Option<(&str, usize)> {
    let (before, _) = word.split_once('=')?;
    let name = before.rsplit(['(', '[', '{', ',', ';']).next()?;
    is_name(name).then_some((name, before.len() + 1))
}

/// The number of tokens before the message.
fn prefix_length(tokens: &[Token<'_>], has_priority: bool) -> usize {
    let word = |n: usize| tokens.get(n).and_then(Token::word);
    let mut end = tokens
        .iter()
        .rposition(|token| token.word().is_none())
        .map_or(0, |n| n + 1);
    match tokens {
        // RFC 5424 has a version, a time, a host, a program, a process ID and a message ID.
        [Token::Word("1"), Token::Time(_), _, _, _, _, ..] if has_priority => end = end.max(6),
        [
            Token::Time(time),
            Token::Word(host),
            Token::Word(program),
            ..,
        ] if program.ends_with(':')
            && !is_known(host)
            && (program.ends_with("]:")
                || has_digit(host)
                || time.starts_with(char::is_alphabetic)) =>
        {
            end = end.max(3)
        }
        [Token::Time(_), Token::Word(host)] if has_digit(host) => end = 2,
        _ => {}
    }
    let is_separator = |word: &str| !word.contains(char::is_alphanumeric);
    while let (Some(this), Some(next), 1..) = (word(end), word(end + 1), end) {
        let is_marked = this.starts_with(['[', '(', '#'])
            || this.ends_with([']', ':'])
            || this.contains(['.', ':']);
        let is_prefix = is_marked
            || is_separator(this)
            || names_thread(this)
            || is_separator(next) && !is_known(this)
            || this.parse::<u32>().is_ok();
        if !is_prefix || phrase::parse(&without_target(this)).has_tense() {
            break;
        }
        end += 1;
    }
    end
}

/// Names the parts of a prefix. Those that fit no name become `prefix.label`.
fn prefix_fields(prefix: &[Token<'_>]) -> Vec<(&'static str, String)> {
    let mut fields: Vec<(&str, String)> = Vec::new();
    let is_time = |n: Option<usize>| matches!(n.and_then(|n| prefix.get(n)), Some(Token::Time(_)));
    for (n, token) in prefix.iter().enumerate().rev() {
        let has_time = fields.iter().any(|(name, _)| *name == "prefix.time");
        let mut add = |name, text: &str| match fields.iter_mut().find(|(other, _)| *other == name) {
            Some((_, later)) => *later = format!("{text} {later}"),
            None => fields.push((name, text.to_owned())),
        };
        match *token {
            Token::Time(time) if has_time => add("envelope.time", time),
            Token::Time(time) => add("prefix.time", time),
            Token::Word(word) if word.contains(char::is_alphanumeric) => {
                let word = without_target(word);
                let is_beside_time = is_time(n.checked_sub(1)) || n == 0 && is_time(Some(1));
                let (name, text) = prefix_field(&word, n == 0, is_beside_time);
                add(name, text);
                // A saved mapping may name the label, so a thread remains a part of it.
                if name == "prefix.label" && names_thread(text) {
                    add(
                        "prefix.thread",
                        text.trim_matches(['[', ']', '(', ')', ':', ',']),
                    );
                }
            }
            _ => {}
        }
    }
    fields
}

/// The name and the value of the field that a word of a prefix gives.
fn prefix_field(word: &str, is_first: bool, is_beside_time: bool) -> (&'static str, &str) {
    let inner = word.rsplit(['[', '(', '#']).next().unwrap_or(word);
    let inner = inner.trim_matches([']', ')', ':', ' ', '/']);
    // Celery writes `INFO/Worker-1]`, and Heroku `app[worker.1]:`.
    let is_group = word.starts_with(['[', '(']) || word.ends_with(']') || word.ends_with("]:");
    let is_thread = has_digit(inner) || inner == "main" || inner.to_lowercase().contains("thread");
    let is_host =
        is_name(word) && !matches!(word, "F" | "P") && !word.starts_with("std") && !is_known(word);
    match word {
        _ if !is_first && inner.parse::<u32>().is_ok() => ("prefix.pid", inner),
        _ if is_host && is_beside_time => ("prefix.host", word),
        _ if is_group && is_thread && !inner.contains(':') => ("prefix.thread", inner),
        _ => ("prefix.label", word),
    }
}
