//! Compares one database of PostgreSQL with its saved rows, without fetching those again.
//!
//! A row never changes in place. An update writes a new version, whose `xmin` names a later
//! transaction. An old version keeps its position, the `ctid`, as long as the table keeps its file.
//! The added rows are therefore those with a new `xmin`, and the removed rows are those whose
//! position no old version has any more.

use std::collections::BTreeMap;

use tokio_postgres::SimpleQueryRow;

use super::connection::{Connection, text};
use crate::app::cases::outcome::NULL;
use crate::app::services::error::DataError;
use crate::app::services::rows::{Changes, Definition, MOST_ROWS, Record, Schema};

/// One row for each generated column, or one for a table that has none.
const TABLES: &str = "
    SELECT c.oid || '/' || relfilenode, format('%I.%I', nspname, relname),
        concat_ws('.', nullif(nspname::text, 'public'), relname), attname
    FROM pg_class c
        JOIN pg_namespace n ON n.oid = relnamespace
        LEFT JOIN pg_attribute ON attrelid = c.oid AND NOT attisdropped AND (attidentity <> '' OR EXISTS (
            SELECT FROM pg_attrdef
            WHERE adrelid = attrelid AND adnum = attnum AND pg_get_expr(adbin, adrelid) LIKE '%nextval(%'))
    WHERE c.oid >= 16384 AND relkind IN ('r', 'm') AND relispopulated AND relpersistence <> 't'";

/// The length of one `ctid` in hexadecimal digits.
const POSITION_LENGTH: usize = 12;

struct Table {
    /// Its name in a statement.
    quoted: String,
    /// Its name in an outcome.
    name: String,
    generated: Vec<String>,
}

impl Table {
    /// Selects the positions of some rows as one text, in their physical order.
    fn select_positions(&self, condition: &str) -> String {
        let table = &self.quoted;
        format!(
            "SELECT encode(string_agg(tidsend(ctid), ''), 'hex') FROM ONLY {table} WHERE {condition}"
        )
    }
}

#[derive(Default)]
struct Catalog {
    schema: Schema,
    /// The key is a table's id and file. A statement that rewrites the table gives it a new file.
    tables: BTreeMap<String, Table>,
}

impl Catalog {
    async fn read(connection: &Connection, prefix: &str) -> Result<Catalog, DataError> {
        let statements = [include_str!("schema.sql").to_owned(), TABLES.to_owned()];
        let mut results = connection.results(&statements).await?.into_iter();

        let mut catalog = Catalog::default();
        for row in results.next().unwrap_or_default() {
            let (kind, name) = text(&row, 0).split_once(' ').unwrap_or_default();
            catalog.schema.insert(Definition::new(
                format!("{kind} {prefix}{name}"),
                text(&row, 1),
            ));
        }
        for row in results.next().unwrap_or_default() {
            let table = catalog
                .tables
                .entry(text(&row, 0).to_owned())
                .or_insert_with(|| Table {
                    quoted: text(&row, 1).to_owned(),
                    name: format!("{prefix}{}", text(&row, 2)),
                    generated: Vec::new(),
                });
            if !text(&row, 3).is_empty() {
                table.generated.push(text(&row, 3).to_owned());
            }
        }
        Ok(catalog)
    }
}

/// The result of two statements about one table: some positions, and some rows.
#[derive(Default)]
struct Contents {
    positions: String,
    rows: Vec<SimpleQueryRow>,
}

async fn read_contents(
    connection: &Connection,
    statements: &[String],
) -> Result<Vec<Contents>, DataError> {
    let mut results = connection.results(statements).await?.into_iter();

    let mut contents = Vec::new();
    while let (Some(positions), Some(rows)) = (results.next(), results.next()) {
        let positions = positions.iter().map(|row| text(row, 0)).collect();
        contents.push(Contents { positions, rows });
    }
    Ok(contents)
}

/// The saved state of a database. The default is that of a database that did not exist.
#[derive(Default)]
pub(super) struct Snapshot {
    catalog: Catalog,
    /// The rows of each table of the catalog, under the same key.
    contents: BTreeMap<String, Contents>,
}

impl Snapshot {
    /// `prefix` is put before the name of each table.
    pub(super) async fn take(connection: &Connection, prefix: &str) -> Result<Snapshot, DataError> {
        let catalog = Catalog::read(connection, prefix).await?;

        let mut statements = Vec::new();
        for table in catalog.tables.values() {
            statements.push(table.select_positions("true"));
            statements.push(format!("SELECT * FROM ONLY {}", table.quoted));
        }
        let contents = read_contents(connection, &statements).await?;

        let contents = catalog.tables.keys().cloned().zip(contents).collect();
        Ok(Snapshot { catalog, contents })
    }

    /// `boundary` is the id of a transaction after all that wrote the saved rows.
    pub(super) async fn compare(
        &self,
        connection: &Connection,
        prefix: &str,
        boundary: &str,
        changes: &mut Changes,
    ) -> Result<(), DataError> {
        let catalog = Catalog::read(connection, prefix).await?;
        let is_old = format!("age(xmin) > (SELECT age('{boundary}'::xid))");
        // So many rows are too many, even if they cancel all saved ones.
        let limit = self
            .contents
            .values()
            .map(|saved| saved.rows.len())
            .sum::<usize>()
            + MOST_ROWS
            + 1;

        let mut statements = Vec::new();
        for (key, table) in &catalog.tables {
            let is_old = if self.contents.contains_key(key) {
                is_old.as_str()
            } else {
                "false"
            };
            statements.push(table.select_positions(is_old));
            statements.push(format!(
                "SELECT * FROM ONLY {} WHERE NOT ({is_old}) LIMIT {limit}",
                table.quoted
            ));
        }
        let contents = read_contents(connection, &statements).await?;

        for ((key, table), present) in catalog.tables.iter().zip(contents) {
            for column in &table.generated {
                changes.mark_generated(&table.name, column);
            }
            for row in &present.rows {
                changes.add(&table.name, record(row));
            }
            if let Some(saved) = self.contents.get(key) {
                let removed = missing(&saved.positions, &present.positions);
                for row in removed
                    .into_iter()
                    .filter_map(|index| saved.rows.get(index))
                {
                    changes.remove(&table.name, record(row));
                }
            }
        }

        self.remove_what_is_gone(&catalog, changes);
        Ok(())
    }

    /// Reports the changes of a database that has been dropped.
    pub(super) fn remove_all(&self, changes: &mut Changes) {
        self.remove_what_is_gone(&Catalog::default(), changes);
    }

    /// Compares the schemas, and removes all rows of the tables that were dropped or rewritten.
    fn remove_what_is_gone(&self, present: &Catalog, changes: &mut Changes) {
        changes.compare_schemas(&self.catalog.schema, &present.schema);

        for (key, table) in &self.catalog.tables {
            let gone = self
                .contents
                .get(key)
                .filter(|_| !present.tables.contains_key(key));
            for row in gone.iter().flat_map(|saved| &saved.rows) {
                changes.remove(&table.name, record(row));
            }
        }
    }
}

/// The indexes of the saved positions that are not among the remaining ones.
fn missing(saved: &str, remaining: &str) -> Vec<usize> {
    if saved == remaining {
        return Vec::new();
    }

    let mut remaining = remaining.as_bytes().chunks(POSITION_LENGTH).peekable();
    let mut indexes = Vec::new();
    for (index, position) in saved.as_bytes().chunks(POSITION_LENGTH).enumerate() {
        if remaining.next_if(|next| *next == position).is_none() {
            indexes.push(index);
        }
    }
    indexes
}

fn record(row: &SimpleQueryRow) -> Record {
    let mut record = Record::new();
    for (index, column) in row.columns().iter().enumerate() {
        let value = row.try_get(index).ok().flatten().unwrap_or(NULL);
        record.push((column.name().to_owned(), value.to_owned()));
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_rows_are_found_by_position() {
        let positions =
            |numbers: &[u64]| Vec::from_iter(numbers.iter().map(|n| format!("{n:012x}"))).concat();
        let saved = positions(&[1, 2, 5, 0x10001]);

        assert!(missing(&saved, &saved).is_empty());
        assert_eq!(missing(&saved, &positions(&[2, 5])), [0, 3]);
        assert_eq!(missing(&saved, ""), [0, 1, 2, 3]);
    }
}
