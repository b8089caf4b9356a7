//! Puts the entries of all logs on one time axis, and in order.

use std::sync::Arc;

use hashbrown::HashMap;

use super::entry::Entry;
use super::rotation::unrotated;
use super::settings::{ImportError, Settings};
use super::time::{SECOND, Time, Unit, epoch_unit, in_nanos};

/// Numbers that span more than this are not taken for dates, whatever their size.
const LONGEST_SPAN: i64 = 2 * 366 * 86_400 * SECOND;

/// How the times of the logs are read.
#[derive(Default)]
pub(super) struct Clock {
    /// The unit of numbers that have none of their own. If it is `None`, their size tells it.
    unit: Option<Unit>,
    /// The times give an order, but no durations.
    pub unit_is_unknown: bool,
    /// The times are dates, so they come from the clocks of hosts.
    pub is_wall_clock: bool,
    /// The times are all whole seconds of a wall clock.
    pub is_coarse: bool,
    /// The times decide the order, rather than an index or the order of the lines.
    pub orders: bool,
    /// How the times are written.
    pub notations: Vec<String>,
    pub steps_back: bool,
}

impl Clock {
    /// `own_name` is true if the times are in a field called `time`, which has nanoseconds in
    /// Fencepost's and Jepsen's histories.
    fn new(entries: &[Entry], settings: &Settings, own_name: bool) -> Result<Clock, ImportError> {
        let times = || {
            entries
                .iter()
                .filter_map(|entry| Some((entry, entry.time?)))
        };
        let dates = || times().filter_map(|(_, time)| time.since_epoch());
        let span = dates()
            .max()
            .unwrap_or(0)
            .saturating_sub(dates().min().unwrap_or(0));
        let undated = times().find(|(_, time)| time.since_epoch().is_none());
        let written = times().any(|(_, time)| !matches!(time, Time::Number(..)));
        if let (Some((entry, _)), true) = (undated, written) {
            return Err(entry
                .place
                .error("this time is not a date, but other events have dates"));
        }
        let local = times().find(|(_, time)| matches!(time, Time::Local(_)));
        let absolute = times().any(|(_, time)| !matches!(time, Time::Local(_)));
        if let (Some((entry, _)), true, None) = (local, absolute, settings.time_zone) {
            return Err(entry.place.error(
                "this time has no zone, but others have one: give its zone, such as --time-zone UTC \
                 or --time-zone +02:00",
            ));
        }
        let mut clock = Clock {
            unit: settings.time_unit,
            is_wall_clock: times().next().is_some()
                && undated.is_none()
                && (written || span < LONGEST_SPAN),
            ..Clock::default()
        };
        let numbers = || {
            times().filter_map(|(_, time)| match time {
                Time::Number(billionths, None) => Some(billionths),
                _ => None,
            })
        };
        if clock.unit.is_none() && !clock.is_wall_clock && numbers().next().is_some() {
            let whole = numbers().all(|n| n % i128::from(SECOND) == 0);
            let fits = numbers().all(|n| in_nanos(n, Unit::Seconds).is_some());
            clock.unit = Some(if whole || !fits {
                Unit::Nanoseconds
            } else {
                Unit::Seconds
            });
            clock.unit_is_unknown = !(whole && own_name);
        }
        Ok(clock)
    }

    fn nanos(&mut self, time: Time, settings: &Settings) -> Option<i64> {
        let (nanos, notation) = match (time, settings.time_zone) {
            (Time::Zoned(nanos), _) => (nanos, "dates with a zone"),
            (Time::Local(nanos), Some(zone)) => (zone.to_utc(nanos), "dates in the given zone"),
            (Time::Local(nanos), None) => (nanos, "dates that are assumed to be in one zone"),
            (Time::Number(n, unit), _) => {
                let unit = settings
                    .time_unit
                    .or(unit)
                    .or(self.unit)
                    .or_else(|| epoch_unit(n))?;
                let name = if self.unit_is_unknown {
                    "numbers of an unknown unit"
                } else {
                    unit.name()
                };
                (in_nanos(n, unit)?, name)
            }
        };
        if !self.notations.iter().any(|known| known == notation) {
            self.notations.push(notation.to_owned());
        }
        self.is_coarse &= nanos % SECOND == 0;
        Some(nanos)
    }
}

/// An entry with its times in nanoseconds.
pub(super) struct Timed {
    pub entry: Entry,
    pub time: i64,
    pub returned: Option<i64>,
}

/// Sorts the entries by their index if that is the order of the history, and otherwise by time.
pub(super) fn sorted(
    entries: Vec<Entry>,
    settings: &Settings,
    own_name: bool,
) -> Result<(Vec<Timed>, Clock), ImportError> {
    let mut clock = Clock::new(&entries, settings, own_name)?;
    clock.is_coarse = clock.is_wall_clock;
    let has_times = entries.iter().any(|entry| entry.time.is_some());
    let mut all = Vec::with_capacity(entries.len());
    for entry in entries {
        let mut nanos = |time| {
            let what = "this time is out of range: check --time-unit";
            clock
                .nanos(time, settings)
                .ok_or_else(|| entry.place.error(what))
        };
        let time = match entry.time {
            Some(time) => nanos(time)?,
            None if has_times => {
                return Err(entry
                    .place
                    .error("this event has no time, but others have one"));
            }
            None => 0,
        };
        let returned = entry.returned.as_ref().and_then(Option::as_deref);
        let returned = returned.map(|time| nanos(*time)).transpose()?;
        if returned.is_some_and(|returned| returned < time) {
            return Err(entry.place.error("an operation returns before its call"));
        }
        all.push(Timed {
            entry,
            time,
            returned,
        });
    }
    let skewed = !settings.clock_skew.is_zero();
    let by_time = has_times && (skewed || all.iter().any(|t| t.entry.returned.is_some()));
    if by_time || !sort_by_index(&mut all, has_times, &clock)? {
        require_times(&all, has_times, skewed, &clock)?;
        if has_times {
            separate_processes(&mut all);
            clock.steps_back = sort_by_time(&mut all);
            clock.orders = true;
        }
    }
    Ok((all, clock))
}

/// Refuses logs whose order needs times that they do not have.
fn require_times(
    all: &[Timed],
    has_times: bool,
    skewed: bool,
    clock: &Clock,
) -> Result<(), ImportError> {
    let (Some(first), Some(last)) = (all.first(), all.last()) else {
        return Ok(());
    };
    let place = &first.entry.place;
    if !has_times && (skewed || place.input != last.entry.place.input) {
        return Err(place.error(
            "several files and --clock-skew need times, and no field has one: name it with --fields time=NAME",
        ));
    }
    if skewed && clock.unit_is_unknown {
        return Err(place
            .error("--clock-skew needs the unit of the times: give --time-unit s, ms, us or ns"));
    }
    Ok(())
}

/// Sorts by index and returns true, unless there is no index that covers all entries.
fn sort_by_index(all: &mut [Timed], has_times: bool, clock: &Clock) -> Result<bool, ImportError> {
    let mut indexes: Vec<u64> = all.iter().filter_map(|t| t.entry.index).collect();
    if indexes.is_empty() {
        return Ok(false);
    }
    indexes.sort_unstable();
    indexes.dedup();
    if indexes.len() < all.len() {
        if has_times {
            return Ok(false);
        }
        let what = "the field `index` is repeated or missing in some events: --fields index=- uses the order of the lines";
        return Err(all[0].entry.place.error(what));
    }
    all.sort_by_key(|t| t.entry.index);
    // Jepsen's own times step back a little, and its index is right.
    let foreign = clock.is_wall_clock || clock.unit_is_unknown;
    match all
        .windows(2)
        .find(|pair| foreign && pair[1].time < pair[0].time)
    {
        Some(pair) => Err(pair[1].entry.place.error(
            "the field `index` and the times disagree about the order: if the index only numbers \
             the rows, use --fields index=-",
        )),
        None => Ok(true),
    }
}

/// Sorts by time. Returns whether that changed the order of one process's events on one key.
fn sort_by_time(all: &mut [Timed]) -> bool {
    let mut stepped_back = false;
    for log in all.chunk_by_mut(|a, b| a.entry.place.input == b.entry.place.input) {
        if log.is_sorted_by(|a, b| a.time >= b.time) && log[0].time > log[log.len() - 1].time {
            log.reverse();
        }
        let mut last = HashMap::new();
        for timed in &*log {
            let before = last.insert((&timed.entry.process, &timed.entry.key), timed.time);
            stepped_back |= before > Some(timed.time);
        }
    }
    all.sort_by_cached_key(|timed| timed.time);
    stepped_back
}

/// A file, and the first and last time of a process in it.
type Span = (Arc<str>, i64, i64);

/// Adds the file to the name of a process that is active in two files at once, such as process 0
/// of two hosts. A process that continues in a rotated log keeps its name.
fn separate_processes(all: &mut [Timed]) {
    let mut spans: HashMap<Arc<str>, Vec<Span>> = HashMap::new();
    for Timed { entry, time, .. } in &*all {
        let Some(process) = &entry.process else {
            continue;
        };
        let spans = spans.entry(process.clone()).or_default();
        match spans.last_mut().filter(|span| span.0 == entry.place.input) {
            Some(span) => (span.1, span.2) = (span.1.min(*time), span.2.max(*time)),
            None => spans.push((entry.place.input.clone(), *time, *time)),
        }
    }
    spans.retain(|process, spans| {
        spans.sort_by_key(|span| span.1);
        // `worker.1` and `worker.2` are not rotations of one log if their times overlap.
        let is_file = spans.iter().all(|span| unrotated(&span.0) == **process);
        (is_file || process.parse::<u64>().is_ok())
            && spans.windows(2).any(|pair| pair[1].1 < pair[0].2)
    });
    for Timed { entry, .. } in all {
        if let Some(process) = entry
            .process
            .as_mut()
            .filter(|name| spans.contains_key(&**name))
        {
            *process = format!("{}/{process}", entry.place.input).into();
        }
    }
}
