//! Fills an event from the fields of one line of a JSON history.

use std::sync::Arc;

use super::read::Fields;
use crate::raw::{INDEX, RawEvent, RawProcess, TIME, TYPE, bare, member, text_of, type_of};
use crate::{EventType, Value};

impl Fields for RawEvent {
    const EXPECTED: &'static str = "an object, one event per line";

    #[inline]
    fn set(&mut self, name: &str, value: Value) -> Result<(), &'static str> {
        let Some(bit) = member(name) else {
            self.unknown(name.into(), value);
            return Ok(());
        };
        if self.members & bit != 0 {
            return Err("a field appears twice");
        }
        self.members |= bit;

        match (name, value) {
            // A null type means that the completion never arrived, so the outcome is unknown.
            ("type", Value::Null) => self.kind = Some(EventType::Info),
            (_, Value::Null) => {}
            ("index", index) => self.index = Some(integer(&index).ok_or(INDEX)?),
            ("time", time) => self.time = Some(integer(&time).ok_or(TIME)?),
            ("process", process) => {
                let process = RawProcess::from_value(process);
                self.process = process.ok_or("process must be a number or a name")?;
            }
            ("type", kind) => {
                let kind = kind.as_str().and_then(type_of);
                self.kind = Some(kind.ok_or("type must be invoke, ok, fail or info")?);
            }
            ("f", Value::Str(f)) => self.f = operation(f),
            ("f", _) => return Err("f must be a string"),
            ("key", key) => self.key = Some(key.into_name()),
            ("error", error) => self.error = Some(text_of(error)),
            (_, value) => self.value = value,
        }
        Ok(())
    }

    #[inline]
    fn set_word(&mut self, name: &str, word: &str) -> bool {
        if name != "type" || self.members & TYPE != 0 {
            return false;
        }

        self.kind = type_of(word);
        if self.kind.is_some() {
            self.members |= TYPE;
        }
        self.kind.is_some()
    }
}

#[inline]
fn integer<T: TryFrom<i128>>(value: &Value) -> Option<T> {
    value.counted()?.try_into().ok()
}

#[inline]
fn operation(name: Arc<str>) -> Option<Arc<str>> {
    match bare(&name) {
        "" => None,
        bare if bare.len() < name.len() => Some(bare.into()),
        _ => Some(name),
    }
}
