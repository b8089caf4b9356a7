//! Merges the events parsed from several application logs into one sequence. It converts their
//! times to nanoseconds, sorts them by index or by time, and removes lines that were delivered
//! twice.

use std::sync::Arc;

use hashbrown::HashMap;

use super::entry::{Entry, Extent, Written};
use super::rotation::unrotated;
use super::settings::{ImportError, Settings};
use super::time::Unit::{Nanoseconds, Seconds};
use super::time::{SECOND, Time, Unit, epoch_unit, in_nanos};
use super::timestamps::{Timestamp, Timestamps};

/// If numeric times span more than this, they are not treated as dates.
const LONGEST_SPAN: i64 = 2 * 366 * 86_400 * SECOND;
/// The maximum number of lines with the same process, lock and time that are searched for a
/// duplicate.
const MOST_COMPARED: usize = 64;

/// How the times of the logs are read.
#[derive(Default)]
pub(super) struct Clock {
    /// The unit of numbers that have none of their own. If it is `None`, their size tells it.
    unit: Option<Unit>,
    /// The times give an order, but no durations.
    pub unit_is_unknown: bool,
    /// The times are dates, so they come from the clocks of hosts.
    pub is_wall_clock: bool,
    /// The dates have no zone, so they may repeat an hour when summer time ends.
    pub is_local: bool,
    /// The times are all whole seconds of a wall clock.
    pub is_coarse: bool,
    /// The precision of the least precise process, if other processes are more precise.
    pub widest: Option<i64>,
    /// File names were used to distinguish processes that have the same name.
    pub uses_files: bool,
    /// The times decide the order, rather than an index or the order of the lines.
    pub orders: bool,
    /// How the times are written.
    pub notations: Vec<String>,
    pub steps_back: bool,
    /// The number of lines that were removed as copies of others.
    pub copies: u64,
}

impl Clock {
    /// `own_name` is true if the times are in a field called `time`, which has nanoseconds in
    /// Fencepost's and Jepsen's histories.
    fn new(
        entries: &[Entry],
        written: &[Written],
        timestamps: &Timestamps<'_>,
        settings: &Settings,
        own_name: bool,
    ) -> Result<Clock, ImportError> {
        let rows = || entries.iter().zip(written);
        let times = || rows().filter_map(|(entry, written)| Some((entry, written.time?.time)));
        let dates = || times().filter_map(|(_, time)| time.since_epoch());
        let (first, last) = (dates().min().unwrap_or(0), dates().max().unwrap_or(0));
        let span = last.saturating_sub(first);
        let undated = times().find(|(_, time)| time.since_epoch().is_none());
        let has_text = times().any(|(_, time)| !matches!(time, Time::Number(..)));
        if let (Some((entry, _)), true) = (undated, has_text) {
            let what = "this time is not a date, but other events have dates";
            return Err(entry.place.error(what));
        }
        let local = times().find(|(_, time)| matches!(time, Time::Local(_)));
        let absolute = times().any(|(_, time)| !matches!(time, Time::Local(_)));
        if let Some(((entry, _), what)) = local.zip(timestamps.zone_error(absolute)) {
            return Err(entry.place.error(what));
        }
        let mut clock = Clock {
            unit: settings.time_unit,
            is_local: local.is_some(),
            is_wall_clock: times().next().is_some()
                && undated.is_none()
                && (has_text || span < LONGEST_SPAN),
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
            let fits = numbers().all(|n| in_nanos(n, Seconds).is_some());
            let is_seconds = fits && !whole;
            clock.unit = Some(if is_seconds { Seconds } else { Nanoseconds });
            clock.unit_is_unknown = !(whole && own_name);
        }
        Ok(clock)
    }

    /// A time and its precision in nanoseconds.
    fn nanos(&mut self, stamp: Timestamp, settings: &Settings) -> Option<(i64, i64)> {
        let (nanos, unit, notation) = match stamp.time {
            Time::Zoned(nanos) => (nanos, SECOND, "dates with a zone"),
            Time::Local(nanos) => (nanos, SECOND, "dates that are assumed to be in one zone"),
            Time::Number(n, unit) => {
                let given = settings.time_unit.or(unit).or(self.unit);
                let unit = given.or_else(|| epoch_unit(n))?;
                let name = if self.unit_is_unknown {
                    "numbers of an unknown unit"
                } else {
                    unit.name()
                };
                (in_nanos(n, unit)?, unit.nanos(), name)
            }
        };
        if !self.notations.iter().any(|known| known == notation) {
            self.notations.push(notation.to_owned());
        }
        self.is_coarse &= nanos % SECOND == 0;
        // Loggers drop trailing zeros, so `.1` has milliseconds.
        let precision = |digits: u8| (unit / 1000_i64.pow(digits.div_ceil(3).into())).max(1);
        Some((nanos, stamp.decimals.map_or(60 * SECOND, precision)))
    }

    /// A time in whole seconds stands for any moment of that second. If processes differ in their
    /// precision, this extends the entries of the less precise ones.
    fn widen(&mut self, entries: &mut [Entry], precisions: &[i64]) {
        let finest = precisions.iter().min().copied().unwrap_or(0);
        if !self.is_wall_clock || precisions.iter().all(|precision| *precision == finest) {
            self.widest = (finest > SECOND).then_some(finest);
            return;
        }
        let mut best: HashMap<_, i64> = HashMap::new();
        let source = |entry: &Entry| (entry.place.input.clone(), entry.process.clone());
        for (entry, precision) in entries.iter().zip(precisions) {
            let best = best.entry(source(entry)).or_insert(*precision);
            *best = (*best).min(*precision);
        }
        for entry in entries {
            entry.end = entry.end.saturating_add(best[&source(entry)] - finest);
        }
        self.widest = best.into_values().max().filter(|widest| *widest > finest);
    }
}

/// How the logs identify times and processes.
pub(super) struct Naming {
    /// The times are in a field called `time`.
    pub has_own_time: bool,
    /// The identity of a process was inferred, and has no host.
    pub lacks_host: bool,
}

/// Sorts the entries by their index if that is the order of the history, and otherwise by time.
pub(super) fn sort(
    all: &mut Vec<Entry>,
    written: Vec<Written>,
    timestamps: &Timestamps<'_>,
    settings: &Settings,
    naming: &Naming,
) -> Result<Clock, ImportError> {
    let mut clock = Clock::new(all, &written, timestamps, settings, naming.has_own_time)?;
    clock.is_coarse = clock.is_wall_clock;
    let has_times = written.iter().any(|written| written.time.is_some());
    let mut precisions = Vec::with_capacity(all.len());
    for (entry, written) in all.iter_mut().zip(written).filter(|_| has_times) {
        let what = "this time is out of range: check --time-unit";
        let out_of_range = || entry.place.error(what);
        let mut nanos = |time| clock.nanos(time, settings).ok_or_else(out_of_range);
        let missing = || {
            entry.place.error("this event has no time, but others have one: if it is in another field, name both, as in --fields time=NAME,time=OTHER")
        };
        let (time, precision) = nanos(written.time.ok_or_else(missing)?)?;
        let (end, _) = written.returned.map_or(Ok((time, 0)), |end| nanos(*end))?;
        if end < time {
            return Err(entry.place.error("an operation returns before its call"));
        }
        (entry.time, entry.end) = (time, end);
        precisions.push(precision);
    }
    let is_reversed =
        |pair: &&[Entry]| pair[1].extent == Extent::HoldEnd && pair[1].time < pair[0].time;
    if let Some(pair) = all.windows(2).find(is_reversed) {
        return Err(pair[1].place.error("this hold ends before it starts"));
    }
    clock.widen(all, &precisions);
    let skewed = !settings.clock_skew.is_zero();
    let by_time = has_times && (skewed || all.iter().any(|entry| entry.extent != Extent::Event));
    if by_time || !sort_by_index(all, has_times, &clock)? {
        require_times(all, has_times, skewed, &clock)?;
        if has_times {
            sort_by_time(all, clock.is_local);
            let names_may_recur = naming.lacks_host && clock.is_coarse;
            clock.copies = remove_copies(all, settings.single_holder, names_may_recur);
            clock.steps_back = all.iter().any(|entry| entry.lock.steps_back);
            clock.uses_files = separate_processes(all, naming.lacks_host);
            clock.orders = true;
        }
    }
    Ok(clock)
}

/// Refuses logs whose order needs times that they do not have.
fn require_times(
    all: &[Entry],
    has_times: bool,
    skewed: bool,
    clock: &Clock,
) -> Result<(), ImportError> {
    let (Some(first), Some(last)) = (all.first(), all.last()) else {
        return Ok(());
    };
    let place = &first.place;
    if !has_times && (skewed || place.input != last.place.input) {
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
fn sort_by_index(all: &mut [Entry], has_times: bool, clock: &Clock) -> Result<bool, ImportError> {
    let mut indexes: Vec<u64> = all.iter().map(|entry| entry.index).collect();
    indexes.retain(|index| *index != Entry::NO_INDEX);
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
        return Err(all[0].place.error(what));
    }
    all.sort_unstable_by_key(|entry| entry.index);
    // Jepsen's own times step back a little, and its index is right.
    let foreign = clock.is_wall_clock || clock.unit_is_unknown;
    let disagrees = |pair: &&[Entry]| foreign && pair[1].time < pair[0].time;
    match all.windows(2).find(disagrees) {
        Some(pair) => Err(pair[1].place.error(
            "the field `index` and the times disagree about the order: if the index only numbers \
             the rows, use --fields index=-",
        )),
        None => Ok(true),
    }
}

/// Sorts by time, and marks the entries at which the time of a process steps back.
fn sort_by_time(all: &mut [Entry], is_local: bool) {
    let mut spans = HashMap::new();
    for log in all.chunk_by_mut(|a, b| a.place.input == b.place.input) {
        let times = || log.iter().map(|entry| entry.time);
        spans.insert(log[0].place.input.clone(), (times().min(), times().max()));
        if log[0].extent == Extent::HoldStart {
            continue;
        }
        // A single step back does not prove that a longer file has its newest line first.
        let direction = |pair: &[Entry]| pair[1].time.cmp(&pair[0].time) as i64;
        let trend: i64 = log.windows(2).map(direction).sum();
        if trend < -1 || trend < 0 && log.len() == 2 {
            log.reverse();
        }
        let (mut of_lock, mut of_process) = (HashMap::new(), HashMap::new());
        for entry in log {
            let time = entry.time;
            let of_lock = of_lock.entry((&entry.process, &entry.key)).or_insert(time);
            let of_process = of_process.entry(&entry.process).or_insert(time);
            // Threads log slightly out of order, but a step this large must be a clock change.
            let clock_changed = is_local && time.saturating_add(SECOND) < *of_process;
            entry.lock.steps_back = time < *of_lock || clock_changed;
            (*of_lock, *of_process) = (time.max(*of_lock), time.max(*of_process));
        }
    }
    // At equal times, a hold ends before the next starts, and an older file precedes a newer one.
    let mut files: Vec<_> = spans.into_iter().collect();
    files.sort_by_key(|(name, span)| (*span, name.clone()));
    let ages: HashMap<_, u32> = files.into_iter().map(|file| file.0).zip(0..).collect();
    all.sort_by_cached_key(|e| (e.time, e.extent != Extent::HoldEnd, ages[&e.place.input]));
}

/// Removes lines that were delivered twice, and returns their number. Identical lines without a
/// token may be separate operations: for example, "acquired, released, acquired" at the same time,
/// or lines from two hosts.
fn remove_copies(all: &mut Vec<Entry>, single_holder: bool, names_may_recur: bool) -> u64 {
    let mut is_copy = vec![false; all.len()];
    let mut recent: HashMap<_, Vec<&Entry>> = HashMap::new();
    for (entry, is_copy) in all.iter().zip(&mut is_copy) {
        let recent = recent.entry((&entry.process, &entry.key)).or_default();
        if recent.first().is_some_and(|first| first.time != entry.time) {
            recent.clear();
        }
        let repeats = |(distance, other): (usize, &&Entry)| {
            let (file, other_file) = (&entry.place.input, &other.place.input);
            if !entry.lock.is_log_line || !entry.is_copy_of(other) {
                false
            } else if file == other_file {
                entry.lock.steps_back
                    || entry.get("fence").is_some()
                    // Two threads can well log the same line within one second.
                    || single_holder && distance == 0 && entry.time % SECOND != 0
            } else {
                !names_may_recur || unrotated(file) == unrotated(other_file)
            }
        };
        let newest_first = recent.iter().rev().take(MOST_COMPARED);
        *is_copy = newest_first.enumerate().any(repeats);
        if !*is_copy {
            recent.push(entry);
        }
    }
    drop(recent);
    let mut is_copy = is_copy.into_iter();
    all.extract_if(.., |_| is_copy.next() == Some(true)).count() as u64
}

/// A file, and the first and last time of a process in it.
type Span = (Arc<str>, i64, i64);

/// Adds the file to the name of a process that is active in two files at once, such as process 0
/// or the thread `main` of two hosts. A process that continues in a rotated log keeps its name.
fn separate_processes(all: &mut [Entry], lacks_host: bool) -> bool {
    let mut spans: HashMap<Arc<str>, Vec<Span>> = HashMap::new();
    for entry in &*all {
        let process = entry.process.clone().unwrap_or_default();
        let spans = spans.entry(process).or_default();
        match spans.iter_mut().rfind(|span| span.0 == entry.place.input) {
            Some(span) => span.2 = entry.time,
            None => spans.push((entry.place.input.clone(), entry.time, entry.time)),
        }
    }
    spans.retain(|process, spans| {
        let is_file = || spans.iter().all(|span| unrotated(&span.0) == **process);
        spans.windows(2).any(|pair| pair[1].1 < pair[0].2)
            && (lacks_host || process.parse::<u64>().is_ok() || is_file())
    });
    // `worker.1` and `worker.2` are not rotations of one log if their times overlap.
    let clash = |a: &Span, b: &Span| {
        a.0 != b.0 && a.1 < b.2 && b.1 < a.2 && unrotated(&a.0) == unrotated(&b.0)
    };
    let overlaps = |spans: &Vec<Span>| spans.iter().any(|a| spans.iter().any(|b| clash(a, b)));
    let has_clash = spans.values().any(overlaps);
    let log_name = if has_clash { str::to_owned } else { unrotated };
    let mut names: HashMap<_, Arc<str>> = HashMap::new();
    for Entry { process, place, .. } in all {
        if let Some(process) = process.as_mut().filter(|name| spans.contains_key(&**name)) {
            let name = names.entry((place.input.clone(), process.clone()));
            let with_log = || format!("{}/{process}", log_name(&place.input)).into();
            *process = name.or_insert_with(with_log).clone();
        }
    }
    !spans.is_empty()
}
