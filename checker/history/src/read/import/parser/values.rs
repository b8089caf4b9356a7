//! Extracts the values of an operation from a record of an application log, such as its fencing
//! token, owner, lease and result.

use super::Parser;
use crate::edn::parse_form;
use crate::raw::text_of;
use crate::read::import::action::{error_field, is_lock_operation, truth};
use crate::read::import::entry::{Entry, Extent};
use crate::read::import::mapping::{Field, Fields};
use crate::read::import::names::{Rank, Role};
use crate::read::import::time::{Time, duration, instant};
use crate::read::import::timestamps::Timestamp;
use crate::{EventType, Value, printable};

impl Parser<'_> {
    fn value(&mut self, fields: &Fields<'_>, role: Role, untyped: bool) -> Option<Value> {
        Some(self.typed(&fields.get(role)?.value, untyped))
    }

    /// Parses an untyped cell as a number, a boolean or a list, if it is one.
    pub(super) fn typed(&mut self, value: &Value, untyped: bool) -> Value {
        let is_form = |text: &&str| {
            let is_number =
                text.starts_with(|c: char| c.is_ascii_digit() || c == '-') && !text.contains(',');
            (is_number || text.starts_with(['[', '"'])) && !text.contains(';')
                || matches!(*text, "true" | "false")
        };
        let form = value.as_str().filter(|_| untyped).filter(is_form);
        let form = form.and_then(|text| parse_form(text, &mut self.interner));
        form.unwrap_or_else(|| value.clone())
    }

    fn fence(&mut self, fields: &Fields<'_>, untyped: bool) -> Option<Value> {
        // A Redis lock's "token" is a random string that names the owner.
        let is_number = |field: &Field<'_>| {
            field.leaf() == "fence"
                || field.rank() == Rank::Chosen
                || field.text().replace(',', ".").parse::<f64>().is_ok()
        };
        let value = &fields.get_if(Role::Fence, is_number)?.value;
        let text = value.as_str().unwrap_or_default();
        // A spreadsheet's 7,00 is 7, but its 7,000 and 1.23E+15 stay text, which the checker
        // refuses.
        let whole = text.trim_end_matches(",00").trim_end_matches(",0");
        Some(match whole.parse::<u64>() {
            Ok(token) if untyped => Value::Int(token.into()),
            _ => self.typed(value, untyped && !text.contains(['e', 'E'])),
        })
    }

    pub(super) fn add_values(
        &mut self,
        fields: &Fields<'_>,
        untyped: bool,
        time: Option<Timestamp>,
        entry: &mut Entry,
    ) -> Result<(), String> {
        let on_lock = self.settings.locks && is_lock_operation(&entry.action.f);
        let value = self.value(fields, Role::Value, untyped);
        entry.set("value", value.filter(|v| !on_lock || truth(v).is_some()));
        entry.set("output", self.value(fields, Role::Output, untyped));
        if let Some(error) = error_field(fields) {
            error.mark_used();
            entry.set("error", Value::Str(text_of(Value::clone(&error.value))));
        }
        if self.settings.tokens {
            entry.set("fence", self.fence(fields, untyped || on_lock));
        }
        if on_lock {
            entry.set("mode", self.value(fields, Role::Mode, false));
            entry.set("weight", self.value(fields, Role::Weight, false));
            self.add_lock_fields(fields, time, entry)?;
        }
        Ok(())
    }

    fn add_lock_fields(
        &mut self,
        fields: &Fields<'_>,
        time: Option<Timestamp>,
        entry: &mut Entry,
    ) -> Result<(), String> {
        let client_owns = fields.own_format && self.mapping.chosen(Role::Owner).is_none();
        let owner = fields
            .get(Role::Owner)
            .or_else(|| fields.get_if(Role::Client, |_| client_owns));
        entry.owner = owner.map(|owner| self.interner.get(&owner.text()));
        entry.lock.is_lock_operation = true;
        let keys = || fields.candidates(Role::Key);
        entry.lock.key_by_value = keys().any(|key| key.path() == "value");
        let is_guess = |key: &Field<'_>| key.path() == "msg.lock" && key.rank() != Rank::Chosen;
        if let (Some(key), true) = (&entry.key, keys().all(is_guess)) {
            entry.lock.may_be_no_lock = self.actions.note_object(fields, key, &entry.place);
        }
        let is_type = |field: &Field<'_>| self.actions.event_type(&field.text()).is_some();
        entry.lock.has_type = entry.action.typed && fields.candidates(Role::Type).any(is_type);
        entry.lock.is_log_line = !fields.own_format;
        if self.settings.leases {
            self.add_lease(fields, time, entry)?;
        }
        if entry.action.kind != Some(EventType::Invoke) {
            self.add_result(fields, entry)?;
        }
        let is_plain_line = !fields.own_format && entry.extent != Extent::HoldStart;
        // An error casts doubt on a success, but does not prove that nothing happened.
        if is_plain_line && entry.succeeded() && entry.get("error").is_some() {
            entry.action.kind = Some(EventType::Info);
        }
        Ok(())
    }

    /// Adds the lease as `ttl_ms`, or as `ttl` if its unit is not known.
    fn add_lease(
        &mut self,
        fields: &Fields<'_>,
        time: Option<Timestamp>,
        entry: &mut Entry,
    ) -> Result<(), String> {
        let may_grant = &*entry.action.f != "release" && entry.action.kind != Some(EventType::Fail);
        // "waiting for 5s" is no lease.
        let is_lease = |field: &Field<'_>| {
            field.path() != "msg.ttl" || may_grant && entry.action.kind == Some(EventType::Ok)
        };
        let field = fields
            .get_if(Role::Ttl, is_lease)
            .or_else(|| fields.get_if(Role::Expiry, |_| may_grant));
        let Some(field) = field else {
            return Ok(());
        };
        let is_date = field.role == Role::Expiry && instant(&field.value, field.unit()).is_some();
        if let Some((number, unit)) = duration(&field.value).filter(|_| !is_date) {
            match unit.or(field.unit()) {
                Some(unit) => entry.set("ttl_ms", Value::Float(number * unit.nanos() as f64 / 1e6)),
                None => entry.set("ttl", Value::Float(number)),
            }
            return Ok(());
        }
        let end = self.timestamps.read(field, fields).ok();
        let is_local = |stamp: Timestamp| matches!(stamp.time, Time::Local(_));
        let between = |(start, end): (Timestamp, Timestamp)| {
            let (from, to) = (start.time.since_epoch()?, end.time.since_epoch()?);
            (is_local(start) == is_local(end)).then_some(to.checked_sub(from)?)
        };
        let nanos = time.zip(end).and_then(between);
        let nanos = nanos.ok_or_else(|| {
            format!(
                "`{}` in the field `{}` is not a duration such as 30s, nor a date that can be compared \
                 with the event's time: if the field is not the lease, use --fields ttl=-",
                printable(&field.text()),
                field.shown()
            )
        })?;
        // A lease of 0 would mean that the lock never expires.
        (entry.lock.ttl_ms, entry.lock.ttl_by_expiry) = ((nanos as f64 / 1e6).max(1.0), true);
        Ok(())
    }

    /// Sets `held` if the row says whether the operation succeeded.
    fn add_result(&mut self, fields: &Fields<'_>, entry: &mut Entry) -> Result<(), String> {
        // In `released=false` on an acquire, the field is about another operation.
        let about = |field: &Field<'_>| {
            let is = |words: &[&str]| words.iter().any(|word| field.leaf().ends_with(word));
            match &*entry.action.f {
                _ if field.rank() == Rank::Weak && truth(&field.value).is_none() => false,
                f if is(&["acquired", "granted", "locked", "obtained"]) => {
                    matches!(f, "acquire" | "held")
                }
                f => f == "release" || !is(&["released"]),
            }
        };
        let flag = fields.get_if(Role::Held, about);
        if let Some(field) = flag.filter(|f| *f.value != Value::Null && truth(&f.value).is_none()) {
            let (name, text) = (field.shown(), printable(&field.text()).into_owned());
            return Err(format!(
                "`{text}` in the field `{name}` is neither true nor false: if the field is not a \
                 result, use --fields held=-"
            ));
        }
        let words = fields.either(Role::Outcome, Role::Output);
        let mut results: Vec<&Value> = flag.into_iter().chain(words).map(|f| &*f.value).collect();
        results.retain(|result| **result == Value::Null || truth(result).is_some());
        // With a token, or as the token, the value is not the result.
        let may_be_result = results.is_empty() && entry.get("fence").is_none();
        let value = may_be_result.then(|| entry.get("value")).flatten();
        entry.lock.held_by_value = value.is_some();
        results.extend(&value);
        let chosen = |result: &Value| self.actions.chosen_type(&result.clone().into_name());
        let said = |result: &Value| {
            chosen(result).map_or(truth(result), |kind| Some(kind == EventType::Ok))
        };
        let refusal = results.iter().find(|result| said(result) == Some(false));
        let Some(result) = refusal.or(results.first()) else {
            return Ok(());
        };
        entry.lock.zero = flag.is_none() && chosen(result).is_none() && result.counted() == Some(0);
        entry.lock.held = Some(said(result));
        entry.action.kind.get_or_insert(EventType::Ok);
        Ok(())
    }
}
