//! Uses the brute-force checker in `oracle.rs` to confirm a counterexample: the cited events alone
//! must be enough to prove a violation. "Witness" here means counterexample, not reference store.
//!
//! A counterexample may start in mid-history, and then lists the states that the object could have
//! there. Its events must be illegal both from those states and from every state that the earlier
//! history allows. At least one listed state must be reachable, unless the list contains `null`,
//! which stands for any string that no later read observes.

use fencepost_checker::explain::Explanation;
use fencepost_history::Event;

use super::oracle::{Object, Op, after, fences, legal, operations};

/// The starting point from which a counterexample is illegal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stands {
    /// The object's initial state.
    Alone,
    /// It is illegal from the states that it lists, and from every other state possible at its
    /// start.
    AfterStates,
}

pub fn confirm<O: Object>(o: &O, events: &[Event], why: &Explanation) -> Result<Stands, String> {
    let cited = operations(events.iter().filter(|e| why.evidence.contains(&e.index)));
    let Some(from) = why.from else {
        return match legal(o, &cited, &[o.start()]) {
            true => Err("the cited events alone are legal".into()),
            false => Ok(Stands::Alone),
        };
    };
    let all = operations(events);
    let told: Vec<O::State> = why
        .start
        .iter()
        .flat_map(|s| o.told(s, &fences(&all)))
        .collect();
    if told.is_empty() || legal(o, &cited, &told) {
        return Err(format!("legal from {told:?}"));
    }
    let before = |op: &&Op| op.ret.is_some_and(|r| r <= from);
    let known: Vec<Op> = all.iter().filter(before).cloned().collect();
    let lost = all.iter().filter(|op| op.ret.is_none() && op.call < from);
    let prefix: Vec<Op> = known.iter().chain(lost).cloned().collect();
    // Null stands for any string that no later read can observe.
    let open = why.start.iter().any(serde_json::Value::is_null);
    if !open && !after(o, &prefix).iter().any(|s| told.contains(s)) {
        return Err(format!("none of {told:?} is possible"));
    }
    // Check it after the whole prefix too, to rule out that another state would make it legal.
    let rest = cited
        .into_iter()
        .filter(|c| prefix.iter().all(|p| p.call != c.call));
    let whole: Vec<Op> = prefix.iter().cloned().chain(rest).collect();
    match legal(o, &whole, &[o.start()]) {
        true => Err(format!("legal after other states than {told:?}")),
        false => Ok(Stands::AfterStates),
    }
}
