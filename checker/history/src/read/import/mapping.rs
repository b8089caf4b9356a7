//! The second stage of importing application logs: decides which field of a record holds the time,
//! the lock's name, the owner and so on. These meanings are called roles. A role comes from the
//! `--fields` option, or else is guessed from the field's name.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use hashbrown::HashMap;

use super::names::{Meaning, Rank, Role, meaning, normalised};
use super::phrase::event_type;
use super::settings::Settings;
use super::time::{SECOND, Time, Unit, instant};
use super::unwrap::{Row, group_names, is_empty};
use crate::raw::{Members, text_of};
use crate::{Value, printable};

/// In `--fields`, this name means that no field has the role.
pub(super) const NONE: &str = "-";
/// In `--fields`, this name stands for the log that a row is in.
pub(super) const FILE: &str = "@file";
/// The maximum number of field paths without a role that are tracked.
const MOST_PATHS: usize = 1024;
/// The path prefixes that unwrapping adds.
const ADDED: [&str; 3] = ["prefix.", "envelope.", "msg."];

/// A path that occurs in the logs, or that an option names.
pub(super) struct Column {
    pub path: String,
    /// The last part of the path, in lower case and without separators.
    pub leaf: String,
    pub meaning: Meaning,
    pub rows: Cell<u64>,
    /// The role in which it was read.
    pub used: Cell<Option<Role>>,
    /// The role for which this field was also a candidate, with a different value than the chosen
    /// field.
    pub rival: Cell<Option<Role>>,
    /// The field with the date, if this one only has the time of day.
    date: RefCell<Option<Rc<Column>>>,
}

impl Column {
    fn new(path: &str, meaning: Meaning) -> Rc<Column> {
        Rc::new(Column {
            path: path.to_owned(),
            leaf: normalised(path.rsplit('.').next().unwrap_or(path)),
            meaning,
            rows: Cell::default(),
            used: Cell::default(),
            rival: Cell::default(),
            date: RefCell::default(),
        })
    }
}

/// A field of one row.
pub(super) struct Field<'r> {
    pub role: Role,
    pub column: Rc<Column>,
    pub value: Cow<'r, Value>,
}

impl Field<'_> {
    pub(super) fn path(&self) -> &str {
        &self.column.path
    }

    pub(super) fn shown(&self) -> Cow<'_, str> {
        printable(self.path())
    }

    pub(super) fn leaf(&self) -> &str {
        &self.column.leaf
    }

    pub(super) fn rank(&self) -> Rank {
        self.column.meaning.rank
    }

    pub(super) fn unit(&self) -> Option<Unit> {
        self.column.meaning.unit
    }

    pub(super) fn text(&self) -> Arc<str> {
        Value::clone(&self.value).into_name()
    }

    pub(super) fn is_own(&self) -> bool {
        self.role.is_own(self.path())
    }

    pub(super) fn mark_used(&self) {
        self.column.used.set(Some(self.role));
    }

    /// Marks this date as a part of a time.
    pub(super) fn use_with(&self, time: &Field<'_>) {
        self.column.used.set(Some(Role::Noise));
        time.column.date.replace(Some(self.column.clone()));
    }

    fn agrees_with(&self, other: &Field<'_>) -> bool {
        let instant = |field: &Field<'_>| instant(&field.value, field.unit());
        // A collector stamps a line a little after the application.
        let lag = if other.rank() == Rank::Envelope {
            600 * SECOND
        } else {
            0
        };
        let is_near = |(a, b): (i64, i64)| a.abs_diff(b) <= lag as u64;
        self.unit() == other.unit() && self.text() == other.text()
            || self.role == Role::Time && instant(self).zip(instant(other)).is_some_and(is_near)
    }
}

/// The roles of the paths in all rows.
#[derive(Default)]
pub(super) struct Mapping {
    /// The fields that options name, each with its option as it was typed.
    choices: Vec<(Rc<Column>, String)>,
    locks: bool,
    tokens: bool,
    by_path: HashMap<String, Rc<Column>>,
    pub columns: Vec<Rc<Column>>,
    /// The combinations of fields that identified a process.
    pub identities: Vec<Vec<Rc<Column>>>,
    /// The log that is being read.
    pub file: Arc<str>,
}

impl Mapping {
    pub(super) fn new(settings: &Settings) -> Mapping {
        let mut mapping = Mapping::default();
        (mapping.locks, mapping.tokens) = (settings.locks, settings.tokens);
        if let Some(owner) = &settings.owner {
            let path = if owner == "process" { NONE } else { owner };
            mapping.choose("owner", path, format!("--owner {owner}"));
        }
        if let Some(fence) = &settings.fence {
            mapping.choose("fence", fence, format!("--fence {fence}"));
        }
        let shape = &settings.reading.shape.0;
        for (ours, path) in shape {
            mapping.choose(ours, path, format!("--fields {ours}={path}"));
        }
        for name in group_names(&settings.patterns) {
            if shape.iter().all(|(ours, _)| *ours != name) {
                mapping.choose(&name, &name, "--pattern".into());
            }
        }
        mapping
    }

    /// Gives a field the role that `--fields` calls `name`.
    fn choose(&mut self, name: &str, path: &str, option: String) {
        let mut meaning = meaning(path);
        let is_variant = matches!(meaning.role, Role::Message | Role::Expiry);
        if let Some(role) = Role::of_option(name) {
            if !is_variant || meaning.role.option() != name {
                meaning.role = role;
            }
            meaning.rank = Rank::Chosen;
            self.choices.push((Column::new(path, meaning), option));
        }
    }

    /// Assigns roles to the fields of a row. Only those from position `counted` on are included in
    /// the statistics.
    pub(super) fn fields<'r>(&mut self, row: &'r Row, counted: usize) -> Fields<'r> {
        let mut all = Vec::with_capacity(row.fields.len() + 2);
        for (n, (name, value)) in row.fields.iter().enumerate() {
            self.collect(name, value, (row.untyped, n >= counted), &mut all);
        }
        for (choice, option) in &self.choices {
            if row.renamed && option.starts_with("--fields") {
                choice.rows.set(1);
                continue;
            }
            all.retain(|field| !replaces(choice, field));
            let value = self.chosen_value(choice, &row.fields);
            choice.rows.update(|n| n + u64::from(value.is_some()));
            all.extend(value.filter(|v| !is_empty(v)).map(|value| Field {
                role: choice.meaning.role,
                column: choice.clone(),
                value,
            }));
        }
        let own = |role| all.iter().any(|f: &Field<'_>| f.role == role && f.is_own());
        let own_format = own(Role::Process) && own(Role::Type) && own(Role::F);
        if own_format {
            all.retain(|field| field.rank() < Rank::Nested || !field.path().contains('.'));
        }
        Fields {
            all,
            own_format,
            repeated: Cell::default(),
        }
    }

    /// Adds a field, or the fields inside it under their dotted paths.
    fn collect<'r>(
        &mut self,
        path: &str,
        value: &'r Value,
        how: (bool, bool),
        all: &mut Vec<Field<'r>>,
    ) {
        let (untyped, counts) = how;
        let column = self.by_path.get(path).cloned().unwrap_or_else(|| {
            let column = Column::new(path, meaning(path));
            let has_role = column.meaning.role < Role::Noise;
            if self.columns.len() < MOST_PATHS || has_role && self.columns.len() < 2 * MOST_PATHS {
                self.by_path.insert(path.to_owned(), column.clone());
                self.columns.push(column.clone());
            }
            column
        });
        let mut role = column.meaning.role;
        if let Value::Map(inner) = value {
            let is_whole =
                role == Role::Error || path == "key" || Time::number(value, None).is_some();
            let is_data = role == Role::Value && !self.locks && !self.tokens;
            for (name, value) in inner.iter().filter(|_| !is_whole && !is_data) {
                self.collect(&format!("{path}.{name}"), value, how, all);
            }
            if !is_whole && role != Role::Value {
                return;
            }
        }
        column.rows.set(column.rows.get() + u64::from(counts));
        // In `op=acquire event=start`, the event is not the operation.
        if role == Role::F && column.leaf != "f" && value.as_str().and_then(event_type).is_some() {
            role = Role::Outcome;
        }
        let is_nested = path.contains('.');
        let is_kept = match value {
            // A release that answers `"held": null` has an unknown outcome, as has a null type.
            Value::Null => role == Role::Held && is_nested || path == "type",
            _ if !self.locks && path.starts_with("value.") => role == Role::Fence,
            // An epoch is more often a leader's term than a time.
            _ if column.leaf == "epoch" => instant(value, None).is_some(),
            _ => !is_empty(value) || !untyped && matches!(&*column.leaf, "value" | "key"),
        };
        if is_kept {
            let value = Cow::Borrowed(value);
            all.push(Field {
                role,
                column,
                value,
            });
        }
    }

    /// The value of a field, or of several that are joined by `+`.
    fn chosen_value<'r>(&self, choice: &Column, fields: &'r Members) -> Option<Cow<'r, Value>> {
        let (role, path) = (choice.meaning.role, choice.path.as_str());
        if let Some(value) = lookup(fields, path) {
            if role == Role::Fence && path == "value" && matches!(value, Value::Map(_)) {
                return value.get("value").map(Cow::Borrowed);
            }
            return Some(Cow::Borrowed(value));
        }
        let part = |path| match path {
            FILE => Some(self.file.clone()),
            _ => lookup(fields, path).map(|value| text_of(value.clone())),
        };
        let mut parts: Vec<Arc<str>> = path.split('+').map(part).collect::<Option<_>>()?;
        parts.dedup_by(|a, b| role == Role::Process && a == b);
        let separator = if role == Role::Process { "/" } else { " " };
        Some(Cow::Owned(Value::Str(parts.join(separator).into())))
    }

    /// An error for an option that names a field which no row had.
    pub(super) fn unmatched(&self) -> Option<String> {
        let (column, option) = self.choices.iter().find(|(column, _)| {
            column.rows.get() == 0 && column.path != NONE && column.meaning.role != Role::Error
        })?;
        let path = &column.path;
        Some(format!("no event has `{path}`, which {option} names"))
    }

    /// The field that an option names for a role. It may be [`NONE`].
    pub(super) fn chosen(&self, role: Role) -> Option<&str> {
        let mut columns = self.choices.iter().map(|(column, _)| column);
        let chosen = columns.find(|c| c.meaning.role.option() == role.option())?;
        Some(&chosen.path)
    }

    pub(super) fn is_used(&self, path: &str) -> bool {
        let column = self.by_path.get(path);
        column.is_some_and(|column| column.used.get().is_some())
    }

    /// Records that processes were identified by something other than a field, such as the file.
    pub(super) fn identify_by(&mut self, path: &str) {
        let mut known = self.identities.iter().flatten();
        if known.all(|column| column.path != path) {
            self.identities.push(vec![Column::new(path, meaning(path))]);
        }
    }

    /// The mapping that was used, as pairs for `--fields`.
    pub(super) fn pairs(&self) -> Vec<(String, String)> {
        let mut pairs = Vec::new();
        for identity in &self.identities {
            let paths: Vec<&str> = identity.iter().map(|column| column.path.as_str()).collect();
            pairs.push((Role::Host, usize::MAX - paths.len(), paths.join("+")));
        }
        let chosen = self.choices.iter().map(|(column, _)| column);
        for column in chosen.chain(&self.columns) {
            let date = column.date.borrow();
            let date = date.as_ref().map(|date| format!("{}+", date.path));
            let path = date.unwrap_or_default() + &column.path;
            let role = column.used.get().unwrap_or(Role::Noise);
            if !matches!(role.option(), "" | "process") {
                pairs.push((role, column.meaning.rank as usize, path));
            }
        }
        pairs.sort_by_key(|(role, order, _)| (*role, *order));
        let pair = |(role, _, path): (Role, _, _)| (role.option().to_owned(), path);
        pairs.into_iter().map(pair).collect()
    }

    /// The fields of the logs that were never used, with their counts.
    pub(super) fn unread(&self) -> Vec<(String, u64)> {
        let is_unread = |column: &&Rc<Column>| {
            let path = column.path.as_str();
            let mut chosen = self.choices.iter().flat_map(|(c, _)| c.path.split('+'));
            let is_named = |name: &str| {
                let is_inside = path.strip_prefix(name).is_some_and(|r| r.starts_with('.'));
                let spellings = [path, path.trim_start_matches("value.")];
                is_inside || spellings.iter().any(|p| p.eq_ignore_ascii_case(name))
            };
            column.used.get().is_none()
                && column.rows.get() > 0
                && path != "value"
                && !ADDED.iter().any(|start| path.starts_with(start))
                && !chosen.any(is_named)
        };
        let unread = self.columns.iter().filter(is_unread);
        let mut unread: Vec<_> = unread.map(|c| (c.path.clone(), c.rows.get())).collect();
        unread.sort_unstable();
        unread
    }
}

/// The first field that a mapping has for a name of `--fields`.
pub(super) fn path_of<'p>(pairs: &'p [(String, String)], name: &str) -> Option<&'p str> {
    let pair = pairs.iter().find(|(ours, _)| ours == name);
    pair.map(|(_, path)| path.as_str())
}

/// Whether a field that was recognised by its name must give way to a chosen one.
fn replaces(choice: &Column, field: &Field<'_>) -> bool {
    use Role::{Client, Host, Message, Owner, Process, Thread};
    let role = choice.meaning.role;
    let same_field = choice.path.split('+').any(|path| path == field.path());
    // A field may name both the owner and the process, and `value` may be a key and a result.
    let is_shared = matches!(field.role, Role::Value | Host | Thread | Client | Process)
        || role == Process && field.role == Owner;
    // A message may still tell the result of the chosen operation.
    let same_role = field.role.option() == role.option() && field.role != Message;
    field.rank() != Rank::Chosen && (same_role || same_field && !is_shared)
}

/// A field by its dotted path, in another letter case, inside the value, or in a line's prefix.
fn lookup<'r>(fields: &'r Members, path: &str) -> Option<&'r Value> {
    let nested = |(name, value): &'r (Arc<str>, Value)| match value {
        Value::Map(inner) => lookup(inner, path.strip_prefix(&**name)?.strip_prefix('.')?),
        _ => None,
    };
    let find = |same: &dyn Fn(&str) -> bool| fields.iter().find(|(n, _)| same(n)).map(|(_, v)| v);
    find(&|name| name == path)
        .or_else(|| fields.iter().find_map(nested))
        .or_else(|| find(&|name| name.eq_ignore_ascii_case(path)))
        .or_else(|| find(&|name| name == "value")?.get(path))
        .or_else(|| find(&|name| name.strip_prefix("prefix.") == Some(path)))
        .or_else(|| find(&|name| name.strip_prefix("envelope.") == Some(path)))
}

/// The fields of one row.
pub(super) struct Fields<'r> {
    pub all: Vec<Field<'r>>,
    /// The row has `process`, `type` and `f`, so Fencepost's own names take precedence.
    pub own_format: bool,
    /// A field that was read, and that the row has twice with different values.
    pub repeated: Cell<Option<Rc<Column>>>,
}

impl<'r> Fields<'r> {
    /// Every field that may have this role. Listing a field here does not mark it as used.
    pub(super) fn candidates(&self, role: Role) -> impl Iterator<Item = &Field<'r>> + Clone {
        self.all.iter().filter(move |field| field.role == role)
    }

    /// The candidates for one role, and then those for another.
    pub(super) fn either(&self, first: Role, second: Role) -> impl Iterator<Item = &Field<'r>> {
        self.candidates(first).chain(self.candidates(second))
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.candidates(role).next().is_some()
    }

    /// Returns the best field for a role. Other good candidates that disagree with it are marked as
    /// rivals.
    pub(super) fn get(&self, role: Role) -> Option<&Field<'r>> {
        self.get_if(role, |_| true)
    }

    /// As [`Fields::get`], among the candidates that pass a test.
    pub(super) fn get_if(
        &self,
        role: Role,
        test: impl Fn(&Field<'r>) -> bool,
    ) -> Option<&Field<'r>> {
        let is_own = |field: &Field<'r>| self.own_format && field.is_own();
        let candidates = || self.candidates(role).filter(|field| test(field));
        let best = candidates().min_by_key(|field| (field.rank(), !is_own(field)))?;
        best.mark_used();
        let is_settled = is_own(best) || best.rank() == Rank::Chosen;
        for other in candidates().filter(|other| !std::ptr::eq(*other, best)) {
            let is_good = other.rank() <= best.rank().max(Rank::Envelope);
            if is_settled || !is_good || best.agrees_with(other) {
                continue;
            }
            match Rc::ptr_eq(&best.column, &other.column) {
                true => self.repeated.set(Some(other.column.clone())),
                false => other.column.rival.set(Some(role)),
            }
        }
        Some(best)
    }
}
