//! Looks at the first records of a file, so that `fencepost check` can choose between two ways to
//! read it. The streaming [`Reader`](crate::Reader) needs little memory, but it would misread some
//! formats and fields. A file that has one of those must go to the importer for application logs.

use std::sync::Arc;

use super::action::truth;
use super::mapping::{Field, Fields, Mapping};
use super::names::{Rank, Role, has_word};
use super::parser::unnamed_time;
use super::phrase::event_type;
use super::settings::{Input, Settings};
use super::time::instant;
use super::unwrap::{self, Row};
use crate::error::Warnings;
use crate::names::{CONTROLLER, NEMESIS};
use crate::raw::{bare, type_of};
use crate::{EventType, Value};

/// The result of [`survey`], for choosing between the streaming reader and the log importer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Survey {
    /// The file has a format, a field or a notation that only [`import`](super::import) reads.
    pub needs_import: bool,
    /// The events have no index, and their times are dates.
    pub is_ordered_by_wall_clock: bool,
}

/// Looks at up to `rows` rows of a file. It stops at a damaged one, which the reader will report.
pub fn survey(input: &Input, settings: &Settings, rows: usize) -> Survey {
    let mut survey = Survey::default();
    let log = match unwrap::records(input, settings) {
        // The other formats must be read whole, which is too slow for a first look.
        Ok(None) if rows == usize::MAX => unwrap::any(input, settings).ok(),
        other => other.ok().flatten(),
    };
    let Some(mut log) = log else {
        return survey;
    };
    let mut mapping = Mapping::new(settings);
    let (mut dates, mut leases, mut indexed, mut count) = (true, false, false, 0);
    survey.needs_import = !log.streamable;
    while count < rows && !survey.needs_import && (count % 1024 > 0 || !settings.is_late()) {
        let Ok(Some(mut row)) = log.rows.next(&mut Warnings::default()) else {
            break;
        };
        if settings.independent && settings.locks {
            row.split_key();
        }
        let fields = mapping.fields(&row, 0);
        let time = fields.candidates(Role::Time).next();
        dates &= time
            .and_then(|time| instant(&time.value, time.unit()))
            .is_some();
        leases |= settings.leases && (fields.has(Role::Ttl) || fields.has(Role::Expiry));
        indexed |= fields.has(Role::Index);
        count += 1;
        survey.needs_import =
            row.untyped && !row.fields.is_empty() || is_foreign(&row, &fields, settings);
    }
    // Leases can be compared only with times in nanoseconds, so dates must be converted.
    survey.needs_import |= dates && leases;
    survey.is_ordered_by_wall_clock = dates && !indexed && count > 0;
    survey
}

/// Whether a row has a field that the reader does not know and that may change the verdict.
fn is_foreign(row: &Row, fields: &Fields<'_>, settings: &Settings) -> bool {
    let process = text(fields, Role::Process);
    let is_notice = bare(&text(fields, Role::Type)) == "info" && process.parse::<u64>().is_err();
    if matches!(bare(&process), NEMESIS | CONTROLLER) || is_notice && fields.own_format {
        return false;
    }
    let f = text(fields, Role::F);
    let on_lock = settings.locks && !settings.ignores(&f);
    is_foreign_event(fields, settings)
        || settings.tokens
            && (is_missed(fields, Role::Fence) || is_beside(row, fields, Role::Fence))
        || on_lock
            && (has_foreign_lock_fields(row, fields, settings) || has_foreign_refusal(fields))
}

fn text(fields: &Fields<'_>, role: Role) -> Arc<str> {
    fields
        .candidates(role)
        .next()
        .map(Field::text)
        .unwrap_or_default()
}

/// Whether the reader finds a field for this role.
fn is_read(fields: &Fields<'_>, role: Role) -> bool {
    fields
        .candidates(role)
        .any(|field| field.is_own() || field.rank() == Rank::Chosen)
}

fn is_missed(fields: &Fields<'_>, role: Role) -> bool {
    fields.has(role) && !is_read(fields, role)
}

/// Whether a field with this role is next to the value rather than inside it.
fn is_beside(row: &Row, fields: &Fields<'_>, role: Role) -> bool {
    let at_top = |name: &str| name != "value" && row.fields.iter().any(|(top, _)| **top == *name);
    fields.candidates(role).any(|field| at_top(field.path()))
}

fn is_foreign_event(fields: &Fields<'_>, settings: &Settings) -> bool {
    use Role::{Client, F, Host, Index, Key, Message, Outcome, Owner, Process, Type};
    let any = |roles: &[Role]| roles.iter().any(|role| fields.has(*role));
    let instead = |own, others: &[Role]| !is_read(fields, own) && (fields.has(own) || any(others));
    let kind = text(fields, Type);
    let shape = &settings.reading.shape.0;
    let is_nanos = |time: &Field<'_>| time.unit().is_none() && time.value.counted().is_some();
    [Index, Role::Time, F, Key, Role::Value]
        .into_iter()
        .any(|role| is_missed(fields, role))
        || instead(Process, &[Host, Role::Thread, Client, Owner])
        || instead(Type, &[F, Message, Outcome])
        || settings.locks && instead(F, &[Key])
        || !matches!(&*kind, "" | "null")
            && type_of(&kind).is_none()
            && !shape.iter().any(|(_, word)| **word == *kind)
        || shape.iter().any(|(_, theirs)| theirs.contains('+'))
        || fields.has(Role::Time) && !fields.candidates(Role::Time).any(is_nanos)
        || !any(&[Role::Time, Index]) && unnamed_time(fields).is_some()
}

fn has_foreign_lock_fields(row: &Row, fields: &Fields<'_>, settings: &Settings) -> bool {
    let named = |role, usual: &[&str]| {
        fields.candidates(role).any(|f| {
            f.rank() != Rank::Chosen && !usual.contains(&f.path().trim_start_matches("value."))
        })
    };
    let plain_value = fields
        .candidates(Role::Value)
        .any(|f| !matches!(*f.value, Value::Map(_)));
    let is_new = |(ours, theirs): &(String, String)| {
        has_word(
            "owner fence ttl outcome held start end mode weight zone",
            ours,
        ) || ours == "key" && theirs == "value"
            || ours == "time" && settings.leases && fields.has(Role::Ttl)
    };
    settings.reading.shape.0.iter().any(is_new)
        || is_missed(fields, Role::Mode)
        || is_missed(fields, Role::Weight)
        || named(Role::Owner, &["owner"])
        || named(Role::Client, &["client", "client_id"])
        || is_beside(row, fields, Role::Owner) && (plain_value || settings.owner.is_some())
        || settings.leases && is_missed(fields, Role::Ttl)
        || !fields.has(Role::Key) && fields.has(Role::MaybeKey)
        || fields.has(Role::Scope)
}

/// Whether the row says that an operation failed in a way that the checker does not know.
fn has_foreign_refusal(fields: &Fields<'_>) -> bool {
    let denies = |field: &&Field<'_>| {
        let word = event_type(&field.text());
        truth(&field.value) == Some(false) || word.is_some_and(|kind| kind != EventType::Ok)
    };
    let denials = |role| fields.candidates(role).filter(denies);
    let is_plain = |field: &Field<'_>| *field.value == Value::Bool(false);
    let acquires = &*text(fields, Role::F) == "acquire";
    let is_known = |field: &Field<'_>| {
        let name = has_word(
            "held ok acquired granted locked released renewed",
            field.path().trim_start_matches("value."),
        );
        name && field.path().starts_with("value.") && (is_plain(field) || !acquires)
    };
    type_of(&text(fields, Role::Type)) == Some(EventType::Ok)
        && (denials(Role::Outcome).next().is_some()
            || denials(Role::Held).any(|field| !is_known(field))
            || denials(Role::Value).any(|field| !is_plain(field)))
}
