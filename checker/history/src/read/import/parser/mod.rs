//! The third stage of importing application logs: turns each log record, whose fields `mapping` has
//! identified, into an `Entry` with a time, a process, an operation and a lock. A record with both
//! `acquired_at` and `released_at` becomes two entries.

mod values;

use std::rc::Rc;
use std::sync::Arc;

use super::action::{Action, Actions, NoAction};
use super::clock_changes::ClockChanges;
use super::doubt::Suspects;
use super::entry::{Entry, Extent, LockFields, Written};
use super::mapping::{Field, Fields, Mapping};
use super::names::{Rank, Role};
use super::phrase::{self, Phrase};
use super::settings::{Place, Settings, quoted};
use super::time::{duration, instant};
use super::timestamps::{Calendar, Timestamp, Timestamps};
use super::unwrap::Row;
use crate::body::worker_named;
use crate::intern::Interner;
use crate::names::{CONTROLLER, NEMESIS};
use crate::raw::{INDEX, bare};
use crate::{EventType, Value, printable};

pub(super) struct Parser<'s> {
    settings: &'s Settings,
    pub actions: Actions<'s>,
    interner: Interner,
    pub mapping: Mapping,
    pub timestamps: Timestamps<'s>,
    pub suspects: Suspects,
    pub entries: Vec<Entry>,
    /// The times of each entry.
    pub written: Vec<Written>,
    /// The number of events of the nemesis, or of a run's controller or workers.
    pub notices: u64,
    /// An event came from the controller of a run.
    pub in_run: bool,
    pub clock_changes: ClockChanges,
}

impl From<String> for NoAction {
    fn from(what: String) -> NoAction {
        NoAction::Invalid(what)
    }
}

impl<'s> Parser<'s> {
    pub(super) fn new(settings: &'s Settings, calendar: Calendar) -> Self {
        Parser {
            settings,
            actions: Actions::new(settings),
            interner: Interner::default(),
            mapping: Mapping::new(settings),
            timestamps: Timestamps::new(settings, calendar),
            suspects: Suspects::default(),
            entries: Vec::new(),
            written: Vec::new(),
            notices: 0,
            in_run: false,
            clock_changes: ClockChanges::default(),
        }
    }

    pub(super) fn add(&mut self, row: &mut Row, place: Place) -> Result<(), NoAction> {
        let fields = self.mapping.fields(row, 0);
        let values = match self.settings.locks && !fields.own_format {
            true => self.actions.values_in_message(&fields),
            false => Vec::new(),
        };
        if values.is_empty() {
            return self.add_fields(&fields, row.untyped, place);
        }
        drop(fields);
        let counted = row.fields.len();
        row.fields.extend(values);
        let fields = self.mapping.fields(row, counted);
        self.add_fields(&fields, row.untyped, place)
    }

    fn add_fields(
        &mut self,
        fields: &Fields<'_>,
        untyped: bool,
        place: Place,
    ) -> Result<(), NoAction> {
        let named = fields.candidates(Role::Process).next().map(Field::text);
        let name = named.as_deref().map_or("", bare);
        self.in_run |= name == CONTROLLER;
        if matches!(name, NEMESIS | CONTROLLER) || self.in_run && worker_named(name).is_some() {
            self.notices += 1;
            return Ok(());
        }
        if self.settings.locks
            && !fields.own_format
            && let Some(field) = fields.candidates(Role::Time).next()
            && let Some(time) = instant(&field.value, field.unit())
        {
            self.clock_changes.observe(&place, time);
        }
        let is_hold = self.settings.locks && is_hold(fields);
        let action = match is_hold {
            true => Action {
                f: "acquire".into(),
                kind: Some(EventType::Ok),
                typed: false,
            },
            false => self.actions.read(fields)?,
        };
        let index = self.index(fields, untyped)?;
        let (extent, written) = self.times(fields, is_hold)?;
        let key = fields.get(Role::Key);
        let (process, has_thread) = self.process(fields);
        let mut entry = Entry {
            place,
            index: if is_hold { Entry::NO_INDEX } else { index },
            time: 0,
            end: 0,
            extent,
            process,
            action: Action {
                f: self.interner.get(&action.f),
                ..action
            },
            key: key.map(|key| self.interner.get(&key.text())),
            owner: None,
            lock: LockFields::default(),
        };
        entry.lock.has_thread = has_thread;
        self.add_values(fields, untyped, written.time, &mut entry)?;
        if let Some(column) = fields.repeated.take() {
            return Err(format!("the field `{}` appears twice", printable(&column.path)).into());
        }
        let mut release = None;
        if is_hold {
            release = self.end_of_hold(fields, &written, &mut entry)?;
        }
        if entry.lock.is_lock_operation {
            self.suspects.observe(fields, &entry);
        }
        for (entry, written) in [(entry, written)].into_iter().chain(release) {
            self.entries.push(entry);
            self.written.push(written);
        }
        Ok(())
    }

    /// The event's position in its history, or [`Entry::NO_INDEX`].
    fn index(&mut self, fields: &Fields<'_>, untyped: bool) -> Result<u64, String> {
        // Elasticsearch and Splunk have the name of an index in every record.
        let is_name = |index: &Field<'_>| index.text().starts_with(char::is_alphabetic);
        let index = fields.get_if(Role::Index, |index| {
            fields.own_format || index.path() != "_index" && !is_name(index)
        });
        match index.map(|index| self.typed(&index.value, untyped)) {
            // Jepsen writes -1 if it assigned no index.
            None | Some(Value::Null | Value::Int(-1)) => Ok(Entry::NO_INDEX),
            Some(index) => index
                .counted()
                .and_then(|n| n.try_into().ok())
                .ok_or_else(|| INDEX.to_owned()),
        }
    }

    fn timestamp(&mut self, fields: &Fields<'_>, role: Role) -> Result<Option<Timestamp>, String> {
        // Next to a timestamp, `time=12ms` is a duration.
        let is_date = |field: &Field<'_>| instant(&field.value, field.unit()).is_some();
        let all = fields.candidates(role);
        let has_date =
            !fields.own_format && all.clone().nth(1).is_some() && all.clone().any(is_date);
        let is_time =
            |field: &Field<'_>| !has_date || is_date(field) || duration(&field.value).is_none();
        let field = fields.get_if(role, is_time);
        field
            .map(|field| self.timestamps.read(field, fields))
            .transpose()
    }

    fn times(&mut self, fields: &Fields<'_>, is_hold: bool) -> Result<(Extent, Written), String> {
        let (extent, time, returned) = if is_hold {
            let start = self.timestamp(fields, Role::Start)?;
            (Extent::HoldStart, start, None)
        } else if let Some(call) = self.timestamp(fields, Role::Call)? {
            match self.timestamp(fields, Role::Return)? {
                Some(returned) => (Extent::Call, Some(call), Some(Box::new(returned))),
                None => (Extent::OpenCall, Some(call), None),
            }
        } else {
            (Extent::Event, self.timestamp(fields, Role::Time)?, None)
        };
        let is_ordered =
            time.is_some() || fields.has(Role::Index) || self.mapping.chosen(Role::Time).is_some();
        match (!is_ordered).then(|| unnamed_time(fields)).flatten() {
            Some(field) => Err(format!(
                "the field `{}` looks like a time, and the order of the lines may not be the real \
                 order: use it with --fields {}",
                field.shown(),
                quoted(&format!("time={}", field.path()))
            )),
            None => Ok((extent, Written { time, returned })),
        }
    }

    /// Builds the release for a row that describes a whole hold. Returns `None` if the row's status
    /// shows that there was no release.
    fn end_of_hold(
        &mut self,
        fields: &Fields<'_>,
        start: &Written,
        grant: &mut Entry,
    ) -> Result<Option<(Entry, Written)>, String> {
        let status = fields.get(Role::Outcome).map(Field::text);
        let status = status.unwrap_or_default();
        let mut ends = fields.candidates(Role::End);
        let has_end = ends.any(|end| end.leaf() != "updatedat");
        let kind = match (phrase::parse(&status), phrase::tense(&status)) {
            (Phrase::Operation("release", kind), _) => kind.unwrap_or(EventType::Ok),
            (Phrase::Operation(_, Some(EventType::Ok)), _) if !has_end => return Ok(None),
            (Phrase::Operation(_, Some(kind)), _) | (_, Some(kind))
                if kind != EventType::Ok && has_refusal(&status) =>
            {
                grant.action.kind = Some(EventType::Fail);
                return Ok(None);
            }
            _ => EventType::Ok,
        };
        let time = self.timestamp(fields, Role::End)?;
        if time.is_none() || grant.lock.held == Some(Some(false)) {
            return Ok(None);
        }
        let mut release = Entry {
            lock: LockFields::default(),
            ..grant.clone()
        };
        (release.lock.is_lock_operation, release.lock.is_log_line) = (true, true);
        (release.action.f, release.action.kind) = (self.interner.get("release"), Some(kind));
        if start.time != time {
            release.extent = Extent::HoldEnd;
        }
        let returned = None;
        Ok(Some((release, Written { time, returned })))
    }

    /// The process, which is the combination of host, process ID, thread and client, and whether
    /// its last part is a thread.
    fn process(&mut self, fields: &Fields<'_>) -> (Option<Arc<str>>, bool) {
        let best = |role| fields.candidates(role).map(Field::rank).min();
        let is_whole = |field: &&Field<'_>| {
            fields.own_format && field.is_own() || field.rank() == Rank::Chosen
        };
        let whole = fields.candidates(Role::Process).find(is_whole);
        // The thread in a line's prefix is not always the one that releases the lock.
        let is_named = [Role::Host, Role::Process, Role::Client]
            .map(best)
            .contains(&Some(Rank::Usual));
        let is_part = |field: &&Field<'_>| {
            use Role::{Client, Host, Process, Thread};
            matches!(field.role, Host | Thread | Process | Client)
                && Some(field.rank()) == best(field.role)
                && (field.role == Role::Host || field.rank() == Rank::Usual || !is_named)
        };
        let mut parts: Vec<&Field<'_>> = match whole {
            Some(field) => vec![field],
            None => fields.all.iter().filter(is_part).collect(),
        };
        parts.sort_by_key(|field| (field.role, field.path()));
        let columns = || parts.iter().map(|field| &field.column);
        let is_same = |known: &Vec<_>| known.iter().map(Rc::as_ptr).eq(columns().map(Rc::as_ptr));
        let known = &mut self.mapping.identities;
        if !parts.is_empty() && known.len() < 16 && !known.iter().any(is_same) {
            known.push(columns().cloned().collect());
            parts.iter().for_each(|field| field.mark_used());
        }
        let mut texts: Vec<Arc<str>> = parts.iter().map(|field| field.text()).collect();
        texts.dedup();
        let process = (!texts.is_empty()).then(|| self.interner.get(bare(&texts.join("/"))));
        let has_thread = parts.last().is_some_and(|p| p.leaf().contains("thread"));
        (process, has_thread)
    }
}

/// Whether a row is a whole hold, with fields such as `acquired_at` and `released_at`.
fn is_hold(fields: &Fields<'_>) -> bool {
    let names_operation = fields.has(Role::F)
        || fields.has(Role::Message)
        || fields.has(Role::Time) && fields.has(Role::Type);
    fields
        .candidates(Role::Start)
        .any(|start| start.rank() == Rank::Chosen || !names_operation)
}

/// Whether the status of a hold means that the lock was not granted. "failed" alone does not count,
/// because it may refer to the job.
fn has_refusal(status: &str) -> bool {
    let status = status.to_lowercase();
    phrase::has_verb(&status) || ["busy", "denied", "refused", "rejected"].contains(&&*status)
}

/// A field that holds a time although its name is not a usual one.
pub(super) fn unnamed_time<'f, 'r>(fields: &'f Fields<'r>) -> Option<&'f Field<'r>> {
    fields.all.iter().find(|field| {
        let text = field.value.as_str().unwrap_or_default();
        let is_minutes = |part: &str| part.len() == 2 && part.parse::<u8>().is_ok();
        let has_clock = text.starts_with(|c: char| c.is_ascii_digit())
            && text.split(':').skip(1).any(is_minutes);
        matches!(field.role, Role::Unknown | Role::Start | Role::End)
            && !field.path().starts_with("value.")
            && (has_clock || instant(&field.value, None).is_some())
    })
}
