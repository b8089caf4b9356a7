//! Reads everything that the user's databases in MySQL or MariaDB hold, in two runs of the client.
//! The first lists the objects, and the second reads their definitions and rows.

use std::collections::{BTreeMap, BTreeSet};

use super::client::{Client, SERVER, lines, quote, values};
use super::table::{Column, Table};
use crate::app::services::error::DataError;

/// The database that holds a copy of each saved table.
pub(super) const SAVED_DATABASE: &str = "fencepost_saved";

/// Selects each user and role in the form in which `DROP` takes it. A role of MariaDB has no host.
const ACCOUNTS: &str = "SELECT IF(host = '', CONCAT('ROLE ', QUOTE(user)),
    CONCAT('USER ', QUOTE(user), '@', QUOTE(host))) FROM mysql.user";

/// The kinds of objects, in the order in which they can be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Database,
    Sequence,
    Table,
    Function,
    Procedure,
    View,
    Trigger,
    Event,
}

impl Kind {
    const ALL: [Kind; 8] = [
        Kind::Database,
        Kind::Sequence,
        Kind::Table,
        Kind::Function,
        Kind::Procedure,
        Kind::View,
        Kind::Trigger,
        Kind::Event,
    ];

    pub(super) fn keyword(self) -> &'static str {
        match self {
            Kind::Database => "database",
            Kind::Sequence => "sequence",
            Kind::Table => "table",
            Kind::Function => "function",
            Kind::Procedure => "procedure",
            Kind::View => "view",
            Kind::Trigger => "trigger",
            Kind::Event => "event",
        }
    }

    /// Selects the database and the name of each object. A trigger also has its table and its
    /// order.
    fn listing(self) -> String {
        let (database, others, source) = match self {
            Kind::Database => ("schema_name", "''", "schemata WHERE true"),
            Kind::Sequence => (
                "table_schema",
                "table_name",
                "tables WHERE table_type = 'SEQUENCE'",
            ),
            Kind::Table => (
                "table_schema",
                "table_name",
                "tables WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')",
            ),
            Kind::Function => (
                "routine_schema",
                "routine_name",
                "routines WHERE routine_type = 'FUNCTION'",
            ),
            Kind::Procedure => (
                "routine_schema",
                "routine_name",
                "routines WHERE routine_type = 'PROCEDURE'",
            ),
            Kind::View => (
                "table_schema",
                "table_name",
                "tables WHERE table_type = 'VIEW'",
            ),
            Kind::Trigger => (
                "event_object_schema",
                "trigger_name, event_object_table, action_order",
                "triggers WHERE true",
            ),
            Kind::Event => ("event_schema", "event_name", "events WHERE true"),
        };
        format!(
            "SELECT {database}, {others} FROM information_schema.{source} AND {}",
            is_user_database(database)
        )
    }

    /// The column of `SHOW CREATE` that has the statement. If it is not the second, that one has
    /// the object's `sql_mode`.
    fn definition_column(self) -> usize {
        match self {
            Kind::Database | Kind::Sequence | Kind::Table | Kind::View => 1,
            Kind::Function | Kind::Procedure | Kind::Trigger => 2,
            Kind::Event => 3,
        }
    }
}

/// The condition that a column names one of the user's databases.
fn is_user_database(column: &str) -> String {
    format!(
        "{column} NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', '{SAVED_DATABASE}')"
    )
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub kind: Kind,
    pub database: String,
    /// It is empty for a database.
    pub own: String,
}

impl Name {
    pub(super) fn quoted(&self) -> String {
        if self.kind == Kind::Database {
            quote(&self.database)
        } else {
            format!("{}.{}", quote(&self.database), quote(&self.own))
        }
    }
}

#[derive(Default)]
pub(super) struct Object {
    /// The statement that creates it, without the state of its counter.
    pub definition: String,
    pub sql_mode: Option<String>,
    /// The next number of a sequence, or of a table's `AUTO_INCREMENT` unless that is 1.
    pub counter: Option<u64>,
    /// The table of a trigger, and its order among that table's triggers.
    pub parent: Option<Name>,
    pub order: u32,
    /// It is empty unless the object is a table.
    pub table: Table,
}

#[derive(Default)]
pub(super) struct State {
    pub objects: BTreeMap<Name, Object>,
    pub accounts: BTreeSet<String>,
}

impl State {
    /// This fails at once if a session has locked a table.
    pub(super) async fn read(client: &Client) -> Result<State, DataError> {
        let mut state = State::list(client).await?;

        // MariaDB does not wait for a lock at all. MySQL would wait for a second, so a query with a
        // shorter limit takes each lock first, and the transaction keeps it.
        let mut preparation = vec![
            "SET lock_wait_timeout = 0".to_owned(),
            "START TRANSACTION".to_owned(),
        ];
        let mut queries = Vec::new();
        for (name, object) in &state.objects {
            let quoted = name.quoted();
            queries.push(format!("SHOW CREATE {} {quoted}", name.kind.keyword()));
            if name.kind == Kind::Table {
                preparation.push(format!(
                    "SELECT /*+ MAX_EXECUTION_TIME(90) */ 1 FROM {quoted} LIMIT 0"
                ));
                queries.push(object.table.select(&quoted));
            } else if name.kind == Kind::Sequence {
                queries.push(format!("SELECT next_not_cached_value FROM {quoted}"));
            }
        }

        // A busy machine can also exceed that limit, but hardly twice.
        let results = match client.query(&preparation, &queries).await {
            Err(DataError::Request { .. }) => client.query(&preparation, &queries).await?,
            other => other?,
        };

        let mut results = results.into_iter();
        let mut next = || {
            results
                .next()
                .ok_or_else(|| DataError::request(SERVER, "the client's output is incomplete"))
        };
        for (name, object) in &mut state.objects {
            let shown = values(next()?.trim_end_matches('\n'));
            let column = name.kind.definition_column();
            object.definition = shown.get(column).cloned().unwrap_or_default();
            object.sql_mode = shown.get(1).filter(|_| column > 1).cloned();

            if name.kind == Kind::Table {
                object.counter = take_counter(&mut object.definition);
                object.table.rows = next()?;
            } else if name.kind == Kind::Sequence {
                object.counter = next()?.trim().parse().ok();
            }
        }
        Ok(state)
    }

    /// Finds the objects, the columns of the tables, and the accounts.
    async fn list(client: &Client) -> Result<State, DataError> {
        let mut queries = Vec::from(Kind::ALL.map(Kind::listing));
        queries.push(ACCOUNTS.to_owned());
        queries.push(format!(
            "SELECT table_schema, table_name, column_name, data_type, column_key = 'PRI',
                extra LIKE '%auto_increment%', COALESCE(generation_expression, '') <> ''
            FROM information_schema.columns WHERE {} ORDER BY ordinal_position",
            is_user_database("table_schema")
        ));
        let mut results = client.query(&[], &queries).await?.into_iter();
        let mut next_rows =
            || Vec::from_iter(lines(&results.next().unwrap_or_default()).map(values));

        let mut state = State::default();
        for kind in Kind::ALL {
            for row in next_rows() {
                state.add_object(kind, &row);
            }
        }
        state.accounts = next_rows().into_iter().flatten().collect();
        for row in next_rows() {
            state.add_column(&row);
        }
        Ok(state)
    }

    fn add_object(&mut self, kind: Kind, row: &[String]) {
        let [database, own, rest @ ..] = row else {
            return;
        };

        let mut object = Object::default();
        if let [table, order] = rest {
            object.parent = Some(table_name(database, table));
            object.order = order.parse().unwrap_or_default();
        }
        let (database, own) = (database.clone(), own.clone());
        self.objects.insert(
            Name {
                kind,
                database,
                own,
            },
            object,
        );
    }

    /// The columns of views and sequences are not needed.
    fn add_column(&mut self, row: &[String]) {
        if let [
            database,
            table,
            name,
            data_type,
            is_in_key,
            is_counted,
            is_computed,
        ] = row
            && let Some(object) = self.objects.get_mut(&table_name(database, table))
        {
            object.table.columns.push(Column {
                name: name.clone(),
                data_type: data_type.to_lowercase(),
                is_in_key: is_in_key == "1",
                is_counted: is_counted == "1",
                is_computed: is_computed == "1",
            });
        }
    }
}

fn table_name(database: &str, table: &str) -> Name {
    Name {
        kind: Kind::Table,
        database: database.to_owned(),
        own: table.to_owned(),
    }
}

/// Removes the option `AUTO_INCREMENT=n` from the definition of a table, and returns `n`.
fn take_counter(definition: &mut String) -> Option<u64> {
    const OPTION: &str = " AUTO_INCREMENT=";

    let options = definition.find("\n)")?;
    let start = options + definition[options..].find(OPTION)?;
    let digits = definition[start + OPTION.len()..]
        .split(|c: char| !c.is_ascii_digit())
        .next()?;
    let (counter, end) = (digits.parse().ok()?, start + OPTION.len() + digits.len());
    definition.replace_range(start..end, "");
    Some(counter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_is_no_part_of_a_definition() {
        let mut definition =
            "CREATE TABLE `t` (\n  `id` int AUTO_INCREMENT\n) ENGINE=InnoDB AUTO_INCREMENT=42 X=y"
                .to_owned();

        assert_eq!(take_counter(&mut definition), Some(42));
        assert!(definition.ends_with("\n) ENGINE=InnoDB X=y"));
        assert_eq!(take_counter(&mut definition), None);
    }
}
