//! Fields that change the meaning of another field: a zone, a namespace and an expiry time.

use std::sync::Arc;

use hashbrown::HashMap;

use super::fields::{Field, Fields};
use super::names::Role;
use super::time::{Time, Zone};
use crate::printable;

/// The values that earlier rows had.
#[derive(Default)]
pub(super) struct Qualifiers {
    /// The first zone that is not an offset, such as `Europe/Paris`.
    named_zone: Option<Arc<str>>,
    /// The first value of each field such as `namespace`, by that field's name and the key.
    scopes: HashMap<(String, Option<Arc<str>>), Arc<str>>,
}

impl Qualifiers {
    /// Applies the row's zone to a time that has none. `has_default` is true with `--time-zone`.
    pub(super) fn zoned(
        &mut self,
        time: Option<Time>,
        fields: &Fields<'_>,
        has_default: bool,
    ) -> Result<Option<Time>, String> {
        let Some(Time::Local(local)) = time else {
            return Ok(time);
        };
        if let Some((field, zone)) = offset(fields) {
            fields.record(field);
            return Ok(Some(Time::Zoned(zone.to_utc(local))));
        }
        let Some(field) = fields.candidates(Role::Zone).next() else {
            return Ok(time);
        };
        let text = field.text();
        if has_default || *self.named_zone.get_or_insert_with(|| text.clone()) == text {
            return Ok(time);
        }
        Err(format!(
            "the field `{}` differs between events, and `{}` is not an offset such as +02:00: write \
             offsets, or if all times are in one zone, give it, such as --time-zone UTC",
            field.path(),
            printable(&text)
        ))
    }

    /// Refuses a log in which one key occurs in two namespaces.
    pub(super) fn check_scope(&mut self, fields: &Fields<'_>) -> Result<(), String> {
        let key = fields.candidates(Role::Key).next();
        for field in fields.candidates(Role::Scope) {
            let first = self.scopes.entry((field.path(), key.map(Field::text)));
            if *first.or_insert_with(|| field.text()) == field.text() {
                continue;
            }
            let name = field.path();
            let (apart, together) = match key.map(Field::path) {
                Some(key) => (format!("{name}+{key}"), key),
                None => (name.clone(), "-".to_owned()),
            };
            return Err(format!(
                "the field `{name}` differs between events of one lock: if these are different \
                 locks, use --fields key={apart}; otherwise use --fields key={together}"
            ));
        }
        Ok(())
    }
}

/// The row's offset from UTC. `+120` is not one, because it may count minutes.
fn offset<'f, 'r>(fields: &'f Fields<'r>) -> Option<(&'f Field<'r>, Zone)> {
    fields.candidates(Role::Zone).find_map(|field| {
        let text = field.text();
        let is_minutes = text.len() == 4 && text.parse::<i32>().is_ok();
        let zone = text.parse::<Zone>().ok().filter(|_| !is_minutes)?;
        Some((field, zone))
    })
}

/// The milliseconds from `time` until the end of the lease, if a field such as `expires_at` has it.
pub(super) fn remaining_lease(
    fields: &Fields<'_>,
    time: Option<Time>,
) -> Result<Option<f64>, String> {
    let Some(field) = fields.get(Role::Expiry)? else {
        return Ok(None);
    };
    let end = match (Time::parse(&field.value, field.unit), offset(fields)) {
        (Some(Time::Local(local)), Some((_, zone))) => Some(Time::Zoned(zone.to_utc(local))),
        (end, _) => end,
    };
    let is_local = |time: Time| matches!(time, Time::Local(_));
    let nanos = time
        .zip(end)
        .filter(|(time, end)| is_local(*time) == is_local(*end))
        .and_then(|(time, end)| end.since_epoch()?.checked_sub(time.since_epoch()?));
    match nanos {
        // A lease of 0 would mean that the lock never expires.
        Some(nanos) => Ok(Some((nanos as f64 / 1e6).max(1.0))),
        None => Err(format!(
            "the field `{}` may be the end of the lease, but cannot be compared with the event's \
             time: write both as dates with a zone, or ignore the field with --fields ttl=-",
            field.path()
        )),
    }
}
