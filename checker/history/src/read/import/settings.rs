//! The options for importing application logs, such as the time zone or the owner's field name.

use std::fs::File;
use std::io::{self, Seek};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::date::ORDERS;
use super::time::{Unit, Zone};
use crate::error::ReadError;
use crate::printable;
use crate::read::format::Reading;

/// How application logs are interpreted. Whatever is not set is recognised from the logs.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub reading: Reading,
    /// The logs are about a lock, so a line such as "lock acquired" is an operation.
    pub locks: bool,
    /// Whether an owner can hold the lock only once at a time, so a repeated line is a duplicate.
    pub single_holder: bool,
    /// The model reads fencing tokens.
    pub tokens: bool,
    /// The model reads lease durations.
    pub leases: bool,
    /// The check is told who holds the lock when the logs begin.
    pub has_initial: bool,
    /// Pairs of an operation name or message in the logs, and the operation to read it as.
    pub map: Vec<(String, String)>,
    /// The names in `map` that must each occur in the logs. A saved mapping can have others.
    pub required: Vec<String>,
    /// Operations or messages that the check leaves out.
    pub ignore: Vec<String>,
    /// The value of a lock operation is `[key, value]`.
    pub independent: bool,
    /// The field that names a lock's owner, or `process`.
    pub owner: Option<String>,
    /// The field that holds the fencing token.
    pub fence: Option<String>,
    /// The unit of times that are plain numbers.
    pub time_unit: Option<Unit>,
    /// The zone of timestamps that have none.
    pub time_zone: Option<Zone>,
    /// The most by which any two clocks differ. Every operation is made this much longer.
    pub clock_skew: Duration,
    /// The memory limit for the imported events, in bytes.
    pub memory: Option<u64>,
    /// Reading ends with an error at this time.
    pub deadline: Option<Instant>,
    /// Regular expressions whose named groups are fields of the lines that they match.
    pub patterns: Vec<String>,
    /// A `strftime` format, or the order of a numeric date: `dmy`, `mdy` or `ymd`.
    pub time_format: Option<String>,
    /// The offsets of zones that the logs give by name.
    pub zone_names: Vec<(String, Zone)>,
}

impl Settings {
    /// Whether the deadline has passed.
    pub fn is_late(&self) -> bool {
        self.deadline
            .is_some_and(|deadline| Instant::now() >= deadline)
    }

    pub(super) fn date_format(&self) -> Option<&str> {
        self.time_format
            .as_deref()
            .filter(|format| !ORDERS.contains(format))
    }

    /// What `--map` makes of an operation or a message.
    pub(super) fn mapped(&self, name: &str) -> Option<&str> {
        Some(&self.map.iter().find(|(from, _)| from == name)?.1)
    }

    pub(super) fn ignores(&self, name: &str) -> bool {
        self.ignore.iter().any(|ignored| ignored == name)
    }
}

/// A text from a log as one argument of a shell command.
pub(super) fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_=+.,:@/-".contains(c);
    if text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", printable(text).replace('\'', "'\\''"))
}

/// A file that can be read more than once.
#[derive(Debug)]
pub struct Input {
    pub name: String,
    file: File,
}

impl Input {
    pub fn new(name: String, file: File) -> Input {
        Input { name, file }
    }

    /// Returns a handle to the file, rewound. All handles share one position, so use one at a time.
    ///
    /// # Errors
    /// If the file cannot be rewound.
    pub fn rewound(&self) -> Result<File, ReadError> {
        let rewind = || -> io::Result<File> {
            let mut file = self.file.try_clone()?;
            file.rewind()?;
            Ok(file)
        };
        rewind().map_err(|source| ReadError::Io {
            path: self.name.clone(),
            source,
        })
    }
}

/// A line of one of the inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub input: Arc<str>,
    pub line: u64,
}

impl Place {
    /// An error about this line.
    pub fn error(&self, what: impl Into<String>) -> ImportError {
        ImportError {
            input: self.input.to_string(),
            error: ReadError::malformed(self.line, what),
        }
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.input, self.line)
    }
}

/// Why logs could not be read, and which input caused the error.
#[derive(Debug, thiserror::Error)]
#[error("{input}: {error}")]
pub struct ImportError {
    pub input: String,
    pub error: ReadError,
}
