//! Gives each distinct value in a history a number, so that the models can compare values cheaply.
//! It also formats and shortens values for messages.

use fencepost_history::Value;
use hashbrown::HashMap;

use crate::memory::growth;

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Int(i128),
    /// Any other value, as a tag for its type and its text.
    Text(u8, String),
}

/// Interns values, so that equal values get equal numbers.
#[derive(Default)]
pub(crate) struct Values {
    by_key: HashMap<Key, u32, foldhash::fast::RandomState>,
    names: Vec<Value>,
}

impl Values {
    pub(crate) fn intern(&mut self, value: &Value) -> u32 {
        let key = match value {
            Value::Int(i) => Key::Int(*i),
            Value::Str(s) => Key::Text(0, s.to_string()),
            other => match other.as_whole() {
                Some(i) => Key::Int(i),
                None => Key::Text(1, other.canonical()),
            },
        };
        let next = self.names.len() as u32;
        *self.by_key.entry(key).or_insert_with(|| {
            self.names.push(value.clone());
            next
        })
    }

    /// See [`crate::pair::Family::growth`].
    pub(crate) fn growth(&self) -> u64 {
        growth(&self.by_key)
    }

    pub(crate) fn get(&self, number: u32) -> Option<&Value> {
        self.names.get(number as usize)
    }

    pub(crate) fn name(&self, number: u32) -> String {
        self.get(number).map_or_else(|| format!("#{number}"), show)
    }
}

/// The most characters of a value that are shown.
const LONGEST: usize = 200;

/// Formats a value for a message, shortened if necessary.
pub(crate) fn show(value: &Value) -> String {
    clip(&whole(value))
}

/// Shortens a text to a line or two for display, and escapes its control characters.
pub fn clip(text: &str) -> String {
    let safe = fencepost_history::printable(text);
    match safe.char_indices().nth(LONGEST) {
        None => safe.into_owned(),
        Some((at, _)) => format!("{}… ({} characters)", &safe[..at], text.chars().count()),
    }
}

fn whole(value: &Value) -> String {
    let show = whole;
    match value {
        Value::Null => "null".into(),
        Value::Bool(b) => b.to_string(),
        Value::Int(i) => i.to_string(),
        Value::Float(f) => format!("{f:?}"),
        Value::Str(s) => format!("\"{s}\""),
        Value::Set(l) => format!("#{{{}}}", l.iter().map(show).collect::<Vec<_>>().join(" ")),
        Value::List(l) => format!("[{}]", l.iter().map(show).collect::<Vec<_>>().join(", ")),
        Value::Map(m) => {
            let members: Vec<String> = m.iter().map(|(k, v)| format!("{k}: {}", show(v))).collect();
            format!("{{{}}}", members.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_grows_soon_says_so() {
        let mut values = Values::default();
        let mut grown = values.by_key.capacity();
        for i in 0..300_000 {
            let told = values.growth();
            values.intern(&Value::Int(i));
            if values.by_key.capacity() != grown && grown > 0 {
                let took = values.by_key.allocation_size() as u64;
                // While the table grew, the old one was allocated as well as the new one.
                assert!(told > took * 9 / 10, "{told} told, {took} taken");
            }
            grown = values.by_key.capacity();
        }
        // The estimate is 0 if the table is far from its next growth.
        assert_eq!(values.growth(), 0, "{} of {grown}", values.by_key.len());
    }
}
