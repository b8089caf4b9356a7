//! Links each imported event to its log line, and records whether the line reported the event or
//! the importer inferred it. A log may lack lines, so a check must be able to tell the two apart.

use std::fmt;

use super::settings::Place;

/// Where an imported event came from: a log line, or an inference by the importer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A line reports it.
    Line,
    /// A line reports this release or renewal, but it matches no grant.
    Unmatched,
    /// An inferred release: the holder acquired the lock again, with no release logged in between.
    ImpliedRelease,
    /// An inferred release: none was logged, so it is put at the last line that shows the holder.
    MissingRelease,
    /// A line that adds nothing to earlier ones. `Imported::records` leaves it out.
    Redundant,
}

/// A line and its time. It is displayed as `09:00:41.300 UTC (app.log:6)`.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    pub place: &'a Place,
    /// The line's time. It is in nanoseconds if the log's times have a known unit.
    pub time: i64,
    /// What follows the time of day, or `None` if the time is not a date.
    pub(super) zone: Option<&'static str>,
}

impl fmt::Display for Moment<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = chrono::DateTime::from_timestamp_nanos(self.time).time();
        match self.zone {
            Some(zone) => write!(f, "{time}{zone} ({})", self.place),
            None => write!(f, "{}", self.place),
        }
    }
}

/// The log line that an event is based on. See [`Imported::evidence`](super::Imported::evidence).
pub struct Evidence<'a> {
    pub index: u64,
    pub source: Source,
    pub key: Option<&'a str>,
    pub owner: &'a str,
    pub at: Moment<'a>,
    /// For a grant, the last line that shows its holder.
    pub last_seen: Option<Moment<'a>>,
    /// The lock was requested in the mode `read` or `shared`.
    pub is_shared: bool,
}
