//! The columns and rows of one table of MySQL or MariaDB.

use std::collections::{BTreeSet, HashMap};

use super::client::{lines, quote, values};
use crate::app::cases::outcome::NULL;
use crate::app::services::rows::Record;

/// If more rows than this have changed, all rows of the table are written back.
const MOST_KEYS: usize = 1000;

/// The types whose values are never text, by a part of their names.
const OPAQUE_TYPES: [&str; 6] = ["bit", "geom", "point", "linestring", "polygon", "vector"];

pub(super) struct Column {
    pub name: String,
    pub data_type: String,
    pub is_in_key: bool,
    pub is_counted: bool,
    /// Whether the server computes it from other columns, so that it cannot be written.
    pub is_computed: bool,
}

impl Column {
    /// An expression whose value is always valid text.
    fn as_text(&self) -> String {
        let name = quote(&self.name);
        if OPAQUE_TYPES
            .iter()
            .any(|part| self.data_type.contains(*part))
        {
            format!("HEX({name})")
        } else if self.data_type.ends_with("blob") || self.data_type.ends_with("binary") {
            let text = format!("CONVERT({name} USING utf8mb4)");
            format!("IF(CAST({text} AS BINARY) = {name}, {text}, HEX({name}))")
        } else {
            name
        }
    }
}

#[derive(Default)]
pub(super) struct Table {
    pub columns: Vec<Column>,
    /// The client's output for [`Table::select`].
    pub rows: String,
}

impl Table {
    /// An expression that identifies a row by hexadecimal digits and commas, if there is a key.
    fn key(&self) -> Option<String> {
        let columns = self.columns.iter().filter(|column| column.is_in_key);
        let parts = Vec::from_iter(
            columns.map(|column| format!("HEX(CAST({} AS BINARY))", quote(&column.name))),
        );
        (!parts.is_empty()).then(|| format!("CONCAT_WS(',', {})", parts.join(", ")))
    }

    /// Selects the key of each row, and then its columns. `name` is the quoted name of the table.
    pub(super) fn select(&self, name: &str) -> String {
        let key = self.key().unwrap_or_else(|| "''".to_owned());
        let columns = Vec::from_iter(self.columns.iter().map(Column::as_text));
        format!("SELECT {key}, {} FROM {name}", columns.join(", "))
    }

    /// Creates the table `copy` with the rows of this one.
    pub(super) fn copy(&self, name: &str, copy: &str) -> String {
        let columns = Vec::from_iter(self.columns.iter().map(|column| quote(&column.name)));
        format!(
            "CREATE TABLE {copy} AS SELECT {} FROM {name}",
            columns.join(", ")
        )
    }

    /// The lines that this has more often than `other`.
    fn without<'a>(&'a self, other: &'a Table) -> Vec<&'a str> {
        if self.rows == other.rows {
            return Vec::new();
        }

        let mut counts = HashMap::<&str, usize>::new();
        for line in lines(&other.rows) {
            *counts.entry(line).or_default() += 1;
        }
        let mut surplus = Vec::new();
        for line in lines(&self.rows) {
            match counts.get_mut(line) {
                Some(count) if *count > 0 => *count -= 1,
                _ => surplus.push(line),
            }
        }
        surplus
    }

    /// The rows that this has, and `other` has not. Only the columns that both have are compared,
    /// so a new column alone changes no row.
    pub(super) fn records_without(&self, other: Option<&Table>) -> Vec<Record> {
        let Some(other) = other else {
            return lines(&self.rows).map(|line| self.record(line)).collect();
        };

        let mut counts = HashMap::<Record, usize>::new();
        for line in other.without(self) {
            *counts
                .entry(self.shared_part(&other.record(line)))
                .or_default() += 1;
        }
        let mut surplus = Vec::new();
        for record in self
            .without(other)
            .into_iter()
            .map(|line| self.record(line))
        {
            match counts.get_mut(&other.shared_part(&record)) {
                Some(count) if *count > 0 => *count -= 1,
                _ => surplus.push(record),
            }
        }
        surplus
    }

    /// The values of a record for which this table has a column, in the order of their names.
    fn shared_part(&self, record: &Record) -> Record {
        let mut shared = record.clone();
        shared.retain(|(name, _)| self.columns.iter().any(|column| column.name == *name));
        shared.sort();
        shared
    }

    fn record(&self, line: &str) -> Record {
        let values = values(line).into_iter().skip(1);
        let values = values.map(|value| {
            if value == "NULL" {
                NULL.to_owned()
            } else {
                value
            }
        });
        self.columns
            .iter()
            .map(|column| column.name.clone())
            .zip(values)
            .collect()
    }

    /// The statements that write these rows back from their `copy`. `present` is what the table
    /// holds now, or `None` if it has just been created.
    pub(super) fn write_back(
        &self,
        name: &str,
        copy: &str,
        present: Option<&Table>,
    ) -> Vec<String> {
        let mut condition = String::new();
        if let Some(present) = present {
            if self.rows == present.rows {
                return Vec::new();
            }
            let changed = [self.without(present), present.without(self)].concat();
            let keys = BTreeSet::from_iter(
                changed
                    .into_iter()
                    .filter_map(|line| line.split('\t').next()),
            );
            if let Some(key) = self.key().filter(|_| keys.len() <= MOST_KEYS) {
                condition = format!(" WHERE {key} IN ('{}')", Vec::from_iter(keys).join("', '"));
            }
        }

        let stored = self.columns.iter().filter(|column| !column.is_computed);
        let columns = Vec::from_iter(stored.map(|column| quote(&column.name))).join(", ");
        vec![
            format!("DELETE FROM {name}{condition}"),
            format!("INSERT INTO {name} ({columns}) SELECT {columns} FROM {copy}{condition}"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::services::rows::record;

    fn table(names: &[&str], rows: &str) -> Table {
        let columns = names.iter().map(|name| Column {
            name: (*name).to_owned(),
            data_type: "int".to_owned(),
            is_in_key: *name == "id",
            is_counted: false,
            is_computed: false,
        });
        Table {
            columns: columns.collect(),
            rows: rows.to_owned(),
        }
    }

    #[test]
    fn a_new_column_changes_no_row() {
        let saved = table(&["id"], "31\t1\n");
        let present = table(&["id", "paid"], "31\t1\t0\n32\t2\tNULL\n");

        assert_eq!(
            present.records_without(Some(&saved)),
            [record(&[("id", "2"), ("paid", NULL)])]
        );
        assert!(saved.records_without(Some(&present)).is_empty());
    }

    #[test]
    fn only_changed_keys_are_written_back() {
        let saved = table(&["id", "paid"], "31\t1\t0\n32\t2\t0\n");
        let present = table(&["id", "paid"], "31\t1\t0\n32\t2\t1\n33\t3\t0\n");

        let statements = saved.write_back("t", "copy", Some(&present));

        assert_eq!(statements.len(), 2);
        assert!(
            statements
                .iter()
                .all(|statement| statement.ends_with("IN ('32', '33')"))
        );
        assert!(saved.write_back("t", "copy", Some(&saved)).is_empty());
    }
}
