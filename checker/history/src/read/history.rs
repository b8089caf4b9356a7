//! Reads a whole history into memory and sorts it.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use hashbrown::HashMap;

use super::format::Reading;
use super::order::Record;
use super::stream::Reader;
use crate::error::{BY_TIME, ReadError, STEPS_BACK, Warning, Warnings};
use crate::{Event, EventType, Process};

/// All events of a history, sorted by index.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub events: Vec<Event>,
    /// The line number of each event, counted from 1.
    pub lines: Vec<u64>,
    pub warnings: Vec<Warning>,
    /// The process number and name of each client that has a name instead of a number.
    pub names: Vec<(u64, Arc<str>)>,
    /// The name of each event field that the reader ignored, and how often it occurred.
    pub unread: Vec<(String, u64)>,
    /// The rank of each event. `None` if the ranks equal the indexes.
    ranks: Option<Vec<u64>>,
    /// The events are in the order of the file only because the times of a process step back.
    has_doubtful_order: bool,
}

impl History {
    /// The real-time rank of event `i`. See [`Record::rank`].
    pub fn rank(&self, i: usize) -> u64 {
        match &self.ranks {
            Some(r) => r[i],
            None => self.events[i].index,
        }
    }

    /// The same events in the order of their times, if the order of the file was only a guess. The
    /// events of each process keep their order.
    pub fn ordered_by_time(&self) -> Option<History> {
        if !self.has_doubtful_order {
            return None;
        }

        let mut latest: HashMap<Process, i64> = HashMap::new();
        let mut records = Vec::from_iter(self.records());
        for Record { event, .. } in &mut records {
            let latest = latest.entry(event.process.clone()).or_insert(event.time);
            event.time = event.time.max(*latest);
            *latest = event.time;
        }
        by_time(&mut records);

        Some(History {
            lines: records.iter().map(|record| record.line).collect(),
            ranks: Some(records.iter().map(|record| record.rank).collect()),
            events: records.into_iter().map(|record| record.event).collect(),
            ..History::default()
        })
    }

    /// The events with line and rank, as [`Reader`] yields them.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.events.iter().enumerate().map(|(i, e)| Record {
            event: e.clone(),
            line: self.lines[i],
            rank: self.rank(i),
        })
    }
}

/// Reads a whole file of any supported format and sorts it by index.
///
/// # Errors
/// When the file cannot be read, or a line is malformed: the error names the line.
pub fn read_path(path: &Path) -> Result<History, ReadError> {
    collect(Reader::open(path)?)
}

/// Like [`read_path`], from the current position of an open file. `name` identifies it in errors.
///
/// # Errors
/// As [`read_path`].
pub fn read_file(file: File, name: &str, reading: &Reading) -> Result<History, ReadError> {
    collect(Reader::of_file(file, name, reading)?)
}

/// As [`read_path`], from memory.
///
/// # Errors
/// When a line is malformed: the error names the line.
pub fn read_bytes(bytes: impl Into<Vec<u8>>) -> Result<History, ReadError> {
    collect(Reader::from_bytes(bytes.into())?)
}

fn collect(reader: Reader) -> Result<History, ReadError> {
    let mut reader = reader.unsorted();
    let mut records = Vec::new();
    for r in reader.by_ref() {
        records.push(r?);
    }
    let merged = reader.back() && by_time(&mut records);
    let sorted = records
        .windows(2)
        .all(|w| w[0].event.index < w[1].event.index);
    if !sorted {
        records.sort_by_key(|r| r.event.index);
        let twice = records
            .windows(2)
            .find(|w| w[0].event.index == w[1].event.index);
        if let Some(w) = twice {
            return Err(ReadError::malformed(
                w[0].line.max(w[1].line),
                format!("index {} appears twice", w[0].event.index),
            ));
        }
    }
    for r in &mut records {
        // In an unsorted file, a completion may have preceded its invocation.
        let kind = r.event.kind;
        reader.number(&mut r.event.process, kind);
    }
    let mut warnings = reader.warnings().to_vec();
    if !sorted {
        // Time stepping back matters only in the sorted order, so check it again.
        warnings.retain(|w| w.what != STEPS_BACK);
        let mut again = Warnings(warnings);
        for w in records
            .windows(2)
            .filter(|w| w[1].event.time < w[0].event.time)
        {
            again.add(w[1].line, STEPS_BACK);
        }
        warnings = again.0;
    }
    if merged {
        warnings.retain(|w| w.what != STEPS_BACK);
        warnings.push(Warning {
            line: 1,
            what: BY_TIME,
            unread: None,
            count: 1,
        });
    }
    let ranks = (!reader.indexed()).then(|| records.iter().map(|r| r.rank).collect());
    Ok(History {
        lines: records.iter().map(|r| r.line).collect(),
        events: records.into_iter().map(|r| r.event).collect(),
        warnings,
        names: reader.names(),
        unread: reader.unread(),
        ranks,
        has_doubtful_order: reader.back() && !merged,
    })
}

/// Sorts events that have no index by time, if that keeps each process's events in order. This
/// handles concatenated logs, and logs with the newest line first. Otherwise a clock was set back
/// and file order is more reliable, so it returns false.
fn by_time(records: &mut [Record]) -> bool {
    let answered = |r: &Record| r.event.kind != EventType::Invoke;
    if records.first().is_some_and(answered)
        && records.is_sorted_by(|a, b| b.event.time <= a.event.time)
    {
        records.reverse();
    }
    let mut last: HashMap<&Process, i64> = HashMap::new();
    for r in &*records {
        let before = last.insert(&r.event.process, r.event.time);
        if before > Some(r.event.time) {
            return false;
        }
    }
    drop(last);
    records.sort_by_key(|r| r.event.time);
    let (mut rank, mut time) = (0, None);
    for (i, r) in records.iter_mut().enumerate() {
        rank += u64::from(time.replace(r.event.time) != Some(r.event.time));
        (r.event.index, r.rank) = (i as u64, rank);
    }
    true
}
