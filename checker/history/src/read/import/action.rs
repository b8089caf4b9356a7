//! Decides which operation a record of an application log describes, and whether the record starts
//! or completes it. For example, the message "lock acquired" completes an acquire.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hashbrown::HashMap;

use super::mapping::{Field, Fields, NONE};
use super::names::{Rank, Role, has_word};
use super::phrase::{self, Phrase, event_type, has_digit, unquoted};
use super::settings::{Place, Settings};
use crate::raw::{bare, type_of};
use crate::{EventType, Value, printable};

/// The maximum number of parsed messages that are cached.
const MOST_MESSAGES: usize = 4096;

#[derive(Clone)]
pub(super) struct Action {
    pub f: Arc<str>,
    /// `None` if the row only names the operation.
    pub kind: Option<EventType>,
    /// A field gave the type, rather than the tense of a message.
    pub typed: bool,
}

/// Why a row is not an operation.
pub(super) enum NoAction {
    Unrelated,
    /// The row has an unknown message, which `--ignore` names.
    Ignored,
    /// The row has an unknown message, and names a lock or an owner.
    Unknown(Arc<str>),
    /// The row has an unknown message, and names no lock. This is harmless if the log's events name
    /// their lock in a field.
    Keyless(Arc<str>),
    /// The row has an unknown message without the word "lock". This is harmless unless the original
    /// message, which is the second field, contains the name of a lock.
    Prose(Arc<str>, Arc<str>),
    Invalid(String),
}

pub(super) fn is_lock_operation(f: &str) -> bool {
    matches!(
        f,
        "acquire" | "release" | "renew" | "held" | "refresh" | "extend" | "keepalive"
    )
}

/// Parses the ways in which logs write true and false.
pub(super) fn truth(value: &Value) -> Option<bool> {
    let is = |words: [&str; 6]| {
        let text = value.as_str().unwrap_or_default();
        words.iter().any(|word| word.eq_ignore_ascii_case(text))
    };
    match value.as_whole() {
        Some(n @ (0 | 1)) => Some(n == 1),
        _ if is(["true", "t", "yes", "1", "wahr", "vrai"]) => Some(true),
        _ if is(["false", "f", "no", "0", "falsch", "faux"]) => Some(false),
        _ => value.as_bool(),
    }
}

/// The values of an error field that report success, without their separators.
const NO_ERROR: &str = "none noerror ok success";

/// The field that reports an error. In a log, `error=false` and `error=none` report that there was
/// none.
pub(super) fn error_field<'f, 'r>(fields: &'f Fields<'r>) -> Option<&'f Field<'r>> {
    let is_error = |field: &&Field<'r>| {
        let is_blank = matches!(&*field.value, Value::Map(inner) if inner.is_empty())
            || field.value.items().is_some_and(|items| items.is_empty())
            || truth(&field.value) == Some(false)
            || has_word(
                NO_ERROR,
                &field.text().to_lowercase().replace(['_', '-', ' '], ""),
            );
        fields.own_format || !is_blank
    };
    let errors = fields.candidates(Role::Error).filter(is_error);
    errors.min_by_key(|field| !field.is_own())
}

/// Whether a field such as `success` or `error` tells how an operation ended.
fn has_result(fields: &Fields<'_>) -> bool {
    let mut flags = fields.either(Role::Held, Role::Outcome);
    flags.any(|field| truth(&field.value).is_some()) || error_field(fields).is_some()
}

/// Determines the operation of each row, and caches the messages that it has parsed.
pub(super) struct Actions<'s> {
    settings: &'s Settings,
    phrases: HashMap<Arc<str>, Phrase>,
    values: HashMap<Arc<str>, Vec<(&'static str, String)>>,
    /// The messages of operations that lack the word "lock", each with the object that it names
    /// and its first line.
    pub objects: BTreeMap<Arc<str>, (Arc<str>, Place)>,
    /// The texts that `--map` has matched.
    pub matched: RefCell<BTreeSet<String>>,
    /// Whether an option declares that all events are about one lock.
    has_one_lock: bool,
}

/// A field that may name the operation, its text after `--map`, and what that text says.
type Named<'f, 'r> = (&'f Field<'r>, Arc<str>, Phrase);

impl<'s> Actions<'s> {
    pub(super) fn new(settings: &'s Settings) -> Self {
        let mut pairs = settings.reading.shape.0.iter();
        Actions {
            settings,
            phrases: HashMap::new(),
            values: HashMap::new(),
            objects: BTreeMap::new(),
            matched: RefCell::default(),
            has_one_lock: pairs.any(|(ours, theirs)| ours == "key" && theirs == NONE),
        }
    }

    /// The type that `--fields` gives to a word, as in `ok=success`.
    pub(super) fn chosen_type(&self, word: &str) -> Option<EventType> {
        let pairs = self.settings.reading.shape.0.iter();
        let mut same = pairs.filter(|(_, theirs)| theirs == bare(word));
        same.find_map(|(ours, _)| type_of(ours))
    }

    /// The type that a word such as `invoke` or `success` stands for.
    pub(super) fn event_type(&self, word: &str) -> Option<EventType> {
        let known = self.chosen_type(word).or_else(|| type_of(word));
        known.or_else(|| event_type(word))
    }

    fn phrase(&mut self, text: &Arc<str>) -> Phrase {
        if self.phrases.len() > MOST_MESSAGES {
            self.phrases.clear();
        }
        let known = self.phrases.entry(text.clone());
        *known.or_insert_with(|| phrase::parse(text))
    }

    /// If a row's message describes an operation on `object` without the word "lock", remembers the
    /// message and returns true.
    pub(super) fn note_object(
        &mut self,
        fields: &Fields<'_>,
        object: &Arc<str>,
        place: &Place,
    ) -> bool {
        let texts = fields.either(Role::F, Role::Message);
        let says_lock =
            |text: &Arc<str>| text.to_lowercase().contains("lock") || phrase::has_noun(text);
        let mut texts: Vec<Arc<str>> = texts.map(Field::text).collect();
        if !self.settings.map.is_empty() || texts.iter().any(says_lock) {
            return false;
        }
        if let Some(text) = texts.pop().filter(|_| self.objects.len() < MOST_MESSAGES) {
            self.objects
                .entry(text)
                .or_insert_with(|| (object.clone(), place.clone()));
        }
        true
    }

    /// The values that only the row's message has, such as the name of its lock.
    pub(super) fn values_in_message(&mut self, fields: &Fields<'_>) -> Vec<(Arc<str>, Value)> {
        let texts = fields.either(Role::F, Role::Message);
        let Some(text) = texts.map(Field::text).find(|text| text.contains(' ')) else {
            return Vec::new();
        };
        if self.values.len() > MOST_MESSAGES {
            self.values.clear();
        }
        let known = self.values.entry(text.clone());
        let values = known.or_insert_with(|| phrase::values(&text));
        let is_new = |value: &str| !names(fields).any(|field| *field.text() == *value);
        let new = values.iter().filter(|(_, value)| is_new(value));
        new.map(|(name, value)| ((*name).into(), Value::Str(value.as_str().into())))
            .collect()
    }

    /// Chooses the field that best describes the operation. Fields that contradict it are marked as
    /// rivals, which `doubt` later tries instead.
    fn named<'f, 'r>(&mut self, fields: &'f Fields<'r>) -> Option<Named<'f, 'r>> {
        let is_plain = fields.own_format || !self.settings.locks;
        let only = is_plain.then(|| fields.get(Role::F));
        let mut all: Vec<&Field<'r>> = match only {
            Some(field) => field.into_iter().collect(),
            None => fields.either(Role::F, Role::Message).collect(),
        };
        if all.iter().any(|field| field.rank() == Rank::Chosen) {
            all.retain(|field| field.rank() == Rank::Chosen);
        }
        let read = |field: &'f Field<'r>| {
            let mut text = self.mapped(field, fields);
            let mut parsed = self.phrase(&text);
            if parsed == Phrase::Unclear && !self.settings.ignores(&text) {
                let plain = |clause: &str| self.without_names(&clause.into(), fields);
                text = phrase::main_clause(&field.text(), plain).unwrap_or(text);
                parsed = self.phrase(&text);
            }
            (field, text, parsed)
        };
        let all: Vec<Named<'f, 'r>> = all.into_iter().map(read).collect();
        let best = all.iter().min_by_key(|(field, text, phrase)| {
            let is_operation = matches!(phrase, Phrase::Operation(..));
            let is_vague = !phrase.has_tense() && !self.settings.ignores(text);
            (is_vague, !is_operation, field.rank())
        })?;
        for (field, text, phrase) in &all {
            if let (Phrase::Operation(f, tense), Phrase::Operation(read, as_read)) =
                (phrase, &best.2)
                && (f != read || tense.is_some() && tense != as_read)
                && field.rank() != Rank::Chosen
                && phrase::has_verb(text)
            {
                field.column.rival.set(Some(Role::F));
            }
        }
        Some(best.clone())
    }

    pub(super) fn read(&mut self, fields: &Fields<'_>) -> Result<Action, NoAction> {
        let named = self.named(fields);
        let is_field = |field: &Field<'_>| !field.path().starts_with("msg.");
        let is_about_lock = fields.either(Role::Key, Role::Owner).any(is_field);
        if self.settings.locks && !is_about_lock {
            self.require_operation(fields, named.as_ref())?;
        }
        let has_tense = named.as_ref().is_some_and(|named| named.2.has_tense());
        let (kind, verb) = self.progress(fields, has_tense)?;
        let typed = kind.is_some();
        let action = |f: Arc<str>, kind| Ok(Action { f, kind, typed });
        if let Some((f, tense)) = verb {
            // A value such as `lock_acquired` is a message, whichever field has it.
            return action(f.into(), kind.or(tense));
        }
        let Some((field, text, parsed)) = named else {
            // As in `event=rejected`. Whichever operation failed, it had no effect.
            if kind == Some(EventType::Fail) && self.settings.locks && !fields.has(Role::Type) {
                return action("acquire".into(), kind);
            }
            if typed || is_about_lock {
                let what = "no field names the operation: name one with --fields f=NAME";
                return Err(NoAction::Invalid(what.into()));
            }
            return Err(NoAction::Unrelated);
        };
        field.mark_used();
        let is_message = field.role == Role::Message || text.contains(' ');
        let ignored = self.settings.ignores(&text);
        match parsed {
            Phrase::Operation(f, tense) if self.settings.locks && !ignored => {
                // `--map renew=NAME` also applies to the renewals that messages report.
                let f = match self.settings.mapped("renew").map(phrase::parse) {
                    Some(Phrase::Operation(renamed, _)) if f == "renew" => renamed,
                    _ => f,
                };
                let is_open = tense.or(kind).is_none() && !has_result(fields);
                if is_message && is_open {
                    return Err(NoAction::Unknown(text));
                }
                let mut tense = tense.or_else(|| self.tense_of_message(fields, f, is_open));
                // In a message, "failed" does not promise that a release had no effect.
                if f != "acquire" && tense == Some(EventType::Fail) {
                    tense = Some(EventType::Info);
                }
                let negative =
                    tense.filter(|t| kind == Some(EventType::Ok) && *t != EventType::Invoke);
                action(f.into(), negative.or(kind).or(tense))
            }
            // The checker refuses or counts operations that its model does not know.
            _ if !self.settings.locks || typed && (fields.own_format || !is_message) => {
                action(text, kind)
            }
            _ if ignored && is_message && !parsed.has_tense() => Err(NoAction::Ignored),
            _ if ignored || &*text == "held" => action(text, kind.or(Some(EventType::Ok))),
            _ => Err(NoAction::Unknown(text)),
        }
    }

    /// Fails if a row that names neither a lock nor an owner is not a lock operation.
    fn require_operation(
        &mut self,
        fields: &Fields<'_>,
        named: Option<&Named<'_, '_>>,
    ) -> Result<(), NoAction> {
        let mut words = fields.either(Role::Type, Role::Outcome);
        let is_operation = words.any(|field| {
            let word = field.text();
            field.role == Role::Type && self.chosen_type(&word).or(event_type(&word)).is_some()
                || matches!(self.phrase(&word), Phrase::Operation(..)) && phrase::has_verb(&word)
        });
        let Some((field, text, phrase)) = named.filter(|_| !is_operation) else {
            return is_operation.then_some(()).ok_or(NoAction::Unrelated);
        };
        let is_message = field.role == Role::Message || text.contains(' ');
        // Without a verb, "lock service started" would be an attempt on the lock "service".
        let is_prose = is_message
            && fields.has(Role::Key)
            && !phrase::has_verb(text)
            && *phrase != Phrase::Operation("acquire", Some(EventType::Fail));
        match phrase {
            Phrase::Unrelated if is_message => Err(NoAction::Unrelated),
            _ if self.settings.ignores(text) || &**text == "held" => Ok(()),
            Phrase::Operation(..) if !is_prose => Ok(()),
            Phrase::Unclear if !phrase::has_noun(text) => {
                Err(NoAction::Prose(text.clone(), field.text()))
            }
            Phrase::Unclear if phrase::has_verb(text) && !text.contains('(') => Ok(()),
            _ => Err(NoAction::Keyless(text.clone())),
        }
    }

    /// The name of the operation, after `--map`.
    fn mapped(&self, field: &Field<'_>, fields: &Fields<'_>) -> Arc<str> {
        let mut text = field.text();
        let locks = &self.settings.locks;
        let target = |text: &str| self.settings.mapped(bare(text));
        let is_given = |text: &str| target(text).is_some() || self.settings.ignores(text);
        if *locks && text.contains(' ') && !is_given(&text) {
            text = self.without_names(&text, fields);
        }
        if *locks && text.contains(' ') && has_digit(&text) && !is_given(&text) {
            let masked = |word| if has_digit(word) { "*" } else { word };
            let words: Vec<&str> = text.split(' ').map(masked).collect();
            text = words.join(" ").into();
        }
        if target(&text).is_some() && !self.matched.borrow().contains(bare(&text)) {
            self.matched.borrow_mut().insert(bare(&text).to_owned());
        }
        match target(&text) {
            Some(to) if *locks && has_word("busy failed refused", to) => "acquire failed".into(),
            // A message that stands for an operation reports its completion.
            Some(to) if *locks && (field.role == Role::Message || text.contains(' ')) => {
                format!("{to} ok").into()
            }
            Some(to) => to.into(),
            None if text.starts_with(':') => bare(&text).into(),
            None => text,
        }
    }

    /// Removes the lock, owner and host that a message repeats, as in "web-0 acquired lock orders".
    fn without_names(&self, message: &Arc<str>, fields: &Fields<'_>) -> Arc<str> {
        let mut known: Vec<Arc<str>> = names(fields).map(Field::text).collect();
        if self.has_one_lock {
            let values = phrase::values(message).into_iter();
            known.extend(values.map(|(_, value)| value.into()));
        }
        let is_name = |word: &str| {
            let word = unquoted(word);
            let is_in = |name: &Arc<str>| {
                **name == *word
                    || word.contains(' ') && name.ends_with(word)
                    || name.contains(' ') && name.split(' ').any(|part| part == word)
            };
            known.iter().any(is_in) && !phrase::is_known(word)
        };
        let units = phrase::units(message).into_iter();
        let others = units
            .filter(|unit| !is_name(unit))
            .flat_map(|unit| unit.split(' '));
        let words: Vec<&str> = others.filter(|word| !is_name(word)).collect();
        words.join(" ").into()
    }

    /// Infers an operation's result from the row's message, if another field names the operation.
    /// If no field gives a result (`is_open`), a message such as "failed: held by another host" is
    /// enough.
    fn tense_of_message(
        &mut self,
        fields: &Fields<'_>,
        f: &str,
        is_open: bool,
    ) -> Option<EventType> {
        let message = fields.candidates(Role::Message).next()?;
        let tense = match self.phrase(&message.text()) {
            Phrase::Operation(same, tense) if same == f => tense,
            _ if is_open => phrase::tense(&message.text()),
            _ => None,
        };
        tense.inspect(|_| message.mark_used())
    }

    /// Reads the event type from the fields `type` and `status`. Also returns the operation if they
    /// name one, as in `status=released`. `has_tense` is true if the message already gives both.
    fn progress(
        &mut self,
        fields: &Fields<'_>,
        has_tense: bool,
    ) -> Result<(Option<EventType>, Option<Verb>), String> {
        let (mut kind, mut verb) = (None, None);
        for role in [Role::Type, Role::Outcome] {
            let settled = kind.is_some_and(|kind| kind != EventType::Ok);
            // Next to "lock acquired", `status=info` is a level and `type=lock` is a category.
            let is_other = |field: &Field<'_>| {
                let word = field.text().to_lowercase();
                let as_type = self.chosen_type(&field.text()).or(event_type(&word));
                let is_weak = role == Role::Type || field.rank() == Rank::Weak;
                has_word("info debug notice warn warning", &word)
                    || as_type.is_none() && (is_weak || phrase::has_verb(&word))
            };
            let matters = |field: &Field<'_>| !has_tense || fields.own_format || !is_other(field);
            let Some(field) = fields.get_if(role, |field| !settled && matters(field)) else {
                continue;
            };
            let word = match *field.value {
                Value::Null => "info".into(),
                _ => field.text(),
            };
            if let Some(known) = self.event_type(&word) {
                kind = Some(known);
            } else if let (Phrase::Operation(f, tense), true) =
                (self.phrase(&word), self.settings.locks)
            {
                // `op=release type=lock` is no acquire.
                let is_category =
                    !phrase::has_verb(&word) && tense.is_none() && fields.has(Role::F);
                verb = verb.or((!is_category).then_some((f, tense)));
            } else if role == Role::Type || self.settings.locks && truth(&field.value).is_none() {
                let (name, word, option) = (field.shown(), printable(&word), role.option());
                return Err(format!(
                    "`{word}` in the field `{name}` is not a known result: say what it means with \
                     --fields ok={word}, or likewise with invoke, fail (no effect) or info \
                     (unknown); if the field is not a result, use --fields {option}=-"
                ));
            }
        }
        Ok((kind, verb))
    }
}

/// An operation, and its progress if the word for it tells that.
type Verb = (&'static str, Option<EventType>);

/// The fields with names that a message may repeat, such as the lock, owner or host. The word after
/// "lock" in a message counts as the lock's name only if no other field gives one.
fn names<'f, 'r>(fields: &'f Fields<'r>) -> impl Iterator<Item = &'f Field<'r>> {
    use Role::{Client, Host, Key, Owner, Process, Thread};
    let keys = fields.candidates(Key).count();
    fields.all.iter().filter(move |field| match field.role {
        Key => keys == 1 || field.path() != "msg.lock",
        role => matches!(role, Owner | Host | Thread | Client | Process),
    })
}
