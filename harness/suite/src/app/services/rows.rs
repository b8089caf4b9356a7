//! Turns what has changed in a service into the rows of an outcome.
//!
//! Rows are compared as the server returned them. Only those that differ are flattened, masked and
//! shortened.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use fencepost_secrets::passwords::{self, HIDDEN};
use serde_json::value::RawValue;

use super::error::DataError;
use crate::app::cases::outcome::{Outcome, Row};

/// The most rows that may change in one service.
pub(super) const MOST_ROWS: usize = 20_000;
/// The most columns into which one value is flattened.
pub(super) const MOST_COLUMNS: usize = 100;
const MOST_LEVELS: usize = 8;

/// A text with more characters than this is replaced by its start and a hash.
const LONGEST_TEXT: usize = 160;
const KEPT_START: usize = 120;

/// The table whose rows are the definitions of tables, columns, indexes and the like.
const SCHEMA_TABLE: &str = "schema";

/// A row as the server returned it: the name and the text of each column.
pub(super) type Record = Vec<(String, String)>;

/// One part of a schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Definition {
    /// Its kind and its name, as in `column ledger.id`.
    pub object: String,
    /// It is empty if the name says everything.
    pub text: String,
}

impl Definition {
    pub(super) fn new(object: String, text: &str) -> Definition {
        let text = text.to_owned();
        Definition { object, text }
    }

    fn record(&self) -> Record {
        let mut record = vec![("object".to_owned(), self.object.clone())];
        if !self.text.is_empty() {
            record.push(("definition".to_owned(), self.text.clone()));
        }
        record
    }
}

pub(super) type Schema = BTreeSet<Definition>;

#[derive(Default)]
struct Table {
    /// How much more often the table has each row than it had when it was saved.
    surplus: BTreeMap<Record, isize>,
    generated: BTreeSet<String>,
}

impl Table {
    fn changed_rows(&self) -> usize {
        self.surplus
            .values()
            .map(|count| count.unsigned_abs())
            .sum()
    }
}

/// The rows that were added and removed. A row that is both cancels out.
#[derive(Default)]
pub(super) struct Changes(BTreeMap<String, Table>);

impl Changes {
    pub(super) fn add(&mut self, table: &str, record: Record) {
        *self.table(table).surplus.entry(record).or_default() += 1;
    }

    pub(super) fn remove(&mut self, table: &str, record: Record) {
        *self.table(table).surplus.entry(record).or_default() -= 1;
    }

    /// Declares that the server chooses the values of a column.
    pub(super) fn mark_generated(&mut self, table: &str, column: &str) {
        self.table(table).generated.insert(column.to_owned());
    }

    pub(super) fn compare_schemas(&mut self, saved: &Schema, present: &Schema) {
        for definition in present.difference(saved) {
            self.add(SCHEMA_TABLE, definition.record());
        }
        for definition in saved.difference(present) {
            self.remove(SCHEMA_TABLE, definition.record());
        }
    }

    fn table(&mut self, name: &str) -> &mut Table {
        self.0.entry(name.to_owned()).or_default()
    }

    /// `prefix` is put before the name of each table.
    pub(super) fn into_outcome(self, prefix: &str) -> Result<Outcome, DataError> {
        let total: usize = self.0.values().map(Table::changed_rows).sum();
        if total > MOST_ROWS
            && let Some((name, _)) = self.0.iter().max_by_key(|(_, table)| table.changed_rows())
        {
            return Err(DataError::TooManyRows {
                table: shown(&format!("{prefix}{name}")),
                limit: MOST_ROWS,
            });
        }

        let mut outcome = Outcome::new();
        for (name, table) in self
            .0
            .into_iter()
            .filter(|(_, table)| table.changed_rows() > 0)
        {
            let change = outcome
                .entry(format!("{prefix}{}", shown(&name)))
                .or_default();
            change
                .generated
                .extend(table.generated.iter().map(|column| shown(column)));
            for (record, count) in table.surplus.into_iter().filter(|(_, count)| *count != 0) {
                let rows = if count > 0 {
                    &mut change.added
                } else {
                    &mut change.removed
                };
                rows.extend(std::iter::repeat_n(row(record), count.unsigned_abs()));
            }
        }
        Ok(outcome)
    }
}

/// Flattens, masks and shortens a record. The values of columns with the same name are joined.
pub(super) fn row(record: Record) -> Row {
    let mut columns = BTreeMap::<String, Vec<String>>::new();
    for (column, text) in record
        .into_iter()
        .flat_map(|(column, text)| flatten(column, text))
    {
        let text = if is_secret(&column, &text) {
            HIDDEN.to_owned()
        } else {
            text
        };
        columns.entry(shown(&column)).or_default().push(text);
    }

    let joined = columns
        .into_iter()
        .map(|(column, texts)| (column, shown(&texts.join(","))));
    joined.collect()
}

fn is_secret(column: &str, text: &str) -> bool {
    passwords::is_secret(column.as_bytes(), text.as_bytes())
}

/// Gives each field of a JSON value a column of its own, level by level, while there is room.
fn flatten(column: String, text: String) -> Record {
    let mut columns = vec![(column, text)];
    for _ in 0..MOST_LEVELS {
        let mut deeper = Record::new();
        for (column, text) in &columns {
            let fields = fields(text);
            if fields.is_empty() || is_secret(column, text) {
                deeper.push((column.clone(), text.clone()));
            } else {
                deeper.extend(
                    fields
                        .into_iter()
                        .map(|(name, value)| (format!("{column}.{name}"), value)),
                );
            }
        }

        if deeper.len() > MOST_COLUMNS || deeper == columns {
            break;
        }
        columns = deeper;
    }
    columns
}

/// The fields of a JSON object, or the items of an array that contains an object. Any other text
/// has none. A number keeps its digits.
fn fields(text: &str) -> Record {
    let unquoted = |value: &RawValue| {
        serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| value.get().to_owned())
    };

    match text.trim_start().chars().next() {
        Some('{') => {
            let fields =
                serde_json::from_str::<BTreeMap<String, &RawValue>>(text).unwrap_or_default();
            fields
                .into_iter()
                .map(|(name, value)| (name, unquoted(value)))
                .collect()
        }
        Some('[') if text.contains('{') => {
            let items = serde_json::from_str::<Vec<&RawValue>>(text).unwrap_or_default();
            items
                .into_iter()
                .enumerate()
                .map(|(index, value)| (index.to_string(), unquoted(value)))
                .collect()
        }
        _ => Record::new(),
    }
}

/// Makes foreign text fit for one line of a finding. Secrets are masked first, so that no part of
/// one remains, and the hash does not depend on them.
pub(super) fn shown(text: &str) -> String {
    let masked = passwords::mask(text);
    let is_long = masked.chars().nth(LONGEST_TEXT).is_some();

    let mut line = String::new();
    for character in masked
        .chars()
        .take(if is_long { KEPT_START } else { LONGEST_TEXT })
    {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }

    if is_long {
        let mut hasher = DefaultHasher::new();
        masked.hash(&mut hasher);
        line += &format!("…#{:016x}", hasher.finish());
    }
    line
}

/// Bytes as text. If they are not UTF-8, they are escaped, so that different ones stay different.
pub(super) fn text_of(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

#[cfg(test)]
pub(super) fn record(columns: &[(&str, &str)]) -> Record {
    columns
        .iter()
        .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_row_that_returns_cancels_out() {
        let mut changes = Changes::default();
        changes.remove("locks", record(&[("id", "1")]));
        changes.add("locks", record(&[("id", "1")]));
        changes.add("ledger", record(&[("id", "2")]));
        changes.add("ledger", record(&[("id", "2")]));

        let outcome = changes.into_outcome("db ").unwrap();

        assert_eq!(Vec::from_iter(outcome.keys()), ["db ledger"]);
        assert_eq!(outcome["db ledger"].added.len(), 2);
    }

    #[test]
    fn json_becomes_columns() {
        let body = r#"{"to": {"name": "ann"}, "cents": 12345678901234567890123, "items": [{"n": null}], "tags": [1]}"#;

        let expected = record(&[
            ("body.cents", "12345678901234567890123"),
            ("body.items.0.n", "null"),
            ("body.tags", "[1]"),
            ("body.to.name", "ann"),
            ("list", "{1,2}"),
        ]);
        assert_eq!(
            Record::from_iter(row(record(&[("body", body), ("list", "{1,2}")]))),
            expected
        );
    }

    #[test]
    fn a_secret_field_is_masked() {
        let row = row(record(&[(
            "body",
            r#"{"password": "hunter2", "auth": {"key": "k"}}"#,
        )]));

        assert_eq!(
            Record::from_iter(row),
            record(&[("body.auth", HIDDEN), ("body.password", HIDDEN)])
        );
    }

    #[test]
    fn long_texts_stay_different() {
        let [one, other] = ["a", "b"].map(|end| shown(&format!("{}{end}", "é".repeat(1000))));

        assert_ne!(one, other);
        assert!(one.chars().count() <= LONGEST_TEXT);
    }

    #[test]
    fn too_many_rows_are_refused() {
        let mut changes = Changes::default();
        for _ in 0..=MOST_ROWS {
            changes.add("ledger", Record::new());
        }

        let error = changes.into_outcome("").unwrap_err();
        assert!(matches!(error, DataError::TooManyRows { table, .. } if table == "ledger"));
    }
}
