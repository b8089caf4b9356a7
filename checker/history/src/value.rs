//! A small JSON-like value that keeps integers of up to 128 bits exact.

use std::sync::Arc;

/// The value of an event. Integers are exact to 128 bits. Maps and sets keep the order of the file,
/// which has no meaning (see [`Value::canonical`]).
#[derive(Clone, Debug, PartialEq, Default)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Str(Arc<str>),
    List(Vec<Value>),
    /// An EDN set. JSON has no sets, so it is written as a list there.
    Set(Vec<Value>),
    Map(Vec<(Arc<str>, Value)>),
}

impl Value {
    /// Looks up a field of a map. Returns `None` if it is absent or this is not a map.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Value> {
        match self {
            Value::Map(m) => m.iter().find(|(k, _)| &**k == name).map(|(_, v)| v),
            _ => None,
        }
    }

    /// The elements of a list or a set.
    pub fn items(&self) -> Option<&[Value]> {
        match self {
            Value::List(items) | Value::Set(items) => Some(items),
            _ => None,
        }
    }

    /// A canonical text form, which only equal values share. Numbers compare numerically (7 equals
    /// 7.0), the order of maps and sets is ignored, and a string equals only a string.
    pub fn canonical(&self) -> String {
        let mut out = String::new();
        self.canonical_into(&mut out);
        out
    }

    /// Converts the value to a key name. Equal values get the same name.
    pub fn into_name(self) -> Arc<str> {
        match self {
            Value::Str(s) => s,
            other => other.canonical().into(),
        }
    }

    fn canonical_into(&self, out: &mut String) {
        use std::fmt::Write;
        // Writing to a string cannot fail.
        let _ = match self {
            Value::Null => write!(out, "null"),
            Value::Bool(b) => write!(out, "{b}"),
            Value::Int(i) => write!(out, "{i}"),
            Value::Float(x) => match self.as_whole() {
                Some(i) => write!(out, "{i}"),
                None => write!(out, "{x:?}"),
            },
            Value::Str(s) => write!(out, "{s:?}"),
            Value::List(items) => {
                let all: Vec<String> = items.iter().map(Value::canonical).collect();
                write!(out, "[{}]", all.join(","))
            }
            Value::Set(items) => {
                let mut all: Vec<String> = items.iter().map(Value::canonical).collect();
                all.sort_unstable();
                all.dedup();
                write!(out, "#{{{}}}", all.join(","))
            }
            Value::Map(members) => {
                let mut all: Vec<String> = members
                    .iter()
                    .map(|(k, v)| format!("{k:?}:{}", v.canonical()))
                    .collect();
                all.sort_unstable();
                write!(out, "{{{}}}", all.join(","))
            }
        };
    }

    /// The value as an integer, if it is an integer or a float without a fraction.
    #[inline]
    pub fn as_whole(&self) -> Option<i128> {
        match self {
            Value::Int(i) => Some(*i),
            // The conversion is exact below this bound, which is about 2^100.
            Value::Float(x) if x.fract() == 0.0 && x.abs() < 1e30 => Some(*x as i128),
            _ => None,
        }
    }

    /// The value as an integer. A string of digits counts, because CSV has no types.
    #[inline]
    pub(crate) fn counted(&self) -> Option<i128> {
        match self {
            Value::Str(s) if s.bytes().all(|b| b.is_ascii_digit()) => s.parse().ok(),
            other => other.as_whole(),
        }
    }

    /// Parses a number with a decimal point or an exponent. A whole number from 2^53 on becomes an
    /// integer, because a float would round it.
    pub(crate) fn real(text: &str) -> Option<Value> {
        let x: f64 = text.parse().ok().filter(|x: &f64| x.is_finite())?;
        let whole = || whole(text).map(Value::Int);
        let exact = x.abs() < (1u64 << 53) as f64;
        Some(if exact { None } else { whole() }.unwrap_or(Value::Float(x)))
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::Str(s) => Some(s),
            _ => None,
        }
    }

    /// The value as a `u64`, from a number or a decimal string. Fencing tokens may be written
    /// either way.
    #[inline]
    pub fn as_u64(&self) -> Option<u64> {
        match self {
            Value::Int(i) => u64::try_from(*i).ok(),
            // `parse` accepts a plus sign, but a fencing token has none.
            Value::Str(s) if !s.starts_with('+') => s.parse().ok(),
            _ => None,
        }
    }

    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Value::Int(i) => i64::try_from(*i).ok(),
            _ => None,
        }
    }

    /// Any number, as the nearest float.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Value::Int(i) => Some(*i as f64),
            Value::Float(x) => Some(*x),
            _ => None,
        }
    }

    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Value::Bool(b) => Some(*b),
            _ => None,
        }
    }
}

impl From<&serde_json::Value> for Value {
    fn from(json: &serde_json::Value) -> Value {
        use serde_json::Value as J;
        match json {
            J::Null => Value::Null,
            J::Bool(b) => Value::Bool(*b),
            J::Number(n) => match (n.as_i64(), n.as_u64()) {
                (Some(i), _) => Value::Int(i.into()),
                (_, Some(u)) => Value::Int(u.into()),
                _ => Value::Float(n.as_f64().unwrap_or_default()),
            },
            J::String(s) => Value::Str(s.as_str().into()),
            J::Array(items) => Value::List(items.iter().map(Value::from).collect()),
            J::Object(members) => {
                let members = members.iter().map(|(k, v)| (k.as_str().into(), v.into()));
                Value::Map(members.collect())
            }
        }
    }
}

/// The digits of `-12.50e3`, if it is a whole number of at most 128 bits.
fn whole(text: &str) -> Option<i128> {
    let (plain, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (before, after) = plain.split_once('.').unwrap_or((plain, ""));
    let mut digits = format!("{before}{after}");
    let shift = power.parse::<i32>().ok()? - after.len() as i32;
    for _ in 0..shift.clamp(0, 40) {
        digits.push('0');
    }
    for _ in shift..0 {
        digits.pop().filter(|d| *d == '0')?;
    }
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_whole_numbers_are_exact_however_they_are_written() {
        let big = |text| Value::real(text).map(|v| v.canonical());
        for (text, want) in [
            ("9007199254740993.0", "9007199254740993"),
            ("-9.007199254740993e15", "-9007199254740993"),
            ("900719925474099300.0e-2", "9007199254740993"),
            ("1e20", "100000000000000000000"),
            ("7.0", "7"),
            ("7.5e0", "7.5"),
            ("1e300", "1e300"),
        ] {
            assert_eq!(big(text).as_deref(), Some(want), "{text}");
        }
        assert_eq!(big("1e400"), None);
    }
}
