//! Pairs entries into operations, and finds the owner of each lock operation.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};

use super::action::is_lock_operation;
use super::entry::Entry;
use super::settings::{ImportError, Settings};
use super::timeline::Timed;
use crate::{EventType, Value, printable};

/// An operation, by the positions of its entries. If one row tells all of it, they are the same.
pub(super) struct Call {
    pub first: usize,
    pub last: Option<usize>,
    /// The owner, if it is an operation on a lock.
    pub owner: Option<Arc<str>>,
}

#[derive(Default)]
pub(super) struct Calls {
    pub all: Vec<Call>,
    /// The number of operations that have one line and no start.
    pub instants: u64,
    /// The number of `info` events of processes that had invoked nothing.
    pub notices: u64,
    /// The number of releases and renewals of grants from before the logs.
    pub earlier: u64,
    /// The number of releases that follow a grant to another owner.
    pub late: u64,
    /// The number of releases of grants that were already reported as lost.
    pub after_loss: u64,
}

impl Call {
    pub(super) fn entries<'e>(&self, entries: &'e [Timed]) -> (&'e Entry, Option<&'e Entry>) {
        (
            &entries[self.first].entry,
            self.last.map(|last| &entries[last].entry),
        )
    }

    pub(super) fn key<'e>(&self, entries: &'e [Timed]) -> Option<&'e Arc<str>> {
        let (first, last) = self.entries(entries);
        first.key.as_ref().or_else(|| last?.key.as_ref())
    }

    /// A lock field of the completion, or else of the invocation.
    pub(super) fn field<'e>(&self, entries: &'e [Timed], name: &str) -> Option<&'e Value> {
        let (first, last) = self.entries(entries);
        last.and_then(|last| last.lock.get(name))
            .or_else(|| first.lock.get(name))
    }

    /// Whether the completion says that the lock was granted or held, if it says so at all.
    pub(super) fn held<'e>(&self, entries: &'e [Timed]) -> Option<&'e Value> {
        let (first, last) = self.entries(entries);
        let last = last?;
        let single = self.last == Some(self.first);
        let repeats = if single {
            last.lock.key_by_value
        } else {
            first.value == last.value
        };
        last.lock
            .get("held")
            .filter(|_| !(last.lock.held_by_value && repeats))
    }

    /// Whether it succeeded, or may have because it returned 0.
    pub(super) fn succeeded(&self, entries: &[Timed]) -> bool {
        let kind = self.entries(entries).1.and_then(|last| last.action.kind);
        let zero = self.entries(entries).1.is_some_and(|last| last.lock.zero);
        kind == Some(EventType::Ok) && (zero || self.held(entries) != Some(&Value::Bool(false)))
    }
}

/// Decides what rows mean that only name an operation. In a log that also has "acquired", an
/// "acquire" is the request. In any other log, it is the grant.
pub(super) fn settle_types(entries: &mut [Entry], settings: &Settings) -> Result<(), ImportError> {
    let paired = entries.iter().any(is_typed_invocation);
    let succeeded = |e: &&Entry| {
        e.action.kind == Some(EventType::Ok) && e.lock.get("held") != Some(&Value::Bool(false))
    };
    let completed: HashSet<Arc<str>> = entries
        .iter()
        .filter(succeeded)
        .map(|e| e.action.f.clone())
        .collect();
    for entry in entries
        .iter_mut()
        .filter(|entry| entry.action.kind.is_none())
    {
        let whole = entry.returned.is_some();
        if !whole && (paired || !settings.locks) {
            return Err(entry
                .place
                .error("type is missing; if it has another name here, --fields type=NAME"));
        }
        entry.action.kind = Some(match (whole, &entry.error) {
            (_, Some(_)) => EventType::Info,
            (false, None) if completed.contains(&entry.action.f) => EventType::Invoke,
            _ => EventType::Ok,
        });
    }
    Ok(())
}

fn is_typed_invocation(entry: &Entry) -> bool {
    entry.action.typed && entry.action.kind == Some(EventType::Invoke)
}

/// Removes the lines that a log collector delivered twice, and returns their number. Without a
/// token, two equal lines within a whole second may be two operations.
pub(super) fn remove_copies(entries: &mut Vec<Timed>, is_coarse: bool) -> u64 {
    let before = entries.len();
    entries.dedup_by(|Timed { entry: a, .. }, Timed { entry: b, .. }| {
        (a.time, &a.process, &a.key, &a.action.f, a.action.kind)
            == (b.time, &b.process, &b.key, &b.action.f, b.action.kind)
            && (&a.lock.owner, &a.lock.rest) == (&b.lock.owner, &b.lock.rest)
            && a.time.is_some()
            && !a.action.typed
            && (!is_coarse || a.lock.get("fence").is_some())
    });
    (before - entries.len()) as u64
}

/// Whether two entries of one process may belong to one operation.
fn matches(first: &Entry, last: &Entry) -> bool {
    let agree = |a: &Option<Arc<str>>, b: &Option<Arc<str>>| a.is_none() || b.is_none() || a == b;
    first.action.f == last.action.f
        && (agree(&first.key, &last.key) || last.lock.key_by_value)
        && agree(&first.lock.owner, &last.lock.owner)
}

pub(super) fn pair(entries: &[Timed], settings: &Settings) -> Result<Calls, ImportError> {
    let invocations = entries
        .iter()
        .filter(|timed| is_typed_invocation(&timed.entry));
    let paired: HashSet<(&str, &str)> = invocations
        .map(|t| (&*t.entry.place.input, &*t.entry.action.f))
        .collect();
    let mut calls = Calls::default();
    let mut open: HashMap<&Option<Arc<str>>, Vec<usize>> = HashMap::new();
    for (
        at,
        Timed {
            entry, returned, ..
        },
    ) in entries.iter().enumerate()
    {
        let call = |last| Call {
            first: at,
            last,
            owner: None,
        };
        if entry.returned.is_some() {
            calls.all.push(call(returned.map(|_| at)));
            continue;
        }
        let open = open.entry(&entry.process).or_default();
        let same = open
            .iter()
            .position(|n| matches(&entries[calls.all[*n].first].entry, entry));
        let f = printable(&entry.action.f);
        match (entry.action.kind, same) {
            (Some(EventType::Invoke), Some(_)) if entry.action.typed => {
                return Err(entry.place.error(format!(
                    "this process starts a second {f} before its first has completed: if a field \
                     tells them apart, add it, as in --fields process=host+thread"
                )));
            }
            // A client that retries has been waiting since its first attempt.
            (Some(EventType::Invoke), Some(_)) => {}
            (Some(EventType::Invoke), None) => {
                open.push(calls.all.len());
                calls.all.push(call(None));
            }
            (_, Some(n)) => calls.all[open.swap_remove(n)].last = Some(at),
            (kind, None) => {
                let strict = paired.contains(&(&*entry.place.input, &*entry.action.f));
                let on_lock = settings.locks && is_lock_operation(&entry.action.f);
                if kind == Some(EventType::Info)
                    && entry.action.typed
                    && (strict || !on_lock)
                    && open.is_empty()
                {
                    calls.notices += 1;
                } else if entry.action.typed && (strict || !settings.locks) {
                    return Err(entry.place.error(format!(
                        "this completes {f}, but its process has no such operation open: the \
                         history begins in the middle, or the key or owner differs"
                    )));
                } else {
                    calls.instants += 1;
                    calls.all.push(call(Some(at)));
                }
            }
        }
    }
    Ok(calls)
}

/// Refuses a history in which only some operations name their key.
pub(super) fn check_keys(
    calls: &Calls,
    entries: &[Timed],
    settings: &Settings,
    field: &str,
) -> Result<(), ImportError> {
    let matters = |call: &&Call| {
        let (first, last) = call.entries(entries);
        let ignored = settings.ignore.iter().any(|f| **f == *first.action.f);
        !ignored && last.is_none_or(|last| last.action.kind != Some(EventType::Fail))
    };
    let find = |keyed: bool| {
        calls
            .all
            .iter()
            .filter(matters)
            .find(|call| call.key(entries).is_some() == keyed)
    };
    match (find(true), find(false)) {
        (Some(with), Some(without)) => {
            let [with, without] = [with, without].map(|call| &entries[call.first].entry.place);
            let mut other = format!("line {}", with.line);
            if with.input != without.input {
                other = format!("{other} of {}", with.input);
            }
            Err(without.error(format!(
                "this event has no key, but {other} has the field `{field}`: add it to every event, \
                 or use --fields key=- if all events are about one object"
            )))
        }
        _ => Ok(()),
    }
}

/// A warning that the logs name no key, or two keys that may be one.
pub(super) fn note_on_keys(calls: &Calls, entries: &[Timed]) -> Option<String> {
    let (mut seen, mut plain) = (HashSet::new(), HashMap::new());
    for key in calls.all.iter().filter_map(|call| call.key(entries)) {
        let letters = || {
            key.trim_matches(|c: char| !c.is_alphanumeric())
                .to_lowercase()
        };
        if seen.insert(key)
            && let Some(other) = plain.insert(letters(), key)
        {
            return Some(format!(
                "the keys {other:?} and {key:?} are checked separately"
            ));
        }
    }
    let note =
        "no field is a key, so all events are about one object: if one is, use --fields key=NAME";
    seen.is_empty().then(|| note.to_owned())
}

/// What is known about the grants of one lock so far.
#[derive(Default)]
struct Grants<'e> {
    by_process: HashMap<&'e str, Arc<str>>,
    by_token: HashMap<Arc<str>, Arc<str>>,
    /// The owners that have asked for the lock, each with its last acquire if that returned 0.
    owners: HashMap<Arc<str>, Option<&'e Entry>>,
}

/// Gives each lock operation its owner: the one that it names, or that of the grant with its token,
/// or the one that its process last acquired the lock for, or the process. `doubt` is why a release
/// by a stranger may be a misreading.
pub(super) fn find_owners(
    calls: &mut Calls,
    entries: &[Timed],
    may_begin_held: bool,
    doubt: Option<&str>,
) -> Result<(), ImportError> {
    let mut locks: HashMap<Option<&Arc<str>>, Grants<'_>> = HashMap::new();
    let mut kept = Vec::with_capacity(calls.all.len());
    for mut call in std::mem::take(&mut calls.all) {
        let (first, last) = call.entries(entries);
        if !is_lock_operation(&first.action.f) {
            kept.push(call);
            continue;
        }
        let grants = locks.entry(call.key(entries)).or_default();
        let process = first.process.clone().unwrap_or_default();
        let name = first.process.as_deref().unwrap_or_default();
        let named = last
            .and_then(|last| last.lock.owner.clone())
            .or_else(|| first.lock.owner.clone());
        let token = call
            .field(entries, "fence")
            .map(|token| token.clone().into_name());
        if &*first.action.f == "acquire" {
            let owner = named
                .or_else(|| grants.by_process.get(name).cloned())
                .unwrap_or(process);
            let refused = last.is_some_and(|last| last.action.kind == Some(EventType::Fail));
            if !refused || !grants.by_process.contains_key(name) {
                grants.by_process.insert(name, owner.clone());
            }
            grants.by_token.extend(token.zip(Some(owner.clone())));
            let zero = last.filter(|last| last.lock.zero && call.held(entries).is_some());
            if zero.is_none() || !grants.owners.contains_key(&owner) {
                grants.owners.insert(owner.clone(), zero);
            }
            call.owner = Some(owner);
        } else if &*first.action.f != "held" {
            let by_token = token.and_then(|token| grants.by_token.get(&token));
            // If the process is the owner, the token of another owner does not change that.
            let by_token = by_token.filter(|_| !grants.owners.contains_key(name));
            let implied = by_token.or(grants.by_process.get(name)).cloned();
            let owner = named.or(implied).unwrap_or(process);
            match (grants.owners.get(&owner), doubt) {
                (Some(Some(zero)), _) if call.succeeded(entries) => {
                    return Err(zero.place.error(ZERO));
                }
                (None, _) if may_begin_held && grants.owners.is_empty() && !first.action.typed => {
                    calls.earlier += 1;
                    continue;
                }
                (None, Some(doubt)) if call.succeeded(entries) => {
                    let (owner, f) = (printable(&owner), &first.action.f);
                    return Err(first
                        .place
                        .error(format!("no acquire by {owner} precedes this {f}: {doubt}")));
                }
                _ => call.owner = Some(owner),
            }
        }
        kept.push(call);
    }
    calls.all = kept;
    Ok(())
}

const ZERO: &str = "this acquire returned 0, yet its client goes on to release the lock: use \
                    --fields ok=0 if 0 means success, or --fields fail=0 if it means a refusal";
