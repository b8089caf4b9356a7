//! States what follows from the cells of a design review, and nothing else.

use super::cell::{Cell, Grade};
use crate::words::{list, of};

fn is_protected(cell: &Cell) -> bool {
    matches!(cell.grade, Grade::Safe | Grade::NeedsTokens)
}

/// Names the candidates that protected the data in every event that was tested on any candidate.
/// Each column has a candidate's name, and its cells in the order of the events.
pub(crate) fn headline(columns: &[(&str, &[Cell])]) -> String {
    let cells = || columns.iter().flat_map(|(_, cells)| cells.iter());
    let mut tested = Vec::new();
    for cell in cells().filter(|cell| cell.grade != Grade::NotTested) {
        if !tested.contains(&cell.event) {
            tested.push(cell.event);
        }
    }
    let broken = cells().filter(|cell| cell.grade < Grade::Safe && !is_protected(cell));
    match (columns, broken.count()) {
        ([(name, _)], _) if tested.is_empty() => return format!("“{name}” could not be tested"),
        _ if tested.is_empty() => return "No candidate could be tested".into(),
        ([(name, _)], broken @ 1..) => {
            let events = of(tested.len(), "tested event");
            return format!("“{name}” was unsafe or failed in {broken} of {events}");
        }
        _ => {}
    }
    let (mut names, mut needs_tokens) = (Vec::new(), false);
    for (name, cells) in columns {
        if (cells.iter()).all(|cell| is_protected(cell) || !tested.contains(&cell.event)) {
            names.push(format!("“{name}”"));
            needs_tokens |= cells.iter().any(|cell| cell.grade == Grade::NeedsTokens);
        }
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let events = format!("all {}", of(tested.len(), "tested event"));
    match (names.is_empty(), needs_tokens) {
        (true, _) => format!("No candidate was shown to keep the data safe in {events}"),
        (false, false) => format!("{} kept the data safe in {events}", list(&names)),
        (false, true) => format!(
            "With a store that checks tokens, {} kept the data safe in {events}",
            list(&names)
        ),
    }
}

/// What a team must build around one candidate, or accept.
pub(crate) fn conclusions(cells: &[Cell]) -> Vec<String> {
    let openings = [
        (Grade::Unsafe, "Your work must tolerate a broken lock when"),
        (
            Grade::NeedsTokens,
            "Your store must check tokens, because they alone protected the data when",
        ),
        (Grade::Failed, "The lock failed when"),
        (Grade::Safe, "The lock alone was enough when"),
        (
            Grade::NotTested,
            "This page does not show what happens when",
        ),
    ];
    let sentence = |(grade, opening): (Grade, &str)| {
        let graded = cells.iter().filter(|cell| cell.grade == grade);
        let events: Vec<&str> = graded.map(|cell| cell.event.clause()).collect();
        (!events.is_empty()).then(|| format!("{opening}: {}.", events.join("; ")))
    };
    openings.into_iter().filter_map(sentence).collect()
}
