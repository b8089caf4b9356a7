//! Chooses the lines of an application's trace that tell the story of a failure.
//!
//! The marked lines, the events and the exits are always shown, and so are the last errors of a
//! copy that failed. The requests around the marks are added while there is room.

use std::collections::{BTreeSet, HashSet};

use super::rows::{self, Folded, Row, is_request};
use crate::read::suite::{LineKind, TraceLine};
use crate::words::clip;

/// An excerpt grows to this many lines of this width.
const LINES: usize = 25;
const WIDTH: usize = 96;
/// The most characters of a request that is shown only as context.
const CONTEXT_WIDTH: usize = 120;

/// A copy may clean up after an error, so this many of its last requests are searched for one.
const LAST_REQUESTS: usize = 10;
/// How often the passing of time is shown between two other events. A daemon has it in each round.
const WAITS: usize = 2;

/// A whole trace has only its essential lines after this many.
const MOST_LINES: usize = 5_000;

/// How much is shown of a line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Detail {
    Folded,
    Shortened,
    Whole,
}

#[derive(Clone)]
struct Selection<'a> {
    trace: &'a [TraceLine],
    marks: BTreeSet<usize>,
    /// One for each line of the trace.
    details: Vec<Detail>,
}

/// The rows that tell the story. `marks` are the positions of the lines that prove the failure.
pub(crate) fn excerpt(trace: &[TraceLine], marks: &[usize]) -> Vec<Row> {
    let mut selection = Selection::essential(trace, marks);
    let neighbours = Vec::from_iter(
        selection
            .marks
            .iter()
            .map(|mark| Neighbours::of(trace, *mark)),
    );
    let before = |nth: usize| {
        neighbours
            .iter()
            .filter_map(move |own| own.before.get(nth).copied())
    };
    let after = |nth: usize| {
        neighbours
            .iter()
            .filter_map(move |own| own.after.get(nth).copied())
    };
    selection.show(before(0), Detail::Shortened);

    // A short trace needs only its polls and renewals folded.
    let copies = BTreeSet::from_iter(trace.iter().map(|line| line.actor.as_str()));
    let of_copies = copies
        .iter()
        .flat_map(|copy| distinct(trace, copy, 0..trace.len()));
    let all = Vec::from_iter(of_copies.take(LINES));
    if all.len() < LINES {
        selection.show_if_room(&all);
    }

    // What a copy did before a mark explains the most. Its last request shows how it ended.
    let last = copies
        .iter()
        .filter_map(|copy| distinct(trace, copy, (0..trace.len()).rev()).next());
    let context = before(1).chain(after(0)).chain(last).chain(after(1));
    for position in context.take(LINES) {
        selection.show_if_room(&[position]);
    }

    // The fold of a single request often takes as much room as the request.
    for position in selection.lone_folds().into_iter().take(LINES) {
        selection.show_if_room(&[position]);
    }
    selection.rows()
}

/// A row for each line of the trace, unless it is too long for a page.
pub(crate) fn whole(trace: &[TraceLine], marks: &[usize]) -> Vec<Row> {
    let mut selection = Selection::essential(trace, marks);
    selection.show(0..trace.len().min(MOST_LINES), Detail::Whole);
    selection.rows()
}

/// The positions of the requests that a copy sent around one of its lines, the nearest first.
struct Neighbours {
    before: Vec<usize>,
    after: Vec<usize>,
}

impl Neighbours {
    fn of(trace: &[TraceLine], mark: usize) -> Neighbours {
        let copy = &trace[mark].actor;
        let before = distinct(trace, copy, (0..=mark).rev()).filter(|position| *position != mark);
        let after = distinct(trace, copy, mark..trace.len()).filter(|position| *position != mark);
        Neighbours {
            before: before.take(2).collect(),
            after: after.take(2).collect(),
        }
    }
}

/// The positions of a copy's requests among `positions`, without keepalives and repetitions.
fn distinct<'a>(
    trace: &'a [TraceLine],
    copy: &'a str,
    positions: impl Iterator<Item = usize>,
) -> impl Iterator<Item = usize> {
    let mut seen = HashSet::new();
    positions.filter(move |position| {
        let line: &'a TraceLine = &trace[*position];
        line.kind == LineKind::Request
            && line.actor == copy
            && seen.insert((&line.text, &line.response))
    })
}

/// Whether a request has probably failed. A wrong guess only changes which lines are shown.
fn has_failed(request: &TraceLine) -> bool {
    let response = request
        .response
        .as_deref()
        .unwrap_or_default()
        .to_lowercase();
    let mut words = response.split(|c: char| !c.is_alphanumeric());
    let status = words
        .clone()
        .next()
        .and_then(|word| word.parse::<u16>().ok());

    request.is_error
        || matches!(status, Some(400..=599))
        || words.any(|word| word.starts_with("err") || word.contains("error"))
}

impl<'a> Selection<'a> {
    /// The lines that are shown however many there are.
    fn essential(trace: &'a [TraceLine], marks: &[usize]) -> Selection<'a> {
        let mut selection = Selection {
            trace,
            marks: BTreeSet::from_iter(marks.iter().copied().filter(|mark| *mark < trace.len())),
            details: vec![Detail::Folded; trace.len()],
        };

        let mut waits = 0;
        for (position, line) in trace.iter().enumerate() {
            let is_essential = if selection.marks.contains(&position) || line.disturbed.is_some() {
                true
            } else if is_request(line) {
                false
            } else {
                waits = if line.actor.is_empty() { waits + 1 } else { 0 };
                waits <= WAITS
            };
            if is_essential {
                selection.show([position], Detail::Whole);
            }

            if line.kind == LineKind::Result && line.is_error {
                let last = distinct(trace, &line.actor, (0..position).rev()).take(LAST_REQUESTS);
                selection.show(last.filter(|own| has_failed(&trace[*own])), Detail::Whole);
            }
        }
        selection
    }

    fn show(&mut self, positions: impl IntoIterator<Item = usize>, detail: Detail) {
        for position in positions {
            self.details[position] = self.details[position].max(detail);
        }
    }

    /// Shows either all of these requests or none. An excerpt that is too long may not grow.
    fn show_if_room(&mut self, positions: &[usize]) {
        let mut larger = self.clone();
        larger.show(positions.iter().copied(), Detail::Shortened);

        if larger.height() <= LINES.max(self.height()) {
            *self = larger;
        }
    }

    fn height(&self) -> usize {
        rows::text(&self.rows(), WIDTH).len()
    }

    /// The positions of the folded lines whose neighbours are both shown.
    fn lone_folds(&self) -> Vec<usize> {
        let is_folded = |position: usize| self.details.get(position) == Some(&Detail::Folded);
        let is_lone = |position: &usize| {
            is_folded(*position)
                && !is_folded(position + 1)
                && !position.checked_sub(1).is_some_and(is_folded)
        };
        (0..self.details.len()).filter(is_lone).collect()
    }

    fn rows(&self) -> Vec<Row> {
        let (mut rows, mut folded) = (Vec::new(), None::<Folded>);
        for (position, (line, detail)) in self.trace.iter().zip(&self.details).enumerate() {
            if *detail == Detail::Folded {
                folded.get_or_insert_default().add(line);
                continue;
            }

            let mut line = Box::new(line.clone());
            if *detail == Detail::Shortened {
                line.text = clip(&line.text, CONTEXT_WIDTH);
            }
            rows.extend(folded.take().map(Row::Folded));
            rows.push(Row::Line {
                line,
                is_marked: self.marks.contains(&position),
            });
        }

        rows.extend(folded.map(Row::Folded));
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(copy: &str, text: &str, response: &str) -> TraceLine {
        let mut line = TraceLine::new(0, copy.into(), LineKind::Request, text.into());
        (line.service, line.response) = (Some("db".into()), Some(response.into()));
        line
    }

    fn event(copy: &str, text: &str) -> TraceLine {
        TraceLine::new(0, copy.into(), LineKind::Event, text.into())
    }

    fn steps(count: usize) -> Vec<TraceLine> {
        Vec::from_iter((0..count).map(|step| request("A", &format!("step {step}"), "OK")))
    }

    fn shown(trace: &[TraceLine], marks: &[usize]) -> Vec<String> {
        rows::text(&excerpt(trace, marks), WIDTH)
    }

    #[test]
    fn a_mark_keeps_its_neighbours() {
        let wanted = [
            "     … 48 more requests of A",
            "  A  db  step 48  -> OK",
            "  A  db  step 49  -> OK",
            "> A  db  step 50  -> OK",
            "  A  db  step 51  -> OK",
            "  A  db  step 52  -> OK",
            "     … 46 more requests of A",
            "  A  db  step 99  -> OK",
        ];
        assert_eq!(shown(&steps(100), &[50, 1000]), wanted);
    }

    #[test]
    fn context_stops_at_the_limit() {
        let lines = shown(&steps(100), &[10, 20, 30, 40, 50, 60]);

        assert_eq!(lines.len(), LINES, "{lines:#?}");
        assert_eq!(lines.iter().filter(|line| line.starts_with('>')).count(), 6);
    }

    #[test]
    fn a_short_trace_is_whole() {
        assert_eq!(shown(&steps(20), &[10]).len(), 20);
    }

    #[test]
    fn polls_are_folded() {
        let mut trace = vec![request("B", "take", "busy"); 40];
        trace.push(request("B", "take", "OK"));

        let lines = shown(&trace, &[40]);

        assert_eq!(lines.len(), 4, "{lines:#?}");
        assert_eq!(lines[1], "     … 38 more requests of B");
    }

    #[test]
    fn the_rounds_of_a_daemon_are_folded() {
        let round = [request("A", "poll", "none"), event("", "60 s have passed")];
        let mut trace = Vec::from_iter(round.iter().cycle().take(200).cloned());
        trace.push(event("A", "is killed"));

        let lines = shown(&trace, &[0]);

        assert!(lines.len() < 10, "{lines:#?}");
        assert!(lines.concat().contains("while time passes"), "{lines:#?}");
        assert_eq!(lines.last().map(String::as_str), Some("  A  is killed"));
    }

    #[test]
    fn a_failed_copy_keeps_its_error() {
        let mut trace = steps(100);
        trace[93].response = Some("ERROR 40P01 deadlock detected".into());
        let mut exit = TraceLine::new(0, "A".into(), LineKind::Result, "exits with code 1".into());
        exit.is_error = true;
        trace.push(exit);

        assert!(shown(&trace, &[0]).concat().contains("deadlock detected"));
    }

    #[test]
    fn a_marked_request_is_never_cut() {
        let long = format!("select {}id from payouts", "name, ".repeat(50));
        let trace = [request("A", &long, "1 row"), request("A", &long, "2 rows")];

        let text = shown(&trace, &[1]).concat();

        assert_eq!(text.matches("payouts").count(), 1, "{text}");
    }
}
