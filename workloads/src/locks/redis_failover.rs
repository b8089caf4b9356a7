//! A lock client for a Redis primary with replicas. It finds the current primary by asking Redis
//! Sentinel, at the endpoints whose names begin with `sentinel`.
//!
//! The parameter `master` (default `mymaster`) is the primary's name in Sentinel. `wait_replicas`
//! makes each grant and renewal use WAIT until that many replicas have it. With its default of 0,
//! replication is asynchronous and a failover can lose an acknowledged grant.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use redis::Value;

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Want,
};
use super::redis::{ACQUIRE, Ask, RELEASE, RENEW, exclusive_ttl, keys, ms, random_owner};
use super::waiting::Retry;
use crate::wire::redis::{RedisLink, eval};

pub(crate) const KIND: LockKind = LockKind {
    name: "redis-failover",
    about: "Redis primary with replicas, followed through Sentinel; WAIT as an option",
    params: &[
        "master",
        "wait_replicas",
        "retry_ms",
        "password",
        "sentinel_password",
    ],
    new,
};

struct Failover {
    sentinels: Vec<RedisLink>,
    master: String,
    password: Option<String>,
    primary: Mutex<Option<Arc<RedisLink>>>,
    replicas: u32,
    timeout: Duration,
    retry: Retry,
}

fn new(cx: LockContext) -> Result<BoxedLock, ConfError> {
    let sentinel_password: Option<String> = cx.param("sentinel_password", None)?;
    let sentinels: Vec<RedisLink> = cx
        .system
        .endpoints
        .iter()
        .filter(|e| e.name.starts_with("sentinel"))
        .map(|e| {
            RedisLink::new(e.addr.clone(), cx.timeout).with_password(sentinel_password.clone())
        })
        .collect();
    if sentinels.is_empty() {
        return Err(ConfError(
            "system \"redis-failover\" needs endpoints named sentinel…".into(),
        ));
    }
    Ok(Box::new(Failover {
        sentinels,
        master: cx.param("master", "mymaster".to_owned())?,
        password: cx.param("password", None)?,
        primary: Mutex::new(None),
        replicas: cx.param("wait_replicas", 0)?,
        timeout: cx.timeout,
        retry: Retry::from(&cx)?,
    }))
}

impl Failover {
    fn known(&self) -> Option<Arc<RedisLink>> {
        self.primary.lock().clone()
    }

    fn set(&self, link: Option<Arc<RedisLink>>) {
        *self.primary.lock() = link;
    }

    /// Returns the cached primary, or queries the sentinels in turn to find it.
    ///
    /// # Errors
    /// Errors are definite, because the lookup changes nothing.
    async fn primary(&self) -> Result<Arc<RedisLink>, CallError> {
        if let Some(link) = self.known() {
            return Ok(link);
        }
        let mut why = String::new();
        for sentinel in &self.sentinels {
            let mut ask = redis::cmd("SENTINEL");
            ask.arg("get-master-addr-by-name").arg(&self.master);
            match sentinel.call::<Option<(String, String)>>(&ask).await {
                Ok(Some((host, port))) => {
                    let link = RedisLink::new(format!("{host}:{port}"), self.timeout);
                    let link = Arc::new(link.with_password(self.password.clone()));
                    match link.call::<Value>(&redis::cmd("ROLE")).await {
                        Ok(Value::Array(role)) if is_primary(&role) => {
                            self.set(Some(link.clone()));
                            return Ok(link);
                        }
                        Ok(_) => why = format!("{host}:{port} is no primary"),
                        Err(e) => why = e.to_string(),
                    }
                }
                Ok(None) => why = format!("no master \"{}\" known", self.master),
                Err(e) => why = e.to_string(),
            }
        }
        Err(CallError::definite(format!("no primary: {why}")))
    }

    /// Makes one call to the primary. After any error, the next call queries the sentinels again.
    async fn call<T: redis::FromRedisValue>(&self, cmd: &redis::Cmd) -> Result<T, CallError> {
        let link = self.primary().await?;
        let answer = link.call(cmd).await;
        if answer.is_err() {
            self.set(None);
        }
        answer
    }

    /// Makes a call, followed by WAIT on the same connection if it is configured. Returns the
    /// call's response, and whether enough replicas have the change.
    async fn replicated(&self, cmd: &redis::Cmd) -> Result<(Value, bool), CallError> {
        let link = self.primary().await?;
        let both = async {
            let mut conn = link.take().await?;
            let answer = conn
                .exchange(cmd.get_packed_command(), self.timeout)
                .await?;
            if self.replicas == 0 || matches!(answer, Value::Nil | Value::Int(0)) {
                link.put(conn);
                return Ok((answer, true));
            }
            let mut wait = redis::cmd("WAIT");
            wait.arg(self.replicas)
                .arg(self.timeout.as_millis() as u64 / 2);
            // The call took effect, so any error from here on is unknown.
            let unknown = |e: CallError| CallError::unknown(e.to_string());
            let acks = conn
                .exchange(wait.get_packed_command(), self.timeout)
                .await
                .map_err(unknown)?;
            link.put(conn);
            Ok((
                answer,
                matches!(acks, Value::Int(n) if n >= i64::from(self.replicas)),
            ))
        };
        let answer = both.await;
        if answer.is_err() {
            self.set(None);
        }
        answer
    }

    async fn try_once(&self, want: &Want) -> Result<Option<Grant>, CallError> {
        let ask = Ask::new(want, exclusive_ttl(want)?, random_owner());
        let cmd = ask.script(ACQUIRE, &[]);
        let sent = Instant::now();
        let (answer, enough) = self.replicated(&cmd).await?;
        let fence: Option<u64> =
            redis::from_redis_value(answer).map_err(|e| CallError::unknown(e.to_string()))?;
        let Some(fence) = fence else { return Ok(None) };
        let grant = ask.grant(Some(fence), sent);
        if enough {
            return Ok(Some(grant));
        }
        // A replica may have the grant but not the release. If it is promoted, the lock is taken.
        Err(match self.release(&grant).await {
            Ok(_) => CallError::unknown("not replicated"),
            Err(e) => CallError::unknown(format!("not replicated, and not released: {e}")),
        })
    }
}

/// Returns true if a response to ROLE comes from a primary.
fn is_primary(role: &[Value]) -> bool {
    matches!(role.first(), Some(Value::BulkString(name)) if name == b"master")
}

#[async_trait]
impl LockClient for Failover {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        let once = || self.try_once(want);
        self.retry.until_granted(want.wait, once).await
    }

    async fn renew(&self, grant: &Grant, ttl: Duration) -> Result<Duration, CallError> {
        let cmd = eval(RENEW, &[&keys(&grant.key).lock], &[&grant.owner, &ms(ttl)]);
        match self.replicated(&cmd).await? {
            (Value::Int(1), true) => Ok(ttl),
            (Value::Int(1), false) => Err(CallError::unknown("renewed, but not replicated")),
            (Value::Int(0), _) => Err(CallError::not_held()),
            (other, _) => Err(CallError::unknown(format!("unexpected response {other:?}"))),
        }
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        self.call(&eval(RELEASE, &[&keys(&grant.key).lock], &[&grant.owner]))
            .await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_testkit::servers::{eventually, free_addr};

    use super::*;
    use crate::testing::{Server, lock_context, redis, start, want};

    fn replica(of: &Server) -> Server {
        let port = free_addr(0).port();
        let (host, their) = of.addr.rsplit_once(':').unwrap();
        start("redis-server", port, |_| {
            [
                "--port",
                &port.to_string(),
                "--save",
                "",
                "--replicaof",
                host,
                their,
            ]
            .map(String::from)
            .into()
        })
    }

    fn sentinel(of: &Server) -> Server {
        let port = free_addr(0).port();
        let (host, their) = of.addr.rsplit_once(':').unwrap();
        start("redis-server", port, |dir| {
            let conf = format!("{dir}/sentinel.conf");
            let text = format!(
                "port {port}\nsentinel monitor mymaster {host} {their} 1\n\
                 sentinel down-after-milliseconds mymaster 500\nsentinel failover-timeout mymaster 2000\n"
            );
            std::fs::write(&conf, text).unwrap();
            vec![conf, "--sentinel".into()]
        })
    }

    fn client(sentinel: &Server, replicas: u32) -> BoxedLock {
        let json = serde_json::json!({"wait_replicas": replicas});
        let mut cx = lock_context("redis-failover", &[&sentinel.addr], json, 0);
        cx.system.endpoints[0].name = "sentinel-0".into();
        new(cx).unwrap()
    }

    #[tokio::test]
    #[ignore = "needs redis-server"]
    async fn it_follows_the_sentinels_to_the_promoted_replica() {
        let primary = redis();
        let _replica = replica(&primary);
        let sentinel = sentinel(&primary);
        let lock = client(&sentinel, 1);
        let first = eventually("a grant", async || {
            lock.acquire(&want("L0", 60_000, 0)).await.ok()
        })
        .await;
        lock.renew(&first, Duration::from_secs(60)).await.unwrap();
        // The sentinel learns of replicas from the primary, every ten seconds.
        let link = RedisLink::new(sentinel.addr.clone(), Duration::from_secs(2));
        eventually("the replica is known", async || {
            let ask = redis::cmd("SENTINEL")
                .arg("replicas")
                .arg("mymaster")
                .to_owned();
            link.call::<Vec<Value>>(&ask)
                .await
                .ok()
                .filter(|r| !r.is_empty())
        })
        .await;
        drop(primary);
        let held = eventually("a release", async || lock.release(&first).await.ok()).await;
        assert!(held, "WAIT had the grant on the replica");
        let second = lock.acquire(&want("L1", 1_000, 0)).await.unwrap_err();
        assert_eq!(
            second,
            CallError::unknown("not replicated"),
            "no replica is left"
        );
    }
}
