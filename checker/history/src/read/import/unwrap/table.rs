//! Reads application logs in CSV or TSV format: a header row, and then one event or operation per
//! row.

use std::io::{Read, Take};
use std::sync::Arc;

use csv::{ByteRecord, ReaderBuilder, Terminator};

use super::row::{Row, Rows, decoded};
use crate::Value;
use crate::edn::parse_form;
use crate::error::{ReadError, TORN, UNENDED, Unread, Warnings};
use crate::intern::Interner;
use crate::read::format::Reading;
use crate::read::import::names::{Role, meaning};
use crate::read::import::phrase;
use crate::read::shape::Shape;
use crate::read::source::{Source, Stop};

const DELIMITERS: &[u8] = b",;\t|";
const NO_COLUMNS: &str =
    "this row was left out, because it comes before the header or has another delimiter";

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    delimiter: u8,
}

impl Dialect {
    /// The dialect of a text that has a header row near its start.
    pub(super) fn detect(head: &[u8], shape: &Shape) -> Option<Dialect> {
        let mut lines = head.split(|b| *b == b'\n');
        let delimiter = lines.find_map(|line| {
            let splits = |delimiter: &u8| is_header(line.split(|b| b == delimiter), shape);
            DELIMITERS.iter().copied().find(splits)
        })?;
        Some(Dialect { delimiter })
    }

    pub(super) fn name(self) -> &'static str {
        if self.delimiter == b'\t' {
            "TSV"
        } else {
            "CSV"
        }
    }
}

fn column_name(cell: &[u8]) -> String {
    decoded(cell).trim_matches('"').to_owned()
}

/// A header has no number, no punctuation of JSON or EDN, and at least two names that are
/// recognised or that `--fields` gives.
fn is_header<'a>(cells: impl Iterator<Item = &'a [u8]>, shape: &Shape) -> bool {
    let names: Vec<String> = cells.map(column_name).collect();
    let known = |name: &&String| {
        meaning(name).role < Role::Noise || shape.0.iter().any(|(_, theirs)| theirs == *name)
    };
    let is_data = |name: &String| {
        name.contains(['{', '}', '"', '='])
            || name.starts_with(|c: char| c.is_ascii_digit())
                && !name.ends_with(char::is_alphabetic)
            || name.split(':').count() > 2
    };
    !names.iter().any(is_data) && names.iter().filter(known).count() >= 2
}

pub(super) struct Table {
    reader: csv::Reader<Take<Source>>,
    record: ByteRecord,
    dialect: Dialect,
    reading: Reading,
    header: Vec<Arc<str>>,
    interner: Interner,
    /// Whether the record has no newline.
    is_unended: bool,
}

impl Table {
    pub(super) fn new(source: Source, dialect: Dialect, reading: Reading) -> Table {
        let reader = ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(dialect.delimiter)
            .terminator(Terminator::Any(b'\n'))
            .from_reader(source.take(0));
        Table {
            reader,
            record: ByteRecord::new(),
            dialect,
            reading,
            header: Vec::new(),
            interner: Interner::default(),
            is_unended: false,
        }
    }

    /// Reads a record, and returns the line on which it ends.
    fn read(&mut self) -> Result<Option<u64>, Stop> {
        let before = self.reader.position().line();
        // A quote that is not closed would otherwise make one record of the whole file.
        self.reader.get_mut().set_limit(self.reading.longest as u64);
        let more = self.reader.read_byte_record(&mut self.record);
        if self.reader.get_ref().limit() == 0 {
            let longest = self.reading.longest;
            let what = format!("this row is longer than {longest} bytes: check its quotes");
            return Err(Stop::Read(ReadError::malformed(before, what)));
        }
        let more = more.map_err(|e| match e.into_kind() {
            csv::ErrorKind::Io(e) => Stop::of(e, before),
            other => Stop::Read(ReadError::malformed(before, format!("{other:?}"))),
        })?;
        let after = self.reader.position().line();
        self.is_unended = after == before;
        Ok(more.then_some((after - 1).max(before)))
    }

    /// Whether the record is the first header, or that of a file that was appended.
    fn at_header(&self) -> bool {
        let known = |cell: &[u8]| self.header.iter().any(|name| **name == *decoded(cell));
        let named = self.record.iter().filter(|cell| !cell.is_empty());
        let likely = self.header.is_empty() || named.take(2).all(known);
        likely && is_header(self.record.iter(), &self.reading.shape)
    }

    /// Whether a cell has swallowed the rows after it, because its quote was not closed.
    fn has_rows(&self, cell: &[u8]) -> bool {
        let cells = |line: &[u8]| line.split(|b| *b == self.dialect.delimiter).count();
        let mut lines = cell.split(|b| *b == b'\n').skip(1);
        lines.any(|line| cells(line) >= self.header.len().max(2))
    }

    /// Whether the record, split at any delimiter, has several cells and names an operation.
    fn looks_like_event(&self) -> bool {
        let cells = self
            .record
            .iter()
            .flat_map(|cell| cell.split(|b| DELIMITERS.contains(b)));
        let cells = Vec::from_iter(cells.map(decoded).filter(|cell| !cell.is_empty()));
        cells.len() > 2
            && cells
                .iter()
                .any(|cell| phrase::has_verb(cell) || phrase::event_type(cell).is_some())
    }

    /// Whether the record is the last, and was cut before it names an operation. Unlike a footer,
    /// such a row begins with a time or a number.
    fn is_torn(&self) -> bool {
        let first = self.record.get(0).unwrap_or_default();
        self.is_unended
            && self.record.len() < self.header.len()
            && first.first().is_some_and(u8::is_ascii_digit)
            && !first.last().is_some_and(u8::is_ascii_lowercase)
            && !self.looks_like_event()
    }

    fn cell(interner: &mut Interner, bytes: &[u8]) -> Value {
        let text = decoded(bytes);
        let nested = text.starts_with('{').then(|| parse_form(&text, interner));
        match nested.flatten() {
            Some(map) => map,
            None => Value::Str(interner.get(&text)),
        }
    }

    fn ragged(&self, line: u64) -> Stop {
        let columns = self.header.len();
        let what = format!(
            "this row does not fit the header's {columns} columns: check its quotes and delimiters"
        );
        Stop::Read(ReadError::malformed(line, what))
    }
}

impl Rows for Table {
    fn next(&mut self, warnings: &mut Warnings) -> Result<Option<Row>, Stop> {
        loop {
            let Some(line) = self.read()? else {
                return Ok(None);
            };
            let filled = |cell: &&[u8]| !cell.trim_ascii().is_empty();
            let cells = self.record.iter().filter(filled).count();
            if cells == 0 {
                continue;
            }
            if self.at_header() {
                self.header = self.record.iter().map(|c| column_name(c).into()).collect();
                continue;
            }
            if self.is_torn() {
                warnings.add_unread(line, TORN, Some(Unread::AtTheEnd));
                return Ok(None);
            }

            let columns = self.header.len();
            if self.is_unended && cells > 1 && self.record.len() < columns {
                warnings.add(line, UNENDED);
            }
            let swallowed = self.record.iter().any(|cell| self.has_rows(cell));
            if !swallowed && (columns == 0 || cells == 1) {
                // Usually this is a title or a footer.
                if self.looks_like_event() {
                    warnings.add_unread(line, NO_COLUMNS, Some(Unread::Anywhere));
                }
                return Ok(Some(Row::new(Vec::new(), line, true)));
            }
            if swallowed || self.record.iter().skip(columns).any(|cell| filled(&cell)) {
                return Err(self.ragged(line));
            }
            let named = self.header.iter().zip(&self.record);
            let fields = named
                .filter(|(_, cell)| filled(cell))
                .map(|(name, cell)| (name.clone(), Self::cell(&mut self.interner, cell)));
            return Ok(Some(Row::new(fields.collect(), line, true)));
        }
    }
}
