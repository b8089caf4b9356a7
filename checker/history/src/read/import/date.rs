//! Parses the text of one date and time in an application log, in the notations that loggers and
//! spreadsheets use, such as `2026-03-01T07:00:00Z` or `Mar 1 07:00:00`.

use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{NaiveDate, NaiveDateTime, NaiveTime};

const NOT_ZONES: &str = "CRIT GET PUT POST GOT NOT LOST WAIT TEST HOST ROOT SET INIT";
const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";
/// The orders in which three numbers can be a date. A set of them is a bit mask.
pub(super) const ORDERS: [&str; 3] = ["mdy", "dmy", "ymd"];
pub(super) const ANY_ORDER: u8 = 0b111;
/// The year of dates that have none. It has a 29 February.
const LEAP_YEAR: i32 = 2024;

/// The part of the date that a timestamp omits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    Year,
    Date,
}

/// A timestamp as it was written.
pub(super) struct Date<'t> {
    pub local: NaiveDateTime,
    pub missing: Option<Missing>,
    /// The digits after the seconds, or `None` if there are no seconds.
    pub decimals: Option<usize>,
    /// An offset or a name. It may be empty.
    pub zone: &'t str,
    /// The offset in seconds that `%z` of a format read.
    pub offset: Option<i32>,
    /// The orders in which the date is valid, or 0 if its notation has only one.
    pub orders: u8,
}

pub(super) fn split_while(text: &str, test: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !test(c)).unwrap_or(text.len()))
}

fn digits(text: &str) -> (&str, &str) {
    split_while(text, |c| c.is_ascii_digit())
}

/// The position in `names`, counted from 1, of the name that `word` equals or abbreviates.
fn position(names: &str, word: &str) -> Option<u32> {
    let begins = |name: &str| {
        name.get(..word.len())
            .is_some_and(|n| n.eq_ignore_ascii_case(word))
    };
    let found = (word.len() >= 3).then(|| names.split(' ').position(begins))??;
    Some(found as u32 + 1)
}

/// The timestamp at the start of a text, and what follows it. `format` is tried first. A date that
/// is valid in several orders is read in the first of `orders`.
pub(super) fn leading<'t>(
    text: &'t str,
    format: Option<&str>,
    orders: u8,
) -> Option<(Date<'t>, &'t str)> {
    if let Some(found) = format.and_then(|format| formatted(text, format)) {
        return Some(found);
    }
    let (mut numbers, mut count, mut month, mut rest) = ([""; 3], 0, None, text);
    loop {
        let (mut word, mut after) = digits(rest);
        if word.is_empty() {
            (word, after) = split_while(rest, char::is_alphabetic);
            month = position(MONTHS, word).or(month);
            position(MONTHS, word).or_else(|| position(WEEKDAYS, word))?;
        } else if word.len() <= 2 && after.starts_with(':') {
            break;
        } else {
            *numbers.get_mut(count)? = word;
            count += 1;
        }
        rest = after.trim_start_matches([' ', '-', '/', '.', ',', '@', 'T', ':', '_']);
    }
    let is_dotted = text[..text.len() - rest.len()].contains('.');
    let (time, decimals, rest) = clock(rest)?;
    let (zone, mut rest) = zone(rest);
    // As in `Mon Mar 2 12:00:01 UTC 2026`.
    let (year, after) = digits(rest.strip_prefix(' ').unwrap_or_default());
    if month.is_some() && count == 1 && year.len() == 4 && year.starts_with("20") {
        (numbers[1], count, rest) = (year, 2, after);
    }
    let (day, missing, valid) = day(&numbers[..count], month, is_dotted, orders)?;
    let date = Date {
        local: day.and_time(time),
        missing,
        decimals: Some(decimals),
        zone,
        offset: None,
        orders: valid,
    };
    Some((date, rest))
}

/// A time of day with seconds, the number of its decimals, and what follows it.
fn clock(text: &str) -> Option<(NaiveTime, usize, &str)> {
    let (hour, rest) = digits(text);
    let (minute, rest) = digits(rest.strip_prefix(':')?);
    let (second, mut rest) = digits(rest.strip_prefix(':')?);
    let (fraction, after) = digits(rest.strip_prefix(['.', ',', ':']).unwrap_or_default());
    if !fraction.is_empty() {
        rest = after;
    }
    let mut hour: u32 = hour.parse().ok()?;
    let (half, after) = split_while(rest.trim_start(), char::is_alphanumeric);
    if let Some(n) = ["am", "pm"]
        .iter()
        .position(|h| h.eq_ignore_ascii_case(half))
    {
        (hour, rest) = (hour % 12 + 12 * n as u32, after);
    }
    let padded = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
    let nanos = padded.fold(0, |n, digit| n * 10 + u32::from(digit - b'0'));
    // A leap second is the end of the second before it.
    let (second, nanos) = match second.parse().ok()? {
        60 => (59, 999_999_999),
        second => (second, nanos),
    };
    let time = NaiveTime::from_hms_nano_opt(hour, minute.parse().ok()?, second, nanos)?;
    Some((time, fraction.len(), rest))
}

/// The zone after a time of day, and what follows it.
fn zone(text: &str) -> (&str, &str) {
    let word = |text| split_while(text, |c| c.is_ascii_alphanumeric() || "+-:/_".contains(c)).0;
    let is_name = |word: &str| {
        let is_other = NOT_ZONES.split(' ').any(|other| other == word);
        let is_upper = word.bytes().all(|b| b.is_ascii_uppercase());
        let regions = [
            "Europe/",
            "America/",
            "Asia/",
            "Africa/",
            "Australia/",
            "Pacific/",
            "Etc/",
        ];
        (3..=4).contains(&word.len()) && is_upper && word.ends_with('T') && !is_other
            || matches!(word, "Z" | "z" | "UT" | "MSK" | "WIB" | "WITA")
            || regions
                .iter()
                .chain(&["UTC", "GMT"])
                .any(|start| word.starts_with(start))
    };
    let rest = text.strip_prefix(' ').unwrap_or(text);
    let first = word(rest).trim_end_matches(':');
    let is_offset = first
        .strip_prefix(['+', '-'])
        .is_some_and(|n| !digits(n).0.is_empty());
    if !is_offset && !is_name(first) {
        return ("", text);
    }
    // Go writes `-0500 EST`.
    let rest = &rest[first.len()..];
    let second = word(rest.strip_prefix(' ').unwrap_or_default());
    let skipped = if is_name(second) { second.len() + 1 } else { 0 };
    (first, &rest[skipped..])
}

/// Builds a date from its numbers and an optional month name. Also returns the field orders in
/// which those numbers are valid.
fn day(
    numbers: &[&str],
    month: Option<u32>,
    is_dotted: bool,
    preferred: u8,
) -> Option<(NaiveDate, Option<Missing>, u8)> {
    let on = |year: &str, month: u32, day: &str| {
        let year = match year.len() {
            0 => LEAP_YEAR,
            2 => 2000 + year.parse::<i32>().ok()?,
            4 => year.parse().ok()?,
            _ => return None,
        };
        NaiveDate::from_ymd_opt(year, month, day.parse().ok()?)
    };
    let numeric = |year, month: &str, day| on(year, month.parse().ok()?, day);
    let (day, missing) = match (month, numbers) {
        (None, []) => (on("", 7, "1"), Some(Missing::Date)),
        (Some(m), [d]) => (on("", m, d), Some(Missing::Year)),
        (Some(m), [y, d]) if y.len() == 4 => (on(y, m, d), None),
        (Some(m), [d, y]) => (on(y, m, d), None),
        (None, [md]) if md.len() == 4 => (numeric("", &md[..2], &md[2..]), Some(Missing::Year)),
        (None, [n]) if n.len() == 8 => (numeric(&n[..4], &n[4..6], &n[6..]), None),
        (None, [y, m, d]) if y.len() == 4 => (numeric(y, m, d), None),
        (None, [d, m, y]) if is_dotted && y.len() == 4 => (numeric(y, m, d), None),
        (None, [a, b, c]) => {
            let days = [numeric(c, a, b), numeric(c, b, a), numeric(a, b, c)];
            let valid: u8 = (0..3).filter(|n| days[*n].is_some()).map(|n| 1 << n).sum();
            let usable = Some(valid & preferred).filter(|both| *both != 0);
            let first = usable.unwrap_or(valid).trailing_zeros() as usize;
            return Some(((*days.get(first)?)?, None, valid));
        }
        _ => return None,
    };
    Some((day?, missing, 0))
}

/// The timestamp that a `strftime` format reads at the start of a text.
fn formatted<'t>(text: &'t str, format: &str) -> Option<(Date<'t>, &'t str)> {
    let mut parsed = Parsed::new();
    let rest = parse_and_remainder(&mut parsed, text, StrftimeItems::new(format)).ok()?;
    let missing = match (parsed.to_naive_date(), parsed.day()) {
        (Ok(_), _) => None,
        (Err(_), Some(_)) => Some(Missing::Year),
        (Err(_), None) => parsed.set_ordinal(183).ok().and(Some(Missing::Date)),
    };
    if missing.is_some() {
        parsed.set_year(LEAP_YEAR.into()).ok()?;
    }
    let (zone, rest) = zone(rest);
    let decimals = parsed.nanosecond().map_or(0, |_| 3);
    let date = Date {
        local: parsed.to_naive_datetime_with_offset(0).ok()?,
        missing,
        decimals: parsed.second().and(Some(decimals)),
        zone,
        offset: parsed.offset(),
        orders: 0,
    };
    Some((date, rest))
}

/// Guesses a `strftime` format for a timestamp, so that an error can suggest it.
pub(super) fn suggested_format(text: &str) -> Option<String> {
    let fits = |order: &str| {
        let hour = if text.ends_with('M') { 'I' } else { 'H' };
        let mut fields = order.chars().chain([hour, 'M', 'S']);
        let (mut format, mut rest) = (String::new(), text.trim_end_matches(['A', 'P', 'M']));
        while let Some(first) = rest.chars().next() {
            let run = digits(rest).0.len();
            let (part, width) = match (run > 0).then(|| fields.next()) {
                None => (first.to_string().replace('%', "%%"), first.len_utf8()),
                Some(Some('Y')) if run >= 4 => ("%Y".into(), 4),
                Some(Some('Y')) => ("%y".into(), run),
                Some(Some(field)) => (format!("%{field}"), run.min(2)),
                Some(None) => (format!("%{run}f"), run),
            };
            format += &part;
            rest = &rest[width..];
        }
        format += if hour == 'I' { "%p" } else { "" };
        formatted(text, &format).and(Some(format))
    };
    let orders = if text.contains('/') {
        ["mdY", "dmY", "Ymd"]
    } else {
        ["Ymd", "dmY", "mdY"]
    };
    orders.into_iter().find_map(fits)
}
