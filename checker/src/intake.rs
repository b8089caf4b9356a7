//! Options for reading a history from another tool: which operations to ignore or rename, and how
//! to find keys and owners.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use fencepost_history::{Event, EventType, Process, Strange, Value};

use crate::error::CheckError;

/// Options for interpreting a history that another tool recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Intake {
    /// The names of operations to skip. They are still counted.
    pub ignore: Vec<String>,
    /// Renames operations. Each pair is a name in the history and the model's name for it.
    pub map: Vec<(String, String)>,
    /// Whether values are `[key, value]` pairs, as Jepsen's `independent` writes them, or maps of
    /// `key` and `value`.
    pub independent: bool,
    pub owner: OwnerBy,
    /// The field that holds the fencing token, if it is not `fence`. Use `value` if the whole
    /// value is the token.
    pub fence: Option<String>,
    /// A token value that means that there is no token.
    pub no_fence: Option<i128>,
}

impl Intake {
    /// Whether the events are used unchanged.
    pub(crate) fn is_plain(&self) -> bool {
        self.ignore.is_empty() && self.map.is_empty() && !self.independent
    }
}

/// How the owner of a lock operation is identified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum OwnerBy {
    /// By the field `owner`, `client` or `client_id`, or else by the process.
    #[default]
    Found,
    Process,
    /// By this field, or else by the process.
    Member(String),
}

impl std::str::FromStr for OwnerBy {
    type Err = std::convert::Infallible;

    fn from_str(s: &str) -> Result<Self, Self::Err> {
        Ok(match s {
            "process" => OwnerBy::Process,
            member => OwnerBy::Member(member.to_owned()),
        })
    }
}

/// A part of a history that was read but did not affect the verdict.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct Unjudged {
    pub what: String,
    pub count: u64,
}

/// The parts of the events' values that a model did not read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unread {
    /// The names of the fields that the model ignored.
    pub fields: Vec<String>,
    /// Whether a lock model ignored a value that was not a map, such as the bare token `7`.
    pub has_bare_values: bool,
}

impl Unread {
    pub(crate) fn new(strange: &Strange, has_bare_values: bool) -> Unread {
        let fields = strange.unread().into_iter().map(|(name, _)| name);
        Unread {
            fields: fields.collect(),
            has_bare_values,
        }
    }
}

/// Applies the options of an [`Intake`] to events.
pub(crate) struct Words<'a> {
    intake: &'a Intake,
    /// For each ignored operation, how often it was invoked and how often it failed.
    left_out: RefCell<BTreeMap<String, (u64, u64)>>,
}

impl<'a> Words<'a> {
    pub(crate) fn new(intake: &'a Intake) -> Self {
        Words {
            intake,
            left_out: RefCell::default(),
        }
    }

    /// Returns the event as the model should see it, or `None` if it is ignored.
    pub(crate) fn read<'e>(&self, event: &'e Event) -> Result<Option<Cow<'e, Event>>, CheckError> {
        if matches!(event.process, Process::Named(_)) {
            return Ok(Some(Cow::Borrowed(event)));
        }
        let i = self.intake;
        if i.ignore.iter().any(|f| **f == *event.f) {
            if matches!(event.kind, EventType::Invoke | EventType::Fail) {
                let mut left_out = self.left_out.borrow_mut();
                let (invoked, failed) = left_out.entry(event.f.to_string()).or_default();
                *(if event.kind == EventType::Fail {
                    failed
                } else {
                    invoked
                }) += 1;
            }
            return Ok(None);
        }
        let mut event = Cow::Borrowed(event);
        if let Some((_, to)) = i.map.iter().find(|(from, _)| **from == *event.f) {
            event.to_mut().f = to.as_str().into();
        }
        if i.independent {
            split(&mut event)?;
        }
        Ok(Some(event))
    }

    /// An ignored operation that may have changed the object.
    pub(crate) fn ignored_write(&self, writes: impl Fn(&str) -> bool) -> Option<String> {
        let left_out = self.left_out.borrow();
        let mut took_effect = left_out
            .iter()
            .filter(|(_, (invoked, failed))| invoked > failed);
        let (f, _) = took_effect.find(|(f, _)| writes(f))?;
        Some(fencepost_history::printable(f).into_owned())
    }

    pub(crate) fn left_out(&self) -> Vec<Unjudged> {
        let left_out = self.left_out.borrow();
        let told = |(f, (n, _)): (&String, &(u64, u64))| Unjudged {
            what: format!("operations `{f}`, as asked"),
            count: *n,
        };
        left_out.iter().map(told).collect()
    }
}

/// Splits a value of the form `[key, value]`, or a map of both, into the event's key and value.
fn split(event: &mut Cow<Event>) -> Result<(), CheckError> {
    let bad = |what: &str| {
        Err(CheckError::Malformed {
            index: event.index,
            line: None,
            what: what.to_owned(),
        })
    };
    if event.value == Value::Null && event.kind != EventType::Invoke {
        return Ok(()); // A completion may leave the value out.
    }
    if event.key.is_some() {
        return bad(
            "this event already has a key, so --independent does not apply: remove that option",
        );
    }
    let (key, value) = match (pair(&event.value), event.value.items()) {
        (Some((key, value)), _) => (key, value.clone()),
        (_, Some([key, change @ ..])) if change.len() == 2 && &*event.f == "cas" => {
            (key, Value::List(change.to_vec()))
        }
        _ => {
            return bad(
                "an independent value must be [key, value], or [key, expected, new] for cas",
            );
        }
    };
    let key = key.clone().into_name();
    let e = event.to_mut();
    (e.key, e.value) = (Some(key), value);
    Ok(())
}

fn pair(value: &Value) -> Option<(&Value, &Value)> {
    static NONE: Value = Value::Null;
    match value {
        Value::List(pair) => match pair.as_slice() {
            [key, value] => Some((key, value)),
            _ => None,
        },
        Value::Map(members) if members.iter().all(|m| matches!(&*m.0, "key" | "value")) => {
            Some((value.get("key")?, value.get("value").unwrap_or(&NONE)))
        }
        _ => None,
    }
}

/// Detects a history whose values are all pairs with few distinct first elements. That suggests
/// Jepsen's independent keys.
#[derive(Default)]
pub(crate) struct Firsts {
    firsts: BTreeSet<String>,
    /// Whether some value has ruled that out.
    others: bool,
    seen: u64,
}

impl Firsts {
    const FEW: usize = 64;

    /// Examines the next invocation.
    #[inline]
    pub(crate) fn see(&mut self, event: &Event) {
        if self.others {
            return;
        }
        match pair(&event.value) {
            Some((key, _)) if event.key.is_none() => {
                self.seen += 1;
                self.firsts.insert(key.canonical());
                self.others = self.firsts.len() > Self::FEW;
            }
            _ => self.others = true,
        }
    }

    pub(crate) fn note(&self) -> Option<String> {
        // If no first element repeats, they are not keys.
        let keys = self.firsts.len();
        let few = !self.others && (keys as u64) < self.seen;
        few.then(|| {
            format!(
                "every value is a pair, with {keys} different firsts: if they are keys, as Jepsen's independent \
                 writes them, use --independent"
            )
        })
    }
}
