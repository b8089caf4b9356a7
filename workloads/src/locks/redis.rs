//! A correct lock on one Redis server. One script acquires it with `SET NX PX` and a random owner,
//! and takes the fencing token from `INCR`. Release and renewal are scripts that check the owner.
//!
//! The clients in `seeded/` replace individual [`Steps`] with buggy ones.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use rand::RngExt;
use redis::Cmd;

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Want,
};
use super::waiting::Retry;
use crate::protocol::{Fence, Mode};
use crate::wire::redis::{RedisLink, eval};

pub(crate) const KIND: LockKind = LockKind {
    name: "redis",
    about: "one Redis server: SET NX PX, owner-checked scripts, fence from INCR",
    params: &["retry_ms", "password"],
    new: |cx| open(&cx, Right),
};

pub(super) const ACQUIRE: &str = "
if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then
  return redis.call('INCR', KEYS[2])
end
return false";

pub(super) const RELEASE: &str = "
if redis.call('GET', KEYS[1]) == ARGV[1] then
  return redis.call('DEL', KEYS[1])
end
return 0";

pub(super) const RENEW: &str = "
if redis.call('GET', KEYS[1]) == ARGV[1] then
  return redis.call('PEXPIRE', KEYS[1], ARGV[2])
end
return 0";

/// The Redis keys of one lock.
pub(super) struct Keys {
    pub lock: String,
    pub fence: String,
}

pub(super) fn keys(key: &str) -> Keys {
    Keys {
        lock: format!("fencepost:lock:{key}"),
        fence: format!("fencepost:fence:{key}"),
    }
}

/// 20 random bytes, in hex.
pub(crate) fn random_owner() -> String {
    let bytes: [u8; 20] = rand::rng().random();
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// Returns the requested TTL, for a lock that requires a lease and only has the exclusive mode.
///
/// # Errors
/// Returns a definite error if the TTL is missing or zero, or if another mode is requested.
pub(crate) fn exclusive_ttl(want: &Want) -> Result<Duration, CallError> {
    if want.mode != Mode::Exclusive {
        return Err(CallError::definite(
            "this lock supports only the exclusive mode",
        ));
    }
    want.ttl
        .filter(|t| !t.is_zero())
        .ok_or_else(|| CallError::definite("this lock needs a ttl_ms above 0"))
}

pub(super) fn ms(d: Duration) -> String {
    d.as_millis().to_string()
}

/// One attempt of an acquire.
pub(super) struct Ask<'a> {
    pub want: &'a Want,
    pub ttl: Duration,
    pub owner: String,
    pub names: Keys,
}

impl<'a> Ask<'a> {
    pub(crate) fn new(want: &'a Want, ttl: Duration, owner: String) -> Self {
        Ask {
            want,
            ttl,
            owner,
            names: keys(&want.key),
        }
    }

    /// Builds the call of an acquire script. ARGV: owner, TTL, `extra`.
    pub(crate) fn script(&self, script: &str, extra: &[&str]) -> Cmd {
        let ttl = ms(self.ttl);
        let args = [&[self.owner.as_str(), &ttl][..], extra].concat();
        eval(script, &[&self.names.lock, &self.names.fence], &args)
    }

    /// Builds the grant for a successful attempt that was sent at `sent`.
    pub(crate) fn grant(&self, fence: Option<u64>, sent: Instant) -> Grant {
        Grant {
            key: self.want.key.clone(),
            mode: self.want.mode,
            owner: self.owner.as_str().into(),
            fence: fence.map(Fence),
            ttl: Some(self.ttl),
            sent,
        }
    }
}

/// One client's connection to its server, and its retry delays.
pub(super) struct Server {
    pub link: RedisLink,
    pub retry: Retry,
}

impl Server {
    /// Runs a script that returns a fencing token, or false if the lock is busy. ARGV: owner, TTL,
    /// `extra`.
    pub(crate) async fn granted(
        &self,
        script: &str,
        ask: &Ask<'_>,
        extra: &[&str],
    ) -> Result<Option<Grant>, CallError> {
        let cmd = ask.script(script, extra);
        let sent = Instant::now();
        let fence: Option<u64> = self.link.call(&cmd).await?;
        Ok(fence.map(|f| ask.grant(Some(f), sent)))
    }

    /// Takes the next fencing token in a separate call.
    pub(crate) async fn next_fence(&self, names: &Keys) -> Result<u64, CallError> {
        self.link.call(redis::cmd("INCR").arg(&names.fence)).await
    }

    /// Runs a script that checks the owner. Returns false if the caller is not the owner. ARGV:
    /// owner, `extra`.
    pub(crate) async fn checked(
        &self,
        script: &str,
        grant: &Grant,
        extra: &[&str],
    ) -> Result<bool, CallError> {
        let args = [&[&*grant.owner][..], extra].concat();
        let cmd = eval(script, &[&keys(&grant.key).lock], &args);
        self.link.call(&cmd).await
    }

    /// Runs a renewal script that checks the owner. ARGV: owner, TTL, `extra`.
    pub(crate) async fn renewed(
        &self,
        script: &str,
        grant: &Grant,
        ttl: Duration,
        extra: &[&str],
    ) -> Result<Duration, CallError> {
        let length = ms(ttl);
        let args = [&[length.as_str()][..], extra].concat();
        match self.checked(script, grant, &args).await? {
            true => Ok(ttl),
            false => Err(CallError::not_held()),
        }
    }
}

/// The steps of the lock. The defaults are correct, and seeded bugs override them.
#[async_trait]
pub(super) trait Steps: Send + Sync + 'static {
    const ACQUIRE: &str = ACQUIRE;
    const RENEW: &str = RENEW;
    const RELEASE: &str = RELEASE;

    /// The third argument of the acquire and renew scripts, if they take one.
    fn argument(&self) -> Option<String> {
        None
    }

    fn owner(&self, _want: &Want) -> String {
        random_owner()
    }

    fn ask<'a>(&self, want: &'a Want) -> Result<Ask<'a>, CallError> {
        Ok(Ask::new(want, exclusive_ttl(want)?, self.owner(want)))
    }

    /// Makes one attempt. Returns `None` if the lock is busy.
    async fn attempt(
        &self,
        server: &Arc<Server>,
        ask: &Ask<'_>,
    ) -> Result<Option<Grant>, CallError> {
        let argument = self.argument();
        server
            .granted(Self::ACQUIRE, ask, argument.as_deref().as_slice())
            .await
    }

    async fn acquire(&self, server: &Arc<Server>, want: &Want) -> Result<Grant, CallError> {
        let once = || async { self.attempt(server, &self.ask(want)?).await };
        server.retry.until_granted(want.wait, once).await
    }

    async fn renew(
        &self,
        server: &Arc<Server>,
        grant: &Grant,
        ttl: Duration,
    ) -> Result<Duration, CallError> {
        let argument = self.argument();
        server
            .renewed(Self::RENEW, grant, ttl, argument.as_deref().as_slice())
            .await
    }

    async fn release(&self, server: &Arc<Server>, grant: &Grant) -> Result<bool, CallError> {
        server.checked(Self::RELEASE, grant, &[]).await
    }
}

/// The correct lock, which overrides no step.
pub(super) struct Right;

impl Steps for Right {}

struct RedisLock<S> {
    server: Arc<Server>,
    steps: S,
}

/// Creates a single-server client that uses these steps.
///
/// # Errors
/// Fails if there is no endpoint, or if a parameter has the wrong type.
pub(super) fn open(cx: &LockContext, steps: impl Steps) -> Result<BoxedLock, ConfError> {
    let Some(first) = cx.system.endpoints.first() else {
        return Err(ConfError(format!(
            "system \"{}\" needs an endpoint",
            cx.system.name
        )));
    };
    let link = RedisLink::new(first.addr.clone(), cx.timeout);
    let server = Arc::new(Server {
        link: link.with_password(cx.param("password", None)?),
        retry: Retry::from(cx)?,
    });
    Ok(Box::new(RedisLock { server, steps }))
}

#[async_trait]
impl<S: Steps> LockClient for RedisLock<S> {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        self.steps.acquire(&self.server, want).await
    }

    async fn renew(&self, grant: &Grant, ttl: Duration) -> Result<Duration, CallError> {
        self.steps.renew(&self.server, grant, ttl).await
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        self.steps.release(&self.server, grant).await
    }
}

#[cfg(test)]
#[path = "redis_tests.rs"]
mod tests;
