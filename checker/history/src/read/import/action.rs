//! Which operation a row is about, and whether it starts or completes that operation.

use std::sync::Arc;

use hashbrown::HashMap;

use super::fields::{Field, Fields};
use super::names::{Role, has_word};
use super::phrase::{self, Phrase, event_type};
use super::settings::Settings;
use crate::raw::{bare, type_of};
use crate::{EventType, Value, printable};

pub(super) struct Action {
    pub f: Arc<str>,
    /// `None` if the row only names the operation.
    pub kind: Option<EventType>,
    /// A field gave the type, rather than the tense of a message.
    pub typed: bool,
}

pub(super) fn is_lock_operation(f: &str) -> bool {
    matches!(
        f,
        "acquire" | "release" | "renew" | "held" | "refresh" | "extend" | "keepalive"
    )
}

/// True or false, however a log writes it.
pub(super) fn truth(value: &Value) -> Option<bool> {
    let is = |words: [&str; 4]| {
        let text = value.as_str().unwrap_or_default();
        words.iter().any(|word| word.eq_ignore_ascii_case(text))
    };
    match value.as_whole() {
        Some(n @ (0 | 1)) => Some(n == 1),
        _ if is(["true", "t", "yes", "1"]) => Some(true),
        _ if is(["false", "f", "no", "0"]) => Some(false),
        _ => value.as_bool(),
    }
}

/// The field that reports an error. In a log, `error=false` and `error=none` report that there was
/// none.
pub(super) fn error_field<'f, 'r>(fields: &'f Fields<'r>) -> Option<&'f Field<'r>> {
    let is_error = |field: &&Field<'r>| {
        let is_blank = matches!(&*field.value, Value::Map(inner) if inner.is_empty())
            || field.value.items().is_some_and(|items| items.is_empty())
            || truth(&field.value) == Some(false)
            || has_word("none ok success", &field.text().to_lowercase());
        fields.own_format || !is_blank
    };
    let errors = fields.candidates(Role::Error).filter(is_error);
    errors.min_by_key(|field| !field.is_own())
}

/// Whether a field such as `success` or `error` tells how an operation ended.
fn has_result(fields: &Fields<'_>) -> bool {
    let mut flags = fields
        .candidates(Role::Held)
        .chain(fields.candidates(Role::Outcome));
    flags.any(|field| truth(&field.value).is_some()) || error_field(fields).is_some()
}

/// Reads actions. It remembers the messages that it has parsed.
pub(super) struct Actions<'s> {
    settings: &'s Settings,
    phrases: HashMap<Arc<str>, Phrase>,
    /// The error for the last unrelated row, if it is unrelated only in a log whose events have
    /// keys.
    pub doubt: Option<String>,
}

impl<'s> Actions<'s> {
    pub(super) fn new(settings: &'s Settings) -> Self {
        let phrases = HashMap::new();
        Actions {
            settings,
            phrases,
            doubt: None,
        }
    }

    /// The type that `--fields` gives to a word, as in `ok=success`.
    pub(super) fn chosen_type(&self, word: &str) -> Option<EventType> {
        let pairs = self.settings.reading.shape.0.iter();
        let mut same = pairs.filter(|(_, theirs)| theirs == bare(word));
        same.find_map(|(ours, _)| type_of(ours))
    }

    fn phrase(&mut self, text: &Arc<str>) -> Phrase {
        if let Some(known) = self.phrases.get(text) {
            return *known;
        }
        if self.phrases.len() > 4096 {
            self.phrases.clear();
        }
        let parsed = phrase::parse(text);
        self.phrases.insert(text.clone(), parsed);
        parsed
    }

    /// The action of a row, or `None` if the row is about something else.
    pub(super) fn read(&mut self, fields: &Fields<'_>) -> Result<Option<Action>, String> {
        let named = match fields.get(Role::F)? {
            Some(field) => Some(field),
            None => fields.get_if(Role::Message, |_| self.settings.locks)?,
        };
        let is_about_lock = fields.has(Role::Key) || fields.has(Role::Owner);
        let text = named.map(|field| self.mapped(field, fields));
        let parsed = text.as_ref().map(|text| self.phrase(text));
        let is_message = named.is_some_and(|field| field.role == Role::Message)
            || text.as_ref().is_some_and(|text| text.contains(' '));
        if self.settings.locks
            && !is_about_lock
            && self.is_unrelated(fields, text.as_ref(), is_message)
        {
            return Ok(None);
        }
        let (kind, verb) = self.progress(fields)?;
        let typed = kind.is_some() || verb.is_some();
        if let Some((f, tense)) = verb {
            let (f, kind) = (f.into(), kind.or(tense));
            return Ok(Some(Action { f, kind, typed }));
        }
        let (Some(text), Some(parsed)) = (text, parsed) else {
            if typed || is_about_lock {
                return Err("no field names the operation: name one with --fields f=NAME".into());
            }
            return Ok(None);
        };
        let ignored = self.settings.ignore.iter().any(|name| **name == *text);
        match parsed {
            Phrase::Operation(f, tense) if self.settings.locks && !ignored => {
                let tense = tense.or_else(|| self.tense_of_message(fields, f));
                if is_message && tense.or(kind).is_none() && !has_result(fields) {
                    return Err(unknown_message(&text, fields));
                }
                // In a message, "failed" does not promise that a release had no effect.
                let doubtful = f != "acquire" && tense == Some(EventType::Fail);
                let tense = if doubtful {
                    Some(EventType::Info)
                } else {
                    tense
                };
                let negative =
                    tense.filter(|t| kind == Some(EventType::Ok) && *t != EventType::Invoke);
                let (f, kind) = (f.into(), negative.or(kind).or(tense));
                Ok(Some(Action { f, kind, typed }))
            }
            // The checker refuses or counts operations that its model does not know.
            _ if typed || !self.settings.locks => Ok(Some(Action {
                f: text,
                kind,
                typed,
            })),
            Phrase::Unrelated if ignored && is_message => Ok(None),
            _ if ignored || &*text == "held" => {
                let kind = Some(EventType::Ok);
                Ok(Some(Action {
                    f: text,
                    kind,
                    typed,
                }))
            }
            _ => Err(unknown_message(&text, fields)),
        }
    }

    /// Whether a row that names no lock and no owner is about something else than a lock.
    fn is_unrelated(
        &mut self,
        fields: &Fields<'_>,
        text: Option<&Arc<str>>,
        is_message: bool,
    ) -> bool {
        let mut words = fields
            .candidates(Role::Type)
            .chain(fields.candidates(Role::Outcome));
        let is_operation = words.any(|field| {
            let word = field.text();
            field.role == Role::Type && self.chosen_type(&word).or(event_type(&word)).is_some()
                || matches!(self.phrase(&word), Phrase::Operation(..))
        });
        let Some(text) = text.filter(|_| !is_operation) else {
            return !is_operation;
        };
        let lower = text.to_lowercase();
        match self.phrase(text) {
            Phrase::Unrelated if is_message => true,
            Phrase::Operation(..) => false,
            _ if lower.contains("lock") || lower.contains("lease") || lower == "held" => false,
            _ if self.settings.ignore.iter().any(|name| **name == **text) => false,
            _ => {
                self.doubt = Some(unknown_message(text, fields));
                true
            }
        }
    }

    /// The name of the operation, after `--map`.
    fn mapped(&self, field: &Field<'_>, fields: &Fields<'_>) -> Arc<str> {
        let mut text = field.text();
        let Settings { map, ignore, .. } = self.settings;
        let mut given = map.iter().map(|(from, _)| from).chain(ignore);
        if self.settings.locks && text.contains(' ') && !given.any(|name| **name == *text) {
            text = without_names(&text, fields);
        }
        match map.iter().find(|(from, _)| from == bare(&text)) {
            Some((_, to)) if self.settings.locks && has_word("busy failed refused", to) => {
                "acquire failed".into()
            }
            // A message that stands for an operation reports its completion.
            Some((_, to))
                if self.settings.locks && (field.role == Role::Message || text.contains(' ')) =>
            {
                format!("{to} ok").into()
            }
            Some((_, to)) => to.as_str().into(),
            None if text.starts_with(':') => bare(&text).into(),
            None => text,
        }
    }

    /// What the message says about an operation that another field names.
    fn tense_of_message(&mut self, fields: &Fields<'_>, f: &str) -> Option<EventType> {
        let message = fields.candidates(Role::Message).next()?;
        match self.phrase(&message.text()) {
            Phrase::Operation(same, tense) if same == f => tense,
            _ => None,
        }
    }

    /// The type from the fields `type` and `status`, and the operation if they name one too, as in
    /// `status=released`.
    fn progress(
        &mut self,
        fields: &Fields<'_>,
    ) -> Result<(Option<EventType>, Option<Verb>), String> {
        let (mut kind, mut verb) = (None, None);
        for role in [Role::Type, Role::Outcome] {
            let settled = kind.is_some_and(|kind| kind != EventType::Ok);
            let Some(field) = fields.get_if(role, |_| !settled)? else {
                continue;
            };
            let word = if *field.value == Value::Null {
                "info".into()
            } else {
                field.text()
            };
            let known = self.chosen_type(&word).or_else(|| type_of(&word));
            if let Some(known) = known.or_else(|| event_type(&word)) {
                kind = Some(known);
            } else if let (Phrase::Operation(f, tense), true) =
                (self.phrase(&word), self.settings.locks)
            {
                verb = Some((f, tense));
            } else if role == Role::Type || self.settings.locks && truth(&field.value).is_none() {
                let (name, word) = (field.path(), printable(&word));
                return Err(format!(
                    "`{word}` in the field `{name}` is not a known result: say what it means with \
                     --fields ok={word}, or likewise with invoke, fail (no effect) or info (unknown)"
                ));
            }
        }
        Ok((kind, verb))
    }
}

/// An operation, and its progress if the word for it tells that.
type Verb = (&'static str, Option<EventType>);

/// Removes the lock, owner and host that a message repeats, as in "web-0 acquired lock orders".
fn without_names(message: &str, fields: &Fields<'_>) -> Arc<str> {
    let roles = [Role::Key, Role::Owner, Role::Source, Role::Client];
    let names = roles.into_iter().flat_map(|role| fields.candidates(role));
    let names: Vec<Arc<str>> = names.map(Field::text).collect();
    let is_name = |word: &str| {
        let word = word.trim_matches(['"', '\'', '.', ',', ':', '[', ']']);
        names.iter().any(|name| **name == *word) && !phrase::is_known(word)
    };
    let words: Vec<&str> = message.split(' ').filter(|word| !is_name(word)).collect();
    words.join(" ").into()
}

fn unknown_message(text: &str, fields: &Fields<'_>) -> String {
    let keyless = !fields.has(Role::Key) && !fields.is_disabled(Role::Key);
    let quoted = printable(text).replace('\'', "'\\''");
    // Mapping "acquired lock orders" and "acquired lock users" would merge two locks.
    if keyless && phrase::has_tense(text) {
        let advice = name_in_message(text);
        return format!("{advice}; if this is not a lock event, use --ignore '{quoted}'");
    }
    let text = quoted;
    format!(
        "'{text}' is not a known lock event: leave it out with --ignore '{text}', or say what it \
         means with --map '{text}=acquired', or likewise with acquiring, released or renewed; if \
         the lock was not granted, use --map '{text}=acquire failed'"
    )
}

/// The error for a message that may be the only place where the lock is named.
pub(super) fn name_in_message(text: &str) -> String {
    format!(
        "'{}' may contain the name of a lock, which is only read from a field: add one, such as \
         lock=NAME, or name it with --fields key=NAME; if all events are about one lock, use \
         --fields key=-",
        printable(text)
    )
}
