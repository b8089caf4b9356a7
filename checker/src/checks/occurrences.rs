//! Keeps an example of a check's violations for each circumstance in which they occur. A verdict
//! shows only the smallest one, which would let one bug hide another.

use std::collections::BTreeMap;

use crate::details::{Example, Role, Symptom};

/// Violations within this many nanoseconds of each other can share an example.
const PERIOD: i64 = 1_000_000_000;
/// Beyond this many examples, different locks share one too, which bounds the memory.
const WITH_LOCK: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Circumstance {
    period: i64,
    lock: Option<String>,
    role: Option<&'static str>,
    symptom: Option<&'static str>,
    /// The first event of each active fault.
    faults: Vec<u64>,
    /// The evidence of a violation without any details, such as a crash. Nothing shows that it
    /// resembles another.
    evidence: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Occurrences(BTreeMap<Circumstance, Example>);

impl Occurrences {
    pub(crate) fn add(&mut self, example: Example) {
        let details = &example.details;
        let has_room = self.0.len() < WITH_LOCK;
        let last_step = example.story.last().map_or(0, |step| step.time);
        let grant = details.grants.last().filter(|_| has_room);
        let is_bare = has_room && details.at.is_none();
        let circumstance = Circumstance {
            period: details.at.map_or(last_step, |at| at.time) / PERIOD,
            lock: grant.map(|grant| grant.lock.clone()),
            role: details.operation.map(|op| Role::name(op.role)),
            symptom: details.symptom.map(Symptom::name),
            faults: details.faults.iter().map(|f| f.start.index).collect(),
            evidence: if is_bare {
                example.evidence.clone()
            } else {
                Vec::new()
            },
        };

        self.0
            .entry(circumstance)
            .and_modify(|kept| kept.count += example.count)
            .or_insert(example);
    }

    pub(crate) fn append(&mut self, other: Occurrences) {
        other.0.into_values().for_each(|example| self.add(example));
    }

    /// The examples, in order of time.
    pub(crate) fn into_examples(self) -> Vec<Example> {
        self.0.into_values().collect()
    }
}
