//! Interprets the timestamps of all logs in one import consistently. It picks one order of day and
//! month for dates such as 02/03/2026, and fills in a missing year or date. Times in different
//! zones are an error unless their UTC offsets are known.

use std::collections::BTreeSet;

use chrono::{Datelike, NaiveDateTime, TimeDelta};

use super::date::{self, ANY_ORDER, Missing, ORDERS};
use super::mapping::{Field, Fields};
use super::names::{Role, has_word};
use super::settings::{Settings, quoted};
use super::time::{SECOND, Time, Zone};
use crate::printable;

/// Abbreviations of zones. Those in [`AMBIGUOUS`] are only suggested.
const ZONES: &str = "WET+00 WEST+01 CET+01 CEST+02 EET+02 EEST+03 MSK+03 SGT+08 HKT+08 JST+09 \
                     KST+09 AEST+10 AEDT+11 NZST+12 NZDT+13 EST-05 EDT-04 CDT-05 MST-07 MDT-06 \
                     PST-08 PDT-07 BST+01 IST+05:30 CST-06";
const AMBIGUOUS: &str = "BST IST CST";

/// A time and its precision.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Timestamp {
    pub time: Time,
    /// The digits after the seconds or the unit. A time without seconds has none.
    pub decimals: Option<u8>,
}

/// What is known about dates before the first is read.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Calendar {
    /// The orders of day, month and year that fit the dates.
    pub orders: u8,
    /// A time of the logs, which completes the timestamps that have no year or no date.
    near: Option<NaiveDateTime>,
}

impl Calendar {
    pub(super) fn new(settings: &Settings) -> Calendar {
        let given = |order: &&str| settings.time_format.as_deref() == Some(order);
        let orders = ORDERS.iter().position(given).map_or(ANY_ORDER, |n| 1 << n);
        Calendar { orders, near: None }
    }
}

pub(super) struct Timestamps<'s> {
    settings: &'s Settings,
    calendar: Calendar,
    /// The orders in which dates were read.
    used_orders: u8,
    /// The part of the date that some timestamp omitted, if any did.
    pub missing: Option<Missing>,
    /// Whether a missing year or date was filled in before any full timestamp had been read.
    guessed: bool,
    first_complete: Option<NaiveDateTime>,
    /// The zones whose offset is not known. An empty name stands for times without a zone.
    unknown_zones: BTreeSet<String>,
}

impl<'s> Timestamps<'s> {
    pub(super) fn new(settings: &'s Settings, calendar: Calendar) -> Self {
        Timestamps {
            settings,
            calendar,
            used_orders: 0,
            missing: None,
            guessed: false,
            first_complete: None,
            unknown_zones: BTreeSet::new(),
        }
    }

    /// The orders in which all dates such as 02/03/2026 are valid, or 0 if there was no such date.
    pub(super) fn possible_orders(&self) -> u8 {
        self.calendar.orders * u8::from(self.used_orders != 0)
    }

    /// Returns a calendar for reading the logs again, if later dates showed that earlier ones were
    /// misread.
    pub(super) fn correction(&self) -> Option<Calendar> {
        let (orders, near) = (self.calendar.orders, self.first_complete);
        let wrong = self.used_orders.count_ones() > 1 || self.guessed && near.is_some();
        wrong.then_some(Calendar { orders, near })
    }

    /// The timestamp in a field. `fields` may have its zone or its date.
    pub(super) fn read(
        &mut self,
        field: &Field<'_>,
        fields: &Fields<'_>,
    ) -> Result<Timestamp, String> {
        let format = self.settings.date_format();
        let (text, orders) = (field.text(), self.calendar.orders);
        let number = || Time::number(&field.value, field.unit());
        let whole = |text| {
            let (date, rest) = date::leading(text, format, orders)?;
            // Java writes `+01:00[Europe/Paris]`.
            (rest.trim().is_empty() || !date.zone.is_empty()).then_some(date)
        };
        let joined;
        let Some(mut date) = whole(text.trim()) else {
            let (time, has_fraction) = number().ok_or_else(|| unreadable(field))?;
            let decimals = Some(if has_fraction { 3 } else { 0 });
            return Ok(Timestamp { time, decimals });
        };
        let day = fields
            .candidates(Role::Time)
            .find(|day| day.leaf() == "date");
        if let Some(day) = day.filter(|_| date.missing == Some(Missing::Date)) {
            joined = format!("{} {text}", day.text());
            date = whole(&joined).ok_or_else(|| unreadable(day))?;
            day.use_with(field);
        }
        if date.orders & orders != 0 {
            self.calendar.orders &= date.orders;
            self.used_orders |= 1 << self.calendar.orders.trailing_zeros();
        }
        let local = self.completed(date.local, date.missing, field.role != Role::Expiry);
        let local = local
            .and_utc()
            .timestamp_nanos_opt()
            .ok_or_else(|| unreadable(field))?;
        let time = match date.offset {
            Some(offset) => Time::Zoned(local.saturating_sub(i64::from(offset) * SECOND)),
            None => self.zoned(local, date.zone, fields),
        };
        let decimals = date.decimals.map(|digits| digits.min(9) as u8);
        Ok(Timestamp { time, decimals })
    }

    /// Fills in a missing year or date, so that the time is close to the previous one.
    fn completed(
        &mut self,
        time: NaiveDateTime,
        missing: Option<Missing>,
        is_event: bool,
    ) -> NaiveDateTime {
        let time = match (missing, self.calendar.near) {
            (Some(Missing::Year), Some(near)) => {
                let years = (-1..=1).filter_map(|n| time.with_year(near.year() + n));
                years
                    .min_by_key(|time| (*time - near).abs())
                    .unwrap_or(time)
            }
            (Some(Missing::Date), Some(near)) => {
                let same_day = near.date().and_time(time.time());
                // A log may be silent for most of a day, but it does not step back that far.
                let hours = (same_day - near).num_hours();
                same_day + TimeDelta::days(i64::from(hours <= -12) - i64::from(hours >= 20))
            }
            _ => time,
        };
        if is_event {
            self.guessed |= missing.is_some() && self.calendar.near.is_none();
            self.first_complete = self.first_complete.or(missing.is_none().then_some(time));
            self.missing = self.missing.or(missing);
            self.calendar.near = Some(time);
        }
        time
    }

    fn zoned(&mut self, local: i64, written: &str, fields: &Fields<'_>) -> Time {
        let field = written.is_empty().then(|| fields.get(Role::Zone)).flatten();
        let text = field.map(Field::text);
        let name = text.as_deref().unwrap_or(written);
        // In a field of its own, `+120` may count minutes.
        let is_minutes = field.is_some() && name.len() == 4 && name.parse::<i32>().is_ok();
        let given = self
            .settings
            .zone_names
            .iter()
            .find(|(given, _)| given == name);
        let usual = || usual_offset(name).filter(|_| !has_word(AMBIGUOUS, name));
        let zone = (given.map(|(_, zone)| *zone))
            .or_else(|| Zone::parse(name).filter(|_| !is_minutes))
            .or_else(|| Zone::parse(usual()?))
            .or(self.settings.time_zone);
        if zone.is_none() && self.unknown_zones.len() < 16 && !self.unknown_zones.contains(name) {
            self.unknown_zones.insert(name.to_owned());
        }
        zone.map_or(Time::Local(local), |zone| Time::Zoned(zone.to_utc(local)))
    }

    /// The error for times of unknown zones that must be compared with those of other zones.
    pub(super) fn zone_error(&self, has_absolute_times: bool) -> Option<String> {
        let names = &self.unknown_zones;
        let option = |name: &String| match (name.as_str(), usual_offset(name)) {
            ("", _) => "--time-zone +02:00 or --time-zone UTC".to_owned(),
            (_, offset) => {
                let zone = format!("{name}={}", offset.unwrap_or("+00:00"));
                format!("--time-zone {}", quoted(&zone))
            }
        };
        let options: Vec<String> = names.iter().map(option).collect();
        let otherwise = match names.iter().all(String::is_empty) {
            true => "",
            false => "; if all are in one zone, use --time-zone UTC",
        };
        (names.len() + usize::from(has_absolute_times) > 1).then(|| {
            format!(
                "this time has no zone, or one whose offset is not known, and other times have \
                 another zone: give the offset, such as {}{otherwise}",
                options.join(" ")
            )
        })
    }
}

fn usual_offset(name: &str) -> Option<&'static str> {
    let offset = |zone: &'static str| {
        zone.strip_prefix(name)
            .filter(|o| o.starts_with(['+', '-']))
    };
    ZONES.split_ascii_whitespace().find_map(offset)
}

fn unreadable(field: &Field<'_>) -> String {
    let (path, text) = (field.shown(), field.text());
    let advice = match date::suggested_format(&text) {
        Some(format) => format!("check and use --time-format {}", quoted(&format)),
        None => "give its format with --time-format, in the notation of strftime; name another \
                 field with --fields time=NAME; or join two with --fields time=DATE+TIME"
            .to_owned(),
    };
    format!(
        "`{}` in the field `{path}` is not a time with seconds: {advice}",
        printable(&text)
    )
}
