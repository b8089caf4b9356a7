//! Redlock on independent Redis masters, following the published algorithm
//! (redis.io/docs/latest/develop/use/patterns/distributed-locks). An acquire sends SET to all
//! masters at once with a short timeout, and needs a majority. The elapsed time and an allowance
//! for clock drift are subtracted from the lease. A release goes to all masters.
//!
//! Redlock has no fencing token, but each master counts its own grants of a lock. With the
//! parameter `counter` (default false), the token is the highest count among the granting masters.
//! Two grants can come from different majorities, so the later one need not get a higher token. The
//! other parameters are `node_timeout_ms` (50), `drift_percent` (1.0), `drift_ms` (2) and
//! `retry_ms`.

use std::fmt;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Want,
};
use super::redis::{ACQUIRE, Ask, RELEASE, RENEW, exclusive_ttl, keys, ms, random_owner};
use super::waiting::Retry;
use crate::wire::redis::{RedisLink, eval};

pub(crate) const KIND: LockKind = LockKind {
    name: "redlock",
    about: "Redlock on independent Redis masters, without a fence or with a counter as one",
    params: &[
        "password",
        "counter",
        "node_timeout_ms",
        "drift_percent",
        "drift_ms",
        "retry_ms",
    ],
    new,
};

struct Redlock {
    nodes: Vec<RedisLink>,
    retry: Retry,
    counter: bool,
    drift_factor: f64,
    drift: Duration,
    /// Enables the seeded bug `elapsed-ignored`, which does not subtract the acquire's duration
    /// from the lease.
    ignores_elapsed: bool,
}

fn new(cx: LockContext) -> Result<BoxedLock, ConfError> {
    let per_node = cx.millis("node_timeout_ms", 50)?.min(cx.timeout);
    let password: Option<String> = cx.param("password", None)?;
    let nodes: Vec<RedisLink> = cx
        .system
        .endpoints
        .iter()
        .map(|e| RedisLink::new(e.addr.clone(), per_node).with_password(password.clone()))
        .collect();
    if nodes.is_empty() {
        return Err(ConfError("system \"redlock\" needs endpoints".into()));
    }
    Ok(Box::new(Redlock {
        nodes,
        retry: Retry::from(&cx)?,
        counter: cx.param("counter", false)?,
        drift_factor: cx.param("drift_percent", 1.0)? / 100.0,
        drift: cx.millis("drift_ms", 2)?,
        ignores_elapsed: cx.errs("elapsed-ignored"),
    }))
}

/// The responses of the masters to one request.
#[derive(Debug, Default, PartialEq, Eq)]
struct Count {
    yes: usize,
    no: usize,
    /// The request had no effect, and nothing is known about the key: for example, the connection
    /// was refused. A master that is down may still have the key when it comes back.
    failed: usize,
    unknown: usize,
}

impl Count {
    fn of(responses: &[Result<bool, CallError>]) -> Count {
        let mut count = Count::default();
        for response in responses {
            match response {
                Ok(true) => count.yes += 1,
                Ok(false) => count.no += 1,
                Err(CallError::Definite(_)) => count.failed += 1,
                Err(CallError::Unknown(_)) => count.unknown += 1,
            }
        }
        count
    }

    fn total(&self) -> usize {
        self.yes + self.no + self.failed + self.unknown
    }

    /// Whether the other masters are too few to form a majority.
    fn blocks_majority(&self, masters: usize) -> bool {
        self.total() - masters <= self.total() / 2
    }

    /// Whether a majority responded with yes.
    ///
    /// # Errors
    /// The masters without a response decide it. This is definite only if nothing can have changed.
    fn majority(&self) -> Result<bool, CallError> {
        if self.yes > self.total() / 2 {
            Ok(true)
        } else if self.blocks_majority(self.no) {
            Ok(false)
        } else if self.yes + self.unknown == 0 {
            Err(CallError::definite(self.to_string()))
        } else {
            Err(CallError::unknown(self.to_string()))
        }
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "no majority: {} agreed, {} refused, {} failed, {} did not respond",
            self.yes, self.no, self.failed, self.unknown
        )
    }
}

/// An attempt to acquire that was not granted.
struct Miss {
    /// What the acquire reports if this attempt is its last.
    error: CallError,
    /// Whether the attempt may have left its key on so many masters that the lock is taken.
    may_block: bool,
}

impl Redlock {
    /// What is left of `ttl` after `elapsed`, less the allowance for drift.
    fn validity(&self, ttl: Duration, elapsed: Duration) -> Duration {
        let elapsed = if self.ignores_elapsed {
            Duration::ZERO
        } else {
            elapsed
        };
        let drift = ttl.mul_f64(self.drift_factor) + self.drift;
        ttl.saturating_sub(elapsed + drift)
    }

    async fn on_all(
        &self,
        script: &str,
        grant: &Grant,
        extra: &[&str],
    ) -> Vec<Result<bool, CallError>> {
        let lock = keys(&grant.key).lock;
        let mut args = vec![&*grant.owner];
        args.extend(extra);
        let cmd = eval(script, &[&lock], &args);
        join_all(self.nodes.iter().map(|n| n.call::<bool>(&cmd))).await
    }

    async fn try_once(&self, want: &Want, ttl: Duration) -> Result<Grant, Miss> {
        let ask = Ask::new(want, ttl, random_owner());
        let cmd = ask.script(ACQUIRE, &[]);
        let sent = Instant::now();
        let answers = join_all(self.nodes.iter().map(|n| n.call::<Option<u64>>(&cmd))).await;
        let highest = answers.iter().flatten().flatten().max().copied();
        let granted: Vec<Result<bool, CallError>> = answers
            .into_iter()
            .map(|a| a.map(|fence| fence.is_some()))
            .collect();
        let count = Count::of(&granted);
        let fence = highest.filter(|_| self.counter);
        let grant = ask.grant(fence, sent);
        let valid = !self.validity(ask.ttl, sent.elapsed()).is_zero();
        let majority = count.majority();
        if majority == Ok(true) && valid {
            return Ok(grant);
        }
        let released = self.on_all(RELEASE, &grant, &[]).await;
        // A request without a response may still be applied after the release.
        let may_remain = |(granted, released): &(_, &Result<bool, _>)| match granted {
            &&Ok(granted) => granted && released.is_err(),
            Err(e) => matches!(e, CallError::Unknown(_)),
        };
        let remaining = granted.iter().zip(&released).filter(may_remain).count();
        let reason = match majority {
            Ok(true) => "the acquire took longer than its lease".to_owned(),
            _ => count.to_string(),
        };
        let error = match majority {
            Ok(false) => CallError::busy(),
            _ if remaining == 0 => CallError::definite(reason),
            _ => CallError::unknown(reason),
        };
        let may_block = count.blocks_majority(remaining);
        Err(Miss { error, may_block })
    }
}

#[async_trait]
impl LockClient for Redlock {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        let ttl = exclusive_ttl(want)?;
        let waiting = self.retry.within(want.wait);
        let mut uncertain = false;
        loop {
            let Miss { error, may_block } = match self.try_once(want, ttl).await {
                Ok(grant) => return Ok(grant),
                Err(miss) => miss,
            };
            uncertain |= may_block || matches!(error, CallError::Unknown(_));
            if may_block || !waiting.again().await {
                return Err(if uncertain {
                    error.into_unknown()
                } else {
                    error
                });
            }
        }
    }

    async fn renew(&self, grant: &Grant, ttl: Duration) -> Result<Duration, CallError> {
        let sent = Instant::now();
        match Count::of(&self.on_all(RENEW, grant, &[&ms(ttl)]).await).majority()? {
            true if self.validity(ttl, sent.elapsed()).is_zero() => Err(CallError::unknown(
                "the renewal took so long that the new lease may already have expired",
            )),
            true => Ok(ttl),
            false => Err(CallError::not_held()),
        }
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        Count::of(&self.on_all(RELEASE, grant, &[]).await).majority()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::{lock_context, redis, want};

    fn count(yes: usize, no: usize, unknown: usize) -> Result<bool, CallError> {
        Count {
            yes,
            no,
            unknown,
            failed: 0,
        }
        .majority()
    }

    #[test]
    fn silent_masters_make_an_answer_unknown_only_where_they_decide() {
        assert_eq!(count(3, 2, 0), Ok(true));
        assert_eq!(count(2, 3, 0), Ok(false));
        assert_eq!(count(3, 0, 2), Ok(true));
        assert_eq!(count(0, 3, 2), Ok(false));
        assert!(matches!(count(2, 2, 1), Err(CallError::Unknown(_))));
    }

    #[tokio::test]
    #[ignore = "needs redis-server"]
    async fn a_majority_locks_even_with_a_minority_down() {
        let servers = (0..3).map(|_| redis()).collect::<Vec<_>>();
        let addrs: Vec<&str> = servers.iter().map(|s| s.addr.as_str()).collect();
        let make = |client| {
            let json = serde_json::json!({"counter": true, "node_timeout_ms": 500});
            new(lock_context("redlock", &addrs, json, client)).unwrap()
        };
        let (a, b) = (make(0), make(1));
        let first = a.acquire(&want("L0", 5_000, 0)).await.unwrap();
        assert_eq!(
            b.acquire(&want("L0", 5_000, 0)).await.unwrap_err(),
            CallError::busy()
        );
        a.renew(&first, Duration::from_secs(5)).await.unwrap();
        assert!(a.release(&first).await.unwrap());
        assert!(!a.release(&first).await.unwrap());
        let mut servers = servers;
        servers.pop();
        let second = b.acquire(&want("L0", 5_000, 0)).await.unwrap();
        assert!(second.fence > first.fence);
        servers.pop();
        let minority = b.acquire(&want("L1", 5_000, 0)).await.unwrap_err();
        assert_ne!(minority, CallError::busy(), "nobody holds this lock");
        // The masters that are down may have the key when they come back.
        let renewed = b.renew(&second, Duration::from_secs(5)).await;
        assert!(matches!(renewed, Err(CallError::Unknown(_))), "{renewed:?}");
        let released = b.release(&second).await;
        assert!(
            matches!(released, Err(CallError::Unknown(_))),
            "{released:?}"
        );
    }

    #[tokio::test]
    async fn unreachable_masters_mean_neither_busy_nor_not_held() {
        let down = fencepost_testkit::servers::free_addr(0).to_string();
        let lock = crate::testing::lock("redlock", &[&down, &down, &down], 0);
        let (wanted, ttl) = (want("L0", 5_000, 0), Duration::from_secs(5));
        let grant = Ask::new(&wanted, ttl, random_owner()).grant(None, Instant::now());
        let error =
            CallError::definite("no majority: 0 agreed, 0 refused, 3 failed, 0 did not respond");
        assert_eq!(lock.acquire(&wanted).await.unwrap_err(), error);
        assert_eq!(lock.renew(&grant, ttl).await.unwrap_err(), error);
        assert_eq!(lock.release(&grant).await.unwrap_err(), error);
    }
}
