//! Reads JSON text into [`Value`]s, with serde_json.
//!
//! serde_json rounds an integer of more than 64 bits, may round a decimal fraction wrongly, and
//! refuses half of a surrogate pair. Few lines have any of these, so such a line is read a second
//! time, from the raw text of each value.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::Value;
use crate::intern::Interner;

/// The most levels of lists and maps in JSON and EDN, which protects the stack.
pub(crate) const DEEPEST: u32 = 128;
/// The most fields in the value of a lock's usual events.
const USUAL_FIELDS: usize = 5;

/// Parses one JSON value.
///
/// # Errors
/// If the text is not valid JSON. The message gives the column and what was expected there.
pub fn parse_value(text: &str) -> Result<Value, String> {
    ValueParser::default().parse(text)
}

/// A type that is filled from the fields of one JSON object.
pub trait Fields: Default {
    /// What the text must be, for an error message.
    const EXPECTED: &'static str;

    /// Takes the next field.
    ///
    /// # Errors
    /// A lower-case phrase that says what is wrong with the field.
    fn set(&mut self, name: &str, value: Value) -> Result<(), &'static str>;

    /// Takes the next field if it is one of a few fixed words, which then need not be copied. If
    /// this returns false, the field is passed to [`Fields::set`].
    fn set_word(&mut self, name: &str, word: &str) -> bool;
}

/// A parser for many JSON values, which shares their repeated strings.
#[derive(Default)]
pub struct ValueParser {
    interner: Interner,
    /// Whether this is the second reading of the text, and how deep that reading is.
    raw_depth: Option<u32>,
}

impl ValueParser {
    /// Parses one JSON value.
    ///
    /// # Errors
    /// As [`parse_value`].
    pub fn parse(&mut self, text: &str) -> Result<Value, String> {
        let mut parsed = Value::Null;
        self.read(text, |parser, json| {
            Next(parser, &mut parsed).deserialize(json)
        })?;
        Ok(parsed)
    }

    /// Parses one object into `fields`, which must be empty, without building a map.
    ///
    /// # Errors
    /// As [`parse_value`], and if `T` refuses a field.
    pub fn parse_fields<T: Fields>(&mut self, line: &[u8], fields: &mut T) -> Result<(), String> {
        let text = str::from_utf8(line)
            .map_err(|e| format!("column {}: not UTF-8", e.valid_up_to() + 1))?;

        self.read(text, |parser, json| {
            if parser.raw_depth.is_some() {
                *fields = T::default();
                parser.raw_depth = Some(1);
            }
            json.deserialize_map(Object(parser, fields))
        })
    }

    fn read(
        &mut self,
        text: &str,
        mut read: impl FnMut(&mut Self, &mut Json<'_>) -> serde_json::Result<()>,
    ) -> Result<(), String> {
        let mut attempt = |raw_depth| {
            self.raw_depth = raw_depth;
            let mut json = Json::from_str(text);
            read(self, &mut json)?;
            json.end()
        };

        let result = attempt(None).or_else(|_| attempt(Some(0)));
        result.map_err(|error| format!("column {}: {}", error.column(), cause(&error)))
    }

    #[cold]
    fn parse_raw(&mut self, text: &str, depth: u32) -> serde_json::Result<Value> {
        if depth >= DEEPEST && text.starts_with(['[', '{']) {
            return Err(Error::custom("nested too deeply"));
        }
        if text.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            return number(text).map_err(Error::custom);
        }

        let mut value = Value::Null;
        if text.starts_with('"') {
            Json::from_str(text).deserialize_bytes(Next(self, &mut value))?;
            return Ok(value);
        }

        self.raw_depth = Some(depth + 1);
        let parsed = Json::from_str(text).deserialize_any(Next(self, &mut value));
        self.raw_depth = Some(depth);
        parsed.map(|()| value)
    }

    fn list<'de, A: SeqAccess<'de>>(&mut self, mut list: A) -> Result<Value, A::Error> {
        let (mut items, mut item) = (Vec::new(), Value::Null);
        while list.next_element_seed(Next(self, &mut item))?.is_some() {
            items.push(std::mem::take(&mut item));
        }
        Ok(Value::List(items))
    }

    fn map<'de, A: MapAccess<'de>>(&mut self, mut map: A) -> Result<Value, A::Error> {
        let mut members = Vec::with_capacity(USUAL_FIELDS);
        while let Some(Name(name)) = map.next_key()? {
            let (_, value) = members.push_mut((self.interner.get(&name), Value::Null));
            map.next_value_seed(Next(self, value))?;
        }
        Ok(Value::Map(members))
    }
}

type Json<'de> = serde_json::Deserializer<serde_json::de::StrRead<'de>>;

/// The message of an error, without the position that serde_json appends.
fn cause(error: &serde_json::Error) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    error.to_string().trim_end_matches(&position).to_owned()
}

fn number(text: &str) -> Result<Value, &'static str> {
    if text.contains(['.', 'e', 'E']) {
        return Value::real(text).ok_or("expected a number that a float can hold");
    }
    let integer = text.parse().map(Value::Int);
    integer.or(Err("an integer does not fit in 128 bits"))
}

/// The destination of a parsed value. Returning each value through serde's layers instead would
/// copy it several times.
trait Place: Sized {
    fn put<E: Error>(self, value: Value) -> Result<(), E>;

    #[inline]
    fn put_text<E: Error>(self, text: &str, interner: &mut Interner) -> Result<(), E> {
        self.put(Value::Str(interner.get(text)))
    }
}

impl Place for &mut Value {
    #[inline]
    fn put<E>(self, value: Value) -> Result<(), E> {
        *self = value;
        Ok(())
    }
}

struct Field<'a, T> {
    name: &'a str,
    of: &'a mut T,
}

impl<T: Fields> Place for Field<'_, T> {
    #[inline]
    fn put<E: Error>(self, value: Value) -> Result<(), E> {
        self.of.set(self.name, value).map_err(E::custom)
    }

    #[inline]
    fn put_text<E: Error>(self, text: &str, interner: &mut Interner) -> Result<(), E> {
        if self.of.set_word(self.name, text) {
            return Ok(());
        }
        self.put(Value::Str(interner.get(text)))
    }
}

/// Parses the next value into its place.
struct Next<'a, P>(&'a mut ValueParser, P);

impl<'de, P: Place> DeserializeSeed<'de> for Next<'_, P> {
    type Value = ();

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        let Some(depth) = self.0.raw_depth else {
            return json.deserialize_any(self);
        };

        let Next(parser, place) = self;
        let raw = <&RawValue>::deserialize(json)?;
        let value = parser.parse_raw(raw.get(), depth);
        place.put(value.map_err(|error| Error::custom(cause(&error)))?)
    }
}

impl<'de, P: Place> Visitor<'de> for Next<'_, P> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.1.put(Value::Null)
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<(), E> {
        self.1.put(Value::Bool(flag))
    }

    #[inline]
    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.1.put(Value::Int(number.into()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.1.put(Value::Int(number.into()))
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Err(E::custom("the number may have been rounded"))
    }

    #[inline]
    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.1.put_text(text, &mut self.0.interner)
    }

    fn visit_bytes<E: Error>(self, text: &[u8]) -> Result<(), E> {
        self.visit_str(&String::from_utf8_lossy(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<(), A::Error> {
        self.1.put(self.0.list(list)?)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        self.1.put(self.0.map(map)?)
    }
}

/// The name of a field. It borrows from the text unless it has an escape.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

struct Object<'a, T>(&'a mut ValueParser, &'a mut T);

impl<'de, T: Fields> Visitor<'de> for Object<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Object(parser, fields) = self;
        while let Some(Name(name)) = map.next_key()? {
            let (name, of) = (&*name, &mut *fields);
            map.next_value_seed(Next(parser, Field { name, of }))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_numbers_are_exact() {
        let text = r#"{"a":[170141183460469231731687303715884105727,9007199254740993.0,0.1]}"#;

        let canonical = parse_value(text).map(|value| value.canonical());

        let want = r#"{"a":[170141183460469231731687303715884105727,9007199254740993,0.1]}"#;
        assert_eq!(canonical.as_deref(), Ok(want));
    }

    #[test]
    fn half_of_a_surrogate_pair_is_replaced() {
        let value = parse_value(r#""a\ud800""#);

        assert!(matches!(value, Ok(Value::Str(text)) if text.starts_with("a\u{fffd}")));
    }
}
