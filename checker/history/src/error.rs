//! Errors and warnings from reading a history file, with their line numbers.

/// An error in reading a history. Lines count from 1, and line 0 means the whole file.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read {path}: {source}")]
    Io {
        path: String,
        source: std::io::Error,
    },
    #[error("line {line}: {what}")]
    Malformed { line: u64, what: String },
    /// An event is out of order. Only streaming readers return this, because reading a whole file
    /// sorts it.
    #[error("line {line}: this event is out of order; read the whole file to sort it")]
    OutOfOrder { line: u64 },
}

impl ReadError {
    pub fn malformed(line: u64, what: impl Into<String>) -> Self {
        ReadError::Malformed {
            line,
            what: what.into(),
        }
    }

    /// The line that caused the error, if it is known.
    pub fn line(&self) -> Option<u64> {
        match self {
            ReadError::Io { .. } => None,
            ReadError::Malformed { line, .. } | ReadError::OutOfOrder { line } => Some(*line),
        }
    }
}

/// A problem that did not stop the reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The first line that had the problem.
    pub line: u64,
    /// A one-line description in lower case.
    pub what: &'static str,
    pub count: u64,
    /// Set if the line was left out, and may hold an event that changes the verdict.
    pub unread: Option<Unread>,
}

/// Where the event of an unread line belongs in its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// It follows the events that were read, so it cannot undo a violation among them.
    AtTheEnd,
    Anywhere,
}

impl std::fmt::Display for Warning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)?;
        if self.count > 1 {
            write!(f, " ({} times)", self.count)?;
        }
        Ok(())
    }
}

pub(crate) const TORN: &str = "the last line is torn and was left out";
pub(crate) const STRAY_RETURN: &str = "a carriage return ends a record in this line, although other \
    lines end with a newline: give all lines the same line end";
pub(crate) const STEPS_BACK: &str = "time steps back";
pub(crate) const UNINDEXED: &str =
    "the bytes after the last block are not indexed: the last events may not have been saved";
pub(crate) const UNENDED: &str =
    "the last line does not end with a newline: its value may have been cut";
pub(crate) const NO_VALUE: &str =
    "an event has no value, so it is read as nil: check whether the line is truncated";
pub(crate) const OVERLAPPING: &str = "clients whose calls overlap are taken for several processes";
pub(crate) const NO_EVENTS: &str = "no event, as logs have other lines too";
pub const NAMED: &str =
    "clients named by text are numbered from 1000000000, in the order in which they come";
pub(crate) const BY_TIME: &str = "the file is not in the order of its times, but each process's events are: they were sorted by time, as one clock has it; --clock-skew allows for clocks that differ";

/// The warnings of a file. Each kind has one entry, so a long file cannot fill the memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Warnings(pub Vec<Warning>);

impl Warnings {
    pub(crate) fn add(&mut self, line: u64, what: &'static str) {
        self.add_unread(line, what, None);
    }

    /// Adds a warning about a line that was left out. `unread` is `None` if it cannot matter.
    pub(crate) fn add_unread(&mut self, line: u64, what: &'static str, unread: Option<Unread>) {
        let is_same = |w: &&mut Warning| w.what == what && w.unread == unread;
        match self.0.iter_mut().find(is_same) {
            Some(w) => w.count += 1,
            None => self.0.push(Warning {
                line,
                what,
                count: 1,
                unread,
            }),
        }
    }
}
