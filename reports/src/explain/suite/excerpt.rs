//! Cuts the request trace of a failed `fencepost test` case down to the few rows that a report
//! shows. It keeps what led to the failure, joins each result to its request, and merges retries.

use std::collections::HashMap;

use fencepost_history::printable;

use super::aliases::Aliases;
use crate::read::suite::{Failure, LineKind, TraceLine};
use crate::words::{fold, of};

/// An excerpt is cut to about this many rows. Disturbed requests and faults are kept in any case.
const ROWS: usize = 12;
/// The number of rows that are kept after the first disturbance.
const REACTION: usize = 5;
/// The fewest retries that are merged. Two rows with different tokens may show the bug, as when a
/// re-entry replaces its token.
const LEAST_ATTEMPTS: usize = 3;

/// A gap between two rows is shown if it is longer than this many nanoseconds.
const LONG_GAP: i64 = 500_000_000;

/// The first words of responses with which servers refuse a request.
const REFUSALS: [&str; 12] = [
    "nil",
    "0",
    "[0",
    "f",
    "false",
    "failed",
    "409",
    "412",
    "423",
    "NodeExists",
    "ERR",
    "ERROR",
];

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    pub line: TraceLine,
    /// The result of the operation that ended with this request.
    pub result: Option<String>,
    /// The time of that result, or else of the line.
    pub end: i64,
    /// The server of each line that was merged into this row.
    pub servers: Vec<Option<usize>>,
    /// The number of rows that were cut just before this one.
    pub cut_before: usize,
}

impl Row {
    pub(crate) fn is_request(&self) -> bool {
        is_request(&self.line)
    }

    /// What follows the request: its response after `arrow`, its disturbance, and remarks.
    pub(crate) fn outcome(&self, arrow: &str) -> String {
        let response = (self.line.response.as_ref()).map(|text| format!("{arrow} {text}"));
        let remarks = self.remarks();
        let remarks = (!remarks.is_empty()).then(|| format!("({})", remarks.join("; ")));
        let parts = [response, self.line.disturbed.clone(), remarks];
        parts.into_iter().flatten().collect::<Vec<_>>().join("  ")
    }

    /// Remarks on the row: its servers, how often it was repeated, and the operation's result.
    fn remarks(&self) -> Vec<String> {
        let mut servers: Vec<usize> = self.servers.iter().flatten().copied().collect();
        servers.sort_unstable();
        servers.dedup();
        let names: Vec<String> = servers.iter().map(usize::to_string).collect();
        let place = match &names[..] {
            [] => None,
            [one] => Some(format!("server {one}")),
            _ => Some(format!("servers {}", names.join(", "))),
        };
        let times = self.servers.len() / servers.len().max(1);
        let times = (times > 1).then(|| format!("{times} times"));
        place
            .into_iter()
            .chain(times)
            .chain(self.result.clone())
            .collect()
    }
}

fn is_request(line: &TraceLine) -> bool {
    matches!(line.kind, LineKind::Request | LineKind::Keepalive)
}

/// A request carries the name of its process if its client is not known.
fn same_process(a: &TraceLine, b: &TraceLine) -> bool {
    a.actor.chars().next() == b.actor.chars().next()
}

/// The rows up to a failure: all that the client under test did, and what changed for its rivals.
pub(crate) fn excerpt(trace: &[TraceLine], failure: &Failure) -> Vec<Row> {
    let end = failure.time;
    let trace = &trace[..trace.partition_point(|line| line.time <= end)];
    let under_test = |line: &TraceLine| line.actor.starts_with('A');
    // A refusal matters only if it is the violation.
    let last = trace.last().filter(|line| line.kind == LineKind::Refusal);
    let causes = earlier_refusals(trace, failure);
    let results: Vec<&TraceLine> = (trace.iter().filter(|line| line.kind == LineKind::Result))
        .chain(last)
        .chain(causes.iter().copied())
        .collect();
    let belongs_to = |request: &TraceLine, result: &TraceLine| {
        same_process(request, result)
            && result
                .invoked
                .is_some_and(|start| (start..=result.time).contains(&request.time))
    };
    // A refused client may have polled. Its last attempt begins as its first one did.
    let attempts = (trace.iter().filter(|line| line.kind == LineKind::Request))
        .filter(|line| last.is_some_and(|refusal| belongs_to(line, refusal)));
    let first = attempts.clone().next();
    let last_attempt = attempts
        .rev()
        .find(|line| first.is_some_and(|first| same_command(first, line)));
    let is_superseded = |line: &TraceLine| {
        last.is_some_and(|refusal| belongs_to(line, refusal))
            && last_attempt.is_some_and(|attempt| line.time < attempt.time)
    };
    let relevant = |line: &&TraceLine| match line.kind {
        // A keepalive matters if it is all that an operation sent, as in a renewal of a session.
        LineKind::Keepalive => {
            let is_whole = |result: &&TraceLine| {
                let mut requests = trace.iter().filter(|other| other.kind == LineKind::Request);
                belongs_to(line, result) && !requests.any(|other| belongs_to(other, result))
            };
            line.disturbed.is_some() || (under_test(line) && results.iter().any(is_whole))
        }
        LineKind::Request => {
            let has_result = results.iter().any(|result| belongs_to(line, result));
            let matters = under_test(line) || (has_result && !is_superseded(line));
            matters && !is_set_up(line, trace)
        }
        LineKind::Refusal => under_test(line) || last == Some(line) || causes.contains(line),
        LineKind::Claim => line.time == end,
        LineKind::Renewal => under_test(line),
        LineKind::Result | LineKind::Event | LineKind::Server | LineKind::Log => true,
    };
    let (mut rows, mut aliases) = (
        shorten(merge_retries(&rows(trace.iter().filter(relevant)))),
        Aliases::default(),
    );
    for row in rows.iter_mut().filter(|row| row.is_request()) {
        row.line.text = aliases.apply(&row.line.text);
        row.line.response = (row.line.response.as_ref()).map(|text| aliases.apply(text));
    }
    rows
}

/// Whether the request only loads a script, or is repeated once that has been done.
fn is_set_up(line: &TraceLine, trace: &[TraceLine]) -> bool {
    let loads = |line: &TraceLine| line.text.starts_with("SCRIPT ");
    let lacks_script = line
        .response
        .as_ref()
        .is_some_and(|r| r.contains("NOSCRIPT"));
    let mut later = trace
        .iter()
        .filter(|l| l.time > line.time && same_process(l, line));
    line.disturbed.is_none() && (loads(line) || (lacks_script && later.next().is_some_and(loads)))
}

/// A refused attempt can leave something behind, such as a place in a queue, or can remove the
/// holder's entry. If that fits the failure, this is each client's last refusal before the last
/// operation that succeeded.
fn earlier_refusals<'a>(trace: &'a [TraceLine], failure: &Failure) -> Vec<&'a TraceLine> {
    let mut refusals: Vec<&TraceLine> = Vec::new();
    let is_loss = failure.symptom_name() == "lost";
    if is_loss || ["stays-taken", "refused", "unfair"].contains(&failure.symptom_name()) {
        let latest_first = trace.iter().rev();
        let earlier = latest_first.skip_while(|line| !is_loss && line.kind != LineKind::Result);
        for line in earlier.filter(|line| line.kind == LineKind::Refusal) {
            if refusals.iter().all(|known| known.actor != line.actor) {
                refusals.push(line);
            }
        }
    }
    refusals
}

/// Whether `result` can be shown as the outcome of `request`. A success must not label a request
/// that was refused or disturbed, or that belongs to another call.
fn concludes(result: &TraceLine, request: &TraceLine) -> bool {
    let response = request.response.as_deref().unwrap_or_default();
    let mut words = response
        .split([' ', ',', ']', '(', ')'])
        .filter(|word| !["", "200"].contains(word));
    let is_refused = words.next().is_some_and(|word| REFUSALS.contains(&word));
    let agrees = result.kind == LineKind::Refusal || !is_refused;
    let is_own = result.invoked.is_none_or(|start| start <= request.time);
    is_request(request) && is_own && agrees && request.disturbed.is_none()
}

/// Joins each result to its last request, and repeated lines to each other.
fn rows<'a>(lines: impl Iterator<Item = &'a TraceLine>) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for line in lines {
        let ends_operation = matches!(
            line.kind,
            LineKind::Result | LineKind::Refusal | LineKind::Renewal
        );
        let open = |row: &&mut Row| row.result.is_none() && same_process(&row.line, line);
        match rows.last_mut().filter(open) {
            Some(row) if ends_operation && concludes(line, &row.line) => {
                row.result = Some(format!("{} {}", line.actor, line.text));
                row.end = line.time;
            }
            Some(row) if is_repeat(&row.line, line) => row.servers.push(line.server),
            _ => rows.push(Row {
                line: line.clone(),
                result: None,
                end: line.time,
                servers: vec![line.server],
                cut_before: 0,
            }),
        }
    }
    rows
}

/// Whether two requests go to the same server and begin with the same two words.
fn same_command(a: &TraceLine, b: &TraceLine) -> bool {
    a.server == b.server && a.text.split(' ').take(2).eq(b.text.split(' ').take(2))
}

fn is_repeat(a: &TraceLine, b: &TraceLine) -> bool {
    (&a.actor, &a.text, &a.response, a.disturbed.is_some())
        == (&b.actor, &b.text, &b.response, b.disturbed.is_some())
}

/// Merges adjacent requests that differ only in tokens that no other row has.
fn merge_retries(rows: &[Row]) -> Vec<Row> {
    let texts = without_single_use_tokens(rows);
    let rows: Vec<(&Row, String)> = rows.iter().zip(texts).collect();
    let mut merged = Vec::new();
    for attempts in rows.chunk_by(|a, b| a.1 == b.1 && end_alike(a.0, b.0)) {
        let each = attempts.iter().map(|(row, _)| *row);
        match attempts {
            [(first, _), .., (last, _)] if attempts.len() >= LEAST_ATTEMPTS => merged.push(Row {
                end: last.end,
                servers: each.flat_map(|row| row.servers.clone()).collect(),
                ..(*first).clone()
            }),
            _ => merged.extend(each.cloned()),
        }
    }
    merged
}

fn end_alike(a: &Row, b: &Row) -> bool {
    let is_undisturbed = |row: &Row| row.is_request() && row.line.disturbed.is_none();
    is_undisturbed(a)
        && is_undisturbed(b)
        && (&a.line.actor, &a.line.response, &a.result)
            == (&b.line.actor, &b.line.response, &b.result)
}

/// The text of each row, without the tokens that occur only in that row.
fn without_single_use_tokens(rows: &[Row]) -> Vec<String> {
    let mut aliases = Aliases::default();
    let mut texts = Vec::new();
    let mut rows_with: HashMap<String, usize> = HashMap::new();
    for row in rows {
        let text = aliases.apply(&row.line.text);
        let response = aliases.apply(row.line.response.as_deref().unwrap_or_default());
        for alias in Aliases::found_in(&format!("{text} {response}")) {
            *rows_with.entry(alias.into()).or_default() += 1;
        }
        texts.push(text);
    }
    let without = |text: &String| {
        let single = Aliases::found_in(text).into_iter();
        single
            .filter(|alias| rows_with.get(*alias) == Some(&1))
            .fold(text.clone(), |text, alias| text.replace(alias, "<id>"))
    };
    texts.iter().map(without).collect()
}

/// Keeps the last rows, and the first few that show what was done to the client. The rows around
/// the first of those show how the client reacted.
fn shorten(rows: Vec<Row>) -> Vec<Row> {
    let is_cause = |row: &Row| row.line.disturbed.is_some() || row.line.kind == LineKind::Event;
    let tail = rows.len().saturating_sub(ROWS);
    let first_cause = rows.iter().position(is_cause);
    let (mut kept, mut cut) = (Vec::new(), 0);
    for (nth, row) in rows.into_iter().enumerate() {
        let is_near =
            first_cause.is_some_and(|cause| (cause..=cause + REACTION + 1).contains(&(nth + 1)));
        if nth >= tail || is_near || (is_cause(&row) && kept.len() < ROWS) {
            kept.push(Row {
                cut_before: std::mem::take(&mut cut),
                ..row
            });
        } else {
            cut += 1;
        }
    }
    kept
}

/// The rows as aligned text. If a row is wider than `width`, its outcome gets a line of its own.
pub(crate) fn text(rows: &[Row], width: usize) -> Vec<String> {
    let length = |text: &str| text.chars().count();
    let cells: Vec<(String, String)> = (rows.iter())
        .map(|row| {
            let request = format!("{:<2} {}", row.line.actor, row.line.text);
            let outcome = row.outcome("->");
            (printable(&request).into(), printable(&outcome).into())
        })
        .collect();
    let column = (cells.iter().filter(|(_, outcome)| !outcome.is_empty()))
        .map(|(request, _)| length(request))
        .filter(|request| *request <= width / 2)
        .max()
        .unwrap_or(0);
    // A disturbance or a pause explains by itself why time passes.
    let is_calm = rows
        .iter()
        .all(|row| row.line.disturbed.is_none() && row.line.effect.is_none());
    let (mut lines, mut last) = (Vec::new(), None);
    for (row, (request, outcome)) in rows.iter().zip(cells) {
        let gap = last.replace(row.end).map_or(0, |end| row.line.time - end);
        if is_calm && gap > LONG_GAP && row.cut_before == 0 {
            lines.push(format!("   ({:.1} s pass)", gap as f64 / 1e9));
        }
        if row.cut_before > 0 {
            lines.push(format!("   ({} not shown)", of(row.cut_before, "line")));
        }
        let aligned = format!("{request:<column$}  {outcome}");
        let compact = format!("{request}  {outcome}");
        match [aligned, compact]
            .into_iter()
            .find(|line| length(line) <= width)
        {
            _ if outcome.is_empty() => lines.push(request),
            Some(line) => lines.push(line),
            None => lines.extend([request, format!("     {outcome}")]),
        }
    }
    lines
        .iter()
        .flat_map(|line| fold(line, width, "       "))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excerpt(trace: &[TraceLine], end: i64) -> Vec<Row> {
        super::excerpt(
            trace,
            &Failure::new("double-holder", "", String::new(), end),
        )
    }

    #[test]
    fn a_refused_request_is_never_labelled_as_the_grant() {
        for refusal in ["nil", "0", "200 false", "failed key"] {
            let trace = [
                request(2, "A", "SET k", refusal),
                result(1, 3, "A", LineKind::Result, "acquires the lock"),
            ];
            assert_eq!(text(&excerpt(&trace, 3), 80)[1], "A  acquires the lock");
        }
    }

    #[test]
    fn a_stuck_lock_shows_the_refused_attempt_that_came_before() {
        let trace = [
            request(2, "B", "RPUSH line b", "1"),
            result(1, 3, "B", LineKind::Refusal, "is refused the lock"),
            result(4, 5, "A", LineKind::Result, "releases the lock"),
            result(6, 7, "C", LineKind::Refusal, "is refused the lock"),
        ];
        let leak = Failure::new("freed-in-time.leak", "", String::new(), 7);
        assert!(text(&super::excerpt(&trace, &leak), 80)[0].contains("RPUSH"));
        assert_eq!(excerpt(&trace, 7).len(), 2);
    }

    #[test]
    fn time_that_passes_without_a_fault_is_shown() {
        let later = 1_300_000_000;
        let trace = [
            request(0, "A", "SET k", "OK"),
            request(later, "B", "SET k", "OK"),
        ];
        let rows = rows(trace.iter());
        assert_eq!(text(&rows, 80)[1].trim(), "(1.3 s pass)");
    }

    #[test]
    fn a_long_request_is_folded_and_loses_nothing() {
        let long = "é".repeat(100) + " and more";
        let lines = text(&excerpt(&[request(1, "A", &long, "OK")], 1), 40);
        assert!(lines.iter().all(|line| line.chars().count() <= 40));
        assert_eq!(lines.concat().matches('é').count(), 100);
    }

    fn request(time: i64, actor: &str, text: &str, response: &str) -> TraceLine {
        let mut line = TraceLine::new(time, actor.into(), LineKind::Request, text.into());
        line.response = Some(response.into());
        line
    }

    fn result(invoked: i64, time: i64, actor: &str, kind: LineKind, text: &str) -> TraceLine {
        let mut line = TraceLine::new(time, actor.into(), kind, text.into());
        line.invoked = Some(invoked);
        line
    }

    #[test]
    fn refused_attempts_of_rivals_and_later_lines_are_left_out() {
        let mut delayed = TraceLine::new(2, "A".into(), LineKind::Request, "DEL k".into());
        delayed.disturbed = Some("delayed 1.6 s".into());
        let trace = [
            request(1, "A", "GET k", "\"a\""),
            delayed,
            request(4, "B", "SET k b NX", "nil"),
            result(3, 5, "B", LineKind::Refusal, "is refused the lock"),
            request(7, "B", "SET k b NX", "OK"),
            result(6, 8, "B", LineKind::Result, "acquires the lock"),
            request(9, "A", "DEL k", "1"),
            request(20, "A", "PING", "PONG"),
        ];
        let wanted = [
            "A  GET k       -> \"a\"",
            "A  DEL k       delayed 1.6 s",
            "B  SET k b NX  -> OK  (B acquires the lock)",
            "A  DEL k       -> 1",
        ];
        assert_eq!(text(&excerpt(&trace, 10), 80), wanted);
    }

    #[test]
    fn a_long_trace_keeps_its_disturbance_and_its_end() {
        let mut trace: Vec<_> = (0..100)
            .map(|n| request(n, "A", &format!("GET {n}"), "nil"))
            .collect();
        trace[5].disturbed = Some("response lost".into());
        let lines = text(&excerpt(&trace, 100), 80);
        assert_eq!(lines[0].trim(), "(4 lines not shown)");
        assert!(lines[1].contains("GET 4"), "{lines:?}");
        assert!(lines[2].ends_with("response lost"), "{lines:?}");
        assert!(lines[3].contains("GET 6"), "{lines:?}");
        assert_eq!(lines.len(), ROWS + REACTION + 4);
    }

    #[test]
    fn retries_with_new_tokens_are_one_row_unless_a_token_is_used_again() {
        let attempt = |n| request(n, "A", &format!("SETNX k abcdef{n:04}"), "0");
        let mut trace: Vec<_> = (1..=30).map(attempt).collect();
        trace.push(request(31, "A", "GET k", "abcdef0030"));
        let wanted = [
            "A  SETNX k <id1>  -> 0  (29 times)",
            "A  SETNX k <id2>  -> 0",
            "A  GET k          -> <id2>",
        ];
        assert_eq!(text(&excerpt(&trace, 31), 80), wanted);
        assert_eq!(excerpt(&trace, 2).len(), 2);
    }

    #[test]
    fn only_the_last_attempt_of_a_refused_poller_is_shown() {
        let mut trace = vec![request(1, "A", "SETNX k a", "1")];
        trace.extend((10..40).map(|n| request(n, "C", &format!("SETNX k c{n}"), "0")));
        trace.push(result(9, 40, "C", LineKind::Refusal, "is refused the lock"));
        let wanted = [
            "A  SETNX k a    -> 1",
            "C  SETNX k c39  -> 0  (C is refused the lock)",
        ];
        assert_eq!(text(&excerpt(&trace, 40), 80), wanted);
    }
}
