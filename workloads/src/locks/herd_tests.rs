//! Tests for the thundering herd problem in locks that queue their waiters. Each test counts how
//! many waiters a release wakes, which should be only one.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use fencepost_checker::verdict::{CheckResult, Verdict};
use serde_json::{Value, json};

use crate::testing::record::Record;
use crate::testing::{etcd, lock_context, want, zookeeper};

const WAITERS: u32 = 12;

/// Runs a holder and its waiters through the lock, and returns the result of the `herd` check.
async fn turns(system: &'static str, addr: &str, params: Value) -> CheckResult {
    let facts = json!({"system": {"lease": true, "fence": true, "fifo": true}, "lease": {"ttl_ms": 20_000}});
    let record = Arc::new(Record::new(&facts));
    let client = |worker: u32| {
        let mut cx = lock_context(system, &[addr], params.clone(), 0);
        (cx.worker, cx.signals) = (worker, record.signals(worker));
        crate::locks::open(system, cx).unwrap()
    };
    let first = client(0);
    let key = format!("herd-{params}");
    let held = record.acquire(0, &*first, &want(&key, 20_000, 0)).await;
    let tasks: Vec<_> = (1..=WAITERS)
        .map(|worker| {
            let (lock, record) = (client(worker), record.clone());
            let wanted = want(&key, 20_000, 30_000);
            tokio::spawn(async move {
                let held = record.acquire(worker, &*lock, &wanted).await.unwrap();
                record.release(worker, &*lock, &held).await.unwrap();
            })
        })
        .collect();
    // All waiters must be queued by then, or the counts below will be too low.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    record.release(0, &*first, &held.unwrap()).await.unwrap();
    for task in tasks {
        task.await.unwrap();
    }
    drop(first);
    let record = Arc::into_inner(record).unwrap();
    record.results().remove("herd").unwrap()
}

#[tokio::test]
#[ignore = "needs ZooKeeper"]
async fn zookeeper_wakes_one_waiter_and_a_watch_on_the_whole_queue_wakes_all() {
    let server = zookeeper();
    let right = turns("zookeeper", &server.addr, json!({})).await;
    assert_eq!(right.verdict, Verdict::Holds, "{}", right.reason);
    assert!(right.reason.contains("(1.00 each)"), "{}", right.reason);
    let herd = turns("zookeeper", &server.addr, json!({"bug": "herd"})).await;
    assert_eq!(herd.verdict, Verdict::Violated, "{}", herd.reason);
}

/// etcd's lock service waits inside the server, so the test counts the server's watch events.
#[tokio::test]
#[ignore = "needs etcd"]
async fn etcd_wakes_one_waiter_inside_the_server_too() {
    let server = etcd();
    let before = events_sent(&server.addr).await;
    let right = turns("etcd", &server.addr, json!({})).await;
    assert_eq!(right.verdict, Verdict::Holds, "{}", right.reason);
    let sent = events_sent(&server.addr).await - before;
    // A thundering herd of 12 waiters would cause 78 events.
    assert!(
        (1..=u64::from(WAITERS) + 1).contains(&sent),
        "{sent} watch events for {WAITERS} hand-overs"
    );
}

/// The number of watch events that an etcd server has sent since it started.
async fn events_sent(addr: &str) -> u64 {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut socket = tokio::net::TcpStream::connect(addr).await.unwrap();
    let ask = format!("GET /metrics HTTP/1.0\r\nHost: {addr}\r\n\r\n");
    socket.write_all(ask.as_bytes()).await.unwrap();
    let mut text = String::new();
    socket.read_to_string(&mut text).await.unwrap();
    let line = text
        .lines()
        .find_map(|l| l.strip_prefix("etcd_debugging_mvcc_events_total "));
    line.unwrap().trim().parse::<f64>().unwrap() as u64
}
