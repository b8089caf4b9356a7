//! Reads application logs as a history: CSV, logfmt, and JSON or EDN with other field names.
//!
//! Unlike [`Reader`](crate::Reader), this holds all events in memory, because logs of several hosts
//! must be sorted. If a guess about a field could change the verdict, the logs are refused.
//!
//! A file is split into rows (`open`), each row becomes an entry (`fields`, `action`, `entry`), the
//! entries are sorted (`timeline`) and paired (`calls`), and each call gives two events (`events`).

mod action;
mod calls;
mod entry;
mod events;
mod fields;
mod holds;
mod log_lines;
mod names;
mod open;
mod phrase;
mod qualifiers;
mod rotation;
mod row;
mod settings;
mod survey;
mod table;
mod time;
mod timeline;

use std::sync::Arc;
use std::time::Duration;

use self::calls::Calls;
use self::entry::{Entry, EntryParser, Parsed};
use self::events::Events;
use self::fields::Mapping;
use self::names::Role;
pub use self::settings::{ImportError, Input, Place, Settings};
pub use self::survey::{Survey, survey};
pub use self::time::{NotationError, Unit, Zone};
use self::timeline::Clock;
use super::Record;
use crate::error::Warnings;
use crate::names::CONTROLLER;
use crate::{Event, EventType, F, Process, Value};

/// About how many bytes a row takes until the check has its operation.
const ROW_BYTES: u64 = 700;

/// What a verdict assumes if the times come from several hosts.
pub const CLOCKS: &str = "the verdict assumes that the hosts' clocks are synchronised: if they can \
                          differ, give the largest difference, such as --clock-skew 100ms";

/// Logs as one history, and how they were read.
#[non_exhaustive]
pub struct Imported {
    events: Events,
    /// The mapping that was used, and the assumptions that were made.
    pub notes: Vec<String>,
    /// What was read and is not part of the history, with counts.
    pub skipped: Vec<(String, u64)>,
    /// The fields that were not used, with counts.
    pub unread: Vec<(String, u64)>,
    /// The most by which a time may have been rounded, or `None` if the times have no known unit.
    pub resolution: Option<Duration>,
    /// An event of the controller, if the logs include the history of a Fencepost run.
    controller: Option<Record>,
}

impl Imported {
    /// The events in order. Their indexes count from 0.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.events.records().chain(self.controller.clone())
    }

    /// The line that an event came from.
    pub fn place(&self, index: u64) -> Option<&Place> {
        self.events.place(index)
    }

    /// The names of the processes that are not numbered in the logs.
    pub fn names(&self) -> &[(u64, Arc<str>)] {
        &self.events.names
    }
}

/// Whether a field's name is one that [`import`] recognises.
pub fn recognises(field: &str) -> bool {
    let role = names::meaning(field).role;
    role.is_some_and(|role| {
        !matches!(
            role,
            Role::Source | Role::Client | Role::Message | Role::Zone | Role::Error
        )
    })
}

/// The entries of all files so far.
#[derive(Default)]
struct Read {
    entries: Vec<Entry>,
    formats: Vec<&'static str>,
    warnings: Vec<String>,
    unread: Vec<(String, u64)>,
    notices: u64,
    unrelated: u64,
    /// The start of the first file that has no event.
    eventless: Option<Place>,
}

/// Reads logs as one history.
///
/// # Errors
/// If a file cannot be read, or has a line that is malformed or ambiguous.
pub fn import(inputs: &[Input], settings: &Settings) -> Result<Imported, ImportError> {
    let mapping = Mapping::new(settings);
    let mut parser = EntryParser::new(settings, &mapping);
    let mut read = Read::default();
    for input in inputs {
        read.add(input, &mut parser, settings, inputs.len() > 1)?;
    }
    let start = Place {
        input: inputs.first().map_or("", |input| &input.name).into(),
        line: 1,
    };
    if let Some(what) = mapping.unmatched() {
        return Err(start.error(what));
    }
    read.require_events(inputs.len() > 1)?;
    let own_name = mapping.used_for(Role::Time).as_deref() == Some("time");
    let (mut entries, clock) =
        timeline::sorted(std::mem::take(&mut read.entries), settings, own_name)?;
    let copies = settings
        .single_holder
        .then(|| calls::remove_copies(&mut entries, clock.is_coarse));
    let mut calls = calls::pair(&entries, settings)?;
    calls::check_keys(
        &calls,
        &entries,
        settings,
        &mapping.used_for(Role::Key).unwrap_or_default(),
    )?;
    if settings.locks {
        let may_begin_held = !clock.steps_back && !settings.has_initial;
        calls::find_owners(
            &mut calls,
            &entries,
            may_begin_held,
            doubt(&mapping, &clock).as_deref(),
        )?;
    }
    if settings.single_holder {
        holds::count_leases_from_requests(&calls, &mut entries);
        holds::weaken_late_releases(&mut calls, &mut entries);
    }
    let mut notes = vec![format!(
        "read as {} with {}",
        read.formats.join(" and "),
        mapping.summary()
    )];
    notes.extend(assumptions(&clock, &calls, settings));
    notes.extend(calls::note_on_keys(&calls, &entries));
    notes.append(&mut read.warnings);
    let skipped = read.skipped(&calls, copies.unwrap_or(0));
    let skew = i64::try_from(settings.clock_skew.as_nanos()).unwrap_or(i64::MAX);
    Ok(Imported {
        events: Events::new(entries, calls.all, clock.orders, skew),
        notes,
        skipped,
        unread: [mapping.unread(), read.unread].concat(),
        resolution: (!clock.unit_is_unknown).then(|| Duration::from_secs(clock.is_coarse.into())),
        controller: parser.in_run.then(controller),
    })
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

impl Read {
    /// Refuses a file without events, because a verdict on the others would seem to cover it.
    fn require_events(&self, several: bool) -> Result<(), ImportError> {
        match &self.eventless {
            Some(start) if several => Err(start.error(
                "no event here, so the verdict would not cover this file: if it has none, leave it \
                 out; otherwise name the field that has the operation with --fields f=NAME, or say \
                 what a message means with --map 'MESSAGE=acquired'",
            )),
            Some(start) if self.unrelated > 0 => Err(start.error(
                "no event here: name the field that has the operation with --fields f=NAME",
            )),
            _ => Ok(()),
        }
    }

    fn skipped(&self, calls: &Calls, copies: u64) -> Vec<(String, u64)> {
        let all = [
            ("lines that are not about an operation", self.unrelated),
            ("copies of the line before them", copies),
            (
                "events of named processes (nemesis, controller, workers)",
                self.notices + calls.notices,
            ),
            (
                "releases and renewals of grants from before the logs",
                calls.earlier,
            ),
            (
                "releases of grants that may already have ended",
                calls.after_loss,
            ),
        ];
        let some = all.into_iter().filter(|(_, count)| *count > 0);
        some.map(|(what, count)| (what.to_owned(), count)).collect()
    }

    /// Completes the entries of one file, which begin at `first`. `file` is its name if it is one
    /// of several.
    fn settle(
        &mut self,
        first: usize,
        doubt: Option<ImportError>,
        file: Option<&str>,
        settings: &Settings,
    ) -> Result<(), ImportError> {
        let entries = &mut self.entries[first..];
        if let Some(error) = doubt.filter(|_| entries.iter().all(|entry| entry.key.is_none())) {
            return Err(error);
        }
        let log: Option<Arc<str>> = file.map(|file| rotation::unrotated(file).into());
        name_processes(entries, log.as_ref())?;
        if let Some((file, log)) = file.zip(log)
            && entries
                .first()
                .is_some_and(|entry| entry.process.as_ref() == Some(&log))
        {
            self.warnings.push(format!(
                "{file}: no field names a host, client or owner, so the log {log} is taken as the \
                 process: if a field does, use --fields process=NAME"
            ));
        }
        calls::settle_types(entries, settings)
    }

    fn add(
        &mut self,
        input: &Input,
        parser: &mut EntryParser<'_>,
        settings: &Settings,
        several: bool,
    ) -> Result<(), ImportError> {
        let failed = |error| ImportError {
            input: input.name.clone(),
            error,
        };
        let mut log = open::any(input, &settings.reading).map_err(failed)?;
        let name: Arc<str> = input.name.as_str().into();
        let (mut warnings, first) = (Warnings::default(), self.entries.len());
        let (mut doubt, notices) = (None, self.notices);
        while let Some(mut row) = log
            .rows
            .next(&mut warnings)
            .map_err(|stop| failed(stop.at(&name)))?
        {
            if settings.independent && settings.locks {
                row.split_key();
            }
            let place = Place {
                input: name.clone(),
                line: row.line,
            };
            if settings
                .memory
                .is_some_and(|most| self.entries.len() as u64 * ROW_BYTES > most)
            {
                return Err(
                    place.error("the events up to here fill the memory limit: raise --memory")
                );
            }
            match parser
                .parse(&row, place.clone())
                .map_err(|what| place.error(what))?
            {
                Parsed::Entry(entry) => self.entries.push(*entry),
                Parsed::Notice => self.notices += 1,
                Parsed::Unrelated(what) => {
                    self.unrelated += 1;
                    doubt = doubt.or_else(|| Some(place.error(what?)));
                }
            }
        }
        if self.entries.len() == first && self.notices == notices {
            let input = name.clone();
            self.eventless.get_or_insert(Place { input, line: 1 });
        }
        self.settle(first, doubt, several.then_some(&*name), settings)?;
        if !self.formats.contains(&log.format) {
            self.formats.push(log.format);
        }
        self.unread.extend(log.rows.unread());
        self.warnings.extend(
            warnings
                .0
                .iter()
                .map(|warning| format!("{name}: {warning}")),
        );
        Ok(())
    }
}

/// Without a field for the process, the owner stands for it, or else the file if it is one of
/// several.
fn name_processes(entries: &mut [Entry], file: Option<&Arc<str>>) -> Result<(), ImportError> {
    let named = entries.iter().any(|entry| entry.process.is_some());
    let owned = entries.iter().all(|entry| entry.lock.owner.is_some());
    for entry in entries.iter_mut().filter(|entry| entry.process.is_none()) {
        entry.process = if owned {
            entry.lock.owner.clone()
        } else {
            file.filter(|_| !named).cloned()
        };
        if entry.process.is_none() {
            return Err(entry.place.error(
                "process is missing: no field of this event names a host, client or owner; if one has \
                 another name, use --fields process=NAME",
            ));
        }
    }
    Ok(())
}

/// Why a release by a client that never asked for the lock may be a misreading of the logs.
fn doubt(mapping: &Mapping, clock: &Clock) -> Option<String> {
    if clock.steps_back {
        return Some("the times of a process step back, so its clock may have been set".into());
    }
    let source = mapping.used_for(Role::Source)?;
    let combined = mapping.summary().matches("process=").count() > 1;
    combined.then(|| format!("several fields were combined to identify a client; choose one, as in --fields process={source}"))
}

fn assumptions(clock: &Clock, calls: &Calls, settings: &Settings) -> Vec<String> {
    let skew = settings.clock_skew;
    let since = if clock.is_wall_clock && !clock.notations.iter().all(|n| n.starts_with("dates")) {
        " (numbers count from 1970)"
    } else {
        ""
    };
    let notes = [
        (!clock.notations.is_empty(), format!("the times are {}{since}", clock.notations.join(" and "))),
        (clock.notations.is_empty(), "no field has a time, so the index or the order of the lines is taken for the real order".into()),
        (clock.orders && skew.is_zero(), CLOCKS.into()),
        (!skew.is_zero(), format!("every operation was made {skew:?} longer, so a shorter overlap is not reported")),
        (clock.steps_back, "the lines of a process are not in the order of their times, and were sorted".into()),
        (
            calls.instants > 0,
            format!(
                "an operation that has only one line ({} here) is taken to happen at that line's time: if lines \
                 are written late, add the longest delay to --clock-skew",
                calls.instants
            ),
        ),
        (
            calls.late > 0,
            format!(
                "a release after a grant to another client ({} here) has an unknown outcome, because its line \
                 does not say whether the lock was still held",
                calls.late
            ),
        ),
    ];
    notes
        .into_iter()
        .filter_map(|(applies, note)| applies.then_some(note))
        .collect()
}
