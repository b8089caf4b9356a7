//! Arithmetic on intervals of time, such as finding where two of them overlap or where none
//! applies. It is used to measure for how long an election had two leaders, or none.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The time from `from` up to but excluding `to`, in nanoseconds since the run began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    pub from: i64,
    pub to: i64,
}

impl Interval {
    /// The interval is empty if `to` is not after `from`.
    pub(super) fn new(from: i64, to: i64) -> Interval {
        let to = to.max(from);
        Interval { from, to }
    }

    pub fn length(&self) -> i64 {
        self.to.saturating_sub(self.from)
    }

    pub(super) fn within(self, outer: Interval) -> Interval {
        let clamp = |time: i64| time.clamp(outer.from, outer.to);
        Interval::new(clamp(self.from), clamp(self.to))
    }
}

/// The maximal parts of `whole` in which the number of overlapping `intervals` is `wanted`.
pub(super) fn covered(
    whole: Interval,
    intervals: impl Iterator<Item = Interval>,
    wanted: impl Fn(i64) -> bool,
) -> Vec<Interval> {
    let mut changes = BTreeMap::from([(whole.from, 0), (whole.to, 0)]);
    for interval in intervals.map(|interval| interval.within(whole)) {
        *changes.entry(interval.from).or_default() += 1;
        *changes.entry(interval.to).or_default() -= 1;
    }
    let mut parts: Vec<Interval> = Vec::new();
    let mut depth = 0;
    for ((&from, change), &to) in changes.iter().zip(changes.keys().skip(1)) {
        depth += change;
        match parts.last_mut() {
            _ if !wanted(depth) => {}
            Some(last) if last.to == from => last.to = to,
            _ => parts.push(Interval::new(from, to)),
        }
    }
    parts
}

/// The maximal parts of `whole` that none of `holes` covers.
pub(super) fn without(whole: Interval, holes: impl Iterator<Item = Interval>) -> Vec<Interval> {
    covered(whole, holes, |depth| depth == 0)
}
