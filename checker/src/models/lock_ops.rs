//! The operation type that all lock models share, and its decoding from events.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_history::{Event, EventType, Process, Strange, Value};
use hashbrown::{HashMap, HashSet};

use super::fences::{Fences, number};
use super::owners::{Name, Owners};
use super::values::{clip, show};
use crate::intake::{Intake, OwnerBy, Unjudged};
use crate::pair::Family;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LockCall {
    Acquire,
    Release,
    /// Queries whether any client holds the lock.
    Held,
    /// Extends a lease that has not expired.
    Renew,
}

/// The service's response to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// An acquire was granted, a release freed its owner's grant, or a query found the lock held.
    Yes,
    /// An acquire found the lock busy, a release found it not held by its owner, or a query found
    /// it free.
    No,
    Unknown,
}

/// One call on a lock. Fields that the model ignores are 0 or `None`, so that equivalent calls are
/// equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LockOp {
    pub fence: Option<u64>,
    pub owner: u32,
    /// The number of permits that the call takes.
    pub weight: u32,
    pub call: LockCall,
    pub answer: Answer,
}

/// A value of `weight` that marks a renewal whose `fence` is the token that it returned. The mark
/// is needed only until [`use_first_tokens`](super::renewals::use_first_tokens) has run.
pub(crate) const RETURNED_TOKEN: u32 = 1;

/// The parts of a lock operation that a model uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockView {
    pub owners: bool,
    pub fences: bool,
    /// Whether each release names the token of its grant.
    pub named_releases: bool,
    /// Weight of an exclusive grant.
    pub exclusive: u32,
    /// The weight of a shared grant, or `None` if the model ignores modes.
    pub shared: Option<u32>,
    /// Whether to take `weight` from the invocation.
    pub weights: bool,
    pub busy_counts: bool,
    /// Whether leases can expire and be renewed.
    pub leased: bool,
    /// Whether each release names the mode that it releases.
    pub released_modes: bool,
}

/// The known fields of a lock event's value.
const MEMBERS: &[&str] = &[
    "owner",
    "fence",
    "mode",
    "weight",
    "held",
    "released",
    "locked",
    "ttl_ms",
    "after",
    "worker",
    "wait_ms",
    "permits",
    "due",
    "acquired",
    "granted",
    "ok",
    "ttl",
    "unattended",
];

/// Decodes acquire, release and held.
pub(crate) struct LockFamily {
    view: LockView,
    pub owners: Owners,
    /// The fields that may name the owner.
    by: Vec<String>,
    fences: Fences,
    /// The owner that each process was last seen to act as.
    known: HashMap<u64, u32, foldhash::fast::RandomState>,
    /// Processes whose open call names no owner.
    assumed: HashSet<u64, foldhash::fast::RandomState>,
    /// The number of responses that named no owner, so that the process was used instead.
    ownerless: u64,
    /// The field that named the owners, if it was not `owner`.
    named_by: Option<String>,
    /// The number of grants whose token means "not granted".
    not_granted: u64,
    /// Tracks the fields in the values, to report those that no lock model reads.
    pub strange: Strange,
    /// Counts the values that this model ignores, by a description of each kind.
    passed_over: BTreeMap<&'static str, u64>,
    pub has_bare_values: bool,
}

impl LockFamily {
    pub(crate) fn new(view: LockView, intake: &Intake) -> Self {
        let by = match &intake.owner {
            OwnerBy::Found => ["owner", "client", "client_id"].map(String::from).into(),
            OwnerBy::Process => Vec::new(),
            OwnerBy::Member(m) => vec![m.clone()],
        };
        LockFamily {
            view,
            owners: Owners::default(),
            strange: Strange::new(MEMBERS)
                .with(&by)
                .with(intake.fence.as_slice()),
            by,
            fences: Fences::new(intake),
            known: HashMap::default(),
            assumed: HashSet::default(),
            ownerless: 0,
            named_by: None,
            not_granted: 0,
            passed_over: BTreeMap::new(),
            has_bare_values: false,
        }
    }

    pub(crate) fn view(&self) -> LockView {
        self.view
    }

    fn owner(&mut self, value: &Value) -> Option<u32> {
        let Value::Map(_) = value else {
            return None;
        };
        let found = |(i, m): (usize, &String)| Some((i, value.get(m)?));
        let (i, v) = self.by.iter().enumerate().find_map(found)?;
        let name = match v {
            Value::Int(i) => Name::Int(*i),
            Value::Str(s) => Name::Str(s),
            _ => return None,
        };
        if i > 0 && self.named_by.is_none() {
            self.named_by = Some(self.by[i].clone());
        }
        Some(self.owners.number(&name))
    }

    /// Finds the owner of a call: the one that it names, or else the last owner seen for its
    /// process, or else the process itself.
    pub(crate) fn caller(&mut self, value: &Value, process: u64) -> u32 {
        if let Some(o) = self.owner(value) {
            return o;
        }
        self.assumed.insert(process);
        match self.known.get(&process) {
            Some(o) => *o,
            None => self.owners.number(&Name::Process(process)),
        }
    }

    /// Updates the call's owner if its response names one.
    fn answered(&mut self, op: &mut LockOp, event: &Event) {
        let Process::Client(process) = event.process else {
            return;
        };
        let assumed = !self.assumed.is_empty() && self.assumed.remove(&process);
        // If a release named its owner, that takes precedence over the response.
        if !assumed && op.call != LockCall::Acquire {
            return;
        }
        let told = match event.kind {
            EventType::Ok => self.owner(&event.value),
            _ => None,
        };
        if let Some(o) = told {
            op.owner = o;
            if assumed {
                self.known.insert(process, o);
            }
        } else if assumed && event.kind == EventType::Ok {
            self.ownerless += u64::from(!self.known.contains_key(&process));
        }
    }

    fn strange(&mut self, call: LockCall, event: &Event) {
        match &event.value {
            Value::Map(members) => {
                let kind = call as u8 * 4 + event.kind as u8;
                let names = members.iter().map(|m| &m.0);
                self.strange.see(kind, event.index, names);
                if call == LockCall::Acquire && event.kind == EventType::Invoke {
                    self.pass_over(members);
                }
            }
            Value::Null | Value::Bool(_) => {}
            _ if self.fences.are_values() => {}
            _ => {
                let what = "values that are no maps: an owner is {\"owner\": \"a\"}, a fence {\"fence\": 7}";
                *self.passed_over.entry(what).or_default() += 1;
                self.has_bare_values = true;
            }
        }
    }

    /// Counts the options of an acquire, such as a weight or a mode, that this model ignores.
    fn pass_over(&mut self, members: &[(Arc<str>, Value)]) {
        for (name, v) in members {
            let what = match &**name {
                "weight" if !self.view.weights && number(v) != Some(1) => {
                    "weights of acquires, which weighted-semaphore checks"
                }
                "mode" if self.view.shared.is_none() && is_shared(v) => {
                    "acquires in mode shared, which shared and reentrant-shared check"
                }
                _ => continue,
            };
            *self.passed_over.entry(what).or_default() += 1;
        }
    }

    /// Lists the data in the values that did not affect the verdict.
    pub(crate) fn unjudged(&self) -> impl Iterator<Item = Unjudged> {
        let passed = self.passed_over.iter().map(|(what, n)| Unjudged {
            what: (*what).to_owned(),
            count: *n,
        });
        passed.chain(unread(&self.strange))
    }

    /// Notes for the user about how the history was interpreted.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        let told = |n: u64, what: &str| (n > 0).then(|| format!("{n} answers {what}"));
        let no_owner = "this model has no owners, so it accepts any grant that a release of unknown outcome can explain";
        [
            (!self.view.owners).then(|| no_owner.to_owned()),
            told(self.ownerless, "name no owner: the process stands for it"),
            self.named_by
                .as_ref()
                .map(|by| format!("the owner is whom `{by}` names")),
            told(
                self.not_granted,
                "have the fence that means none: not granted",
            ),
        ]
        .into_iter()
        .flatten()
    }

    pub(crate) fn fence(&self, value: &Value) -> Result<Option<u64>, String> {
        self.fences.of(value)
    }

    pub(crate) fn weight(&self, value: &Value) -> Result<u32, String> {
        let v = &self.view;
        if !v.weights && v.shared.is_none() {
            return Ok(v.exclusive);
        }
        if v.weights {
            return match value.get("weight") {
                None => Ok(v.exclusive),
                Some(w) => w
                    .as_u64()
                    .and_then(|w| u32::try_from(w).ok())
                    .filter(|w| *w > 0)
                    .ok_or_else(|| "weight is not a positive 32-bit number".to_string()),
            };
        }
        match value.get("mode") {
            None | Some(Value::Null) => Ok(v.exclusive),
            Some(mode) if is_shared(mode) => Ok(v.shared.unwrap_or(v.exclusive)),
            Some(mode) => match mode.as_str().map(|m| m.trim_start_matches(':')) {
                Some("exclusive" | "write") => Ok(v.exclusive),
                _ => Err(format!(
                    "mode {} is unknown: use shared, read, exclusive or write",
                    show(mode)
                )),
            },
        }
    }
}

/// Lists the fields that no model reads.
pub(crate) fn unread(strange: &Strange) -> impl Iterator<Item = Unjudged> {
    let told = |(name, count): (String, u64)| Unjudged {
        what: format!("fields `{}` of values", clip(&name)),
        count,
    };
    strange.unread().into_iter().map(told)
}

/// Reads a boolean result from one of these fields, or from the value itself. `Some(None)` means
/// that the response explicitly does not know.
fn flag(answer: &Value, names: &[&str]) -> Result<Option<Option<bool>>, String> {
    let mut said = answer.as_bool().map(Some);
    for name in names {
        match answer.get(name) {
            None => {}
            Some(Value::Null) => said = Some(None),
            Some(Value::Bool(b)) => return Ok(Some(Some(*b))),
            Some(other) => {
                return Err(format!(
                    "{name} is {}, but must be true or false",
                    show(other)
                ));
            }
        }
    }
    Ok(said)
}

fn is_shared(mode: &Value) -> bool {
    let word = mode.as_str().map(|m| m.trim_start_matches(':'));
    matches!(word, Some("shared" | "read"))
}

/// Whether an `ok` acquire actually reports a refusal, as `tryLock` does by returning false.
fn refused(answer: &Value) -> bool {
    let no = |(name, v): &(Arc<str>, Value)| {
        matches!(&**name, "acquired" | "granted" | "held" | "locked" | "ok")
            && (is_false(v) || number(v) == Some(0))
    };
    match answer {
        Value::Map(members) => members.iter().any(no),
        other => is_false(other),
    }
}

fn is_false(value: &Value) -> bool {
    *value == Value::Bool(false)
        || value
            .as_str()
            .is_some_and(|text| text.eq_ignore_ascii_case("false"))
}

fn answer(yes: bool) -> Answer {
    if yes { Answer::Yes } else { Answer::No }
}

fn error_is(event: &Event, words: &[&str]) -> bool {
    event
        .error
        .as_deref()
        .and_then(|e| e.trim_start_matches(':').split(':').next())
        .is_some_and(|word| words.contains(&word))
}

impl Family for LockFamily {
    type Op = LockOp;

    fn operations(&self) -> &'static [&'static str] {
        match self.view.leased {
            true => crate::vocabulary::LEASED,
            false => crate::vocabulary::LOCK,
        }
    }

    fn invoke(&mut self, event: &Event, process: u64) -> Result<Option<LockOp>, String> {
        let call = match &*event.f {
            "acquire" => LockCall::Acquire,
            "release" => LockCall::Release,
            "held" => LockCall::Held,
            "renew" | "refresh" | "extend" | "keepalive" if self.view.leased => LockCall::Renew,
            _ => return Ok(None),
        };
        let owner = match self.view.owners && call != LockCall::Held {
            true => self.caller(&event.value, process),
            false => 0,
        };
        self.strange(call, event);
        let fence = match (call, self.view.named_releases) {
            (LockCall::Release | LockCall::Renew, true) => self.fence(&event.value)?,
            _ => None,
        };
        let says = call == LockCall::Acquire
            || call == LockCall::Release
                && self.view.released_modes
                && event.value.get("mode").is_some();
        let weight = if says { self.weight(&event.value)? } else { 0 };
        Ok(Some(LockOp {
            fence,
            owner,
            weight,
            call,
            answer: Answer::Unknown,
        }))
    }

    fn complete(&mut self, op: &mut LockOp, event: &Event) -> Result<bool, String> {
        if self.view.owners && op.call != LockCall::Held {
            self.answered(op, event);
        }
        self.strange(op.call, event);
        match (event.kind, op.call) {
            (EventType::Info, _) => {}
            (EventType::Ok, LockCall::Acquire) if refused(&event.value) => {
                op.answer = Answer::No;
                return Ok(false);
            }
            (EventType::Ok, LockCall::Acquire) => {
                op.answer = Answer::Yes;
                if self.view.fences {
                    op.fence = self.fence(&event.value)?;
                    if op.fence.is_none() && self.fences.said(&event.value).is_some() {
                        self.not_granted += 1;
                        return Ok(false);
                    }
                    if op.fence.is_none() {
                        return Err("a grant without a fence: a fencing token is a number; if a field has one, name it with --fence, and otherwise use a model without tokens, such as --model owner-mutex".into());
                    }
                }
            }
            (EventType::Ok, LockCall::Renew) => {
                let ok = flag(&event.value, &["ok", "renewed", "held"])?;
                op.answer = answer(ok.flatten().unwrap_or(true));
                if self.view.fences && op.answer == Answer::Yes {
                    let token = self.fence(&event.value)?;
                    if token.is_some() && token != op.fence {
                        (op.fence, op.weight) = (token, RETURNED_TOKEN);
                    }
                }
            }
            (_, LockCall::Renew) => {
                op.answer = Answer::No;
                return Ok(error_is(
                    event,
                    &["not-held", "not-owner", "expired", "lost"],
                ));
            }
            (EventType::Ok, LockCall::Release) => {
                match flag(&event.value, &["held", "released", "ok"])? {
                    // The service does not report whether the lock was held.
                    Some(None) => {}
                    held => {
                        let held = held.flatten().unwrap_or(true);
                        op.answer = answer(held);
                        return Ok(held || self.view.owners);
                    }
                }
            }
            (EventType::Ok, LockCall::Held) => {
                match flag(&event.value, &["held", "locked"])?.flatten() {
                    Some(held) => op.answer = answer(held),
                    None => return Ok(false),
                }
            }
            (_, LockCall::Acquire) => {
                op.answer = Answer::No;
                return Ok(self.view.busy_counts && error_is(event, &["busy", "held", "locked"]));
            }
            (_, LockCall::Release) => {
                op.answer = Answer::No;
                return Ok(self.view.owners && error_is(event, &["not-held", "not-owner"]));
            }
            (_, LockCall::Held) => return Ok(false),
        }
        Ok(true)
    }

    fn answerless(&self, op: &LockOp) -> bool {
        matches!(op.answer, Answer::Unknown)
    }

    fn growth(&self) -> u64 {
        self.owners.growth()
    }

    fn keep_unknown(&self, op: &LockOp) -> bool {
        !matches!(op.call, LockCall::Held | LockCall::Renew)
    }
}
