//! Makes sure that the diagram of a run's violation has every event of its evidence and its steps,
//! and marks the one that completes the violation.

use fencepost_checker::fold::Stamp;
use fencepost_checker::verdict::Step;
use fencepost_history::Event;

use super::model::{Place, Row, Tone, Weight, What};
use crate::read::Run;
use crate::read::exhibit::Exhibit;
use crate::words::clip;

/// The most characters of a note. The list of steps has its whole text.
const MAX_NOTE: usize = 160;

/// Adds a note for each such event that has no row yet. `lane` chooses its place.
pub(super) fn add_missing(
    run: &Run,
    exhibit: &Exhibit,
    lane: &dyn Fn(&Event) -> Place,
    rows: &mut Vec<Row>,
) {
    // A step at another time than its event, such as an expiry, is only derived from that event.
    let is_event = |step: &&Step| {
        let event = run.scan.shown.get(&step.index);
        event.is_some_and(|event| event.time == step.time && !exhibit.is_foreign(event))
    };
    let of_steps = exhibit.story.steps.iter().filter(is_event);

    for index in (exhibit.evidence().iter()).chain(of_steps.map(|step| &step.index)) {
        let is_drawn = rows.iter().any(|row| row.events.contains(index));
        let Some(event) = run.scan.shown.get(index).filter(|_| !is_drawn) else {
            continue;
        };

        let mut steps = (exhibit.story.steps.iter()).chain(&exhibit.check.result.story);
        let step = steps.find(|step| (step.index, step.time) == (event.index, event.time));
        let at = Stamp {
            index: event.index,
            time: event.time,
        };
        let note = Row {
            at,
            what: What::Note(lane(event)),
            text: clip(
                &step.map_or_else(|| describe(event), |step| step.text.clone()),
                MAX_NOTE,
            ),
            tone: Tone::Plain,
            weight: Weight::Story,
            events: vec![event.index],
        };
        let position =
            rows.partition_point(|row| (row.at.time, row.at.index) <= (at.time, at.index));
        rows.insert(position, note);
    }
}

/// Describes an event for which the check wrote no step.
fn describe(event: &Event) -> String {
    use fencepost_history::EventType::{Fail, Info, Invoke, Ok};

    let state = match event.kind {
        Invoke => "is sent",
        Ok => "succeeds",
        Fail => "fails",
        Info => "is recorded",
    };
    format!("{} {state}", event.f)
}

/// Marks the row of the event that completes the violation.
pub(super) fn mark_violation(exhibit: &Exhibit, rows: &mut [Row]) {
    let at = exhibit.details().at.map(|at| at.index);
    let candidates = at
        .into_iter()
        .chain(exhibit.check.result.evidence.last().copied());
    let position = candidates
        .filter_map(|index| rows.iter().rposition(|row| row.events.contains(&index)))
        .next();

    // A rejected write did no harm, and has a mark of its own.
    if let Some(position) = position.filter(|position| rows[*position].tone != Tone::Rejected) {
        rows[position].tone = Tone::Bad;
    }
}

/// Marks the write with which the first of two holders overwrote the second.
pub(super) fn mark_late_write(exhibit: &Exhibit, rows: &mut [Row]) {
    let is_late = |row: &&mut Row| {
        exhibit
            .late_write
            .is_some_and(|at| row.events.contains(&at))
    };
    for row in rows.iter_mut().filter(is_late) {
        row.blame(&format!("{} (late write)", row.text));
    }
}
