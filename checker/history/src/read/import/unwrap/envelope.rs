//! Extracts an application's own log records from the wrappers that log collectors put around them,
//! and applies the user's `--pattern` regular expressions to extract more fields.
//!
//! Docker, Loki, CloudWatch and Datadog keep the application's line as text in one field. Their
//! exports may also put many records into one document.

use std::collections::VecDeque;
use std::sync::Arc;

use regex_lite::Regex;

use super::layout::Layout;
use super::row::{Row, Rows};
use crate::error::{ReadError, Warnings};
use crate::raw::Members;
use crate::read::import::names::{CONTAINERS, Role, has_word, meaning, normalised};
use crate::read::import::phrase::is_known;
use crate::read::import::settings::{Settings, quoted};
use crate::read::source::Stop;
use crate::{Value, without_colours};

/// The field that passes a whole line of text to the patterns.
pub(super) const WHOLE_LINE: &str = "envelope.line";
const MESSAGES: &[&str] = &["msg", "message"];
const LINES: &[&str] = &["log", "line", "textPayload", "raw", "body", "content"];
const OPERATIONS: &[&str] = &["f", "op", "event", "action"];
const LISTS: &[&str] = &[
    "events",
    "logEvents",
    "logs",
    "records",
    "entries",
    "data",
    "result",
    "results",
    "values",
    "hits",
];

/// The names of the groups in some patterns.
pub(crate) fn group_names(patterns: &[String]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for pattern in patterns.iter().flat_map(|pattern| Regex::new(pattern)) {
        names.extend(pattern.capture_names().flatten().map(String::from));
    }
    names.sort_unstable();
    names.dedup();
    names
}

pub(super) struct Unwrapped {
    rows: Box<dyn Rows>,
    /// The records of a document that are not yet read.
    pending: VecDeque<Row>,
    layout: Layout,
    patterns: Vec<Regex>,
    settings: Settings,
}

impl Unwrapped {
    pub(super) fn new(rows: Box<dyn Rows>, settings: &Settings) -> Result<Unwrapped, ReadError> {
        let compiled = |pattern: &String| {
            let failed = |why: String| {
                ReadError::malformed(1, format!("--pattern {}: {why}", quoted(pattern)))
            };
            let regex = Regex::new(pattern).map_err(|e| failed(e.to_string()))?;
            match regex.capture_names().flatten().next() {
                Some(_) => Ok(regex.clone()),
                None => Err(failed(
                    r"it needs a named group, such as (?<key>\S+)".into(),
                )),
            }
        };
        Ok(Unwrapped {
            rows,
            pending: VecDeque::new(),
            layout: Layout::new(settings),
            patterns: settings
                .patterns
                .iter()
                .map(compiled)
                .collect::<Result<_, _>>()?,
            settings: settings.clone(),
        })
    }

    /// Replaces the text of a message by the fields in it. Returns that text, if it had any.
    fn open(&mut self, row: &mut Row) -> Result<Option<Arc<str>>, String> {
        let has_operation = row
            .fields
            .iter()
            .any(|(name, _)| is_among(name, OPERATIONS));
        let mut found =
            text_in(&row.fields, MESSAGES).filter(|_| self.settings.locks || !has_operation);
        let is_line = found.is_none();
        found = found.or_else(|| text_in(&row.fields, LINES).filter(|_| !has_operation));
        let Some((name, text)) = found else {
            return Ok(None);
        };
        let first_word = text.split(' ').next().unwrap_or_default();
        // The text after a line's prefix is parsed again only if it may have its own time or level.
        let has_prefix = row.fields.iter().any(|(name, _)| &**name == "prefix.time");
        let is_rest = has_prefix && !text.contains(':') && first_word.ends_with(char::is_lowercase);
        let is_plain = !text.contains(['=', '{']) && (is_rest || is_known(first_word));
        if !is_line && is_plain || self.settings.ignores(&text) {
            return Ok(None);
        }
        let line = without_colours(text.trim().into());
        let mut inner = match self.layout.fields(&line) {
            Err(what) if is_line => return Err(what),
            inner => inner.unwrap_or_default(),
        };
        // "[INFO] lock acquired" has a level, and "error acquiring lock" has none.
        let is_prose = !is_line && !line.starts_with('[');
        if inner.is_empty() || is_prose && matches!(&inner[..], [(only, _)] if &**only == "msg") {
            return Ok(is_line.then_some(text));
        }
        remove(&mut row.fields, &text);
        if let Some((message, _)) = inner
            .iter_mut()
            .find(|(other, _)| !is_line && &**other == "msg")
        {
            *message = name;
        }
        // The application's record takes precedence over the collector's fields, but those take
        // precedence over values found in prose.
        let has_time = inner
            .iter()
            .any(|(name, _)| meaning(name).role == Role::Time);
        let (kept, yielding, start) = match has_time || line.starts_with('{') {
            true => (&inner, &mut row.fields, "envelope"),
            false => (&row.fields, &mut inner, "msg"),
        };
        for (name, _) in yielding {
            if kept.iter().any(|(other, _)| other == name)
                || has_time && meaning(name).role == Role::Time
            {
                *name = format!("{start}.{name}").into();
            }
        }
        row.fields.splice(..0, inner);
        row.untyped = true;
        Ok(Some(text))
    }

    /// Adds the groups of the patterns that match a line or its message.
    fn apply_patterns(&self, row: &mut Row, mut texts: Vec<Arc<str>>) {
        texts.extend(text_in(&row.fields, MESSAGES).map(|(_, text)| text));
        let (mut selects, mut selected) = (false, false);
        for pattern in &self.patterns {
            let found = texts
                .iter()
                .rev()
                .find_map(|text| pattern.captures(text.trim()));
            for name in pattern.capture_names().flatten() {
                selects |= name == "f";
                if let Some(group) = found.as_ref().and_then(|found| found.name(name)) {
                    selected |= name == "f";
                    row.fields.retain(|(other, _)| **other != *name);
                    row.fields
                        .push((name.into(), Value::Str(group.as_str().into())));
                    row.untyped = true;
                }
            }
        }
        if selects && !selected {
            row.fields.clear();
        }
    }
}

impl Rows for Unwrapped {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop> {
        let mut row = loop {
            let next = self
                .pending
                .pop_front()
                .map_or_else(|| self.rows.next(warnings), |row| Ok(Some(row)));
            let Some(mut row) = next? else {
                return Ok(None);
            };
            let Some(records) = records(&mut row.fields) else {
                break row;
            };
            for fields in records.into_iter().rev() {
                self.pending.push_front(Row::new(fields, row.line, true));
            }
        };
        let mut texts = Vec::new();
        if let Some((_, Value::Str(line))) = row.fields.pop_if(|(name, _)| &**name == WHOLE_LINE) {
            texts.push(line);
        }
        // A collector may wrap the output of another.
        for _ in 0..3 {
            match self.open(&mut row) {
                Ok(Some(text)) if !texts.contains(&text) => texts.push(text),
                Err(what) if self.patterns.is_empty() => {
                    return Err(Stop::Read(ReadError::malformed(row.line, what)));
                }
                _ => break,
            }
        }
        if !self.patterns.is_empty() {
            self.apply_patterns(&mut row, texts);
        }
        Ok(Some(row))
    }
}

fn is_among(name: &str, names: &[&str]) -> bool {
    let name = name.trim_start_matches(['@', '_']);
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// The name and the text of a field, which may be inside a container such as `attributes`.
fn text_in(fields: &Members, names: &[&str]) -> Option<(Arc<str>, Arc<str>)> {
    let direct = |(name, value): &(Arc<str>, Value)| match value {
        Value::Str(text) if is_among(name, names) => Some((name.clone(), text.clone())),
        _ => None,
    };
    let nested = |(name, value): &(Arc<str>, Value)| match value {
        Value::Map(inner) if has_word(CONTAINERS, &normalised(name)) => text_in(inner, names),
        _ => None,
    };
    fields
        .iter()
        .find_map(direct)
        .or_else(|| fields.iter().find_map(nested))
}

/// Removes the fields that have this text.
fn remove(fields: &mut Members, text: &str) {
    fields.retain_mut(|(_, value)| {
        if let Value::Map(inner) = value {
            remove(inner, text);
        }
        value.as_str() != Some(text)
    });
}

/// The records of a document that is only a list of them, each with the labels of its stream.
fn records(fields: &mut Members) -> Option<Vec<Members>> {
    let holds_records = |(name, value): &(Arc<str>, Value)| {
        matches!(value, Value::Map(_) | Value::List(_)) && is_among(name, LISTS)
    };
    let at = fields.iter().position(holds_records)?;
    if fields
        .iter()
        .any(|(name, _)| matches!(meaning(name).role, Role::F | Role::Message | Role::Time))
    {
        return None;
    }
    let items = match &mut fields[at].1 {
        // Splunk has one record in each document.
        Value::Map(inner) if inner.iter().any(|(name, _)| &**name == "_raw") => {
            return Some(vec![std::mem::take(inner)]);
        }
        Value::Map(inner) => return records(inner),
        Value::List(items) => std::mem::take(items),
        _ => return None,
    };
    fields.retain(|(name, _)| is_among(name, &["stream", "labels", "logStream"]));
    let record = |item: Value| match item {
        Value::Map(record) => record,
        // Loki has a time and a line.
        Value::List(parts) if parts.first().is_some_and(|time| time.as_str().is_some()) => {
            let names = ["timestamp".into(), "line".into()];
            names.into_iter().zip(parts).collect()
        }
        // CloudWatch's queries have a list of names and values.
        other => {
            let pair = |part: &Value| {
                let name = part.get("field")?.as_str()?;
                Some((name.into(), part.get("value")?.clone()))
            };
            let parts = other.items().unwrap_or_default();
            parts.iter().filter_map(pair).collect()
        }
    };
    let labelled = |item| [record(item), fields.clone()].concat();
    Some(items.into_iter().map(labelled).collect())
}
