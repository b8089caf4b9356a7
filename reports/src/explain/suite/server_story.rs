//! Cuts the trace of a failed server case down to the story of the one lock that shows the bug.
//! The story has the server that answered each request, the leader at that time, and what was done
//! to the servers.

use fencepost_history::printable;

use super::aliases::with_lock_alias;
use crate::read::suite::{Failure, LineKind, TraceLine};
use crate::words::{clip, of};

/// A story is cut to this many rows. Its first row, the grant, is always kept.
const ROWS: usize = 24;
/// The actor of a row that stands for the refusals of several clients.
pub(crate) const RIVALS: &str = "rivals";

/// A trace line, into which similar earlier lines may have been merged.
pub(crate) struct Row {
    pub line: TraceLine,
    pub times: usize,
    /// The number of rows that were cut just before this one.
    pub cut_before: usize,
}

impl Row {
    pub(crate) fn text(&self) -> String {
        let text = match &*self.line.actor {
            RIVALS => "are refused the lock",
            _ => &self.line.text,
        };
        match self.times {
            1 => text.into(),
            times => format!("{text} ({times} times)"),
        }
    }
}

/// The rows up to the failure. Between two other events, repeated renewals and refusals are merged.
pub(crate) fn story(trace: &[TraceLine], failure: &Failure) -> Vec<Row> {
    let belongs = |line: &&TraceLine| {
        let is_of_lock = line.lock.is_some() && line.lock == failure.lock;
        line.time <= failure.time && (is_of_lock || line.kind == LineKind::Server)
    };
    let lines: Vec<&TraceLine> = trace.iter().filter(belongs).collect();
    let (mut rows, mut segment) = (Vec::<Row>::new(), 0);
    for (nth, line) in lines.iter().enumerate() {
        let mut row = Row {
            line: (*line).clone(),
            times: 1,
            cut_before: 0,
        };
        let is_routine = matches!(line.kind, LineKind::Renewal | LineKind::Refusal);
        if !is_routine || nth + 1 == lines.len() {
            rows.push(row);
            segment = rows.len();
            continue;
        }
        let is_alike = |earlier: &Row| {
            let is_same_route =
                line.kind == LineKind::Refusal || earlier.line.server == line.server;
            earlier.line.text == line.text && is_same_route
        };
        if let Some(at) = rows[segment..].iter().position(is_alike) {
            let earlier = rows.remove(segment + at);
            row.times += earlier.times;
            if line.kind == LineKind::Refusal {
                (row.line.actor, row.line.server) = (RIVALS.into(), None);
            }
        }
        rows.push(row);
    }
    shorten(rows)
}

fn shorten(rows: Vec<Row>) -> Vec<Row> {
    let grant = rows.iter().position(|row| row.line.lock.is_some());
    let tail = rows.len().saturating_sub(ROWS);
    // A case with crash points has many faults, so only the last ones are kept.
    let of_servers = (0..rows.len()).filter(|nth| rows[*nth].line.kind == LineKind::Server);
    let faults = of_servers.rev().nth(ROWS / 2).unwrap_or(0);
    let (mut kept, mut cut) = (Vec::new(), 0);
    for (nth, row) in rows.into_iter().enumerate() {
        let is_kept = match row.line.kind {
            LineKind::Server => nth >= faults,
            LineKind::Event => true,
            _ => nth >= tail || Some(nth) == grant,
        };
        if is_kept {
            let cut_before = std::mem::take(&mut cut);
            kept.push(Row { cut_before, ..row });
        } else {
            cut += 1;
        }
    }
    kept
}

pub(super) fn time(line: &TraceLine) -> String {
    format!("{:>6.2} s", line.time as f64 / 1e9)
}

/// The rows as a table of this width.
pub(crate) fn table(rows: &[Row], width: usize) -> Vec<String> {
    let room = width.saturating_sub(26);
    let number = |server: Option<usize>| server.map_or(String::new(), |n| n.to_string());
    let has_leader = rows.iter().any(|row| row.line.leader.is_some());
    let leader = if has_leader { "  leader" } else { "" };
    let mut lines = vec![format!("{:>8}  {:<room$}  server{leader}", "time", "event")];
    for row in rows {
        if row.cut_before > 0 {
            lines.push(format!(
                "{:10}({} not shown)",
                "",
                of(row.cut_before, "line")
            ));
        }
        let line = &row.line;
        let text = with_lock_alias(format!("{} {}", line.actor, row.text()).trim());
        let server = line.server.filter(|_| line.kind != LineKind::Server);
        let (server, leader) = (number(server), number(line.leader));
        let text = clip(&printable(&text), room);
        let row = format!("{}  {text:<room$}  {server:^6}  {leader:^6}", time(line));
        lines.push(row.trim_end().into());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: &str = "fp0123abcd-0000-0001-held";

    fn line(seconds: i64, actor: &str, kind: LineKind, text: &str, server: usize) -> TraceLine {
        let mut line = TraceLine::new(seconds * 1_000_000_000, actor.into(), kind, text.into());
        line.server = Some(server);
        line.lock = (!actor.is_empty()).then(|| LOCK.into());
        line
    }

    fn failure(seconds: i64) -> Failure {
        let mut failure = Failure::new("", "", String::new(), seconds * 1_000_000_000);
        failure.lock = Some(LOCK.into());
        failure
    }

    #[test]
    fn a_story_keeps_one_lock_and_merges_its_routine_between_faults() {
        let mut other = line(2, "C", LineKind::Result, "acquires the lock", 2);
        other.lock = Some("another".into());
        let trace = [
            line(1, "D", LineKind::Result, "acquires the lock", 0),
            other,
            line(3, "D", LineKind::Renewal, "renews its lease", 0),
            line(4, "E", LineKind::Refusal, "is refused the lock", 1),
            line(5, "D", LineKind::Renewal, "renews its lease", 0),
            line(6, "F", LineKind::Refusal, "is refused the lock", 2),
            line(7, "", LineKind::Server, "server 0 is paused", 0),
            line(8, "D", LineKind::Renewal, "renews its lease", 0),
            line(9, "E", LineKind::Result, "acquires the lock", 1),
            line(10, "E", LineKind::Result, "releases the lock", 1),
        ];
        let rows = story(&trace, &failure(9));
        let texts: Vec<String> = rows
            .iter()
            .map(|r| format!("{} {}", r.line.actor, r.text()))
            .collect();
        let expected = [
            "D acquires the lock",
            "D renews its lease (2 times)",
            "rivals are refused the lock (2 times)",
            " server 0 is paused",
            "D renews its lease",
            "E acquires the lock",
        ];
        assert_eq!(texts, expected);
    }
}
