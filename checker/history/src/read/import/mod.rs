//! Reads application logs as a history: CSV, logfmt, and JSON or EDN with other field names.
//!
//! Unlike [`Reader`](crate::Reader), this holds all events in memory, because logs of several hosts
//! must be sorted. It has four stages:
//!
//! 1. `unwrap` splits a file into rows, and removes the wrappers that log collectors such as Docker
//!    add.
//! 2. `mapping` decides which field holds the time, the lock's name, the owner and so on. Unless
//!    the options specify this, it guesses from the usual field names in `names`.
//! 3. `parser` turns rows into entries. `timeline` sorts them, `calls` pairs requests with
//!    responses, and `holds` follows each grant to its release.
//! 4. A guess may be wrong, so `doubt` lists other plausible interpretations of the logs. If one of
//!    them changes the verdict, [`Doubts::resolve`] refuses the logs.

mod action;
mod calls;
mod clock_changes;
mod date;
mod doubt;
mod entry;
mod events;
mod evidence;
mod files;
mod holds;
mod mapping;
mod names;
mod parser;
mod phrase;
mod rotation;
mod settings;
mod survey;
mod time;
mod timeline;
mod timestamps;
mod torn;
mod unwrap;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashSet;

use self::calls::Calls;
use self::date::Missing;
pub use self::doubt::Doubts;
use self::doubt::{Reading, Search};
use self::entry::Entry;
use self::events::Events;
pub use self::evidence::{Evidence, Moment, Source};
use self::files::Files;
use self::mapping::{Column, FILE};
use self::names::{Rank, Role};
use self::parser::Parser;
pub use self::settings::{ImportError, Input, Place, Settings};
pub use self::survey::{Survey, survey};
use self::time::SECOND;
pub use self::time::{NotationError, Unit, Zone};
use self::timeline::{Clock, Naming};
use self::timestamps::Calendar;
pub use self::unwrap::lock_lines;
use super::Record;
use crate::names::CONTROLLER;
use crate::{Event, EventType, F, Process, Value, Warning, printable};

/// The note that warns about clock skew if the logs' times come from several hosts.
pub const CLOCKS: &str = "the verdict assumes that the hosts' clocks are synchronised: if they can \
                          differ, give the largest difference, such as --clock-skew 100ms";

/// The result of [`import`]: the logs merged into one history, and how they were interpreted.
pub struct Imported {
    events: Events,
    /// Which log field was read as the time, the owner and so on, as pairs for `--fields`.
    pub fields: Vec<(String, String)>,
    /// Lines for display: the formats and fields that were read, and the events, keys and owners.
    pub summary: Vec<String>,
    /// The summary, and then the assumptions that were made.
    pub notes: Vec<String>,
    /// Each kind of input that was left out of the history, such as duplicate lines, and its
    /// count.
    pub skipped: Vec<(String, u64)>,
    /// The fields that were not used, with counts.
    pub unread: Vec<(String, u64)>,
    /// The most by which a time may have been rounded, or `None` if the times have no known unit.
    pub resolution: Option<Duration>,
    /// Whether the input is an application log about locks, from which any line may be missing.
    pub is_lock_log: bool,
    /// Whether the input is such a log, and shows at least two different owners of one lock.
    pub has_handoff: bool,
    /// The last line of each file that does not end with a newline. It may have been cut short.
    pub unended: Vec<Place>,
    /// The damaged lines that were left out, and that may hold an event.
    pub unread_lines: Vec<(Place, Warning)>,
    /// The lines with an unknown message about a lock that `--ignore` left out.
    pub ignored: Vec<Place>,
    /// The first grant to an owner that already held the lock, and that later released it twice.
    /// Such an owner may be two threads that the log does not tell apart.
    pub double_hold: Option<Place>,
    /// The first release that follows another client's grant, and does not say whether its client
    /// still had the lock.
    pub late_release: Option<Place>,
    /// Whether some lease could count from the line of its request, or from that of its grant.
    pub has_waits: bool,
    /// An event of the controller, if the logs include the history of a Fencepost run.
    controller: Option<Record>,
    clock_changes: Vec<(Place, i64)>,
    doubts: Doubts,
}

impl Imported {
    /// The events that log lines report, without inferred releases, in increasing order of index.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.records_from(&[Source::Line, Source::Unmatched])
    }

    /// The events that have one of these sources, in order.
    pub fn records_from<'a>(&'a self, sources: &'a [Source]) -> impl Iterator<Item = Record> {
        self.events.records(sources).chain(self.controller.clone())
    }

    /// The line that an event came from.
    pub fn place(&self, index: u64) -> Option<&Place> {
        Some(self.evidence(index)?.at.place)
    }

    /// The log line, time and [`Source`] of the event at `index`, or `None` if it is out of range.
    pub fn evidence(&self, index: u64) -> Option<Evidence<'_>> {
        self.events.evidence(index)
    }

    /// The lines at which a process's timestamps go backwards, each with its time.
    pub fn steps_back(&self) -> impl Iterator<Item = (&Place, i64)> {
        let early = self
            .events
            .entries
            .iter()
            .filter(|entry| entry.lock.steps_back);
        let changes = self
            .clock_changes
            .iter()
            .map(|(place, time)| (place, *time));
        early.map(|entry| (&entry.place, entry.time)).chain(changes)
    }

    /// The assigned number and the name of each process that the logs identify by name.
    pub fn names(&self) -> &[(u64, Arc<str>)] {
        &self.events.names
    }

    /// Frees the events, and returns the other plausible interpretations of the logs.
    pub fn into_doubts(self) -> Doubts {
        self.doubts
    }
}

impl Doubts {
    /// Imports the logs again under each other interpretation, and compares the result of `check`
    /// with the original `verdict`. Both are `Some(true)` for a violation, `Some(false)` for a
    /// pass, and `None` if there is no verdict.
    ///
    /// # Errors
    /// If an interpretation gives a different verdict, in which case the error names the options
    /// that select each one, or if the deadline passes.
    pub fn resolve(
        self,
        inputs: &[Input],
        verdict: Option<bool>,
        check: impl Fn(&Imported) -> Option<bool>,
    ) -> Result<(), ImportError> {
        let word = |verdict| match verdict {
            Some(true) => "a violation",
            Some(false) => "no violation",
            None => "no verdict",
        };
        let (mut keep, mut others) = (Vec::new(), String::new());
        let may_matter = |reading: &&Reading| !reading.only_excuses || verdict != Some(false);
        for reading in self.readings.iter().filter(may_matter) {
            let other = match import(inputs, &reading.settings) {
                Ok(logs) if logs.doubts.orphans <= self.orphans => check(&logs),
                _ => None,
            };
            if reading.settings.is_late() {
                return Err(self.place.error(files::LATE));
            }
            if other.is_some() && other != verdict {
                let (why, select) = (&reading.why, &reading.select);
                others += &format!("; {why}, and {select} gives {}", word(other));
                keep.extend((!keep.contains(&&*reading.keep)).then_some(&*reading.keep));
            }
        }
        let (keep, as_read) = (keep.join(" "), word(verdict));
        let what =
            format!("the verdict depends on how the log is read: {keep} gives {as_read}{others}");
        keep.is_empty()
            .then_some(())
            .ok_or_else(|| self.place.error(what))
    }
}

/// Whether a field's name is one that [`import`] recognises.
pub fn recognises(field: &str) -> bool {
    use Role::{Client, Error, Host, Message, Noise, Thread, Unknown, Zone};
    let role = names::meaning(field).role;
    !matches!(
        role,
        Host | Thread | Client | Message | Zone | Error | Noise | Unknown
    )
}

/// Reads logs as one history. The meaning of a field may be guessed, so call
/// [`Imported::into_doubts`] and then [`Doubts::resolve`] before you trust a verdict.
///
/// # Errors
/// If a file cannot be read, or has a line that is malformed or ambiguous.
pub fn import(inputs: &[Input], settings: &Settings) -> Result<Imported, ImportError> {
    let mut parser = Parser::new(settings, Calendar::new(settings));
    let mut files = Files::read(inputs, &mut parser, settings)?;
    if let Some(calendar) = parser.timestamps.correction() {
        parser = Parser::new(settings, calendar);
        files = Files::read(inputs, &mut parser, settings)?;
    }
    let mut entries = std::mem::take(&mut parser.entries);
    require_matches(&parser, settings, &files.start)?;
    calls::recognise_history(&mut entries);
    let mut fields = parser.mapping.pairs();
    let clock = sort(&mut entries, &mut parser, &mut fields, settings)?;
    let key = mapping::path_of(&fields, "key").unwrap_or_default();
    let mapping = &parser.mapping;
    let calls = operations(&mut entries, &clock, settings, mapping, key)?;
    let search = Search {
        settings,
        mapping,
        pairs: &fields,
        calls: &calls,
        readings: Vec::new(),
    };
    let orders = parser.timestamps.possible_orders();
    let place = entries.first().map_or(&files.start, |entry| &entry.place);
    let doubts = Doubts {
        readings: search.run(&parser.suspects, orders, inputs.len()),
        orphans: calls.orphans,
        place: place.clone(),
    };
    let skipped = skipped(&files, &calls, clock.copies, parser.notices);
    let mut summary = summary(&files, &fields, &entries, &skipped);
    summary.extend(holds::note_on_second_grants(&calls, &entries));
    let mut notes = summary.clone();
    let missing = parser.timestamps.missing;
    notes.extend(assumptions(&clock, &calls, settings, missing));
    notes.extend(calls::note_on_keys(&calls, &entries));
    notes.append(&mut files.warnings);
    let skew = i64::try_from(settings.clock_skew.as_nanos()).unwrap_or(i64::MAX);
    let widest = clock.widest.filter(|widest| *widest >= SECOND);
    let rounding = widest.unwrap_or(if clock.is_coarse { SECOND } else { 0 });
    Ok(Imported {
        is_lock_log: is_lock_log(&entries),
        has_handoff: calls.has_handoff,
        double_hold: holds::double_hold(&calls, &entries),
        late_release: calls
            .late
            .first()
            .map(|entry| entries[*entry].place.clone()),
        has_waits: holds::has_waits(&calls, &entries),
        unended: files.unended,
        unread_lines: files.unread_lines,
        ignored: files.ignored,
        events: Events::new(entries, calls.all, &clock, skew),
        fields,
        summary,
        notes,
        skipped,
        unread: [mapping.unread(), files.unread].concat(),
        resolution: (!clock.unit_is_unknown).then(|| Duration::from_nanos(rounding as u64)),
        controller: parser.in_run.then(controller),
        clock_changes: if clock.is_local {
            parser.clock_changes.found()
        } else {
            Vec::new()
        },
        doubts,
    })
}

/// Refuses a `--map` that matches no line, because the lines that it was meant for were skipped.
fn require_matches(
    parser: &Parser<'_>,
    settings: &Settings,
    start: &Place,
) -> Result<(), ImportError> {
    let matched = parser.actions.matched.borrow();
    let is_used = |name: &str| matched.contains(name) || name == F::Renew.name();
    match settings.required.iter().find(|name| !is_used(name)) {
        Some(name) => Err(start.error(format!(
            "--map {} matches no line: give each message exactly, with a --map of its own, or move it to a mapping file if it need not occur",
            settings::quoted(name)
        ))),
        None => Ok(()),
    }
}

/// Sorts the entries. If the file name was needed to distinguish processes, this adds it to
/// `fields`.
fn sort(
    entries: &mut Vec<Entry>,
    parser: &mut Parser<'_>,
    fields: &mut [(String, String)],
    settings: &Settings,
) -> Result<Clock, ImportError> {
    let identities = &parser.mapping.identities;
    let is_local = |part: &Rc<Column>| {
        part.meaning.role == Role::Thread
            || part.meaning.rank == Rank::Envelope
            || part.path.contains("process.")
    };
    let naming = Naming {
        has_own_time: mapping::path_of(fields, "time") == Some("time"),
        lacks_host: !identities.is_empty() && identities.iter().flatten().all(is_local),
    };
    let written = std::mem::take(&mut parser.written);
    let clock = timeline::sort(entries, written, &parser.timestamps, settings, &naming)?;
    if clock.steps_back && parser.timestamps.missing == Some(Missing::Date) {
        return Err(entries[0].place.error(
            "the times have no date, and step back: if this is one file in its real order, use \
             --fields time=-",
        ));
    }
    for (ours, path) in fields {
        if clock.uses_files && ours == "process" && !path.contains(FILE) {
            *path = format!("{FILE}+{path}");
        }
    }
    Ok(clock)
}

/// Pairs the entries into operations. `key` is the field that names the locks.
fn operations(
    entries: &mut [Entry],
    clock: &Clock,
    settings: &Settings,
    mapping: &mapping::Mapping,
    key: &str,
) -> Result<Calls, ImportError> {
    // A lock name that was guessed from some messages is too uncertain to apply to the others.
    let is_certain = !key.is_empty() && (key != "msg.lock" || mapping.chosen(Role::Key).is_some());
    if is_certain && entries.iter().any(|entry| entry.key.is_none()) {
        calls::inherit_keys(entries);
    }
    let mut calls = calls::pair(entries, settings)?;
    calls::check_keys(&calls, entries, settings, &printable(key))?;
    let is_log = is_lock_log(entries);
    if settings.locks {
        calls::find_owners(&mut calls, entries, clock.steps_back && !is_log)?;
    }
    if settings.single_holder {
        holds::count_leases_from_requests(&calls, entries);
    }
    if is_log {
        holds::follow(&mut calls, entries, settings);
    }
    Ok(calls)
}

fn is_lock_log(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| entry.lock.is_log_line)
}

/// A last event that tells the checker that the history comes from a run.
fn controller() -> Record {
    let event = Event {
        index: u64::MAX,
        time: 0,
        process: Process::Named(CONTROLLER.into()),
        kind: EventType::Info,
        f: F::Phase.shared(),
        key: None,
        value: Value::Null,
        error: None,
    };
    Record {
        event,
        line: 0,
        rank: u64::MAX,
    }
}

fn skipped(files: &Files, calls: &Calls, copies: u64, notices: u64) -> Vec<(String, u64)> {
    let named = "events of named processes (nemesis, controller, workers)";
    let all = [
        ("lines that are not about an operation", files.unrelated),
        ("copies of other lines", copies),
        (named, notices + calls.notices),
        ("lines that add nothing to a hold", calls.redundant),
    ];
    let some = all.into_iter().filter(|(_, count)| *count > 0);
    some.map(|(what, count)| (what.to_owned(), count)).collect()
}

fn summary(
    files: &Files,
    fields: &[(String, String)],
    entries: &[Entry],
    skipped: &[(String, u64)],
) -> Vec<String> {
    let distinct = |what: &str, name: fn(&Entry) -> Option<&Arc<str>>| {
        let (mut seen, mut first) = (HashSet::new(), Vec::new());
        for name in entries.iter().filter_map(name) {
            first.extend((seen.insert(name) && seen.len() <= 4).then_some(&**name));
        }
        first.extend((seen.len() > first.len()).then_some("…"));
        match seen.len() {
            0 => format!("{what}: none named"),
            count => format!("{what}: {count} ({})", first.join(", ")),
        }
    };
    let pairs: Vec<String> = fields.iter().map(|(a, b)| format!("{a}={b}")).collect();
    let has_locks = entries.iter().any(|entry| entry.lock.is_lock_operation);
    let keys = distinct(if has_locks { "locks" } else { "keys" }, |e| e.key.as_ref());
    let owners = distinct("owners", |entry| match &entry.owner {
        None if !entry.lock.is_lock_operation => entry.process.as_ref(),
        owner => owner.as_ref(),
    });
    let (formats, events) = (files.formats.join(" and "), entries.len());
    let skipped: u64 = skipped.iter().map(|(_, count)| count).sum();
    vec![
        format!("read as {formats} with {}", pairs.join(", ")),
        format!("events: {events}; skipped lines: {skipped}; {keys}; {owners}"),
    ]
}

fn assumptions(
    clock: &Clock,
    calls: &Calls,
    settings: &Settings,
    missing: Option<Missing>,
) -> Vec<String> {
    let skew = settings.clock_skew;
    let (instants, late) = (calls.instants, calls.late.len());
    let has_epoch = clock.is_wall_clock && !clock.notations.iter().all(|n| n.starts_with("dates"));
    let since = if has_epoch {
        " (numbers count from 1970)"
    } else {
        ""
    };
    let notes = [
        (!clock.notations.is_empty(), format!("the times are {}{since}", clock.notations.join(" and "))),
        (clock.notations.is_empty(), "no field has a time, so the index or the order of the lines is taken for the real order".into()),
        (clock.orders && skew.is_zero(), CLOCKS.into()),
        (!skew.is_zero(), format!("every operation was made {skew:?} longer, so an overlap that this clock skew can explain is not reported")),
        (missing.is_some(), "some times have no year or no date, so each is put next to the time before it".into()),
        (clock.widest.is_some(), "some times are less precise than others, so each stands for an interval".into()),
        (clock.steps_back, "the lines of a process are not in the order of their times, and were sorted".into()),
        (instants > 0, format!("an operation that has only one line ({instants} here) is taken to happen at that line's \
            time: if lines are written late, add the longest delay to --clock-skew")),
        (late > 0, format!("a release after a grant to another client ({late} here) has an unknown outcome, because its \
            line does not say whether the lock was still held")),
    ];
    let applying = notes.into_iter().filter(|(applies, _)| *applies);
    applying.map(|(_, note)| note).collect()
}
