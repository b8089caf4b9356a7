//! A store on a Redis server, for the data that a lock protects. One Lua script checks an
//! operation's fencing token against the highest token accepted so far, applies the operation and
//! appends it to a log, which is a Redis list. Lua numbers are doubles, so the script gets tokens
//! as strings of 20 digits and compares them as strings.
//!
//! The store's parameters are `password` and `raise_on_read`. If `raise_on_read` is true (the
//! default), a read's token is treated like a write's: it is checked, and can raise the highest
//! accepted token.

use std::sync::Arc;

use async_trait::async_trait;
use fencepost_history::Refusal;
use redis::Value;
use serde_json::{Value as Json, json};

use super::store::{
    Armed, BoxedStore, Change, FinalState, Home, Store, StoreAdmin, StoreContext, StoreKind,
};
use super::text::{head, numbered, parse, text};
use crate::locks::client::{CallError, ConfError, param};
use crate::protocol::{Hold, Item};
use crate::wire::redis::{RedisLink, RespConn, eval};

pub(crate) const KIND: StoreKind = StoreKind {
    name: "redis",
    about: "Redis, with a Lua script that checks the fencing token and logs to a list",
    home: Home::Server,
    new,
    admin,
};

/// KEYS: slot (a hash), log. ARGV: op, token or "", fenced, raises, field or "", new contents,
/// start of the log line. Returns {accepted, contents}.
const APPLY: &str = r#"
local op, fence, fenced, raises, field, new, head = unpack(ARGV)
local high = redis.call('HGET', KEYS[1], 'highest')
local ok = not (fenced == '1' and fence ~= '' and high and fence < high)
if ok and raises == '1' and fence ~= '' and (not high or fence > high) then
  high = fence
  redis.call('HSET', KEYS[1], 'highest', high)
end
local old = redis.call('HGET', KEYS[1], field)
if ok and op ~= 'read' then
  redis.call('HSET', KEYS[1], field, new)
end
local t = redis.call('TIME')
local tail = ok and ',"accepted":true' or ',"accepted":false,"reason":"stale-fence"'
if op == 'read' and field == 'value' then
  tail = ',"value":' .. ((ok and old) or 'null') .. tail
end
local shown = high and string.gsub(high, '^0+(%d)', '%1') or 'null'
redis.call('RPUSH', KEYS[2], head .. tail .. ',"highest":' .. shown
  .. ',"time":' .. t[1] .. string.format('%06d', tonumber(t[2])) .. '000}')
return {ok and 1 or 0, old}"#;

const LOG: &str = "fencepost:store:log";

/// How many log lines are fetched per request.
const PAGE: isize = 10_000;

struct Inner {
    link: RedisLink,
    fenced: bool,
    raise_on_read: bool,
}

#[derive(Clone)]
struct RedisStore(Arc<Inner>);

fn open(cx: StoreContext) -> Result<RedisStore, ConfError> {
    if cx.conf.addr.is_empty() {
        return Err(ConfError("store \"redis\" needs an \"addr\"".into()));
    }
    let password = param(&cx.conf.params, "password", None)?;
    Ok(RedisStore(Arc::new(Inner {
        raise_on_read: param(&cx.conf.params, "raise_on_read", true)?,
        link: RedisLink::new(cx.conf.addr, cx.timeout).with_password(password),
        fenced: cx.conf.fenced,
    })))
}

fn new(cx: StoreContext) -> Result<BoxedStore, ConfError> {
    Ok(Box::new(open(cx)?))
}

fn admin(cx: StoreContext) -> Result<Box<dyn StoreAdmin>, ConfError> {
    Ok(Box::new(open(cx)?))
}

fn slot(key: &str) -> String {
    format!("fencepost:store:{key}")
}

impl Inner {
    /// The script call: `field` is `value` or `set`, `new` its new contents.
    fn command(&self, op: &str, at: &Hold, field: &str, new: &str, more: Json) -> Vec<u8> {
        let exempt = op == "read" && !self.raise_on_read;
        let flag = |b: bool| if b { "1" } else { "0" };
        let fence = at.fence.map(|f| format!("{:020}", f.0)).unwrap_or_default();
        let args = [
            op,
            &fence,
            flag(self.fenced && !exempt),
            flag(!exempt),
            field,
            new,
            &head(op, at, more),
        ];
        eval(APPLY, &[&slot(&at.key), LOG], &args).get_packed_command()
    }

    async fn run(&self, conn: RespConn, bytes: Vec<u8>) -> Result<Option<String>, CallError> {
        let answer: Value = self.link.send(conn, bytes).await?;
        let (accepted, old): (bool, Option<String>) =
            redis::from_redis_value(answer).map_err(|e| CallError::unknown(e.to_string()))?;
        if accepted {
            Ok(old)
        } else {
            Err(CallError::definite(Refusal::StaleFence.name()))
        }
    }

    async fn fetch(&self, at: &Hold, field: &str) -> Result<Option<String>, CallError> {
        let bytes = self.command("read", at, field, "", Json::Null);
        self.run(self.link.take().await?, bytes).await
    }
}

#[async_trait]
impl Store for RedisStore {
    async fn read(&self, at: &Hold) -> Result<Option<Item>, CallError> {
        parse(self.0.fetch(at, "value").await?)
    }

    async fn read_set(&self, at: &Hold) -> Result<Vec<Item>, CallError> {
        Ok(parse(self.0.fetch(at, "set").await?)?.unwrap_or_default())
    }

    async fn arm(&self, at: &Hold, change: Change) -> Result<Box<dyn Armed>, CallError> {
        let bytes = match change {
            Change::Write { value, prev } => {
                let more = json!({"value": value, "prev": prev});
                self.0.command("write", at, "value", &text(&value), more)
            }
            Change::Add { element, set } => {
                self.0
                    .command("add", at, "set", &text(&set), json!({"element": element}))
            }
        };
        let conn = self.0.link.take().await?;
        Ok(Box::new(Shot {
            inner: self.0.clone(),
            conn,
            bytes,
        }))
    }
}

struct Shot {
    inner: Arc<Inner>,
    conn: RespConn,
    bytes: Vec<u8>,
}

#[async_trait]
impl Armed for Shot {
    async fn fire(self: Box<Self>) -> Result<(), CallError> {
        self.inner.run(self.conn, self.bytes).await.map(|_| ())
    }
}

#[async_trait]
impl StoreAdmin for RedisStore {
    async fn final_state(&self, key: &str) -> Result<FinalState, CallError> {
        let cmd = redis::cmd("HMGET")
            .arg(slot(key))
            .arg("value")
            .arg("set")
            .to_owned();
        let (value, set): (Option<String>, Option<String>) = self.0.link.call(&cmd).await?;
        Ok(FinalState {
            value: parse(value)?,
            set: parse(set)?.unwrap_or_default(),
        })
    }

    async fn export_log(&self) -> Result<Option<Vec<String>>, CallError> {
        let mut lines = Vec::new();
        loop {
            let from = lines.len() as isize;
            let cmd = redis::cmd("LRANGE")
                .arg(LOG)
                .arg(from)
                .arg(from + PAGE - 1)
                .to_owned();
            let page: Vec<String> = self.0.link.call(&cmd).await?;
            if page.is_empty() {
                return Ok(Some(lines));
            }
            for line in page {
                lines.push(numbered(lines.len(), &line));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::{redis, store_context, trial};

    #[tokio::test]
    #[ignore = "needs redis-server"]
    async fn it_keeps_the_rules_of_every_store() {
        let server = redis();
        let make = |fenced| store_context("redis", &server.addr, fenced);
        trial::fenced(&*new(make(true)).unwrap(), &*admin(make(true)).unwrap()).await;
        trial::unfenced(&*new(make(false)).unwrap(), &*admin(make(false)).unwrap()).await;
    }
}
