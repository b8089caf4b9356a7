//! A row with its fields interpreted.

use std::sync::Arc;

use super::action::{Action, Actions, error_field, is_lock_operation, name_in_message, truth};
use super::fields::{Field, Fields, Mapping};
use super::names::{Role, meaning};
use super::phrase::lock_number;
use super::qualifiers::{Qualifiers, remaining_lease};
use super::row::Row;
use super::settings::{Place, Settings};
use super::time::{Time, duration};
use crate::body::worker_named;
use crate::edn::parse_form;
use crate::intern::Interner;
use crate::names::{CONTROLLER, NEMESIS};
use crate::raw::{INDEX, Members, bare, text_of};
use crate::{EventType, Value, printable};

pub(super) struct Entry {
    pub place: Place,
    pub index: Option<u64>,
    pub time: Option<Time>,
    /// The row is a whole operation. It holds the time at which that returned, if it did.
    pub returned: Option<Option<Box<Time>>>,
    pub process: Option<Arc<str>>,
    pub action: Action,
    pub key: Option<Arc<str>>,
    pub value: Value,
    pub error: Option<Arc<str>>,
    pub lock: LockFields,
}

/// What a row says about a lock.
#[derive(Default)]
pub(super) struct LockFields {
    pub owner: Option<Arc<str>>,
    /// The result is the number 0, which means success in C and failure in Redis.
    pub zero: bool,
    /// `held` comes from the value, which may only repeat the value of the invocation.
    pub held_by_value: bool,
    /// The key is the value, which in a completion may be the result instead.
    pub key_by_value: bool,
    /// The row is a line of a log, where "released" does not say that the lock was still held.
    pub is_log_line: bool,
    /// `ttl_ms` comes from an expiry time, so it counts from this row rather than from the
    /// request.
    pub ttl_by_expiry: bool,
    /// The fields `fence`, `ttl_ms`, `ttl`, `held`, `mode`, `weight` and `output`, under those
    /// names.
    pub rest: Members,
}

impl LockFields {
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        let field = self.rest.iter().find(|(other, _)| &**other == name);
        field.map(|(_, value)| value)
    }
}

/// What a row turned out to be.
pub(super) enum Parsed {
    Entry(Box<Entry>),
    /// An event of the nemesis, or of a run's controller or workers.
    Notice,
    /// It has an error if only its lack of a key shows that it is unrelated.
    Unrelated(Option<String>),
}

pub(super) struct EntryParser<'s> {
    settings: &'s Settings,
    mapping: &'s Mapping,
    actions: Actions<'s>,
    interner: Interner,
    /// The first value of a field that may name the lock.
    possible_key: Option<Arc<str>>,
    /// The first number that a message gave to its lock.
    lock_number: Option<String>,
    qualifiers: Qualifiers,
    /// An event came from the controller of a run.
    pub in_run: bool,
}

impl<'s> EntryParser<'s> {
    pub(super) fn new(settings: &'s Settings, mapping: &'s Mapping) -> Self {
        EntryParser {
            settings,
            mapping,
            actions: Actions::new(settings),
            interner: Interner::default(),
            possible_key: None,
            lock_number: None,
            qualifiers: Qualifiers::default(),
            in_run: false,
        }
    }

    pub(super) fn parse(&mut self, row: &Row, place: Place) -> Result<Parsed, String> {
        let fields = self.mapping.fields(row);
        let named = fields.candidates(Role::Process).next().map(Field::text);
        if let Some(name @ (NEMESIS | CONTROLLER)) = named.as_deref().map(bare) {
            self.in_run |= name == CONTROLLER;
            return Ok(Parsed::Notice);
        }
        if self.in_run && named.as_deref().and_then(worker_named).is_some() {
            return Ok(Parsed::Notice);
        }
        if self.settings.locks && !fields.has(Role::F) && !fields.has(Role::Message) {
            refuse_hold(row)?;
        }
        let Some(action) = self.actions.read(&fields)? else {
            return Ok(Parsed::Unrelated(self.actions.doubt.take()));
        };
        let index = match self.value(&fields, Role::Index, row)? {
            // Jepsen writes -1 if it assigned no index.
            Value::Null | Value::Int(-1) => None,
            index => Some(
                index
                    .counted()
                    .and_then(|n| n.try_into().ok())
                    .ok_or(INDEX)?,
            ),
        };
        let call = self.zoned_time(&fields, Role::Call)?;
        let mut entry = Entry {
            place,
            index,
            time: if call.is_some() {
                call
            } else {
                self.time(&fields, row)?
            },
            returned: call.and(Some(self.zoned_time(&fields, Role::Return)?.map(Box::new))),
            process: self.process(&fields)?,
            action,
            key: fields.get(Role::Key)?.map(Field::text),
            value: self.value(&fields, Role::Value, row)?,
            error: error_field(&fields)
                .inspect(|field| fields.record(field))
                .map(|f| text_of(Value::clone(&f.value))),
            lock: LockFields::default(),
        };
        if self.settings.locks && is_lock_operation(&entry.action.f) {
            self.add_lock_fields(&fields, &mut entry)?;
        } else if self.settings.tokens {
            entry.lock.rest.extend(self.fence(&fields, row.untyped)?);
        }
        if fields.has(Role::Output) {
            let output = self.value(&fields, Role::Output, row)?;
            entry.lock.rest.push((self.interner.get("output"), output));
        }
        Ok(Parsed::Entry(Box::new(entry)))
    }

    fn zoned_time(&mut self, fields: &Fields<'_>, role: Role) -> Result<Option<Time>, String> {
        let has_default = self.settings.time_zone.is_some();
        self.qualifiers
            .zoned(time(fields, role)?, fields, has_default)
    }

    fn time(&mut self, fields: &Fields<'_>, row: &Row) -> Result<Option<Time>, String> {
        let found = self.zoned_time(fields, Role::Time)?;
        let ordered = found.is_some() || fields.has(Role::Index);
        match unnamed_time(row).filter(|_| !ordered && !self.mapping.is_disabled(Role::Time)) {
            Some(name) => Err(format!(
                "the field `{name}` looks like a time, and the order of the lines may not be the \
                 real order: use it with --fields 'time={name}'"
            )),
            None => Ok(found),
        }
    }

    /// The process, which is the combination of host, process ID, thread and client.
    fn process(&mut self, fields: &Fields<'_>) -> Result<Option<Arc<str>>, String> {
        let process = fields.get(Role::Process)?;
        if let Some(field) = process.filter(|field| fields.own_format || field.chosen) {
            return Ok(Some(self.interner.get(bare(&field.text()))));
        }
        let others = fields
            .candidates(Role::Source)
            .chain(fields.candidates(Role::Client));
        let mut parts: Vec<&Field<'_>> = others.chain(process).collect();
        parts.sort_by_key(|field| (field.role != Role::Source, field.name));
        parts.iter().for_each(|field| fields.record(field));
        let mut texts: Vec<Arc<str>> = parts.iter().map(|field| field.text()).collect();
        texts.dedup();
        Ok((!texts.is_empty()).then(|| self.interner.get(&texts.join("/"))))
    }

    fn value(&mut self, fields: &Fields<'_>, role: Role, row: &Row) -> Result<Value, String> {
        let field = fields.get(role)?;
        Ok(field.map_or(Value::Null, |field| self.typed(&field.value, row.untyped)))
    }

    /// The number, truth value or list that a cell of text stands for.
    fn typed(&mut self, value: &Value, untyped: bool) -> Value {
        let starts = |c: char| c.is_ascii_digit() || "-[\"".contains(c);
        let is_form = |text: &&str| {
            text.starts_with(starts) && !text.contains(';') || matches!(*text, "true" | "false")
        };
        let form = value.as_str().filter(|_| untyped).filter(is_form);
        let form = form.and_then(|text| parse_form(text, &mut self.interner));
        form.unwrap_or_else(|| value.clone())
    }

    fn fence(
        &mut self,
        fields: &Fields<'_>,
        untyped: bool,
    ) -> Result<Option<(Arc<str>, Value)>, String> {
        // A Redis lock's "token" is a random string that names the owner.
        let is_number = |field: &Field<'_>| {
            field.name == "fence" || field.chosen || field.text().parse::<f64>().is_ok()
        };
        let Some(field) = fields.get_if(Role::Fence, is_number)? else {
            return Ok(None);
        };
        // A spreadsheet's 1.23E+15 has lost digits. It stays text, which the checker refuses.
        let exact = !field
            .value
            .as_str()
            .is_some_and(|text| text.contains(['e', 'E']));
        let value = self.typed(&field.value, untyped && exact);
        Ok(Some((self.interner.get("fence"), value)))
    }

    fn add_lock_fields(&mut self, fields: &Fields<'_>, entry: &mut Entry) -> Result<(), String> {
        let mut owner = fields.get(Role::Owner)?;
        if owner.is_none() && fields.own_format && !self.mapping.is_disabled(Role::Owner) {
            owner = fields.get(Role::Client)?;
        }
        entry.lock.owner = owner.map(Field::text);
        entry.lock.key_by_value = fields.candidates(Role::Key).any(|key| key.name == "value");
        if entry.key.is_none() {
            self.check_possible_key(fields)?;
            self.check_lock_number(fields)?;
        }
        self.qualifiers.check_scope(fields)?;
        entry.lock.is_log_line = !fields.own_format && !fields.has(Role::Type);
        if self.settings.tokens {
            entry.lock.rest.extend(self.fence(fields, true)?);
        }
        if let Some(field) = fields.get_if(Role::Ttl, |_| self.settings.leases)? {
            entry.lock.rest.push(self.ttl(field)?);
        } else if self.settings.leases
            && &*entry.action.f != "release"
            && entry.action.kind != Some(EventType::Fail)
            && let Some(millis) = remaining_lease(fields, entry.time)?
        {
            entry.lock.ttl_by_expiry = true;
            entry
                .lock
                .rest
                .push((self.interner.get("ttl_ms"), Value::Float(millis)));
        }
        for role in [Role::Mode, Role::Weight] {
            if let Some(field) = fields.get(role)? {
                let name = self.interner.get(role.option());
                entry.lock.rest.push((name, Value::clone(&field.value)));
            }
        }
        if entry.action.kind != Some(EventType::Invoke) {
            self.add_result(fields, entry)?;
        }
        let succeeded = entry.action.kind == Some(EventType::Ok)
            && entry.lock.get("held") != Some(&Value::Bool(false));
        // An error casts doubt on a success, but does not prove that nothing happened.
        if succeeded && entry.error.is_some() && !fields.own_format {
            entry.action.kind = Some(EventType::Info);
        }
        Ok(())
    }

    /// Refuses a log in which only the messages tell "lock 1" from "lock 2".
    fn check_lock_number(&mut self, fields: &Fields<'_>) -> Result<(), String> {
        let messages = fields
            .candidates(Role::F)
            .chain(fields.candidates(Role::Message));
        for text in messages.map(Field::text) {
            if let Some(number) = lock_number(&text)
                && !fields.is_disabled(Role::Key)
                && self
                    .lock_number
                    .get_or_insert_with(|| number.to_owned())
                    .as_str()
                    != number
            {
                return Err(name_in_message(&text));
            }
        }
        Ok(())
    }

    /// Refuses a log in which a field such as `name` may tell several locks apart.
    fn check_possible_key(&mut self, fields: &Fields<'_>) -> Result<(), String> {
        let mut texts = fields
            .candidates(Role::MaybeKey)
            .map(|f| (f.path(), f.text()));
        let Some((name, text)) = texts.next() else {
            return Ok(());
        };
        if *self.possible_key.get_or_insert_with(|| text.clone()) == text {
            return Ok(());
        }
        Err(format!(
            "the field `{name}` may name the lock: if it does, use --fields key={name}; if all \
             events are about one lock, use --fields key=-"
        ))
    }

    /// The lease as `ttl_ms`, or as `ttl` if its unit is not known.
    fn ttl(&mut self, field: &Field<'_>) -> Result<(Arc<str>, Value), String> {
        let Some((number, unit)) = duration(&field.value) else {
            let (name, text) = (field.path(), printable(&field.text()).into_owned());
            return Err(format!(
                "`{text}` in the field `{name}` is not a duration such as 30s: if the field is not \
                 the lease's duration, use --fields ttl=-"
            ));
        };
        Ok(match unit.or(field.unit) {
            Some(unit) => (
                self.interner.get("ttl_ms"),
                Value::Float(number * unit.nanos() as f64 / 1e6),
            ),
            None => (self.interner.get("ttl"), Value::Float(number)),
        })
    }

    /// Adds `held` if the row says whether the operation succeeded.
    fn add_result(&mut self, fields: &Fields<'_>, entry: &mut Entry) -> Result<(), String> {
        // In `released=false` on an acquire, the field is about another operation.
        let about = |field: &Field<'_>| match field.name {
            "acquired" | "granted" | "locked" => matches!(&*entry.action.f, "acquire" | "held"),
            "released" => &*entry.action.f == "release",
            _ => true,
        };
        let flag = fields.get_if(Role::Held, about)?;
        if let Some(field) = flag.filter(|f| *f.value != Value::Null && truth(&f.value).is_none()) {
            let (name, text) = (field.path(), printable(&field.text()).into_owned());
            return Err(format!(
                "`{text}` in the field `{name}` is neither true nor false"
            ));
        }
        let words = [Role::Outcome, Role::Output]
            .into_iter()
            .flat_map(|role| fields.candidates(role));
        let mut results: Vec<&Value> = flag
            .into_iter()
            .chain(words)
            .map(|field| &*field.value)
            .collect();
        results.retain(|result| **result == Value::Null || truth(result).is_some());
        // With a token, or as the token, the value is not the result.
        if results.is_empty() && entry.lock.get("fence").is_none() && truth(&entry.value).is_some()
        {
            entry.lock.held_by_value = true;
            results.push(&entry.value);
        }
        let chosen = |result: &Value| self.actions.chosen_type(&result.clone().into_name());
        let said = |result: &Value| {
            chosen(result).map_or(truth(result), |kind| Some(kind == EventType::Ok))
        };
        let refusal = results.iter().find(|result| said(result) == Some(false));
        let Some(result) = refusal.or(results.first()) else {
            return Ok(());
        };
        let held = said(result).map_or(Value::Null, Value::Bool);
        entry.lock.zero = flag.is_none() && chosen(result).is_none() && result.counted() == Some(0);
        entry.lock.rest.push((self.interner.get("held"), held));
        entry.action.kind.get_or_insert(EventType::Ok);
        Ok(())
    }
}

fn time(fields: &Fields<'_>, role: Role) -> Result<Option<Time>, String> {
    let Some(field) = fields.get(role)? else {
        return Ok(None);
    };
    let invalid = || {
        let (name, text) = (field.path(), printable(&field.text()).into_owned());
        format!(
            "`{text}` in the field `{name}` is not a time: write it as 2026-03-01T12:00:00.1Z, as \
             2026-03-01 12:00:00.1+02, or as a number; if the date is in another field, join them \
             with --fields time=DATE+TIME"
        )
    };
    Time::parse(&field.value, field.unit)
        .map(Some)
        .ok_or_else(invalid)
}

/// Refuses a row that stands for a whole hold, with fields such as `acquired_at` and `released_at`.
fn refuse_hold(row: &Row) -> Result<(), String> {
    let dated = |stems: [&str; 3]| {
        let found = row.fields.iter().find(|(name, value)| {
            stems
                .iter()
                .any(|stem| name.to_lowercase().starts_with(stem))
                && Time::parse(value, None)
                    .and_then(Time::since_epoch)
                    .is_some()
        });
        found.map(|(name, _)| printable(name).into_owned())
    };
    let start = dated(["acquire", "grant", "lock"]);
    match start.zip(dated(["release", "unlock", "end"])) {
        Some((start, end)) => Err(format!(
            "this row is a whole hold, from `{start}` to `{end}`, and such rows cannot be read: write \
             two rows with the fields `time` and `event`, one for `acquired` and one for `released`"
        )),
        None => Ok(()),
    }
}

/// A field that holds a time although its name is not a usual one.
pub(super) fn unnamed_time(row: &Row) -> Option<String> {
    let is_time = |(name, value): &&(Arc<str>, Value)| {
        let is_date = |time: Time| time.since_epoch().is_some();
        Time::parse(value, None).is_some_and(is_date) && meaning(name).role.is_none()
    };
    let (name, _) = row.fields.iter().find(is_time)?;
    Some(printable(name).into_owned())
}
