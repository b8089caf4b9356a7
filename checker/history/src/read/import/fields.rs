//! Finds the field of a row that has each role, and remembers which fields were used.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;

use hashbrown::HashMap;

use super::names::{Meaning, Role, meaning};
use super::phrase::event_type;
use super::row::{Row, is_empty};
use super::settings::Settings;
use super::time::{Time, Unit};
use crate::raw::{Members, text_of};
use crate::{Value, printable};

/// In `--fields`, this name means that no field has the role.
const NONE: &str = "-";
/// The most field names whose meaning and count are kept.
const MOST_NAMES: usize = 1024;

/// A field that has a role.
pub(super) struct Field<'r> {
    pub role: Role,
    /// The field that contains it, if it is nested.
    pub parent: Option<&'r str>,
    pub name: &'r str,
    pub value: Cow<'r, Value>,
    pub unit: Option<Unit>,
    /// An option named this field.
    pub chosen: bool,
}

impl Field<'_> {
    /// The name that `--fields` accepts for it.
    pub(super) fn path(&self) -> String {
        let path = match self.parent {
            Some(parent) => format!("{parent}.{}", self.name),
            None => self.name.to_owned(),
        };
        printable(&path).into_owned()
    }

    pub(super) fn text(&self) -> Arc<str> {
        Value::clone(&self.value).into_name()
    }

    /// Whether Fencepost's own format has this field, under this name and in this place.
    pub(super) fn is_own(&self) -> bool {
        use Role::{Fence, Held, Mode, Owner, Ttl, Weight};
        let in_value = matches!(self.role, Owner | Fence | Ttl | Held | Mode | Weight);
        self.name == self.role.own_name() && self.parent == in_value.then_some("value")
    }

    fn agrees_with(&self, other: &Field<'_>) -> bool {
        let instant = |field: &Field<'_>| Time::parse(&field.value, field.unit)?.since_epoch();
        self.unit == other.unit && self.text() == other.text()
            || self.role == Role::Time && instant(self).is_some_and(|t| Some(t) == instant(other))
    }
}

/// A field that an option names.
struct Choice {
    role: Role,
    path: String,
    unit: Option<Unit>,
    /// The option as it was typed.
    option: String,
    /// `--fields` gave it.
    in_shape: bool,
}

/// A field that was used.
struct Use {
    role: Role,
    parent: Option<String>,
    name: String,
}

/// The roles of field names, for all rows.
pub(super) struct Mapping {
    choices: Vec<Choice>,
    locks: bool,
    in_values: bool,
    /// The meaning of each name, and the number of rows that had it.
    names: RefCell<HashMap<Arc<str>, (Meaning, u64)>>,
    used: RefCell<Vec<Use>>,
    /// The choices that some row had, as bits.
    found: std::cell::Cell<u64>,
}

impl Mapping {
    pub(super) fn new(settings: &Settings) -> Mapping {
        let choice = |role, path: &str, option, in_shape| Choice {
            role,
            path: path.to_owned(),
            unit: meaning(path.rsplit('.').next().unwrap_or(path)).unit,
            option,
            in_shape,
        };
        let mut choices = Vec::new();
        if let Some(owner) = &settings.owner {
            let path = if owner == "process" { NONE } else { owner };
            choices.push(choice(Role::Owner, path, format!("--owner {owner}"), false));
        }
        if let Some(fence) = &settings.fence {
            choices.push(choice(
                Role::Fence,
                fence,
                format!("--fence {fence}"),
                false,
            ));
        }
        for (ours, theirs) in &settings.reading.shape.0 {
            let option = format!("--fields {ours}={theirs}");
            choices.extend(Role::of_option(ours).map(|role| choice(role, theirs, option, true)));
        }
        choices.truncate(64);
        Mapping {
            choices,
            locks: settings.locks,
            in_values: settings.locks || settings.tokens,
            names: RefCell::default(),
            used: RefCell::default(),
            found: Default::default(),
        }
    }

    pub(super) fn fields<'r>(&'r self, row: &'r Row) -> Fields<'r> {
        let mut all = Vec::with_capacity(row.fields.len() + 2);
        self.collect(&row.fields, None, row.untyped, &mut all);
        let choices = self.choices.iter().enumerate();
        for (n, choice) in choices.filter(|(_, c)| !(row.renamed && c.in_shape)) {
            all.retain(|field| !choice.replaces(field));
            let value = choice.value(&row.fields);
            if value.is_some() {
                self.found.set(self.found.get() | (1 << n));
            }
            all.extend(value.filter(|v| !is_empty(v)).map(|value| Field {
                role: choice.role,
                parent: None,
                name: &choice.path,
                value,
                unit: choice.unit,
                chosen: true,
            }));
        }
        if row.renamed {
            let in_shape = self.choices.iter().enumerate().filter(|(_, c)| c.in_shape);
            in_shape.for_each(|(n, _)| self.found.set(self.found.get() | (1 << n)));
        }
        let own = |role| all.iter().any(|f: &Field<'_>| f.role == role && f.is_own());
        let own_format = own(Role::Process) && own(Role::Type) && own(Role::F);
        Fields {
            mapping: self,
            all,
            own_format,
        }
    }

    fn meaning(&self, name: &Arc<str>) -> Meaning {
        let mut names = self.names.borrow_mut();
        if let Some((meaning, count)) = names.get_mut(name) {
            *count += 1;
            return *meaning;
        }
        let new = meaning(name);
        if names.len() < MOST_NAMES {
            names.insert(name.clone(), (new, 1));
        }
        new
    }

    fn collect<'r>(
        &self,
        fields: &'r Members,
        parent: Option<(&'r str, Meaning)>,
        untyped: bool,
        all: &mut Vec<Field<'r>>,
    ) {
        for (name, value) in fields {
            let meaning = self.meaning(name);
            let mut role = match parent.map(|(_, outer)| outer.role) {
                None | Some(None) => meaning.role,
                Some(Some(Role::Value)) if self.locks => meaning.role.filter(|r| r.in_values()),
                Some(Some(Role::Value)) => meaning.role.filter(|role| *role == Role::Fence),
                // `host.name` is the host, and `lock.token` is the token.
                Some(outer) if matches!(&**name, "name" | "id") => outer,
                Some(_) => meaning.role,
            };
            if let (Value::Map(inner), None) = (value, parent) {
                let nests = match role {
                    Some(Role::Value) => self.in_values,
                    Some(Role::Error) => false,
                    Some(Role::Key) if &**name == "key" => false,
                    other => other.is_some() || meaning.is_container,
                };
                if nests {
                    self.collect(inner, Some((&**name, meaning)), untyped, all);
                    role = role.filter(|role| *role == Role::Value);
                }
            }
            // In `op=acquire event=start`, the event is not the operation.
            if role == Some(Role::F)
                && &**name != "f"
                && value.as_str().and_then(event_type).is_some()
            {
                role = Some(Role::Outcome);
            }
            let literal = !untyped && matches!(&**name, "value" | "key");
            let empty = if literal {
                *value == Value::Null
            } else {
                is_empty(value)
            };
            // A release that answers `"held": null` has an unknown outcome, as has a null type.
            let null = *value == Value::Null;
            let kept = !empty
                || null
                    && matches!(
                        (role, &**name, parent),
                        (Some(Role::Held), _, Some(_)) | (_, "type", None)
                    );
            all.extend(role.filter(|_| kept).map(|role| Field {
                role,
                parent: parent.map(|(name, _)| name),
                name,
                value: Cow::Borrowed(value),
                unit: meaning.unit,
                chosen: false,
            }));
        }
    }

    /// An error for an option that names a field which no row had.
    pub(super) fn unmatched(&self) -> Option<String> {
        let mut choices = self.choices.iter().enumerate();
        let (_, choice) = choices.find(|(n, choice)| {
            self.found.get() & (1 << n) == 0 && choice.path != NONE && choice.role != Role::Error
        })?;
        let Choice { path, option, .. } = choice;
        Some(format!("no event has `{path}`, which {option} names"))
    }

    /// Whether an option says that no field has this role.
    pub(super) fn is_disabled(&self, role: Role) -> bool {
        self.choices
            .iter()
            .any(|c| c.role == role && c.path == NONE)
    }

    /// The fields that were used, such as `time=ts, key=lock`.
    pub(super) fn summary(&self) -> String {
        let mut used = self.used.borrow_mut();
        used.sort_by_key(|field| field.role);
        let pair = |field: &Use| match &field.parent {
            Some(parent) => format!("{}={parent}.{}", field.role.option(), field.name),
            None => format!("{}={}", field.role.option(), field.name),
        };
        used.iter().map(pair).collect::<Vec<_>>().join(", ")
    }

    /// The first field that was used for a role.
    pub(super) fn used_for(&self, role: Role) -> Option<String> {
        let used = self.used.borrow();
        let field = used.iter().find(|field| field.role == role)?;
        Some(printable(&field.name).into_owned())
    }

    /// The fields that were never used, with their counts.
    pub(super) fn unread(&self) -> Vec<(String, u64)> {
        let used = self.used.borrow();
        let is_used = |name: &str| {
            used.iter().any(|field| {
                field.parent.as_deref() == Some(name)
                    || field.name.split(['.', '+']).any(|part| part == name)
                    || field.name.eq_ignore_ascii_case(name)
            })
        };
        let names = self.names.borrow();
        let unread = names
            .iter()
            .filter(|(name, _)| !is_used(name) && &***name != "value");
        let mut unread: Vec<_> = unread
            .map(|(name, (_, n))| (name.to_string(), *n))
            .collect();
        unread.sort_unstable();
        unread
    }
}

impl Choice {
    /// Whether a field that was recognised by its name must give way to this choice.
    fn replaces(&self, field: &Field<'_>) -> bool {
        let same_field = field.parent.is_none() && field.name == self.path;
        // A field may name both the owner and the process, and `value` may be a key and a result.
        let shared = matches!(
            field.role,
            Role::Value | Role::Source | Role::Client | Role::Process
        ) || self.role == Role::Process && field.role == Role::Owner;
        // A message may still tell the result of the chosen operation.
        let same_role = field.role.option() == self.role.option() && field.role != Role::Message;
        !field.chosen && (same_role || same_field && !shared)
    }

    /// The value of the field, or of several that are joined by `+`.
    fn value<'r>(&self, fields: &'r Members) -> Option<Cow<'r, Value>> {
        if self.role == Role::Fence && self.path == "value" {
            let value = lookup(fields, "value")?;
            return match value {
                Value::Map(_) => value.get("value").map(Cow::Borrowed),
                whole => Some(Cow::Borrowed(whole)),
            };
        }
        if let Some(value) = lookup(fields, &self.path) {
            return Some(Cow::Borrowed(value));
        }
        let part = |path| lookup(fields, path).map(|value| text_of(value.clone()));
        let parts: Vec<Arc<str>> = self.path.split('+').map(part).collect::<Option<_>>()?;
        Some(Cow::Owned(Value::Str(parts.join(" ").into())))
    }
}

/// A field by its name, by its dotted path, in another letter case, or inside the value.
fn lookup<'r>(fields: &'r Members, path: &str) -> Option<&'r Value> {
    let find = |same: &dyn Fn(&str) -> bool| fields.iter().find(|(n, _)| same(n)).map(|(_, v)| v);
    let nested = || {
        let (first, rest) = path.split_once('.')?;
        rest.split('.').try_fold(find(&|n| n == first)?, Value::get)
    };
    find(&|name| name == path)
        .or_else(nested)
        .or_else(|| find(&|name| name.eq_ignore_ascii_case(path)))
        .or_else(|| find(&|name| name == "value")?.get(path))
}

/// The fields of one row that have a role.
pub(super) struct Fields<'r> {
    mapping: &'r Mapping,
    all: Vec<Field<'r>>,
    /// The row has `process`, `type` and `f`, so Fencepost's own names take precedence.
    pub own_format: bool,
}

impl<'r> Fields<'r> {
    /// Every field that may have a role. They do not count as used.
    pub(super) fn candidates(&self, role: Role) -> impl Iterator<Item = &Field<'r>> {
        self.all.iter().filter(move |field| field.role == role)
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.candidates(role).next().is_some()
    }

    /// Whether an option says that no field has this role.
    pub(super) fn is_disabled(&self, role: Role) -> bool {
        self.mapping.is_disabled(role)
    }

    /// The field that has a role. It is an error if two candidates disagree.
    pub(super) fn get(&self, role: Role) -> Result<Option<&Field<'r>>, String> {
        self.get_if(role, |_| true)
    }

    /// As [`Fields::get`], among the candidates that pass a test.
    pub(super) fn get_if(
        &self,
        role: Role,
        test: impl Fn(&Field<'r>) -> bool,
    ) -> Result<Option<&Field<'r>>, String> {
        let candidates = || self.candidates(role).filter(|field| test(field));
        let own = candidates().find(|field| self.own_format && field.is_own());
        let Some(first) = own.or_else(|| candidates().next()) else {
            return Ok(None);
        };
        let mut others = candidates().skip(1).filter(|_| own.is_none());
        if let Some(other) = others.find(|other| !first.agrees_with(other)) {
            let (a, b, option) = (first.path(), other.path(), role.option());
            if a == b {
                return Err(format!("the field `{a}` is there twice"));
            }
            return Err(format!(
                "the fields `{a}` and `{b}` differ, and either could be the {option}: choose with \
                 --fields {option}={a} or --fields {option}={b}"
            ));
        }
        self.record(first);
        Ok(Some(first))
    }

    /// Counts a field as used.
    pub(super) fn record(&self, field: &Field<'r>) {
        let mut used = self.mapping.used.borrow_mut();
        let same = |other: &Use| {
            (other.role, other.parent.as_deref(), &*other.name)
                == (field.role, field.parent, field.name)
        };
        if used.len() < 64 && !used.iter().any(same) {
            used.push(Use {
                role: field.role,
                parent: field.parent.map(String::from),
                name: field.name.to_owned(),
            });
        }
    }
}
