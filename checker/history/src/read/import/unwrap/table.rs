//! Reads application logs in CSV or TSV format: a header row, and then one event or operation per
//! row.

use std::io::{Read, Take};
use std::sync::Arc;

use csv::{ByteRecord, ReaderBuilder, Terminator};

use super::row::{Row, Rows, decoded};
use crate::Value;
use crate::edn::parse_form;
use crate::error::{ReadError, Warnings};
use crate::intern::Interner;
use crate::read::format::Reading;
use crate::read::import::names::{Role, meaning};
use crate::read::shape::Shape;
use crate::read::source::{Source, Stop};

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    delimiter: u8,
    terminator: u8,
}

impl Dialect {
    /// The dialect of a text that has a header row near its start.
    pub(super) fn detect(head: &[u8], shape: &Shape) -> Option<Dialect> {
        let terminator = if head.contains(&b'\n') { b'\n' } else { b'\r' };
        let mut lines = head.split(|b| *b == terminator);
        let delimiter = lines.find_map(|line| {
            let splits = |delimiter: &u8| is_header(line.split(|b| b == delimiter), shape);
            b",;\t|".iter().copied().find(splits)
        })?;
        Some(Dialect {
            delimiter,
            terminator,
        })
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
    /// The number of records so far. It is used as the line number if lines end in a carriage
    /// return.
    records: u64,
}

impl Table {
    pub(super) fn new(source: Source, dialect: Dialect, reading: Reading) -> Table {
        let reader = ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(dialect.delimiter)
            .terminator(Terminator::Any(dialect.terminator))
            .from_reader(source.take(0));
        Table {
            reader,
            record: ByteRecord::new(),
            dialect,
            reading,
            header: Vec::new(),
            interner: Interner::default(),
            records: 0,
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
        self.records += 1;
        let line = (self.reader.position().line() - 1).max(before);
        Ok(more.then_some(line.max(self.records)))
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
        let Dialect {
            delimiter,
            terminator,
        } = self.dialect;
        let cells = |line: &[u8]| line.split(|b| *b == delimiter).count();
        let mut lines = cell.split(|b| *b == terminator).skip(1);
        lines.any(|line| cells(line) >= self.header.len().max(2))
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
    fn next(&mut self, _: &mut Warnings) -> Result<Option<Row>, Stop> {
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
            let columns = self.header.len();
            let swallowed = self.record.iter().any(|cell| self.has_rows(cell));
            if !swallowed && (columns == 0 || cells == 1) {
                // A title or a footer.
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
