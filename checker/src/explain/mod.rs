//! Explains a linearizability violation, as a trace for people and as event indexes for programs.

pub(crate) mod cycle;
pub mod picture;
pub(crate) mod tell;
pub(crate) mod window;

use serde::Serialize;

use self::tell::Tell;
use crate::ops::{BEFORE, Timed};

/// The most operations that a trace describes. The evidence lists all, up to `EVIDENCE` events.
const TOLD: usize = 12;
/// The most event indexes that the evidence lists.
const EVIDENCE: usize = 400;

/// The smallest counterexample that was found for a violation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Explanation {
    /// The kind of evidence, such as `overlapping-holds`, `inverted-pair` or `zone-cycle`.
    pub class: &'static str,
    /// A one-line description in lower case.
    pub summary: String,
    pub key: Option<String>,
    /// The indexes of the events that prove the violation, in increasing order.
    pub evidence: Vec<u64>,
    /// The evidence as a trace in words, with one step for each event, in index order.
    pub story: Vec<StoryStep>,
    /// If the evidence starts in mid-history, the index of the event before it. No operation of
    /// known outcome was pending then, so the states in `start` sum up the earlier history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The possible states at `from`. The evidence is illegal from each of them.
    ///
    /// These states include the effect of an operation of unknown outcome only if some response
    /// required it. Operations of unknown outcome are part of the evidence, and may still take
    /// effect. States that a later read rules out are omitted. In a key-value state, null stands
    /// for any string that no later read observes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub start: Vec<serde_json::Value>,
    /// If the evidence is an ordering cycle, the invocations on the shortest cycle, in its order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cycle: Vec<u64>,
    /// The index of the first event that no order explains. The history before it is linearizable.
    /// `None` if the evidence is illegal on its own and this index was not determined.
    pub prefix: Option<u64>,
    /// The operation that returned at `prefix`, and cannot follow the history before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cannot_follow: Option<String>,
}

/// One step in the trace of a violation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StoryStep {
    pub index: u64,
    pub text: String,
}

/// The evidence for a violation, as positions in one key's operations.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Evidence {
    pub class: &'static str,
    pub summary: String,
    pub ops: Vec<usize>,
    /// The stamp at which the evidence starts. `start` holds the states that are possible there.
    pub from: Option<u64>,
    pub start: Vec<serde_json::Value>,
    pub cycle: Vec<usize>,
    /// The stamp of the return that no order explains.
    pub stuck: Option<u64>,
}

/// Puts evidence into words. `index` turns a stamp into an event index.
pub(crate) fn explain<O>(
    evidence: &Evidence,
    ops: &[Timed<O>],
    key: Option<&str>,
    tell: &dyn Tell<O>,
    index: &dyn Fn(u64) -> u64,
) -> Explanation {
    let last = evidence.stuck;
    // A fast checker may prove the violation with a later operation than the first that cannot
    // follow. The explanation names that first one, so no limit may leave it out.
    let named = last.and_then(|last| ops.iter().position(|o| o.ret == last));
    let mut at = evidence.ops.clone();
    at.retain(|i| Some(*i) != named);
    at.sort_unstable();
    at.dedup();

    let events = |&i: &usize| {
        let o = &ops[i];
        let stamps = [Some(o.call), (!o.is_optional()).then_some(o.ret)];
        stamps.into_iter().flatten().map(index)
    };
    let mut list: Vec<u64> = at.iter().flat_map(events).collect();
    list.sort_unstable();
    list.truncate(EVIDENCE - named.iter().flat_map(events).count());
    list.extend(named.iter().flat_map(events));
    list.sort_unstable();

    at.extend(named);
    let told = &at[at.len().saturating_sub(TOLD)..];
    let steps = told.iter().map(|&i| steps(&ops[i], last, tell, index));
    let mut story: Vec<StoryStep> = steps.flatten().collect();
    story.sort_by_key(|s| s.index);
    Explanation {
        class: evidence.class,
        summary: evidence.summary.clone(),
        key: key.map(str::to_string),
        evidence: list,
        story,
        from: evidence.from.map(index),
        start: evidence.start.iter().map(bounded).collect(),
        cycle: evidence.cycle.iter().map(|&i| index(ops[i].call)).collect(),
        prefix: last.map(index),
        cannot_follow: named.map(|i| answered(&ops[i], tell)),
    }
}

fn answered<O>(o: &Timed<O>, tell: &dyn Tell<O>) -> String {
    let (call, answer) = (tell.call(&o.op), tell.answer(&o.op));
    format!("process {}: {call} → {answer}", o.process)
}

/// Describes one operation as trace steps. `last` is the stamp of the return that no order
/// explains.
fn steps<O>(
    o: &Timed<O>,
    last: Option<u64>,
    tell: &dyn Tell<O>,
    index: &dyn Fn(u64) -> u64,
) -> Vec<StoryStep> {
    let call = tell.call(&o.op);
    if o.process == BEFORE {
        let text = format!("before the history: {call}");
        return vec![StoryStep { index: 0, text }];
    }
    // A later response still matters, because the object must reach a state that gives it.
    let later = last.is_some_and(|l| o.ret > l);
    let when = match (o.is_optional(), later) {
        (true, _) => ", with an unknown outcome".to_owned(),
        (_, true) => format!(", which later returns: {}", tell.answer(&o.op)),
        _ => String::new(),
    };
    let mut steps = vec![StoryStep {
        index: index(o.call),
        text: format!("process {}: {call}{when}", o.process),
    }];
    if !o.is_optional() && !later {
        steps.push(StoryStep {
            index: index(o.ret),
            text: answered(o, tell),
        });
    }
    steps
}

/// The longest state, in characters, that is shown in full.
const STATE: usize = 4_000;

fn bounded(state: &serde_json::Value) -> serde_json::Value {
    let text = state.to_string();
    if text.len() <= STATE {
        return state.clone();
    }
    let head: String = text.chars().take(200).collect();
    format!("{head}… ({} characters)", text.chars().count()).into()
}
