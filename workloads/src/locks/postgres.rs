//! Locks on PostgreSQL. They have no lease, and a hold ends with its connection.
//!
//! The parameter `variant` selects the lock:
//! - `session` (default): a session-level advisory lock.
//! - `transaction`: an advisory lock in a transaction that stays open.
//! - `row`: `SELECT … FOR UPDATE`.
//! - `none`: no lock, because the store uses compare-and-set.
//!
//! The fencing token is taken from a sequence once the lock is held. Sequences are not rolled back,
//! but a crash loses their changes that are not flushed. A token is therefore flushed before it is
//! used.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio_postgres::types::Type;

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Signals, Want,
};
use super::redis::random_owner;
use crate::protocol::{Fence, Mode};
use crate::wire::postgres::{PgAddr, PgConn};

pub(crate) const KIND: LockKind = LockKind {
    name: "postgres",
    about: "PostgreSQL: session or transaction advisory lock, row lock, or none; fence from a sequence",
    params: &["variant", "user", "dbname", "password"],
    new,
};

/// The setup script. It takes its own advisory lock, so all clients can run it concurrently.
pub(super) const SETUP: &str = "
BEGIN;
SELECT pg_advisory_xact_lock(4711);
CREATE SEQUENCE IF NOT EXISTS fencepost_fence;
CREATE SEQUENCE IF NOT EXISTS fencepost_flush;
CREATE TABLE IF NOT EXISTS fencepost_lock (key text PRIMARY KEY);
COMMIT;
SET client_min_messages = error";

const NEXT_TOKEN: &str = "SELECT nextval('fencepost_fence')";
/// Flushes the write-ahead log, because the commit of a write waits for everything before it.
const FLUSH: &str = "SELECT setval('fencepost_flush', 1)";
/// Both in one statement. `nextval` logs only one value in 32, so most calls need no flush.
const NEXT_FLUSHED_TOKEN: &str = "SELECT token, CASE WHEN pg_current_wal_flush_lsn() < \
    pg_current_wal_insert_lsn() THEN setval('fencepost_flush', 1) END \
    FROM nextval('fencepost_fence') AS token";

#[derive(Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
enum Variant {
    Session,
    Transaction,
    Row,
    None,
}

type Held = HashMap<Arc<str>, PgConn>;

struct Postgres {
    addr: PgAddr,
    variant: Variant,
    idle: Mutex<Vec<PgConn>>,
    held: Arc<Mutex<Held>>,
    signals: Signals,
}

fn new(cx: LockContext) -> Result<BoxedLock, ConfError> {
    let Some(first) = cx.system.endpoints.first() else {
        return Err(ConfError("system \"postgres\" needs an endpoint".into()));
    };
    Ok(Box::new(Postgres {
        addr: PgAddr::new(&first.addr, &cx.system.params, cx.timeout)?,
        variant: cx.param("variant", Variant::Session)?,
        idle: Mutex::default(),
        held: Arc::default(),
        signals: cx.signals,
    }))
}

/// Maps a lock name to an advisory lock number (64-bit FNV-1a).
pub(super) fn number(key: &str) -> i64 {
    let hash = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| {
        (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3)
    });
    hash.cast_signed()
}

impl Postgres {
    async fn connection(&self) -> Result<PgConn, CallError> {
        loop {
            let idle = self.idle.lock().pop();
            match idle {
                Some(conn) if conn.is_open() => return Ok(conn),
                Some(_) => {}
                None => return self.addr.connect(SETUP).await,
            }
        }
    }

    fn in_transaction(&self) -> bool {
        matches!(self.variant, Variant::Transaction | Variant::Row)
    }

    /// Waits for the lock on `conn`. The lock ends with that connection.
    async fn take(&self, conn: &PgConn, want: &Want) -> Result<Fence, CallError> {
        // A `lock_timeout` of zero would wait forever.
        let wait = want.wait.max(Duration::from_millis(1));
        let set = if self.in_transaction() {
            "BEGIN; SET LOCAL"
        } else {
            "SET"
        };
        if self.variant == Variant::Row {
            // Insert before the transaction starts. Other clients could not see or share a row that
            // an open transaction created.
            let insert = "INSERT INTO fencepost_lock VALUES ($1) ON CONFLICT DO NOTHING";
            let key: &str = &want.key;
            conn.many(insert, &[(&key, Type::TEXT)]).await?;
        }
        conn.run(&format!("{set} lock_timeout = {}", wait.as_millis()))
            .await?;
        let shared = want.mode == Mode::Shared;
        let name = number(&want.key);
        let key: &str = &want.key;
        match self.variant {
            Variant::Session | Variant::Transaction => {
                let xact = if self.in_transaction() { "xact_" } else { "" };
                let shared = if shared { "_shared" } else { "" };
                let sql = format!("SELECT pg_advisory_{xact}lock{shared}($1)");
                conn.one(&sql, &[(&name, Type::INT8)], wait).await?;
            }
            Variant::Row => {
                let kind = if shared { "SHARE" } else { "UPDATE" };
                let sql = format!("SELECT key FROM fencepost_lock WHERE key = $1 FOR {kind}");
                conn.one(&sql, &[(&key, Type::TEXT)], wait).await?;
            }
            Variant::None => {}
        }
        // Whatever the error, the lock may stay held as long as the connection is open.
        self.token(conn).await.map_err(CallError::into_unknown)
    }

    /// Takes a token on the connection that holds the lock, and makes it durable.
    async fn token(&self, conn: &PgConn) -> Result<Fence, CallError> {
        let row = if self.in_transaction() {
            // An open transaction flushes nothing. The other connection is opened first, so that it
            // does not survive a crash that loses the token.
            let other = self.connection().await?;
            let row = conn.one(NEXT_TOKEN, &[], Duration::ZERO).await?;
            other.run(FLUSH).await?;
            self.idle.lock().push(other);
            row
        } else {
            conn.one(NEXT_FLUSHED_TOKEN, &[], Duration::ZERO).await?
        };
        Ok(Fence(row.get::<_, i64>(0).unsigned_abs()))
    }

    /// Releases whatever a refused acquire may have left on `conn`.
    ///
    /// `lock_timeout` can fire just after the lock was granted, and a session-level lock survives
    /// the error (<https://github.com/madelson/DistributedLock/issues/147>).
    async fn undo(&self, conn: &PgConn) -> Result<(), CallError> {
        if self.in_transaction() {
            conn.run("ROLLBACK").await
        } else {
            conn.run("SELECT pg_advisory_unlock_all()").await
        }
    }

    /// Keeps a connection that holds a lock, and reports the loss when it ends.
    fn hold(&self, owner: &Arc<str>, conn: PgConn) {
        let closed = conn.closed.clone();
        self.held.lock().insert(owner.clone(), conn);
        let (held, signals, owner) = (self.held.clone(), self.signals.clone(), owner.clone());
        tokio::spawn(async move {
            closed.cancelled().await;
            if held.lock().remove(&owner).is_some() {
                signals.lost(&owner, "connection lost");
            }
        });
    }

    fn grant(&self, want: &Want, owner: Arc<str>, fence: Option<Fence>, sent: Instant) -> Grant {
        Grant {
            key: want.key.clone(),
            mode: want.mode,
            owner,
            fence,
            ttl: None,
            sent,
        }
    }
}

#[async_trait]
impl LockClient for Postgres {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        if want.mode == Mode::Semaphore {
            return Err(CallError::definite("this lock has no semaphores"));
        }
        let (owner, sent): (Arc<str>, _) = (random_owner().into(), Instant::now());
        if self.variant == Variant::None {
            return Ok(self.grant(want, owner, None, sent));
        }
        let conn = self.connection().await?;
        match self.take(&conn, want).await {
            Ok(fence) => {
                self.hold(&owner, conn);
                Ok(self.grant(want, owner, Some(fence), sent))
            }
            // Dropping the connection ends its session and any lock that it has.
            Err(e @ CallError::Unknown(_)) => Err(e),
            Err(refusal) => match self.undo(&conn).await {
                Ok(()) => {
                    self.idle.lock().push(conn);
                    Err(refusal)
                }
                Err(e) => Err(CallError::unknown(format!(
                    "{refusal}, but the lock may be held: {e}"
                ))),
            },
        }
    }

    async fn renew(&self, _grant: &Grant, _ttl: Duration) -> Result<Duration, CallError> {
        Err(CallError::definite("postgres has no leases to renew"))
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        if self.variant == Variant::None {
            return Ok(true);
        }
        // If the connection is gone, so is the lock.
        let Some(conn) = self.held.lock().remove(&grant.owner) else {
            return Ok(false);
        };
        let held = match self.variant {
            Variant::Transaction | Variant::Row => conn.run("COMMIT").await.map(|()| true),
            Variant::Session | Variant::None => {
                let shared = if grant.mode == Mode::Shared {
                    "_shared"
                } else {
                    ""
                };
                let sql = format!("SELECT pg_advisory_unlock{shared}($1)");
                let name = number(&grant.key);
                let row = conn.one(&sql, &[(&name, Type::INT8)], Duration::ZERO).await;
                row.map(|row| row.get(0))
            }
        };
        // After any error the connection is dropped, which releases the lock as well.
        let held = held.map_err(CallError::into_unknown)?;
        self.idle.lock().push(conn);
        Ok(held)
    }

    async fn close(&self) {
        self.idle.lock().clear();
        self.held.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::proxy::Proxy;
    use crate::testing::{lock_context, postgres, want};

    fn client(addr: &str, variant: &str, client: u32) -> BoxedLock {
        let json = serde_json::json!({"variant": variant});
        new(lock_context("postgres", &[addr], json, client)).unwrap()
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn every_variant_excludes_and_draws_rising_fences() {
        let server = postgres();
        for variant in ["session", "transaction", "row"] {
            let [l0, l1, l2] = ["L0", "L1", "L2"].map(|l| format!("{variant}-{l}"));
            let (a, b) = (
                client(&server.addr, variant, 0),
                client(&server.addr, variant, 1),
            );
            let first = a.acquire(&want(&l0, 0, 0)).await.unwrap();
            assert_eq!(first.ttl, None);
            assert_eq!(
                b.acquire(&want(&l0, 0, 50)).await.unwrap_err(),
                CallError::busy(),
                "{variant}"
            );
            b.acquire(&want(&l1, 0, 0)).await.unwrap();
            assert!(a.release(&first).await.unwrap());
            assert!(!a.release(&first).await.unwrap());
            let second = b.acquire(&want(&l0, 0, 50)).await.unwrap();
            assert!(second.fence > first.fence);
            assert!(b.release(&second).await.unwrap());
            let shared = Want {
                mode: Mode::Shared,
                ..want(&l2, 0, 0)
            };
            a.acquire(&shared).await.unwrap();
            b.acquire(&shared).await.unwrap();
            a.close().await;
            let third = b.acquire(&want(&l0, 0, 500)).await.unwrap();
            assert!(third.fence > second.fence);
            b.close().await;
        }
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn a_hold_ends_with_its_connection_and_that_is_reported() {
        let server = postgres();
        let lost = Arc::new(Mutex::new(Vec::new()));
        let mut cx = lock_context("postgres", &[&server.addr], serde_json::json!({}), 0);
        let seen = lost.clone();
        cx.signals = Signals::new(move |s| seen.lock().push(format!("{s:?}")));
        let a = new(cx).unwrap();
        let held = a.acquire(&want("L0", 0, 0)).await.unwrap();
        let addr = PgAddr::new(
            &server.addr,
            &crate::protocol::Params::new(),
            Duration::from_secs(5),
        )
        .unwrap();
        let other = addr.connect("").await.unwrap();
        let kill = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'";
        other.many(kill, &[]).await.unwrap();
        let b = client(&server.addr, "session", 1);
        b.acquire(&want("L0", 0, 2_000)).await.unwrap();
        let began = Instant::now();
        while lost.lock().is_empty() && began.elapsed() < Duration::from_secs(2) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(lost.lock()[0].contains("connection lost"));
        assert!(!a.release(&held).await.unwrap());
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn a_token_is_flushed_before_its_grant() {
        let server = postgres();
        let params = crate::protocol::Params::new();
        let addr = PgAddr::new(&server.addr, &params, Duration::from_secs(10)).unwrap();
        let (other, observer) = (
            addr.connect(SETUP).await.unwrap(),
            addr.connect("").await.unwrap(),
        );
        for variant in ["session", "transaction"] {
            let lock = client(&server.addr, variant, 0);
            lock.acquire(&want(variant, 0, 0)).await.unwrap();
            // Another session logs the next values of the sequence, and does not commit yet.
            let draw = "BEGIN; SELECT nextval('fencepost_fence') FROM generate_series(1, 40)";
            other.run(draw).await.unwrap();
            let end = "SELECT pg_current_wal_insert_lsn()::text";
            let end: String = observer.one(end, &[], Duration::ZERO).await.unwrap().get(0);

            lock.acquire(&want(&format!("{variant}-2"), 0, 0))
                .await
                .unwrap();
            let is_flushed = format!("SELECT pg_current_wal_flush_lsn() >= '{end}'");
            let row = observer
                .one(&is_flushed, &[], Duration::ZERO)
                .await
                .unwrap();
            assert!(row.get::<_, bool>(0), "{variant}");
            other.run("ROLLBACK").await.unwrap();
        }
    }

    /// Replaces a built-in function of one `bigint` for the sessions that begin afterwards.
    async fn replace_function(server: &str, name: &str, body: &str) {
        let params = crate::protocol::Params::new();
        let addr = PgAddr::new(server, &params, Duration::from_secs(10)).unwrap();
        let sql = format!(
            "ALTER DATABASE postgres SET search_path = public, pg_catalog;
             CREATE FUNCTION public.{name}(k bigint) RETURNS bool AS $$ BEGIN {body} END $$
             LANGUAGE plpgsql"
        );
        addr.connect(&sql).await.unwrap();
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn a_lock_granted_just_before_the_timeout_is_released() {
        let server = postgres();
        let race = "PERFORM pg_catalog.pg_advisory_lock(k); RAISE lock_not_available;";
        replace_function(&server.addr, "pg_advisory_lock", race).await;
        let a = client(&server.addr, "session", 0);
        let refused = a.acquire(&want("L0", 0, 10)).await;
        assert_eq!(refused.unwrap_err(), CallError::busy());
        let b = client(&server.addr, "transaction", 1);
        b.acquire(&want("L0", 0, 0)).await.unwrap();
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn a_refused_release_is_unknown_because_it_ends_the_session() {
        let server = postgres();
        let refuse = "RAISE insufficient_privilege;";
        replace_function(&server.addr, "pg_advisory_unlock", refuse).await;
        let a = client(&server.addr, "session", 0);
        let held = a.acquire(&want("L0", 0, 0)).await.unwrap();
        assert!(matches!(a.release(&held).await, Err(CallError::Unknown(_))));
        let b = client(&server.addr, "session", 1);
        b.acquire(&want("L0", 0, 5_000)).await.unwrap();
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn a_release_without_a_response_closes_the_connection() {
        let server = postgres();
        let proxy = Proxy::to(&server.addr).await;
        let a = client(&proxy.addr, "session", 0);
        let held = a.acquire(&want("L0", 0, 0)).await.unwrap();
        proxy.discard_requests();
        assert_eq!(a.release(&held).await, Err(CallError::unknown("timeout")));
        let b = client(&server.addr, "session", 1);
        b.acquire(&want("L0", 0, 5_000)).await.unwrap();
    }
}
