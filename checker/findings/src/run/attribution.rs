//! Merges the violations of a run that have the same suspects, and names the fault of each.
//!
//! Faults overlap, so one violation seldom shows its cause. Its likes do: if one of them had no
//! suspect, the bug needs no fault, and if one had a single suspect, that fault is enough. If
//! several kinds explain the violations equally well, all of them are named.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fencepost_checker::judge::Judged;
use fencepost_history::FaultName;

use super::mechanisms::{self, Candidate};
use super::violations::{Occurrence, add_consequence};
use crate::failure::Failure;
use crate::incident::{Incident, kinds_before, suspects};

/// Violations with one check, one blame, one fingerprint and the same kinds of suspect.
struct Class {
    rank: usize,
    kinds: BTreeSet<FaultName>,
    failure: Failure,
    incident: Incident,
    /// Whether one of the violations occurred during a situation.
    is_scripted: bool,
}

impl Class {
    /// What two classes have in common if one bug can explain both.
    fn signature(&self) -> (String, Option<String>) {
        let kind = self.failure.key().kind;
        (kind.name().into(), self.failure.fingerprint.clone())
    }

    /// The check, and what it blames.
    fn blame(&self) -> (usize, Option<&'static str>) {
        let operation = self.incident.example.details.operation;
        (self.rank, operation.map(|op| op.role.name()))
    }

    /// Lower values mean an example that is easier to read. Of those without a suspect, the first
    /// is the best, because an earlier fault can have had a lasting effect on a later one.
    fn complexity(&self) -> (usize, Option<i64>, usize) {
        let Incident {
            example, suspects, ..
        } = &self.incident;
        let time = suspects.is_empty().then_some(self.failure.time);
        (suspects.len(), time, example.evidence.len())
    }

    fn absorb(&mut self, mut other: Class) {
        if other.complexity() < self.complexity() {
            std::mem::swap(self, &mut other);
        }
        self.is_scripted |= other.is_scripted;
        self.incident.example.count += other.incident.example.count;
        for check in &other.failure.consequences {
            add_consequence(&mut self.failure, check);
        }
    }
}

/// The distinct violations, each with its `fault` and its `incident`. The one that shows its cause
/// most clearly comes first. `situations` is the period in which the run's situations took place.
pub(super) fn by_fault(
    occurrences: Vec<Occurrence>,
    judged: &Judged,
    situations: &Range<i64>,
) -> Vec<Failure> {
    let mut classes = classify(occurrences, judged, situations);
    name_faults(&mut classes);

    // The checker can blame a request that only happened to be near, so the commonest blame leads.
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for class in &classes {
        *counts.entry(class.blame()).or_default() += class.incident.example.count;
    }
    classes.sort_by_cached_key(|class| {
        let on_servers = class.kinds.iter().filter(|kind| !kind.is_on_client());
        (
            class.rank,
            Reverse(counts[&class.blame()]),
            on_servers.count(),
            class.kinds.len(),
            class.complexity(),
        )
    });

    let candidates = classes.into_iter().map(|class| Candidate {
        is_scripted: class.is_scripted,
        failure: Failure {
            incident: Some(Box::new(class.incident)),
            ..class.failure
        },
    });
    mechanisms::tell_apart(candidates.collect())
}

fn classify(occurrences: Vec<Occurrence>, judged: &Judged, situations: &Range<i64>) -> Vec<Class> {
    let mut classes: Vec<Class> = Vec::new();
    for occurrence in occurrences {
        let example = occurrence.example;
        let suspects = suspects(
            &occurrence.failure.check,
            &example,
            &judged.observed.fold,
            &judged.run,
        );
        let earlier_kinds = kinds_before(occurrence.failure.time, &judged.observed.fold);
        let new = Class {
            rank: occurrence.rank,
            kinds: suspects.iter().map(|fault| fault.kind).collect(),
            is_scripted: situations.contains(&occurrence.failure.time),
            failure: occurrence.failure,
            incident: Incident {
                example,
                suspects,
                earlier_kinds,
                mechanism: None,
            },
        };

        let is_same = |class: &&mut Class| {
            class.blame() == new.blame()
                && class.kinds == new.kinds
                && class.signature() == new.signature()
        };
        match classes.iter_mut().find(is_same) {
            Some(class) => class.absorb(new),
            None => classes.push(new),
        }
    }
    classes
}

/// Names as few kinds of fault as possible, beginning with the violations that have the fewest
/// suspects.
fn name_faults(classes: &mut [Class]) {
    classes.sort_by_key(|class| class.kinds.len());

    for position in 0..classes.len() {
        if classes[position].failure.fault.is_some() {
            continue;
        }
        let signature = classes[position].signature();
        let is_open =
            |class: &Class| class.failure.fault.is_none() && class.signature() == signature;

        let suspects = &classes[position].incident.suspects;
        let has_near = suspects.iter().any(|suspect| suspect.is_near);
        let candidates = suspects.iter().filter(|s| s.is_near == has_near);
        let candidates = BTreeSet::from_iter(candidates.map(|suspect| suspect.kind));
        let explained = |kind: &FaultName| {
            let open = classes.iter().filter(|class| is_open(class));
            open.filter(|class| class.kinds.contains(kind)).count()
        };
        let most = candidates.iter().map(explained).max();
        let kinds = Vec::from_iter(
            (candidates
                .iter()
                .filter(|kind| Some(explained(kind)) == most))
            .copied(),
        );

        for class in classes.iter_mut().filter(|class| is_open(class)) {
            if kinds.iter().all(|kind| class.kinds.contains(kind)) {
                class.failure.fault = Some(kinds.clone().into());
                let suspects = &mut class.incident.suspects;
                suspects.sort_by_key(|suspect| !kinds.contains(&suspect.kind));
            }
        }
    }
}
