//! The last stage of importing application logs: lists other plausible interpretations of the logs.
//! If any such interpretation changes the verdict, the logs are refused.
//!
//! The importer guesses what a field means from its name, and may be wrong. For example, a field
//! that it ignored in a line about a lock may really be the lock's name, a result, a lease or part
//! of the client's identity.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use hashbrown::HashMap;

use super::action::truth;
use super::calls::Calls;
use super::date::ORDERS;
use super::entry::Entry;
use super::mapping::{Column, FILE, Fields, Mapping, NONE, path_of};
use super::names::{self, Rank, Role};
use super::phrase::event_type;
use super::settings::{Place, Settings, quoted};
use super::time::{duration, instant};
use crate::{EventType, Value, printable};

/// The maximum number of distinct values that are tracked for one field.
const MOST_VALUES: usize = 1024;

/// The file of a client, and its name.
type Client = (Arc<str>, Option<Arc<str>>);

/// Statistics about one field in the lines about locks, used to guess whether it was misread.
struct Suspect {
    column: Rc<Column>,
    /// The first client that had each value.
    values: HashMap<Arc<str>, Client>,
    /// Two clients had the same value, as they would with the name of a lock.
    is_shared: bool,
    /// The number of grants that had the field.
    grants: u64,
}

#[derive(Default)]
pub(super) struct Suspects {
    all: Vec<Suspect>,
    grants: u64,
}

impl Suspects {
    pub(super) fn observe(&mut self, fields: &Fields<'_>, entry: &Entry) {
        use Role::{Host, Key, MaybeKey, Scope, Thread, Time, Unknown};
        let is_grant = &*entry.action.f == "acquire"
            && matches!(entry.action.kind, None | Some(EventType::Ok));
        self.grants += u64::from(is_grant);
        let owner = entry.owner.as_ref().or(entry.process.as_ref());
        let client = (entry.place.input.clone(), owner.cloned());
        for field in &fields.all {
            let is_unused = field.column.used.get().is_none();
            let is_watched = match field.role {
                Key => is_unused || field.rank() == Rank::Weak || !field.path().contains("lock"),
                Time => is_unused,
                Role::Held => !is_unused && !fields.own_format,
                Role::Noise | Role::Value => entry.key.is_none() && !fields.own_format,
                MaybeKey | Scope => true,
                Host | Thread | Unknown => is_unused && !fields.own_format,
                _ => false,
            };
            let is_same = |suspect: &Suspect| Rc::ptr_eq(&suspect.column, &field.column);
            let suspect = match is_watched.then(|| self.all.iter().position(is_same)) {
                Some(Some(n)) => &mut self.all[n],
                Some(None) if self.all.len() < MOST_VALUES => {
                    let (column, values) = (field.column.clone(), HashMap::new());
                    self.all.push_mut(Suspect {
                        column,
                        values,
                        is_shared: false,
                        grants: 0,
                    })
                }
                _ => continue,
            };
            suspect.grants += u64::from(is_grant);
            let (text, has_room) = (field.text(), suspect.values.len() < MOST_VALUES);
            match suspect.values.get(&text) {
                Some(first) => suspect.is_shared |= *first != client,
                None if has_room => drop(suspect.values.insert(text, client.clone())),
                None => {}
            }
        }
    }

    /// A field that may identify the process: it has no role, has several values, and is in all
    /// grants.
    pub(super) fn possible_process(&self) -> Option<&str> {
        let fits = |s: &&Suspect| {
            s.column.meaning.role == Role::Unknown && s.values.len() > 1 && s.grants == self.grants
        };
        self.all.iter().find(fits).map(|s| s.column.path.as_str())
    }
}

impl Suspect {
    fn all_values(&self, test: impl Fn(&Value) -> bool) -> bool {
        let mut texts = self.values.keys();
        texts.all(|text| test(&Value::Str(text.clone())))
    }
}

fn could(column: &Column, what: &str) -> String {
    format!("the field `{}` could {what}", printable(&column.path))
}

/// Another way to read the logs.
pub(super) struct Reading {
    /// The ambiguity, as a phrase for the error message.
    pub why: String,
    /// The option that keeps the inferred mapping, and the one that selects this reading.
    pub keep: String,
    pub select: String,
    pub settings: Settings,
    /// This reading only separates events, so it cannot turn a pass into a violation.
    pub only_excuses: bool,
}

/// Other plausible interpretations of imported logs, in case the importer guessed a field's meaning
/// wrongly. [`Doubts::resolve`] checks whether any of them changes the verdict.
pub struct Doubts {
    pub(super) readings: Vec<Reading>,
    /// The number of releases that had no grant. A reading with more of them is wrong.
    pub(super) orphans: u64,
    pub(super) place: Place,
}

/// Collects the readings that the inferred mapping did not rule out.
pub(super) struct Search<'a> {
    pub settings: &'a Settings,
    pub mapping: &'a Mapping,
    /// The mapping that was used.
    pub pairs: &'a [(String, String)],
    pub calls: &'a Calls,
    pub readings: Vec<Reading>,
}

impl Search<'_> {
    /// Returns the alternative readings. `orders` are the field orders in which the dates are
    /// valid.
    pub(super) fn run(mut self, suspects: &Suspects, orders: u8, files: usize) -> Vec<Reading> {
        self.rivals();
        self.date_orders(orders);
        self.unexplained(suspects);
        self.states(suspects);
        self.identities(suspects, files > 1);
        self.readings
    }

    fn used(&self, name: &str) -> Option<&str> {
        path_of(self.pairs, name)
    }

    /// Adds a reading with other `--fields`, unless an option has settled their role.
    fn add(&mut self, why: String, fields: &[(&str, &str)], only_excuses: bool) {
        let name = fields[0].0;
        let is_chosen =
            Role::of_option(name).is_some_and(|role| self.mapping.chosen(role).is_some());
        if is_chosen || self.used(name) == Some(fields[0].1) {
            return;
        }
        let option = |pairs: &[(&str, &str)]| {
            let pairs: Vec<String> = pairs.iter().map(|(a, b)| format!("{a}={b}")).collect();
            format!("--fields {}", quoted(&pairs.join(",")))
        };
        let used = self.pairs.iter().filter(|(ours, _)| ours == name);
        let mut used: Vec<(&str, &str)> = used.map(|(ours, path)| (&**ours, &**path)).collect();
        if used.is_empty() {
            used.push((name, NONE));
        }
        let mut settings = self.settings.clone();
        let owned = |(ours, path): &(&str, &str)| (ours.to_string(), path.to_string());
        settings.reading.shape.0.extend(fields.iter().map(owned));
        self.readings.push(Reading {
            why,
            keep: option(&used),
            select: option(fields),
            settings,
            only_excuses,
        });
    }

    /// Adds a reading for each field that could have the same role as a used field, but has another
    /// value.
    fn rivals(&mut self) {
        for column in &self.mapping.columns {
            if let Some(name) = column.rival.get().map(Role::option) {
                let why = could(column, &format!("also be the {name}"));
                // The rows that lack it keep their field.
                let is_fallback = |other: &&Rc<Column>| {
                    other.used.get() == column.rival.get() && other.rows.get() > column.rows.get()
                };
                let fallbacks = self.mapping.columns.iter().filter(is_fallback);
                let columns = [column].into_iter().chain(fallbacks);
                let fields: Vec<_> = columns.map(|c| (name, &*c.path)).collect();
                self.add(why, &fields, false);
            }
        }
    }

    /// Adds readings for dates such as 02/03/2026, which are valid in each of `orders`.
    fn date_orders(&mut self, orders: u8) {
        let mut possible = (0..3).filter(|n| orders & (1 << n) != 0).map(|n| ORDERS[n]);
        let used = possible.next().unwrap_or_default();
        self.readings.extend(possible.map(|order| Reading {
            why: format!("the dates could have the order {order} or {used}"),
            keep: format!("--time-format {used}"),
            select: format!("--time-format {order}"),
            settings: Settings {
                time_format: Some(order.into()),
                ..self.settings.clone()
            },
            only_excuses: false,
        }));
    }

    /// Adds readings for unused fields that may name the lock, or give a result, a lease or the end
    /// of a hold.
    fn unexplained(&mut self, suspects: &Suspects) {
        let key = self.used("key").map(String::from);
        for suspect in &suspects.all {
            let column = &*suspect.column;
            let (path, used) = (&*column.path, column.used.get());
            let why = |what: &str| could(column, what);
            let (varies, on_all_grants) =
                (suspect.values.len() > 1, suspect.grants == suspects.grants);
            let is_flag = suspect.grants > 0 && column.meaning.role == Role::Unknown;
            let lease_words = ["expir", "timeout", "ttl", "lease"];
            if used == Some(Role::Key) {
                if varies && (!suspect.is_shared || self.calls.orphans > 0) {
                    self.other_keys(suspect, suspects);
                }
            } else if used.is_some_and(|role| role != Role::Value) {
                continue;
            } else if suspect.all_values(|value| instant(value, None).is_some()) {
                let time = self.used("time").unwrap_or(NONE).to_owned();
                if self.calls.orphans > 0 {
                    let hold = [("start", &*time), ("end", path)];
                    self.add(why("be the end of a hold"), &hold, false);
                }
                if names::meaning(&time).rank == Rank::Weak {
                    self.add(why("be the time"), &[("time", path)], false);
                }
            } else if is_flag && suspect.all_values(|value| truth(value).is_some()) {
                // A flag that is false on every grant is about something else.
                if !on_all_grants || !suspect.all_values(|value| truth(value) == Some(false)) {
                    let why = why("say whether the lock was granted");
                    self.add(why, &[("held", path)], true);
                }
                self.may_name_lock(suspect, key.as_deref(), varies && on_all_grants);
            } else if suspect.all_values(|value| value.as_str().and_then(event_type).is_some()) {
                self.add(why("be the result"), &[("outcome", path)], true);
            } else if lease_words.iter().any(|word| column.leaf.contains(word)) {
                let lacks_lease = self.settings.leases && self.used("ttl").is_none();
                if lacks_lease && suspect.all_values(|value| duration(value).is_some()) {
                    self.add(why("be the lease"), &[("ttl", path)], true);
                }
            } else {
                self.may_name_lock(suspect, key.as_deref(), varies && on_all_grants);
            }
        }
    }

    /// Adds a reading in which `held=false` is the holder's release rather than a refusal. It
    /// applies only to a log without releases.
    fn states(&mut self, suspects: &Suspects) {
        let is_result = |s: &&Suspect| s.column.used.get() == Some(Role::Held);
        let may_be_state = self.calls.refused_holders > 0 && !self.calls.has_release;
        let (Some(flag), true) = (suspects.all.iter().find(is_result), may_be_state) else {
            return;
        };
        let (why, added) = (
            could(&flag.column, "be the lock's state"),
            self.readings.len(),
        );
        self.add(why, &[("held", NONE), ("f", &flag.column.path)], false);
        let Some(reading) = self.readings.get_mut(added) else {
            return;
        };
        for word in flag.values.keys().collect::<BTreeSet<_>>() {
            let is_held = truth(&Value::Str(word.clone())) == Some(true);
            let f = if is_held { "acquired" } else { "released" };
            reading.select += &format!(" --map {}", quoted(&format!("{word}={f}")));
            reading.settings.map.push((word.to_string(), f.into()));
        }
    }

    /// Adds readings with another key, for a key that no two clients share. Such a key may be the
    /// ID of a request or of a grant.
    fn other_keys(&mut self, key: &Suspect, suspects: &Suspects) {
        let why = could(&key.column, "be something other than the lock's name");
        let is_better = |other: &&Suspect| {
            other.is_shared
                && other.values.len() > 1
                && other.column.used.get().is_none()
                && other.column.meaning.role > Role::Client
        };
        let others = suspects.all.iter().filter(is_better);
        let others = others.map(|other| &*other.column.path);
        for path in others.chain((key.column.meaning.rank == Rank::Weak).then_some(NONE)) {
            self.add(why.clone(), &[("key", path)], false);
        }
    }

    /// Adds a reading in which this field names the lock. If another field already does, this one
    /// must have a name that suggests a scope, or values that clients share. A job or request ID
    /// has neither.
    fn may_name_lock(&mut self, suspect: &Suspect, key: Option<&str>, tells_grants_apart: bool) {
        let Column { path, meaning, .. } = &*suspect.column;
        let is_identity =
            matches!(meaning.role, Role::Host | Role::Thread) && !path.starts_with("msg.");
        let is_likely = suspect.is_shared
            || meaning.role == Role::Scope
            || key.is_none() && meaning.role != Role::Noise;
        if tells_grants_apart && is_likely && !is_identity {
            let why = could(&suspect.column, "tell locks apart");
            let fields = key.map_or(path.clone(), |key| format!("{path}+{key}"));
            self.add(why, &[("key", &fields)], true);
        }
    }

    /// Adds readings that identify clients differently. A client that acquires a lock twice may be
    /// two clients, and one that releases another's lock may be the same client.
    fn identities(&mut self, suspects: &Suspects, has_several_files: bool) {
        let Some(process) = self.used("process").map(String::from) else {
            return;
        };
        if self.calls.reentries > 0 {
            let varying = suspects.all.iter().filter(|s| s.values.len() > 1);
            let is_unused = |c: &&Column| c.used.get().is_none() && c.meaning.role != Role::Time;
            let columns = varying.map(|s| &*s.column).filter(is_unused);
            let file = (has_several_files && !process.contains(FILE)).then_some(FILE);
            for part in columns.map(|column| &*column.path).chain(file) {
                let shown = printable(part);
                let why = format!(
                    "a client acquires a lock twice, and `{shown}` could tell clients apart"
                );
                let used = self.pairs.iter().filter(|(ours, _)| ours == "process");
                let longer: Vec<String> = used.map(|(_, path)| format!("{part}+{path}")).collect();
                let fields: Vec<_> = longer.iter().map(|path| ("process", &**path)).collect();
                self.add(why, &fields, false);
            }
            if self.used("owner").is_some() {
                let why = "an owner acquires a lock twice, and may be two clients";
                self.add(why.into(), &[("owner", NONE)], false);
            }
        }
        if let Some((first, rest)) = process.split_once('+').filter(|_| self.calls.orphans > 0) {
            let why =
                "a release has no grant, and several fields were combined to identify a client";
            for part in [first].into_iter().chain((first == FILE).then_some(rest)) {
                self.add(why.into(), &[("process", part)], true);
            }
        }
    }
}
