//! Connections to PostgreSQL. Every call has a timeout, because the driver provides none.

use std::time::Duration;

use tokio::time::timeout;
use tokio_postgres::error::Severity;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Error, NoTls, Row};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::locks::client::{CallError, ConfError, param};
use crate::protocol::Params;

/// SQLSTATE of a wait that `lock_timeout` ended.
const LOCK_NOT_AVAILABLE: &str = "55P03";

/// SQLSTATE prefixes that mean a rollback if their severity is ERROR: data exceptions, constraint
/// violations, invalid transaction state, serialization failure, deadlock, syntax or access rule
/// violations, and insufficient resources (`src/backend/utils/errcodes.txt`). Connection exceptions
/// (class 08) and `40003` are left out, because they report that the outcome is unknown.
const ROLLED_BACK: &[&str] = &["22", "23", "25", "40001", "40P01", "42", "53"];

/// The connection settings. The parameters are `user` and `dbname` (both default to `postgres`) and
/// `password`.
#[derive(Clone)]
pub(crate) struct PgAddr {
    config: Config,
    timeout: Duration,
}

impl PgAddr {
    /// # Errors
    /// Fails if the address is not `host:port`, or if a parameter has the wrong type.
    pub(crate) fn new(addr: &str, params: &Params, within: Duration) -> Result<Self, ConfError> {
        let parts = addr
            .rsplit_once(':')
            .and_then(|(h, p)| Some((h, p.parse().ok()?)));
        let Some((host, port)) = parts else {
            return Err(ConfError(format!(
                "postgres address \"{addr}\": expected host:port"
            )));
        };
        let mut config = Config::new();
        config
            .host(host)
            .port(port)
            .user(param(params, "user", "postgres".to_owned())?)
            .dbname(param(params, "dbname", "postgres".to_owned())?)
            .application_name("fencepost")
            .connect_timeout(within)
            // A lock ends with its connection, so detect a dead connection within seconds.
            .keepalives_idle(Duration::from_secs(1))
            .keepalives_interval(Duration::from_secs(1))
            .keepalives_retries(3);
        if let Some(password) = param::<Option<String>>(params, "password", None)? {
            config.password(password);
        }
        Ok(PgAddr {
            config,
            timeout: within,
        })
    }

    /// Opens a connection and runs `setup` on it.
    ///
    /// # Errors
    /// Errors are definite, because no lock or data has been touched yet.
    pub(crate) async fn connect(&self, setup: &str) -> Result<PgConn, CallError> {
        let definite = |e: String| CallError::definite(format!("connect: {e}"));
        let (client, connection) = match timeout(self.timeout, self.config.connect(NoTls)).await {
            Ok(Ok(pair)) => pair,
            Ok(Err(e)) => return Err(definite(describe(&e))),
            Err(_) => return Err(definite("timeout".into())),
        };
        let closed = CancellationToken::new();
        let dropped = closed.clone();
        tokio::spawn(async move {
            // The driver alone keeps the socket open until every request has its response. A
            // server that never responds would keep the session, and its locks, for ever.
            let _ = dropped.run_until_cancelled(connection).await;
            dropped.cancel();
        });
        let conn = PgConn {
            client,
            _close_on_drop: closed.clone().drop_guard(),
            closed,
            timeout: self.timeout,
        };
        conn.run(setup).await.map_err(|e| definite(e.to_string()))?;
        Ok(conn)
    }
}

/// One connection. Dropping it closes the socket, which is required after an unknown error.
pub(crate) struct PgConn {
    client: Client,
    /// Cancelled when the connection has ended.
    pub closed: CancellationToken,
    _close_on_drop: DropGuard,
    timeout: Duration,
}

impl PgConn {
    pub(crate) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    /// Runs statements without parameters.
    ///
    /// # Errors
    /// An error is definite if the server rejected the statements.
    pub(crate) async fn run(&self, sql: &str) -> Result<(), CallError> {
        self.bounded(self.timeout, self.client.batch_execute(sql))
            .await
    }

    /// Runs one statement in one round trip, and returns its first row. `extra` is added to the
    /// timeout.
    ///
    /// # Errors
    /// An error is definite if the server rejected the statement. It is `busy` if `lock_timeout`
    /// fired.
    pub(crate) async fn one(
        &self,
        sql: &str,
        params: &[(&(dyn ToSql + Sync), Type)],
        extra: Duration,
    ) -> Result<Row, CallError> {
        let call = self.client.query_typed(sql, params);
        let rows = self.bounded(self.timeout + extra, call).await?;
        rows.into_iter()
            .next()
            .ok_or_else(|| CallError::unknown("the query returned no row"))
    }

    /// Runs one statement and returns all rows.
    ///
    /// # Errors
    /// See [`PgConn::one`].
    pub(crate) async fn many(
        &self,
        sql: &str,
        params: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Vec<Row>, CallError> {
        self.bounded(self.timeout, self.client.query_typed(sql, params))
            .await
    }

    async fn bounded<T>(
        &self,
        within: Duration,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, CallError> {
        match timeout(within, call).await {
            Ok(Ok(v)) => Ok(v),
            Ok(Err(e)) => Err(classify(&e)),
            Err(_) => Err(CallError::unknown("timeout")),
        }
    }
}

/// Only severity ERROR proves a rollback: `RecordTransactionAbort` (`xact.c`) panics rather than
/// abort a committed transaction. FATAL and PANIC prove nothing. For example, a failed fsync of the
/// WAL is a PANIC, and recovery may replay the commit record that was already written.
///
/// A rollback does not undo a session-level advisory lock. The caller has to release that.
fn classify(e: &Error) -> CallError {
    let Some(db) = e.as_db_error() else {
        return CallError::unknown(describe(e));
    };
    let code = db.code().code();
    let is_error = db.parsed_severity() == Some(Severity::Error);
    let message = format!("{code}: {}", db.message());
    if is_error && code == LOCK_NOT_AVAILABLE {
        CallError::busy()
    } else if is_error && ROLLED_BACK.iter().any(|prefix| code.starts_with(prefix)) {
        CallError::definite(message)
    } else {
        CallError::unknown(message)
    }
}

fn describe(e: &Error) -> String {
    match std::error::Error::source(e) {
        Some(cause) => format!("{e}: {cause}"),
        None => e.to_string(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::postgres;

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn only_a_rollback_is_definite() {
        let server = postgres();
        let addr = PgAddr::new(&server.addr, &Params::new(), Duration::from_secs(10)).unwrap();
        let conn = addr.connect("").await.unwrap();
        for (code, definite) in [
            ("23505", true),
            ("40001", true),
            ("40003", false),
            ("08006", false),
            ("08007", false),
            ("58030", false),
        ] {
            let raise = format!("DO $$ BEGIN RAISE SQLSTATE '{code}'; END $$");
            let error = conn.run(&raise).await.unwrap_err();
            assert_eq!(matches!(error, CallError::Definite(_)), definite, "{error}");
        }
        // The table is committed, and the response is a FATAL error.
        let fatal =
            "BEGIN; CREATE TABLE t (); COMMIT; SELECT pg_terminate_backend(pg_backend_pid())";
        let error = conn.run(fatal).await.unwrap_err();
        assert!(matches!(error, CallError::Unknown(_)), "{error}");
    }
}
