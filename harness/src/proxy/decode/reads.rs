//! The requests that are known to change nothing on a server.
//!
//! SQL and other HTTP requests are never listed, because a `SELECT` or a `GET` can take a lock.
//! A watch does not count as a change, because it ends with its connection.

const REDIS: [&str; 7] = ["GET", "HGET", "EXISTS", "TTL", "PTTL", "WATCH", "UNWATCH"];
const ZOOKEEPER: [&str; 4] = ["exists", "getData", "getChildren", "sync"];
const ETCD: [&str; 2] = ["KV/Range", "POST /v3/kv/range"];
const CONSUL_KEY: &str = "GET /v1/kv/";

/// Whether a request with this command only reads.
pub(crate) fn is_read(command: &str) -> bool {
    let mut reads = REDIS.iter().chain(&ZOOKEEPER).chain(&ETCD);
    reads.any(|read| *read == command) || command.starts_with(CONSUL_KEY)
}
