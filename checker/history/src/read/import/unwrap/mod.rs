//! The first stage of importing application logs: splits a file into rows, which are records of
//! named fields. It also removes the wrappers that log collectors such as Docker or Loki add.

mod envelope;
mod layout;
mod log_lines;
mod row;
mod table;

use std::ops::ControlFlow;
use std::sync::Arc;

use hashbrown::HashMap;

use self::envelope::Unwrapped;
pub(super) use self::envelope::group_names;
use self::log_lines::LogLines;
pub(super) use self::row::{Row, Rows, is_empty};
use self::table::{Dialect, Table};
use super::phrase;
use super::settings::{Input, Settings};
use crate::error::{ReadError, TORN, Unread, Warnings};
use crate::read::edn::{EdnEvents, NextMap};
use crate::read::lines::Lines;
use crate::read::source::{self, Opened, Stop, Syntax, syntax_of};
use crate::read::{History, operations, read_file};
use crate::{EventType, Process, Value, without_colours};

const HEAD: usize = 64 << 10;

/// An open file.
pub(super) struct Log {
    pub rows: Box<dyn Rows>,
    pub format: &'static str,
    /// Whether [`crate::Reader`] knows the format.
    pub streamable: bool,
}

/// Opens a file of records with named fields. It returns `None` for the other formats, which are
/// Jepsen's text and store files and lists of operations.
pub(super) fn records(input: &Input, settings: &Settings) -> Result<Option<Log>, ReadError> {
    let reading = &settings.reading;
    let failed = |e| Stop::of(e, 1).at(&input.name);
    let opened = source::of_file(input.rewound()?, reading.longest).map_err(failed)?;
    let Opened::Text(source) = opened else {
        return Ok(None);
    };
    let (head, source) = source::text(source, HEAD).map_err(failed)?;
    let log = |rows: Box<dyn Rows>, format, streamable| {
        Ok(Some(Log {
            rows: Box::new(Unwrapped::new(rows, settings)?),
            format,
            streamable,
        }))
    };
    let lines = |source| Box::new(LogLines::new(source, &head, settings));
    // A timestamp, a level or a pod in brackets is not the start of a vector.
    let bracketed = matches!(head[..], [b'[', next, ..] if next.is_ascii_alphanumeric());
    let is_patterned = !settings.patterns.is_empty() && !head.iter().take(64).any(|b| *b == b'{');
    let syntax = syntax_of(&head);
    if syntax != Syntax::Jsonl
        && let Some(dialect) = Dialect::detect(&head, &reading.shape)
    {
        let table = Table::new(source, dialect, reading.clone());
        return log(Box::new(table), dialect.name(), false);
    }
    if (syntax == Syntax::Text || bracketed || is_patterned) && log_lines::detect(&head, settings) {
        return log(lines(source), "logfmt", false);
    }
    if syntax == Syntax::Text || (operations::FORMAT.begins)(&head, &reading.shape) {
        return Ok(None);
    }
    if syntax == Syntax::Jsonl {
        return log(lines(source), "JSON lines", true);
    }
    let maps = EdnEvents::new(source, reading.longest, reading.shape.clone());
    let is_json = head.windows(2).any(|pair| pair == b"\":");
    log(Box::new(maps), if is_json { "JSON" } else { "EDN" }, true)
}

/// Opens a file of any format.
pub(super) fn any(input: &Input, settings: &Settings) -> Result<Log, ReadError> {
    if let Some(log) = records(input, settings)? {
        return Ok(log);
    }
    let history = read_file(input.rewound()?, &input.name, &settings.reading)?;
    let events = Events {
        timed: history.events.iter().any(|event| event.time != 0),
        names: history.names.iter().cloned().collect(),
        history,
        next: 0,
    };
    Ok(Log {
        rows: Box::new(events),
        format: "a history",
        streamable: true,
    })
}

/// Calls `visit` with each line that contains "lock", "lease" or "leader", until `visit` returns
/// `Break`. Its second argument is whether the line is recognised as a grant or a release.
///
/// It stops at a damaged line, which [`import`](super::import) will report.
pub fn lock_lines(
    input: &Input,
    settings: &Settings,
    mut visit: impl FnMut(&str, bool) -> ControlFlow<()>,
) -> Option<()> {
    let longest = settings.reading.longest;
    let Opened::Text(source) = source::of_file(input.rewound().ok()?, longest).ok()? else {
        return None;
    };
    let mut lines = Lines::new(source::text(source, 0).ok()?.1, longest);
    while let Some(line) = lines.next().ok()? {
        let text = without_colours(row::decoded(line.bytes));
        let lower = text.to_ascii_lowercase();
        if lower.contains("lock") || lower.contains("lease") || lower.contains("leader") {
            visit(&text, phrase::reports_hold(&text)).continue_value()?;
        }
    }
    Some(())
}

impl Rows for EdnEvents {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop> {
        Ok(match self.next_map()? {
            NextMap::Map(fields, line) => Some(Row::new(fields, line, false)),
            NextMap::End => None,
            NextMap::Torn(line) => {
                warnings.add_unread(line, TORN, Some(Unread::AtTheEnd));
                None
            }
        })
    }
}

/// The events of a history as rows.
struct Events {
    history: History,
    names: HashMap<u64, Arc<str>>,
    timed: bool,
    next: usize,
}

impl Rows for Events {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop> {
        warnings.0.append(&mut self.history.warnings);
        let Some(event) = self.history.events.get_mut(self.next) else {
            return Ok(None);
        };
        let process = match &event.process {
            Process::Named(name) => Value::Str(name.clone()),
            Process::Client(number) => match self.names.get(number) {
                Some(name) => Value::Str(name.clone()),
                None => Value::Int((*number).into()),
            },
        };
        let kind = match event.kind {
            EventType::Invoke => "invoke",
            EventType::Ok => "ok",
            EventType::Fail => "fail",
            EventType::Info => "info",
        };
        let fields = [
            ("time", self.timed.then(|| Value::Int(event.time.into()))),
            ("process", Some(process)),
            ("type", Some(Value::Str(kind.into()))),
            ("f", Some(Value::Str(event.f.clone()))),
            ("key", event.key.take().map(Value::Str)),
            ("value", Some(std::mem::take(&mut event.value))),
            ("error", event.error.take().map(Value::Str)),
        ];
        let present = |(name, value): (&str, Option<Value>)| Some((name.into(), value?));
        let fields = fields.into_iter().filter_map(present).collect();
        let row = Row::new(fields, self.history.lines[self.next], false);
        self.next += 1;
        Ok(Some(Row {
            renamed: true,
            ..row
        }))
    }

    fn unread(&self) -> Vec<(String, u64)> {
        self.history.unread.clone()
    }
}
