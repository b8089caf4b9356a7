//! Reads each application log file, and passes its records to the parser. It refuses a file that
//! has no events, or that has lock messages which the parser does not understand. If such input
//! were skipped, the user would wrongly believe that it had been checked.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};

use super::action::NoAction;
use super::entry::Entry;
use super::mapping::{FILE, Mapping, path_of};
use super::names::Role;
use super::parser::Parser;
use super::rotation::unrotated;
use super::settings::{ImportError, Input, Place, Settings, quoted};
use super::{calls, phrase, unwrap};
use crate::EventType;
use crate::error::{UNENDED, Unread, Warning, Warnings};
use crate::read::source::Stop;

/// The approximate memory that one row takes, in bytes, until the checker has read it.
const ROW_BYTES: u64 = 350;
/// The maximum number of unknown messages that an error lists.
const MOST_MESSAGES: usize = 20;
/// The maximum number of words from unknown messages that are compared with lock names.
const MOST_WORDS: usize = 1 << 16;
pub(super) const LATE: &str = "the time limit was reached here: raise --limit";

/// What reading the files produced besides entries, such as warnings and skipped lines.
pub(super) struct Files {
    /// The first line of the first file.
    pub start: Place,
    pub formats: Vec<&'static str>,
    pub warnings: Vec<String>,
    pub unread: Vec<(String, u64)>,
    pub unrelated: u64,
    pub unended: Vec<Place>,
    pub unread_lines: Vec<(Place, Warning)>,
    pub ignored: Vec<Place>,
    /// The messages that were not understood, each with its first line.
    unknown: Vec<(Arc<str>, Place)>,
    /// Maps each word of the unknown messages that lack the word "lock" to the first such message.
    /// The empty word stands for a lock without a name.
    prose: HashMap<Box<str>, (Arc<str>, Place)>,
    /// The start of the first file that has no event.
    eventless: Option<Place>,
}

fn remember(all: &mut Vec<(Arc<str>, Place)>, message: Arc<str>, place: Place) {
    if all.len() < MOST_MESSAGES && all.iter().all(|(known, _)| *known != message) {
        all.push((message, place));
    }
}

impl Files {
    pub(super) fn read(
        inputs: &[Input],
        parser: &mut Parser<'_>,
        settings: &Settings,
    ) -> Result<Files, ImportError> {
        let input = inputs.first().map_or("", |input| &input.name).into();
        let mut files = Files {
            start: Place { input, line: 1 },
            formats: Vec::new(),
            warnings: Vec::new(),
            unread: Vec::new(),
            unrelated: 0,
            unended: Vec::new(),
            unread_lines: Vec::new(),
            ignored: Vec::new(),
            unknown: Vec::new(),
            prose: HashMap::new(),
            eventless: None,
        };
        let several = inputs.len() > 1;
        for input in inputs {
            files.add(input, parser, settings, several)?;
        }
        files.review_prose(parser);
        files.review_last_lines(&parser.entries);
        files.require_understood(&parser.mapping, several)?;
        Ok(files)
    }

    fn add(
        &mut self,
        input: &Input,
        parser: &mut Parser<'_>,
        settings: &Settings,
        several: bool,
    ) -> Result<(), ImportError> {
        let failed = |error| ImportError {
            input: input.name.clone(),
            error,
        };
        let mut log = unwrap::any(input, settings).map_err(failed)?;
        let name: Arc<str> = input.name.as_str().into();
        parser.mapping.file = unrotated(&name).into();
        let (mut warnings, mut keyless) = (Warnings::default(), Vec::new());
        let (first, notices) = (parser.entries.len(), parser.notices);
        let stopped = |stop: Stop| failed(stop.at(&name));
        while let Some(mut row) = log.rows.next(&mut warnings).map_err(stopped)? {
            if settings.independent && settings.locks {
                row.split_key();
            }
            let place = Place {
                input: name.clone(),
                line: row.line,
            };
            let rows = parser.entries.len() as u64;
            let is_full = settings.memory.is_some_and(|most| rows * ROW_BYTES > most);
            if is_full || rows >= u32::MAX.into() {
                let what = "the events up to here fill the memory limit: raise --memory";
                return Err(place.error(what));
            }
            if settings.is_late() {
                return Err(place.error(LATE));
            }
            match parser.add(&mut row, place.clone()) {
                Ok(()) => continue,
                Err(NoAction::Invalid(what)) => return Err(place.error(what)),
                Err(NoAction::Unknown(message)) => remember(&mut self.unknown, message, place),
                Err(NoAction::Keyless(message)) => remember(&mut keyless, message, place),
                Err(NoAction::Prose(message, written)) => self.add_prose(message, &written, place),
                Err(NoAction::Ignored) => self.ignored.push(place),
                Err(NoAction::Unrelated) => {}
            }
            self.unrelated += 1;
        }
        if parser.entries.len() == first && parser.notices == notices {
            let input = name.clone();
            self.eventless.get_or_insert(Place { input, line: 1 });
        }
        self.settle(parser, first, keyless, several)?;
        calls::settle_types(&mut parser.entries[first..], settings)?;
        self.formats
            .extend((!self.formats.contains(&log.format)).then_some(log.format));
        self.unread.extend(log.rows.unread());
        for warning in warnings.0 {
            self.warnings.push(format!("{name}: {warning}"));
            let place = Place {
                input: name.clone(),
                line: warning.line,
            };
            if warning.what == UNENDED {
                self.unended.push(place.clone());
            }

            let is_event = warning.what == UNENDED
                && parser
                    .entries
                    .last()
                    .is_some_and(|last| last.place == place);
            if warning.unread.is_some() && !is_event {
                self.unread_lines.push((place, warning));
            }
        }
        Ok(())
    }

    /// Counts a last line as unread if the name of its lock seems to be cut off or cut short.
    fn review_last_lines(&mut self, entries: &[Entry]) {
        for place in &self.unended {
            let Some(last) = entries.iter().rfind(|entry| entry.place == *place) else {
                continue;
            };

            let name = last.key.as_deref().unwrap_or_default();
            let others = entries.iter().filter(|entry| entry.place != *place);
            let mut names = others.map(|entry| entry.key.as_deref().unwrap_or_default());
            let is_new = names.clone().all(|other| other != name);
            if is_new && names.any(|other| other.starts_with(name)) {
                let warning = Warning {
                    line: place.line,
                    what: UNENDED,
                    count: 1,
                    unread: Some(Unread::AtTheEnd),
                };
                self.unread_lines.push((place.clone(), warning));
            }
        }
    }

    fn add_prose(&mut self, message: Arc<str>, written: &str, place: Place) {
        let unnamed = phrase::starts_with_verb(written).then_some("");
        let words = written
            .split(' ')
            .chain(phrase::units(written))
            .map(phrase::unquoted);
        for word in words.filter(|word| !word.is_empty()).chain(unnamed) {
            if self.prose.len() < MOST_WORDS && !self.prose.contains_key(word) {
                self.prose
                    .insert(word.into(), (message.clone(), place.clone()));
            }
        }
    }

    /// Decides which messages without the word "lock" must be reported as unknown, once all lock
    /// names are known. They are those that name a lock, and operations on other things, such as
    /// "acquired connection".
    fn review_prose(&mut self, parser: &Parser<'_>) {
        fn name(entry: &Entry) -> &str {
            entry.key.as_deref().unwrap_or_default()
        }
        let has_effect = |entry: &&Entry| entry.action.kind != Some(EventType::Fail);
        let effective = || parser.entries.iter().filter(has_effect);
        let mut unknown: Vec<_> = effective()
            .filter_map(|entry| self.prose.remove(name(entry)))
            .collect();
        if parser.entries.is_empty() {
            unknown.extend(self.prose.drain().map(|(_, first)| first));
        }
        if !parser.actions.objects.is_empty() {
            let certain = effective().filter(|entry| !entry.lock.may_be_no_lock);
            let locks: HashSet<&str> = certain.map(name).collect();
            for (message, (object, place)) in &parser.actions.objects {
                if !locks.is_empty() && !locks.contains(&**object) {
                    unknown.push((message.clone(), place.clone()));
                }
            }
        }
        unknown.sort_by_key(|(_, place)| (place.input.clone(), place.line));
        for (message, place) in unknown {
            remember(&mut self.unknown, message, place);
        }
    }

    /// Completes the entries of one file, which begin at `first`.
    fn settle(
        &mut self,
        parser: &mut Parser<'_>,
        first: usize,
        keyless: Vec<(Arc<str>, Place)>,
        several: bool,
    ) -> Result<(), ImportError> {
        let entries = &mut parser.entries[first..];
        let in_message = parser.mapping.is_used("msg.lock");
        if in_message || entries.iter().all(|entry| entry.key.is_none()) {
            keyless
                .into_iter()
                .for_each(|(message, place)| remember(&mut self.unknown, message, place));
        }
        let file = parser.mapping.file.clone();
        let candidate = parser.suspects.possible_process().unwrap_or("NAME");
        if self.unknown.is_empty() && name_processes(entries, several.then_some(&file), candidate)?
        {
            parser.mapping.identify_by(FILE);
            self.warnings.push(format!(
                "no field names a host, client or owner, so the log {file} is taken as the \
                 process: if a field does, use --fields process=NAME"
            ));
        }
        Ok(())
    }

    /// Rejects unknown messages and files without events, because the verdict would wrongly appear
    /// to cover them.
    fn require_understood(&self, mapping: &Mapping, several: bool) -> Result<(), ImportError> {
        if let Some(what) = mapping.unmatched() {
            return Err(self.start.error(what));
        }
        if let Some((message, place)) = self.unknown.first() {
            let ignored = |(message, _): &(Arc<str>, _)| format!("--ignore {}", quoted(message));
            let all: Vec<String> = self.unknown.iter().map(ignored).collect();
            let mapped = |to: &str| quoted(&format!("{message}={to}"));
            return Err(place.error(format!(
                "{} is not a known lock event: say what it means with --map {}, or likewise with \
                 acquiring, released or renewed; if the lock was not granted, use --map {}; if it \
                 contains the name of a lock, read that with --pattern; to leave out all unknown \
                 messages, use {}",
                quoted(message),
                mapped("acquired"),
                mapped("acquire failed"),
                all.join(" ")
            )));
        }
        let pairs = mapping.pairs();
        let has = |name| path_of(&pairs, name).is_some();
        if has("start") && !has("end") && !has("ttl") && mapping.chosen(Role::End).is_none() {
            return Err(self.start.error(
                "each row is a hold, but none has an end: name its field with --fields end=NAME, or \
                 the hold's duration with --fields ttl=NAME, or use --fields end=- if no hold has ended",
            ));
        }
        match &self.eventless {
            Some(start) if several || self.unrelated > 0 => Err(start.error(
                "no event here, so a verdict would not cover this file: if it has none, leave it \
                 out; otherwise name the field that has the operation with --fields f=NAME, say \
                 what a message means with --map 'MESSAGE=acquired', or use --pattern",
            )),
            _ => Ok(()),
        }
    }
}

/// Fills in missing process names with the owner, or else with the file name if there are several
/// files. Returns whether the file name was used. An error suggests the field `candidate`.
fn name_processes(
    entries: &mut [Entry],
    file: Option<&Arc<str>>,
    candidate: &str,
) -> Result<bool, ImportError> {
    let named = entries.iter().any(|entry| entry.process.is_some());
    // A refusal that takes one line has no effect, so it needs no client.
    let is_refusal =
        |entry: &Entry| entry.action.kind == Some(EventType::Fail) && !entry.action.typed;
    let mut effective = entries.iter().filter(|entry| !is_refusal(entry)).peekable();
    let owned = effective.peek().is_some() && effective.all(|entry| entry.owner.is_some())
        || entries.is_empty();
    for entry in entries.iter_mut().filter(|entry| entry.process.is_none()) {
        if owned {
            entry.process = Some(entry.owner.clone().unwrap_or("another client".into()));
        } else if !named {
            entry.process = file.cloned();
        }
        if entry.process.is_none() {
            return Err(entry.place.error(format!(
                "process is missing: no field of this event names a host, client or owner; if one has \
                 another name, use --fields {}; if the file has only one client, use \
                 --fields process=@file",
                quoted(&format!("process={candidate}"))
            )));
        }
    }
    Ok(!named && !owned)
}
