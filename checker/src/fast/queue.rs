//! Checks linearizability in near-linear time for a FIFO queue that starts empty, whose elements
//! are distinct, and whose dequeues all have a known outcome.
//!
//! An element is provably in the queue from the return of its enqueue until the call of its
//! dequeue, or forever if it has none. Such a history is linearizable unless it has one of four
//! patterns (Henzinger, Sezgin & Vafeiadis 2013):
//!
//! - An element is dequeued before it was enqueued, or without being enqueued.
//! - An element is dequeued twice.
//! - An element is dequeued while one that was enqueued before it is provably still in the queue.
//! - A dequeue finds the queue empty, although some element is provably in it at each instant of
//!   that call.

use hashbrown::HashMap;

use super::Fast;
use crate::models::collections::QueueOp;
use crate::ops::{NEVER, Timed};

/// One element, with the positions of its operations.
#[derive(Clone, Copy)]
struct Element {
    enqueue: usize,
    dequeue: Option<usize>,
    /// It is provably in the queue after `from` and before `until`.
    from: u64,
    until: u64,
}

impl Element {
    fn operations(&self) -> impl Iterator<Item = usize> + use<> {
        [self.enqueue].into_iter().chain(self.dequeue)
    }
}

pub(crate) fn check(ops: &[Timed<QueueOp>]) -> Fast {
    let mut elements = match elements(ops) {
        Ok(elements) => elements,
        Err(decided) => return decided,
    };
    elements.sort_unstable_by_key(|element| (element.from, element.enqueue));
    let stays = Stays::of(&elements);

    let overtaken = elements.iter().find_map(|later| {
        let earlier = stays.longest_before(ops[later.enqueue].call)?;
        let cited = earlier.operations().chain(later.operations());
        (ops[later.dequeue?].ret < earlier.until).then(|| cited.collect())
    });
    if let Some(cited) = overtaken {
        let what = "an element was dequeued while an earlier one was still in the queue";
        return Fast::violated("overtaken-element", what, cited);
    }

    for (position, empty) in ops.iter().enumerate() {
        if empty.op == QueueOp::Dequeue(None)
            && let Some(mut cited) = stays.covering(empty.call, empty.ret)
        {
            cited.push(position);
            let what = "a dequeue found the queue empty, although it had an element all that time";
            return Fast::violated("false-empty", what, cited);
        }
    }
    Fast::Linearizable
}

/// Pairs the enqueues with their dequeues. The error is a result that needs no further check.
fn elements(ops: &[Timed<QueueOp>]) -> Result<Vec<Element>, Fast> {
    let mut by_value: HashMap<u32, Element> = HashMap::with_capacity(ops.len() / 2);
    for (position, o) in ops.iter().enumerate() {
        let element = Element {
            enqueue: position,
            dequeue: None,
            from: o.ret,
            until: NEVER,
        };
        match o.op {
            QueueOp::Enqueue(value) if by_value.insert(value, element).is_none() => {}
            QueueOp::Enqueue(_) => return Err(Fast::Declined("an element is enqueued twice")),
            QueueOp::Dequeue(_) if !o.is_optional() => {}
            _ => return Err(Fast::Declined("a dequeue has an unknown outcome")),
        }
    }

    for (position, o) in ops.iter().enumerate() {
        let QueueOp::Dequeue(Some(value)) = o.op else {
            continue;
        };
        let element = by_value.get_mut(&value);
        let Some(element) = element.filter(|element| ops[element.enqueue].call <= o.ret) else {
            let what = "a dequeue of an element that had not been enqueued";
            return Err(Fast::violated("unwritten-value", what, vec![position]));
        };
        if element.dequeue.is_some() {
            let cited = element.operations().chain([position]).collect();
            return Err(Fast::violated(
                "repeated-element",
                "an element was dequeued twice",
                cited,
            ));
        }
        (element.dequeue, element.until) = (Some(position), o.call);
    }
    Ok(by_value.into_values().collect())
}

/// For each element in the order of `from`, that stamp, and the element that stays the longest of
/// it and all earlier ones.
struct Stays(Vec<(u64, Element)>);

impl Stays {
    fn of(elements: &[Element]) -> Stays {
        let mut stays: Vec<(u64, Element)> = Vec::with_capacity(elements.len());
        for element in elements {
            let longer = stays
                .last()
                .filter(|(_, other)| other.until >= element.until);
            stays.push((element.from, longer.map_or(*element, |(_, other)| *other)));
        }
        Stays(stays)
    }

    /// Of the elements that were enqueued before `stamp`, the one that stays the longest.
    fn longest_before(&self, stamp: u64) -> Option<&Element> {
        let earlier = self.0.partition_point(|(from, _)| *from < stamp);
        self.0[..earlier].last().map(|(_, element)| element)
    }

    /// The operations of elements that keep the queue filled from `call` to `ret`, if there are
    /// any.
    fn covering(&self, call: u64, ret: u64) -> Option<Vec<usize>> {
        let (mut stamp, mut cited) = (call, Vec::new());
        while stamp <= ret {
            let element = self.longest_before(stamp).filter(|it| stamp < it.until)?;
            cited.extend(element.operations());
            stamp = element.until;
        }
        Some(cited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::brute;
    use crate::generate::Rng;
    use crate::models::collections::Queue;

    /// Up to eight operations with random intervals and results.
    fn history(rng: &mut Rng) -> Vec<Timed<QueueOp>> {
        let mut waiting = Vec::new();
        let mut ops = Vec::from_iter((0..3 + rng.below(6)).map(|process| {
            let op = match rng.below(10) {
                0..5 => {
                    waiting.push(process as u32);
                    QueueOp::Enqueue(process as u32)
                }
                5 => QueueOp::Dequeue(Some(rng.below(4) as u32)),
                _ if waiting.is_empty() || rng.percent(20) => QueueOp::Dequeue(None),
                _ => QueueOp::Dequeue(Some(
                    waiting.remove(rng.below(waiting.len() as u64) as usize),
                )),
            };
            let call = 3 * process + rng.below(6);
            let is_lost = matches!(op, QueueOp::Enqueue(_)) && rng.percent(10);
            let ret = if is_lost {
                NEVER
            } else {
                call + 1 + rng.below(10)
            };
            Timed {
                call,
                ret,
                process,
                op,
            }
        }));
        ops.sort_by_key(|o| o.call);
        ops
    }

    #[test]
    fn agrees_with_brute_force() {
        let is_legal = |ops: &[Timed<QueueOp>]| {
            brute::linearizable(
                &Queue {
                    initial: Vec::new(),
                },
                ops,
                &[Vec::new()],
            )
        };
        let mut classes = std::collections::BTreeSet::new();

        for seed in 0..fencepost_testkit::cases(20_000) {
            let ops = history(&mut Rng(seed));
            let Fast::Violated(mut finding) = check(&ops) else {
                assert!(
                    check(&ops) == Fast::Linearizable && is_legal(&ops),
                    "seed {seed}: {ops:?}"
                );
                continue;
            };

            finding.ops.sort_unstable();
            let cited = Vec::from_iter(finding.ops.iter().map(|at| ops[*at].clone()));
            assert!(!is_legal(&ops) && !is_legal(&cited), "seed {seed}: {ops:?}");
            classes.insert(finding.class);
        }
        assert_eq!(classes.len(), 4);
    }
}
