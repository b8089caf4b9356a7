//! A Fencepost worker for a lock on Redis or Valkey.
//!
//! To test your own lock, call it in `acquire`, `renew` and `release`, and connect it to
//! `Setup::endpoints`. With the argument `--unchecked-delete`, this lock has a bug.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpStream, ToSocketAddrs};

use fencepost_worker::{Acquire, Held, Lock, Result, Setup, Value, json, run};

// Each operation is one script, so that no other client can act between its check and its change.
const ACQUIRE: &str = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0";
const RENEW: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0";
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

struct RedisLock(Setup);

impl RedisLock {
    /// Runs a script that returns an integer.
    fn evaluate(&self, script: &str, held: &Held<()>) -> Result<u64> {
        let (counter, ttl) = (
            format!("{}:fence", held.key),
            held.ttl.as_millis().to_string(),
        );
        let words = ["EVAL", script, "2", &held.key, &counter, &held.owner, &ttl];
        let words = words.map(|word| format!("${}\r\n{word}\r\n", word.len()));
        let mut addresses = self.0.endpoints[0].to_socket_addrs()?;
        let address = addresses.next().ok_or("the server has no address")?;
        let mut stream = TcpStream::connect_timeout(&address, self.0.timeout)?;
        stream.set_read_timeout(Some(self.0.timeout))?;
        stream.write_all(format!("*{}\r\n{}", words.len(), words.concat()).as_bytes())?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        let number = line
            .strip_prefix(':')
            .ok_or(format!("unexpected response {line:?}"))?;
        Ok(number.trim().parse()?)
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
        let is_buggy = std::env::args().any(|word| word == "--unchecked-delete");
        let script = if is_buggy {
            "return redis.call('DEL', KEYS[1])"
        } else {
            RELEASE
        };
        Ok(Some(self.evaluate(script, held)? == 1))
    }
}

fn main() {
    run(|setup| Ok(RedisLock(setup)))
}
