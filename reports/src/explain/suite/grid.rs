//! Arranges the cases of `fencepost test` as a table. Each row is a request, such as `release/2`
//! (the second request of a release), and each column is a way of disturbing it. Cases that disturb
//! no request have rows and a column of their own.

use super::findings::listed;
use crate::read::suite::{CaseResult, Results};

/// The column of the cases that disturb no request.
const NO_REQUEST: &str = "no request";

pub(crate) struct Grid<'a> {
    pub columns: Vec<&'a str>,
    pub rows: Vec<Row<'a>>,
}

pub(crate) struct Row<'a> {
    /// Such as `release/2`.
    pub name: &'a str,
    /// The command of its request, if it has one.
    pub request: &'a str,
    /// One for each column.
    pub cells: Vec<Option<&'a CaseResult>>,
}

/// The row and the column of a case. The name of a request case ends with `/NUMBER/DISTURBANCE`.
fn place(case: &CaseResult) -> (&str, &str) {
    let has_number = |row: &str| row.ends_with(|c: char| c.is_ascii_digit());
    let mut splits = case
        .id
        .rmatch_indices('/')
        .map(|(at, _)| (&case.id[..at], &case.id[at + 1..]));
    let parts = splits.find(|(row, _)| has_number(row));
    parts.unwrap_or((&case.id, NO_REQUEST))
}

pub(crate) fn grid(results: &Results) -> Grid<'_> {
    let mut columns = vec![NO_REQUEST];
    let mut cases = listed(results);
    for (_, column) in cases.iter().map(|case| place(case)) {
        if !columns.contains(&column) {
            columns.push(column);
        }
    }
    // The operations come first, each followed by its requests.
    let is_operation = |name: &str| {
        let first = name.split('/').next();
        results
            .operations
            .iter()
            .any(|op| op.operation.split('/').next() == first)
    };
    cases.sort_by_key(|case| {
        let parts = place(case)
            .0
            .split('/')
            .map(|part| (part.parse::<u32>().ok(), part));
        (!is_operation(&case.id), parts.collect::<Vec<_>>())
    });
    let rows = cases.chunk_by(|a, b| place(a).0 == place(b).0).map(|row| {
        let cell = |column: &&str| row.iter().copied().find(|case| place(case).1 == *column);
        Row {
            name: place(row[0]).0,
            request: row[0].request.as_deref().unwrap_or_default(),
            cells: columns.iter().map(cell).collect(),
        }
    });
    Grid {
        rows: rows.collect(),
        columns,
    }
}
