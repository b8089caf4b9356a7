#![allow(clippy::unwrap_used)]
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::bench::{Bench, Running};
use super::*;

fn with(mut grant: Value, more: Value) -> Value {
    let fields = grant.as_object_mut().unwrap();
    fields.extend(more.as_object().unwrap().clone());
    grant
}

fn noop(params: Value) -> Value {
    json!({"name":"noop","params":params})
}

#[tokio::test]
async fn a_cycle_goes_through_and_the_watchdog_keeps_the_lease() {
    // With this margin, a stall of the machine does not end the short lease.
    let mut b = Bench::new(noop(json!({"margin_ms":-60_000})), true).await;
    let g = b.grant(2, 300).await;
    assert_eq!(b.claims(3).await, 1);
    // The first renewal after the ping may have begun before it.
    b.until(|line| line["event"] == "renew").await;
    let renewal = b.until(|line| line["event"] == "renew").await;
    assert_eq!(
        (&renewal["ok"], &renewal["after"]),
        (&json!(true), &json!(3))
    );
    let read = b.ask(with(g.clone(), json!({"id":4,"op":"read"}))).await;
    assert_eq!(
        (read["type"].as_str(), &read["value"]["value"]),
        (Some("ok"), &Value::Null)
    );
    let write = json!({"id":5,"op":"write","value":"v1","prev":null});
    assert_eq!(b.ask(with(g.clone(), write)).await["type"], "ok");
    let add = json!({"id":6,"op":"add","element":"e1","work_ms":5});
    assert_eq!(b.ask(with(g.clone(), add)).await["type"], "ok");
    let done = b.ask(with(g, json!({"id":7,"op":"release"}))).await;
    assert_eq!(done["value"]["held"], true);
    assert_eq!(b.claims(8).await, 0);
    assert_eq!(b.ask(json!({"id":9,"op":"close"})).await["type"], "ok");
    let ops: Vec<Value> = b.stored().iter().map(|l| l["op"].clone()).collect();
    assert_eq!(ops, ["read", "write", "read", "add"]);
}

#[tokio::test]
async fn without_a_watchdog_the_lease_is_lost_at_the_deadline_and_writes_stop() {
    let mut b = Bench::new(noop(json!({"watchdog":false,"margin_ms":9800})), true).await;
    let began = Instant::now();
    let g = b.grant(2, 10_000).await;
    let lost = b.event("lost").await;
    assert!(
        began.elapsed() < Duration::from_secs(10),
        "before the service ends it"
    );
    assert_eq!(
        (&lost["reason"], &lost["after"]),
        (&json!("deadline"), &json!(2))
    );
    assert_eq!(b.claims(3).await, 0);
    let write = json!({"id":4,"op":"write","value":"v1","prev":null});
    assert_eq!(b.ask(with(g.clone(), write)).await["error"], "deadline");
    let again = b.ask(with(g, json!({"id":5,"op":"release"}))).await;
    assert_eq!(
        again["type"], "ok",
        "a lost grant is still released at the service"
    );
}

#[tokio::test]
async fn a_dead_watchdog_goes_unnoticed_where_that_is_the_bug() {
    let mut b = Bench::new(noop(json!({"bug":"A10"})), true).await;
    let g = b.grant(2, 150).await;
    b.event("renew").await;
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert_eq!(b.claims(3).await, 1, "long past its lease");
    let write = json!({"id":4,"op":"write","value":"v1","prev":null});
    assert_eq!(b.ask(with(g, write)).await["type"], "ok");
}

#[tokio::test]
async fn a_write_stops_at_the_point_past_its_deadline_check() {
    let mut b = Bench::new(noop(json!({"watchdog":false})), false).await;
    let write =
        json!({"id":3,"op":"write","value":"v1","prev":null,"stop_at":"before-store-write"});
    // On a busy machine, the lease may end before the write begins.
    let mut leases = [200, 1000, 5000, 25_000].into_iter();
    let g = loop {
        let g = b.grant(2, leases.next().unwrap()).await;
        b.send(with(g.clone(), write.clone())).await;
        let first = b.until(|line| line["id"] == 3).await;
        b.event("lost").await;
        if first["event"] == "point" {
            break g;
        }
        assert_eq!(first["error"], "deadline");
    };
    let other = with(g, json!({"id":4,"client":1,"op":"read"}));
    let why = "other clients go on, and nothing is read under a grant that is over";
    assert_eq!(b.ask(other).await["error"], "deadline", "{why}");
    b.send(json!({"go":3})).await;
    assert_eq!(b.answer(3).await["type"], "ok", "the check is behind it");
    assert_eq!(b.stored()[0]["value"], "v1");
}

#[tokio::test]
async fn a_refused_fence_is_definite_and_a_lost_answer_is_not() {
    let mut b = Bench::new(noop(json!({})), true).await;
    let first = b.grant(2, 60_000).await;
    let second = b.grant(3, 60_000).await;
    b.ask(with(second, json!({"id":4,"op":"read"}))).await;
    let write = json!({"id":5,"op":"write","value":"v1","prev":null});
    let got = b.ask(with(first, write)).await;
    assert_eq!(
        (&got["type"], &got["error"]),
        (&json!("fail"), &json!("stale-fence"))
    );
}

#[tokio::test]
async fn what_cannot_be_done_is_said() {
    let mut b = Bench::new(noop(json!({})), true).await;
    let far = json!({"id":2,"op":"acquire","client":9,"key":"L0"});
    assert!(
        b.ask(far).await["error"]
            .as_str()
            .unwrap()
            .contains("no client 9")
    );
    let bad = json!({"id":3,"op":"init","protocol":2,"worker":0,"clients":1,"system":noop(json!({})),
        "store":{"kind":"none"},"timeout_ms":5});
    assert!(
        b.ask(bad).await["error"]
            .as_str()
            .unwrap()
            .contains("protocol 2")
    );
    b.send(json!({"id":4,"op":"steal"})).await;
    let Running::Task(task) = b.running else {
        panic!()
    };
    let end = tokio::time::timeout(Duration::from_secs(60), task).await;
    assert_eq!(
        format!("{:?}", end.unwrap().unwrap()),
        format!("{:?}", ExitCode::from(EXIT_PROTOCOL))
    );
}

#[tokio::test]
#[ignore = "needs redis-server"]
async fn a_redis_worker_keeps_others_out() {
    let server = crate::testing::redis();
    let system = json!({"name":"redis","endpoints":[{"name":"n0","addr":server.addr}]});
    let mut b = Bench::new(system, true).await;
    let g = b.grant(2, 300).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    let busy = b
        .ask(json!({"id":3,"op":"acquire","client":1,"key":"L0","ttl_ms":300,"wait_ms":0}))
        .await;
    assert_eq!(busy["error"], "busy", "the watchdog renewed");
    let waiting = json!({"id":4,"op":"acquire","client":1,"key":"L0","ttl_ms":300,"wait_ms":3000});
    b.send(waiting).await;
    b.ask(with(g, json!({"id":5,"op":"release"}))).await;
    assert_eq!(b.answer(4).await["type"], "ok");
}

/// The waiter reads several pings. Its successful attempt must be reported as sent after the last
/// one.
async fn names_the_try(b: &mut Bench) {
    let g = b.grant(2, 3000).await;
    let waiting = json!({"id":3,"op":"acquire","client":1,"key":"L0","ttl_ms":300,"wait_ms":3000});
    b.send(waiting).await;
    for id in 4..8 {
        b.claims(id).await;
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
    b.send(with(g, json!({"id":8,"op":"release"}))).await;
    let got = b.answer(3).await;
    let after = got["value"]["after"].as_u64();
    assert!(after.is_some_and(|a| (7..=8).contains(&a)), "{got}");
    let own = json!({"id":9,"op":"release","client":1,"key":"L0","owner":got["value"]["owner"]});
    assert_eq!(b.ask(own).await["value"]["held"], true);
}

#[tokio::test]
#[ignore = "needs redis-server and python3"]
async fn a_worker_says_which_try_was_granted() {
    let server = crate::testing::redis();
    let system = json!({"name":"redis","endpoints":[{"name":"n0","addr":server.addr}]});
    // Keep this until the end of the test, because a worker exits the process if its pipe closes.
    let mut ours = Bench::new(system.clone(), true).await;
    names_the_try(&mut ours).await;
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../examples/workers/redis_lock.py"
    );
    let mut b = Bench::program(&["python3", script], system, true).await;
    names_the_try(&mut b).await;
}

#[tokio::test]
#[ignore = "needs redis-server and python3"]
async fn the_python_worker_does_all_that_ours_does() {
    let server = crate::testing::redis();
    let system = json!({"name":"redis","endpoints":[{"name":"n0","addr":server.addr}]});
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../examples/workers/redis_lock.py"
    );
    let mut b = Bench::program(&["python3", script], system, true).await;
    let g = b.grant(2, 400).await;
    assert_eq!(b.claims(3).await, 1);
    assert_eq!(b.event("renew").await["after"], 3);
    let busy = json!({"id":4,"op":"acquire","client":1,"key":"L0","ttl_ms":400,"wait_ms":100});
    assert_eq!(b.ask(busy).await["error"], "busy");
    let read = b.ask(with(g.clone(), json!({"id":5,"op":"read"}))).await;
    assert_eq!(read["value"]["value"], Value::Null);
    let stop = json!({"id":6,"op":"write","value":"v1","prev":null,"stop_at":"before-store-write"});
    b.send(with(g.clone(), stop)).await;
    assert_eq!(b.event("point").await["id"], 6);
    b.send(json!({"go":6})).await;
    assert_eq!(b.answer(6).await["type"], "ok");
    let add = json!({"id":7,"op":"add","element":"e1","work_ms":1});
    assert_eq!(b.ask(with(g.clone(), add)).await["type"], "ok");
    assert_eq!(
        b.ask(with(g.clone(), json!({"id":8,"op":"release"}))).await["value"]["held"],
        true
    );
    assert_eq!(b.claims(9).await, 0);
    let newer = b.grant(10, 400).await;
    assert_eq!(
        b.ask(with(newer, json!({"id":11,"op":"read"}))).await["type"],
        "ok"
    );
    let late = json!({"id":12,"op":"write","value":"v2","prev":"v1"});
    assert_eq!(
        b.ask(with(g, late)).await["error"],
        "deadline",
        "released: its own check refuses"
    );
    assert_eq!(b.ask(json!({"id":13,"op":"close"})).await["type"], "ok");
    let ops: Vec<Value> = b.stored().iter().map(|l| l["op"].clone()).collect();
    assert_eq!(ops, ["read", "write", "read", "add", "read"]);
}

#[tokio::test]
#[ignore = "needs redis-server and python3"]
async fn the_python_worker_loses_its_lease_when_redis_is_gone() {
    let server = crate::testing::redis();
    let system = json!({"name":"redis","endpoints":[{"name":"n0","addr":server.addr}]});
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../examples/workers/redis_lock.py"
    );
    let mut b = Bench::program(&["python3", script], system, true).await;
    b.grant(2, 300).await;
    drop(server);
    assert_eq!(b.event("lost").await["reason"], "deadline");
    let gone = json!({"id":3,"op":"acquire","client":1,"key":"L0","ttl_ms":300});
    assert_eq!(b.ask(gone).await["type"], "fail", "nothing was sent");
}

#[tokio::test]
#[ignore = "needs python3"]
async fn the_template_goes_through_a_cycle() {
    let system = json!({"name":"template"});
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../examples/workers/template.py"
    );
    let mut b = Bench::program(&["python3", script], system, true).await;
    let key = format!("test-{}", std::process::id());
    let acquire = json!({"id":2,"op":"acquire","client":0,"key":key,"ttl_ms":null,"wait_ms":20});
    let owner = b.ask(acquire).await["value"]["owner"].clone();
    let g = json!({"client":0,"key":key,"owner":owner,"fence":null});
    let again = json!({"id":3,"op":"acquire","client":0,"key":key,"ttl_ms":null,"wait_ms":20});
    assert_eq!(b.ask(again).await["error"], "busy");
    let write = json!({"id":4,"op":"write","value":"v1","prev":null});
    assert_eq!(b.ask(with(g.clone(), write)).await["type"], "ok");
    let read = b.ask(with(g.clone(), json!({"id":5,"op":"read"}))).await;
    assert_eq!(read["value"]["value"], "v1");
    assert_eq!(b.claims(6).await, 1);
    assert_eq!(
        b.ask(with(g, json!({"id":7,"op":"release"}))).await["value"]["held"],
        true
    );
}
