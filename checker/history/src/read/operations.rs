//! Reads JSON lists of whole operations, as Porcupine and etcd's robustness tests write them
//! (`ClientId`, `Input`, `Call`, `Output`, `Return`), or with the names that a [`Shape`] gives.
//!
//! Sources: porcupine's `Operation` (model.go); etcd's tests/robustness/report and
//! tests/robustness/model.
//!
//! Each operation becomes an invocation and a completion. For a conditional etcd transaction, the
//! response shows which branch ran, and the condition itself is not checked.

use std::sync::Arc;

use hashbrown::HashMap;

use super::edn::{EdnEvents, NextMap};
use super::format::{Events, Format, Next};
use super::shape::{Found, Shape};
use super::source::Stop;
use crate::error::{OVERLAPPING, TORN, Unread, Warnings};
use crate::raw::{Members, RawEvent, RawProcess, text_of};
use crate::strange::Strange;
use crate::{EventType, Process, ReadError, Value};

pub(super) const FORMAT: Format = Format {
    begins: |head, shape| shape.operations() || begins(head),
    open: |source, reading, warnings| {
        let maps = EdnEvents::new(source, reading.longest, reading.shape.clone());
        Ok(Box::new(Operations::read(maps, &reading.shape, warnings)?))
    },
};

/// The events of a list of operations. The whole list is read first, and its events are sorted by
/// time.
pub(crate) struct Operations {
    events: std::vec::IntoIter<(RawEvent, u64)>,
}

struct Operation {
    client: Value,
    call: i64,
    /// The time of the return, or `None` if the operation never returned.
    ret: Option<i64>,
    f: Arc<str>,
    key: Option<Arc<str>>,
    input: Value,
    output: Value,
    kind: EventType,
    error: Option<Arc<str>>,
    /// The names of unknown fields.
    strange: Vec<Arc<str>>,
    line: u64,
}

/// The known fields of an operation. `ASKED` has those of its input.
const MEMBERS: &[&str] = &[
    "ClientId",
    "clientId",
    "client_id",
    "client",
    "Client",
    "process",
    "Call",
    "call",
    "Return",
    "return",
    "Input",
    "input",
    "Output",
    "output",
    "f",
    "key",
    "value",
    "type",
    "error",
];
const ASKED: &[&str] = &[
    "f",
    "op",
    "Op",
    "OP",
    "kind",
    "Kind",
    "Type",
    "operation",
    "key",
    "Key",
    "value",
    "Value",
];

/// The fields that name the client. `DONE` has those that name the operation.
const CLIENT: &[&str] = MEMBERS.split_at(6).0;
const DONE: &[&str] = ASKED.split_at(8).0;

/// Fields that occur in operations but never in events, and so identify this format.
const MARKS: &[&str] = &["Call", "call", "ClientId", "clientId", "Input"];

/// Whether the text begins with a JSON record of a whole operation.
pub(crate) fn begins(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(head);
    let names = first_names(&text);
    let any = |of: &[&str]| names.iter().any(|n| of.contains(n));
    let whole = any(&["Call", "call"]) && any(&["Return", "return"]);
    whole || any(MARKS) && !any(&["type", "process"])
}

/// The field names of the first map. The text may end before the map does.
fn first_names(text: &str) -> Vec<&str> {
    let (mut names, mut depth, mut at) = (Vec::new(), 0, 0);
    let list = text.trim_start().strip_prefix('[').map_or(text, |t| t);
    let Some(map) = list.trim_start().strip_prefix('{') else {
        return names;
    };
    while let Some(found) = map[at..].find(['"', '{', '}', '[', ']']) {
        let opens = at + found;
        at = opens + 1;
        match map.as_bytes()[opens] {
            b'{' | b'[' => depth += 1,
            b'"' => {
                let Some(end) = closing(&map[at..]) else {
                    break;
                };
                let name = &map[at..at + end];
                at += end + 1;
                if depth == 0 && map[at..].trim_start().starts_with(':') {
                    names.push(name);
                }
            }
            _ if depth == 0 => break,
            _ => depth -= 1,
        }
    }
    names
}

/// The offset of the closing quote, in the text that follows an opening quote.
fn closing(text: &str) -> Option<usize> {
    let mut escaped = false;
    text.bytes().position(|b| {
        let ends = b == b'"' && !escaped;
        escaped = b == b'\\' && !escaped;
        ends
    })
}

impl Operations {
    pub(crate) fn read(
        mut maps: EdnEvents,
        shape: &Shape,
        warnings: &mut Warnings,
    ) -> Result<Self, Stop> {
        let (mut all, mut found) = (Vec::new(), Found::default());
        let (mut outer, mut inner) = (Strange::new(MEMBERS), Strange::new(ASKED));
        loop {
            match maps.next_map()? {
                NextMap::Map(members, line) => {
                    let members = shape.renamed(members, &mut found);
                    outer.see(0, line, members.iter().map(|m| &m.0));
                    let asked = members.iter().find(|m| matches!(&*m.0, "Input" | "input"));
                    if let Some((_, Value::Map(asked))) = asked {
                        inner.see(0, line, asked.iter().map(|m| &m.0));
                    }
                    all.push(operation(members, line).map_err(Stop::Read)?);
                }
                NextMap::End => break,
                NextMap::Torn(line) => {
                    // The operation may have been called before any of the others.
                    warnings.add_unread(line, TORN, Some(Unread::Anywhere));
                    break;
                }
            }
        }
        let absent = || shape.absent(&found).map(|what| (1, what));
        if let Some((line, what)) = absent()
            .or_else(|| outer.misspelt())
            .or_else(|| inner.misspelt())
        {
            return Err(Stop::Read(ReadError::malformed(line, what)));
        }
        all.sort_by_key(|o: &Operation| o.call);
        if let Some((first, second)) = twice(&all) {
            let what = format!("the operation of line {first} appears twice");
            return Err(Stop::Read(ReadError::malformed(second, what)));
        }
        Ok(Operations {
            events: events(all, warnings).into_iter(),
        })
    }
}

impl Events for Operations {
    fn next(&mut self, _: &mut Warnings) -> Next {
        Ok(self.events.next())
    }
}

/// Finds an operation that was recorded twice, and returns both lines. A client cannot make the
/// same call twice in one instant.
fn twice(all: &[Operation]) -> Option<(u64, u64)> {
    all.chunk_by(|a, b| a.call == b.call).find_map(|at_once| {
        let mut pairs = at_once.iter().enumerate();
        pairs.find_map(|(i, b)| {
            let same = |a: &&Operation| {
                (a.ret, &a.client, &a.f, &a.key, &a.input)
                    == (b.ret, &b.client, &b.f, &b.key, &b.input)
            };
            let a = at_once[..i].iter().find(same)?;
            Some((a.line.min(b.line), a.line.max(b.line)))
        })
    })
}

fn events(all: Vec<Operation>, warnings: &mut Warnings) -> Vec<(RawEvent, u64)> {
    // Each client's processes, with the time until which each is busy. `None` means forever.
    let mut clients: HashMap<String, Vec<(Process, Option<i64>)>> = HashMap::new();
    // The sort key is the time, then invocations before completions, then the operation's position.
    let mut out: Vec<(i64, bool, usize, RawEvent, u64)> = Vec::with_capacity(2 * all.len());
    for (n, o) in all.into_iter().enumerate() {
        let lanes = clients.entry(o.client.canonical()).or_default();
        // A process is sequential, and an unknown outcome retires it. Another tool's client may
        // break both rules, so it can need several processes.
        let free = lanes
            .iter_mut()
            .find(|(_, busy)| busy.is_some_and(|until| until <= o.call));
        let until = o.ret.filter(|_| o.kind != EventType::Info);
        let process = match free {
            Some(lane) => {
                lane.1 = until;
                lane.0.clone()
            }
            None => {
                if lanes.iter().any(|(_, busy)| busy.is_some()) {
                    warnings.add(o.line, OVERLAPPING);
                }
                let process = named(&o.client, lanes.len());
                lanes.push((process.clone(), until));
                process
            }
        };
        let event = |kind, time, value, error| RawEvent {
            time: Some(time),
            process: RawProcess::Is(process.clone()),
            kind: Some(kind),
            f: Some(o.f.clone()),
            key: o.key.clone(),
            value,
            error,
            ..RawEvent::default()
        };
        let mut invoke = event(EventType::Invoke, o.call, o.input, None);
        invoke.strange = o.strange;
        out.push((o.call, false, n, invoke, o.line));
        if let Some(ret) = o.ret {
            let complete = event(o.kind, ret, o.output, o.error);
            out.push((ret, true, n, complete, o.line));
        }
    }
    out.sort_by_key(|e| (e.0, e.1, e.2));
    out.into_iter().map(|e| (e.3, e.4)).collect()
}

/// The `n`th process of a client. The first has the client's own name or number.
fn named(client: &Value, n: usize) -> Process {
    let name = match client {
        Value::Str(s) => s.to_string(),
        Value::Null => "0".to_owned(),
        other => other.canonical(),
    };
    match (name.parse(), n) {
        (Ok(number), 0) => Process::Client(number),
        (_, 0) => Process::Named(name.into()),
        _ => Process::Named(format!("{name}/{}", n + 1).into()),
    }
}

fn operation(members: Members, line: u64) -> Result<Operation, ReadError> {
    let whole = Value::Map(members);
    let bad = |what: &str| ReadError::malformed(line, what.to_owned());
    let call = first(&whole, &["Call", "call"]).and_then(Value::as_i64);
    let call = call.ok_or_else(|| bad("an operation needs its call, a whole number"))?;
    let ret = match first(&whole, &["Return", "return"]) {
        None | Some(Value::Null) => None,
        Some(v) => Some(
            v.as_i64()
                .ok_or_else(|| bad("return must be a whole number"))?,
        ),
    };
    let ret = ret.filter(|r| *r != i64::MAX && *r != -1);
    if ret.is_some_and(|r| r < call) {
        return Err(bad("an operation returns before its call"));
    }
    let client = first(&whole, CLIENT);
    let asked = first(&whole, &["Input", "input"]);
    let input = asked.unwrap_or(&whole);
    let answer = first(&whole, &["Output", "output"]).unwrap_or(&Value::Null);
    let mut o = Operation {
        client: client.cloned().unwrap_or_default(),
        call,
        ret,
        f: "".into(),
        key: None,
        input: Value::Null,
        output: Value::Null,
        kind: EventType::Ok,
        error: first(answer, &["Error", "error"])
            .or_else(|| whole.get("error"))
            .filter(|e| **e != Value::Null && e.as_str() != Some(""))
            .map(|e| text_of(e.clone())),
        strange: Vec::new(),
        line,
    };
    if o.error.is_some() {
        o.kind = EventType::Info;
    }
    if let Some(kind) = whole.get("type").and_then(Value::as_str) {
        let kind = crate::raw::type_of(kind).filter(|k| *k != EventType::Invoke);
        o.kind = kind.ok_or_else(|| bad("type must be ok, fail or info"))?;
    }
    match first(
        input,
        &[
            "Txn",
            "Range",
            "LeaseGrant",
            "LeaseRevoke",
            "Defragment",
            "Compact",
        ],
    ) {
        Some(_) => etcd(&mut o, input, answer),
        None => plain(&mut o, input, answer, asked.is_none()).map_err(|what| bad(&what))?,
    }
    Ok(o)
}

fn first<'a>(v: &'a Value, names: &[&str]) -> Option<&'a Value> {
    names.iter().find_map(|n| v.get(n))
}

/// Reads an input such as `{"op": "put", "key": "k", "value": 1}`, which most Porcupine models use.
/// If `flat` is true, the input's fields are in the same map as the client's.
fn plain(o: &mut Operation, input: &Value, answer: &Value, flat: bool) -> Result<(), String> {
    o.f = match first(input, DONE) {
        Some(Value::Str(s)) => s.to_lowercase().into(),
        // Porcupine's own examples number the operations in this way.
        Some(Value::Int(0)) => "get".into(),
        Some(Value::Int(1)) => "put".into(),
        Some(Value::Int(2)) => "append".into(),
        Some(Value::Bool(read)) => if *read { "read" } else { "write" }.into(),
        _ => return Err("the input of an operation needs its name as `op` or `f`".into()),
    };
    let key = first(input, &["key", "Key"]).filter(|k| **k != Value::Null);
    o.key = key.map(|k| k.clone().into_name());
    let outer = if flat { MEMBERS } else { &[] };
    o.input = valued(input, outer, &mut o.strange);
    o.output = match first(answer, &["value", "Value"]) {
        Some(_) => valued(answer, &[], &mut o.strange),
        None => answer.clone(),
    };
    if !matches!(&*o.f, "get" | "read") && o.output == Value::Null {
        o.output = o.input.clone();
    }
    Ok(())
}

/// Extracts the value of an input or output. Lock fields such as `owner` are kept together with the
/// value, or instead of it. Other unknown fields beside a value are added to `strange`.
fn valued(map: &Value, outer: &[&str], strange: &mut Vec<Arc<str>>) -> Value {
    const OF_LOCKS: &[&str] = &["owner", "fence", "mode", "weight"];
    let value = first(map, &["value", "Value"]).cloned();
    let known = |n: &str| ASKED.contains(&n) || outer.contains(&n);
    let Value::Map(all) = map else {
        return value.unwrap_or_default();
    };
    let mut rest: Members = all.iter().filter(|m| !known(&m.0)).cloned().collect();
    if value.is_some() && !rest.iter().any(|m| OF_LOCKS.contains(&&*m.0)) {
        strange.extend(rest.drain(..).map(|m| m.0));
    }
    match value {
        None if rest.is_empty() => Value::Null,
        None => Value::Map(rest),
        Some(value) if rest.is_empty() => value,
        Some(value) => Value::Map([vec![("value".into(), value)], rest].concat()),
    }
}

/// Reads a request from etcd's robustness tests.
fn etcd(o: &mut Operation, input: &Value, answer: &Value) {
    let kind = input
        .get("Type")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let client_error = answer.get("ClientError").and_then(Value::as_str);
    if let Some(why) = client_error.filter(|e| !e.is_empty()) {
        (o.kind, o.error) = (EventType::Fail, Some(why.into()));
    }
    o.f = kind.into();
    let range = |r: &Value| {
        let one = matches!(r.get("End"), None | Some(Value::Null))
            || r.get("End").and_then(Value::as_str) == Some("");
        let now = r.get("Revision").and_then(Value::as_i64).unwrap_or(0) == 0;
        (one && now).then(|| r.get("Start").or_else(|| r.get("Key")).cloned())?
    };
    let read = |result: Option<&Value>| {
        let kvs = result.and_then(|r| r.get("KVs")).and_then(Value::items);
        kvs.and_then(<[Value]>::first)
            .and_then(|kv| kv.get("Value"))
            .map(hashed)
            .unwrap_or_default()
    };
    if let Some(key) = input.get("Range").and_then(range) {
        (o.f, o.key) = ("get".into(), Some(text_of(key)));
        o.output = read(answer.get("Range"));
        return;
    }
    let Some(txn) = input.get("Txn") else { return };
    let done = answer.get("Txn");
    let failed = done.and_then(|t| t.get("Failure")).and_then(Value::as_bool) == Some(true);
    let branch = match failed {
        true => "OperationsOnFailure",
        false => "OperationsOnSuccess",
    };
    let operations = txn.get(branch).and_then(Value::items).unwrap_or_default();
    let [one] = operations else {
        if operations.is_empty() && failed {
            // No operation ran, so the transaction is no evidence about any key.
            (o.f, o.kind) = ("get".into(), EventType::Fail);
        }
        return;
    };
    let results = done.and_then(|t| t.get("Results")).and_then(Value::items);
    match one.get("Type").and_then(Value::as_str) {
        Some("put-operation") => {
            let put = one.get("Put").unwrap_or(one);
            o.f = "put".into();
            o.key = put.get("Key").map(|k| text_of(k.clone()));
            o.input = put.get("Value").map(hashed).unwrap_or_default();
            o.output = o.input.clone();
        }
        Some("delete-operation") => {
            o.f = "delete".into();
            let key = one.get("Delete").unwrap_or(one).get("Key");
            o.key = key.map(|k| text_of(k.clone()));
        }
        Some("range-operation") => {
            if let Some(key) = range(one.get("Range").unwrap_or(one)) {
                (o.f, o.key) = ("get".into(), Some(text_of(key)));
                o.output = read(results.and_then(<[Value]>::first));
            }
        }
        _ => {}
    }
}

/// Reads a value from etcd's tests, which record only the hash of a long one.
fn hashed(v: &Value) -> Value {
    let hash = v.get("Hash").and_then(Value::as_i64).filter(|h| *h != 0);
    match (v.get("Value"), hash) {
        (_, Some(h)) => Value::Str(format!("hash {h}").into()),
        (Some(text), None) => text.clone(),
        (None, None) => Value::Str("".into()),
    }
}
