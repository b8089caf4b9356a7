//! Groups the events parsed from application logs into operations, by pairing each request with its
//! response. It also finds the owner of each lock operation, even if the log line names none.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use unicode_normalization::UnicodeNormalization;

use super::entry::{Entry, Extent};
use super::evidence::Source;
use super::settings::{ImportError, Settings};
use crate::{EventType, Value, printable};

/// An operation, given by the positions of its first and last entry. They are equal if one row
/// describes the whole operation.
pub(super) struct Call {
    pub first: usize,
    pub last: Option<usize>,
    pub source: Source,
    /// For a grant in a log, the last entry that shows its holder.
    pub last_seen: Option<usize>,
}

#[derive(Default)]
pub(super) struct Calls {
    pub all: Vec<Call>,
    /// The number of operations that have one line and no start.
    pub instants: u64,
    /// The number of `info` events of processes that had invoked nothing.
    pub notices: u64,
    /// The number of lock operations that add nothing to the lines before them.
    pub redundant: u64,
    /// The entries of the releases that follow a grant to another owner.
    pub late: Vec<usize>,
    /// The number of releases by an owner that had no grant.
    pub orphans: u64,
    /// The number of grants to an owner that already had one.
    pub reentries: u64,
    /// The number of acquires that were refused to an owner that had a grant.
    pub refused_holders: u64,
    /// The entries of grants to an owner that had not released its last one. The flag is true if
    /// the owner went on to release both, so that its two holds overlap.
    pub second_grants: Vec<(usize, bool)>,
    pub has_release: bool,
    pub has_handoff: bool,
}

impl Call {
    pub(super) fn new(first: usize, last: Option<usize>) -> Call {
        Call {
            first,
            last,
            source: Source::Line,
            last_seen: None,
        }
    }

    /// The entry at which this call certainly begins or ends a hold. That is the response of an
    /// acquire, and the request of any other operation.
    pub(super) fn decisive_entry(&self, entries: &[Entry]) -> usize {
        match &*entries[self.first].action.f {
            "acquire" => self.last.unwrap_or(self.first),
            _ => self.first,
        }
    }

    pub(super) fn token(&self, entries: &[Entry]) -> Option<Value> {
        let token = self.last.and_then(|last| entries[last].get("fence"));
        token.or_else(|| entries[self.first].get("fence"))
    }

    pub(super) fn entries<'e>(&self, entries: &'e [Entry]) -> (&'e Entry, Option<&'e Entry>) {
        (&entries[self.first], self.last.map(|last| &entries[last]))
    }

    pub(super) fn key<'e>(&self, entries: &'e [Entry]) -> Option<&'e Arc<str>> {
        let (first, last) = self.entries(entries);
        first.key.as_ref().or_else(|| last?.key.as_ref())
    }

    /// Whether the completion says that the lock was granted or held, if it says so at all.
    pub(super) fn held(&self, entries: &[Entry]) -> Option<Option<bool>> {
        let (first, last) = self.entries(entries);
        let last = last?;
        let repeats = if self.last == Some(self.first) {
            last.lock.key_by_value
        } else {
            first.get("value") == last.get("value")
        };
        let is_echo = last.lock.held_by_value && repeats;
        if is_echo { None } else { last.lock.held }
    }

    /// Whether the operation succeeded. A result of 0 counts, because it may mean success.
    pub(super) fn succeeded(&self, entries: &[Entry]) -> bool {
        let kind = self.entries(entries).1.and_then(|last| last.action.kind);
        let zero = self.entries(entries).1.is_some_and(|last| last.lock.zero);
        kind == Some(EventType::Ok) && (zero || self.held(entries) != Some(Some(false)))
    }
}

/// Assigns a type to rows that only name an operation. If the log also has "acquired", then
/// "acquire" is the request. Otherwise it is the grant.
pub(super) fn settle_types(entries: &mut [Entry], settings: &Settings) -> Result<(), ImportError> {
    let paired = entries.iter().any(is_typed_invocation);
    let successes = entries.iter().filter(|entry| entry.succeeded());
    let completed: HashSet<Arc<str>> = successes.map(|entry| entry.action.f.clone()).collect();
    for entry in entries.iter_mut().filter(|e| e.action.kind.is_none()) {
        let whole = entry.extent != Extent::Event;
        if !whole && (paired || !settings.locks) {
            let what = "type is missing; if it has another name here, use --fields type=NAME";
            return Err(entry.place.error(what));
        }
        entry.action.kind = Some(match (whole, entry.get("error")) {
            (_, Some(_)) => EventType::Info,
            (false, None) if completed.contains(&entry.action.f) => EventType::Invoke,
            _ => EventType::Ok,
        });
    }
    Ok(())
}

/// Marks rows with a type as part of a complete history rather than a log. This requires an
/// explicit invocation, because a log may have a field named `type` too.
pub(super) fn recognise_history(entries: &mut [Entry]) {
    let invokes = |entry: &Entry| is_typed_invocation(entry) || entry.extent == Extent::Call;
    if entries.iter().any(|e| e.lock.has_type && invokes(e)) {
        for entry in entries.iter_mut().filter(|entry| entry.lock.has_type) {
            entry.lock.is_log_line = false;
        }
    }
}

fn is_typed_invocation(entry: &Entry) -> bool {
    entry.action.typed && entry.action.kind == Some(EventType::Invoke)
}

/// Gives a release or renewal that names no lock the only one that its process holds.
pub(super) fn inherit_keys(entries: &mut [Entry]) {
    let mut held: HashMap<Option<Arc<str>>, Vec<Arc<str>>> = HashMap::new();
    for entry in entries.iter_mut().filter(|entry| entry.lock.is_log_line) {
        let keys = held.entry(entry.process.clone()).or_default();
        if let (None, [only], true) = (&entry.key, &keys[..], &*entry.action.f != "acquire") {
            entry.key = Some(only.clone());
        }
        let Some(key) = &entry.key else { continue };
        let (f, kind) = (&*entry.action.f, entry.action.kind);
        if f == "acquire" && kind == Some(EventType::Ok) && !keys.contains(key) && keys.len() < 64 {
            keys.push(key.clone());
        } else if f == "release" && kind != Some(EventType::Invoke) {
            keys.retain(|held| held != key);
        }
    }
}

/// Whether two entries of one process may belong to one operation.
fn matches(first: &Entry, last: &Entry) -> bool {
    let agree = |a: &Option<Arc<str>>, b: &Option<Arc<str>>| a.is_none() || b.is_none() || a == b;
    first.action.f == last.action.f
        && (agree(&first.key, &last.key) || last.lock.key_by_value)
        && agree(&first.owner, &last.owner)
}

pub(super) fn pair(entries: &[Entry], settings: &Settings) -> Result<Calls, ImportError> {
    let invocations = entries.iter().filter(|entry| is_typed_invocation(entry));
    let paired: HashSet<_> = invocations.map(|e| (&e.place.input, &e.action.f)).collect();
    let mut calls = Calls::default();
    let mut open: HashMap<&Option<Arc<str>>, Vec<usize>> = HashMap::new();
    for (at, entry) in entries.iter().enumerate() {
        let call = |last| Call::new(at, last);
        if entry.extent != Extent::Event {
            let returned = (entry.extent != Extent::OpenCall).then_some(at);
            calls.all.push(call(returned));
            continue;
        }
        let open = open.entry(&entry.process).or_default();
        let is_same = |n: &usize| matches(&entries[calls.all[*n].first], entry);
        let same = open.iter().position(is_same);
        let f = printable(&entry.action.f);
        match (entry.action.kind, same) {
            (Some(EventType::Invoke), Some(_)) if entry.action.typed => {
                return Err(entry.place.error(format!(
                    "this process starts a second {f} before its first has completed: if a field \
                     tells them apart, add it, as in --fields process=host+thread"
                )));
            }
            // An earlier attempt keeps an unknown outcome.
            (Some(EventType::Invoke), earlier) => {
                earlier.map(|n| open.swap_remove(n));
                open.push(calls.all.len());
                calls.all.push(call(None));
            }
            (_, Some(n)) => calls.all[open.swap_remove(n)].last = Some(at),
            (kind, None) => {
                let strict = paired.contains(&(&entry.place.input, &entry.action.f));
                let may_be_notice = (strict || !entry.lock.is_lock_operation) && open.is_empty();
                if kind == Some(EventType::Info) && entry.action.typed && may_be_notice {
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
    entries: &[Entry],
    settings: &Settings,
    field: &str,
) -> Result<(), ImportError> {
    let matters = |call: &&Call| {
        let (first, last) = call.entries(entries);
        !settings.ignores(&first.action.f)
            && last.is_none_or(|last| last.action.kind != Some(EventType::Fail))
    };
    let find = |keyed: bool| {
        let mut effective = calls.all.iter().filter(matters);
        let call = effective.find(|call| call.key(entries).is_some() == keyed)?;
        Some(&entries[call.first].place)
    };
    let (Some(with), Some(without)) = (find(true), find(false)) else {
        return Ok(());
    };
    let mut other = format!("line {}", with.line);
    if with.input != without.input {
        other = format!("{other} of {}", with.input);
    }
    let inherit = match field {
        "msg.lock" => {
            "use --fields key=msg.lock if it is about the only lock that its client holds"
        }
        _ => "add it to every event",
    };
    Err(without.error(format!(
        "this event has no key, but {other} has the field `{field}`: {inherit}, \
         or use --fields key=- if all events are about one object"
    )))
}

/// Returns a warning if the logs name no key, or have two keys that may be the same lock.
pub(super) fn note_on_keys(calls: &Calls, entries: &[Entry]) -> Option<String> {
    let (mut seen, mut plain) = (HashSet::new(), HashMap::new());
    for key in calls.all.iter().filter_map(|call| call.key(entries)) {
        let letters = || {
            let composed: String = key.nfkc().collect();
            let lower = composed.to_lowercase();
            lower
                .trim_matches(|c: char| !c.is_alphanumeric())
                .to_owned()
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

/// Identifies the program that a thread belongs to, by its log file and process name.
type Program = (Arc<str>, String);

fn program(entry: &Entry) -> Option<Program> {
    let name = entry.process.as_ref().filter(|_| entry.lock.has_thread)?;
    let (process, _thread) = name.rsplit_once('/').unwrap_or_default();
    Some((entry.place.input.clone(), process.into()))
}

/// What is known about the grants of one lock so far.
#[derive(Default)]
struct Grants {
    by_process: HashMap<Arc<str>, Arc<str>>,
    by_token: HashMap<Arc<str>, Arc<str>>,
    /// The owners that have requested the lock. Each has the entry of its last acquire, if that
    /// returned 0, and its number of unreleased grants.
    owners: HashMap<Arc<str>, (Option<usize>, u64)>,
    /// For each program with threads, the owner of its latest grant.
    by_program: HashMap<Program, Arc<str>>,
}

impl Grants {
    /// The owner for which a process acts, if its line names none.
    fn holder(&self, process: Arc<str>, token: Option<Arc<str>>) -> Arc<str> {
        // If the process is the owner, the token of another owner does not change that.
        let by_token = token
            .and_then(|token| self.by_token.get(&token))
            .filter(|_| !self.owners.contains_key(&process));
        let known = by_token.or(self.by_process.get(&process));
        known.cloned().unwrap_or(process)
    }

    /// The owner for which a thread renews a lock that it has never requested, as a watchdog does.
    fn watched(&mut self, renewal: &Entry, thread: Arc<str>) -> Arc<str> {
        match program(renewal).filter(|_| !self.owners.contains_key(&thread)) {
            Some(program) => self.by_program.entry(program).or_insert(thread).clone(),
            None => thread,
        }
    }
}

/// Assigns an owner to each lock operation. In order of preference, that is the owner that the line
/// names, the owner of the grant with its token, the owner for which its process last acquired the
/// lock, or the process itself.
pub(super) fn find_owners(
    calls: &mut Calls,
    entries: &mut [Entry],
    steps_back: bool,
) -> Result<(), ImportError> {
    let mut locks: HashMap<Option<Arc<str>>, Grants> = HashMap::new();
    for call in &calls.all {
        let (first, last) = call.entries(entries);
        if !first.lock.is_lock_operation || &*first.action.f == "held" {
            entries[call.first].owner = None;
            continue;
        }
        let grants = locks.entry(call.key(entries).cloned()).or_default();
        let process = first.process.clone().unwrap_or_default();
        let named = last.and_then(|last| last.owner.clone());
        let named = named.or_else(|| first.owner.clone());
        let token = call.token(entries).map(Value::into_name);
        let succeeded = call.succeeded(entries);
        let owner = if &*first.action.f == "acquire" {
            let owner = named.unwrap_or_else(|| grants.holder(process.clone(), None));
            let refused = last.is_some_and(|last| last.action.kind == Some(EventType::Fail));
            if !refused || !grants.by_process.contains_key(&process) {
                grants.by_process.insert(process, owner.clone());
            }
            grants.by_token.extend(token.zip(Some(owner.clone())));
            let is_zero = |last: &usize| entries[*last].lock.zero && call.held(entries).is_some();
            let zero = call.last.filter(is_zero);
            let (last_zero, holds) = grants.owners.entry(owner.clone()).or_insert((zero, 0));
            *last_zero = zero.and(*last_zero);
            calls.reentries += u64::from(succeeded && *holds > 0);
            calls.refused_holders += u64::from(!succeeded && *holds > 0);
            *holds += u64::from(succeeded);
            let program = program(first).filter(|_| succeeded);
            grants.by_program.extend(program.zip(Some(owner.clone())));
            owner
        } else {
            let owner = match named {
                None if &*first.action.f == "renew" => {
                    grants.watched(first, grants.holder(process, token))
                }
                _ => named.unwrap_or_else(|| grants.holder(process, token)),
            };
            let known = grants.owners.get_mut(&owner);
            let is_release = &*first.action.f == "release";
            calls.has_release |= is_release;
            let holds_nothing = known.as_ref().is_none_or(|(_, holds)| *holds == 0);
            let ends_hold = is_release && (succeeded || last.is_none());
            calls.orphans += u64::from(ends_hold && holds_nothing);
            match known {
                Some((Some(zero), _)) if succeeded => return Err(entries[*zero].place.error(ZERO)),
                Some((_, holds)) => *holds = holds.saturating_sub(ends_hold.into()),
                None if steps_back && succeeded => {
                    let (owner, f) = (printable(&owner), &first.action.f);
                    return Err(first.place.error(format!(
                        "no acquire by {owner} precedes this {f}: {STEPS_BACK}"
                    )));
                }
                None => {}
            }
            owner
        };
        entries[call.first].owner = Some(owner);
    }
    Ok(())
}

const STEPS_BACK: &str = "the times of a process step back, so its clock may have been set";
const ZERO: &str = "this acquire returned 0, yet its client goes on to release the lock: use \
                    --fields ok=0 if 0 means success, or --fields fail=0 if it means a refusal";
