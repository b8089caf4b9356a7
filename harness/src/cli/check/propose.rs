//! Suggests a value for `--model` if `fencepost check FILE` is run without one. The suggestion
//! follows from the operations and fields in the file, such as acquires that carry fencing tokens.
//! A model is suggested only if it can read the file.

use std::collections::{BTreeSet, HashSet};

use fencepost_checker::MODELS;
use fencepost_history::import::{Settings, import, survey};
use fencepost_history::{Event, EventType, Process, ReadError, Record, Value};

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
    /// The processes that have acquired a lock.
    acquirers: HashSet<Process>,
    /// Whether a process released a lock that it had not acquired, which only `mutex` allows.
    has_foreign_release: bool,
    fenced_write: bool,
    /// Whether an invocation is `[key nil]` or `[key [old new]]`, like Jepsen's independent keys.
    keyed: bool,
    /// Whether some invocation is not a `[key value]` pair.
    unkeyed: bool,
}

/// Whether a history needs `--independent`.
pub(super) fn has_independent_keys(origin: &Origin) -> bool {
    streamed(origin, |seen| seen.unkeyed).is_ok_and(|seen| seen.has_keys())
}

/// The message for a missing `--model`: what the history contains, and which model fits.
/// `read` tries a model, with or without `--independent`.
pub(super) fn model(
    origin: &Origin,
    settings: &Settings,
    read: impl Fn(&str, bool) -> Result<(), String>,
) -> Result<String, Trouble> {
    let seen = features(origin, settings.clone())?;
    Ok(seen.words(|model| read(model, seen.has_keys())))
}

fn features(origin: &Origin, mut settings: Settings) -> Result<Seen, Trouble> {
    (settings.locks, settings.tokens, settings.leases) = (true, true, true);
    if let [input] = &origin.inputs[..]
        && !survey(input, &settings, FIRST_ROWS).needs_import
    {
        return streamed(origin, |_| false).map_err(Trouble::Read);
    }
    let logs = import(&origin.inputs, &settings).or_else(|as_locks| {
        settings.locks = false;
        import(&origin.inputs, &settings).map_err(|_| Trouble::Import(as_locks))
    })?;
    let mut seen = Seen::default();
    for Record { event, .. } in logs.records() {
        // Every lock model accepts the renewals of a log.
        if !logs.is_lock_log || &*event.f != "renew" || seen.fence {
            seen.see(&event);
        }
    }
    Ok(seen)
}

/// Collects the features of the history, and stops reading once `is_enough` returns true.
fn streamed(origin: &Origin, is_enough: fn(&Seen) -> bool) -> Result<Seen, ReadError> {
    let (mut seen, mut records) = (Seen::default(), origin.reader()?);
    while let Some(record) = records.next().filter(|_| !is_enough(&seen)) {
        // The order does not matter here.
        if let Err(ReadError::OutOfOrder { .. }) = record {
            origin.whole()?.events.iter().for_each(|e| seen.see(e));
            break;
        }
        seen.see(&record?.event);
    }
    Ok(seen)
}

impl Seen {
    fn see(&mut self, event: &Event) {
        if !matches!(event.process, Process::Client(_)) {
            return;
        }
        let (f, kind) = (&*event.f, event.kind);
        let without_key = match (f, event.value.items()) {
            ("cas", Some([_, change @ Value::List(_)] | [_, _, change])) => Some(change),
            ("cas", _) | (_, Some([Value::List(_), ..])) => None,
            (_, Some([_, value])) => Some(value),
            _ => None,
        };
        if kind == EventType::Invoke {
            self.keyed |= f == "cas" || f != "write" && without_key == Some(&Value::Null);
            self.unkeyed |= without_key.is_none() || event.key.is_some();
        }
        if self.operations.len() < 64 && !self.operations.contains(f) {
            self.operations.insert(f.to_owned());
        }
        match (f, kind) {
            ("acquire", EventType::Ok) => drop(self.acquirers.insert(event.process.clone())),
            ("release", EventType::Ok) => {
                self.has_foreign_release |= !self.acquirers.contains(&event.process);
            }
            _ => {}
        }
        let value = without_key.unwrap_or(&event.value);
        let has = |m: &str| value.get(m).is_some_and(|v| *v != Value::Null);
        let write = matches!(f, "read" | "write" | "cas");
        self.fence |= has("fence") && !write && kind == EventType::Ok;
        self.fenced_write |= has("fence") && write;
        self.shared |= value.get("mode").and_then(Value::as_str) == Some("shared");
        self.weight |= has("weight");
        self.lease |= has("ttl_ms") || has("ttl");
        self.owner |= ["owner", "client", "client_id"].into_iter().any(has);
    }

    fn has_keys(&self) -> bool {
        self.keyed && !self.unkeyed
    }

    /// `read` reads the history with a model, and returns the error if that model rejects it.
    fn words(&self, read: impl Fn(&str) -> Result<(), String>) -> String {
        let names: Vec<&str> = self.operations.iter().map(String::as_str).collect();
        if names.is_empty() {
            return "a history needs --model, and none can be suggested because this one has no client operations".into();
        }
        let held = names.join(", ");
        let keys = if self.has_keys() {
            " --independent"
        } else {
            ""
        };
        match self.fits().map(|model| (model, read(model))) {
            Some((model, Ok(()))) => format!(
                "a history needs --model: this one has the operations {held}; --model {model}{keys} fits them \
                 (`fencepost list models` has the others)"
            ),
            Some((model, Err(why))) => format!(
                "a history needs --model, and none can be suggested (see `fencepost list models`): \
                 {model} has its operations ({held}), but cannot read it: {why}"
            ),
            None => format!(
                "a history needs --model, and no model supports all of its operations ({held}): \
                 see `fencepost list models`, then rename operations with --map or skip them with \
                 --ignore"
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
                s if s.has_foreign_release && !s.owner => "mutex",
                _ => "owner-mutex",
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
