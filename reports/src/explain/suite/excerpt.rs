//! Cuts the request trace of a failed `fencepost test` case down to the few rows that a report
//! shows. It keeps what led to the failure, joins each result to its request, and folds loops.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_findings::Kind;
use fencepost_history::printable;

use super::aliases::{self, Aliases};
use super::loops;
use crate::read::suite::{Effect, Failure, LineKind, STORE, TraceLine};
use crate::words::{fold, of};

/// An excerpt is cut to about this many rows. Milestones and disturbed requests are kept too.
const ROWS: usize = 12;
/// The most results of calls that are kept. Only a case with hundreds of locks has more.
const RESULTS: usize = 40;
/// The number of rows that are kept after the first disturbance.
const REACTION: usize = 5;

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

/// The responses with which servers confirm a deletion.
const APPLIED: [&str; 6] = ["1", "OK", "200 true", "succeeded", "DELETE 1", "UPDATE 1"];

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
    /// It shows a grant, a release, another result of a call, or an event such as a kill.
    is_milestone: bool,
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
    // The trace of a store case has only the statements of its two holders, which all matter.
    if failure.method == STORE {
        return with_aliases(fold_loops(rows(trace.iter())));
    }

    let end = failure.time;
    let clean_ups = clean_ups(trace, failure);
    let trace = &trace[..trace.partition_point(|line| line.time <= end)];
    let trace = &*with_errors_once(about_lock(trace, failure));
    let under_test = |line: &TraceLine| line.actor.starts_with('A');
    // A refusal matters only if it is the violation.
    let last = trace.last().filter(|line| line.kind == LineKind::Refusal);
    let mut causes = earlier_refusals(trace, failure);
    causes.extend(clean_ups.iter().map(|clean_up| clean_up.refusal));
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
            let is_telling = results.iter().any(is_whole) || states_terms(line, trace);
            line.disturbed.is_some() || (under_test(line) && is_telling)
        }
        LineKind::Request => {
            let has_result = results.iter().any(|result| belongs_to(line, result));
            let is_clean_up = clean_ups.iter().any(|clean_up| clean_up.request == *line);
            let matters = under_test(line) || is_clean_up || (has_result && !is_superseded(line));
            matters && !is_set_up(line, trace)
        }
        LineKind::Refusal => under_test(line) || last == Some(line) || causes.contains(line),
        LineKind::Claim => line.time == end,
        LineKind::Renewal => under_test(line),
        LineKind::Result | LineKind::Event | LineKind::Server | LineKind::Log => true,
    };
    with_aliases(shorten(fold_loops(rows(trace.iter().filter(relevant)))))
}

/// Shortens the names of locks and the random ids in `rows`.
fn with_aliases(mut rows: Vec<Row>) -> Vec<Row> {
    let mut aliases = Aliases::default();
    for row in &mut rows {
        if !row.is_request() {
            row.line.text = aliases::with_lock_alias(&row.line.text);
            continue;
        }
        row.line.text = aliases.apply(&row.line.text);
        row.line.response = (row.line.response.as_ref()).map(|text| aliases.apply(text));
    }
    rows
}

/// A request with which a refused client has changed the lock.
struct CleanUp<'a> {
    refusal: &'a TraceLine,
    request: &'a TraceLine,
}

/// Each rival's last clean-up before the failure. It follows a refused request, either within the
/// same call or in the background after that call has returned.
fn clean_ups<'a>(trace: &'a [TraceLine], failure: &Failure) -> Vec<CleanUp<'a>> {
    let calls = Vec::from_iter(trace.iter().filter(|line| line.invoked.is_some()));
    let requests = trace.iter().filter(|line| {
        line.kind == LineKind::Request && line.time <= failure.time && !line.actor.starts_with('A')
    });

    let mut found: Vec<CleanUp<'_>> = Vec::new();
    for request in requests.clone().rev().filter(|line| is_applied(line)) {
        let mut own_calls = calls.iter().filter(|call| same_process(call, request));
        let Some(call) = own_calls.rfind(|call| call.invoked <= Some(request.time)) else {
            continue;
        };
        let is_known = found
            .iter()
            .any(|known| same_process(known.request, request));
        if call.kind != LineKind::Refusal || is_known {
            continue;
        }

        let is_earlier_refusal = |line: &TraceLine| {
            let is_between = call.invoked <= Some(line.time) && line.time < request.time;
            is_between && same_process(line, request) && is_refused(line)
        };
        if request.time > call.time || requests.clone().any(is_earlier_refusal) {
            found.push(CleanUp {
                refusal: call,
                request,
            });
        }
    }
    found
}

fn is_applied(request: &TraceLine) -> bool {
    APPLIED.contains(&request.response.as_deref().unwrap_or_default())
}

/// Leaves the requests about the case's other locks out of a long trace, unless they were
/// disturbed.
fn about_lock(trace: &[TraceLine], failure: &Failure) -> Vec<TraceLine> {
    let lock = failure.lock.as_deref().filter(|_| trace.len() > RESULTS);
    let is_about_other = |line: &TraceLine| {
        let mut named = aliases::locks_in(&line.text).peekable();
        named.peek().is_some() && lock.is_some_and(|lock| named.all(|name| name != lock))
    };

    let mut lines = trace.to_vec();
    lines.retain(|line| !is_request(line) || line.disturbed.is_some() || !is_about_other(line));
    lines
}

/// Replaces each error that a client has had before, apart from its numbers, by a reference.
fn with_errors_once(mut trace: Vec<TraceLine>) -> Vec<TraceLine> {
    let mut seen = BTreeSet::new();
    for line in trace.iter_mut().filter(|line| line.is_error) {
        let error = loops::without_numbers(&aliases::with_lock_alias(&line.text));
        if !seen.insert((line.actor.clone(), error)) {
            line.text = "gets the same error again".into();
        }
    }
    trace
}

/// Whether this is a client's first keepalive whose response has named fields. They state the
/// session's real terms, which differ from the requested ones if the server ignored a setting.
fn states_terms(keepalive: &TraceLine, trace: &[TraceLine]) -> bool {
    let mut with_fields = trace.iter().filter(|line| {
        let has_fields = line
            .response
            .as_ref()
            .is_some_and(|r| r.contains(['=', '{']));
        line.kind == LineKind::Keepalive && has_fields && same_process(line, keepalive)
    });
    with_fields.next() == Some(keepalive)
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
    let is_loss = failure.kind() == Kind::Lost;
    if is_loss || [Kind::StaysTaken, Kind::Refused, Kind::Unfair].contains(&failure.kind()) {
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

pub(super) fn is_refused(request: &TraceLine) -> bool {
    let response = request.response.as_deref().unwrap_or_default();
    let mut words = response
        .split([' ', ',', ']', '(', ')'])
        .filter(|word| !["", "200"].contains(word));
    words.next().is_some_and(|word| REFUSALS.contains(&word))
}

/// Whether `result` can be shown as the outcome of `request`. A success must not label a request
/// that was refused or disturbed, or that belongs to another call.
fn concludes(result: &TraceLine, request: &TraceLine) -> bool {
    let agrees = result.kind == LineKind::Refusal || !is_refused(request);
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
        let is_milestone = matches!(line.kind, LineKind::Result | LineKind::Event);
        let open = |row: &&mut Row| row.result.is_none() && same_process(&row.line, line);
        match rows.last_mut().filter(open) {
            Some(row) if ends_operation && concludes(line, &row.line) => {
                row.result = Some(format!("{} {}", line.actor, line.text));
                row.end = line.time;
                row.is_milestone = is_milestone;
            }
            Some(row) if is_repeat(&row.line, line) => row.servers.push(line.server),
            _ => rows.push(Row {
                line: line.clone(),
                result: None,
                end: line.time,
                servers: vec![line.server],
                cut_before: 0,
                is_milestone,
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

/// Shows only the first round of each loop, with the number of its rounds.
fn fold_loops(rows: Vec<Row>) -> Vec<Row> {
    // In a short trace, a number that differs is worth its row.
    let (is_long, mut aliases) = (rows.len() > ROWS, Aliases::default());
    let entry = |row: &Row| {
        let line = &row.line;
        let response = line.response.as_deref().unwrap_or_default();
        let mut text = aliases.apply(&format!("{} -> {response}", line.text));
        if is_long && !row.is_milestone {
            text = loops::without_numbers(&text);
        }
        let context = (&line.actor, line.server, &line.disturbed, &row.result);
        loops::Entry {
            text: format!("{text} {context:?}"),
            is_milestone: row.is_milestone,
        }
    };
    let firsts = loops::first_rounds(&rows.iter().map(entry).collect::<Vec<_>>());
    let mut kept: BTreeMap<usize, Row> = BTreeMap::new();
    for (position, row) in rows.into_iter().enumerate() {
        let Some(first) = firsts[position].and_then(|first| kept.get_mut(&first)) else {
            kept.insert(position, row);
            continue;
        };
        first.servers.extend(row.servers);
        if let Some(last) = kept.values_mut().next_back() {
            last.end = row.end;
        }
    }
    kept.into_values().collect()
}

/// Keeps the last rows, the milestones, and the rows that show what was done to the client. The
/// rows around the first of those show how the client reacted.
fn shorten(rows: Vec<Row>) -> Vec<Row> {
    let is_cause = |row: &Row| row.line.disturbed.is_some() || row.line.kind == LineKind::Event;
    let tail = rows.len().saturating_sub(ROWS);
    let first_cause = rows.iter().position(is_cause);
    let (mut kept, mut cut) = (Vec::new(), 0);
    let (mut causes, mut results) = (0, 0);
    for (nth, row) in rows.into_iter().enumerate() {
        let is_near =
            first_cause.is_some_and(|cause| (cause..=cause + REACTION + 1).contains(&(nth + 1)));
        let is_needed = if is_cause(&row) {
            causes += 1;
            causes <= ROWS || row.line.effect == Some(Effect::Stops)
        } else {
            results += usize::from(row.is_milestone);
            row.is_milestone && results <= RESULTS
        };
        if nth >= tail || is_near || is_needed {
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
#[path = "excerpt_tests.rs"]
mod tests;
