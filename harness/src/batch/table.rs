//! Formats a batch as a text table. Runs that differ only in their seed share a row.

use std::collections::BTreeMap;

use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use comfy_table::{Cell, ColumnConstraint, ContentArrangement, LineStyle, Table, TableStyle};
use fencepost_checker::checks::LOST_UPDATE;
use fencepost_checker::exit;
use fencepost_checker::verdict::Verdict;
use fencepost_reports::limits::Figures;
use fencepost_reports::row::Row;
use fencepost_reports::terminal::wrap;

/// The column headings for [`Group::cells`].
pub(crate) const HEADER: [&str; 8] = [
    "scenario",
    "service",
    "seeds",
    "outcome",
    "acquire p50/p99 ms",
    "cycles/s",
    "outage ms",
    "heal to grant ms",
];

const PASSED: &str = "passed";
const REPRODUCED: &str = "reproduced";

/// The width of a table if the output is not a terminal.
const REDIRECTED_WIDTH: u16 = 100;

/// The most seeds that a cell lists.
const NAMED: usize = 10;

/// The results of runs that differ only in their seed.
pub struct Group<'a>(pub Vec<&'a Row>);

/// Groups the rows, in the order of each group's first run.
pub fn groups(rows: &[Row]) -> Vec<Group<'_>> {
    let mut all: Vec<Group<'_>> = Vec::new();
    let mut known = BTreeMap::new();
    for row in rows {
        let at = *known.entry(row.planned.kind()).or_insert(all.len());
        match all.get_mut(at) {
            Some(group) => group.0.push(row),
            None => all.push(Group(vec![row])),
        }
    }
    all
}

/// A table of all runs, with one line for each group.
pub fn of(rows: &[Row]) -> Table {
    let lines = Vec::from_iter(groups(rows).iter().map(Group::cells));
    let mut table = plain(HEADER, lines.iter().map(|cells| cells.to_vec()));
    for column in table
        .column_iter_mut()
        .filter(|column| is_blank(&lines, column.index))
    {
        column.set_constraint(ColumnConstraint::Hidden);
    }
    table
}

/// Whether no line has a value in a column. A test, for example, measures no latency.
pub(super) fn is_blank(lines: &[[String; 8]], column: usize) -> bool {
    lines
        .iter()
        .all(|cells| cells[column].trim_matches(['–', '/', ' ']).is_empty())
}

/// A table of several numbered batches, in which the lines of one scenario are adjacent.
pub fn beside(sides: &[Vec<Row>]) -> Table {
    let mut lines: Vec<(String, usize, Vec<String>)> = Vec::new();
    for (n, rows) in sides.iter().enumerate() {
        for group in groups(rows) {
            let mut cells = vec![(n + 1).to_string()];
            cells.extend(group.cells());
            lines.push((cells[1].clone(), n, cells));
        }
    }
    lines.sort();
    let header = ["#"].into_iter().chain(HEADER);
    plain(header, lines.into_iter().map(|(.., cells)| cells))
}

/// Renders a table that [`of`] or [`beside`] has built. If the terminal is too narrow for it, each
/// row becomes a short paragraph, so that no name is broken.
pub(crate) fn fitted(table: &Table) -> String {
    let columns = table.column_iter().zip(table.column_max_content_widths());
    let shown = columns.filter(|(column, _)| !column.is_hidden());
    let needed: usize = shown.map(|(_, width)| usize::from(width) + 3).sum();
    if table.width().is_none_or(|width| needed <= width.into()) {
        return table.to_string();
    }
    let mut lines = Vec::new();
    for row in table.row_iter() {
        let cells: Vec<String> = row.cell_iter().map(Cell::content).collect();
        let Some((number, cells)) = cells.split_last_chunk::<{ HEADER.len() }>() else {
            continue;
        };
        let [
            scenario,
            service,
            seeds,
            outcome,
            latency,
            rate,
            outage,
            recovery,
        ] = cells;
        let number = number.first().map_or(String::new(), |n| format!("{n}: "));
        let seeds = match seeds.as_str() {
            "1" | "–" => String::new(),
            n => format!(", {n} seeds"),
        };
        lines.extend(wrap(
            &number,
            &format!("{scenario} on {service}{seeds}: {outcome}"),
        ));
        let figures = [
            format!("acquire p50/p99 {} ms", latency.replace(' ', "")),
            format!("{rate} cycles/s"),
            format!("outage {outage} ms"),
            format!("recovery {recovery} ms"),
        ];
        let measured: Vec<String> = figures.into_iter().filter(|f| !f.contains('–')).collect();
        if !measured.is_empty() {
            lines.extend(wrap("  ", &measured.join(", ")));
        }
    }
    lines.join("\n") + "\n"
}

impl Group<'_> {
    /// The group's cells. Each figure is the worst of all seeds.
    pub(crate) fn cells(&self) -> [String; 8] {
        let [scenario, system, settings] = self.0[0].planned.kind();
        let worst = |of: fn(&Figures) -> Option<f64>| {
            self.0
                .iter()
                .filter_map(|r| of(&r.figures))
                .reduce(f64::max)
        };
        let slowest = self
            .0
            .iter()
            .filter_map(|r| r.figures.throughput)
            .reduce(f64::min);
        let number = |x: Option<f64>| x.map_or("–".to_owned(), |x| format!("{x:.1}"));
        let service = match settings.is_empty() {
            true => system,
            false => format!("{system}, {settings}"),
        };
        [
            scenario,
            service,
            match self.0[0].planned.test {
                Some(_) => "–".to_owned(),
                None => self.0.len().to_string(),
            },
            self.outcome(),
            format!(
                "{} / {}",
                number(worst(|r| r.acquire_p50_ms)),
                number(worst(|r| r.acquire_p99_ms))
            ),
            number(slowest),
            number(worst(|r| r.outage_ms)),
            number(worst(|r| r.recovery_ms)),
        ]
    }

    /// The outcome of all seeds, or how many had each outcome, with the seeds that failed.
    fn outcome(&self) -> String {
        let mut words: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for row in &self.0 {
            words
                .entry(label(row))
                .or_default()
                .push(row.planned.seed.to_string());
        }
        if words.len() == 1 {
            return words.into_keys().next().unwrap_or_default();
        }
        let one = |(word, seeds): (String, Vec<String>)| {
            let more = if seeds.len() > NAMED { ", …" } else { "" };
            let named = seeds[..seeds.len().min(NAMED)].join(", ");
            match word.starts_with(PASSED) || word == REPRODUCED {
                true => format!("{} {word}", seeds.len()),
                false => format!("{} {word} (seed {named}{more})", seeds.len()),
            }
        };
        words.into_iter().map(one).collect::<Vec<_>>().join(", ")
    }
}

/// The outcome of a run in words. It shows if a passed run lost data, had known findings or had a
/// violation excused.
fn label(row: &Row) -> String {
    if row.code() != Some(exit::OK) {
        row.word()
    } else if row.reproduced {
        REPRODUCED.into()
    } else if row.checks.get(LOST_UPDATE) == Some(&Verdict::Violated) {
        format!("{PASSED} (lost data)")
    } else if row.has_known_findings() {
        format!("{PASSED} (known findings)")
    } else if row.has_excused_violation {
        format!("{PASSED} (excused)")
    } else {
        PASSED.into()
    }
}

/// Formats the outcome of a run that has just ended as one line.
pub fn line(row: &Row) -> String {
    let p = &row.planned;
    let said = row.said();
    let mut run = format!("{} on {}", p.scenario, p.system);
    if p.test.is_none() {
        run += &format!(", seed {}", p.seed);
    }
    let passed = if row.reproduced { REPRODUCED } else { PASSED };
    match (row.code() == Some(exit::OK), said.is_empty()) {
        (true, true) => format!("{run}: {passed}"),
        (true, false) => format!("{run}: {passed} ({said})"),
        (false, true) => format!("{run}: {}", row.word()),
        (false, false) => format!("{run}: {}: {said}", row.word()),
    }
}

/// An empty table that wraps the text of its cells to fit its width.
pub(crate) fn wrapping(style: TableStyle) -> Table {
    let mut table = Table::new();
    table
        .load_style(style)
        .set_content_arrangement(ContentArrangement::Dynamic);
    table
}

/// Builds a table that is at most as wide as the terminal.
pub fn plain<'a>(
    header: impl IntoIterator<Item = &'a str>,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> Table {
    let mut table = wrapping(UTF8_HORIZONTAL_ONLY.row_separator(LineStyle::none()));
    table.set_header(header);
    if table.width().is_none() {
        table.set_width(REDIRECTED_WIDTH);
    }
    table.add_rows(rows);
    table
}

#[cfg(test)]
mod tests {
    use fencepost_checker::verdict::Outcome;
    use fencepost_reports::row::{Came, Planned};

    use super::*;

    fn row(seed: u64, outcome: Outcome, p99: f64) -> Row {
        let planned = Planned {
            system: "etcd".into(),
            scenario: "s".into(),
            seed,
            ..Planned::default()
        };
        let mut row = Row::new(&planned, Came::Judged(outcome), "");
        row.figures.acquire_p99_ms = Some(p99);
        row
    }

    #[test]
    fn seeds_of_one_kind_make_one_line_with_the_worst_of_all() {
        let rows = [
            row(1, Outcome::AsExpected, 3.0),
            row(2, Outcome::Violated, 2.0),
            row(3, Outcome::AsExpected, 9.04),
        ];
        let groups = groups(&rows);
        assert_eq!(groups.len(), 1);
        let cells = groups[0].cells();
        assert_eq!(cells[3], "2 passed, 1 violated (seed 2)");
        assert_eq!(cells[4], "– / 9.0");
    }

    #[test]
    fn a_narrow_terminal_gets_paragraphs_instead_of_broken_names() {
        let mut run = row(1, Outcome::AsExpected, 9.0);
        (run.figures.acquire_p50_ms, run.figures.outage_ms) = (Some(1.0), Some(7.0));
        let mut table = of(&[run]);
        assert!(fitted(table.set_width(120)).contains("scenario"));
        assert_eq!(
            fitted(table.set_width(60)),
            "s on etcd: passed\n  acquire p50/p99 1.0/9.0 ms, outage 7.0 ms\n"
        );
    }

    #[test]
    fn a_pass_that_lost_data_says_so() {
        let mut row = row(1, Outcome::AsExpected, 1.0);
        row.checks.insert(LOST_UPDATE.into(), Verdict::Violated);
        assert_eq!(groups(&[row])[0].cells()[3], "passed (lost data)");
    }

    #[test]
    fn a_line_says_what_broke_and_why() {
        let mut row = row(3, Outcome::Violated, 1.0);
        row.reason = "lost-update: one is missing".into();
        row.checks = [
            ("fair", Verdict::Violated),
            ("lost-update", Verdict::Violated),
        ]
        .map(|(name, v)| (name.to_owned(), v))
        .into();
        assert_eq!(
            line(&row),
            "s on etcd, seed 3: violated: lost-update: one is missing; also violated: fair"
        );
        (row.outcome, row.reason) = (Came::WELL, String::new());
        assert_eq!(line(&row), "s on etcd, seed 3: passed");
    }
}
