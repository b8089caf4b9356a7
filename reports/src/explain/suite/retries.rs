//! Merges the rows of a retry loop that draws a new token for each attempt.

use std::collections::HashMap;

use super::aliases::Aliases;
use super::excerpt::Row;

/// Two rows with different tokens may show the bug, as when a re-entry replaces its token.
const LEAST_ATTEMPTS: usize = 3;

/// Merges adjacent requests that differ only in tokens that no other row has.
pub(super) fn merge(rows: &[Row]) -> Vec<Row> {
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
