//! A connection to one database of PostgreSQL. All values are read as text.

use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage, SimpleQueryRow};

use crate::app::services::error::{DataError, cause};

const SERVER: &str = "PostgreSQL";

/// These override what a program has set for its database or its role. Rows must come in their
/// physical order, and the same value must always have the same text.
const OPTIONS: &str = "-c lock_timeout=150 -c statement_timeout=0 -c jit=off \
    -c synchronize_seqscans=off -c max_parallel_workers_per_gather=0 \
    -c search_path=public -c timezone=UTC -c datestyle=ISO \
    -c default_transaction_read_only=off -c default_transaction_isolation=repeatable\\ read";

fn failed(error: tokio_postgres::Error) -> DataError {
    DataError::request(SERVER, &cause(&error))
}

/// The session ends when this is dropped.
pub(super) struct Connection(Client);

impl Connection {
    pub(super) async fn open(config: &Config, database: &str) -> Result<Connection, DataError> {
        let mut config = config.clone();
        config.dbname(database).options(OPTIONS);

        let (client, connection) = config.connect(NoTls).await.map_err(failed)?;
        tokio::spawn(connection);
        Ok(Connection(client))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Several statements run in one transaction.
    pub(super) async fn execute(&self, sql: &str) -> Result<(), DataError> {
        self.0.batch_execute(sql).await.map_err(failed)
    }

    /// Runs the statements in one round trip and one transaction, and returns the rows of each.
    pub(super) async fn results(
        &self,
        statements: &[String],
    ) -> Result<Vec<Vec<SimpleQueryRow>>, DataError> {
        let (mut results, mut rows) = (Vec::new(), Vec::new());
        for message in self
            .0
            .simple_query(&statements.join(";"))
            .await
            .map_err(failed)?
        {
            match message {
                SimpleQueryMessage::Row(row) => rows.push(row),
                SimpleQueryMessage::CommandComplete(_) => results.push(std::mem::take(&mut rows)),
                _ => {}
            }
        }
        Ok(results)
    }

    /// The first column of each row.
    pub(super) async fn column(&self, sql: &str) -> Result<Vec<String>, DataError> {
        let results = self.results(&[sql.to_owned()]).await?;
        Ok(results
            .iter()
            .flatten()
            .map(|row| text(row, 0).to_owned())
            .collect())
    }

    /// The value of a query that returns only one.
    pub(super) async fn value(&self, sql: &str) -> Result<String, DataError> {
        Ok(self.column(sql).await?.concat())
    }
}

/// NULL is read as an empty text.
pub(super) fn text(row: &SimpleQueryRow, column: usize) -> &str {
    row.try_get(column).ok().flatten().unwrap_or_default()
}

pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
