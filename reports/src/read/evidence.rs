//! Looks up the events of a run's history that its verdicts cite, and those around them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fencepost_checker::Report;
use fencepost_checker::checks::{self, is_modelled, pictured};
use fencepost_history::{Event, Process, events_from, names};

use super::events::select;
use super::exhibit::Exhibit;
use super::run::Run;
use super::verdict::Answers;

/// The most events that are shown for each check, in total, and as context of the trace.
pub(crate) const MAX_EVIDENCE: usize = 24;
const MAX_SHOWN: usize = 400;
const MAX_CONTEXT: usize = 200;

/// Reads the cited events, and gives each exhibit its excerpt.
pub(super) fn look_up(run: &mut Run, history: &Path) {
    run.scan.shown = select(history, cited(run));
    if run.exhibits.is_empty() {
        return;
    }

    let fold = &run.scan.fold;
    for exhibit in &mut run.exhibits {
        exhibit.close = exhibit.excerpt();
        exhibit.close.find_subject(&run.scan.shown, fold);
    }
    for op in run.scan.operations.iter() {
        for exhibit in &mut run.exhibits {
            exhibit.close.offer(&op, fold);
        }
    }

    let exhibits = run.exhibits.iter_mut();
    let needed = exhibits.flat_map(|exhibit| exhibit.close.end_selection());
    let events = select(history, needed.collect());
    for exhibit in &mut run.exhibits {
        exhibit.close.finish(&events, fold);
    }
}

/// The events that the checks cite, limited for each check and in total.
fn cited(run: &Run) -> BTreeSet<u64> {
    let mut cited = BTreeSet::from_iter(run.exhibits.iter().flat_map(|exhibit| exhibit.cited()));
    for check in run.verdicts.iter().flat_map(|verdicts| &verdicts.checks) {
        let steps = check.result.story.iter().map(|step| step.index);
        let evidence = check.result.evidence.iter().copied();
        for index in steps.take(MAX_EVIDENCE).chain(evidence.take(MAX_EVIDENCE)) {
            if cited.len() < MAX_SHOWN {
                cited.insert(index);
            }
        }
    }
    cited
}

/// The times of the violations' steps, in nanoseconds.
pub(crate) fn moments(run: &Run) -> Vec<i64> {
    let of_exhibits = run.exhibits.iter().map(|exhibit| &exhibit.check);
    let checks = of_exhibits.chain(run.verdicts.iter().flat_map(Answers::violated));
    let steps = checks.flat_map(|check| check.result.story.iter().take(MAX_EVIDENCE));
    steps.map(|step| step.time).collect()
}

/// The events of the focused lock and of the nemesis, from the trace's start to its end.
pub(crate) fn context(run: &Run) -> &BTreeMap<u64, Event> {
    run.context.get_or_init(|| read_context(run))
}

impl Run {
    /// Whether the page's table of events has this one.
    pub(crate) fn shows(&self, index: u64) -> bool {
        self.shown(index).is_some()
    }

    /// Whether a step or a row of this exhibit may link to an event.
    pub(crate) fn links(&self, exhibit: &Exhibit, index: u64) -> bool {
        self.shown(index)
            .is_some_and(|event| !exhibit.is_foreign(event))
    }

    fn shown(&self, index: u64) -> Option<&Event> {
        (self.scan.shown.get(&index)).or_else(|| context(self).get(&index))
    }
}

fn read_context(run: &Run) -> BTreeMap<u64, Event> {
    let steps = run.lead().into_iter().flat_map(|lead| &lead.story.steps);
    let steps = steps.map(|step| step.index);
    let (Some(first), Some(last)) = (steps.clone().min(), steps.max()) else {
        return BTreeMap::new();
    };

    let lock = run.focus.as_ref().map(|f| &*f.lock).unwrap_or_default();
    let is_related = |event: &Event| match &event.process {
        Process::Client(_) => event.key.as_deref().unwrap_or_default() == lock,
        Process::Named(name) => &**name == names::NEMESIS || event.key.as_deref() == Some(lock),
    };
    events_from(&run.history, first)
        .take_while(|event| event.index <= last)
        .filter(|event| is_related(event) && !run.scan.shown.contains_key(&event.index))
        .take(MAX_CONTEXT)
        .map(|event| (event.index, event))
        .collect()
}

/// If `linearizable` is violated, checks that lock's events up to the last evidence again, to draw
/// them. Returns the lock's name too.
pub(crate) fn contradiction(run: &Run) -> Option<(String, Report)> {
    let mut violated = run.verdicts.iter().flat_map(Answers::violated);
    let check = violated.find(|check| check.name == checks::LINEARIZABLE)?;
    let (first, last) = (
        check.result.evidence.first()?,
        check.result.evidence.last()?,
    );
    let lock = run
        .scan
        .shown
        .get(first)?
        .key
        .as_deref()
        .unwrap_or_default();
    let key = run.scan.fold.find_key(lock)?;

    let operations = run.scan.operations.iter().filter(|op| op.key == key);
    let indexes = operations.flat_map(|op| op.indexes());
    let indexes = BTreeSet::from_iter(indexes.filter(|index| index <= last));
    let events = fencepost_history::select(&run.history, indexes);
    Some((
        lock.into(),
        pictured(&run.facts, events.filter(is_modelled))?,
    ))
}
