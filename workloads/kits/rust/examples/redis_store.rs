//! A Fencepost worker with a fenced store on Redis or Valkey.
//!
//! Usage: `redis_store correct|check-then-write [--with-lock]` or `redis_store other-write`
//!
//! The store `correct` must pass, and the others must fail. With `--with-lock`, the worker
//! also has a correct lock, whose tokens reach the store. To build and run it:
//!
//! ```text
//! cargo build -p fencepost-worker --example redis_store
//! fencepost test --system redis -- target/debug/examples/redis_store correct
//! ```

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use fencepost_worker::{
    Acquire, Held, Holder, Lock, NoEffect, Rejected, Result, Setup, Store, Value, json, run_store,
    run_with_store,
};

/// Raises the fence, writes the value if there is one, and returns the stored value. It compares
/// tokens as text, because Lua rounds numbers above 2^53.
const FENCED: &str = "
local fence, token = redis.call('GET', KEYS[1]) or '0', ARGV[1]
if #fence > #token or (#fence == #token and fence > token) then return 'stale' end
redis.call('SET', KEYS[1], token)
if ARGV[2] then redis.call('SET', KEYS[2], ARGV[2]) end
return redis.call('GET', KEYS[2])";

const ACQUIRE: &str = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0";
const RENEW: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0";
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// The keys of the highest token that the store has seen, and of the value.
fn keys_of(holder: &Holder) -> [String; 2] {
    ["fence", "data"].map(|prefix| format!("{prefix}:{}", holder.key))
}

/// Checks the token and accesses the value in one script.
struct ScriptStore(Redis);

impl ScriptStore {
    fn open(setup: Setup) -> Result<ScriptStore> {
        Redis::new(&setup.store_endpoints[0], setup.timeout).map(ScriptStore)
    }

    fn access(&self, holder: &Holder, value: Option<i64>) -> Result<Option<i64>> {
        let [fence_key, data_key] = keys_of(holder);
        let (token, value) = (holder.fence.to_string(), value.map(|v| v.to_string()));
        let mut words = vec!["EVAL", FENCED, "2", &fence_key, &data_key, &token];
        words.extend(value.as_deref());

        match self.0.call(&words)?.as_deref() {
            None => Ok(None),
            Some("stale") => Err(Rejected.into()),
            Some(stored) => Ok(Some(stored.parse()?)),
        }
    }
}

impl Store for ScriptStore {
    fn read(&mut self, holder: &Holder) -> Result<Option<i64>> {
        self.access(holder, None)
    }

    fn write(&mut self, holder: &Holder, value: i64) -> Result<()> {
        self.access(holder, Some(value)).map(drop)
    }
}

/// This store has a bug: a newer holder can raise the fence between the check and the write.
struct CheckThenWriteStore(ScriptStore);

impl CheckThenWriteStore {
    fn open(setup: Setup) -> Result<CheckThenWriteStore> {
        ScriptStore::open(setup).map(CheckThenWriteStore)
    }
}

impl Store for CheckThenWriteStore {
    fn read(&mut self, holder: &Holder) -> Result<Option<i64>> {
        self.0.read(holder)
    }

    fn write(&mut self, holder: &Holder, value: i64) -> Result<()> {
        let ScriptStore(redis) = &self.0;
        let [fence_key, data_key] = keys_of(holder);
        if redis.number(&["GET", &fence_key])? > holder.fence {
            return Err(Rejected.into());
        }

        let (token, value) = (holder.fence.to_string(), value.to_string());
        redis.call(&["MSET", &fence_key, &token, &data_key, &value])?;
        Ok(())
    }
}

/// Has a correct write, and another one that checks and then writes. Its read relies on `begin`.
struct TwoWayStore {
    racy: CheckThenWriteStore,
    /// The token with which each key has begun.
    begun: HashMap<String, u64>,
}

impl TwoWayStore {
    fn open(setup: Setup) -> Result<TwoWayStore> {
        Ok(TwoWayStore {
            racy: CheckThenWriteStore::open(setup)?,
            begun: HashMap::new(),
        })
    }
}

impl Store for TwoWayStore {
    const OTHER_WRITES: &[&str] = &["racy"];

    fn begin(&mut self, holder: &Holder) -> Result<()> {
        self.begun.insert(holder.key.clone(), holder.fence);
        Ok(())
    }

    fn read(&mut self, holder: &Holder) -> Result<Option<i64>> {
        if self.begun.get(&holder.key) != Some(&holder.fence) {
            return Err(NoEffect("the grant has not begun".into()).into());
        }
        self.racy.0.read(holder)
    }

    fn write(&mut self, holder: &Holder, value: i64) -> Result<()> {
        self.racy.0.write(holder, value)
    }

    fn write_as(&mut self, _name: &str, holder: &Holder, value: i64) -> Result<()> {
        self.racy.write(holder, value)
    }
}

struct RedisLock(Redis);

impl RedisLock {
    fn open(setup: Setup) -> Result<RedisLock> {
        Redis::new(&setup.endpoints[0], setup.timeout).map(RedisLock)
    }

    fn evaluate(&self, script: &str, held: &Held<()>) -> Result<u64> {
        let counter = format!("token:{}", held.key);
        let ttl = held.ttl.as_millis().to_string();
        let words = ["EVAL", script, "2", &held.key, &counter, &held.owner, &ttl];
        self.0.number(&words)
    }
}

impl Lock for RedisLock {
    type Guard = ();

    fn promises(&self) -> Value {
        json!({"fence": true})
    }

    fn acquire(&self, ask: &Acquire) -> Result<Option<Held<()>>> {
        let held = ask.held(());
        let fence = self.evaluate(ACQUIRE, &held)?;
        Ok((fence > 0).then(|| held.with_fence(fence)))
    }

    fn renew(&self, held: &Held<()>) -> Result<bool> {
        Ok(self.evaluate(RENEW, held)? == 1)
    }

    fn release(&self, held: &Held<()>) -> Result<Option<bool>> {
        Ok(Some(self.evaluate(RELEASE, held)? == 1))
    }
}

/// Sends each command on a new connection.
struct Redis {
    address: SocketAddr,
    timeout: Duration,
}

impl Redis {
    fn new(endpoint: &str, timeout: Duration) -> Result<Redis> {
        let address = endpoint.to_socket_addrs()?.next();
        let address = address.ok_or("the server has no address")?;
        Ok(Redis { address, timeout })
    }

    /// Returns the reply to a command as a number. A nil reply is 0.
    fn number(&self, words: &[&str]) -> Result<u64> {
        Ok(self.call(words)?.map_or(Ok(0), |reply| reply.parse())?)
    }

    /// Returns a status, an integer or a string without line breaks, or `None` for a nil reply.
    fn call(&self, words: &[&str]) -> Result<Option<String>> {
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            request += &format!("${}\r\n{word}\r\n", word.len());
        }

        let mut stream = TcpStream::connect_timeout(&self.address, self.timeout)
            .map_err(|e| NoEffect(e.to_string()))?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.write_all(request.as_bytes())?;

        let mut lines = BufReader::new(stream).lines();
        let line = lines.next().ok_or("the connection was closed")??;
        match line.split_at_checked(1) {
            Some(("$", "-1")) => Ok(None),
            Some(("$", _)) => Ok(Some(lines.next().ok_or("the connection was closed")??)),
            Some(("+" | ":", reply)) => Ok(Some(reply.into())),
            _ => Err(format!("unexpected response {line:?}").into()),
        }
    }
}

fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match arguments.join(" ").as_str() {
        "correct" => run_store(ScriptStore::open),
        "correct --with-lock" => run_with_store(RedisLock::open, ScriptStore::open),
        "check-then-write" => run_store(CheckThenWriteStore::open),
        "check-then-write --with-lock" => {
            run_with_store(RedisLock::open, CheckThenWriteStore::open)
        }
        "other-write" => run_store(TwoWayStore::open),
        _ => {
            eprintln!("usage: redis_store correct|check-then-write [--with-lock] | other-write");
            std::process::exit(2);
        }
    }
}
