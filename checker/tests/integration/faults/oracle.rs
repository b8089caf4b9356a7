//! A brute-force linearizability checker against which tests compare the real one. It tries every
//! order of a few operations. It shares no code with the real checker, not even the specifications
//! or the matching of invocations with completions.

use std::fmt::Debug;
use std::hash::Hash;

use fencepost_history::{Event, EventType, Process, Value};
use fencepost_testkit::brute::{self, Span};

/// One operation, decoded from its events.
#[derive(Clone, Debug)]
pub struct Op {
    pub call: u64,
    /// `None` if the outcome is unknown.
    pub ret: Option<u64>,
    pub f: String,
    pub asked: Value,
    pub answer: Value,
    pub failed: bool,
}

pub fn operations<'a>(events: impl IntoIterator<Item = &'a Event>) -> Vec<Op> {
    let mut open: Vec<(u64, usize)> = Vec::new();
    let mut ops: Vec<Op> = Vec::new();
    for e in events {
        let Process::Client(p) = e.process else {
            continue;
        };
        if e.kind == EventType::Invoke {
            open.push((p, ops.len()));
            ops.push(Op {
                call: e.index,
                ret: None,
                f: e.f.to_string(),
                asked: e.value.clone(),
                answer: Value::Null,
                failed: false,
            });
        } else if let Some(at) = open.iter().position(|o| o.0 == p) {
            let op = &mut ops[open.remove(at).1];
            if e.kind != EventType::Info {
                op.ret = Some(e.index);
                op.answer = e.value.clone();
                op.failed = e.kind == EventType::Fail;
            }
        }
    }
    ops
}

/// Formats one operation per line.
pub fn show(ops: &[Op]) -> String {
    let text = |v: &Value| {
        let mut text = Vec::new();
        fencepost_history::json::write_value(&mut text, v);
        String::from_utf8_lossy(&text).into_owned()
    };
    let line = |o: &Op| {
        let ret = o.ret.map_or("never".to_owned(), |r| r.to_string());
        let failed = if o.failed { "failed" } else { "ok" };
        let (asked, answer) = (text(&o.asked), text(&o.answer));
        format!("[{}, {ret}] {} {asked} → {failed} {answer}", o.call, o.f)
    };
    ops.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The sequential specification of an object.
pub trait Object {
    type State: Clone + Debug + Eq + Hash;

    fn start(&self) -> Self::State;

    /// The possible states after `op`, or none if its response is impossible. `fences` are the
    /// tokens that occur in the history.
    fn steps(&self, s: &Self::State, op: &Op, fences: &[i128]) -> Vec<Self::State>;

    /// The states that match a state in the checker's explanation.
    fn told(&self, state: &serde_json::Value, fences: &[i128]) -> Vec<Self::State>;
}

pub fn int(v: &Value, name: &str) -> Option<i128> {
    match v.get(name)? {
        Value::Int(i) => Some(*i),
        _ => None,
    }
}

pub fn fences(ops: &[Op]) -> Vec<i128> {
    let named = |o: &Op| [int(&o.asked, "fence"), int(&o.answer, "fence")];
    ops.iter().flat_map(named).flatten().collect()
}

fn ends<O: Object>(o: &O, ops: &[Op], starts: &[O::State], first: bool) -> Vec<O::State> {
    let fences = fences(ops);
    let span = |op: &Op| Span {
        call: op.call,
        ret: op.ret,
    };
    let spans: Vec<Span> = ops.iter().map(span).collect();
    brute::ends(&spans, starts, first, |s, i| o.steps(s, &ops[i], &fences))
}

pub fn legal<O: Object>(o: &O, ops: &[Op], starts: &[O::State]) -> bool {
    !ends(o, ops, starts, true).is_empty()
}

/// States that the operations may leave the object in.
pub fn after<O: Object>(o: &O, ops: &[Op]) -> Vec<O::State> {
    ends(o, ops, &[o.start()], false)
}
