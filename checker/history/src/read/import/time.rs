//! Types and parsers for the time values in application logs: units, UTC offsets, numeric
//! timestamps, and durations such as `1m30s` or `PT30S`. Calendar dates are parsed in `date`.

use super::date::{self, ANY_ORDER};
use crate::Value;

pub(super) const SECOND: i64 = 1_000_000_000;
const BILLION: i128 = 1_000_000_000;
/// The seconds since 1970 from 2010 to 2100. A number in this range, in any unit, may be a date.
const EPOCH_SECONDS: std::ops::Range<i128> = 1_262_304_000..4_102_444_800;

/// The unit of a time or duration that is written as a plain number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

/// How the units are spelled. A spelling comes before any other that it ends with.
const SPELLINGS: &[(&str, Unit)] = &[
    ("milliseconds", Unit::Milliseconds),
    ("microseconds", Unit::Microseconds),
    ("nanoseconds", Unit::Nanoseconds),
    ("seconds", Unit::Seconds),
    ("millis", Unit::Milliseconds),
    ("micros", Unit::Microseconds),
    ("nanos", Unit::Nanoseconds),
    ("nano", Unit::Nanoseconds),
    ("secs", Unit::Seconds),
    ("msec", Unit::Milliseconds),
    ("usec", Unit::Microseconds),
    ("sec", Unit::Seconds),
    ("ms", Unit::Milliseconds),
    ("us", Unit::Microseconds),
    ("µs", Unit::Microseconds),
    ("ns", Unit::Nanoseconds),
    ("s", Unit::Seconds),
];

impl Unit {
    /// The number of nanoseconds in one unit.
    pub fn nanos(self) -> i64 {
        match self {
            Unit::Seconds => SECOND,
            Unit::Milliseconds => 1_000_000,
            Unit::Microseconds => 1_000,
            Unit::Nanoseconds => 1,
        }
    }

    pub(super) fn name(self) -> &'static str {
        let spelling = SPELLINGS.iter().find(|(_, unit)| *unit == self);
        spelling.map_or("", |(name, _)| name)
    }

    /// Every way to read a text as a stem and a unit, such as `ttl` and `ms` for `ttlms`.
    pub(super) fn suffixes(text: &str) -> impl Iterator<Item = (&str, Unit)> {
        let split = move |(name, unit): &(&str, Unit)| Some((text.strip_suffix(name)?, *unit));
        SPELLINGS.iter().filter_map(split)
    }
}

/// The error for an invalid time unit or zone. Its message lists the valid forms.
#[derive(Clone, Debug, thiserror::Error)]
#[error("write it as {0}")]
pub struct NotationError(&'static str);

impl std::str::FromStr for Unit {
    type Err = NotationError;

    fn from_str(text: &str) -> Result<Unit, NotationError> {
        let spelling = SPELLINGS.iter().find(|(name, _)| *name == text);
        let unit = spelling.map(|(_, unit)| *unit);
        unit.ok_or(NotationError("s, ms, us or ns"))
    }
}

/// An offset from UTC, such as `Z`, `UTC`, `+02`, `+0200` or `-05:30`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Zone {
    nanos: i64,
}

impl Zone {
    pub(super) fn to_utc(self, local: i64) -> i64 {
        local.saturating_sub(self.nanos)
    }

    pub(super) fn parse(text: &str) -> Option<Zone> {
        let named = ["UTC", "GMT", "UT", "Z", "z"].into_iter();
        let offset = named.filter_map(|n| text.strip_prefix(n)).next();
        if offset == Some("") {
            return Some(Zone { nanos: 0 });
        }
        let (sign, digits) = offset.unwrap_or(text).split_at_checked(1)?;
        let sign = match sign {
            "+" => 1,
            "-" => -1,
            _ => return None,
        };
        let (hours, minutes) = match digits.split_once(':') {
            Some(both) => both,
            None if digits.len() <= 2 => (digits, "0"),
            None => digits.split_at_checked(2)?,
        };
        let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
        let nanos = sign * (i64::from(hours) * 60 + i64::from(minutes)) * 60 * SECOND;
        (hours < 24 && minutes < 60).then_some(Zone { nanos })
    }
}

impl std::str::FromStr for Zone {
    type Err = NotationError;

    fn from_str(text: &str) -> Result<Zone, NotationError> {
        Zone::parse(text).ok_or(NotationError("UTC, +02:00 or -05:00"))
    }
}

/// A time as it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Time {
    /// Nanoseconds since 1970, in UTC.
    Zoned(i64),
    /// Nanoseconds since 1970, in an unknown zone.
    Local(i64),
    /// A number in billionths, so that fractions stay exact, and the unit in its field's name.
    Number(i128, Option<Unit>),
}

impl Time {
    /// A time that is a number, and whether it has a fraction.
    pub(super) fn number(value: &Value, unit: Option<Unit>) -> Option<(Time, bool)> {
        let (billionths, has_fraction) = match value {
            Value::Int(n) => (n.checked_mul(BILLION)?, false),
            // The shortest text that gives this float is the one that the log had.
            Value::Float(x) => (billionths(&x.to_string())?, true),
            Value::Str(text) => {
                let text = text.trim();
                // Go writes 1.772366400123e+09. A spreadsheet's 1.77E+12 has lost its digits.
                let float = || text.parse::<f64>().ok().filter(|_| !text.contains('E'));
                let number = billionths(text).or_else(|| billionths(&float()?.to_string()));
                (number?, text.contains(['.', ',']))
            }
            // Log4j and Protocol Buffers write the seconds and the nanoseconds apart.
            Value::Map(_) => {
                let part = |names: [&str; 2]| names.iter().find_map(|n| value.get(n)?.counted());
                let seconds = part(["epochSecond", "seconds"])?.checked_mul(BILLION)?;
                let time = seconds.checked_add(part(["nanoOfSecond", "nanos"]).unwrap_or(0))?;
                return Some((Time::Number(time, Some(Unit::Seconds)), true));
            }
            _ => return None,
        };
        Some((Time::Number(billionths, unit), has_fraction))
    }

    /// Nanoseconds since 1970, if this is a date or a number of the size of one.
    pub(super) fn since_epoch(self) -> Option<i64> {
        match self {
            Time::Zoned(nanos) | Time::Local(nanos) => Some(nanos),
            Time::Number(n, unit) => in_nanos(n, unit.or_else(|| epoch_unit(n))?).filter(is_date),
        }
    }
}

/// Nanoseconds since 1970, if a value is a timestamp by itself. A zone's name counts as UTC.
pub(super) fn instant(value: &Value, unit: Option<Unit>) -> Option<i64> {
    if let Some((number, _)) = Time::number(value, unit) {
        return number.since_epoch();
    }
    let (date, _) = date::leading(value.as_str()?, None, ANY_ORDER)?;
    let local = date.local.and_utc().timestamp_nanos_opt()?;
    Some(Zone::parse(date.zone).map_or(local, |zone| zone.to_utc(local)))
}

fn is_date(nanos: &i64) -> bool {
    EPOCH_SECONDS.contains(&i128::from(nanos / SECOND))
}

/// The unit in which a number is a date between 2010 and 2100. At most one unit fits.
pub(super) fn epoch_unit(billionths: i128) -> Option<Unit> {
    use Unit::{Microseconds, Milliseconds, Nanoseconds, Seconds};
    let fits = |unit: &Unit| in_nanos(billionths, *unit).filter(is_date).is_some();
    [Seconds, Milliseconds, Microseconds, Nanoseconds]
        .into_iter()
        .find(fits)
}

pub(super) fn in_nanos(billionths: i128, unit: Unit) -> Option<i64> {
    i64::try_from(billionths / i128::from(SECOND / unit.nanos())).ok()
}

/// A decimal number in billionths. A comma is a decimal mark only where it cannot separate
/// thousands.
fn billionths(text: &str) -> Option<i128> {
    let comma = || text.split_once(',').filter(|(whole, _)| whole.len() > 4);
    let (whole, fraction) = text.split_once('.').or_else(comma).unwrap_or((text, ""));
    if !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
    let fraction = digits.fold(0, |n, digit| n * 10 + i128::from(digit - b'0'));
    let sign = if whole.starts_with('-') { -1 } else { 1 };
    let whole = whole.parse::<i128>().ok()?.checked_mul(BILLION)?;
    whole.checked_add(sign * fraction)
}

/// A duration: its number, and its unit if the text has one, as in `30s`, `1m30s` or `PT30S`.
pub(super) fn duration(value: &Value) -> Option<(f64, Option<Unit>)> {
    let Some(text) = value.as_str() else {
        return Some((value.as_f64()?, None));
    };
    if let Some(n) = billionths(text) {
        return Some((n as f64 / 1e9, None));
    }
    let (sign, text) = text.strip_prefix('-').map_or((1.0, text), |t| (-1.0, t));
    // ISO 8601 writes minutes as `M`, which would otherwise be months.
    let time = crate::units::duration(&text.trim_start_matches("PT").to_lowercase()).ok()?;
    Some((sign * time.as_nanos() as f64, Some(Unit::Nanoseconds)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_read_as_loggers_print_it() {
        for (text, millis) in [
            ("30s", 30e3),
            ("1m0.5s", 60.5e3),
            ("PT1M30S", 90e3),
            ("PT0.25S", 250.0),
            ("1500 micros", 1.5),
            ("2000000 NANOSECONDS", 2.0),
            ("-1ms", -1.0),
        ] {
            let nanos = duration(&Value::Str(text.into())).map(|(nanos, _)| nanos);
            assert_eq!(nanos, Some(millis * 1e6), "{text}");
        }
    }
}
