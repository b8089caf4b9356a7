//! Tells reads from writes by their commands. `fencepost test` uses that to decide which faults to
//! inject into a request, and which of its cases to run first.
//!
//! A `SELECT` or an HTTP `GET` can take a lock. The list of known reads therefore has no SQL, and
//! its only HTTP requests are etcd's and Consul's key reads. Redis's `WATCH` and a ZooKeeper read
//! that sets a watch count as read-only, because such a watch ends with its connection.

const REDIS: [&str; 7] = ["GET", "HGET", "EXISTS", "TTL", "PTTL", "WATCH", "UNWATCH"];
const ZOOKEEPER: [&str; 4] = ["exists", "getData", "getChildren", "sync"];
const ETCD: [&str; 2] = ["KV/Range", "POST /v3/kv/range"];
const NATS: [&str; 2] = ["$JS.API.STREAM.MSG.GET", "$JS.API.DIRECT.GET"];
const CONSUL_KEY: &str = "GET /v1/kv/";

/// The first words of commands that only frame a transaction, and of those that usually only read.
const BEGINNING: [&str; 2] = ["BEGIN", "START"];
const ENDING: [&str; 4] = ["COMMIT", "ROLLBACK", "EXEC", "UNWATCH"];
const READING: [&str; 6] = ["SELECT", "GET", "HEAD", "HMGET", "FIND", "PING"];

/// Whether a request with this command is known to be read-only.
pub fn is_read(command: &str) -> bool {
    let mut reads = REDIS.iter().chain(&ZOOKEEPER).chain(&ETCD).chain(&NATS);
    reads.any(|read| *read == command) || command.starts_with(CONSUL_KEY)
}

/// Whether a request only begins or ends a transaction. A pipeline such as `MULTI SET EXEC` is one
/// request, and does more than that.
pub fn is_framing(command: &str) -> bool {
    command == "MULTI" || begins_with(command, &BEGINNING) || ends_transaction(command)
}

/// Whether a request only ends the transaction that earlier requests on its connection have begun.
pub(crate) fn ends_transaction(command: &str) -> bool {
    begins_with(command, &ENDING)
}

/// Whether a request probably changes something. This is a guess, on which no verdict may rest.
pub fn looks_like_write(command: &str) -> bool {
    !is_read(command) && !is_framing(command) && !begins_with(command, &READING)
}

fn begins_with(command: &str, words: &[&str]) -> bool {
    let first = command.split(' ').next().unwrap_or_default();
    words.iter().any(|word| word.eq_ignore_ascii_case(first))
}
