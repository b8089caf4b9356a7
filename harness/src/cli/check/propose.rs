//! Suggests a value for `--model` if `fencepost check FILE` is run without one. The suggestion
//! follows from the operations and fields in the file, such as acquires that carry fencing tokens.

use std::collections::BTreeSet;

use fencepost_checker::MODELS;
use fencepost_history::import::{Settings, import, survey};
use fencepost_history::{EventType, Process, ReadError, Record, Value};

use super::job::{FIRST_ROWS, Trouble};
use super::origin::Origin;

/// The features of a history that decide which model fits it.
#[derive(Default)]
struct Seen {
    operations: BTreeSet<String>,
    fence: bool,
    shared: bool,
    weight: bool,
    lease: bool,
    owner: bool,
    fenced_write: bool,
    pairs: Pairs,
}

/// The evidence that values are `[key value]` pairs, as with Jepsen's independent keys.
#[derive(Default)]
struct Pairs {
    /// An invocation is `[key nil]` or `[key [old new]]`, which an ordinary value would not be.
    is_shown: bool,
    /// An invocation has no pair.
    is_refuted: bool,
}

impl Pairs {
    /// Notes an event of a client, and returns its value without the key.
    fn see<'v>(&mut self, f: &str, kind: EventType, value: &'v Value) -> &'v Value {
        let (inner, is_telling) = match (f, value.items()) {
            ("cas", Some([_, _, new])) => (Some(new), true),
            ("cas", Some([_, change])) => (change.items().and(Some(change)), true),
            (_, Some([_, inner])) => (Some(inner), *inner == Value::Null && f != "write"),
            _ => (None, false),
        };
        if kind == EventType::Invoke {
            let has_key = value
                .items()
                .and_then(<[_]>::first)
                .is_some_and(|key| key.items().is_none());
            self.is_shown |= is_telling;
            self.is_refuted |= inner.is_none() || !has_key;
        }
        inner.filter(|_| !self.is_refuted).unwrap_or(value)
    }

    fn have_keys(&self) -> bool {
        self.is_shown && !self.is_refuted
    }
}

/// Whether a history needs `--independent`. Most are ruled out by their first operation.
pub(super) fn has_independent_keys(origin: &Origin) -> bool {
    let mut pairs = Pairs::default();
    let records = origin.reader().into_iter().flatten().map_while(Result::ok);
    for Record { event, .. } in records.filter(|r| matches!(r.event.process, Process::Client(_))) {
        pairs.see(&event.f, event.kind, &event.value);
        if pairs.is_refuted || event.key.is_some() {
            return false;
        }
    }
    pairs.have_keys()
}

/// The message for a missing `--model`: what the history contains, and which model fits.
pub(super) fn model(origin: &Origin, mut settings: Settings) -> Result<String, Trouble> {
    (settings.locks, settings.tokens, settings.leases) = (true, true, true);
    if let [input] = &origin.inputs[..]
        && !survey(input, &settings, FIRST_ROWS).needs_import
    {
        return streamed(origin).map_err(Trouble::Read);
    }
    let logs = import(&origin.inputs, &settings).or_else(|as_locks| {
        settings.locks = false;
        import(&origin.inputs, &settings).map_err(|_| Trouble::Import(as_locks))
    })?;
    let mut seen = Seen::default();
    for Record { event, .. } in logs.records() {
        // Every lock model accepts the renewals of a log.
        if !logs.is_lock_log || &*event.f != "renew" || seen.fence {
            seen.see(&event.f, event.kind, &event.value);
        }
    }
    Ok(seen.words())
}

fn streamed(origin: &Origin) -> Result<String, ReadError> {
    let mut seen = Seen::default();
    for record in origin.reader()? {
        let e = match record {
            Ok(r) => r.event,
            // The order does not matter here.
            Err(ReadError::OutOfOrder { .. }) => return whole(origin),
            Err(e) => return Err(e),
        };
        if let Process::Client(_) = e.process {
            seen.see(&e.f, e.kind, &e.value);
        }
    }
    Ok(seen.words())
}

fn whole(origin: &Origin) -> Result<String, ReadError> {
    let mut seen = Seen::default();
    for e in &origin.whole()?.events {
        if let Process::Client(_) = e.process {
            seen.see(&e.f, e.kind, &e.value);
        }
    }
    Ok(seen.words())
}

impl Seen {
    fn see(&mut self, f: &str, kind: EventType, value: &Value) {
        if self.operations.len() < 64 && !self.operations.contains(f) {
            self.operations.insert(f.to_owned());
        }
        let value = self.pairs.see(f, kind, value);
        let has = |m: &str| value.get(m).is_some_and(|v| *v != Value::Null);
        let write = matches!(f, "read" | "write" | "cas");
        self.fence |= has("fence") && !write && kind == EventType::Ok;
        self.fenced_write |= has("fence") && write;
        self.shared |= value.get("mode").and_then(Value::as_str) == Some("shared");
        self.weight |= has("weight");
        self.lease |= has("ttl_ms") || has("ttl");
        self.owner |= ["owner", "client", "client_id"].into_iter().any(has);
    }

    fn words(&self) -> String {
        let names: Vec<&str> = self.operations.iter().map(String::as_str).collect();
        if names.is_empty() {
            return "a history needs --model, and this one has no operation of any client".into();
        }
        let held = names.join(", ");
        let keys = if self.pairs.have_keys() {
            " --independent"
        } else {
            ""
        };
        match self.fits() {
            Some(model) => format!(
                "a history needs --model: this one has the operations {held}; --model {model}{keys} fits them \
                 (`fencepost list models` has the others)"
            ),
            None => format!(
                "a history needs --model, and none knows all of this one's operations ({held}): `fencepost list \
                 models` says what each knows, --map and --ignore do the rest"
            ),
        }
    }

    fn fits(&self) -> Option<&'static str> {
        let all = |known: &[&str]| self.operations.iter().all(|f| known.contains(&f.as_str()));
        let by = |name: &str| MODELS.iter().find(|m| m.name == name).map(|m| m.operations);
        let lock = by("fenced-mutex-leased").is_some_and(all);
        let renewed = !by("fenced-mutex").is_some_and(all);
        if lock {
            return Some(match self {
                s if s.fence && (s.lease || renewed) => "fenced-mutex-leased",
                _ if renewed => return None,
                s if s.fence => "fenced-mutex",
                s if s.shared => "shared",
                s if s.weight => "weighted-semaphore:N",
                s if s.owner => "owner-mutex",
                _ => "mutex",
            });
        }
        let plain = match self.fenced_write {
            true => "fenced-register",
            false => "register",
        };
        [
            plain,
            "cas-register",
            "kv",
            "multi-register",
            "queue",
            "set",
        ]
        .into_iter()
        .find(|name| {
            MODELS
                .iter()
                .any(|m| m.name.starts_with(name) && all(m.operations))
        })
    }
}
