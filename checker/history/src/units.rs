//! Durations and sizes as people type them. Flags and files of every kind use these parsers.

use std::fmt;
use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer, de};

/// A text that is not a quantity of the wanted kind.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error(
        "{0:?} is not a duration: write a positive number and a unit, such as 250ms, 1.5s, 1m30s or 1h"
    )]
    Duration(String),
    #[error("{0:?} is not a size: write it as 512K, 500MB or 4GiB")]
    Size(String),
}

/// Parses `250ms`, `1.5s`, `2min`, `1m30s`, `1 hour` or `2S`.
///
/// Letter case matters only for a lone `M`, which `humantime` reads as a month.
///
/// # Errors
/// If the text has no unit or an unknown one.
pub fn duration(text: &str) -> Result<Duration, UnitError> {
    let trimmed = text.trim();
    if let Ok(time) = humantime::parse_duration(trimmed) {
        return Ok(time);
    }
    let respell = |text: String, (long, short): &(&str, &str)| text.replace(long, short);
    let lower = SPELLINGS.iter().fold(trimmed.to_lowercase(), respell);
    (humantime::parse_duration(&lower).ok())
        .or_else(|| decimal_duration(&lower))
        .ok_or_else(|| UnitError::Duration(text.into()))
}

/// Units that `humantime` knows only by a shorter name. A longer spelling comes first.
const SPELLINGS: [(&str, &str); 10] = [
    ("milliseconds", "ms"),
    ("millisecond", "ms"),
    ("microseconds", "us"),
    ("microsecond", "us"),
    ("micros", "us"),
    ("nanoseconds", "ns"),
    ("nanosecond", "ns"),
    ("nanos", "ns"),
    ("nano", "ns"),
    ("\u{3bc}", "u"),
];

/// The decimals that `humantime` refuses: `.5s`, `5.s`, and fractions of a nanosecond.
fn decimal_duration(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let unit = unit.trim();
    if !unit.chars().all(char::is_alphabetic) {
        return None;
    }
    let one = humantime::parse_duration(&format!("1{unit}")).ok()?;
    Duration::try_from_secs_f64(number.parse::<f64>().ok()? * one.as_secs_f64()).ok()
}

/// Parses a number of bytes, in any letter case. `4GB` is decimal. `4GiB` and `4G` are binary.
///
/// # Errors
/// If the unit is unknown, or the size does not fit 64 bits.
pub fn size(text: &str) -> Result<u64, UnitError> {
    let mut explicit = text.trim().trim_start_matches('+').to_ascii_lowercase();
    if let Ok(bytes) = explicit.parse() {
        return Ok(bytes);
    }
    if explicit.ends_with(['k', 'm', 'g', 't']) {
        explicit += "ib";
    }
    // A fraction without a unit, such as `1.5`, is a mistake.
    let has_unit = explicit.ends_with(char::is_alphabetic);
    match explicit.parse() {
        // `bytesize` saturates instead of reporting an overflow.
        Ok(ByteSize(bytes)) if has_unit && bytes < u64::MAX => Ok(bytes),
        _ => Err(UnitError::Size(text.into())),
    }
}

/// The text of a duration in a file. A bare number is refused with an example.
pub struct DurationText(pub String);

impl<'de> Deserialize<'de> for DurationText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = DurationText;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a duration in quotes with a unit, such as \"250ms\" or \"30s\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<DurationText, E> {
                Ok(DurationText(text.into()))
            }
        }
        deserializer.deserialize_str(Visitor)
    }
}

/// Reads an optional duration, for `#[serde(deserialize_with)]`.
///
/// # Errors
/// As [`duration`].
pub fn optional_duration<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    let text = Option::<DurationText>::deserialize(deserializer)?;
    (text.map(|text| duration(&text.0)).transpose()).map_err(de::Error::custom)
}
