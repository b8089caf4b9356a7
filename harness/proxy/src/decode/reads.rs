//! Lists the requests that are known to be read-only, such as Redis's `GET`. `fencepost test` uses
//! the list to decide which faults to inject into a request, and which of its cases to run first.
//!
//! A `SELECT` or an HTTP `GET` can take a lock. The list therefore has no SQL, and its only HTTP
//! requests are etcd's and Consul's key reads. Redis's `WATCH` and a ZooKeeper read that sets a
//! watch count as read-only, because such a watch ends with its connection.

const REDIS: [&str; 7] = ["GET", "HGET", "EXISTS", "TTL", "PTTL", "WATCH", "UNWATCH"];
const ZOOKEEPER: [&str; 4] = ["exists", "getData", "getChildren", "sync"];
const ETCD: [&str; 2] = ["KV/Range", "POST /v3/kv/range"];
const CONSUL_KEY: &str = "GET /v1/kv/";

/// Whether a request with this command is known to be read-only.
pub fn is_read(command: &str) -> bool {
    let mut reads = REDIS.iter().chain(&ZOOKEEPER).chain(&ETCD);
    reads.any(|read| *read == command) || command.starts_with(CONSUL_KEY)
}
